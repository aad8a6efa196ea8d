//! The faults of links that turmoil lacks. Its partitions refuse new connections at once, and treat all packets alike.
//! These are silent, and depend on the size of a packet or on who opened its connection.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use turmoil::Sim;

use crate::trace;

/// The payload of a full TCP packet on Ethernet.
pub(crate) const PACKET_BYTES: usize = 1_460;

thread_local! {
    static LINKS: RefCell<BTreeMap<Link, State>> = RefCell::default();
}

/// One direction between two hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    pub(crate) from: IpAddr,
    pub(crate) to: IpAddr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkFault {
    DropsAll,
    /// As with a wrong MTU.
    DropsAbove {
        bytes: usize,
    },
    /// Drops the packets of the connections that the sender opens, in both directions, as a firewall does.
    DropsConnections,
    /// Drops the packets of the connections that were opened before a time, as a node does that has lost track of them.
    DropsEstablished {
        before: Duration,
    },
    /// The connections of the link take turns, packet by packet.
    Narrow {
        bytes_per_second: u32,
    },
}

struct State {
    fault: LinkFault,
    /// When a narrow link has sent all packets that it has accepted.
    free_at: Duration,
}

impl Link {
    /// Gives the link between two hosts `fault`, in place of an earlier one.
    pub(crate) fn degrade(sim: &Sim<'_>, from: &str, to: &str, fault: LinkFault) -> Self {
        trace::note(|| format!("fault: the link from {from} to {to}: {fault:?}"));
        let link = Self {
            from: sim.lookup(from),
            to: sim.lookup(to),
        };
        let free_at = Duration::ZERO;
        LINKS.with_borrow_mut(|links| links.insert(link, State { fault, free_at }));
        link
    }

    pub(crate) fn repair(self) {
        LINKS.with_borrow_mut(|links| links.remove(&self));
    }

    pub(crate) fn repair_all() {
        LINKS.with_borrow_mut(BTreeMap::clear);
    }

    pub(crate) fn reversed(self) -> Self {
        Self {
            from: self.to,
            to: self.from,
        }
    }

    pub(crate) fn fault(self) -> Option<LinkFault> {
        LINKS.with_borrow(|links| links.get(&self).map(|state| state.fault))
    }

    /// Sends a packet of `bytes`. Returns the time that it takes beside the latency, or `None` if it is dropped.
    pub(crate) fn carry(self, bytes: usize) -> Option<Duration> {
        let now = trace::now();
        LINKS.with_borrow_mut(|links| {
            let Some(state) = links.get_mut(&self) else {
                return Some(Duration::ZERO);
            };
            match state.fault {
                LinkFault::DropsAll => None,
                LinkFault::DropsAbove { bytes: largest } if bytes > largest => None,
                LinkFault::DropsAbove { .. }
                | LinkFault::DropsConnections
                | LinkFault::DropsEstablished { .. } => Some(Duration::ZERO),
                LinkFault::Narrow { bytes_per_second } => {
                    let takes = Duration::from_secs(bytes as u64) / bytes_per_second;
                    state.free_at = state.free_at.max(now) + takes;
                    Some(state.free_at.saturating_sub(now))
                }
            }
        })
    }
}
