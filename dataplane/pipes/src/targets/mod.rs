//! Where records go. Each target has a file, and turns the responses of its service into a [`DeliveryError`].

mod alertmanager;
mod function;
mod http;
mod opensearch;
mod postgres;
mod stream;
mod transform;
mod window;

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::desired_pipe::Target;
use anabranch_wire::shapes::Record;
use reqwest::StatusCode;

use crate::batch::Batch;
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::function::kinesis_event;
use crate::retry::Refused;

pub(crate) use function::FunctionTarget;
pub(crate) use stream::StreamTarget;
pub(crate) use transform::TransformTarget;
#[cfg(test)]
pub(crate) use window::ShardWindow;
pub(crate) use window::{Window, WindowTarget};

/// Why a target did not take all records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DeliveryError {
    /// It cannot be reached, or is overloaded. This says nothing about the records.
    #[error("{0}")]
    Unavailable(String),
    #[error("{message}")]
    Refused { refused: Refused, message: String },
    /// Another worker has written later records.
    #[error("another worker runs the pipe")]
    Superseded,
}

impl DeliveryError {
    fn refused(message: impl Into<String>) -> Self {
        Self::Refused {
            refused: Refused::Some,
            message: message.into(),
        }
    }
}

/// A target that takes the batches of each shard in order.
#[derive(Debug)]
pub(crate) enum BatchTarget {
    Function(function::FunctionTarget),
    /// A function with a tumbling window.
    Window(Box<WindowTarget>),
    Http(http::HttpTarget),
    Alertmanager(alertmanager::AlertmanagerTarget),
    Stream(stream::StreamTarget),
    Postgres(Box<postgres::PostgresTarget>),
    OpenSearch(opensearch::OpenSearchTarget),
    /// Another lane, behind a function.
    Transform(TransformTarget),
}

impl BatchTarget {
    /// Connects to nothing yet. The error says which setting is wrong.
    pub(crate) fn new(
        configured: &ConfiguredPipe,
        environment: &Arc<Environment>,
    ) -> Result<Self, String> {
        let ConfiguredPipe { pipe, secrets } = configured;
        Ok(match &pipe.target {
            Target::Function(function) => {
                Self::Function(function::FunctionTarget::new(pipe, function, environment))
            }
            Target::Http(http) => Self::Http(http::HttpTarget::new(http, secrets, environment)?),
            Target::Alertmanager(alertmanager) => Self::Alertmanager(
                alertmanager::AlertmanagerTarget::new(alertmanager, environment),
            ),
            Target::Stream(stream) => {
                Self::Stream(stream::StreamTarget::new(stream, secrets, environment)?)
            }
            Target::Postgres(postgres) => {
                let target = postgres::PostgresTarget::new(pipe, postgres, secrets)?;
                Self::Postgres(Box::new(target))
            }
            Target::OpenSearch(opensearch) => Self::OpenSearch(opensearch::OpenSearchTarget::new(
                opensearch,
                secrets,
                environment,
            )?),
            Target::S3(_) | Target::Iceberg(_) | Target::Redshift(_) => {
                return Err("files are not written in batches".to_owned());
            }
        })
    }

    pub(crate) fn is_transformation(&self) -> bool {
        matches!(self, Self::Transform(_))
    }

    /// Whether each batch needs an instance of the pipe's function.
    pub(crate) fn is_function(&self) -> bool {
        matches!(
            self,
            Self::Function(_) | Self::Window(_) | Self::Transform(_)
        )
    }

    /// The open window of a shard, if the function has windows.
    pub(crate) fn open_window(&self, shard_key: &str) -> Option<Window> {
        match self {
            Self::Window(target) => target.open_window(shard_key),
            _ => None,
        }
    }

    /// The window of a record, if the function has windows.
    pub(crate) fn window_of(&self, record: &Record) -> Option<Window> {
        match self {
            Self::Window(target) => Some(target.window_of(record)),
            _ => None,
        }
    }

    pub(crate) async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        match self {
            Self::Function(target) => target.send(batch).await,
            Self::Window(target) => target.send(batch).await,
            Self::Http(target) => target.send(batch).await,
            Self::Alertmanager(target) => target.send(batch).await,
            Self::Stream(target) => target.send(batch).await,
            Self::Postgres(target) => target.send(batch).await,
            Self::OpenSearch(target) => target.send(batch).await,
            Self::Transform(target) => target.send(batch).await,
        }
    }

    /// Says what would happen to the records, without an effect.
    pub(crate) async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        match self {
            Self::Function(_) | Self::Window(_) => {
                let event = kinesis_event(batch, None);
                let event = String::from_utf8_lossy(&event);
                Ok(format!("call the function with {event}"))
            }
            Self::Http(target) => Ok(format!("POST {}", target.url())),
            Self::Alertmanager(target) => target.preview(batch),
            Self::Stream(target) => Ok(format!("put it into {}", target.name())),
            Self::Postgres(target) => target.preview(batch).await,
            Self::OpenSearch(target) => target.preview(batch),
            Self::Transform(_) => Ok("change it".to_owned()),
        }
    }

    /// The sequence number up to which the target itself says that it has the records of a shard.
    pub(crate) async fn position(&self, shard_key: &str) -> Result<Option<String>, DeliveryError> {
        match self {
            Self::Postgres(target) => target.position(shard_key).await,
            Self::Window(target) => target.position(shard_key).await,
            _ => Ok(None),
        }
    }
}

/// Sends a request and returns the body of the response. Any other status than success is an error.
async fn exchange(
    request: reqwest::RequestBuilder,
    timeout: Duration,
) -> Result<bytes::Bytes, DeliveryError> {
    let unavailable = |error: reqwest::Error| DeliveryError::Unavailable(describe(&error));
    let response = request.timeout(timeout).send().await;
    let response = response.map_err(unavailable)?;
    let status = response.status();
    let body = response.bytes().await.map_err(unavailable)?;
    if status.is_success() {
        return Ok(body);
    }
    let message = format!("{status}: {}", shorten(&body));
    let is_busy = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
    let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    Err(if is_busy || is_denied {
        DeliveryError::Unavailable(message)
    } else {
        DeliveryError::refused(message)
    })
}

/// The error with its causes. The library's own text leaves them out.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut texts: Vec<String> = causes.map(ToString::to_string).collect();
    // Some errors repeat the text of their cause.
    texts.dedup_by(|later, earlier| earlier.contains(later.as_str()));
    texts.join(": ")
}

/// The beginning of a response, for an error message.
fn shorten(body: &[u8]) -> String {
    String::from_utf8_lossy(body).chars().take(500).collect()
}
