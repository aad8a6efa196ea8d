//! Creates the target of a pipe from its manifest.

use std::sync::Arc;

use anabranch_crds::desired_pipe::Target as Spec;

use super::alertmanager::AlertmanagerTarget;
use super::function::FunctionTarget;
use super::http::HttpTarget;
use super::opensearch::OpenSearchTarget;
use super::postgres::PostgresTarget;
use super::sns::SnsTarget;
use super::stream::StreamTarget;
use super::transform::TransformTarget;
use super::webhook::WebhookTarget;
use super::window::WindowTarget;
use super::{DeliveryError, ShardStates, Target, Transform};
use crate::configured::ConfiguredPipe;
use crate::environment::Environment;
use crate::files::{IcebergTable, RedshiftTable, S3Files};
use crate::former::is_former;
use crate::state::PipeState;

pub(crate) async fn open(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
    states: Arc<dyn ShardStates>,
) -> Result<Arc<dyn Target>, DeliveryError> {
    let pipe = &configured.pipe;
    let state = PipeState::new(Arc::clone(&environment.kinesis));
    let mut connector = configured.connector(environment);
    if let Spec::Postgres(_) | Spec::Redshift(_) | Spec::OpenSearch(_) = pipe.target {
        connector.is_former_pipe = is_former(&state, &pipe.name).await?;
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
        Spec::Stream(settings) => Arc::new(StreamTarget::new(
            settings,
            connector,
            &environment.kinesis,
        )?),
        Spec::Postgres(settings) => {
            Arc::new(PostgresTarget::open(pipe, settings, connector).await?)
        }
        Spec::OpenSearch(settings) => Arc::new(OpenSearchTarget::new(
            pipe, settings, connector, state, states,
        )?),
        Spec::S3(it) => Arc::new(S3Files::open(pipe, it, connector, states).await?),
        Spec::Iceberg(it) => Arc::new(IcebergTable::open(pipe, it, connector).await?),
        Spec::Redshift(it) => Arc::new(RedshiftTable::open(pipe, it, connector).await?),
    })
}

/// `None` if the pipe has no `transform`.
pub(crate) fn open_transform(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
) -> Option<Arc<dyn Transform>> {
    let pipe = &configured.pipe;
    let function = FunctionTarget::new(pipe, pipe.transform.as_ref()?, environment);
    Some(Arc::new(TransformTarget::new(function)))
}
