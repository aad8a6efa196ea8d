//! The status of a channel, from what the workers have reported about its pipe. Pure.

use anabranch_wire::pipe_state::PipeStarts;

use crate::Channel;

/// The limit of the service model.
const REASON_CHARS_MAX: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelStatus {
    /// `ChannelStatus`.
    pub name: &'static str,
    /// `ChannelStatusReason`. An `ACTIVE` channel without one delivers its records.
    pub reason: Option<String>,
}

/// What is known about the pipe of a channel.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    pub starts: PipeStarts,
    /// The state of the pipe, unless it runs.
    pub problem: Option<String>,
}

impl ChannelStatus {
    pub const CREATING: Self = Self::plain("CREATING");
    pub const UPDATING: Self = Self::plain("UPDATING");
    const ACTIVE: &str = "ACTIVE";

    const fn plain(name: &'static str) -> Self {
        Self { name, reason: None }
    }

    fn new(name: &'static str, reason: Option<&str>) -> Self {
        let reason = reason.filter(|it| !it.is_empty());
        let reason = reason.map(|it| it.chars().take(REASON_CHARS_MAX).collect());
        Self { name, reason }
    }

    /// `observed` is `None` if no worker has taken the pipe yet.
    pub fn of(channel: &Channel, has_stream: bool, observed: Option<&Observed>) -> Self {
        if has_stream {
            return Self::of_revision(&channel.revision(), observed);
        }
        let reason = format!("the stream {} does not exist", channel.stream());
        Self::new("FAILED", Some(&reason))
    }

    fn of_revision(revision: &str, observed: Option<&Observed>) -> Self {
        let Some(Observed { starts, problem }) = observed else {
            return Self::new(Self::CREATING.name, Some("waiting for a worker"));
        };
        if let Some(failed) = starts.failed.as_ref().filter(|it| it.revision == revision) {
            return Self::new("FAILED", Some(&failed.reason));
        }
        let name = if starts.started.as_deref() == Some(revision) {
            Self::ACTIVE
        } else if starts.has_started_channel_of(revision) {
            Self::UPDATING.name
        } else {
            Self::CREATING.name
        };
        Self::new(name, problem.as_deref())
    }

    pub fn is_active(&self) -> bool {
        self.name == Self::ACTIVE
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::pipe_state::FailedStart;

    use super::*;

    #[test]
    fn only_reports_about_this_channel_and_this_revision_count() {
        for (started, failed, expected) in [
            (None, None, "CREATING"),
            (Some("deleted/2"), Some("deleted/2"), "CREATING"),
            (Some("id/1"), Some("id/1"), "UPDATING"),
            (Some("id/2"), None, "ACTIVE"),
            (Some("id/2"), Some("id/2"), "FAILED"),
            (None, Some("id/2"), "FAILED"),
        ] {
            let starts = PipeStarts {
                started: started.map(str::to_owned),
                failed: failed.map(|revision: &str| FailedStart {
                    revision: revision.to_owned(),
                    reason: "why".to_owned(),
                }),
            };
            let problem = None;
            let status = ChannelStatus::of_revision("id/2", Some(&Observed { starts, problem }));
            assert_eq!(status.name, expected, "{started:?} {failed:?}");
            assert_eq!(status.reason.is_some(), expected == "FAILED");
        }
    }
}
