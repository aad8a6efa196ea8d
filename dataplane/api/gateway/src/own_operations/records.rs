//! `SearchRecords`: finds records by key and content.

use anabranch_status::shapes::SearchOutput;
use anabranch_status::{SearchError, SearchInput};
use anabranch_wire::{ApiError, ErrorKind};

use super::status::sources;
use super::{find_stream, format};
use crate::access::Access;
use crate::request::errors::invalid_argument;
use crate::services::Services;

pub(super) async fn search(
    services: &Services,
    access: &Access<'_>,
    input: SearchInput,
) -> Result<SearchOutput, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.stream_name)?;
    let sources = sources(services, access, &snapshot, services.now());
    let format = if input.raw {
        None
    } else {
        format::of_stream(services, stream).await
    };
    let found = anabranch_status::search(sources, stream, format, input).await;
    found.map_err(|error| match error {
        SearchError::Invalid(text) => invalid_argument(text),
        SearchError::Read(error) => {
            let message = format!("A shard does not respond: {error}. Try again.");
            ApiError::new(ErrorKind::ServiceUnavailable, message)
        }
    })
}
