//! The operator's command line.

// Doc comments on arguments are the text of `--help`, and a terminal shows backticks literally.
#![allow(clippy::doc_markdown)]

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Parser;

use crate::autoscaling::{BasicAuth, PrometheusOptions};
use crate::backup::BackupArgs;
use crate::installations::Settings;

#[derive(Debug)]
pub enum Command {
    /// Installs or updates the custom resource definitions, and exits.
    ApplyDefinitions,
    /// Runs the operator.
    Run(Box<Options>),
}

impl Command {
    /// Exits the process if the arguments are invalid.
    pub fn from_args() -> Self {
        let is_apply_crds = std::env::args().nth(1).as_deref() == Some("apply-crds");
        if is_apply_crds {
            Self::ApplyDefinitions
        } else {
            Self::Run(Box::new(Options::parse()))
        }
    }
}

/// Creates and updates shard pods, shards and reshards for DataStreams
///
/// The Helm chart installs it. With several replicas, one holds the lease and works, and the others are on standby.
///
/// `anabranch-operator apply-crds` installs or updates the CRDs, and exits.
#[derive(Debug, Clone, Parser)]
#[command(name = "anabranch-operator", version, max_term_width = 110)]
pub struct Options {
    /// Namespace of the operator, which it manages: one AWS account and region
    #[arg(long, value_name = "NAME", env = "ANABRANCH_NAMESPACE")]
    pub namespace: String,

    /// Namespaces to manage: only its own, or also those whose installation names this operator
    #[arg(
        long,
        value_name = "namespace|all-namespaces",
        env = "ANABRANCH_WATCH",
        default_value_t = Watch::Namespace,
        ignore_case = true,
        hide_possible_values = true,
        value_enum
    )]
    pub watch: Watch,

    /// Directory for the certificates of TLS between pods in other namespaces, preferably in memory
    #[arg(long, value_name = "DIR", env = "ANABRANCH_CERTIFICATES_DIR")]
    pub certificates_dir: Option<PathBuf>,

    /// Name of this pod, written to the lease as its holder
    #[arg(
        long,
        value_name = "NAME",
        env = "POD_NAME",
        default_value = "operator"
    )]
    pub pod_name: String,

    /// Address of /healthz, /readyz and /metrics
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "ANABRANCH_ADMIN_LISTEN",
        default_value = "127.0.0.1:9567"
    )]
    pub admin_listen: SocketAddr,

    /// URL of Prometheus, optionally with query parameters. Without it, the autoscaler asks the shard pods
    #[arg(long, value_name = "URL", env = "ANABRANCH_PROMETHEUS_URL")]
    pub prometheus_url: Option<String>,

    /// Labels to select series by, such as namespace=streams
    #[arg(
        long,
        value_name = "NAME=VALUE,…",
        env = "ANABRANCH_PROMETHEUS_LABELS",
        value_delimiter = ',',
        value_parser = parse_pair
    )]
    pub prometheus_label: Vec<(String, String)>,

    /// Headers of queries, such as X-Scope-OrgID=team
    #[arg(
        long,
        value_name = "NAME=VALUE,…",
        env = "ANABRANCH_PROMETHEUS_HEADERS",
        value_delimiter = ',',
        value_parser = parse_pair
    )]
    pub prometheus_header: Vec<(String, String)>,

    /// File with the bearer token for Prometheus
    #[arg(
        long,
        value_name = "FILE",
        env = "ANABRANCH_PROMETHEUS_BEARER_TOKEN_FILE"
    )]
    pub prometheus_bearer_token_file: Option<PathBuf>,

    /// User name for Prometheus. Requires --prometheus-password-file
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_PROMETHEUS_USERNAME",
        requires = "prometheus_password_file"
    )]
    pub prometheus_username: Option<String>,

    /// File with the password for Prometheus
    #[arg(long, value_name = "FILE", env = "ANABRANCH_PROMETHEUS_PASSWORD_FILE")]
    pub prometheus_password_file: Option<PathBuf>,

    /// File with the CA certificates for Prometheus. Defaults to those of the system
    #[arg(long, value_name = "FILE", env = "ANABRANCH_PROMETHEUS_CA_FILE")]
    pub prometheus_ca_file: Option<PathBuf>,

    /// Interval between checks of the autoscaler, in seconds
    #[arg(
        long,
        value_name = "SECONDS",
        env = "ANABRANCH_AUTOSCALING_INTERVAL",
        default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=300)
    )]
    pub autoscaling_interval: u64,

    /// Log filter
    #[arg(
        long,
        value_name = "FILTER",
        env = "ANABRANCH_LOG",
        default_value = "info,kube_client=warn"
    )]
    pub log: String,

    /// Settings of the installation in its own namespace
    #[command(flatten)]
    pub settings: Settings,

    /// The bucket of its own namespace
    #[command(flatten)]
    pub backup: BackupArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Watch {
    /// Only the operator's own namespace.
    Namespace,
    /// The operator's own namespace, and each one whose installation names this operator.
    #[value(alias = "AllNamespaces")]
    AllNamespaces,
}

/// The label that distinguishes the series of several namespaces.
const NAMESPACE_LABEL: &str = "namespace";

impl Options {
    /// How the autoscaler queries Prometheus for `namespace`. `None` if no Prometheus is configured.
    pub fn prometheus(&self, namespace: &str, settings: &Settings) -> Option<PrometheusOptions> {
        if let Some(service) = &settings.prometheus_service {
            return Some(PrometheusOptions {
                url: format!("http://{service}.{namespace}.svc:9090"),
                ..PrometheusOptions::default()
            });
        }

        let basic_auth = self
            .prometheus_username
            .clone()
            .zip(self.prometheus_password_file.clone())
            .map(|(user, password_file)| BasicAuth {
                user,
                password_file,
            });
        let mut labels = self.prometheus_label.clone();
        if self.watch == Watch::AllNamespaces {
            // A filter on this label would hide the pods of all other namespaces.
            labels.retain(|(name, _)| name != NAMESPACE_LABEL);
        }

        Some(PrometheusOptions {
            url: self.prometheus_url.clone().filter(|url| !url.is_empty())?,
            labels,
            headers: self.prometheus_header.clone(),
            bearer_token_file: self.prometheus_bearer_token_file.clone(),
            basic_auth,
            ca_file: self.prometheus_ca_file.clone(),
        })
    }
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    text.split_once('=')
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or_else(|| format!("`{text}` is not NAME=VALUE"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prometheus_options(arguments: &[&str], namespace: &str) -> Option<PrometheusOptions> {
        let required = ["anabranch-operator", "--namespace=own", "--shard-image=it"];
        let options = Options::parse_from(required.iter().chain(arguments));
        options.prometheus(namespace, &options.settings)
    }

    #[test]
    fn an_operator_of_all_namespaces_ignores_the_namespace_label() {
        let url = "--prometheus-url=http://it";
        let labels = "--prometheus-label=namespace=own,cluster=a";
        let own = prometheus_options(&[url, labels], "own").expect("options");
        assert_eq!(own.labels[0], ("namespace".to_owned(), "own".to_owned()));
        let other =
            prometheus_options(&[url, labels, "--watch=AllNamespaces"], "other").expect("options");
        assert_eq!(other.labels, [("cluster".to_owned(), "a".to_owned())]);
    }

    #[test]
    fn a_namespaces_own_prometheus_gets_no_shared_headers_or_labels() {
        let header = "--prometheus-header=X-Scope-OrgID=a";
        let service = "--prometheus-service=small";
        let options = prometheus_options(&["--prometheus-url=http://it", header, service], "own")
            .expect("options");
        assert_eq!(options.url, "http://small.own.svc:9090");
        assert!(options.headers.is_empty() && options.labels.is_empty());
    }
}
