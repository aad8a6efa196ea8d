//! What is wrong with a process that stores records, as `anabranch status` shows it.

use anabranch_domain::size::bytes_text;
use anabranch_domain::{PodName, ShardUid, StreamName};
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
    /// The streams that use a low volume, with their bytes. They are not in the text, because not every caller may know them.
    pub volume_users: Vec<(StreamName, u64)>,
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
            volume_users: Vec::new(),
            kind: Kind::Other,
        }
    }

    pub fn error(text: String, advice: &str) -> Self {
        Self {
            is_error: true,
            ..Self::warning(text, advice)
        }
    }

    pub fn of_low_volume(text: String, volume_users: Vec<(StreamName, u64)>) -> Self {
        Self {
            volume_users,
            ..Self::warning(text, &room_advice("STREAM"))
        }
    }

    pub fn of_shard_without_room() -> Self {
        Self::error(
            "Puts are throttled, because there is too little free disk space for this stream."
                .to_owned(),
            &room_advice("STREAM"),
        )
    }

    /// Adds the users of a low volume to the text and to the advice.
    pub fn name_volume_users(&mut self) {
        let Some((first, _)) = self.volume_users.first() else {
            return;
        };
        let users = self.volume_users.iter();
        let users: Vec<_> = users
            .map(|(stream, bytes)| format!("{stream} ({})", bytes_text(*bytes)))
            .collect();
        self.text = format!("{} It holds {}.", self.text, users.join(", "));
        self.advice = room_advice(first.as_str());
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

fn room_advice(stream: &str) -> String {
    format!(
        "Add disk space, remove records with `anabranch streams purge {stream} --before 1h`, or bound the stream with \
         `anabranch streams update {stream} --max-size SIZE`."
    )
}

impl From<ServerProblem> for pb::Problem {
    fn from(problem: ServerProblem) -> Self {
        let shard_uid = problem.shard.map(|uid| uid.to_bytes().to_vec());
        let users = problem.volume_users.into_iter();
        Self {
            volume_users: users
                .map(|(stream, bytes)| pb::VolumeUser {
                    stream: stream.to_string(),
                    bytes,
                })
                .collect(),
            text: problem.text,
            advice: problem.advice,
            is_error: problem.is_error,
            shard_uid: shard_uid.unwrap_or_default().into(),
        }
    }
}
