//! Whether a consumer is active or stands by at a site, and how a site learns that the other one has taken it. Pure.

use std::fmt;

use anabranch_wire::versioned_json::decode;
use serde::{Deserialize, Serialize};

use super::{LocalTime, PIPE_ROLES, ROLES};
use crate::pipe_state::PipeEntries;

/// A consumer whose position the server keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PositionKind {
    /// An application of the Kinesis Client Library.
    Application,
    Pipe,
    Queue,
}

impl fmt::Display for PositionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Application => "application",
            Self::Pipe => "pipe",
            Self::Queue => "queue",
        })
    }
}

/// What the last failover of a consumer means for one site. A consumer has no role before its first failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Role<Time = LocalTime> {
    /// Counts the failovers of the consumer. Each has a greater number than all that its site knows of.
    pub failover: u64,
    /// `None` if this site stands by. A stored role may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
    /// The origin ID of the stream from which this site has taken the consumer. `None` if this site stands by.
    pub taken_from: Option<i64>,
    /// When this site last made sure that the consumer lacks no record before its position. A stored role may lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placed_at: Option<Time>,
    /// When this site learnt that it stands by. A stored role may lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_since: Option<Time>,
    /// The generation of a pipe's lease after the failover. A later one shows that a user has moved the pipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_generation: Option<u64>,
}

/// The command that has made a consumer active. It orders two failovers that do not know of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Command {
    /// The number of the other site's role, as far as the command knew it.
    known_failover: u64,
    /// By the clock of the command's site. It is never converted, so both sites compare the same values.
    wall_clock_millis: i64,
}

impl<Time> Role<Time> {
    pub const fn is_active(&self) -> bool {
        self.taken_from.is_some()
    }
}

impl Role {
    /// The name of the entry.
    pub fn key(kind: PositionKind, stream: &str, name: &str) -> String {
        match kind {
            PositionKind::Pipe => format!("{PIPE_ROLES}{name}"),
            _ => format!("{ROLES}{stream}/{kind}/{name}"),
        }
    }

    /// An entry that cannot be read counts as no role, so the next failover replaces it.
    pub fn stored(entries: &PipeEntries, key: &str) -> Option<Self> {
        let mut role: Self = decode(key, entries.get(key)?).ok()?;
        if role.is_active() {
            // The format without `PlacedAt` has the time of the failover as its number.
            let taken_at = LocalTime::from_millis(role.failover);
            role.placed_at.get_or_insert(taken_at);
        }
        Some(role)
    }

    /// Whether a pipe waits for a failover. `has_standby` is the field of its manifest, which counts until the first failover.
    pub fn is_standby(role: Option<Self>, has_standby: bool) -> bool {
        role.map_or(has_standby, |role| !role.is_active())
    }

    /// Whether the last failover of a consumer was to this site.
    pub fn is_taken(own: Option<Self>, source: Option<Self>) -> bool {
        match (own.filter(Self::is_active), source.filter(Self::is_active)) {
            (Some(own), Some(source)) => own.is_after(source),
            (own, _) => own.is_some(),
        }
    }

    /// Orders the active roles of the two sites. A wrong clock matters only if neither command knew of the other, and the next
    /// command corrects that.
    fn is_after(self, other: Self) -> bool {
        match (self.command, other.command) {
            (Some(own), Some(theirs))
                if own.known_failover < other.failover && theirs.known_failover < self.failover =>
            {
                let by_clock = own.wall_clock_millis.cmp(&theirs.wall_clock_millis);
                by_clock
                    .then(self.taken_from.cmp(&other.taken_from))
                    .is_gt()
            }
            _ => self.failover > other.failover,
        }
    }

    /// The role with which this site takes a consumer from the stream `source_id`.
    pub fn active(own: Option<Self>, source: Option<Self>, source_id: i64, now: LocalTime) -> Self {
        Self {
            failover: number(own).max(number(source)).saturating_add(1),
            command: Some(Command {
                known_failover: number(source),
                wall_clock_millis: now.0,
            }),
            taken_from: Some(source_id),
            placed_at: Some(now),
            standby_since: None,
            lease_generation: None,
        }
    }

    /// The role of this site after the source has taken the consumer as `taken`. `None` if this site has taken it back.
    pub fn standby(own: Option<Self>, taken: Self, now: LocalTime) -> Option<Self> {
        Self::is_taken(Some(taken), own).then(|| Self {
            failover: taken.failover.max(number(own)),
            command: None,
            taken_from: None,
            placed_at: own.and_then(|own| own.placed_at),
            standby_since: own.and_then(|own| own.standby_since).or(Some(now)),
            lease_generation: None,
        })
    }
}

fn number(role: Option<Role>) -> u64 {
    role.map_or(0, |role| role.failover)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: LocalTime = LocalTime(0);

    #[test]
    fn a_stored_role_has_golden_bytes() {
        let key = Role::key(PositionKind::Queue, "orders", "jobs");
        assert_eq!(key, "role/orders/queue/jobs");
        let read = |stored| json!(Role::stored(&[(key.clone(), stored)].into(), &key));
        let standby = json!({ "Failover": 2, "TakenFrom": null, "PlacedAt": 1, "StandbySince": 3 });
        assert_eq!(read(standby.clone()), standby);
        let without_times = json!({ "Failover": 2, "TakenFrom": 7 });
        let active = json!({ "Failover": 2, "TakenFrom": 7, "PlacedAt": 2 });
        assert_eq!(read(without_times), active);
        let command = json!({ "KnownFailover": 0, "WallClockMillis": 5 });
        let first = json!({ "Failover": 1, "Command": command, "TakenFrom": 7, "PlacedAt": 5 });
        assert_eq!(json!(Role::active(None, None, 7, LocalTime(5))), first);
        assert_eq!(read(first.clone()), first);
    }

    #[test]
    fn the_manifest_decides_only_until_the_first_failover() {
        let active = Role::active(None, None, 7, NOW);
        for has_standby in [false, true] {
            assert_eq!(Role::is_standby(None, has_standby), has_standby);
            assert!(Role::is_standby(
                Role::standby(None, active, NOW),
                has_standby
            ));
            assert!(!Role::is_standby(Some(active), has_standby));
        }
    }

    #[test]
    fn a_consumer_changes_sites_twice() {
        let mut roles = [None, None];
        for taker in [1, 0, 1, 0] {
            let other = 1 - taker;
            assert!(!Role::is_taken(roles[taker], roles[other]));
            let taken = Role::active(roles[taker], roles[other], 7, NOW);
            roles[taker] = Some(taken);
            assert!(Role::is_taken(roles[taker], roles[other]));
            // An outdated report does not make the taker stand by.
            let outdated = roles[other].and_then(|it| Role::standby(roles[taker], it, NOW));
            assert_eq!(outdated, None);

            roles[other] = Role::standby(roles[other], taken, NOW);
            assert!(Role::is_standby(roles[other], false));
            let again = Role::standby(roles[other], taken, NOW.plus(1));
            assert_eq!(again, roles[other]);
            assert!(Role::is_taken(roles[taker], roles[other]));
        }
    }

    #[test]
    fn the_later_of_two_failovers_prevails_although_it_does_not_know_of_the_earlier_one() {
        let second = Role::active(None, None, 1, LocalTime(100));
        let first = Role::active(None, Some(second), 2, LocalTime(200));
        // The first site is lost again before the second one learns of the way back.
        let second = Role::active(Some(second), None, 1, LocalTime(300));
        assert_eq!(Role::standby(Some(second), first, NOW), None);
        assert!(Role::is_taken(Some(second), Some(first)));
        assert!(Role::standby(Some(first), second, NOW).is_some());
    }

    #[test]
    fn repeating_a_command_does_not_outrank_a_later_one() {
        let once = Role::active(None, None, 1, LocalTime(100));
        let twice = Role::active(Some(once), None, 1, LocalTime(110));
        let called_off = Role::active(None, None, 2, LocalTime(200));
        assert!(Role::is_taken(Some(called_off), Some(twice)));
        assert!(!Role::is_taken(Some(twice), Some(called_off)));
    }

    #[test]
    fn a_command_that_knows_of_another_prevails_whatever_the_clocks_show() {
        let ahead = Role::active(None, None, 1, LocalTime(9_000));
        let without_command = Role {
            failover: 9_000,
            command: None,
            ..ahead
        };
        for earlier in [ahead, without_command] {
            let later = Role::active(None, Some(earlier), 2, LocalTime(100));
            assert!(Role::is_taken(Some(later), Some(earlier)));
            assert!(!Role::is_taken(Some(earlier), Some(later)));
        }
    }
}
