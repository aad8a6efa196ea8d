//! All integration tests of the wire formats, in one binary.

mod cbor_requests;
mod documents;
mod golden;
mod hostile_bodies;
mod model_coverage;
mod protocol;
mod recorded_texts;
mod round_trip;
mod sigv4_vectors;
