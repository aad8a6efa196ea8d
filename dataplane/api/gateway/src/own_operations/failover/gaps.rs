//! Says which records of a mirror's source its consumers may not get after a failover. Pure.
//!
//! The last seconds before the loss of a site are always missing. They are no gap, because the source has never told of them.

use anabranch_pipe_api::failover::{CarriedPositions, LocalTime};
use anabranch_pipe_api::pipe_state::StoredPipeHealth;

/// What is known about a mirror.
pub(super) struct MirrorFacts<'a> {
    pub(super) name: &'a str,
    pub(super) health: &'a StoredPipeHealth,
    pub(super) carried: &'a CarriedPositions,
    pub(super) copied_until: Option<LocalTime>,
    /// Those that are neither replayed nor discarded.
    pub(super) dead_letters: u64,
    /// Whether the mirror is paused, and the failover takes a consumer.
    pub(super) is_paused: bool,
}

/// A sentence about each gap.
pub(super) fn gaps(mirror: &MirrorFacts<'_>) -> Vec<String> {
    let name = mirror.name;
    let mut gaps = Vec::new();
    let cause = if mirror.health.blocked.is_some() {
        Some("is blocked by a record")
    } else if mirror.is_paused {
        Some("is paused")
    } else {
        let was_behind = |until| mirror.carried.was_copy_behind(until);
        (mirror.copied_until.is_none_or(was_behind))
            .then_some("was behind when the other site last responded")
    };
    if let Some(cause) = cause {
        gaps.push(format!(
            "the mirror {name} {cause}, so this site lacks the later records until the mirror has caught up"
        ));
    }

    if mirror.dead_letters > 0 {
        let count = mirror.dead_letters;
        gaps.push(format!(
            "the mirror {name} has left out records as dead letters ({count}): `anabranch pipe replay {name}` copies them"
        ));
    }
    let health = mirror.health;
    for (count, fate) in [
        (health.lost_records(), "rejected"),
        (health.filtered_records(), "filtered"),
    ] {
        if count > 0 {
            gaps.push(format!(
                "the mirror {name} has left out {fate} records ({count}), so consumers do not get them here"
            ));
        }
    }

    let way_back = mirror.carried.report.way_back;
    if way_back.is_some_and(|it| it.has_dead_letters) {
        gaps.push(
            "the other site's mirror has left out records as dead letters, so consumers here pass no record that was put here: replay or discard them there"
                .to_owned(),
        );
    }
    gaps
}
