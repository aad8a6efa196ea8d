//! Creates the target and the transformation of a pipe from its manifest, and gives them access to the state.

use std::fmt::Display;
use std::sync::Arc;

use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_formats::Format;
use anabranch_pipe_api::pipe_state::{LEASES, PipeEntries, PipeLease, is_zero_based_lease};
use anabranch_pipes_records::{Decoder, DeliveryError, Target, Transform};
use anabranch_pipes_targets::{
    AlertmanagerTarget, Environment, FunctionTarget, HttpTarget, IcebergTable, OpenSearchTarget,
    PipeStore, PostgresTarget, RedshiftTable, S3Files, ShardStates, SnsTarget, StreamTarget,
    TransformTarget, WebhookTarget, WindowTarget,
};
use anabranch_wire::ErrorKind;
use anabranch_wire::versioned_json::decode;
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::configured::ConfiguredPipe;
use crate::state::pipe_state::PipeState;

pub(crate) async fn open_target(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
    states: Arc<dyn ShardStates>,
    format: Option<&Format>,
) -> Result<Arc<dyn Target>, DeliveryError> {
    let pipe = &configured.pipe;
    let state = PipeState::new(Arc::clone(&environment.kinesis));
    let mut connector = configured.connector(environment);
    connector.has_schemas = Decoder::has_schemas(pipe, format);
    if let Spec::Postgres(_) | Spec::Redshift(_) | Spec::OpenSearch(_) = pipe.target {
        connector.has_zero_based_lease = has_zero_based_lease(&state, &pipe.name).await?;
    }
    if let Spec::S3(_) = pipe.target {
        connector.guards_fields = guards_fields(&state, &pipe.name).await?;
    }

    Ok(match &pipe.target {
        Spec::Function(settings) => {
            let function = FunctionTarget::new(pipe, settings, environment);
            match settings.window() {
                Some(length) => Arc::new(WindowTarget::new(function, length, states)),
                None => Arc::new(function),
            }
        }
        Spec::Http(settings) => Arc::new(HttpTarget::new(settings, connector)?),
        Spec::Webhook(settings) => Arc::new(WebhookTarget::new(settings, connector)?),
        Spec::Sns(settings) => Arc::new(SnsTarget::new(settings, connector)?),
        Spec::Alertmanager(settings) => Arc::new(AlertmanagerTarget::new(settings, connector)?),
        Spec::Stream(settings) => {
            let target = StreamTarget::new(settings, connector, &environment.kinesis)?;
            Arc::new(target.reporting_to(states, pipe))
        }
        Spec::Postgres(settings) => {
            Arc::new(PostgresTarget::open(pipe, settings, connector).await?)
        }
        Spec::OpenSearch(settings) => Arc::new(OpenSearchTarget::new(
            pipe,
            settings,
            connector,
            Arc::new(TargetStore(state)),
            states,
        )?),
        Spec::S3(settings) => Arc::new(S3Files::open(pipe, settings, connector, states).await?),
        Spec::Iceberg(settings) => Arc::new(IcebergTable::open(pipe, settings, connector).await?),
        Spec::Redshift(settings) => Arc::new(RedshiftTable::open(pipe, settings, connector).await?),
    })
}

/// `None` if the pipe has no `transform`.
pub(crate) fn open_transform(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
) -> Option<Arc<dyn Transform>> {
    let pipe = &configured.pipe;
    let function = FunctionTarget::new(pipe, pipe.transform.as_ref()?, environment);
    Some(Arc::new(TransformTarget::new(function, &pipe.target)))
}

async fn has_zero_based_lease(state: &PipeState, pipe: &str) -> Result<bool, DeliveryError> {
    match state.entry(&format!("{LEASES}{pipe}")).await {
        Ok(lease) => Ok(lease.as_ref().is_some_and(is_zero_based_lease)),
        // `anabranch pipe try` may not read the state. The rules for such a lease check more.
        Err(error) if error.is(ErrorKind::AccessDeniedException) => Ok(true),
        Err(error) => Err(state_failure(&error)),
    }
}

async fn guards_fields(state: &PipeState, pipe: &str) -> Result<bool, DeliveryError> {
    let key = format!("{LEASES}{pipe}");
    match state.entry(&key).await {
        Ok(Some(lease)) => decode::<PipeLease>(&key, &lease)
            .map(|lease| lease.guards_fields)
            .map_err(|error| state_failure(&error)),
        Ok(None) => Ok(true),
        // `anabranch pipe try` shows what a new pipe would do if it may not read the state, or if the server is not Anabranch.
        Err(error)
            if error.is(ErrorKind::AccessDeniedException)
                || error.is(ErrorKind::UnknownOperationException) =>
        {
            Ok(true)
        }
        Err(error) => Err(state_failure(&error)),
    }
}

fn state_failure(error: &impl Display) -> DeliveryError {
    DeliveryError::Target(format!("cannot use the state of the pipe: {error}"))
}

/// The state of all pipes, with the errors that a target returns.
#[derive(Debug)]
struct TargetStore(PipeState);

#[async_trait]
impl PipeStore for TargetStore {
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, DeliveryError> {
        self.0
            .store
            .list(prefixes)
            .await
            .map_err(|error| state_failure(&error))
    }

    async fn get_or_insert(&self, key: &str, value: Value) -> Result<Option<Value>, DeliveryError> {
        self.0
            .replace(key.to_owned(), Value::Null, value)
            .await
            .map_err(|error| state_failure(&error))?;
        self.0
            .entry(key)
            .await
            .map_err(|error| state_failure(&error))
    }

    async fn update_number(&self, key: &str, next: fn(u64) -> u64) -> Result<u64, DeliveryError> {
        let change = |before: &Value| {
            let number = next(before.as_u64().unwrap_or(0));
            (Some(json!(number)), number)
        };
        self.0
            .update(key, change)
            .await
            .map_err(|error| state_failure(&error))
    }
}
