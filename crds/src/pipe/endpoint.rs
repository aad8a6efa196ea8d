//! Targets that take records as messages: HTTP endpoints, SNS, Alertmanager and other streams.

use std::time::Duration;

use kube::KubeSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::connection::{HttpHeader, SecretKey, TargetTls};
use crate::{quantity, refusal, spelling};

/// An HTTP endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct HttpTarget {
    /// URL of the endpoint.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub url: String,
    /// The value of the header `X-Amz-Firehose-Access-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<SecretKey>,
    /// More headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub headers: Vec<HttpHeader>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// A Prometheus Alertmanager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct AlertmanagerTarget {
    /// URL of the Alertmanager, such as `http://alertmanager:9093`. Each record is a JSON object with `labels`, and optionally
    /// `annotations`, `startsAt`, `endsAt` and `generatorURL`.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub url: String,
    /// How long an alert without `endsAt` fires, such as `4h`. The pipe sends each alert once. Defaults to the `resolve_timeout` of
    /// the Alertmanager.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "firing_time_text"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis > 0 && [1000, 60000, 3600000, 86400000].exists(unit, millis % unit == 0 && millis / unit <= 9999)")
        .message(refusal::RESOLVE_AFTER))]
    pub resolve_after: Option<String>,
    /// More headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub headers: Vec<HttpHeader>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// Another stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamTarget {
    /// Name of the stream. The records keep their partition keys.
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::PIPE_STREAM))]
    pub name: String,
    /// Whether a mirror creates the stream with the settings of its source, if it is missing. A mirror does not replace a stream that
    /// was deleted. Defaults to true on a single server. In a cluster it defaults to false, and true requires the permission to create
    /// the `DataStream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub create: Option<bool>,
    /// URL of the Kinesis API with the stream, such as `https://kinesis.eu-central-1.amazonaws.com`. Defaults to the server
    /// of the pipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub endpoint: Option<String>,
    /// AWS region of the stream. Defaults to that of the pipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`, for `endpoint`.
    /// Defaults to the AWS identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// An HTTP endpoint that gets one request for each record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.url) != has(self.urlFrom)").message(refusal::WEBHOOK_URL))]
pub struct WebhookTarget {
    /// URL of the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub url: Option<String>,
    /// The entry of a Secret with the URL, if the URL contains a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url_from: Option<SecretKey>,
    /// More headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub headers: Vec<HttpHeader>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// A topic of Amazon SNS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SnsTarget {
    /// ARN of the topic, such as `arn:aws:sns:eu-central-1:123456789012:alerts`.
    #[schemars(length(max = 512))]
    #[x_kube(validation = Rule::new("self.matches('^arn:[a-z-]+:sns:[a-z0-9-]+:[0-9]+:[^:]+$')").message(refusal::TOPIC_ARN))]
    pub topic_arn: String,
    /// Subject of the messages, for subscriptions by email.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 99))]
    pub subject: Option<String>,
    /// URL of the SNS API. Defaults to that of AWS in the region of the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub endpoint: Option<String>,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
    /// identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

impl SnsTarget {
    /// The region of the topic. `None` if `topic_arn` is not the ARN of a topic.
    pub fn region(&self) -> Option<&str> {
        let parts: Vec<&str> = self.topic_arn.split(':').collect();
        let ["arn", partition, "sns", region, account, name] = parts[..] else {
            return None;
        };
        let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_arn = ![partition, region, account, name].contains(&"")
            && region.bytes().all(allowed)
            && account.bytes().all(|byte| byte.is_ascii_digit());
        is_arn.then_some(region)
    }
}

impl AlertmanagerTarget {
    /// How long an alert without an end fires. `None` if it is not set, or not valid.
    pub fn firing_time(&self) -> Option<Duration> {
        let text = self.resolve_after.as_deref()?;
        quantity::duration(text).filter(|_| is_firing_time(text))
    }
}

/// Whether a duration with one unit is 1 to 9999 seconds, minutes, hours or days.
fn is_firing_time(text: &str) -> bool {
    text.len() <= 5 && !text.starts_with('0') && !text.ends_with("ms")
}

fn firing_time_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(spelling::optional_duration(from)?.map(|text| {
        if is_firing_time(&text) {
            text
        } else {
            spelling::with_one_unit(text)
        }
    }))
}
