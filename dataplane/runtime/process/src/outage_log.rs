//! Keeps the log short while the Kubernetes API fails.
//!
//! Each controller then fails for each of its objects, always for the same reason. So while the last request has failed, each
//! `warn!` of the modules that use the API writes one line a minute. Their errors, and all other modules, have no limit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

const INTERVAL: Duration = Duration::from_mins(1);
const API_USERS: [&str; 3] = [
    "anabranch_catalog_kube::",
    "anabranch_operator::",
    "anabranch_server::cluster",
];
/// The warnings of `kube` always have the limit, because they repeat an error that its caller gets too.
const LIBRARY: &str = "kube_";

/// Global, as the subscriber is.
static IS_API_FAILING: AtomicBool = AtomicBool::new(false);

/// What one request has shown about the Kubernetes API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiState {
    Working,
    Failing,
}

/// Tells the log how the last request to the Kubernetes API has ended.
pub fn note_kubernetes_api(state: ApiState) {
    IS_API_FAILING.store(state == ApiState::Failing, Ordering::Relaxed);
}

#[derive(Default)]
pub(crate) struct OutageLimit {
    /// When each statement may write its next line.
    due: Mutex<HashMap<Identifier, Instant>>,
}

impl<S: Subscriber> Layer<S> for OutageLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if !is_limited(event.metadata()) {
            return true;
        }
        let now = Instant::now();
        let mut statements = self.due.lock();
        let due = statements.entry(event.metadata().callsite()).or_insert(now);
        let is_due = now >= *due;
        if is_due {
            *due = now + INTERVAL;
        }
        is_due
    }
}

fn is_limited(statement: &Metadata<'_>) -> bool {
    if *statement.level() != Level::WARN {
        return false;
    }
    let is_in = |module| statement.target().starts_with(module);
    is_in(LIBRARY) || (IS_API_FAILING.load(Ordering::Relaxed) && API_USERS.into_iter().any(is_in))
}

#[cfg(test)]
mod tests {
    use tracing::{error, warn};
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_warnings_that_an_outage_repeats_are_limited() {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let builder = tracing_subscriber::fmt().with_writer(log.reopen().expect("open"));
        let _guard =
            tracing::subscriber::set_default(builder.finish().with(OutageLimit::default()));
        let lines_after_ten_rounds = || {
            for _ in 0..10 {
                warn!(target: "anabranch_operator::streams", "retrying");
                warn!(target: "kube_runtime::watcher", "forbidden");
                error!(target: "anabranch_operator::recovery", "lost");
                warn!(target: "anabranch_shard", "damaged");
            }
            let text = std::fs::read_to_string(&log).expect("text");
            ["retrying", "forbidden", "lost", "damaged"].map(|word| text.matches(word).count())
        };

        note_kubernetes_api(ApiState::Failing);
        assert_eq!(lines_after_ten_rounds(), [1, 1, 10, 10]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(lines_after_ten_rounds(), [2, 2, 20, 20]);
        note_kubernetes_api(ApiState::Working);
        assert_eq!(lines_after_ten_rounds(), [12, 2, 30, 30]);
    }
}
