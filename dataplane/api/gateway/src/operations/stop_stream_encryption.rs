//! `StopStreamEncryption`: stops encrypting new records. Encrypted records stay readable.

use anabranch_access::Caller;
use anabranch_domain::catalog::{StopStreamEncryption, Stream, StreamStatus};
use anabranch_wire::ApiError;
use anabranch_wire::shapes::StopStreamEncryptionInput;

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, errors};
use crate::services::Services;

fn validate(input: &StopStreamEncryptionInput) -> Result<(), ApiError> {
    if input.encryption_type == "KMS" {
        Ok(())
    } else {
        Err(errors::invalid_argument(
            "KMS is the only valid EncryptionType for this request.",
        ))
    }
}

/// A key has a short name, and an ARN that ends with it.
fn short_name(key: &str) -> &str {
    let resource = key
        .strip_prefix("arn:")
        .and_then(|arn| arn.splitn(5, ':').nth(4));
    resource.map_or(key, |resource| {
        resource.strip_prefix("key/").unwrap_or(resource)
    })
}

fn check_key(stream: &Stream, key: &str) -> Result<(), ApiError> {
    match &stream.encryption {
        // The catalog rejects this, with the status.
        _ if stream.status != StreamStatus::Active => Ok(()),
        None => Err(errors::invalid_argument(
            "Cannot stop encrypting an unencrypted stream.",
        )),
        // The message is unrecorded.
        Some(current) if short_name(current.as_str()) != short_name(key) => {
            Err(errors::invalid_argument(format!(
                "Stream {} is encrypted with the key {}, not with {key}.",
                stream.name,
                current.as_str()
            )))
        }
        Some(_) => Ok(()),
    }
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: StopStreamEncryptionInput,
) -> Result<(), ApiError> {
    validate(&input)?;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&services.snapshot(), address)?;
    check_key(&stream, &input.key_id)?;
    let change = StopStreamEncryption {
        stream: stream.name.clone(),
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
