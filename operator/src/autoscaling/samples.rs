//! Builds the Prometheus query for the load reports of all pods in a namespace, and interprets the response. It does no I/O.
//!
//! * A pod names itself in the label `reporter`, so no label of the scrape configuration matters.
//! * Several jobs or servers can scrape one pod. The query takes all series of a pod from its newest scrape.
//! * A pod exports the number of its reports. Its sample is complete if that many came back.
//! * The age of a sample is measured by the clock of Prometheus. The operator's clock may differ.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::load_reports::{SIGNALS, from_values};
use anyhow::{Context as _, bail};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// An older sample is not used. This covers the default scrape interval of Prometheus, the latency offset of
/// `VictoriaMetrics`, and some slack.
const AGE_MAX: Duration = Duration::from_mins(2);

/// All reports of a pod at one time.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PodSample {
    pub at: Timestamp,
    pub by_shard: HashMap<ShardUid, LoadReport>,
}

/// Why Prometheus has no usable sample of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gap {
    NoSeries,
    Incomplete,
    Old,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoSeries => "no series anabranch_shard_load_reports",
            Self::Incomplete => "missing or surplus series anabranch_shard_load",
            Self::Old => "no sample of the last two minutes",
        })
    }
}

/// The sample of each pod, by the label `reporter`.
pub(super) type Samples = HashMap<String, Result<PodSample, Gap>>;

/// The query for the pods of `namespace` whose series have all of `labels`.
pub(super) fn query(namespace: &str, labels: &[(String, String)]) -> String {
    let others = labels.iter().map(|(name, value)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        format!("{name}=\"{value}\"")
    });
    // The name of a namespace has no special character of a regular expression.
    let matchers = std::iter::once(format!("reporter=~\"{namespace}/.+\""))
        .chain(others)
        .collect::<Vec<_>>()
        .join(",");
    include_str!("query.promql").replace("$matchers", &matchers)
}

#[derive(Deserialize)]
struct QueryResponse {
    status: String,
    error: Option<String>,
    data: Option<Data>,
}

#[derive(Deserialize)]
struct Data {
    result: ByReporter,
}

/// The series of all pods. Each is added while it is parsed, because a list of them would be as large as the response.
#[derive(Default)]
struct ByReporter(HashMap<String, PodSeries>);

impl<'de> Deserialize<'de> for ByReporter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for ByReporter {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of series")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(series) = list.next_element::<Series<'de>>()? {
            let reporter = series.metric.reporter.to_string();
            self.0.entry(reporter).or_default().add(&series);
        }
        Ok(self)
    }
}

#[derive(Deserialize)]
struct Series<'a> {
    #[serde(borrow)]
    metric: Labels<'a>,
    /// The evaluation time in Unix seconds, and the number as text.
    value: (f64, String),
}

#[derive(Deserialize)]
struct Labels<'a> {
    #[serde(borrow, default)]
    reporter: Cow<'a, str>,
    #[serde(borrow, default)]
    shard_uid: Cow<'a, str>,
    #[serde(borrow, default)]
    signal: Cow<'a, str>,
}

/// The series of one pod in a response.
#[derive(Default)]
struct PodSeries {
    age: Option<Duration>,
    reports: Option<usize>,
    by_shard: HashMap<ShardUid, [f64; SIGNALS.len()]>,
}

/// Parses the response to a query that was sent at `now`.
pub(super) fn parse(bytes: &[u8], now: Timestamp) -> anyhow::Result<Samples> {
    let response: QueryResponse = serde_json::from_slice(bytes).context("parse the response")?;
    let data = match response.data {
        Some(data) if response.status == "success" => data,
        _ => bail!("response: {}", response.error.unwrap_or(response.status)),
    };
    let ByReporter(pods) = data.result;
    let samples = pods
        .into_iter()
        .map(|(reporter, parts)| (reporter, parts.sample(now)));
    Ok(samples.collect())
}

impl PodSeries {
    fn add(&mut self, series: &Series<'_>) {
        let (evaluated_at, text) = &series.value;
        let number = text.parse().unwrap_or(f64::NAN);
        match &*series.metric.signal {
            "sampled_at" if number.is_finite() => {
                let age = (evaluated_at - number).max(0.0);
                self.age = Duration::try_from_secs_f64(age).ok();
            }
            "reports" => self.reports = text.parse().ok(),
            signal => {
                let index = SIGNALS.iter().position(|known| *known == signal);
                if let (Some(index), Ok(uid)) = (index, series.metric.shard_uid.parse()) {
                    let values = self.by_shard.entry(uid);
                    values.or_insert([f64::NAN; SIGNALS.len()])[index] = number;
                }
            }
        }
    }

    fn sample(self, now: Timestamp) -> Result<PodSample, Gap> {
        let (age, reports) = self.age.zip(self.reports).ok_or(Gap::NoSeries)?;
        let by_shard: HashMap<_, _> = self
            .by_shard
            .into_iter()
            .map(|(uid, values)| (uid, from_values(values)))
            .collect();
        if age > AGE_MAX {
            Err(Gap::Old)
        } else if by_shard.len() != reports || !by_shard.values().all(LoadReport::is_plausible) {
            Err(Gap::Incomplete)
        } else {
            let at = now.minus(age);
            Ok(PodSample { at, by_shard })
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_shard_api::load_reports::values_of;
    use serde_json::{Value, json};

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_800_000_000);
    const SHARD: ShardUid = ShardUid::from_bits(7);
    const BUSY: LoadReport = LoadReport {
        load: 1.5,
        accepted: 1.0,
        throttled: 0.75,
        peak: 2.0,
        peak_age_secs: 3.0,
        read: 0.25,
        reader_pace: 0.5,
    };

    fn series(signal: &str, value: &str) -> Value {
        let labels = json!({ "reporter": "a", "shard_uid": SHARD.to_string(), "signal": signal });
        json!({ "metric": labels, "value": [1_700_000_090.5, value] })
    }

    /// The time, the number of reports, and the report of a shard.
    fn complete() -> Vec<Value> {
        let mut all = vec![series("sampled_at", "1700000085.5"), series("reports", "1")];
        let values = SIGNALS.into_iter().zip(values_of(&BUSY));
        all.extend(values.map(|(signal, value)| series(signal, &value.to_string())));
        all
    }

    fn sample(series: &[Value]) -> Result<PodSample, Gap> {
        let data = json!({ "resultType": "vector", "result": series });
        let response = json!({ "status": "success", "data": data }).to_string();
        let mut samples = parse(response.as_bytes(), NOW).expect("a valid response");
        samples.remove("a").expect("the pod has series")
    }

    #[test]
    fn a_sample_has_the_reports_and_its_age_by_the_clock_of_the_server() {
        let mut all = complete();
        all.push(series("of_a_later_release", "1"));
        all.push(json!({ "metric": {}, "value": [1, "2"] }));
        let expected = PodSample {
            at: NOW.minus(Duration::from_secs(5)),
            by_shard: HashMap::from([(SHARD, BUSY)]),
        };
        assert_eq!(sample(&all), Ok(expected));
    }

    #[test]
    fn a_pod_is_idle_only_if_it_says_so() {
        let mut all = complete();
        all.truncate(2);
        assert_eq!(sample(&all), Err(Gap::Incomplete));
        all[1] = series("reports", "0");
        assert_eq!(sample(&all).map(|it| it.by_shard.len()), Ok(0));
    }

    #[test]
    fn no_series_may_be_missing_or_invalid() {
        for index in 0..complete().len() {
            let mut all = complete();
            let removed = all.remove(index);
            assert!(sample(&all).is_err(), "without {removed}");
            for value in ["NaN", "+Inf", "-5", "many"] {
                let mut invalid = removed.clone();
                invalid["value"][1] = value.into();
                let all = [all.as_slice(), &[invalid]].concat();
                assert!(sample(&all).is_err(), "{value} in {removed}");
            }
        }
    }

    #[test]
    fn an_old_sample_and_a_surplus_report_are_gaps() {
        for (index, changed, gap) in [
            (0, series("sampled_at", "1699999960"), Gap::Old),
            (1, series("reports", "0"), Gap::Incomplete),
        ] {
            let mut all = complete();
            all[index] = changed;
            assert_eq!(sample(&all), Err(gap));
        }
    }

    #[test]
    fn an_error_contains_the_message_of_prometheus() {
        let refused = br#"{"status":"error","errorType":"execution","error":"query timed out"}"#;
        let error = parse(refused, NOW).expect_err("an error");
        assert!(error.to_string().contains("query timed out"));
        for broken in [
            &b"<html>"[..],
            b"",
            b"{}",
            b"[]",
            br#"{"status":"success"}"#,
        ] {
            assert!(parse(broken, NOW).is_err());
        }
    }

    #[test]
    fn all_selectors_of_the_query_have_the_namespace_and_the_labels() {
        let query = query("shop", &[("team".to_owned(), "a\"b".to_owned())]);
        let selector = r#"{reporter=~"shop/.+",team="a\"b"}"#;
        assert_eq!(query.matches(selector).count(), query.matches('{').count());
        assert!(query.contains(selector));
    }
}
