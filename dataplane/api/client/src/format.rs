//! Gets the format of a stream, and the schemas of its registry, from the server.

use std::sync::Arc;

use anabranch_formats::api::{DescribeFormatInput, DescribeFormatOutput, SchemaFiles};
use anabranch_formats::{Format, SchemaError, SchemaId, SchemaSource};
use anabranch_wire::ErrorKind;
use async_trait::async_trait;

use crate::{CallError, Kinesis, Operation};

#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

/// Asks for the format of one stream.
#[derive(Clone, Debug)]
pub struct FormatQuery {
    pub kinesis: Arc<Kinesis>,
    pub stream: String,
    /// See [`DescribeFormatInput::is_producer`].
    pub is_producer: bool,
}

impl FormatQuery {
    /// `None` if the stream has no format, or the server does not tell it: AWS has no such operation.
    pub async fn format(&self) -> Result<Option<Arc<Format>>, FormatError> {
        let input = self.input();
        let output: DescribeFormatOutput =
            match self.kinesis.call(Operation::DESCRIBE_FORMAT, &input).await {
                Err(error) if is_untold(&error) => return Ok(None),
                output => output?,
            };
        if let Some(problem) = output.problem {
            return Err(SchemaError::Reported(problem).into());
        }
        let format = output
            .format
            .map(|it| Format::new(it, Box::new(self.clone())));
        Ok(format.transpose()?.map(Arc::new))
    }

    /// Whether the server says that the stream has another format than `known`. One that has a problem does not count.
    pub async fn has_changed(&self, known: Option<&Format>) -> bool {
        let known_version = known.map(|format| format.version().to_owned());
        let input = DescribeFormatInput {
            known_version: known_version.clone(),
            ..self.input()
        };
        let output = self.describe(input).await;
        output.is_ok_and(|it| it.problem.is_none() && it.version != known_version)
    }

    fn input(&self) -> DescribeFormatInput {
        DescribeFormatInput {
            stream_name: self.stream.clone(),
            is_producer: self.is_producer,
            ..DescribeFormatInput::default()
        }
    }

    async fn describe(
        &self,
        input: DescribeFormatInput,
    ) -> Result<DescribeFormatOutput, CallError> {
        self.kinesis
            .call_once(Operation::DESCRIBE_FORMAT, &input)
            .await
    }
}

fn is_untold(error: &CallError) -> bool {
    error.is(ErrorKind::UnknownOperationException) || error.is(ErrorKind::AccessDeniedException)
}

#[async_trait]
impl SchemaSource for FormatQuery {
    async fn schema(&self, id: SchemaId) -> Result<SchemaFiles, SchemaError> {
        let input = DescribeFormatInput {
            schema_id: Some(id.to_string()),
            ..self.input()
        };
        let unavailable = |reason| SchemaError::Unavailable { id, reason };
        let output = self.describe(input).await;
        let output = output.map_err(|error| unavailable(error.to_string()))?;
        output.schema.ok_or_else(|| match output.problem {
            Some(problem) => SchemaError::Reported(problem),
            None => unavailable("the stream has no registry".to_owned()),
        })
    }
}
