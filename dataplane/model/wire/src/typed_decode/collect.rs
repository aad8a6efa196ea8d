//! Collects the members of a structure and the entries of a map in wire order.
//!
//! A duplicate key keeps its first position and takes its last value, as in JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::WireValue;
use crate::schema::Structure;

/// Members in the slots of their table.
pub(super) struct Members<'a> {
    pub(super) table: &'static Structure,
    slots: Vec<WireValue<'a>>,
}

impl<'a> Members<'a> {
    pub(super) fn new(table: &'static Structure) -> Self {
        let mut slots = Vec::with_capacity(table.members.len());
        slots.resize_with(table.members.len(), || WireValue::Absent);
        Members { table, slots }
    }

    pub(super) fn set(&mut self, position: usize, value: WireValue<'a>) {
        self.slots[position] = value;
    }

    pub(super) fn into_value(self) -> WireValue<'a> {
        WireValue::Structure(self.slots)
    }
}

/// Entries in wire order.
#[derive(Default)]
pub(super) struct Entries<'a> {
    entries: Vec<(Cow<'a, str>, WireValue<'a>)>,
    positions: BTreeMap<Cow<'a, str>, usize>,
}

impl<'a> Entries<'a> {
    pub(super) fn insert(&mut self, key: Cow<'a, str>, value: WireValue<'a>) {
        if let Some(&position) = self.positions.get(&key) {
            let (_, stored) = &mut self.entries[position];
            *stored = value;
        } else {
            self.positions.insert(key.clone(), self.entries.len());
            self.entries.push((key, value));
        }
    }

    pub(super) fn into_value(self) -> WireValue<'a> {
        WireValue::Map(self.entries)
    }
}
