//! Gives a stream with copies the encryption and the retention of their source. It is a target stream or a dead-letter stream on the
//! server of the pipe.

use anabranch_client::{CallError, Kinesis, stream_summary};
use anabranch_domain::quota::RETENTION_HOURS_MIN;
use anabranch_pipes_records::{DeliveryError, Source};
use anabranch_wire::shapes::{
    IncreaseStreamRetentionPeriodInput, StartStreamEncryptionInput, StreamDescriptionSummary,
};
use anabranch_wire::{Action, ErrorKind};
use tracing::info;

/// The key for encrypted records whose stream names none, or is on another server.
const DEFAULT_KEY: &str = "alias/aws/kinesis";

/// Raises the settings of the stream `copies` where they fall short of `source`.
pub async fn protect(
    kinesis: &Kinesis,
    copies: &str,
    source: &StreamDescriptionSummary,
) -> Result<(), CallError> {
    let present = stream_summary(kinesis, copies).await?;
    if present.retention_period_hours < source.retention_period_hours {
        // Only a manifest can set a shorter one.
        let hours = source
            .retention_period_hours
            .max(RETENTION_HOURS_MIN.cast_signed());
        let input = IncreaseStreamRetentionPeriodInput {
            stream_name: Some(copies.to_owned()),
            retention_period_hours: hours,
            ..IncreaseStreamRetentionPeriodInput::default()
        };
        kinesis
            .call_without_output(Action::IncreaseStreamRetentionPeriod, &input)
            .await?;
        info!(
            stream = copies,
            hours, "retention raised to that of the source"
        );
    }
    match (&present.key_id, &source.key_id) {
        (None, Some(key)) => encrypt(kinesis, copies, key).await,
        _ => Ok(()),
    }
}

/// Makes a call that puts copies of the records of `source`. If they require an encryption that the stream `copies` lacks, starts it and
/// repeats the call. The outer error says why the encryption has not started.
pub async fn put<T, F: Future<Output = Result<T, CallError>>>(
    kinesis: &Kinesis,
    copies: &str,
    source: &Source,
    call: impl Fn() -> F,
) -> Result<Result<T, CallError>, DeliveryError> {
    let result = call().await;
    if !matches!(&result, Err(error) if error.is(ErrorKind::KMSInvalidStateException)) {
        return Ok(result);
    }
    let encrypted = encrypt_like(kinesis, copies, &source.stream_arn).await;
    encrypted.map_err(|error| {
        let message =
            format!("the stream {copies} must be encrypted, because the records are: {error}");
        match error.kind() {
            Some(ErrorKind::AccessDeniedException | ErrorKind::KMSInvalidStateException) => {
                DeliveryError::Configuration(message)
            }
            _ => DeliveryError::Target(message),
        }
    })?;
    Ok(call().await)
}

async fn encrypt_like(kinesis: &Kinesis, copies: &str, source: &str) -> Result<(), CallError> {
    // The gateway of the put may not have known of the encryption yet.
    if stream_summary(kinesis, copies).await?.key_id.is_some() {
        return Ok(());
    }
    let key = match stream_summary(kinesis, source).await {
        Ok(summary) => summary.key_id,
        Err(CallError::Refused {
            status: 400..500, ..
        }) => None,
        Err(error) => return Err(error),
    };
    encrypt(kinesis, copies, key.as_deref().unwrap_or(DEFAULT_KEY)).await
}

async fn encrypt(kinesis: &Kinesis, stream: &str, key: &str) -> Result<(), CallError> {
    let input = StartStreamEncryptionInput {
        stream_name: Some(stream.to_owned()),
        encryption_type: "KMS".to_owned(),
        key_id: key.to_owned(),
        stream_arn: None,
        stream_id: None,
    };
    kinesis
        .call_without_output(Action::StartStreamEncryption, &input)
        .await?;
    info!(stream, "encryption started for copies of encrypted records");
    Ok(())
}
