//! What a target does with each field of a changed row.

use std::collections::HashMap;

use anabranch_crds::pipe::Metadata;

use crate::mapping::path::plain_letters;
use crate::mapping::{Notation, Source};

/// The kind of column that takes a field. For an array, it is that of the elements.
///
/// If a field fills several columns, the greatest kind decides how it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FieldUse {
    Text,
    /// Any type that is not named here.
    Other,
    Hstore,
    /// A part of a JSON document, which has no types.
    Document,
    Number,
    Date,
    TimeOfDay,
    Timestamp,
    Interval,
    Binary,
}

/// How one field is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) usage: FieldUse,
    pub(super) notation: Notation,
    /// Whether JSON in a string stays there unless it is an object or a list.
    pub(super) keeps_json_scalars: bool,
}

/// The fields that a target takes.
#[derive(Debug, Default)]
pub struct FieldUses {
    /// The names are in lower case.
    by_name: HashMap<String, Reading>,
    takes_whole_row: bool,
    takes_partition_key: bool,
}

impl FieldUses {
    /// For a target that stores the row as one document.
    pub fn whole_row() -> Self {
        Self {
            takes_whole_row: true,
            ..Self::default()
        }
    }

    /// Adds a column that takes its value from `source`.
    pub fn add(&mut self, source: &Source, usage: FieldUse) {
        let Source::Field(path, notation) = source else {
            self.takes_whole_row |= *source == Source::Metadata(Metadata::Data);
            self.takes_partition_key |= *source == Source::Metadata(Metadata::PartitionKey);
            return;
        };
        let name = path.to_string().to_lowercase();
        for (end, _) in name.match_indices('.') {
            self.insert(&name[..end], Reading::in_document());
        }
        let notation = *notation;
        self.insert(
            &name,
            Reading {
                usage,
                notation,
                keeps_json_scalars: false,
            },
        );
    }

    fn insert(&mut self, name: &str, reading: Reading) {
        let known = self.by_name.entry(name.to_owned()).or_insert(reading);
        if reading.usage > known.usage {
            *known = reading;
        }
    }

    /// Whether the field is read as a part of a document, so JSON in a string is parsed. Ask after the last `add`.
    pub fn is_in_document(&self, field: &str) -> bool {
        self.of(field)
            .is_some_and(|reading| reading.usage == FieldUse::Document)
    }

    /// Leaves a JSON scalar of the field in its string, because no path leads into one. Call it after the last `add`.
    pub fn keep_json_scalars(&mut self, field: &str) {
        if let Some(reading) = self.by_name.get_mut(&field.to_lowercase()) {
            reading.keeps_json_scalars = true;
        }
    }

    pub(super) fn takes_whole_row(&self) -> bool {
        self.takes_whole_row
    }

    pub(super) fn takes_partition_key(&self) -> bool {
        self.takes_partition_key
    }

    /// `None` if the target does not take the field.
    pub(super) fn of(&self, field: &str) -> Option<Reading> {
        let similar = || {
            let mut all = self.by_name.iter();
            let found = all.find(|(name, _)| plain_letters(name).eq(plain_letters(field)));
            found.map(|(_, reading)| reading)
        };
        let reading = self
            .by_name
            .get(&field.to_lowercase())
            .or_else(similar)
            .copied();
        reading.or_else(|| self.takes_whole_row.then(Reading::in_document))
    }
}

impl Reading {
    fn in_document() -> Self {
        Self {
            usage: FieldUse::Document,
            notation: Notation::default(),
            keeps_json_scalars: false,
        }
    }
}
