//! Defines the errors that a backup round reports when it fails to upload the new entries of a shard.

use std::fmt;

/// What a leader has found when it compared its log with the backup. See [`Continuity`](super::Continuity).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// An open log has lost entries.
    Broken,
    /// A closed or internal log has lost records, and waits for a person to accept that.
    NotAccepted,
}

/// Why the bucket lacks entries of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TailError {
    pub message: String,
    /// `None` for a failure that says nothing about the log.
    pub loss: Option<Loss>,
}

impl TailError {
    /// Combines the errors of a shard's replicas, each given with its pod. Only the leader can report a loss. If it does, the errors
    /// of the other replicas are left out.
    pub fn of_replicas(answers: impl IntoIterator<Item = (impl fmt::Display, Self)>) -> Self {
        let answers: Vec<_> = answers.into_iter().collect();
        let loss = answers.iter().filter_map(|(_, error)| error.loss).max();
        let messages: Vec<_> = answers
            .iter()
            .filter(|(_, error)| error.loss == loss)
            .map(|(pod, error)| format!("{pod}: {error}"))
            .collect();
        let message = messages.join("; ");
        Self { message, loss }
    }
}

impl From<String> for TailError {
    fn from(message: String) -> Self {
        Self {
            message,
            loss: None,
        }
    }
}

impl From<Loss> for TailError {
    fn from(loss: Loss) -> Self {
        let message = match loss {
            Loss::Broken => {
                "its log has lost entries that the backup has, so the backup stays at the earlier state"
            }
            Loss::NotAccepted => {
                "its log has lost records that the backup has, so the backup stays at the earlier state: \
                 restore from the bucket, or accept the loss. See docs/runbooks/data-lost.md"
            }
        };
        Self {
            message: message.to_owned(),
            loss: Some(loss),
        }
    }
}

impl fmt::Display for TailError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_that_the_leader_reports_replaces_the_errors_of_its_followers() {
        let follower = || TailError::from("it does not lead".to_owned());
        let answers = [
            ("a", follower()),
            ("b", Loss::Broken.into()),
            ("c", follower()),
        ];
        let error = TailError::of_replicas(answers);
        assert_eq!(error.loss, Some(Loss::Broken));
        assert_eq!(
            error.message,
            format!("b: {}", TailError::from(Loss::Broken))
        );
        let others = TailError::of_replicas([("a", follower()), ("c", follower())]);
        let both = "a: it does not lead; c: it does not lead";
        assert_eq!(others, both.to_owned().into());
    }
}
