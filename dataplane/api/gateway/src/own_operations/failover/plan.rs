//! Decides what a failover does with each consumer, and when a site learns that the other one has taken a consumer. Pure.

use anabranch_pipe_api::failover::{
    ConsumerDetail, ConsumerPosition, FailoverAction, PositionKind, Role,
};

/// The consumer with the same kind and name at this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Local {
    Missing,
    /// An application without workers, a queue, or a pipe that stands by.
    Waiting,
    /// An application with workers, or a pipe that delivers.
    Running,
    /// A pipe that a user has paused.
    Paused,
    /// An application that has leases only for other streams.
    ReadsOthers,
}

/// Why a failover cannot take a consumer. Each text says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it is running here: stop all its workers, and run the command again")]
    Running,
    #[error(
        "it reads several streams or uses the port to Go, so it must create its own leases: start it here once, stop it, and run the command again"
    )]
    NeedsOwnLeases,
    #[error(
        "its leases here are for another stream: delete its lease table, and run the command again"
    )]
    ReadsOthers,
    #[error(
        "its leases at the source fit several streams: if it reads this one, run `anabranch consumers reset` with --stream and --create"
    )]
    Ambiguous,
    #[error(
        "it is paused here, and does not stand by: resume it, or give it `standby: true` and run the command again"
    )]
    Paused,
}

/// What a failover does with a consumer of the source. `role` is its role at this site.
pub(super) fn action(
    source: &ConsumerPosition,
    local: Local,
    role: Option<Role>,
) -> Result<FailoverAction, Obstacle> {
    let is_pipe = source.kind == PositionKind::Pipe;
    match local {
        Local::Missing if is_pipe => Ok(FailoverAction::Leave),
        Local::Waiting | Local::Running | Local::Paused if is_taken(role, source.role) => {
            Ok(FailoverAction::Keep)
        }
        _ if source.detail == ConsumerDetail::IsAmbiguous => Err(Obstacle::Ambiguous),
        Local::Missing | Local::ReadsOthers if source.detail == ConsumerDetail::HasOwnLeases => {
            Err(Obstacle::NeedsOwnLeases)
        }
        Local::ReadsOthers => Err(Obstacle::ReadsOthers),
        Local::Missing => Ok(FailoverAction::Create),
        Local::Waiting if source.detail == ConsumerDetail::IsStandby => {
            Ok(FailoverAction::Activate)
        }
        Local::Waiting => Ok(FailoverAction::Move),
        Local::Running if !is_pipe => Err(Obstacle::Running),
        // The source has taken this pipe once, so the two share a target.
        Local::Running | Local::Paused if source.role.is_some_and(Role::is_active) => {
            Ok(FailoverAction::Move)
        }
        Local::Paused if source.detail == ConsumerDetail::Ordinary => Err(Obstacle::Paused),
        Local::Running | Local::Paused => Ok(FailoverAction::Leave),
    }
}

/// Whether the last failover of a consumer was to this site.
fn is_taken(own: Option<Role>, source: Option<Role>) -> bool {
    let taken_there = source.filter(|role| role.is_active());
    own.is_some_and(|own| own.is_active() && own.failover > number(taken_there))
}

fn number(role: Option<Role>) -> u64 {
    role.map_or(0, |role| role.failover)
}

/// The role with which this site takes a consumer from the stream `source_id`.
///
/// The time `now` orders two failovers that do not know of each other. A wrong clock only lets the other one prevail.
pub(super) fn active_role(
    own: Option<Role>,
    source: Option<Role>,
    source_id: i64,
    now: u64,
) -> Role {
    Role {
        failover: now.max(number(own).max(number(source)).saturating_add(1)),
        taken_from: Some(source_id),
    }
}

/// The role of this site, if the source has taken the consumer from the stream `own_id` and this site has not taken it back.
pub(super) fn standby_role(own: Option<Role>, source: Option<Role>, own_id: i64) -> Option<Role> {
    let taken = source.filter(|role| role.taken_from == Some(own_id))?;
    let standby = Role {
        failover: taken.failover,
        taken_from: None,
    };
    (taken.failover > number(own) || own == Some(standby)).then_some(standby)
}

#[cfg(test)]
mod tests {
    use FailoverAction::{Activate, Create, Keep, Leave, Move};

    use super::*;

    const FIRST: i64 = 1;
    const SECOND: i64 = 2;

    fn consumer(kind: PositionKind, detail: ConsumerDetail) -> ConsumerPosition {
        ConsumerPosition {
            kind,
            name: "billing".to_owned(),
            processed_until: None,
            role: None,
            detail,
        }
    }

    fn with_role(role: Option<Role>) -> ConsumerPosition {
        ConsumerPosition {
            role,
            ..consumer(PositionKind::Pipe, ConsumerDetail::Ordinary)
        }
    }

    #[test]
    fn the_first_failover_goes_by_what_each_site_has() {
        use ConsumerDetail::{HasOwnLeases, IsAmbiguous, IsStandby, Ordinary};
        use PositionKind::{Application, Pipe};
        for (kind, detail, local, expected) in [
            (Application, Ordinary, Local::Missing, Ok(Create)),
            (Application, Ordinary, Local::Waiting, Ok(Move)),
            (
                Application,
                Ordinary,
                Local::Running,
                Err(Obstacle::Running),
            ),
            (
                Application,
                Ordinary,
                Local::ReadsOthers,
                Err(Obstacle::ReadsOthers),
            ),
            (
                Application,
                HasOwnLeases,
                Local::Missing,
                Err(Obstacle::NeedsOwnLeases),
            ),
            (Application, HasOwnLeases, Local::Waiting, Ok(Move)),
            (
                Application,
                IsAmbiguous,
                Local::Waiting,
                Err(Obstacle::Ambiguous),
            ),
            (Pipe, Ordinary, Local::Missing, Ok(Leave)),
            (Pipe, Ordinary, Local::Waiting, Ok(Move)),
            (Pipe, Ordinary, Local::Running, Ok(Leave)),
            (Pipe, Ordinary, Local::Paused, Err(Obstacle::Paused)),
            (Pipe, IsStandby, Local::Waiting, Ok(Activate)),
            (Pipe, IsStandby, Local::Running, Ok(Leave)),
        ] {
            let found = action(&consumer(kind, detail), local, None);
            assert_eq!(found, expected, "{kind:?} {detail:?} {local:?}");
        }
    }

    #[test]
    fn a_consumer_changes_sites_twice_and_a_repeated_command_moves_nothing() {
        let mut roles = [None, None];
        let ids = [FIRST, SECOND];
        for taker in [1, 0, 1, 0] {
            let other = 1 - taker;
            let source = with_role(roles[other]);
            assert_eq!(action(&source, Local::Waiting, roles[taker]), Ok(Move));
            roles[taker] = Some(active_role(roles[taker], roles[other], ids[other], 0));
            assert_eq!(action(&source, Local::Running, roles[taker]), Ok(Keep));
            // An outdated report does not make the taker stand by.
            assert_eq!(standby_role(roles[taker], roles[other], ids[taker]), None);

            roles[other] = standby_role(roles[other], roles[taker], ids[other]);
            assert!(Role::is_standby(roles[other], false));
            let again = standby_role(roles[other], roles[taker], ids[other]);
            assert_eq!(again, roles[other]);
            let source = with_role(roles[other]);
            assert_eq!(action(&source, Local::Running, roles[taker]), Ok(Keep));
        }
    }

    #[test]
    fn the_later_of_two_failovers_prevails_although_it_does_not_know_of_the_earlier_one() {
        let second = Some(active_role(None, None, FIRST, 100));
        let first = Some(active_role(None, second, SECOND, 200));
        // The first site is lost again before the second one learns of the way back.
        let second = Some(active_role(second, None, FIRST, 300));
        assert_eq!(standby_role(second, first, SECOND), None);
        assert_eq!(action(&with_role(first), Local::Running, second), Ok(Keep));
        assert!(standby_role(first, second, FIRST).is_some());
    }

    #[test]
    fn a_third_site_does_not_stand_by() {
        let second = Some(active_role(None, None, FIRST, 0));
        assert_eq!(standby_role(None, second, 3), None);
    }
}
