//! Decides where a consumer continues, and what a failover does with it. Pure.
//!
//! A consumer can exist at both sites, and then has two positions. Each position claims that the consumer has had all earlier
//! records. [`Standing`] says how far such a claim can be trusted, and [`movement`] chooses between the two.
//!
//! **Invariant:** a consumer never passes a record that it has not had. It goes back behind its own work only to get such a record.

use std::ops::Range;

use super::{
    CarriedConsumer, ConsumerDetail, ConsumerPosition, FailoverAction, LocalTime, PositionKind,
    Role, Work,
};

/// A consumer that stands by is moved when it is this much behind its position at the source.
const FOLLOW_AFTER_MILLIS: i64 = 60_000;

/// What this site has with the kind and the name of a consumer of the source.
#[derive(Clone, Copy, Debug)]
pub enum Twin<'a> {
    Missing,
    /// An application that has leases only for other streams.
    ReadsOthers,
    Found(&'a ConsumerPosition),
    /// An application whose workers renew their leases.
    Running(&'a ConsumerPosition),
}

/// How a consumer gets to the position of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movement {
    /// It keeps its own position.
    Stay,
    /// It passes the records that the source has processed.
    Forward,
    /// Its own position means nothing, so it may also go back.
    Anywhere,
}

/// Why a failover cannot take a consumer. Each text says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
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

/// What the position of a consumer at one site is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It has no position, such as an application that still waits at `LATEST`.
    Unstarted,
    /// It has begun after records that its older twin has yet to process, such as an application that a rebuilt site starts at
    /// `LATEST`. Neither of the two has had those records.
    BegunLate,
    /// It has never worked, such as a queue that Git creates at both sites. Its position is only where it was created.
    Idle,
    /// A failover has vouched for its position, and it has not worked since it was last moved.
    Placed,
    Worked,
}

impl ConsumerPosition {
    /// The role of an earlier consumer with the same name does not count.
    fn is_placed(&self) -> bool {
        let placed_at = self.role.and_then(|role| role.placed_at);
        placed_at.is_some() && placed_at >= self.began
    }

    /// Whether the consumer is younger than its `twin`, and no failover has checked what lies before its start.
    fn is_newcomer(&self, twin: &Self) -> bool {
        self.began > twin.began && !self.is_placed()
    }

    /// The standing without regard to a twin.
    fn own_standing(&self) -> Standing {
        match (self.work, self.is_placed(), self.processed_until) {
            (Work::Until(_) | Work::Unknown, _, _) => Standing::Worked,
            (Work::None, true, _) => Standing::Placed,
            (Work::None, false, Some(_)) => Standing::Idle,
            (Work::None, false, None) => Standing::Unstarted,
        }
    }

    fn has_history(&self) -> bool {
        matches!(self.own_standing(), Standing::Placed | Standing::Worked)
    }

    /// `skipped` has the records of this site's stream from the position of `twin` to the start of this consumer.
    fn standing(&self, twin: &Self, skipped: Range<Option<LocalTime>>) -> Standing {
        // No manifest creates a lease table, so somebody wants the records of an application that has not worked yet.
        let are_wanted = twin.kind == PositionKind::Application || twin.has_history();
        if self.is_newcomer(twin) && are_wanted && !skipped.is_empty() {
            Standing::BegunLate
        } else {
            self.own_standing()
        }
    }

    /// Whether a move to `time` would undo work in some shard. A queue forgets no acknowledgement when it moves forward.
    fn has_worked_beyond(&self, time: LocalTime) -> bool {
        let end_of_second = self.work.until().map(|second| second.plus(999));
        self.kind != PositionKind::Queue && end_of_second >= Some(time)
    }
}

/// The periods in which this site can have originals that the consumer has had at neither site, the earlier one first. The other
/// rules rely on the caller to search them, and to [stop at the first original](CarriedConsumer::stop_at_original).
pub fn unseen_periods(
    source: &CarriedConsumer,
    local: Option<&ConsumerPosition>,
) -> Vec<Range<LocalTime>> {
    let uncopied_until = source.start.min(source.originals_since);
    let mut periods = Vec::new();
    let Some(local) = local.filter(|local| local.has_history()) else {
        periods.push(LocalTime::OLDEST..uncopied_until);
        return periods;
    };
    if let Some(began) = local.began.filter(|_| local.is_newcomer(&source.position)) {
        periods.push(LocalTime::OLDEST..uncopied_until.min(began));
        periods.push(source.start..began);
    }
    periods.push(local.processed_until.unwrap_or(LocalTime::OLDEST)..uncopied_until);
    periods
}

/// How `local` gets to the position of `source`.
pub fn movement(source: &CarriedConsumer, local: &ConsumerPosition) -> Movement {
    use Standing::{BegunLate, Idle, Placed, Unstarted, Worked};

    let there = &source.position;
    let began_there = there.began_in_copy.or(Some(LocalTime::NEVER));
    let unseen_original = source.unseen_original.unwrap_or(LocalTime::NEVER);
    let wanted_there = there.processed_until.min(Some(unseen_original));
    let here = local.standing(there, wanted_there..local.began);
    let there = there.standing(local, local.processed_until..began_there);
    let is_behind = local.processed_until < Some(source.start);
    match (here, there) {
        (Unstarted | BegunLate, _) | (Idle, Placed | Worked) => Movement::Anywhere,
        // The earlier of two idle twins skips nothing.
        (Idle, Unstarted | Idle) if !is_behind => Movement::Anywhere,
        (Placed | Worked, Worked) if is_behind && !local.has_worked_beyond(source.start) => {
            Movement::Forward
        }
        // A source that has only followed this site must not undo a reset here.
        (Idle | Placed | Worked, _) => Movement::Stay,
    }
}

/// Whether `local`, which stands by, moves to the position of `source` now.
pub fn follows(source: &CarriedConsumer, local: &ConsumerPosition) -> bool {
    match local.processed_until {
        Some(time) => {
            time < source.start.minus(FOLLOW_AFTER_MILLIS)
                && movement(source, local) != Movement::Stay
        }
        // An application that starts before the failover must not start at `LATEST`.
        None => {
            local.kind == PositionKind::Application
                && local.detail != ConsumerDetail::IsAmbiguous
                && local.own_standing() == Standing::Unstarted
        }
    }
}

/// What a failover does with a consumer of the source.
pub fn action(source: &CarriedConsumer, twin: Twin<'_>) -> Result<FailoverAction, Obstacle> {
    let there = &source.position;
    let is_ambiguous = there.detail == ConsumerDetail::IsAmbiguous;
    let local = match twin {
        Twin::Found(local) | Twin::Running(local) => local,
        _ if there.kind == PositionKind::Pipe => return Ok(FailoverAction::Leave),
        _ if is_ambiguous => return Err(Obstacle::Ambiguous),
        _ if there.detail == ConsumerDetail::HasOwnLeases => return Err(Obstacle::NeedsOwnLeases),
        Twin::ReadsOthers => return Err(Obstacle::ReadsOthers),
        Twin::Missing => return Ok(FailoverAction::Create),
    };
    if are_independent_pipes(local, there) {
        return match (local.detail, there.detail) {
            (ConsumerDetail::IsPaused, ConsumerDetail::Ordinary) => Err(Obstacle::Paused),
            _ => Ok(FailoverAction::Leave),
        };
    }
    let is_taken = Role::is_taken(local.role, there.role);
    if is_ambiguous && !is_taken {
        return Err(Obstacle::Ambiguous);
    }
    // A worker that starts would begin at `LATEST` in each shard without a checkpoint.
    let lacks_checkpoint = local.kind == PositionKind::Application
        && local.processed_until.is_none()
        && source.position.processed_until.is_some()
        && !is_taken;
    match (movement(source, local), twin) {
        (Movement::Stay, Twin::Found(_)) if lacks_checkpoint && !there.is_newcomer(local) => {
            Ok(FailoverAction::Move)
        }
        // A consumer that this site has taken would only creep from one original to the next.
        (Movement::Forward, _) if is_taken && source.unseen_original.is_some() => {
            Ok(FailoverAction::Keep)
        }
        (Movement::Anywhere, Twin::Running(_)) => Err(Obstacle::Running),
        (Movement::Anywhere | Movement::Forward, Twin::Found(_)) => Ok(FailoverAction::Move),
        _ if is_taken => Ok(FailoverAction::Keep),
        _ => Ok(FailoverAction::Activate),
    }
}

/// Whether a pipe runs at each site by itself: neither stands by, and neither has ever failed over.
fn are_independent_pipes(local: &ConsumerPosition, there: &ConsumerPosition) -> bool {
    let is_alone = |pipe: &ConsumerPosition| pipe.role.is_none() && !pipe.is_standby();
    local.kind == PositionKind::Pipe && is_alone(local) && is_alone(there)
}

#[cfg(test)]
mod tests {
    use FailoverAction::{Activate, Create, Keep, Leave, Move};
    use Movement::{Anywhere, Forward, Stay};
    use PositionKind::{Application, Pipe, Queue};

    use super::*;

    const fn at(seconds: i64) -> LocalTime {
        LocalTime(seconds * 1_000)
    }

    fn idle(kind: PositionKind, began: i64, position: i64) -> ConsumerPosition {
        ConsumerPosition {
            processed_until: Some(at(position)),
            began: Some(at(began)),
            began_in_copy: Some(at(began)),
            work: Work::None,
            ..ConsumerPosition::new(kind, "billing")
        }
    }

    fn worked(kind: PositionKind, began: i64, position: i64) -> ConsumerPosition {
        ConsumerPosition {
            work: Work::Until(at(position - 1)),
            ..idle(kind, began, position)
        }
    }

    fn taken(consumer: ConsumerPosition, time: i64) -> ConsumerPosition {
        ConsumerPosition {
            role: Some(Role::active(None, None, 7, at(time))),
            ..consumer
        }
    }

    fn carried(position: ConsumerPosition) -> CarriedConsumer {
        CarriedConsumer {
            start: position.processed_until.unwrap_or(LocalTime::OLDEST),
            seen_at: at(100),
            originals_since: LocalTime::OLDEST,
            unseen_original: None,
            position,
        }
    }

    #[test]
    fn a_consumer_continues_at_the_later_position_that_has_no_gap() {
        let stuck_in_one_shard = ConsumerPosition {
            work: Work::Until(at(90)),
            ..worked(Application, 0, 20)
        };
        #[rustfmt::skip]
        let cases = [
            ("a failback", worked(Queue, 0, 20), taken(worked(Queue, 10, 50), 30), Forward),
            ("a false alarm, called off", worked(Queue, 0, 50), taken(idle(Queue, 10, 20), 30), Stay),
            ("a loss after a false alarm", taken(idle(Queue, 10, 20), 30), worked(Queue, 0, 50), Forward),
            ("a twin from Git", idle(Queue, 40, 40), worked(Queue, 0, 20), Anywhere),
            ("an older twin from Git", idle(Queue, 0, 0), worked(Queue, 10, 50), Anywhere),
            ("the wrong site, with a backlog", worked(Queue, 0, 20), idle(Queue, 40, 40), Stay),
            ("the wrong site, with an older twin", worked(Queue, 10, 50), idle(Queue, 0, 0), Stay),
            ("two idle twins", idle(Queue, 40, 40), idle(Queue, 0, 20), Anywhere),
            ("two idle twins, at the other site", idle(Queue, 0, 20), idle(Queue, 40, 40), Stay),
            ("a rebuilt site", worked(Queue, 60, 90), taken(worked(Queue, 10, 50), 30), Anywhere),
            ("beside a rebuilt site", taken(worked(Queue, 10, 50), 30), worked(Queue, 60, 90), Stay),
            ("a trial before the first start", worked(Application, 40, 50), idle(Application, 0, 20), Anywhere),
            ("a trial long ago", worked(Application, 10, 20), worked(Application, 0, 50), Forward),
            ("a queue that was created again", taken(idle(Queue, 60, 60), 30), worked(Queue, 0, 50), Anywhere),
            ("a reset here", taken(idle(Application, 0, 5), 30), taken(idle(Application, 0, 50), 20), Stay),
            ("one slow shard", stuck_in_one_shard, taken(worked(Application, 30, 50), 30), Stay),
        ];
        for (name, local, source, expected) in cases {
            assert_eq!(movement(&carried(source), &local), expected, "{name}");
        }
    }

    #[test]
    fn only_a_trusted_position_vouches_for_the_originals_before_it() {
        let source = CarriedConsumer {
            originals_since: at(500),
            ..carried(worked(Queue, 10, 900))
        };
        for (local, expected) in [
            (None, vec![(0, 500)]),
            (Some(idle(Queue, 0, 50)), vec![(0, 500)]),
            (Some(worked(Queue, 40, 50)), vec![(0, 40), (50, 500)]),
            (Some(worked(Queue, 0, 50)), vec![(50, 500)]),
            (Some(taken(idle(Queue, 40, 50), 45)), vec![(50, 500)]),
        ] {
            let periods = unseen_periods(&source, local.as_ref()).into_iter();
            let seconds = periods
                .filter(|it| !it.is_empty())
                .map(|it| (it.start.0 / 1_000, it.end.0 / 1_000));
            assert_eq!(seconds.collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn an_application_with_a_shard_at_latest_is_moved_unless_it_runs() {
        let source = carried(worked(Application, 0, 20));
        let local = ConsumerPosition {
            processed_until: None,
            ..worked(Application, 10, 90)
        };
        assert_eq!(action(&source, Twin::Found(&local)), Ok(Move));
        assert_eq!(action(&source, Twin::Running(&local)), Ok(Activate));
    }

    #[test]
    fn an_application_at_latest_gets_a_position_once() {
        let source = carried(taken(worked(Application, 10, 50), 30));
        for began in [0, 60] {
            let at_latest = ConsumerPosition {
                processed_until: None,
                ..idle(Application, began, 0)
            };
            assert_eq!(movement(&source, &at_latest), Anywhere);
            assert!(follows(&source, &at_latest));
            assert!(!follows(&source, &taken(at_latest, 70)));
        }
    }

    #[test]
    fn a_failover_goes_by_what_each_site_has() {
        use ConsumerDetail::{HasOwnLeases, IsAmbiguous, IsPaused, IsStandby, Ordinary};
        let with = |detail, consumer| ConsumerPosition { detail, ..consumer };
        let unused = idle(Application, 40, 40);
        let behind = worked(Application, 0, 10);
        let ahead = worked(Application, 0, 50);
        let failed_over = taken(ahead.clone(), 30);
        let running = worked(Pipe, 0, 50);
        let paused = with(IsPaused, running.clone());
        let standby = with(IsStandby, idle(Pipe, 0, 0));
        #[rustfmt::skip]
        let cases = [
            (Application, Ordinary, Twin::Missing, Ok(Create)),
            (Application, Ordinary, Twin::Found(&unused), Ok(Move)),
            (Application, Ordinary, Twin::Running(&unused), Err(Obstacle::Running)),
            (Application, Ordinary, Twin::Found(&behind), Ok(Move)),
            (Application, Ordinary, Twin::Running(&behind), Ok(Activate)),
            (Application, Ordinary, Twin::Running(&ahead), Ok(Activate)),
            (Application, Ordinary, Twin::Running(&failed_over), Ok(Keep)),
            (Application, Ordinary, Twin::ReadsOthers, Err(Obstacle::ReadsOthers)),
            (Application, HasOwnLeases, Twin::Missing, Err(Obstacle::NeedsOwnLeases)),
            (Application, HasOwnLeases, Twin::Found(&unused), Ok(Move)),
            (Application, IsAmbiguous, Twin::Found(&unused), Err(Obstacle::Ambiguous)),
            (Pipe, Ordinary, Twin::Missing, Ok(Leave)),
            (Pipe, Ordinary, Twin::Found(&standby), Ok(Move)),
            (Pipe, Ordinary, Twin::Found(&running), Ok(Leave)),
            (Pipe, Ordinary, Twin::Found(&paused), Err(Obstacle::Paused)),
            (Pipe, IsStandby, Twin::Found(&running), Ok(Activate)),
        ];
        for (kind, detail, twin, expected) in cases {
            let source = carried(with(detail, worked(kind, 0, 20)));
            assert_eq!(action(&source, twin), expected, "{detail:?} {twin:?}");
        }
    }
}
