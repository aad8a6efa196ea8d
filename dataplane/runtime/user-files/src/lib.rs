//! Reads the files that users write: manifests, credentials, settings, encryption keys and PEM files. The module [`tls`] builds the
//! configuration of outgoing connections from the certificate authorities in such files.
//!
//! Invariants: the editor that saved a file does not change its meaning. Size, depth and the expansion of aliases are
//! limited. A file is read whole or rejected, never cut off.

mod limits;
mod plain_words;
mod portable_yaml;
mod position;
mod text;
pub mod tls;
mod units;
mod yaml;
mod yaml_error;

pub use plain_words::in_plain_words;
pub use portable_yaml::{first_ambiguous_line, write_yaml};
pub use position::{NamedPosition, TimeError, parse_time};
pub use text::{read_pem, read_text};
pub use units::{DURATION_UNITS, UnitError, is_ambiguous_size, parse_bytes, parse_duration};
pub use yaml::{Document, Yaml};
pub use yaml_error::YamlError;
