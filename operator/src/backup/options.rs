//! The command-line flags that configure the object store bucket.

// Doc comments on arguments are the text of `--help`, and a terminal shows backticks literally.
#![allow(clippy::doc_markdown)]

use std::path::PathBuf;
use std::time::Duration;

use anabranch_backup::RecoveryKey;
use anabranch_bucket::BucketArgs;
use anabranch_domain::Timestamp;
use anabranch_domain::tiering::LOCAL_RETENTION_MIN;
use anyhow::Context as _;

use crate::resources::{Cloud, PodBucketSettings, SecretEntry};

const KEY_FILE_BYTES_MAX: u64 = 4_096;

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Object store")]
pub struct BackupArgs {
    #[command(flatten)]
    pub bucket: BucketArgs,

    /// Secret for the bucket, given to shard pods. It has accessKeyId and secretAccessKey, for gs:// serviceAccountKey, and for az:// accountKey
    #[arg(long, value_name = "NAME", env = "ANABRANCH_OBJECT_STORE_KEYS_SECRET")]
    pub object_store_keys_secret: Option<String>,

    /// Storage account of an az:// bucket, given to shard pods
    #[arg(long, value_name = "NAME", env = "AZURE_STORAGE_ACCOUNT_NAME")]
    pub object_store_account: Option<String>,

    /// Secret with the CA of the bucket's server, mounted into shard pods
    #[arg(long, value_name = "NAME", env = "ANABRANCH_OBJECT_STORE_CA_SECRET")]
    pub object_store_ca_secret: Option<String>,

    /// Entry of that Secret
    #[arg(
        long,
        value_name = "KEY",
        env = "ANABRANCH_OBJECT_STORE_CA_KEY",
        default_value = "ca.crt"
    )]
    pub object_store_ca_key: String,

    /// How long records stay on the volumes, for streams without localRetention. At least 1m. Defaults to the default of shard pods
    #[arg(long, value_name = "TIME", env = "ANABRANCH_LOCAL_RETENTION", value_parser = parse_local_retention)]
    pub local_retention: Option<Duration>,

    /// Time between restore points
    #[arg(long, value_name = "TIME", env = "ANABRANCH_BACKUP_INTERVAL", default_value = "10s", value_parser = parse_duration)]
    pub backup_interval: Duration,

    /// How long restore points are kept [default: as long as before, and at least 24h]
    #[arg(long, value_name = "TIME", env = "ANABRANCH_RESTORE_WINDOW", value_parser = parse_duration)]
    pub restore_window: Option<Duration>,

    /// File with the key that encrypts Secrets in the backup. Without it, the backup has no Secrets
    #[arg(long, value_name = "FILE", env = "ANABRANCH_RECOVERY_KEY")]
    pub recovery_key: Option<PathBuf>,

    /// Restore the backup in the bucket if the namespace has no shards and no volumes
    #[arg(long, env = "ANABRANCH_RESTORE_IF_EMPTY")]
    pub restore_if_empty: bool,

    /// Restore the last point up to this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", env = "ANABRANCH_RESTORE_TO", value_parser = parse_time)]
    pub restore_to: Option<Timestamp>,

    /// ShardPool of restored streams that have no manifest. Without it, each gets its own pods
    #[arg(long, value_name = "NAME", env = "ANABRANCH_RESTORE_POOL")]
    pub restore_pool: Option<String>,

    /// Replication factor of those streams
    #[arg(
        long,
        value_name = "1|3|5",
        env = "ANABRANCH_RESTORE_FACTOR",
        default_value_t = 3
    )]
    pub restore_factor: u32,
}

impl BackupArgs {
    pub(super) fn read_recovery_key(&self) -> anyhow::Result<Option<RecoveryKey>> {
        let read = |path: &PathBuf| {
            let text = anabranch_user_files::read_text(path, KEY_FILE_BYTES_MAX);
            anyhow::Ok(text.context("read the recovery key")?.parse()?)
        };
        self.recovery_key.as_ref().map(read).transpose()
    }

    /// How shard pods reach the bucket. `None` without a bucket.
    pub fn shard_pods(&self) -> Option<PodBucketSettings> {
        let url = self
            .bucket
            .object_store
            .as_ref()
            .filter(|url| !url.is_empty())?;
        let connection = &self.bucket.connection;
        let retention = self
            .local_retention
            .map(|retention| format!("{}s", retention.as_secs()));
        let flags = [
            ("object-store", Some(url)),
            (
                "object-store-endpoint",
                connection.object_store_endpoint.as_ref(),
            ),
            (
                "object-store-region",
                connection.object_store_region.as_ref(),
            ),
            ("local-retention", retention.as_ref()),
        ];
        let args = flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
        let ca = self.object_store_ca_secret.clone();
        let cloud = match url.split_once("://") {
            Some(("gs", _)) => Cloud::Google,
            Some(("az", _)) => Cloud::Azure {
                account: self.object_store_account.clone(),
            },
            _ => Cloud::S3,
        };
        Some(PodBucketSettings {
            args: args.collect(),
            cloud,
            keys_secret: self.object_store_keys_secret.clone(),
            ca: ca.map(|secret| SecretEntry {
                secret,
                key: self.object_store_ca_key.clone(),
            }),
        })
    }
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration =
        Some(anabranch_user_files::parse_duration(text).map_err(|error| error.to_string())?)
            .filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| "must be more than 0".to_owned())
}

/// Shard pods would not start with less.
fn parse_local_retention(text: &str) -> Result<Duration, String> {
    let duration =
        Some(anabranch_user_files::parse_duration(text).map_err(|error| error.to_string())?)
            .filter(|duration| *duration >= LOCAL_RETENTION_MIN);
    duration.ok_or_else(|| "must be at least 1m".to_owned())
}

fn parse_time(text: &str) -> Result<Timestamp, &'static str> {
    let time = text.parse::<jiff::Timestamp>().ok();
    let millis = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
    millis
        .map(Timestamp::from_millis)
        .ok_or("use a time such as 2026-01-31T12:00:00Z")
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn a_recovery_key_that_was_saved_on_windows_is_read() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("\u{feff}{}=\r\n", "A".repeat(43))).expect("written");
        let flag = format!("--recovery-key={}", file.path().display());
        let command = BackupArgs::augment_args(Command::new("operator"));
        let args = BackupArgs::from_arg_matches(&command.get_matches_from(["operator", &flag]));
        assert!(matches!(
            args.expect("flags").read_recovery_key(),
            Ok(Some(_))
        ));
    }

    #[test]
    fn a_local_retention_is_accepted_if_shard_pods_accept_it() {
        let is_accepted = |time| {
            let command = BackupArgs::augment_args(Command::new("operator"));
            (command.try_get_matches_from(["operator", "--local-retention", time])).is_ok()
        };
        assert_eq!(["59s", "59", "1x"].map(is_accepted), [false; 3]);
        assert_eq!(["60s", "60", "1m", "1min"].map(is_accepted), [true; 4]);
    }
}
