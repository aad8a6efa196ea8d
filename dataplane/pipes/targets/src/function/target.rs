//! Delivers batches to a function, as the events of AWS Lambda.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_crds::desired_pipe::DesiredPipe;
use anabranch_crds::pipe;
use anabranch_domain::with_causes;
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, Rejection, Source, Target, Unit, UserRecord, shorten,
};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::{RequestBuilder, StatusCode};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::{
    EVENT_BYTES_MAX, FUNCTION_ERROR, INSTANCE, ItemFailures, Pods, QUEUE_WAIT, error_text,
    function_arn, item_failures, kinesis_event, kinesis_record_bytes,
};
use crate::connection::read_body;
use crate::environment::Environment;

/// How long a call may wait until the function is free.
const QUEUE_TIMEOUT: Duration = Duration::from_mins(15);
/// What a sidecar may need beyond the call itself: for a runtime that starts, and for the transfer.
const SIDECAR_TIME: Duration = Duration::from_secs(30);
/// The largest response that a sidecar lets pass. It also limits a function with a `port`.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub struct FunctionTarget {
    environment: Arc<Environment>,
    pipe: String,
    /// Whether the function is called with the Invoke API, and not with a plain request.
    has_runtime: bool,
    timeout: Duration,
    concurrency: Mutex<Concurrency>,
    /// One permit for each call that may run at the same time.
    permits: Semaphore,
}

/// How many calls run at the same time.
#[derive(Debug)]
struct Concurrency {
    pods: Pods,
    /// The permits of the semaphore, including those that are in use.
    permits: usize,
}

struct Response {
    status: StatusCode,
    /// Whether the function has reported an error, or its response is too large.
    has_failed: bool,
    /// The pod whose sidecar has responded.
    pod: Option<String>,
    body: Bytes,
}

/// Counts a call as [`Pods::taken`] until it ends or is abandoned.
struct Taken<'a>(&'a FunctionTarget);

impl<'a> Taken<'a> {
    fn new(target: &'a FunctionTarget) -> Self {
        target.update(|pods| pods.taken += 1);
        Self(target)
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.0.update(|pods| pods.taken -= 1);
    }
}

impl FunctionTarget {
    pub fn new(
        pipe: &DesiredPipe,
        function: &pipe::FunctionTarget,
        environment: &Arc<Environment>,
    ) -> Self {
        let timeout = function.call_timeout();
        let pods = Pods::new(timeout, Instant::now());
        let permits = pods.calls_max().unwrap_or(Semaphore::MAX_PERMITS);
        Self {
            environment: Arc::clone(environment),
            pipe: pipe.name.clone(),
            has_runtime: function.port.is_none(),
            timeout,
            concurrency: Mutex::new(Concurrency { pods, permits }),
            permits: Semaphore::new(permits),
        }
    }

    /// The longest time of [`Self::call`].
    pub(super) fn call_time_max(&self) -> Duration {
        2 * QUEUE_TIMEOUT + self.timeout + SIDECAR_TIME
    }

    /// Calls the function with an event, and returns its response.
    pub(super) async fn call(
        &self,
        source: &Source,
        event: Vec<u8>,
    ) -> Result<Bytes, DeliveryError> {
        let base = (self.environment.function_url)(&self.pipe);
        let response = if self.has_runtime {
            let arn = function_arn(source);
            let url = format!("{base}/2015-03-31/functions/{arn}/invocations");
            self.invoke(&url, event.into()).await?
        } else {
            self.post(&format!("{base}/"), event.into()).await?
        };

        let Response { status, body, .. } = response;
        let message = || {
            let response: Value = serde_json::from_slice(&body).unwrap_or_default();
            let message = response["Message"].as_str();
            message.map_or_else(|| format!("{status}: {}", shorten(&body)), str::to_owned)
        };
        match status.as_u16() {
            200..300 if !response.has_failed => Ok(body),
            200..300 => Err(DeliveryError::rejected(error_text(&body))),
            413 => Err(DeliveryError::Record(Rejection::TooLarge(message()))),
            // These say nothing about the records. A sidecar reports the errors of its function with 200.
            300..=399 | 401 | 403..=405 | 407 | 408 | 429 | 501..=599 => {
                Err(DeliveryError::Target(message()))
            }
            _ if self.has_runtime => Err(DeliveryError::Target(message())),
            _ => Err(DeliveryError::rejected(error_text(&body))),
        }
    }

    /// Sends the event to one pod after the other, until one is free.
    async fn invoke(&self, url: &str, event: Bytes) -> Result<Response, DeliveryError> {
        let busy = || DeliveryError::Target("all pods of the function are busy".to_owned());
        let until = Instant::now() + QUEUE_TIMEOUT;
        let permit = timeout(QUEUE_TIMEOUT, self.permits.acquire())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(busy)?;

        loop {
            let sent = Instant::now();
            let (wait_max, is_limited) = {
                let pods = &self.concurrency.lock().pods;
                (pods.wait_max(event.len(), sent), pods.has_sidecars())
            };
            // Without a sidecar, the call waits behind the others.
            let queue = if is_limited { wait_max } else { QUEUE_TIMEOUT };
            let request = self
                .request(url, &event, queue + self.timeout + SIDECAR_TIME)
                .header(QUEUE_WAIT, wait_max.as_millis().to_string());
            let mut receiving = pin!(receive(request));

            let taken_after = Pods::taken_after(wait_max, event.len());
            let response = if let Ok(response) = timeout(taken_after, &mut receiving).await {
                response
            } else {
                let _taken = Taken::new(self);
                receiving.await
            };
            let response = response.map_err(|error| unreachable(&error))?;

            let is_busy = response.status == StatusCode::TOO_MANY_REQUESTS;
            self.count(&response);
            if !is_busy || response.pod.is_none() {
                let Concurrency { pods, permits } = &mut *self.concurrency.lock();
                if pods.calls_max().is_some_and(|wanted| wanted < *permits) {
                    *permits -= 1;
                    permit.forget();
                }
                return Ok(response);
            }

            // A pod whose queue is full does not wait.
            sleep(wait_max.saturating_sub(sent.elapsed())).await;
            self.concurrency
                .lock()
                .pods
                .moved(event.len(), Instant::now());
            if Instant::now() > until {
                return Err(busy());
            }
        }
    }

    /// Notes which pod has responded.
    fn count(&self, response: &Response) {
        // An error without a pod may be that of a proxy.
        if response.pod.is_none() && !response.status.is_success() {
            return;
        }
        self.update(|pods| pods.responded(response.pod.as_deref(), Instant::now()));
    }

    /// Adapts the number of calls at the same time to what is known of the pods.
    fn update(&self, change: impl FnOnce(&mut Pods)) {
        let Concurrency { pods, permits } = &mut *self.concurrency.lock();
        change(pods);

        let wanted = pods.calls_max().unwrap_or(Semaphore::MAX_PERMITS);
        if wanted > *permits {
            self.permits.add_permits(wanted - *permits);
            *permits = wanted;
        } else {
            *permits -= self.permits.forget_permits(*permits - wanted);
        }
    }

    /// Calls a function with a `port`. It cannot say that it is busy, so new connections spread its calls.
    async fn post(&self, url: &str, event: Bytes) -> Result<Response, DeliveryError> {
        let mut request = self.request(url, &event, self.timeout);
        {
            let pods = &mut self.concurrency.lock().pods;
            let now = Instant::now();
            if pods.wait_max(0, now).is_zero() {
                pods.moved(0, now);
                request = request.header("connection", "close");
            }
        }
        receive(request).await.map_err(|error| {
            if error.is_timeout() && !error.is_connect() {
                let seconds = self.timeout.as_secs_f64();
                DeliveryError::rejected(format!("Task timed out after {seconds:.2} seconds"))
            } else {
                unreachable(&error)
            }
        })
    }

    fn request(&self, url: &str, event: &Bytes, timeout: Duration) -> RequestBuilder {
        self.environment
            .http
            .post(url)
            .header("content-type", "application/json")
            .body(event.clone())
            .timeout(timeout)
    }
}

async fn receive(request: RequestBuilder) -> reqwest::Result<Response> {
    let mut response = request.send().await?;
    let body = read_body(&mut response, RESPONSE_BYTES_MAX).await?;
    let is_too_large = body.is_none();
    let too_large =
        || format!("the response has more than {RESPONSE_BYTES_MAX} bytes").into_bytes();
    let body = body.unwrap_or_else(too_large);

    let pod = response.headers().get(INSTANCE);
    Ok(Response {
        status: response.status(),
        has_failed: is_too_large || response.headers().contains_key(FUNCTION_ERROR),
        pod: pod.and_then(|value| value.to_str().ok()).map(str::to_owned),
        body: body.into(),
    })
}

/// The records that `batchItemFailures` in the response rejects.
pub(super) fn rejected_records(batch: &Batch<'_>, response: &[u8]) -> Option<Rejection> {
    let failures = item_failures(batch, response)?;
    let reason = format!("the function returned {}", shorten(response));
    Some(match failures {
        ItemFailures::From(offset) => Rejection::From { offset, reason },
        ItemFailures::All => Rejection::Unknown(reason),
    })
}

fn unreachable(error: &reqwest::Error) -> DeliveryError {
    DeliveryError::Target(with_causes(error))
}

#[async_trait]
impl Target for FunctionTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            unit: Unit::Record,
            bytes_max: EVENT_BYTES_MAX,
            timeout: self.call_time_max(),
            ..Capabilities::DEFAULT
        }
    }

    fn size(&self, record: &UserRecord) -> usize {
        kinesis_record_bytes(record)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let response = self.call(batch.source, kinesis_event(batch)).await?;
        let rejection = rejected_records(batch, &response);
        rejection.map_or(Ok(()), |rejection| Err(DeliveryError::Record(rejection)))
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        let event = kinesis_event(batch);
        let event = String::from_utf8_lossy(&event);
        Ok(format!("call the function with {event}"))
    }
}

#[cfg(test)]
#[path = "target_test.rs"]
mod tests;
