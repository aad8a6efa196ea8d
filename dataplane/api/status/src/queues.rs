//! Measures queues, and decides what is wrong with them.

use std::sync::Arc;
use std::time::Duration;

use anabranch_consumers::Roles;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Queue, QueueStart, Stream};
use anabranch_pipe_api::failover::PositionKind;
use anabranch_queues::{Backlog, QueueError};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::time::{Instant, timeout_at};

use crate::health::{duration, expiry_min, sentence};
use crate::shapes::{self, Level, Problem, QueueStatus, Screen, SiteRole};
use crate::{Readers, Sources, sites};

/// The status waits no longer for all queues together. It asks pods and shards meanwhile.
const TIME_MAX: Duration = Duration::from_secs(1);
/// The queues that are measured at the same time. They are many, so that unavailable queues rarely keep others from being asked.
const CONCURRENCY: usize = 256;
/// A gateway opens a new queue within seconds.
const CREATING_MAX: Duration = Duration::from_secs(30);
/// How long expired records are a problem, as in the alert `AnabranchQueueRecordsExpired`.
const EXPIRED_WARNING: Duration = Duration::from_hours(1);

/// A queue that the caller may describe.
#[derive(Clone, Debug)]
pub struct VisibleQueue<'a> {
    pub stream: &'a Arc<Stream>,
    pub queue: &'a Queue,
    /// The operations that the caller may use on it.
    pub allowed: Vec<String>,
}

pub(crate) struct MeasuredQueue {
    pub(crate) stream: Arc<Stream>,
    pub(crate) status: QueueStatus,
    pub(crate) problems: Vec<Problem>,
}

/// The result of the attempt to measure a queue.
enum Observed {
    Open(Backlog),
    /// Not open, with the time until its starting position.
    BeginsIn(Duration),
    /// Not open, with the time since it could have opened.
    Creating(Duration),
    Failed(QueueError),
    TimedOut,
}

/// Measures the queues, and orders them by name. Leaves out queues that are deleted meanwhile.
pub(crate) async fn measure(sources: Sources<'_>, readers: Readers<'_>) -> Vec<MeasuredQueue> {
    let deadline = Instant::now() + TIME_MAX;
    let measurements: Vec<_> = readers
        .queues
        .iter()
        .map(|queue| measure_one(sources, queue, readers.roles, deadline).boxed())
        .collect();
    let results: Vec<_> = stream::iter(measurements)
        .buffer_unordered(CONCURRENCY)
        .collect()
        .await;
    let mut measured: Vec<_> = results.into_iter().flatten().collect();
    measured.sort_by(|one, other| one.status.queue_name.cmp(&other.status.queue_name));
    measured
}

async fn measure_one(
    sources: Sources<'_>,
    visible: &VisibleQueue<'_>,
    roles: &Roles,
    deadline: Instant,
) -> Option<MeasuredQueue> {
    let stream = visible.stream;
    let queue = visible.queue;
    let observed = if Instant::now() < deadline {
        match timeout_at(deadline, sources.queues.backlog(stream, queue)).await {
            Ok(Ok(Some(backlog))) => Observed::Open(backlog),
            Ok(Ok(None) | Err(QueueError::NotOpen(_))) => {
                not_open(queue.start, queue.created, sources.now)
            }
            Ok(Err(QueueError::NotFound)) => return None,
            Ok(Err(error)) => Observed::Failed(error),
            Err(_) => Observed::TimedOut,
        }
    } else {
        Observed::TimedOut
    };
    let retention = Duration::from_hours(stream.retention_hours.into());
    let name = queue.name.as_str();
    let last_receive = match &observed {
        Observed::Open(backlog) => backlog.last_receive,
        _ => None,
    };
    let role = roles.get(
        PositionKind::Queue,
        stream.name.as_str(),
        name,
        last_receive,
    );
    let mut problems = problems(name, &observed, retention);
    if role.is_some_and(SiteRole::is_standby) && matches!(observed, Observed::Open(_)) {
        for problem in &mut problems {
            sites::STANDBY_QUEUE_ADVICE.clone_into(&mut problem.advice);
        }
    }
    problems.splice(..0, sites::conflict(PositionKind::Queue, name, role));
    let (status, backlog) = match &observed {
        Observed::Open(backlog) => (Some("ACTIVE"), Some(shape(backlog))),
        Observed::BeginsIn(_) | Observed::Creating(_) => (Some("CREATING"), None),
        Observed::Failed(_) | Observed::TimedOut => (None, None),
    };
    Some(MeasuredQueue {
        stream: Arc::clone(stream),
        status: QueueStatus {
            queue_name: queue.name.as_str().to_owned(),
            queue_arn: sources.snapshot.account.queue_arn(queue.id).to_string(),
            status: status.map(str::to_owned),
            level: problems.iter().map(|it| it.level).max().unwrap_or_default(),
            backlog,
            allowed: visible.allowed.clone(),
            role,
        },
        problems,
    })
}

fn not_open(start: QueueStart, created: Timestamp, now: Timestamp) -> Observed {
    let due = match start {
        QueueStart::AtTimestamp(time) if time > now => {
            return Observed::BeginsIn(time.saturating_since(now));
        }
        QueueStart::AtTimestamp(time) => time.max(created),
        QueueStart::Latest | QueueStart::TrimHorizon => created,
    };
    Observed::Creating(now.saturating_since(due))
}

fn shape(backlog: &Backlog) -> shapes::Backlog {
    shapes::Backlog {
        visible: backlog.visible,
        in_flight: backlog.in_flight,
        dead_letters: backlog.dead_visible + backlog.dead_in_flight,
        dead_letters_in_flight: backlog.dead_in_flight,
        oldest_seconds: backlog.oldest_age.as_secs(),
        expired: backlog.expired,
        state_bytes: backlog.state_bytes,
    }
}

fn problems(name: &str, observed: &Observed, retention: Duration) -> Vec<Problem> {
    const STATE_ADVICE: &str = "A queue needs the shards of its stream, and a shard of the internal stream with its state. \
        `anabranch status --pods` and the log of the server show the cause.";
    let problem = |level, text: String, advice: &str| Problem {
        level,
        text,
        advice: advice.to_owned(),
        screen: Screen::Stream,
        name: Some(name.to_owned()),
    };
    let backlog = match observed {
        Observed::Open(backlog) => backlog,
        Observed::BeginsIn(wait) => {
            let wait = duration(*wait);
            let text = format!("Queue {name} begins in {wait}, and delivers no earlier records.");
            let advice = "Its starting position is in the future. If that is a mistake, delete the queue, and create it with \
                another spec.startingPosition.";
            return vec![problem(Level::Warning, text, advice)];
        }
        Observed::Creating(time) if *time < CREATING_MAX => return Vec::new(),
        Observed::Creating(_) => {
            let text = format!("Queue {name} is still CREATING, and delivers no records.");
            let advice = "Its stream must be ACTIVE, and the shard pods must be ready. The error of \
                `anabranch queue receive` has the cause.";
            return vec![problem(Level::Error, text, advice)];
        }
        Observed::Failed(error) => {
            let text = format!(
                "Queue {name} cannot be measured. {}",
                sentence(&error.to_string())
            );
            return vec![problem(Level::Error, text, STATE_ADVICE)];
        }
        Observed::TimedOut => {
            let text = format!(
                "Queue {name} was not measured within {}.",
                duration(TIME_MAX)
            );
            return vec![problem(Level::Warning, text, STATE_ADVICE)];
        }
    };
    let mut problems = Vec::new();
    if let Some(limit) = &backlog.limit {
        let text = format!("Queue {name} has reached a limit.");
        problems.push(problem(Level::Error, text, &sentence(&limit.to_string())));
    }
    let figures = shape(backlog);
    let left = retention.saturating_sub(backlog.oldest_age);
    if figures.unacknowledged() > 0 && left < expiry_min(retention) {
        let text = format!(
            "The oldest record of queue {name} expires in {}.",
            duration(left)
        );
        let advice =
            "Check that its workers run. Add workers, or increase the retention of the stream.";
        problems.push(problem(Level::Error, text, advice));
    }
    if figures.dead_letters > 0 {
        let letters = count(figures.dead_letters, "dead letter");
        // The oldest record is a dead letter if it expires before all others.
        let (level, text) = if backlog.expires_in < left.min(expiry_min(retention)) {
            let time = duration(backlog.expires_in);
            let text = format!("Queue {name} has {letters}, and the oldest expires in {time}.");
            (Level::Error, text)
        } else {
            (Level::Warning, format!("Queue {name} has {letters}."))
        };
        let advice = format!(
            "`anabranch queue dead {name}` prints them. Replay or discard them before they expire with the stream's records."
        );
        problems.push(problem(level, text, &advice));
    }
    if backlog.since_expiry.is_some_and(|it| it < EXPIRED_WARNING) {
        let records = count(figures.expired, "record");
        let text = format!("{records} of queue {name} expired without an acknowledgement.");
        let advice = "This is the total since the queue began, and it has grown in the last hour. Add workers, or increase the \
            retention of the stream, and its maxSize if it has one.";
        problems.push(problem(Level::Warning, text, advice));
    }
    problems
}

/// The problems of the queues of one stream. `of_state` are those of the internal stream.
pub(crate) fn all_problems(queues: &[&MeasuredQueue], of_state: &[Problem]) -> Vec<Problem> {
    if queues.is_empty() {
        return Vec::new();
    }
    // The state of a queue that was measured is not in a shard that is down.
    let are_measured = queues.iter().all(|it| it.status.backlog.is_some());
    let of_state = of_state.iter().map(|problem| Problem {
        level: if are_measured {
            Level::Warning
        } else {
            problem.level
        },
        ..problem.clone()
    });
    let own = queues
        .iter()
        .flat_map(|queue| queue.problems.iter().cloned());
    of_state.chain(own).collect()
}

/// A sentence about the queue with the oldest record, for a stream without problems.
pub(crate) fn summary(queues: &[QueueStatus]) -> Option<String> {
    if let Some(unknown) = queues.iter().find(|it| it.backlog.is_none()) {
        return Some(format!("Queue {} is being created.", unknown.queue_name));
    }
    let waiting = queues
        .iter()
        .filter_map(|it| Some((it, it.backlog?)))
        .filter(|(_, backlog)| backlog.unacknowledged() > 0);
    let (queue, backlog) = waiting.max_by_key(|(_, backlog)| backlog.oldest_seconds)?;
    let records = count(backlog.unacknowledged(), "unacknowledged record");
    Some(format!("Queue {} has {records}.", queue.queue_name))
}

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use anabranch_queues::Limit;

    use super::*;

    fn open(change: impl FnOnce(&mut Backlog)) -> Observed {
        let mut backlog = Backlog {
            began: Timestamp::from_secs(0),
            visible: 5,
            in_flight: 0,
            dead_visible: 0,
            dead_in_flight: 0,
            oldest_age: Duration::from_hours(1),
            expires_in: Duration::from_hours(23),
            expired: 2,
            since_expiry: Some(EXPIRED_WARNING),
            last_receive: None,
            state_bytes: 0,
            limit: None,
        };
        change(&mut backlog);
        Observed::Open(backlog)
    }

    #[test]
    fn a_queue_is_late_only_after_its_starting_time() {
        let start = QueueStart::AtTimestamp(Timestamp::from_secs(1_000));
        let level = |created, now| {
            let [created, now] = [created, now].map(Timestamp::from_secs);
            let found = problems(
                "q",
                &not_open(start, created, now),
                Duration::from_hours(24),
            );
            found.first().map(|it| it.level)
        };
        assert_eq!(level(0, 999), Some(Level::Warning));
        assert_eq!(level(0, 1_002), None);
        assert_eq!(level(0, 1_030), Some(Level::Error));
        assert_eq!(level(2_000, 2_002), None);
    }

    #[test]
    fn each_fault_of_a_queue_is_one_problem() {
        let day = Duration::from_hours(24);
        assert!(problems("q", &open(|_| ()), day).is_empty());
        assert!(problems("q", &Observed::Creating(Duration::from_secs(2)), day).is_empty());
        let unavailable = Observed::Failed(QueueError::Unavailable("no leader".to_owned()));
        for (observed, level, text) in [
            (Observed::Creating(day), Level::Error, "still CREATING"),
            (unavailable, Level::Error, "cannot be measured"),
            (
                Observed::TimedOut,
                Level::Warning,
                "not measured within 1 s",
            ),
            (
                open(|it| it.limit = Some(Limit::InFlight)),
                Level::Error,
                "reached a limit",
            ),
            (
                open(|it| it.oldest_age *= 21),
                Level::Error,
                "expires in 3 h",
            ),
            (
                open(|it| it.dead_in_flight = 1),
                Level::Warning,
                "has 1 dead letter.",
            ),
            (
                open(|backlog| {
                    backlog.dead_visible = 2;
                    backlog.expires_in = Duration::from_hours(2);
                }),
                Level::Error,
                "2 dead letters, and the oldest expires in 2 h",
            ),
            (
                open(|it| it.since_expiry = Some(Duration::from_mins(59))),
                Level::Warning,
                "2 records of queue q expired",
            ),
        ] {
            let found = problems("q", &observed, day);
            assert_eq!(found.len(), 1, "{found:?}");
            assert_eq!(found[0].level, level, "{found:?}");
            assert!(found[0].text.contains(text), "{found:?}");
        }
    }
}
