//! Formats times for messages and reports.

use anabranch_client::rfc3339;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::AHEAD_MAX;
use anabranch_process::{Clock as _, SystemClock};

pub(crate) fn time_text(time: Timestamp) -> String {
    rfc3339(anabranch_wire::Timestamp(time.as_millis().cast_signed()))
}

/// The time with its distance from now.
pub(crate) fn describe_time(time: Timestamp) -> String {
    let now = SystemClock.now();
    if time > now.plus(AHEAD_MAX) {
        let ahead = time.saturating_since(now).as_secs();
        return format!("{} ({ahead} s in the future)", time_text(time));
    }
    let age = now.saturating_since(time).as_secs();
    format!("{} ({age} s ago)", time_text(time))
}
