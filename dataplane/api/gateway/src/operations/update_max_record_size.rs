//! `UpdateMaxRecordSize`: sets the maximum record size of a stream.

use anabranch_access::Caller;
use anabranch_domain::catalog::UpdateMaxRecordSize;
use anabranch_wire::ApiError;
use anabranch_wire::shapes::UpdateMaxRecordSizeInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, parse};
use crate::services::Services;

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: UpdateMaxRecordSizeInput,
) -> Result<(), ApiError> {
    let kib = parse::count(input.max_record_size_in_kib)?;
    let address = StreamAddress::new(None, input.stream_arn.as_ref());
    let stream = addressing::stream(&services.snapshot(), address)?;
    let change = UpdateMaxRecordSize {
        stream: stream.name.clone(),
        kib,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
