//! Notices leases whose workers have stopped. A killed worker leaves its name in them.
//!
//! What it has seen is in memory only. After a restart or a failover, each lease counts as just renewed.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_consumers::Lease;
use anabranch_domain::Timestamp;

/// The KCL renews a lease three times in its `failoverTimeMillis`, which is 10 s by default.
pub(crate) const STOPPED_AFTER: Duration = Duration::from_mins(1);

/// The renewal of each lease by table and key, and when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct Renewals(HashMap<(String, String), (String, Timestamp)>);

impl Renewals {
    /// Takes all leases of all tables, and removes the owners that no longer renew them.
    pub(crate) fn remove_stopped_owners(&mut self, leases: &mut [Lease], now: Timestamp) {
        let mut before = std::mem::take(&mut self.0);
        for lease in leases.iter_mut().filter(|it| it.owner.is_some()) {
            let key = (lease.application.clone(), lease.key.clone());
            let seen = before.remove(&key).filter(|(it, _)| *it == lease.renewal);
            let seen = seen.unwrap_or_else(|| (lease.renewal.clone(), now));
            if now.saturating_since(seen.1) >= STOPPED_AFTER {
                lease.owner = None;
            }
            self.0.insert(key, seen);
        }
    }
}
