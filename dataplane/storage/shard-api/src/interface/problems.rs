//! What is wrong with a process that stores records, as `anabranch status` shows it.

use anabranch_domain::{PodName, ShardUid};
use anabranch_store::entry::KeyFingerprint;

use crate::feature_level::UnsupportedRelease;
use crate::proto as pb;

/// The problems that a status ranks in a way of their own. The kind is not sent between pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    UnknownState,
    Other,
}

/// What is wrong with a process that stores records, or with one of its shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerProblem {
    /// `None` for the process that reports it.
    pub pod: Option<PodName>,
    /// `None` if it affects all shards of the process.
    pub shard: Option<ShardUid>,
    pub text: String,
    pub advice: String,
    /// Whether puts or reads fail.
    pub is_error: bool,
    kind: Kind,
}

impl ServerProblem {
    pub fn warning(text: String, advice: &str) -> Self {
        Self {
            pod: None,
            shard: None,
            text,
            advice: advice.to_owned(),
            is_error: false,
            kind: Kind::Other,
        }
    }

    pub fn error(text: String, advice: &str) -> Self {
        Self {
            is_error: true,
            ..Self::warning(text, advice)
        }
    }

    pub fn of_low_disk() -> Self {
        Self::error(
            "Free disk space is below the reserve, so records are rejected.".to_owned(),
            "Add disk space, or delete a stream that is not needed.",
        )
    }

    /// A warning, because shards with other replicas go on. A shard that it stops has an error of its own.
    pub fn of_stalled_disk() -> Self {
        Self::warning(
            "The process has a hanging disk: its writes neither complete nor fail.".to_owned(),
            "Check the volume, and the kernel log of its machine. Only shards with a majority of their replicas on other disks accept puts.",
        )
    }

    pub fn of_missing_key(key: KeyFingerprint) -> Self {
        Self::error(
            format!("Records cannot be read, because the key file lacks their key {key}."),
            "Add the earlier key to `retired` in the key file. Keep the present keys: newer records may need them.",
        )
    }

    /// The problem of a pod that does not answer.
    pub fn of_unknown_state(reason: &str) -> Self {
        let text = format!("Its state is unknown ({reason}).");
        let advice = "If this lasts, look at the pod's events and log. A shard works while a majority of its replicas does.";
        Self {
            kind: Kind::UnknownState,
            ..Self::warning(text, advice)
        }
    }

    pub(crate) fn of_release(release: UnsupportedRelease) -> Self {
        let advice = "Until then, reads can fail and the operator restarts no pod of its pool.";
        Self::error(format!("It {release}."), advice)
    }

    pub fn is_unknown_state(&self) -> bool {
        self.kind == Kind::UnknownState
    }

    #[must_use]
    pub fn in_shard(self, shard: ShardUid) -> Self {
        Self {
            shard: Some(shard),
            ..self
        }
    }
}

impl From<ServerProblem> for pb::Problem {
    fn from(problem: ServerProblem) -> Self {
        let shard_uid = problem.shard.map(|uid| uid.to_bytes().to_vec());
        Self {
            text: problem.text,
            advice: problem.advice,
            is_error: problem.is_error,
            shard_uid: shard_uid.unwrap_or_default().into(),
        }
    }
}
