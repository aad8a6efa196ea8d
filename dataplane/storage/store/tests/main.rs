//! All integration tests of the stored formats, in one binary.

mod entry;
mod golden;
mod golden_file;
