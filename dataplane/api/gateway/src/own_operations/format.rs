//! `DescribeFormat`: gives pipes and commands the schemas of a stream, so that they need no access to `ConfigMap`s and registries.

use std::sync::Arc;

use anabranch_domain::catalog::Stream;
use anabranch_formats::api::{DescribeFormatInput, DescribeFormatOutput};
use anabranch_formats::{Format, SchemaError, SchemaId};
use anabranch_wire::ApiError;

use super::find_stream;
use crate::request::errors::invalid_argument;
use crate::services::Services;

/// `None` if the stream has no format.
pub(super) async fn of_stream(
    services: &Services,
    stream: &Stream,
) -> Option<Result<Arc<Format>, SchemaError>> {
    let spec = services.status.format(stream)?;
    let formats = services.formats.as_ref()?;
    Some(formats.of(stream.name.as_str(), spec).await)
}

pub(super) async fn describe(
    services: &Services,
    input: &DescribeFormatInput,
) -> Result<DescribeFormatOutput, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let mut output = DescribeFormatOutput::default();
    let format = match of_stream(services, stream).await.transpose() {
        Ok(Some(format)) => format,
        other => {
            output.problem = other.err().map(|error| error.to_string());
            return Ok(output);
        }
    };
    output.version = Some(format.version().to_owned());
    if let Some(text) = &input.schema_id {
        let id = SchemaId::parse(format.description().spec.framing, text).ok_or_else(|| {
            invalid_argument("SchemaId is not an ID in the framing of the stream.")
        })?;
        match format.source().schema(id).await {
            Ok(schema) => output.schema = Some(schema),
            Err(error) => output.problem = Some(error.to_string()),
        }
    } else if output.version != input.known_version {
        output.format = Some(format.description().clone());
    }
    Ok(output)
}
