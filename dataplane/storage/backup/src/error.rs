//! Why a backup or a restore failed.

use anabranch_bucket::BucketError;

use crate::Claim;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("the object {name} is damaged: {reason}")]
    Damaged { name: String, reason: String },
    #[error(
        "the object {name} has version {found}, and this release reads version 1: run the release that wrote it"
    )]
    UnknownVersion { name: String, found: u8 },
    #[error(
        "{url} belongs to another installation (owners/{owner}): take it over with `anabranch restore`, or choose another prefix"
    )]
    Foreign { url: String, owner: Claim },
    #[error(
        "another installation has claimed {url} at the same time: stop it, and delete its object owners/{rival}"
    )]
    Contested { url: String, rival: Claim },
    #[error(
        "the backup in {url} was restored elsewhere (owners/{owner}), so this installation must not accept records"
    )]
    Superseded { url: String, owner: Claim },
    #[error(
        "{url} has later restore points than this data directory, which must be an old copy. Consumers would skip new records: \
         restore from the bucket with `anabranch restore`"
    )]
    Outdated { url: String },
    #[error(
        "the object owners/{claim} has vanished from {url}, so other objects may be lost too. A restart writes it again"
    )]
    ClaimVanished { url: String, claim: Claim },
    #[error("{owner} still writes its backup to {url}, and a restore would stop it for good")]
    InUse { url: String, owner: String },
    #[error(
        "the owner of {url} writes restore points so seldom that it takes {wait_secs} more seconds to tell whether it has stopped"
    )]
    NotOverdue { url: String, wait_secs: u64 },
    #[error("{url} has no restore point")]
    NoPoint { url: String },
    #[error("the oldest restore point is later than that time: `anabranch backup status` shows it")]
    NoPointSoEarly,
    #[error("the restore point has just left the restore window: choose a later time")]
    PointExpired,
    #[error("a restore is reading a point, or has done so within the last hour ({name})")]
    Held { name: String },
    #[error("the secrets of the backup were encrypted with another recovery key")]
    WrongRecoveryKey,
    /// A restore point lacks entries, or they cannot be read. The text names the shard.
    #[error("{0}")]
    Incomplete(String),
    /// An error of the [`Installation`](crate::Installation).
    #[error("{0}")]
    Installation(String),
}

impl BackupError {
    /// Whether the installation must stop accepting records.
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Superseded { .. } | Self::Outdated { .. })
    }

    /// Whether the owner of the prefix is not known to have stopped.
    pub const fn may_be_in_use(&self) -> bool {
        matches!(self, Self::InUse { .. } | Self::NotOverdue { .. })
    }

    /// Whether an object is lost, so that a retry does not help.
    pub const fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Bucket(BucketError::Damaged { .. } | BucketError::Missing { .. })
        )
    }
}
