//! Adds the decoded data to the dead letters of a queue, because the pages have no decoder.

use anabranch_wire::Blob;
use anabranch_wire::content::{EXCERPT_BYTES_MAX, Excerpt};
use bytes::Bytes;
use serde::Deserialize as _;
use serde_json::Value;

/// The `output` of a receive, with the member `Decoded` in each aggregated or compressed record. `None` if it has another shape.
pub(crate) fn with_decoded_records(output: &[u8]) -> Option<Bytes> {
    let mut output: Value = serde_json::from_slice(output).ok()?;
    for record in output.get_mut("QueueRecords")?.as_array_mut()? {
        let Blob(data) = Blob::deserialize(record.get("Data")?).ok()?;
        let excerpt = Excerpt::of(&data, EXCERPT_BYTES_MAX);
        if !excerpt.is_plain() {
            record["Decoded"] = serde_json::to_value(excerpt).ok()?;
        }
    }
    Some(output.to_string().into())
}
