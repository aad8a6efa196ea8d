//! The extensions of one function, and the events that they wait for. No I/O, and the time is an argument.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/runtimes-extensions-api.html>

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;
use tracing::warn;

/// The most extensions of one function, as in AWS Lambda.
const EXTENSIONS_MAX: usize = 10;
/// How long an extension may take from its registration to its first request for an event, as in AWS Lambda.
const START_TIME: Duration = Duration::from_secs(10);
/// The events that are kept for an extension which no longer asks.
const EVENTS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum EventType {
    Invoke,
    Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    /// The extension starts or works on an event, at most until this time.
    Working(Instant),
    /// The extension waits for an event.
    Asking,
    /// The extension has disconnected, was too slow, or was started again. Nothing waits for it until it asks.
    Absent,
}

/// An event that an extension has not taken yet.
#[derive(Debug)]
struct PendingEvent {
    event: Value,
    /// Until when the extension may work on the event.
    deadline: Instant,
}

#[derive(Debug)]
struct Extension {
    id: String,
    name: String,
    types: Vec<EventType>,
    events: VecDeque<PendingEvent>,
    activity: Activity,
}

#[derive(Debug, Default)]
pub(super) struct Extensions {
    all: Vec<Extension>,
}

/// No extension has this identifier.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnknownExtension;

impl Extensions {
    /// Adds an extension. Returns false if there are too many.
    pub(super) fn register(
        &mut self,
        id: &str,
        name: &str,
        types: Vec<EventType>,
        now: Instant,
    ) -> bool {
        for earlier in self
            .all
            .iter_mut()
            .filter(|extension| extension.name == name)
        {
            if earlier.activity != Activity::Asking {
                earlier.activity = Activity::Absent;
            }
        }
        if self.all.len() == EXTENSIONS_MAX {
            let Some(absent) = self
                .all
                .iter()
                .position(|extension| extension.activity == Activity::Absent)
            else {
                return false;
            };
            self.all.remove(absent);
        }
        self.all.push(Extension {
            id: id.to_owned(),
            name: name.to_owned(),
            activity: if types.is_empty() {
                Activity::Absent
            } else {
                Activity::Working(now + START_TIME)
            },
            types,
            events: VecDeque::new(),
        });
        true
    }

    /// Removes an extension, and returns its name.
    pub(super) fn remove(&mut self, id: &str) -> Result<String, UnknownExtension> {
        let index = self.all.iter().position(|extension| extension.id == id);
        Ok(self.all.remove(index.ok_or(UnknownExtension)?).name)
    }

    /// The extension has finished its last event. Returns its next one.
    pub(super) fn next(&mut self, id: &str) -> Result<Option<Value>, UnknownExtension> {
        let extension = self
            .all
            .iter_mut()
            .find(|extension| extension.id == id)
            .ok_or(UnknownExtension)?;
        let next = extension.events.pop_front();
        extension.activity = match &next {
            Some(pending) => Activity::Working(pending.deadline),
            None => Activity::Asking,
        };
        Ok(next.map(|pending| pending.event))
    }

    /// A request for an event has ended. Without an event, the extension has gone.
    pub(super) fn stop_asking(&mut self, id: &str) {
        let mut all = self.all.iter_mut();
        if let Some(extension) =
            all.find(|extension| extension.id == id && extension.activity == Activity::Asking)
        {
            extension.activity = Activity::Absent;
        }
    }

    /// Gives an event to the extensions that have registered for it. Returns whether one of them is there.
    pub(super) fn announce(&mut self, kind: EventType, event: &Value, deadline: Instant) -> bool {
        let mut is_heard = false;
        for extension in self
            .all
            .iter_mut()
            .filter(|extension| extension.types.contains(&kind))
        {
            if extension.events.len() == EVENTS_MAX {
                extension.events.pop_front();
            }
            extension.events.push_back(PendingEvent {
                event: event.clone(),
                deadline,
            });
            if extension.activity != Activity::Absent {
                extension.activity = Activity::Working(deadline);
                is_heard = true;
            }
        }
        is_heard
    }

    /// Until when the next call may have to wait for an extension. `None` if all are ready.
    pub(super) fn held_until(&self) -> Option<Instant> {
        let deadlines = self
            .all
            .iter()
            .filter_map(|extension| match extension.activity {
                Activity::Working(deadline) => Some(deadline),
                Activity::Asking | Activity::Absent => None,
            });
        deadlines.min()
    }

    /// Stops waiting for extensions whose time is over. Returns whether there was one.
    pub(super) fn time_out(&mut self, now: Instant) -> bool {
        let is_late = |extension: &&mut Extension| matches!(extension.activity, Activity::Working(end) if end <= now);
        let mut has_timed_out = false;
        for extension in self.all.iter_mut().filter(is_late) {
            let name = &extension.name;
            warn!(name, "extension asks for no event, going on without it");
            extension.activity = Activity::Absent;
            has_timed_out = true;
        }
        has_timed_out
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_call_waits_for_an_extension_until_it_asks_or_its_time_is_over() {
        let mut extensions = Extensions::default();
        let now = Instant::now();
        let deadline = now + Duration::from_mins(1);
        extensions.register("1", "agent", vec![EventType::Invoke], now);
        assert_eq!(extensions.held_until(), Some(now + START_TIME));
        assert_eq!(extensions.next("1"), Ok(None));
        assert_eq!(extensions.held_until(), None);
        assert!(!extensions.announce(EventType::Shutdown, &json!("stop"), deadline));
        assert!(extensions.announce(EventType::Invoke, &json!("call"), deadline));
        assert_eq!(extensions.next("1"), Ok(Some(json!("call"))));
        extensions.stop_asking("1");
        assert_eq!(extensions.held_until(), Some(deadline));
        assert!(extensions.time_out(deadline));
        extensions.announce(EventType::Invoke, &json!("call"), deadline);
        assert_eq!(extensions.held_until(), None);
        assert_eq!(extensions.next("2"), Err(UnknownExtension));
    }

    #[test]
    fn ten_extensions_can_register_and_restart_any_number_of_times() {
        let mut extensions = Extensions::default();
        let now = Instant::now();
        for number in 0..100 {
            let id = number.to_string();
            let name = (number % 10).to_string();
            assert!(extensions.register(&id, &name, vec![EventType::Invoke], now));
        }
        assert!(!extensions.register("100", "eleventh", Vec::new(), now));
    }
}
