//! JSON that is parsed once and keeps its text, so numbers and strings stay exactly as they were written.
//!
//! `serde_json::Value` rounds numbers to doubles, allocates for each value, and fails at 128 levels.
//! Pipes and searches select such JSON with a [`Filter`].

mod filter;
#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
mod json_test;
mod node;
mod number;
mod parser;

pub use filter::{Filter, FilterVerdict, InvalidPattern, lower_case};
pub use node::{Kind, Node, write_string};
pub use number::Number;
pub use parser::{Document, JsonError, Tape};
