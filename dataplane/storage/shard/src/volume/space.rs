//! How much room a volume has left, and what the status says about it.

use std::time::Duration;

use anabranch_domain::StreamName;
use anabranch_domain::size::bytes_text;
use anabranch_shard_api::ServerProblem;
use anabranch_store::Usage;

use super::shares::{bytes_until_low, capacity};

/// The status warns of a volume that is half full, and will be full within this time.
const WARNING_TIME: Duration = Duration::from_hours(1);

/// The last measurement of a volume.
#[derive(Clone, Debug)]
pub(crate) struct Space {
    pub usage: Usage,
    pub full_in: Option<Duration>,
    /// The throttled streams first, and otherwise the largest, with their bytes on this volume.
    pub users: Vec<(StreamName, u64)>,
}

impl Space {
    /// On a shard pod it is a warning, because other replicas may have room. A shard that rejects puts has an error of its own.
    pub(crate) fn problem(&self, has_peers: bool) -> Option<ServerProblem> {
        let room = self.usage.room_bytes;
        let capacity = capacity(&self.usage);
        let is_filling = room < capacity / 2 && self.full_in.is_some_and(|it| it < WARNING_TIME);
        if bytes_until_low(&self.usage) > 0 && !is_filling {
            return None;
        }

        let left = format!(
            "The volume has {} of {} free for records",
            bytes_text(room),
            bytes_text(capacity)
        );
        let text = match self.full_in.map(|it| it.as_secs().div_ceil(60)) {
            _ if room == 0 => {
                "The volume is full: only its reserve is free, so it takes no records.".to_owned()
            }
            Some(0..=1) => format!("{left}, and will be full within a minute."),
            Some(minutes @ 2..=180) => format!("{left}, and will be full in {minutes} minutes."),
            Some(minutes) => format!("{left}, and will be full in {} hours.", minutes / 60),
            None => format!("{left}, and is not growing."),
        };
        let mut problem = ServerProblem::of_low_volume(text, self.users.clone());
        problem.is_error = room == 0 && !has_peers;
        Some(problem)
    }
}
