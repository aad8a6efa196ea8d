//! The targets of pipes. Each implements the trait `Target` of `anabranch-pipes-records`, and knows nothing of the engine.
//!
//! | `to` in a manifest | Target | Module |
//! |---|---|---|
//! | `function` | [`FunctionTarget`], or [`WindowTarget`] with a tumbling window | `function` |
//! | `http`, `webhook` | [`HttpTarget`], [`WebhookTarget`] | `http`, `webhook` |
//! | `sns`, `alertmanager` | [`SnsTarget`], [`AlertmanagerTarget`] | `sns`, `alertmanager` |
//! | `stream` | [`StreamTarget`] | `stream` |
//! | `postgres`, `opensearch` | [`PostgresTarget`], [`OpenSearchTarget`] | `postgres`, `opensearch` |
//! | `s3`, `iceberg`, `redshift` | [`S3Files`], [`IcebergTable`], [`RedshiftTable`] | `files` |
//!
//! A [`Connector`] creates the clients of a target from the Secrets of its pipe. A target that has to remember something stores it
//! through [`ShardStates`] or [`PipeStore`], which the engine implements. [`FunctionHost`] is the other end of a
//! [`FunctionTarget`]: it runs beside the function, and serves the APIs of AWS Lambda. A [`SourceClient`] reads the source of a mirror.

#![allow(
    unexpected_cfgs,
    reason = "a macro of typetag names a system that the compiler does not know"
)]

mod alertmanager;
mod connection;
mod environment;
mod files;
mod function;
mod http;
mod one_by_one;
mod opensearch;
mod postgres;
mod request_id;
mod sns;
mod state;
mod stream;
mod upsert;
mod webhook;

pub use alertmanager::AlertmanagerTarget;
pub use connection::{
    Connections, Connector, SecretMask, SourceClient, is_rejected_position, s3_failure,
    source_problem,
};
pub use environment::{Environment, http_client};
pub use files::{IcebergTable, RedshiftTable, S3Files};
pub use function::{
    FunctionHost, FunctionScaler, FunctionSettings, FunctionTarget, Runtimes, ShardWindow,
    TransformTarget, WindowTarget, function_arn, kinesis_event,
};
pub use http::HttpTarget;
pub use opensearch::{DOCUMENTS, OpenSearchTarget, VERSIONS};
pub use postgres::PostgresTarget;
pub use sns::SnsTarget;
pub use state::{AcknowledgedCopy, PipeStore, ShardStates, StoredEntry};
pub use stream::{StreamTarget, protection};
pub use webhook::WebhookTarget;
