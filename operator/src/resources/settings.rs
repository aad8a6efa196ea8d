//! The settings of an installation that go into the pods that the operator creates.

// Doc comments on arguments are the text of `--help`, and a terminal shows backticks literally.
#![allow(clippy::doc_markdown)]

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anabranch_catalog_kube::CommonMetadata;
use anabranch_crds::pod_template::PodResources;
use anabranch_net::InternalTlsMode;
use anabranch_process::LogFormat;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The user of Anabranch's image.
const IMAGE_USER: u32 = 65532;

/// Settings that all shard pods of a namespace share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardPodSettings {
    pub image: String,
    pub image_pull_policy: String,
    pub image_pull_secrets: Vec<String>,
    /// Whether to create a `NetworkPolicy`.
    pub network_policies: bool,
    pub service_account: String,
    pub port: u16,
    pub namespace: String,
    /// The namespace of the operator, which can differ from `namespace`.
    pub operator_namespace: String,
    /// The AWS account ID, with 12 digits.
    pub account_id: String,
    pub region: String,
    /// Secret with the key file for encryption at rest.
    pub encryption_keys_secret: Option<String>,
    pub log_format: LogFormat,
    /// `None` without TLS between pods.
    pub internal_tls: Option<MountedTls>,
    pub bucket: Option<PodBucketSettings>,
    pub defaults: PodDefaults,
    /// Additional flags.
    pub args: Vec<String>,
}

/// How shard pods reach the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodBucketSettings {
    pub args: Vec<String>,
    pub cloud: Cloud,
    /// Secret with the [entries](Cloud::keys) of the cloud. Without it, a pod uses its workload identity.
    pub keys_secret: Option<String>,
    /// Where the CA of the bucket's server is.
    pub ca: Option<SecretEntry>,
}

/// One entry of a Secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretEntry {
    pub secret: String,
    pub key: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Google,
    Azure { account: Option<String> },
}

impl Cloud {
    /// The environment variables with credentials, each with its entry of the Secret. The chart gives the same
    /// variables to the operator.
    pub(super) fn keys(&self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::S3 => &[
                ("ANABRANCH_OBJECT_STORE_ACCESS_KEY_ID", "accessKeyId"),
                (
                    "ANABRANCH_OBJECT_STORE_SECRET_ACCESS_KEY",
                    "secretAccessKey",
                ),
            ],
            Self::Google => &[("GOOGLE_SERVICE_ACCOUNT_KEY", "serviceAccountKey")],
            Self::Azure { .. } => &[("AZURE_STORAGE_ACCOUNT_KEY", "accountKey")],
        }
    }
}

/// Certificates for TLS between pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountedTls {
    /// Secret with `tls.crt`, `tls.key` and `ca.crt`.
    pub secret: String,
    pub mode: InternalTlsMode,
    /// DNS name in the certificates.
    pub name: String,
}

/// The installation's settings for all pods that the operator creates.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct PodDefaults {
    /// User and group of shard and function pods. `platform` leaves them to the cluster, as OpenShift requires [default:
    /// 65532]
    #[arg(long, value_name = "ID|platform", env = "ANABRANCH_POD_USER", value_parser = parse_user)]
    pub pod_user: Option<PodUser>,

    /// Address that shard and function pods listen on. `::` is both IPv6 and IPv4 [default: 0.0.0.0]
    #[arg(long, value_name = "IP", env = "ANABRANCH_POD_LISTEN_ADDRESS")]
    pub pod_listen_address: Option<IpAddr>,

    /// Labels of shard and function pods, and of all other objects that the operator creates, such as {"team":"shop"}
    #[arg(long, value_name = "JSON", env = "ANABRANCH_POD_LABELS", value_parser = parse_json::<BTreeMap<String, String>>)]
    pub pod_labels: Option<BTreeMap<String, String>>,

    /// Annotations of the same objects
    #[arg(long, value_name = "JSON", env = "ANABRANCH_POD_ANNOTATIONS", value_parser = parse_json::<BTreeMap<String, String>>)]
    pub pod_annotations: Option<BTreeMap<String, String>>,

    /// nodeSelector, tolerations, affinity and priorityClassName of shard and function pods whose template lacks the field
    #[arg(long, value_name = "JSON", env = "ANABRANCH_POD_SCHEDULING", value_parser = parse_json::<BTreeMap<String, Value>>)]
    pub pod_scheduling: Option<BTreeMap<String, Value>>,

    /// Resources of shard pods whose template has none, such as {"requests":{"cpu":1}}
    #[arg(long, value_name = "JSON", env = "ANABRANCH_SHARD_RESOURCES", value_parser = parse_json::<PodResources>)]
    pub shard_resources: Option<PodResources>,

    /// Resources of functions that have none
    #[arg(long, value_name = "JSON", env = "ANABRANCH_FUNCTION_RESOURCES", value_parser = parse_json::<PodResources>)]
    pub function_resources: Option<PodResources>,

    /// Resources of the sidecar of each function [default: requests of 10m and 16Mi, and a limit of 128Mi]
    #[arg(long, value_name = "JSON", env = "ANABRANCH_SIDECAR_RESOURCES", value_parser = parse_json::<PodResources>)]
    pub sidecar_resources: Option<PodResources>,

    /// Peers of a NetworkPolicy that may read the metrics of shard pods [default: all]
    #[arg(long, value_name = "JSON", env = "ANABRANCH_MONITORING_PEERS", value_parser = parse_json::<Peers>)]
    pub monitoring_peers: Option<Peers>,
}

/// Clap would take a field that is spelled `Vec` for a repeated flag.
type Peers = Vec<Value>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodUser {
    Id(u32),
    /// An admission controller of the cluster sets the IDs.
    Platform,
}

impl PodDefaults {
    pub fn common_metadata(&self) -> CommonMetadata {
        CommonMetadata {
            labels: self.pod_labels.clone().unwrap_or_default(),
            annotations: self.pod_annotations.clone().unwrap_or_default(),
        }
    }

    /// The address of a listener. The default is IPv4, because the pods of another namespace can have an older image, which
    /// fails with `::` on a node without IPv6.
    pub fn listen(&self, port: u16) -> SocketAddr {
        let address = self.pod_listen_address;
        SocketAddr::new(address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), port)
    }

    /// The `securityContext` of a pod, with the user's ID in each of `id_fields`.
    pub fn security_context(&self, id_fields: &[&str]) -> Value {
        let mut context = json!({
            "runAsNonRoot": true,
            "seccompProfile": { "type": "RuntimeDefault" },
        });
        if let PodUser::Id(id) = self.pod_user.unwrap_or(PodUser::Id(IMAGE_USER)) {
            for field in id_fields {
                context[*field] = Value::from(id);
            }
        }
        context
    }
}

fn parse_user(text: &str) -> Result<PodUser, String> {
    match text.parse::<u32>() {
        Ok(id @ 1..=0x7fff_ffff) => Ok(PodUser::Id(id)),
        _ if text == "platform" => Ok(PodUser::Platform),
        _ => Err("use an ID from 1 to 2147483647, or `platform`".to_owned()),
    }
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_str(text)
}
