//! `StartStreamEncryption`: starts encrypting new records, or changes the key.

use anabranch_access::Caller;
use anabranch_domain::KeyId;
use anabranch_domain::catalog::StartStreamEncryption;
use anabranch_wire::shapes::StartStreamEncryptionInput;
use anabranch_wire::{ApiError, ErrorKind};

use crate::request::addressing::StreamAddress;
use crate::request::{addressing, change, errors};
use crate::services::Services;

fn validate(input: &StartStreamEncryptionInput) -> Result<KeyId, ApiError> {
    if input.encryption_type != "KMS" {
        return Err(errors::invalid_argument(
            "KMS is the only valid EncryptionType for this request.",
        ));
    }
    input
        .key_id
        .parse()
        .map_err(|_| key_not_found(&input.key_id))
}

fn key_not_found(key: &str) -> ApiError {
    let message = if key.starts_with("arn:") && key.contains(":key/") {
        format!("Key '{key}' does not exist")
    } else {
        format!("Invalid keyId {key}")
    };
    ApiError::new(ErrorKind::KMSNotFoundException, message)
}

pub(crate) async fn execute(
    services: &Services,
    _: &Caller,
    input: StartStreamEncryptionInput,
) -> Result<(), ApiError> {
    let key = validate(&input)?;
    let address = StreamAddress::new(input.stream_name.as_ref(), input.stream_arn.as_ref());
    let stream = addressing::stream(&services.snapshot(), address)?;
    if services.keys.encryption_key(&key).is_none() {
        return Err(key_not_found(key.as_str()));
    }
    if let Some(reason) = services.keys.refusal() {
        let message = format!("Records cannot be encrypted: {reason}.");
        return Err(ApiError::new(ErrorKind::KMSInvalidStateException, message));
    }
    let change = StartStreamEncryption {
        stream: stream.name.clone(),
        key,
    };
    change::commit(services, change.into(), stream.name.as_str()).await?;
    change::wait_until_active(services, &stream.name, stream.uid).await;
    Ok(())
}
