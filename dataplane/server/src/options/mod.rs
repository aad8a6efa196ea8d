//! The groups of settings that several servers share. Each field is a flag and an environment variable, and its doc comment is
//! the help text. A field has the name of its flag, because the config file finds it by that name.
//!
//! clap checks each value alone, and the `validate` methods check combinations. Files are opened only when a server starts.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

mod access;
mod backup;
mod limits;
mod listeners;
mod process;
mod resources;
mod storage;
mod tables;
pub(crate) mod values;

use anabranch_client::command::Failure;

pub(crate) use access::account;
pub use access::{AccessOptions, Authentication};
pub use backup::BackupSettings;
pub(crate) use backup::read_recovery_key;
pub use limits::LimitOptions;
pub use listeners::{ConsoleMode, ListenerOptions, TlsOptions};
pub use process::ProcessOptions;
pub use resources::{MemoryOptions, ResourceOptions};
pub use storage::StorageOptions;
pub use tables::{Switch, TableOptions, TableSizeOptions};
pub use values::{LimitSetting, OptionalListen};

/// Settings that are out of range, or do not fit together. The message names their flags.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidOptions(pub(crate) String);

impl From<InvalidOptions> for Failure {
    fn from(invalid: InvalidOptions) -> Self {
        Self::usage(invalid.0)
    }
}
