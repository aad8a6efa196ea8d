//! The settings of a single server's continuous backup. They apply only with a bucket.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anabranch_backup::RecoveryKey;
use anabranch_client::command::parse_duration;
use anabranch_user_files::read_text;
use anyhow::Context as _;
use clap::Args;

const RECOVERY_KEY_FILE_BYTES_MAX: u64 = 16 << 20;

/// The flags of a server.
#[derive(Debug, Args)]
#[command(next_help_heading = "Object store")]
pub struct BackupSettings {
    /// How often to write a restore point to the bucket
    #[arg(long, value_name = "TIME", env = "ANABRANCH_BACKUP_INTERVAL", default_value = "10s", value_parser = parse_positive)]
    pub backup_interval: Duration,

    /// How long to keep restore points, and the deleted and expired records that they need [default: as long as before, and at least 24h]
    #[arg(long, value_name = "TIME", env = "ANABRANCH_RESTORE_WINDOW", value_parser = parse_window)]
    pub restore_window: Option<Duration>,

    /// File with 32 bytes in base64. With it, the backup has the key file, the access keys and the Secrets of pipes, encrypted
    #[arg(long, value_name = "FILE", env = "ANABRANCH_RECOVERY_KEY")]
    pub recovery_key: Option<PathBuf>,
}

fn parse_positive(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    if duration.is_zero() {
        return Err("must be greater than 0: for example 10s".to_owned());
    }
    Ok(duration)
}

/// Requires a unit, because `24` would mean seconds and delete all earlier points.
fn parse_window(text: &str) -> Result<Duration, String> {
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        return Err("needs a unit: for example 24h".to_owned());
    }
    parse_positive(text)
}

/// Reads the file that `--recovery-key` names.
pub(crate) fn read_recovery_key(path: &Path) -> anyhow::Result<RecoveryKey> {
    let reading = || format!("read the recovery key in {}", path.display());
    let text = read_text(path, RECOVERY_KEY_FILE_BYTES_MAX).with_context(reading)?;
    text.parse().with_context(reading)
}
