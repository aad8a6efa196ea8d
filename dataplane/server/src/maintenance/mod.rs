//! The commands that work on a data directory or a bucket without a running server.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

pub mod backup;
pub mod check;
pub mod restore;
