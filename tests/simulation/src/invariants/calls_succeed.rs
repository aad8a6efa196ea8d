//! While a majority works and is connected, no put fails and every client makes progress.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::trace;

const INVARIANT: &str = "calls succeed";

/// What a client waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Call {
    Put,
    Read,
    Lease,
    Queue,
}

impl Call {
    /// The time until a success. All clients but producers may repeat a failed call within it.
    fn time_max(self) -> Duration {
        match self {
            Self::Put => Duration::from_secs(5),
            Self::Read | Self::Lease | Self::Queue => Duration::from_secs(12),
        }
    }
}

/// The calls of all clients.
#[derive(Default)]
pub(crate) struct CallsSucceed(Mutex<State>);

#[derive(Default)]
struct State {
    /// When each client began its first call after its last success.
    waiting_since: BTreeMap<(Call, String), Duration>,
    failed_put: Option<String>,
    slowest_put: Duration,
}

impl CallsSucceed {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a call of `client`, and records its time and its result.
    pub(crate) async fn observe<E: Display>(
        &self,
        kind: Call,
        client: &str,
        call: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let key = (kind, client.to_owned());
        let began = trace::now();
        self.lock()
            .waiting_since
            .entry(key.clone())
            .or_insert(began);
        let result = call.await;
        let mut state = self.lock();
        if result.is_ok() {
            state.waiting_since.remove(&key);
        }
        if kind == Call::Put {
            state.slowest_put = state.slowest_put.max(trace::now().saturating_sub(began));
            if let Err(why) = &result {
                state.failed_put = Some(format!("a put of {client} failed: {why}"));
            }
        }
        result
    }

    pub(crate) fn slowest_put(&self) -> Duration {
        self.lock().slowest_put
    }

    pub(crate) fn check(&self, now: Duration) {
        let state = self.lock();
        if let Some(what) = &state.failed_put {
            trace::violated(INVARIANT, what);
        }
        for ((kind, client), since) in &state.waiting_since {
            if now > *since + kind.time_max() {
                let what = format!("no {kind:?} of {client} succeeded from {since:?} to {now:?}");
                trace::violated(INVARIANT, &what);
            }
        }
    }
}
