//! Where a column of `spec.mapping` takes its value from.

use std::borrow::Cow;

use anabranch_crds::pipe::{BinaryEncoding, ColumnSource, EpochUnit, Metadata};
use jiff::civil::DateTime;

use super::{FieldPath, time};
use crate::json::Node;
use crate::record::UserRecord;

/// Where a column takes its value from: a field of the document, or the metadata of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Field(FieldPath, Notation),
    Metadata(Metadata),
}

/// How a field writes its values, where the manifest says so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Notation {
    pub unit: Option<EpochUnit>,
    pub encoding: Option<BinaryEncoding>,
    /// Whether the column may lose digits, or the time of day.
    pub rounds: bool,
}

/// A value that is not yet converted to the type of its column.
#[derive(Clone, Debug)]
pub enum Found<'a> {
    Nothing,
    Node(Node<'a>),
    Text(Cow<'a, str>),
    Time(DateTime),
    Data(&'a UserRecord),
}

impl Source {
    pub fn new(column: &str, source: &ColumnSource) -> Self {
        let path = FieldPath::new(source.field.as_deref().unwrap_or(column));
        let notation = Notation {
            unit: source.epoch_unit,
            encoding: source.encoding,
            rounds: source.round,
        };
        let field = Self::Field(path, notation);
        source.metadata.map_or(field, Self::Metadata)
    }

    /// Finds the value in a record. `root` is the parsed document, if the record has one.
    pub fn find<'a>(&self, record: &'a UserRecord, root: Option<Node<'a>>) -> Found<'a> {
        let text = |text: &'a str| Found::Text(text.into());
        let found = match self {
            Self::Field(path, _) => root
                .and_then(|root| path.find(root, &record.parsed))
                .map(Found::Node),
            Self::Metadata(Metadata::PartitionKey) => record.partition_key.as_deref().map(text),
            Self::Metadata(Metadata::SequenceNumber) => Some(text(&record.sequence_number)),
            Self::Metadata(Metadata::SubSequenceNumber) => {
                Some(Found::Text(record.part.to_string().into()))
            }
            Self::Metadata(Metadata::ShardId) => Some(text(&record.shard)),
            Self::Metadata(Metadata::ArrivalTime) => {
                let arrival = record.approximate_arrival_timestamp;
                arrival.and_then(|arrival| time::of_millis(arrival.as_millis()).map(Found::Time))
            }
            Self::Metadata(Metadata::Data) => Some(Found::Data(record)),
        };
        found.unwrap_or(Found::Nothing)
    }

    pub fn notation(&self) -> Notation {
        match self {
            Self::Field(_, notation) => *notation,
            Self::Metadata(_) => Notation::default(),
        }
    }
}
