//! The records of pipes, and what a target must do with them. This crate does no I/O.
//!
//! A pipe takes each record of its stream through these steps:
//!
//! | Step | Code |
//! |---|---|
//! | Decompress the data, and split it into documents | [`Decoder`] |
//! | Keep each document with its position in the shard | [`UserRecord`] |
//! | Parse the document once | [`json`] |
//! | Skip the documents that match no pattern | [`Filter`] |
//! | Convert the fields to the columns of a table | [`mapping`] |
//! | Deliver a [`Batch`] | [`Target`], which fails with a [`DeliveryError`] |
//!
//! `anabranch-pipes-targets` implements [`Target`]. The engine, `anabranch-pipes`, calls it.

mod batch;
mod decode;
mod delivery_error;
pub mod mapping;
mod record;
mod record_error;
mod target;

pub use anabranch_json::{self as json, Filter, FilterVerdict};
pub use batch::{Batch, Origin, PlannedFiles, RunKind, Source};
pub use decode::Decoder;
pub use delivery_error::{DeliveryError, RejectedRecord, Rejection, shorten};
pub use record::{
    CHANGE_FIELD, Checkpoint, Ends, InvalidCheckpoint, Parsed, Piece, Prepared, UserRecord,
    is_blank,
};
pub use record_error::{ChangeError, RecordError, ValueProblem};
pub use target::{
    Capabilities, CommitGate, Confirmation, FolderValues, GateAnswer, Target, Transform,
    Transformed, Unit,
};
