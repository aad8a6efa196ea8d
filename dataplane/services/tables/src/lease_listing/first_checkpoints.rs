//! Notices when an application at `LATEST` has begun, which can be long after the creation of its lease table.
//!
//! The observations are stored, because a failover relies on them after a restart too.

use std::collections::BTreeMap;

use anabranch_consumers::{Checkpoint, ListedLease};
use anabranch_domain::Timestamp;
use anabranch_state::{Change, Values};
use serde_json::json;

use crate::stored_keys;

/// The tables with a position. The value is about when a worker has chosen its own start, in milliseconds since 1970.
type Starts = BTreeMap<String, Option<u64>>;

#[derive(Debug, Default)]
pub(crate) struct FirstCheckpoints {
    last_listing: Option<Timestamp>,
    starts: Starts,
}

impl FirstCheckpoints {
    /// Takes all leases of all tables. Returns the change to store, if it has learnt anything.
    pub(crate) fn observe(
        &mut self,
        leases: &[ListedLease],
        values: &Values,
        now: Timestamp,
    ) -> Option<Change> {
        let key = stored_keys::first_checkpoints();
        let stored: Option<Starts> =
            (values.get(&key)).and_then(|it| serde_json::from_slice(it).ok());
        // A start that no listing of this leader precedes counts as now, which can only make a failover repeat records. Without the
        // stored value, no listing has ever seen a table wait.
        let last_listing = self.last_listing.replace(now);
        let new_start = stored
            .as_ref()
            .map(|_| last_listing.unwrap_or(now).as_millis());
        self.starts.clear();
        for listed in leases {
            let table = &listed.lease.application;
            let start = match Checkpoint::of(&listed.lease) {
                Checkpoint::NotStarted => continue,
                _ if self.starts.contains_key(table) => continue,
                Checkpoint::Record(_) if !listed.is_reset => new_start,
                _ => None,
            };
            let known = stored.as_ref().and_then(|stored| stored.get(table));
            self.starts
                .insert(table.clone(), known.copied().unwrap_or(start));
        }
        let has_tables = stored_keys::with_prefix(values, stored_keys::definition(""))
            .next()
            .is_some();
        let is_new = stored.map_or(has_tables, |stored| stored != self.starts);
        is_new.then(|| Change {
            key,
            value: Some(json!(self.starts).to_string().into()),
        })
    }

    /// In milliseconds since 1970.
    pub(crate) fn began(&self, table: &str) -> Option<u64> {
        self.starts.get(table).copied()?
    }
}
