//! A time window of `spec.autoscaling.schedule`. [`crate::schedule`] evaluates it.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::refusal;

/// A time window with a higher minimum number of shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "self.start.contains('T') ? self.end.contains('T') && self.start < self.end \
         : !self.end.contains('T') && self.start != self.end"
    )
    .message(refusal::WINDOW_BOUNDS),
    validation = Rule::new("!self.start.contains('T') || !has(self.days) || self.days.size() == 0")
        .message(refusal::WINDOW_DAYS)
)]
pub struct ScheduleWindow {
    /// Name of the window, for the status and the reasons of reshards.
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,63}$')").message(refusal::WINDOW_NAME))]
    pub name: String,
    /// Minimum number of open shards during the window. At most `maxShards`.
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::SHARDS))]
    pub min_shards: u32,
    /// IANA time zone of `start`, `end` and `days`: for example `Europe/Berlin`.
    #[serde(default = "ScheduleWindow::default_time_zone")]
    #[schemars(length(max = 64))]
    pub time_zone: String,
    /// Days on which a recurring window starts: `Mon`, `Tue`, `Wed`, `Thu`, `Fri`, `Sat`, `Sun`. Defaults to every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub days: Vec<Weekday>,
    /// Start of the window, in quotes: a time such as `"08:00"` for a recurring window, or a date and time such as
    /// `"2027-11-26T08:00"` for a one-off window.
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new(
        "self.matches('^([0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T)?([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?$')"
    )
    .message(refusal::WINDOW_TIME))]
    pub start: String,
    /// End of the window, in the format of `start`. A time before `start` is on the next day. `"24:00"` is the end of the day.
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new(
        "self.matches('^([0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T)?(([01][0-9]|2[0-3]):[0-5][0-9](:[0-5][0-9])?|24:00)$')"
    )
    .message(refusal::WINDOW_TIME))]
    pub end: String,
    /// How long before `start` the minimum applies, in seconds, so that pods, shards and consumers are ready. At most a day.
    #[serde(default = "ScheduleWindow::default_lead_time_seconds")]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 86400").message(refusal::WINDOW_LEAD_TIME))]
    pub lead_time_seconds: u32,
}

impl ScheduleWindow {
    fn default_time_zone() -> String {
        "UTC".to_owned()
    }

    fn default_lead_time_seconds() -> u32 {
        600
    }
}

/// A day of the week.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Weekday {
    /// Monday.
    Mon,
    /// Tuesday.
    Tue,
    /// Wednesday.
    Wed,
    /// Thursday.
    Thu,
    /// Friday.
    Fri,
    /// Saturday.
    Sat,
    /// Sunday.
    Sun,
}
