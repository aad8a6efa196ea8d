//! JSON 1.1: writes. `serde_json` reads.

mod writer;

pub(super) use writer::JsonWriter;
