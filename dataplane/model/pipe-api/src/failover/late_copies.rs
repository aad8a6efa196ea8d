//! Remembers when a mirror was behind after a failover, because its copies of that period can be older than the originals before them.
//! Pure.

use serde::{Deserialize, Serialize};

use super::LocalTime;

/// A consumer that is behind by more failovers than this is not protected from the copies of the oldest ones.
const PERIODS_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Period {
    /// The last report of the source before the failover.
    since: LocalTime,
    failover_at: LocalTime,
    /// When the mirror had caught up. `None` until then.
    until: Option<LocalTime>,
}

/// The periods of the last failovers to this site, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LatePeriods(Vec<Period>);

impl LatePeriods {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The time of the last failover, unless the mirror has caught up since.
    pub(super) fn open_since(&self) -> Option<LocalTime> {
        let open = self.0.last().filter(|last| last.until.is_none());
        open.map(|period| period.failover_at)
    }

    /// Notes a failover. The source has last reported at `since`.
    pub(super) fn open(&mut self, since: LocalTime, now: LocalTime) {
        let open = self.0.pop_if(|last| last.until.is_none());
        self.0.push(Period {
            since: open.map_or(since, |open| open.since),
            failover_at: now,
            until: None,
        });
        self.0.drain(..self.0.len().saturating_sub(PERIODS_MAX));
    }

    /// Notes that the source was restored or rebuilt, so the mirror can copy old records again.
    pub(super) fn reopen(&mut self, now: LocalTime) {
        if let Some(last) = self.0.last() {
            self.open(last.since, now);
        }
    }

    /// Notes that the mirror keeps up, and has copied the records before `copied_until`.
    pub(super) fn close(&mut self, copied_until: LocalTime, now: LocalTime) {
        if let Some(last) = self.0.last_mut()
            && last.failover_at <= copied_until
        {
            last.until.get_or_insert(now);
        }
    }

    /// Whether a copy can be older than an original before it. Both arguments are arrival times.
    pub(super) fn is_late(&self, copy: LocalTime, original: LocalTime) -> bool {
        let has_both = |period: &Period| {
            period.since <= original && copy < period.until.unwrap_or(LocalTime::NEVER)
        };
        self.0.iter().any(has_both)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_copy_is_late_between_an_original_of_the_outage_and_the_end_of_the_backlog() {
        let mut periods = LatePeriods::default();
        let is_late = |periods: &LatePeriods, copy, original| {
            periods.is_late(LocalTime(copy), LocalTime(original))
        };
        assert!(!is_late(&periods, 900, 150));
        periods.open(LocalTime(100), LocalTime(200));
        // The command is repeated, and the source returns with a backlog.
        periods.open(LocalTime(290), LocalTime(300));
        periods.close(LocalTime(250), LocalTime(800));
        assert!(is_late(&periods, 900, 150));
        assert!(!is_late(&periods, 900, 99));

        periods.close(LocalTime(905), LocalTime(910));
        periods.close(LocalTime(995), LocalTime(1_000));
        let stored = json!([{ "Since": 100, "FailoverAt": 300, "Until": 910 }]);
        assert_eq!(json!(periods), stored);
        periods.open(LocalTime(2_000), LocalTime(2_100));
        assert!(is_late(&periods, 900, 150));
        assert!(!is_late(&periods, 950, 150));
    }
}
