//! `PutMetricData` of CloudWatch:
//! <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_PutMetricData.html>.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};

use crate::codec::{self, Codec, CodecError};
use crate::error::{ApiError, ErrorKind};
use crate::query_form;
use crate::service::ServiceProtocol;

/// The size limit of a request after decompression. CloudWatch accepts 1 MiB.
pub const REQUEST_BYTES_MAX: usize = 2 << 20;

/// The input of `PutMetricData`, as far as Prometheus can represent it.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutMetricData {
    pub namespace: String,
    #[serde(default)]
    pub metric_data: Vec<MetricDatum>,
    /// More data, with the entity that it belongs to.
    #[serde(default)]
    pub entity_metric_data: Vec<EntityMetricData>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EntityMetricData {
    #[serde(default)]
    pub metric_data: Vec<MetricDatum>,
}

/// One metric with a value, several values, or their statistics.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MetricDatum {
    pub metric_name: String,
    #[serde(default)]
    pub dimensions: Vec<Dimension>,
    #[serde(default)]
    pub unit: Option<String>,
    #[serde(default)]
    value: Option<Number>,
    #[serde(default)]
    values: Vec<Number>,
    #[serde(default)]
    counts: Vec<Number>,
    #[serde(default)]
    statistic_values: Option<StatisticSet>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Dimension {
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StatisticSet {
    sample_count: Number,
    sum: Number,
    #[serde(default)]
    maximum: Option<Number>,
}

/// A finite number. The Query protocol sends it as text.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Number(f64);

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NumberVisitor)
    }
}

/// Unlike an untagged enum, a visitor rejects a list or a map without holding it in memory.
struct NumberVisitor;

#[allow(
    clippy::cast_precision_loss,
    reason = "CloudWatch's values are doubles"
)]
impl Visitor<'_> for NumberVisitor {
    type Value = Number;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a finite number")
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Number, E> {
        if number.is_finite() {
            Ok(Number(number))
        } else {
            Err(E::custom("a value is not a finite number"))
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Number, E> {
        self.visit_f64(number as f64)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Number, E> {
        self.visit_f64(number as f64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Number, E> {
        self.visit_f64(text.parse().unwrap_or(f64::NAN))
    }
}

impl PutMetricData {
    /// Reads a request.
    pub fn parse(protocol: &ServiceProtocol, body: &[u8]) -> Result<Self, ApiError> {
        let read = |format| codec::read(format, body, PhantomData).map_err(|CodecError(text)| text);
        let parsed = match protocol {
            _ if body.len() > REQUEST_BYTES_MAX => {
                Err("The request is larger than 2 MiB.".to_owned())
            }
            ServiceProtocol::Json => read(Codec::Json),
            ServiceProtocol::Cbor => read(Codec::Cbor),
            ServiceProtocol::Query => query_form::document(body)
                .map_err(|error| error.to_string())
                .and_then(|form| Self::deserialize(form).map_err(|error| error.to_string())),
        };
        parsed.map_err(|text| ApiError::new(ErrorKind::ValidationException, text))
    }

    /// All metrics of the request.
    pub fn data(&self) -> impl Iterator<Item = &MetricDatum> {
        let of_entities = self
            .entity_metric_data
            .iter()
            .flat_map(|entity| &entity.metric_data);
        self.metric_data.iter().chain(of_entities)
    }
}

/// The number of samples of a metric, and their sum.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Totals {
    pub count: f64,
    pub sum: f64,
}

impl MetricDatum {
    /// The largest sample.
    pub fn maximum(&self) -> Option<f64> {
        if let Some(statistics) = &self.statistic_values {
            return statistics.maximum.map(|Number(maximum)| maximum);
        }
        self.values
            .iter()
            .zip(self.counts())
            .filter_map(|(value, count)| (count > 0.0).then_some(value))
            .chain(&self.value)
            .map(|Number(value)| *value)
            .reduce(f64::max)
    }

    pub fn totals(&self) -> Totals {
        if let Some(statistics) = &self.statistic_values {
            return Totals {
                count: statistics.sample_count.0,
                sum: statistics.sum.0,
            };
        }
        if let Some(Number(sum)) = self.value {
            return Totals { count: 1.0, sum };
        }
        let mut totals = Totals::default();
        for (Number(value), count) in self.values.iter().zip(self.counts()) {
            totals.count += count;
            totals.sum += value * count;
        }
        totals
    }

    /// How often each of `values` has occurred. A value without a count has occurred once.
    fn counts(&self) -> impl Iterator<Item = f64> {
        let given = self.counts.iter().map(|Number(count)| *count);
        given.chain(std::iter::repeat(1.0))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(datum: &serde_json::Value) -> (f64, f64) {
        let request = json!({"Namespace": "app", "MetricData": [datum]}).to_string();
        let parsed = PutMetricData::parse(&ServiceProtocol::Json, request.as_bytes());
        let parsed = parsed.expect("valid");
        let totals = parsed.data().next().expect("one").totals();
        (totals.count, totals.sum)
    }

    #[test]
    fn values_and_statistics_become_a_count_and_a_sum() {
        let statistics = json!({"SampleCount": 4, "Sum": 10.5, "Minimum": 1, "Maximum": 5});
        let cases = [
            (
                json!({"MetricName": "m", "Value": 2.5, "Timestamp": 1.0}),
                (1.0, 2.5),
            ),
            (
                json!({"MetricName": "m", "StatisticValues": statistics}),
                (4.0, 10.5),
            ),
            (
                json!({"MetricName": "m", "Values": [1, 2], "Counts": [3, 1]}),
                (4.0, 5.0),
            ),
            (json!({"MetricName": "m", "Values": [1, 2]}), (2.0, 3.0)),
            // As text in the Query protocol.
            (json!({"MetricName": "m", "Value": "2.5"}), (1.0, 2.5)),
        ];
        for (datum, expected) in cases {
            assert_eq!(parse(&datum), expected, "{datum}");
        }
    }

    #[test]
    fn a_request_above_the_size_limit_is_not_parsed() {
        let body = json!({"Namespace": "n".repeat(REQUEST_BYTES_MAX)}).to_string();
        let refused = PutMetricData::parse(&ServiceProtocol::Json, body.as_bytes());
        let message = refused.expect_err("too large").message;
        assert_eq!(
            message.as_deref(),
            Some("The request is larger than 2 MiB.")
        );
    }

    #[test]
    fn a_value_that_is_no_number_is_refused() {
        let body = br#"{"Namespace": "app", "MetricData": [{"MetricName": "m", "Value": "NaN"}]}"#;
        let refused = PutMetricData::parse(&ServiceProtocol::Json, body).expect_err("refused");
        assert_eq!(refused.kind, ErrorKind::ValidationException);
    }
}
