//! Reads the write rates of all shards of all streams from Prometheus, with one query.
//!
//! * A rate comes from the last two samples of a counter (`irate`), so its age does not depend on the window.
//! * Several pods or jobs can export the same shard, after a leader change or with a duplicate scrape configuration.
//!   The greatest rate counts.
//! * The age of a sample is measured by the clock of Prometheus. The operator's clock may differ.
//! * A shard with a missing or invalid value has no reading.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::autoscale::Reading;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_user_files::{read_pem, read_text};
use anyhow::{Context as _, bail};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Request};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;
use tokio::time::timeout;

/// A later response is too old for the decision.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Twice the size for 20,000 shards, with five series of 200 bytes each.
const RESPONSE_BYTES_MAX: usize = 48 << 20;
/// Older samples are ignored. The window contains two samples at a scrape interval of 30 seconds.
const RATE_WINDOW: &str = "75s";

/// The values of the label `reading`, and their counters.
const COUNTERS: [(&str, &str); 4] = [
    ("accepted_bytes", "anabranch_shard_incoming_bytes_total"),
    ("accepted_records", "anabranch_shard_incoming_records_total"),
    (
        "refused_bytes",
        "anabranch_shard_write_throttled_bytes_total",
    ),
    (
        "refused_records",
        "anabranch_shard_write_throttled_records_total",
    ),
];

#[derive(Debug, Clone, Default)]
pub struct PrometheusOptions {
    /// The base URL, such as `https://prometheus.monitoring:9090/prometheus`.
    pub url: String,
    /// Only series with all of these labels (name, value) are read.
    pub labels: Vec<(String, String)>,
    /// Additional request headers, such as a tenant ID.
    pub headers: Vec<(String, String)>,
    /// A file with a bearer token. It is read for each query, because tokens are rotated.
    pub bearer_token_file: Option<std::path::PathBuf>,
    /// The user name, and a file with the password.
    pub basic_auth: Option<(String, std::path::PathBuf)>,
    /// A PEM file with CA certificates that replace those of the system.
    pub ca_file: Option<std::path::PathBuf>,
}

/// A client of the Prometheus HTTP API.
pub struct Prometheus {
    options: PrometheusOptions,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    query: String,
}

/// Readings by stream and shard.
pub(super) type Readings = BTreeMap<(String, ShardId), Reading>;

impl Prometheus {
    pub fn new(options: PrometheusOptions) -> anyhow::Result<Self> {
        let connector = hyper_rustls::HttpsConnectorBuilder::new()
            .with_tls_config(tls(options.ca_file.as_deref())?)
            .https_or_http()
            .enable_http1()
            .build();
        let query = query(&options.labels);
        Ok(Self {
            client: Client::builder(TokioExecutor::new()).build(connector),
            query,
            options,
        })
    }

    pub(super) async fn readings(&self, now: Timestamp) -> anyhow::Result<Readings> {
        let response = timeout(RESPONSE_TIMEOUT, self.query()).await;
        let bytes =
            response.with_context(|| format!("no response within {RESPONSE_TIMEOUT:?}"))??;
        readings(&bytes, now)
    }

    async fn query(&self) -> anyhow::Result<Bytes> {
        let url = format!("{}/api/v1/query", self.options.url.trim_end_matches('/'));
        let body = format!("query={}", percent_encode(&self.query));
        let mut request = Request::post(url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json");
        if let Some(credentials) = self.credentials()? {
            request = request.header(AUTHORIZATION, credentials);
        }
        for (name, value) in &self.options.headers {
            let name = HeaderName::try_from(name).context("invalid header name")?;
            request = request.header(name, HeaderValue::try_from(value)?);
        }
        let request = request.body(Full::new(Bytes::from(body)))?;
        let response = self.client.request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let bytes = body
            .collect()
            .await
            .map_err(|error| anyhow::anyhow!(error))?;
        let bytes = bytes.to_bytes();
        if !status.is_success() {
            let text = String::from_utf8_lossy(&bytes[..bytes.len().min(200)]).into_owned();
            bail!("response {status}: {text}");
        }
        Ok(bytes)
    }

    fn credentials(&self) -> anyhow::Result<Option<HeaderValue>> {
        /// The size limit of a Secret.
        const SECRET_BYTES_MAX: u64 = 1 << 20;
        let read = |path: &std::path::Path| {
            read_text(path, SECRET_BYTES_MAX)
                .map(|text| text.trim().to_owned())
                .with_context(|| format!("read {}", path.display()))
        };
        let text = if let Some(path) = &self.options.bearer_token_file {
            format!("Bearer {}", read(path)?)
        } else if let Some((user, path)) = &self.options.basic_auth {
            let pair = format!("{user}:{}", read(path)?);
            let encoded = base64_simd::STANDARD.encode_to_string(pair);
            format!("Basic {encoded}")
        } else {
            return Ok(None);
        };
        let mut value = HeaderValue::try_from(text)?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

fn tls(ca_file: Option<&std::path::Path>) -> anyhow::Result<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    if let Some(path) = ca_file {
        let pem = read_pem(path).with_context(|| format!("read {}", path.display()))?;
        for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            roots.add(certificate?)?;
        }
    } else {
        let native = rustls_native_certs::load_native_certs();
        roots.add_parsable_certificates(native.certs);
    }
    Ok(rustls::ClientConfig::builder()
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// The Prometheus query for each shard's four rates and the time of its last sample. The label `reading` names the value.
fn query(labels: &[(String, String)]) -> String {
    let matchers = labels.iter().map(|(name, value)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        format!("{name}=\"{value}\"")
    });
    let matchers = matchers.collect::<Vec<_>>().join(",");
    let named = |expression: String, reading: &str| {
        format!(
            "label_replace(max by (stream, shard) ({expression}), \"reading\", \"{reading}\", \"\", \"\")"
        )
    };
    let rates = COUNTERS.iter().map(|(reading, counter)| {
        named(
            format!("irate({counter}{{{matchers}}}[{RATE_WINDOW}])"),
            reading,
        )
    });
    let sampled = named(
        format!("timestamp({}{{{matchers}}})", COUNTERS[0].1),
        "sampled_at",
    );
    let all: Vec<_> = rates.chain([sampled]).collect();
    all.join(" or ")
}

fn percent_encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

#[derive(Deserialize)]
struct QueryResponse {
    status: String,
    error: Option<String>,
    data: Option<Data>,
}

#[derive(Deserialize)]
struct Data {
    result: Vec<Sample>,
}

#[derive(Deserialize)]
struct Sample {
    metric: Labels,
    /// The evaluation time in Unix seconds, and the number as text.
    value: (f64, String),
}

#[derive(Deserialize)]
struct Labels {
    stream: Option<String>,
    shard: Option<String>,
    reading: Option<String>,
}

/// Parses a response that arrived at `now`.
fn readings(bytes: &[u8], now: Timestamp) -> anyhow::Result<Readings> {
    let response: QueryResponse = serde_json::from_slice(bytes).context("parse the response")?;
    let data = match response.data {
        Some(data) if response.status == "success" => data,
        _ => bail!("response: {}", response.error.unwrap_or(response.status)),
    };
    let mut found: BTreeMap<(String, ShardId), BTreeMap<String, (f64, f64)>> = BTreeMap::new();
    for Sample { metric, value } in data.result {
        let (Some(stream), Some(shard), Some(reading)) =
            (metric.stream, metric.shard, metric.reading)
        else {
            continue;
        };
        if let (Ok(shard), Ok(number)) = (shard.parse(), value.1.parse()) {
            let of_shard = found.entry((stream, shard)).or_default();
            of_shard.insert(reading, (value.0, number));
        }
    }
    let readings = found.into_iter().filter_map(|(shard, values)| {
        let rate = |name: &str| values.get(name).map(|(_, number)| *number);
        let (evaluated_at, sampled_at) = *values.get("sampled_at")?;
        let age = Duration::try_from_secs_f64(evaluated_at - sampled_at).unwrap_or_default();
        let accepted = (rate("accepted_bytes")?, rate("accepted_records")?);
        let refused = (rate("refused_bytes")?, rate("refused_records")?);
        let reading = Reading::new(now.minus(age), accepted, refused).ok()?;
        Some((shard, reading))
    });
    Ok(readings.collect())
}

#[cfg(test)]
mod tests {
    use anabranch_domain::autoscale::WriteLimits;
    use serde_json::{Value, json};

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_700_000_100);

    fn sample(shard: u32, reading: &str, value: &str) -> Value {
        json!({
            "metric": { "stream": "clicks", "shard": format!("shardId-{shard:012}"), "reading": reading },
            "value": [1_700_000_090.5, value]
        })
    }

    fn answer(samples: &[Value]) -> Vec<u8> {
        let answer =
            json!({ "status": "success", "data": { "resultType": "vector", "result": samples } });
        serde_json::to_vec(&answer).expect("JSON")
    }

    /// The samples of a shard. Counters without a value are zero, and the time is last.
    fn shard(index: u32, values: [&str; 4], sampled_at: &str) -> Vec<Value> {
        let values = values.into_iter().chain(std::iter::repeat("0"));
        let rates = COUNTERS.iter().zip(values);
        rates
            .map(|((reading, _), value)| sample(index, reading, value))
            .chain([sample(index, "sampled_at", sampled_at)])
            .collect()
    }

    #[test]
    fn the_age_of_a_reading_comes_from_the_server_clock() {
        let samples = shard(3, ["524288", "10", "1048576", "20"], "1700000085.5");
        let readings = readings(&answer(&samples), NOW).expect("a valid response");
        let reading = readings[&("clicks".to_owned(), "shardId-3".parse().expect("an id"))];
        assert_eq!(reading.at(), NOW.minus(Duration::from_secs(5)));
        let limits = WriteLimits {
            bytes_per_sec: Some(1 << 20),
            records_per_sec: Some(1_000),
        };
        assert!((reading.load(&limits) - 1.5).abs() < 1e-9);
    }

    #[test]
    fn incomplete_and_invalid_samples_are_ignored() {
        let at = "1700000085";
        let mut samples = shard(0, ["NaN", "1", "0", "0"], at);
        samples.extend(shard(1, ["-5", "1", "0", "0"], at));
        samples.extend(shard(2, ["+Inf", "1", "0", "0"], at));
        samples.extend(shard(3, ["1", "1", "0", "0"], at).into_iter().skip(1));
        let mut without_time = shard(4, ["1", "1", "0", "0"], at);
        without_time.pop();
        samples.extend(without_time);
        samples.push(json!({ "metric": {}, "value": [1, "2"] }));
        assert!(
            readings(&answer(&samples), NOW)
                .expect("a valid response")
                .is_empty()
        );
    }

    #[test]
    fn an_error_contains_the_message_of_prometheus() {
        let refused = br#"{"status":"error","errorType":"execution","error":"query timed out"}"#;
        let error = readings(refused, NOW).expect_err("an error");
        assert!(error.to_string().contains("query timed out"));
        for broken in [
            &b"<html>"[..],
            b"",
            b"{}",
            b"[]",
            br#"{"status":"success"}"#,
        ] {
            assert!(readings(broken, NOW).is_err());
        }
    }

    #[test]
    fn all_parts_of_the_query_filter_by_label() {
        let query = query(&[("namespace".to_owned(), "a\"b".to_owned())]);
        assert_eq!(query.matches("{namespace=\"a\\\"b\"}").count(), 5);
        assert_eq!(query.matches(" or ").count(), 4);
    }
}
