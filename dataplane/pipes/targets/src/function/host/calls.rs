//! The calls of one function: which wait, which run, and when they end. No I/O, and the time is an argument.
//!
//! **Invariant:** each call gets one outcome. It fails as a call of the function only after a runtime has taken it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::json;
use tokio::sync::oneshot;
use tracing::{info, warn};

/// How long a call waits for a runtime that is starting.
const RUNTIME_WAIT: Duration = Duration::from_secs(5);
/// The most events that wait in a pod, whose sidecar has 128 MiB.
const WAITING_MAX: usize = 6;
/// How many calls that have timed out or were lost can still get a response.
const ABANDONED_MAX: usize = 64;
/// Kubernetes drains a container this soon after a failed probe if it restarts it.
const RESTART_AFTER_PROBE: Duration = Duration::from_secs(10);
/// A probe that arrives later after a drain was not on its way already.
const PROBE_AFTER_DRAIN: Duration = Duration::from_secs(3);

/// How many processes of the function ask for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtimes {
    /// One process, as in a pod. If it asks for an event during a call, it has been restarted.
    One,
    /// As many processes as the user starts.
    Many,
}

/// A connection of a runtime. It is closed when the last clone is dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Connection {
    has_asked: Arc<AtomicBool>,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) id: String,
    pub(super) function_arn: String,
    pub(super) event: Bytes,
    /// How long the caller waits for other calls before it tries another pod.
    pub(super) wait_max: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Response(Bytes),
    /// A JSON document with `errorType` and `errorMessage`.
    Error(Bytes),
    /// The function was not called, because it works on other calls.
    Busy,
    /// The function was not called, for this reason.
    Unavailable(String),
}

impl Outcome {
    pub(super) fn error(kind: &str, message: &str) -> Self {
        let error = json!({ "errorType": kind, "errorMessage": message });
        Self::Error(error.to_string().into())
    }

    fn exited() -> Self {
        let message = "The process of the function ended before it returned a response";
        Self::error("Runtime.ExitError", message)
    }
}

#[derive(Debug)]
struct Waiting {
    call: Call,
    since: Instant,
    caller: oneshot::Sender<Outcome>,
}

#[derive(Debug)]
struct Running {
    id: String,
    deadline: Instant,
    /// The connection on which the runtime took the event, if it stays open as long as the runtime lives.
    connection: Option<Weak<AtomicBool>>,
    caller: oneshot::Sender<Outcome>,
}

impl Running {
    fn is_disconnected(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.strong_count() == 0)
    }
}

/// When a waiting call is returned to its caller, and why.
struct WaitEnd {
    at: Instant,
    /// Whether the call waits for other calls. Otherwise it waits for a runtime.
    is_busy: bool,
}

/// Whether the extensions let the next call start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCall {
    Free,
    /// An extension still works on its last event.
    Held,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No runtime has asked for an event yet.
    Starting,
    Serving,
    /// A runtime still works on a call that has timed out.
    Hanging,
    /// Kubernetes replaces a runtime that hangs.
    Restarting,
    /// The pod stops.
    Stopping,
}

#[derive(Debug)]
pub(super) struct Calls {
    runtimes: Runtimes,
    /// The timeout of the calls that start from now on.
    pub(super) timeout: Duration,
    phase: Phase,
    waiting: VecDeque<Waiting>,
    running: Vec<Running>,
    /// The IDs of calls that ended without their runtime's response.
    abandoned: VecDeque<String>,
    /// When a call has last ended.
    idle_since: Instant,
    failed_probe: Option<Instant>,
    /// When a drain was taken for the stop of the pod.
    drained: Option<Instant>,
    /// Whether a runtime has closed its connection during a call, and responded all the same.
    has_reconnected: bool,
    /// Why the function could not start.
    pub(super) start_error: Option<String>,
}

impl Calls {
    pub(super) fn new(runtimes: Runtimes, timeout: Duration, now: Instant) -> Self {
        Self {
            runtimes,
            timeout,
            phase: Phase::Starting,
            waiting: VecDeque::new(),
            running: Vec::new(),
            abandoned: VecDeque::new(),
            idle_since: now,
            failed_probe: None,
            drained: None,
            has_reconnected: false,
            start_error: None,
        }
    }

    pub(super) fn submit(&mut self, call: Call, now: Instant) -> oneshot::Receiver<Outcome> {
        let (caller, outcome) = oneshot::channel();
        self.waiting.retain(|waiting| !waiting.caller.is_closed());
        let is_pod = self.runtimes == Runtimes::One;
        let is_absent = match self.phase {
            Phase::Starting | Phase::Serving => false,
            Phase::Hanging => is_pod,
            Phase::Restarting | Phase::Stopping => true,
        };
        if is_absent {
            let _ = caller.send(self.unavailable());
        } else if is_pod && self.waiting.len() >= WAITING_MAX {
            let _ = caller.send(Outcome::Busy);
        } else {
            let since = now;
            self.waiting.push_back(Waiting {
                call,
                since,
                caller,
            });
        }
        outcome
    }

    /// A runtime asks for an event. Ends the calls of the process that it replaces.
    pub(super) fn runtime_asks(&mut self, connection: &Connection, now: Instant) {
        let is_new = !connection.has_asked.swap(true, Ordering::Relaxed);
        self.start_error = None;
        self.phase = match self.phase {
            Phase::Restarting if !is_new => Phase::Restarting,
            Phase::Stopping => Phase::Stopping,
            _ => Phase::Serving,
        };
        // Without this evidence, a process that has ended is noticed by the timeout.
        let is_pod = self.runtimes == Runtimes::One;
        let can_tell = !self.has_reconnected;
        let is_lost = |call: &Running| is_pod || (is_new && can_tell && call.is_disconnected());
        if self.abandon(is_lost, Outcome::exited, now) {
            info!("the function ended during a call");
        }
    }

    /// Starts the next call. `connection` is `None` if the runtime opens one for each request.
    pub(super) fn take(&mut self, connection: Option<&Connection>, now: Instant) -> Option<Call> {
        let is_taken = self.runtimes == Runtimes::One && !self.running.is_empty();
        if is_taken {
            return None;
        }
        self.waiting.retain(|waiting| !waiting.caller.is_closed());
        let Waiting { call, caller, .. } = self.waiting.pop_front()?;
        self.running.push(Running {
            id: call.id.clone(),
            deadline: now + self.timeout,
            connection: connection.map(|connection| Arc::downgrade(&connection.has_asked)),
            caller,
        });
        Some(call)
    }

    /// Ends a call with its runtime's response. Returns false if the ID is unknown.
    pub(super) fn finish(&mut self, id: &str, outcome: Outcome, now: Instant) -> bool {
        let Some(index) = self.running.iter().position(|call| call.id == id) else {
            // Some clients end if the response to a call that has timed out is refused.
            return self.abandoned.iter().any(|abandoned| abandoned == id);
        };
        let call = self.running.swap_remove(index);
        self.has_reconnected |= call.is_disconnected();
        self.idle_since = now;
        // The pipe may have gone.
        let _ = call.caller.send(outcome);
        true
    }

    /// Ends the running calls whose time is over, also if their caller has gone. Returns whether there was one.
    pub(super) fn time_out(&mut self, now: Instant) -> bool {
        let seconds = self.timeout.as_secs_f64();
        let timed_out = || {
            let message = format!("Task timed out after {seconds:.2} seconds");
            Outcome::error("Sandbox.Timedout", &message)
        };
        let has_timed_out = self.abandon(|call| call.deadline <= now, timed_out, now);
        if has_timed_out {
            warn!("call timed out: outside Kubernetes, restart the function if it hangs");
            if self.phase == Phase::Serving {
                self.phase = Phase::Hanging;
            }
        }
        has_timed_out
    }

    /// Returns the calls that have waited long enough to their callers.
    pub(super) fn end_waits(&mut self, next_call: NextCall, now: Instant) {
        if next_call == NextCall::Held {
            self.idle_since = now;
        }
        let mut index = 0;
        while index < self.waiting.len() {
            match self.end_of_wait(index, next_call) {
                Some(WaitEnd { at, is_busy }) if at <= now => {
                    let outcome = if is_busy {
                        Outcome::Busy
                    } else {
                        self.unavailable()
                    };
                    if let Some(waiting) = self.waiting.remove(index) {
                        let _ = waiting.caller.send(outcome);
                    }
                }
                _ => index += 1,
            }
        }
    }

    /// When [`Self::time_out`] or [`Self::end_waits`] has something to do.
    pub(super) fn next_deadline(&self, next_call: NextCall) -> Option<Instant> {
        let waits = (0..self.waiting.len()).filter_map(|index| self.end_of_wait(index, next_call));
        let calls = self.running.iter().map(|call| call.deadline);
        waits.map(|end| end.at).chain(calls).min()
    }

    /// Until when a call waits. `None` if it waits until the running calls have ended.
    fn end_of_wait(&self, index: usize, next_call: NextCall) -> Option<WaitEnd> {
        let Waiting { call, since, .. } = &self.waiting[index];
        let is_working = next_call == NextCall::Held || !self.running.is_empty();
        let wait_max = call.wait_max.filter(|_| self.runtimes == Runtimes::One);
        match wait_max {
            Some(wait_max) if is_working || index > 0 => Some(WaitEnd {
                at: *since + wait_max,
                is_busy: true,
            }),
            _ if is_working => None,
            _ => Some(WaitEnd {
                at: self.idle_since.max(*since) + RUNTIME_WAIT,
                is_busy: false,
            }),
        }
    }

    /// Answers a liveness probe. Kubernetes sends none to a pod that stops. So one after a drain shows that the container was
    /// restarted, as after a probe that timed out.
    pub(super) fn probe(&mut self, now: Instant) -> bool {
        let drained = self.drained.take_if(|at| now >= *at + PROBE_AFTER_DRAIN);
        if drained.is_some() {
            info!("the function was restarted, and takes calls again");
            self.phase = Phase::Serving;
        }
        let is_healthy = self.phase != Phase::Hanging;
        if !is_healthy {
            self.failed_probe = Some(now);
        }
        is_healthy
    }

    pub(super) fn has_started(&self) -> bool {
        self.phase != Phase::Starting
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Takes no more calls for this runtime. Kubernetes runs the same hook before a restart as before a stop, so the probe
    /// tells them apart. Returns whether it is a restart.
    pub(super) fn drain(&mut self, now: Instant) -> bool {
        let failed = self.failed_probe.take();
        let is_restart = self.phase != Phase::Stopping
            && failed.is_some_and(|at| now <= at + RESTART_AFTER_PROBE);
        self.phase = if is_restart {
            Phase::Restarting
        } else {
            Phase::Stopping
        };
        self.drained = (!is_restart).then_some(now);
        for waiting in std::mem::take(&mut self.waiting) {
            let _ = waiting.caller.send(self.unavailable());
        }
        is_restart
    }

    /// The function has ended, and does not start again.
    pub(super) fn stop(&mut self, now: Instant) {
        self.phase = Phase::Stopping;
        self.drain(now);
        self.drained = None;
        self.abandon(|_| true, Outcome::exited, now);
    }

    /// Ends the running calls that `is_lost` chooses. Returns whether there was one.
    fn abandon(
        &mut self,
        is_lost: impl Fn(&Running) -> bool,
        outcome: impl Fn() -> Outcome,
        now: Instant,
    ) -> bool {
        let before = self.running.len();
        for call in self.running.extract_if(.., |call| is_lost(call)) {
            if self.abandoned.len() == ABANDONED_MAX {
                self.abandoned.pop_front();
            }
            self.abandoned.push_back(call.id);
            self.idle_since = now;
            let _ = call.caller.send(outcome());
        }
        self.running.len() < before
    }

    fn unavailable(&self) -> Outcome {
        let seconds = self.timeout.as_secs_f64();
        Outcome::Unavailable(match (&self.start_error, self.phase) {
            (Some(error), _) => format!("the function cannot start: {error}"),
            (None, Phase::Starting) => "the function has not started yet".to_owned(),
            (None, Phase::Serving) => "the function asks for no event: start it again".to_owned(),
            (None, Phase::Hanging) => {
                format!("the function hangs in a call that timed out after {seconds:.2} seconds")
            }
            (None, Phase::Restarting) => {
                format!("the function restarts after a call timed out after {seconds:.2} seconds")
            }
            (None, Phase::Stopping) => "the pod of the function stops".to_owned(),
        })
    }
}

#[cfg(test)]
#[path = "calls_test.rs"]
mod tests;
