//! The rules with which a test makes a single server fail, and how the status describes them.

use serde::{Deserialize, Serialize};

use crate::shapes::{Level, Problem, Screen};

/// What a rule does to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    Throttle,
    /// Fails single records of a `PutRecords` call that succeeds.
    ThrottleRecords,
    /// An internal error, before the call has any effect.
    Error,
    /// An internal error, after the records are stored.
    ErrorAfterStore,
    ExpireIterator,
    Delay,
    /// Ends a subscription after an event.
    EndSubscription,
}

/// The input of `AddFault`. Its chances are the calls that it names, or their records or events.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct FaultRule {
    pub stream_name: String,
    pub fault: Fault,
    /// Empty for the default of the fault. The server fills it in.
    #[serde(default)]
    pub operations: Vec<String>,
    /// The rule ends after this many faults.
    pub count: Option<u64>,
    /// The share of its chances that the rule takes. `None` for all.
    pub share: Option<f64>,
    /// Decides which chances are in the share.
    #[serde(default)]
    pub seed: u64,
    pub delay_millis: Option<u64>,
}

/// A rule, and how many faults it has caused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FaultStatus {
    #[serde(flatten)]
    pub rule: FaultRule,
    pub injected: u64,
}

/// The output of `ListFaults`, the oldest rule first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FaultList {
    pub faults: Vec<FaultStatus>,
}

impl FaultStatus {
    pub fn is_used_up(&self) -> bool {
        self.rule.count.is_some_and(|count| self.injected >= count)
    }

    /// Such as `throttles PutRecord, with a share of 0.5: 2 of 10 injected`.
    pub fn describe(&self) -> String {
        let rule = &self.rule;
        let operations = rule.operations.join(", ");
        let effect = match rule.fault {
            Fault::Throttle => format!("throttles {operations}"),
            Fault::ThrottleRecords => format!("throttles records of {operations}"),
            Fault::Error => format!("fails {operations}"),
            Fault::ErrorAfterStore => format!("fails {operations} after storing the records"),
            Fault::ExpireIterator => format!("expires the iterators of {operations}"),
            Fault::Delay => {
                format!(
                    "delays {operations} by {} ms",
                    rule.delay_millis.unwrap_or(0)
                )
            }
            Fault::EndSubscription => format!("ends the subscriptions of {operations}"),
        };
        let share = rule.share.map(|share| format!(", with a share of {share}"));
        let count = rule.count.map(|count| format!(" of {count}"));
        format!(
            "{effect}{}: {}{} injected",
            share.unwrap_or_default(),
            self.injected,
            count.unwrap_or_default()
        )
    }
}

/// A warning for each rule that can still make a call on `stream` fail.
pub(crate) fn problems(faults: &[FaultStatus], stream: &str) -> Vec<Problem> {
    let active = faults
        .iter()
        .filter(|it| it.rule.stream_name == stream && !it.is_used_up());
    let problems = active.map(|status| Problem {
        level: Level::Warning,
        text: format!("A rule for tests {}.", status.describe()),
        advice: format!("`anabranch faults clear {stream}` removes its rules."),
        screen: Screen::Stream,
        name: None,
    });
    problems.collect()
}
