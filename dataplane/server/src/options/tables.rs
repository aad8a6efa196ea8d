//! The settings of the DynamoDB API. Gateways decide whether to offer it, and the processes that store tables limit their size.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};

use super::values::parse_size;

#[derive(Debug, Args)]
#[command(next_help_heading = "DynamoDB tables")]
pub struct TableOptions {
    /// Whether the server also answers the DynamoDB API, for the leases of the Kinesis Client Library
    #[arg(long, value_name = "on|off", env = "ANABRANCH_TABLES", default_value = "on", value_parser = PossibleValuesParser::new(["on", "off"]).map(|text| Switch::of(&text)), hide_possible_values = true)]
    pub tables: Switch,
}

/// The value of a flag that is `on` or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Switch {
    On,
    Off,
}

impl Switch {
    fn of(text: &str) -> Self {
        if text == "on" { Self::On } else { Self::Off }
    }
}

impl TableOptions {
    pub(crate) fn are_on(&self) -> bool {
        self.tables == Switch::On
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "DynamoDB tables")]
pub struct TableSizeOptions {
    /// Size limit of a DynamoDB table. Tables are for leases and other small state, and are kept in memory
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_TABLE_SIZE_MAX", default_value = "64MiB", value_parser = parse_size)]
    pub table_size_max: u64,
}
