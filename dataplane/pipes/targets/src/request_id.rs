//! Makes the IDs by which a receiver recognises a repeated request.

use anabranch_pipes_records::Batch;
use ring::digest::{SHA256, digest};
use uuid::Builder;

/// An ID in the form of a random UUID. It is the same for the same records of the same pipe, also in another process.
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
    let hash = digest(&SHA256, text.as_bytes());
    let bytes = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    Builder::from_random_bytes(*bytes).as_uuid().to_string()
}
