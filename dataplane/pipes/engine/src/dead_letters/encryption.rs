//! Keeps the dead letters of an encrypted stream encrypted.
//!
//! A dead letter is a new record with the same data. So the pipe gives an unencrypted failure stream the key of its own stream.

use anabranch_client::{CallError, Kinesis, stream_summary};
use anabranch_wire::Action;
use anabranch_wire::shapes::StartStreamEncryptionInput;
use tracing::info;

/// Starts the encryption of the stream `failures`, unless it is encrypted or `source` no longer is. Returns whether
/// `failures` is encrypted. Other gateways may not know that yet.
pub(super) async fn encrypt_like(
    kinesis: &Kinesis,
    failures: &str,
    source: &str,
) -> Result<bool, CallError> {
    if stream_summary(kinesis, failures).await?.key_id.is_some() {
        return Ok(true);
    }
    let Some(key_id) = stream_summary(kinesis, source).await?.key_id else {
        return Ok(false);
    };
    let input = StartStreamEncryptionInput {
        stream_name: Some(failures.to_owned()),
        encryption_type: "KMS".to_owned(),
        key_id,
        stream_arn: None,
        stream_id: None,
    };
    kinesis
        .call_without_output(Action::StartStreamEncryption, &input)
        .await?;
    info!(
        stream = failures,
        source, "encryption started for dead letters"
    );
    Ok(true)
}
