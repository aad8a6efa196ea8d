//! Notices when an application at `LATEST` has begun, which can be long after the creation of its lease table.
//!
//! The observations are in memory only. After a restart or a failover, an application counts as having begun with its table.

use std::collections::HashMap;

use anabranch_consumers::{Checkpoint, ListedLease};
use anabranch_domain::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct FirstCheckpoints {
    last_listing: Option<Timestamp>,
    /// The tables with a position. The value is the last listing without one, if a worker has then chosen its own start.
    tables: HashMap<String, Option<Timestamp>>,
}

impl FirstCheckpoints {
    /// Takes all leases of all tables.
    pub(crate) fn observe(&mut self, leases: &[ListedLease], now: Timestamp) {
        let before = std::mem::take(&mut self.tables);
        for listed in leases {
            let table = &listed.lease.application;
            let began = match Checkpoint::of(&listed.lease) {
                Checkpoint::NotStarted => continue,
                _ if self.tables.contains_key(table) => continue,
                Checkpoint::Record(_) if !listed.is_reset => self.last_listing,
                _ => None,
            };
            let began = before.get(table).copied().unwrap_or(began);
            self.tables.insert(table.clone(), began);
        }
        self.last_listing = Some(now);
    }

    /// In milliseconds since 1970.
    pub(crate) fn began(&self, table: &str) -> Option<u64> {
        self.tables.get(table).copied()?.map(Timestamp::as_millis)
    }
}
