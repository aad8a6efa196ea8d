//! What shard pods and the pods of functions have in common: settings of the installation, and those of a `podTemplate`.

// Doc comments on arguments are the text of `--help`, and a terminal shows backticks literally.
#![allow(clippy::doc_markdown)]

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anabranch_crds::pod_template::{PodResources, PodSettings, Volume};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ShardPodSettings;

/// The user of Anabranch's image.
const IMAGE_USER: u32 = 65532;
/// Keeps the volumes of a template apart from the operator's, which a template must not mount or replace.
const VOLUME_PREFIX: &str = "extra-";
/// The network policies admit pods by this label, so no setting may add it.
const PART_OF: &str = "app.kubernetes.io/part-of";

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

    /// Labels of shard and function pods, such as {"team":"shop"}
    #[arg(long, value_name = "JSON", env = "ANABRANCH_POD_LABELS", value_parser = parse_json::<BTreeMap<String, String>>)]
    pub pod_labels: Option<BTreeMap<String, String>>,

    /// Resources of shard pods whose template has none, such as {"requests":{"cpu":1}}
    #[arg(long, value_name = "JSON", env = "ANABRANCH_SHARD_RESOURCES", value_parser = parse_json::<PodResources>)]
    pub shard_resources: Option<PodResources>,

    /// Resources of functions that have none
    #[arg(long, value_name = "JSON", env = "ANABRANCH_FUNCTION_RESOURCES", value_parser = parse_json::<PodResources>)]
    pub function_resources: Option<PodResources>,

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

/// The `resources` of a container. They are not merged: a default request could exceed a limit of the template.
pub fn resources_or(own: &PodResources, default: Option<&PodResources>) -> Value {
    json!(default.filter(|_| own.is_empty()).unwrap_or(own))
}

/// Adds `own` and the installation's settings to a pod template with one container. The labels that it has already win.
pub fn customize(mut template: Value, own: &PodSettings, settings: &ShardPodSettings) -> Value {
    let metadata = &mut template["metadata"];
    let common = settings.defaults.pod_labels.iter().flatten();
    for (name, value) in own.labels.iter().chain(common) {
        if name != PART_OF && metadata["labels"].get(name).is_none() {
            metadata["labels"][name] = json!(value);
        }
    }
    for (name, value) in &own.annotations {
        metadata["annotations"][name] = json!(value);
    }
    let pod = &mut template["spec"];
    for (field, value) in [
        ("serviceAccountName", json!(own.service_account_name)),
        ("nodeSelector", json!(own.node_selector)),
        ("tolerations", json!(own.tolerations)),
        ("affinity", json!(own.affinity)),
        ("priorityClassName", json!(own.priority_class_name)),
    ] {
        let is_empty = value.is_null()
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(serde_json::Map::is_empty);
        if !is_empty {
            pod[field] = value;
        }
    }
    let pull_secrets = own.image_pull_secrets.iter().map(|it| &it.name);
    for name in settings.image_pull_secrets.iter().chain(pull_secrets) {
        add(&mut pod["imagePullSecrets"], json!({ "name": name }));
    }
    for own in &own.volumes {
        add(&mut pod["volumes"], volume(own));
    }
    for own in &own.volume_mounts {
        let mut mount = json!(own);
        mount["name"] = json!(format!("{VOLUME_PREFIX}{}", own.name));
        add(&mut pod["containers"][0]["volumeMounts"], mount);
    }
    template
}

fn volume(own: &Volume) -> Value {
    let mut volume = match &own.service_account_token {
        Some(token) => {
            let token = json!({ "audience": token.audience, "path": "token" });
            json!({ "projected": { "sources": [{ "serviceAccountToken": token }] } })
        }
        None => json!(own),
    };
    volume["name"] = json!(format!("{VOLUME_PREFIX}{}", own.name));
    volume
}

/// Adds `item` to a list that may be missing. Server-side apply rejects a list with the same key twice.
pub(super) fn add(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) if items.contains(&item) => {}
        Some(items) => items.push(item),
        None => *list = Value::Array(vec![item]),
    }
}
