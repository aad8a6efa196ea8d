//! Building blocks for command-line programs: arguments, output, units and exit codes.

mod args;
pub mod outcome;
mod output;
mod terminal;
pub mod units;

pub use args::ClientArgs;
pub use outcome::{Failure, Outcome, block_on};
pub use output::{Output, OutputArgs, align_columns, print_json, print_line, print_message};
pub use terminal::Destination;
pub use units::{group_digits, parse_bytes, parse_duration};
