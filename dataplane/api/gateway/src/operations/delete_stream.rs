//! `DeleteStream`: deletes a stream with its records and, on request, its consumers.

use anabranch_access::Caller;
use anabranch_domain::catalog::DeleteStream;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::DeleteStreamInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: DeleteStreamInput,
) -> Result<(), ApiError> {
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&services.snapshot(), address)?;
    super::channels::check_none(services, &stream).await?;
    let change = DeleteStream {
        name: stream.name.clone(),
        enforce_consumer_deletion: input.enforce_consumer_deletion.unwrap_or(false),
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
