//! IDs by which a receiver recognises a repeated request.

use ring::digest::{SHA256, digest};

use crate::batch::Batch;

/// Has the form of a random UUID. It is the same for the same records of the same pipe, also in another process.
pub(super) fn request_id(batch: &Batch<'_>) -> String {
    let mut text = format!(
        "{}\n{}\n{}",
        batch.source.pipe, batch.source.stream_arn, batch.shard_key
    );
    // The records between the ends can differ: with `parallelism`, and after one was dead-lettered.
    for record in batch.records {
        text.push('\n');
        text.push_str(&record.id());
    }
    let digits = hex::encode(digest(&SHA256, text.as_bytes()));
    format!(
        "{}-{}-4{}-8{}-{}",
        &digits[..8],
        &digits[8..12],
        &digits[13..16],
        &digits[17..20],
        &digits[20..32]
    )
}
