//! Chooses the source of one pod's load reports: Prometheus, or the pod itself. It does no I/O.
//!
//! **Invariant:** a shard is idle on a pod only if a complete sample of that pod has no report of it.

use std::time::Duration;

use anabranch_autoscale::Reading;
use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::load_reports::PodReports;

use super::samples::{Gap, PodSample, Samples};

/// With an older sample, the pod is asked too, so that a long scrape interval does not delay a split.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// Prometheus needs some time to discover and scrape a pod that has started.
const GAP_TOLERATED_FOR: Duration = Duration::from_secs(30);

/// A pod was asked, and gave no reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoResponse;

pub(super) type Response = Result<PodReports, NoResponse>;

#[derive(Debug, Clone, Copy)]
struct OngoingGap {
    gap: Gap,
    since: Timestamp,
}

/// What is known of the load of one pod.
#[derive(Debug, Default)]
pub(super) struct PodLoad {
    /// The value of the label `reporter` in the pod's series. The operator learns it only from the pod itself.
    reporter: Option<String>,
    sample: Option<PodSample>,
    is_silent: bool,
    /// What Prometheus lacks although the pod responds, and since when.
    gap: Option<OngoingGap>,
}

impl PodLoad {
    /// Whether Prometheus has a fresh sample that covers the pod's newest shard, which opened at `opened_at`.
    pub(super) fn is_covered(
        &self,
        samples: &Samples,
        opened_at: Timestamp,
        now: Timestamp,
    ) -> bool {
        let sample = self
            .reporter
            .as_ref()
            .and_then(|reporter| samples.get(reporter));
        sample
            .and_then(|sample| sample.as_ref().ok())
            .is_some_and(|sample| {
                sample.at >= opened_at && now.saturating_since(sample.at) <= FRESH_FOR
            })
    }

    /// Records the results of a round. `samples` is `None` if Prometheus has not responded. `response` is `None` if the
    /// pod was not asked.
    pub(super) fn update(
        &mut self,
        samples: Option<&mut Samples>,
        response: Option<Response>,
        now: Timestamp,
    ) {
        self.is_silent = matches!(response, Some(Err(NoResponse)));
        let own = response.and_then(Result::ok).map(|reports| {
            self.reporter = Some(reports.reporter);
            PodSample {
                at: now,
                by_shard: reports.by_shard,
            }
        });
        let scraped = samples.map(|samples| {
            let sample = self
                .reporter
                .as_ref()
                .and_then(|reporter| samples.remove(reporter));
            sample.unwrap_or(Err(Gap::NoSeries))
        });
        self.gap = match (&scraped, &own) {
            (Some(Err(gap)), Some(_)) => Some(OngoingGap {
                gap: *gap,
                since: self.gap.map_or(now, |ongoing| ongoing.since),
            }),
            _ => None,
        };
        self.sample = own.or(scraped.and_then(Result::ok));
    }

    /// The load of a shard on this pod. `None` if it is unknown.
    pub(super) fn reading(&self, shard: ShardUid, opened_at: Timestamp) -> Option<Reading> {
        let sample = self
            .sample
            .as_ref()
            .filter(|sample| sample.at >= opened_at)?;
        let report = sample.by_shard.get(&shard).copied();
        Reading::new(sample.at, report.unwrap_or(LoadReport::IDLE)).ok()
    }

    /// Whether the pod has recently counted puts to the shard, and so has a current sketch of it.
    pub(super) fn has_writes(&self, shard: ShardUid) -> bool {
        let report = self
            .sample
            .as_ref()
            .and_then(|sample| sample.by_shard.get(&shard));
        report.is_some_and(|report| report.peak > 0.0)
    }

    /// Whether the pod was asked in the last round, and did not respond.
    pub(super) fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// What Prometheus has lacked for longer than the start of a pod explains.
    pub(super) fn lasting_gap(&self, now: Timestamp) -> Option<Gap> {
        let OngoingGap { gap, since } = self.gap?;
        (now.saturating_since(since) >= GAP_TOLERATED_FOR).then_some(gap)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    const SHARD: ShardUid = ShardUid::from_bits(7);
    const OWN: &str = "shop/pool-0/01";
    const SILENT: Option<Response> = Some(Err(NoResponse));

    fn at(secs: u64) -> Timestamp {
        Timestamp::from_secs(1_700_000_000 + secs)
    }

    fn report(load: f64) -> LoadReport {
        LoadReport {
            load,
            ..LoadReport::IDLE
        }
    }

    fn reading(secs: u64, load: f64) -> Option<Reading> {
        Reading::new(at(secs), report(load)).ok()
    }

    fn scraped(reporter: &str, secs: u64, load: f64) -> Samples {
        let sample = PodSample {
            at: at(secs),
            by_shard: HashMap::from([(SHARD, report(load))]),
        };
        Samples::from([(reporter.to_owned(), Ok(sample))])
    }

    fn reports(load: f64) -> PodReports {
        PodReports {
            reporter: OWN.to_owned(),
            by_shard: HashMap::from([(SHARD, report(load))]),
        }
    }

    fn known_pod() -> PodLoad {
        let mut pod = PodLoad::default();
        pod.update(None, Some(Ok(reports(0.0))), at(0));
        pod
    }

    #[test]
    fn a_pod_is_asked_unless_its_own_sample_is_fresh_and_covers_its_shards() {
        let incomplete = Samples::from([(OWN.to_owned(), Err(Gap::Incomplete))]);
        for (what, samples, opened_at, is_covered) in [
            ("fresh", scraped(OWN, 90, 1.0), 0, true),
            ("older", scraped(OWN, 89, 1.0), 0, false),
            ("before a new shard", scraped(OWN, 95, 1.0), 96, false),
            ("another disk", scraped("shop/pool-0/02", 99, 1.0), 0, false),
            ("incomplete", incomplete, 0, false),
            ("empty", Samples::new(), 0, false),
        ] {
            let found = known_pod().is_covered(&samples, at(opened_at), at(100));
            assert_eq!(found, is_covered, "{what}");
        }
        assert!(!PodLoad::default().is_covered(&scraped(OWN, 99, 1.0), at(0), at(100)));
    }

    #[test]
    fn the_newer_source_counts_and_without_one_the_load_is_unknown() {
        let older = scraped(OWN, 40, 1.0);
        for (mut samples, response, expected) in [
            (Some(scraped(OWN, 97, 1.0)), None, reading(97, 1.0)),
            (
                Some(older.clone()),
                Some(Ok(reports(2.0))),
                reading(100, 2.0),
            ),
            (Some(older), SILENT, reading(40, 1.0)),
            (Some(Samples::new()), SILENT, None),
            (None, Some(Ok(reports(2.0))), reading(100, 2.0)),
            (None, SILENT, None),
        ] {
            let mut pod = known_pod();
            pod.update(samples.as_mut(), response, at(100));
            assert_eq!(pod.reading(SHARD, at(0)), expected, "{pod:?}");
            assert_eq!(pod.lasting_gap(at(200)), None, "{pod:?}");
        }
    }

    #[test]
    fn a_shard_without_a_report_is_idle_unless_it_opened_after_the_sample() {
        let mut pod = known_pod();
        let other = ShardUid::from_bits(8);
        pod.update(Some(&mut scraped(OWN, 40, 1.0)), SILENT, at(100));
        assert_eq!(pod.reading(other, at(40)), reading(40, 0.0));
        assert_eq!(pod.reading(other, at(41)), None);
    }

    #[test]
    fn a_gap_counts_when_a_running_pod_has_been_missing_for_a_while() {
        let mut pod = known_pod();
        for (secs, is_scraped, is_running, gap) in [
            (100, false, true, None),
            (129, false, true, None),
            (130, false, true, Some(Gap::NoSeries)),
            (135, true, true, None),
            (140, false, false, None),
            (200, false, false, None),
            (205, false, true, None),
        ] {
            let mut samples = scraped(if is_scraped { OWN } else { "other" }, secs, 1.0);
            let response = is_running.then(|| reports(1.0));
            let response = response.ok_or(NoResponse);
            pod.update(Some(&mut samples), Some(response), at(secs));
            assert_eq!(pod.lasting_gap(at(secs)), gap, "at {secs}");
        }
    }
}
