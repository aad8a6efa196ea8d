//! Notices leases whose workers have stopped. A killed worker leaves its name in its leases.
//!
//! The observed renewals are in memory only. After a restart or a failover, each lease counts as just renewed.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_consumers::ListedLease;
use anabranch_domain::Timestamp;

/// The KCL renews a lease three times in its `failoverTimeMillis`, which is 10 s by default.
pub(crate) const STOPPED_AFTER: Duration = Duration::from_mins(1);

/// The last renewal of each lease with an owner.
#[derive(Debug, Default)]
pub(crate) struct Renewals(HashMap<LeaseId, Renewal>);

#[derive(Debug, PartialEq, Eq, Hash)]
struct LeaseId {
    table: String,
    key: String,
}

#[derive(Debug)]
struct Renewal {
    /// The member `renewal` of the lease.
    value: String,
    first_seen: Timestamp,
}

impl Renewals {
    /// Takes all leases of all tables, and removes the owners that no longer renew them.
    pub(crate) fn remove_stopped_owners(&mut self, leases: &mut [ListedLease], now: Timestamp) {
        let mut before = std::mem::take(&mut self.0);
        let leases = leases.iter_mut().map(|listed| &mut listed.lease);
        for lease in leases.filter(|it| it.owner.is_some()) {
            let id = LeaseId {
                table: lease.application.clone(),
                key: lease.key.clone(),
            };
            let renewal = match before.remove(&id) {
                Some(known) if known.value == lease.renewal => known,
                _ => Renewal {
                    value: lease.renewal.clone(),
                    first_seen: now,
                },
            };
            if now.saturating_since(renewal.first_seen) >= STOPPED_AFTER {
                lease.owner = None;
            }
            self.0.insert(id, renewal);
        }
    }
}
