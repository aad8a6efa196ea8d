//! Sends records as alerts to a Prometheus Alertmanager.
//!
//! Source: <https://prometheus.io/docs/alerting/latest/alerts_api/>

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::pipe;
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, Prepared, RecordError, Source, Target, UserRecord,
};
use async_trait::async_trait;
use jiff::Timestamp;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::Value;

use crate::connection::{Connector, HttpEndpoint};

const TIMEOUT: Duration = Duration::from_secs(30);
const RECORDS_MAX: usize = 10_000;
/// The memory of the maps of an alert, apart from their text.
const ALERT_BYTES: usize = 2 << 10;

#[derive(Debug)]
pub struct AlertmanagerTarget {
    endpoint: HttpEndpoint,
    /// How long an alert without an end fires.
    firing_time: Option<Duration>,
}

impl AlertmanagerTarget {
    pub fn new(
        settings: &pipe::AlertmanagerTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let url = format!("{}/api/v2/alerts", settings.url.trim_end_matches('/'));
        Ok(Self {
            endpoint: connector.endpoint(&url, &settings.headers, settings.tls.as_ref())?,
            firing_time: settings.firing_time(),
        })
    }

    fn alerts(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        let now = Timestamp::now();
        let alerts = batch.records.iter().enumerate().map(|(offset, record)| {
            let mut alert = record
                .prepared()
                .cloned()
                .map_or_else(|| alert(record), Ok)
                .map_err(|reason| DeliveryError::found(offset, reason))?;
            if let Some(time) = self.firing_time {
                set_end(&mut alert, now, time);
            }
            Ok(alert)
        });
        Ok(Value::Array(alerts.collect::<Result<_, DeliveryError>>()?).to_string())
    }
}

#[async_trait]
impl Target for AlertmanagerTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            records_max: RECORDS_MAX,
            ..Capabilities::DEFAULT
        }
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        record.prepared = Some(Prepared {
            value: Arc::new(alert(record)?),
            bytes: ALERT_BYTES + record.data.len(),
        });
        Ok(())
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let headers =
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        self.endpoint
            .post(headers, self.alerts(batch)?.into(), TIMEOUT)
            .await?
            .success()
            .map(drop)
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        self.endpoint.probe().await.map(|()| None)
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!(
            "POST {} {}",
            self.endpoint.name(),
            self.alerts(batch)?
        ))
    }
}

fn alert(record: &UserRecord) -> Result<Value, RecordError> {
    let alert = serde_json::from_slice::<Value>(record.data.as_ref())
        .ok()
        .filter(|alert| alert["labels"].is_object());
    alert.ok_or(RecordError::NotAlert)
}

fn set_end(alert: &mut Value, now: Timestamp, firing_time: Duration) {
    if !alert["endsAt"].is_null() {
        return;
    }
    // Alertmanager lets an alert that has only an end start at that end.
    if alert["startsAt"].is_null() {
        alert["startsAt"] = now.to_string().into();
    }
    let start = alert["startsAt"]
        .as_str()
        .and_then(|text| text.parse().ok());
    if let Ok(end) = now.max(start.unwrap_or(now)).checked_add(firing_time) {
        alert["endsAt"] = end.to_string().into();
    }
}
