//! Spaces the calls of `DescribeStreamSummary` to the sources of all mirrors. AWS allows 20 of them a second for a whole account,
//! while the quotas of a mirror's other calls are those of its own stream.
//!
//! The workers do not talk to each other about this. Each takes an equal share, by the number of workers that it sees.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_crds::pipe::PipeSource;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause between any two calls of all workers to one account. They so use at most a quarter of its quota.
const SPACING: Duration = Duration::from_millis(200);
/// The same for the calls that no mirror waits for.
const ROUTINE_SPACING: Duration = Duration::from_secs(1);

/// A worker's shares of the quotas of all accounts.
#[derive(Debug, Default)]
pub(crate) struct DescribeQuotas {
    /// The keys are `REGION:ACCOUNT`. Different endpoints can lead to the same account.
    accounts: Mutex<HashMap<String, Arc<Account>>>,
    workers: Arc<AtomicU32>,
}

/// A worker's share of the quota of one account.
#[derive(Debug)]
pub(crate) struct Account {
    all: Turns,
    routine: Turns,
    workers: Arc<AtomicU32>,
}

/// The time of the last turn. The lock is fair, and a caller that gives up uses no turn.
#[derive(Debug, Default)]
struct Turns(tokio::sync::Mutex<Option<Instant>>);

impl DescribeQuotas {
    pub(crate) fn share_between(&self, workers: usize) {
        let count = u32::try_from(workers).unwrap_or(u32::MAX);
        self.workers.store(count, Relaxed);
    }

    pub(crate) fn of(&self, source: &PipeSource) -> Arc<Account> {
        let key = format!("{}:{}", source.region(), source.account());
        let mut accounts = self.accounts.lock();
        let account = accounts.entry(key).or_insert_with(|| {
            Arc::new(Account {
                all: Turns::default(),
                routine: Turns::default(),
                workers: Arc::clone(&self.workers),
            })
        });
        Arc::clone(account)
    }
}

impl Account {
    /// Waits until a mirror that cannot continue without a description may ask for one.
    pub(crate) async fn turn(&self) {
        self.all.take(SPACING, self.workers.load(Relaxed)).await;
    }

    /// The same for a mirror that only refreshes its description.
    pub(crate) async fn routine_turn(&self) {
        let workers = self.workers.load(Relaxed);
        self.routine.take(ROUTINE_SPACING, workers).await;
        self.turn().await;
    }
}

impl Turns {
    async fn take(&self, spacing: Duration, workers: u32) {
        let mut last = self.0.lock().await;
        let others = workers.saturating_sub(1);
        let due = last.map(|last| last + spacing + spacing * others);
        match due.filter(|due| *due > Instant::now()) {
            Some(due) => sleep_until(due).await,
            // All workers begin at the same moment when a source comes back, or when many mirrors are applied.
            None => sleep(spacing * fastrand::u32(..=others)).await,
        }
        *last = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use serde_json::json;

    use super::*;

    fn account(quotas: &DescribeQuotas, id: u32) -> Arc<Account> {
        let arn = format!("arn:aws:kinesis:eu-west-1:{id}:stream/orders");
        quotas.of(&serde_json::from_value(json!({ "arn": arn })).expect("a source"))
    }

    #[tokio::test(start_paused = true)]
    async fn mirrors_that_start_at_once_on_many_workers_leave_half_of_the_quota() {
        fastrand::seed(1);
        for count in [1, 3, 30] {
            let started = Instant::now();
            let workers: Vec<_> = (0..count).map(|_| DescribeQuotas::default()).collect();
            let starts = workers.iter().cycle().take(300).map(|quotas| async move {
                quotas.share_between(count);
                account(quotas, 1).turn().await;
                started.elapsed()
            });
            let mut times = join_all(starts).await;
            times.sort_unstable();
            let is_spaced = |calls: &[Duration]| calls[0] + Duration::from_secs(1) <= calls[10];
            assert!(times.windows(11).all(is_spaced), "{count} workers");
            assert!(times[299] < Duration::from_secs(61), "{count} workers");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_waits_neither_for_routine_calls_nor_for_other_accounts() {
        let quotas = DescribeQuotas::default();
        for _ in 0..50 {
            let same = account(&quotas, 1);
            let other = account(&quotas, 2);
            tokio::spawn(async move { same.routine_turn().await });
            tokio::spawn(async move { other.turn().await });
        }
        sleep(Duration::from_secs(3)).await;
        let started = Instant::now();
        account(&quotas, 1).turn().await;
        assert!(started.elapsed() <= 2 * SPACING);
    }
}
