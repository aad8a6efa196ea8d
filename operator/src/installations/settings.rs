//! Settings of one namespace's installation. They are flags for the operator's own namespace, and the data of a
//! `ConfigMap` for others.
//!
//! One declaration parses both. **Invariant:** an installation can only configure its own namespace. It cannot set a
//! path in the operator's file system, or an address outside of the namespace.

// Doc comments on arguments are the text of `--help`, and a terminal shows backticks literally.
#![allow(clippy::doc_markdown)]

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::catalog::Account;
use anabranch_net::InternalTlsArgs;
use anabranch_process::LogFormat;
use anyhow::Context as _;
use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::{Args, Command, FromArgMatches as _};

use crate::pools::PoolTimeouts;
use crate::resources::{MountedTls, PodDefaults, ShardPodSettings};

/// Flags that a `ConfigMap` cannot set, because they are paths in the operator's file system.
const PROCESS_ONLY_FLAGS: [&str; 1] = ["internal-tls-dir"];

/// How long a pod must be reachable before it receives leaderships, if rebalancing is disabled.
const DEFAULT_LEADERSHIP_DELAY: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "Installation in the namespace")]
pub struct Settings {
    /// Image of shard pods
    #[arg(long, value_name = "IMAGE", env = "ANABRANCH_SHARD_IMAGE")]
    pub shard_image: String,

    /// Pull policy of the image
    #[arg(
        long,
        value_name = "Always|IfNotPresent|Never",
        env = "ANABRANCH_IMAGE_PULL_POLICY",
        default_value = "IfNotPresent"
    )]
    pub image_pull_policy: String,

    /// ServiceAccount of shard pods, with permission to read the custom resources
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_SHARD_SERVICE_ACCOUNT",
        default_value = "anabranch-shard"
    )]
    pub shard_service_account: String,

    /// Port of shard pods
    #[arg(
        long,
        value_name = "PORT",
        env = "ANABRANCH_SHARD_PORT",
        default_value_t = 4569
    )]
    pub shard_port: u16,

    /// Secret with the keys for encryption at rest in `encryption-keys.yaml`, mounted into shard pods
    #[arg(long, value_name = "NAME", env = "ANABRANCH_ENCRYPTION_KEYS_SECRET")]
    pub encryption_keys_secret: Option<String>,

    /// Secret with `tls.crt`, `tls.key` and `ca.crt` for TLS between pods, mounted into shard pods
    #[arg(long, value_name = "NAME", env = "ANABRANCH_INTERNAL_TLS_SECRET")]
    pub internal_tls_secret: Option<String>,

    /// Whether the operator issues and renews the certificate in that Secret
    #[arg(
        long,
        value_name = "true|false",
        env = "ANABRANCH_INTERNAL_TLS_MANAGED",
        default_value_t = false,
        action = clap::ArgAction::Set
    )]
    pub internal_tls_managed: bool,

    /// Time between the three steps of a renewal. Every pod must see a change of the Secret within it
    #[arg(
        long,
        value_name = "SECONDS",
        env = "ANABRANCH_INTERNAL_TLS_RENEWAL_STEP",
        default_value_t = 600
    )]
    pub internal_tls_renewal_step: u32,

    /// Additional flags for shard pods, such as --no-limits
    #[arg(
        long,
        value_name = "FLAG",
        env = "ANABRANCH_SHARD_ARGS",
        value_delimiter = ' ',
        allow_hyphen_values = true
    )]
    pub shard_arg: Vec<String>,

    /// Maximum rate at which each shard pod sends records to replicas that catch up. Defaults to the default of shard
    /// pods
    #[arg(long, value_name = "BYTES|off", env = "ANABRANCH_CATCH_UP_RATE")]
    pub catch_up_rate: Option<String>,

    /// AWS account ID in ARNs
    #[arg(
        long,
        value_name = "12 DIGITS",
        env = "ANABRANCH_ACCOUNT_ID",
        default_value = "000000000000"
    )]
    pub account_id: String,

    /// AWS region in ARNs
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    pub region: String,

    /// Image pull Secrets
    #[arg(
        long,
        value_name = "NAME,…",
        env = "ANABRANCH_IMAGE_PULL_SECRETS",
        value_delimiter = ','
    )]
    pub image_pull_secrets: Vec<String>,

    /// Whether to create a NetworkPolicy for shard pods
    #[arg(
        long,
        value_name = "true|false",
        env = "ANABRANCH_NETWORK_POLICIES",
        default_value_t = true,
        action = clap::ArgAction::Set
    )]
    pub network_policies: bool,

    /// Service of a Prometheus in the namespace that scrapes only its shard pods. Takes precedence over
    /// --prometheus-url
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_PROMETHEUS_SERVICE",
        value_parser = parse_service_name
    )]
    pub prometheus_service: Option<String>,

    /// Rebalance shards between the pods that have been reachable for this number of seconds. 0 disables it
    #[arg(
        long,
        value_name = "SECONDS",
        env = "ANABRANCH_REBALANCE_AFTER",
        default_value_t = 60
    )]
    pub rebalance_after: u64,

    /// Replace the replicas of a pod on other pods this number of seconds after its node or volume is lost. 0 disables
    /// it
    #[arg(
        long,
        value_name = "SECONDS",
        env = "ANABRANCH_REPLACE_AFTER",
        default_value_t = 600
    )]
    pub replace_after: u64,

    /// Log format
    #[arg(
        long,
        value_name = "text|json",
        env = "ANABRANCH_LOG_FORMAT",
        default_value = "text"
    )]
    pub log_format: LogFormat,

    /// Settings of shard and function pods
    #[command(flatten)]
    pub pod_defaults: PodDefaults,

    /// TLS between the processes of the namespace
    #[command(flatten)]
    pub internal_tls: InternalTlsArgs,
}

impl Settings {
    /// Parses the data of an installation's `ConfigMap`. A key is a flag without its dashes. The error is a sentence
    /// for users.
    pub fn from_config_map(data: &BTreeMap<String, String>) -> Result<Self, String> {
        let declared = Self::augment_args(Command::new("installation"))
            .no_binary_name(true)
            .disable_help_flag(true)
            .disable_version_flag(true)
            // The environment variables belong to the operator's own installation.
            .mut_args(|argument| argument.env(Resettable::Reset));
        let is_known = |key: &str| {
            let mut flags = declared.get_arguments().filter_map(clap::Arg::get_long);
            flags.any(|flag| flag == key) && !PROCESS_ONLY_FLAGS.contains(&key)
        };
        if let Some(unknown) = data.keys().find(|key| !is_known(key)) {
            let release = env!("CARGO_PKG_VERSION");
            return Err(format!(
                "`{unknown}` is not a setting of this operator (release {release}). If the chart of this namespace is newer, upgrade \
                 the operator first"
            ));
        }

        let arguments = data.iter().map(|(key, value)| format!("--{key}={value}"));
        let settings = declared
            .try_get_matches_from(arguments)
            .and_then(|matches| Self::from_arg_matches(&matches))
            .map_err(|error| one_line(&error))?;
        settings
            .account()
            .map_err(|failure| format!("{failure:#}"))?;
        Ok(settings)
    }

    pub fn account(&self) -> anyhow::Result<Account> {
        let account_id = self.account_id.parse().context("account-id")?;
        Ok(Account::new(
            account_id,
            self.region.parse().context("region")?,
        ))
    }

    pub fn pool_timeouts(&self) -> PoolTimeouts {
        let nonzero_seconds = |seconds| (seconds > 0).then(|| Duration::from_secs(seconds));
        PoolTimeouts {
            rebalance_after: nonzero_seconds(self.rebalance_after),
            replace_after: nonzero_seconds(self.replace_after),
        }
    }

    /// How long a pod must be reachable before it receives leaderships.
    pub fn leadership_delay(&self) -> Duration {
        self.pool_timeouts()
            .rebalance_after
            .unwrap_or(DEFAULT_LEADERSHIP_DELAY)
    }

    fn shard_args(&self) -> Vec<String> {
        self.catch_up_rate
            .iter()
            .map(|rate| format!("--catch-up-rate={rate}"))
            .chain(self.shard_arg.iter().cloned())
            .collect()
    }

    /// The common settings of all shard pods of `namespace`. `operator` is the namespace of the operator.
    pub fn shard_pods(&self, namespace: &str, operator: &str) -> ShardPodSettings {
        let tls = self.internal_tls_secret.clone().map(|secret| MountedTls {
            secret,
            mode: self.internal_tls.mode(),
            name: self.internal_tls.name(),
        });
        ShardPodSettings {
            image: self.shard_image.clone(),
            image_pull_policy: self.image_pull_policy.clone(),
            image_pull_secrets: self.image_pull_secrets.clone(),
            network_policies: self.network_policies,
            service_account: self.shard_service_account.clone(),
            port: self.shard_port,
            namespace: namespace.to_owned(),
            operator_namespace: operator.to_owned(),
            account_id: self.account_id.clone(),
            region: self.region.clone(),
            encryption_keys_secret: self.encryption_keys_secret.clone(),
            log_format: self.log_format,
            internal_tls: tls,
            bucket: None,
            defaults: self.pod_defaults.clone(),
            args: self.shard_args(),
        }
    }
}

/// Clap's message in one line, without its advice on command lines.
fn one_line(error: &clap::Error) -> String {
    let full_text = error.to_string();
    let message = full_text.trim_start_matches("error: ");
    let paragraph = message.split("\n\n").next().unwrap_or(message);
    let words = paragraph.split_whitespace().collect::<Vec<_>>().join(" ");
    match error.kind() {
        ErrorKind::MissingRequiredArgument => format!("settings are missing: {words}"),
        _ => words,
    }
}

/// Accepts only a DNS label, because the name becomes part of a URL.
fn parse_service_name(text: &str) -> Result<String, String> {
    let is_label = text.len() <= 63
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && !text.ends_with('-')
        && text
            .chars()
            .all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-');
    if is_label {
        Ok(text.to_owned())
    } else {
        Err(format!("`{text}` is not a valid Service name"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let required = [
            ("shard-image", "localhost/anabranch:1"),
            ("account-id", "111122223333"),
        ];
        let all = required.iter().chain(pairs);
        all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn a_config_map_sets_the_same_settings_as_flags() {
        let data = data(&[
            ("region", "eu-central-1"),
            ("image-pull-secrets", "one,two"),
            ("network-policies", "false"),
            ("internal-tls-secret", "between-pods"),
            ("internal-tls-mode", "Permissive"),
            ("replace-after", "0"),
            ("log-format", "json"),
            ("shard-arg", "--no-limits --max-connections=9"),
        ]);
        let settings = Settings::from_config_map(&data).expect("settings");
        let pods = settings.shard_pods("orders", "anabranch-system");
        assert_eq!(
            (pods.account_id.as_str(), pods.region.as_str()),
            ("111122223333", "eu-central-1")
        );
        assert_eq!(pods.image_pull_secrets, ["one", "two"]);
        assert_eq!(pods.args, ["--no-limits", "--max-connections=9"]);
        assert!(!pods.network_policies);
        assert_eq!(
            pods.internal_tls.map(|tls| tls.secret).as_deref(),
            Some("between-pods")
        );
        let pool_timeouts = settings.pool_timeouts();
        assert_eq!(pool_timeouts.replace_after, None);
        assert_eq!(pool_timeouts.rebalance_after, Some(Duration::from_mins(1)));
    }

    #[test]
    fn invalid_settings_are_refused_with_a_sentence() {
        for (key, value, expected) in [
            ("account-id", "12", "account-id"),
            ("region", "Frankfurt am Main", "region"),
            ("colour", "blue", "`colour` is not a setting"),
            (
                "internal-tls-dir",
                "/etc",
                "`internal-tls-dir` is not a setting",
            ),
            (
                "prometheus-url",
                "http://elsewhere",
                "`prometheus-url` is not a setting",
            ),
            (
                "prometheus-service",
                "elsewhere.example/?",
                "is not a valid Service name",
            ),
            ("rebalance-after", "soon", "invalid value 'soon'"),
            ("pod-user", "0", "use an ID from 1"),
            ("pod-labels", "team=shop", "invalid value 'team=shop'"),
            ("help", "", "`help` is not a setting"),
        ] {
            let mut all = data(&[]);
            all.insert(key.to_owned(), value.to_owned());
            let refusal = Settings::from_config_map(&all).expect_err(key);
            assert!(refusal.contains(expected), "{key}: {refusal}");
            assert!(!refusal.contains('\n'), "{refusal}");
        }
        let refusal = Settings::from_config_map(&BTreeMap::new()).expect_err("nothing");
        assert!(refusal.contains("--shard-image"), "{refusal}");
    }
}
