//! The invariants, one in each file. They know only what clients observed, what disks store and what replicas log.

mod acked_is_durable;
mod calls_succeed;
mod iterators_go_on;
mod leaders_stay;
mod leaderships_grow;
mod leases_are_exclusive;
mod linearizable;
mod logs_agree;
mod one_owner;
mod order_per_key;
mod ordinals_without_gaps;
mod queue_delivers_until_acknowledged;
mod ranges_tile;
mod replicas_agree;
mod replicas_check_themselves;
mod tips_are_current;

pub(crate) use calls_succeed::{Call, CallsSucceed};
pub(crate) use leaders_stay::LeadersStay;
pub(crate) use leaderships_grow::LeadershipsGrow;
pub(crate) use logs_agree::LogsAgree;
pub(crate) use ranges_tile::ranges_tile;
pub(crate) use replicas_agree::replicas_agree;
pub(crate) use replicas_check_themselves::replicas_check_themselves;

use crate::history::{Audit, History};
use crate::trace;

/// Checks all invariants that need the complete history.
pub(crate) fn check(history: &History, audit: &Audit, has_queue: bool) {
    if history.lost_before > 0 {
        // Consumers may have read records that are lost, and producers have got their ordinals.
        report("acked is durable", &acked_is_durable::check(history, audit));
        return report(
            "ordinals without gaps",
            &ordinals_without_gaps::check(history, audit),
        );
    }
    let of_queue = has_queue.then(|| queue_delivers_until_acknowledged::check(history, audit));
    let all = [
        ("acked is durable", acked_is_durable::check(history, audit)),
        (
            "ordinals without gaps",
            ordinals_without_gaps::check(history, audit),
        ),
        ("order per key", order_per_key::check(history, audit)),
        ("iterators go on", iterators_go_on::check(history, audit)),
        ("one owner", one_owner::check(history, audit)),
        ("linearizable", linearizable::check(history)),
        ("tips are current", tips_are_current::check(history)),
        ("leases are exclusive", leases_are_exclusive::check(history)),
        (
            "queue delivers until acknowledged",
            of_queue.unwrap_or_default(),
        ),
    ];
    for (invariant, violations) in all {
        report(invariant, &violations);
    }
}

fn report(invariant: &str, violations: &[String]) {
    for what in violations.iter().take(5) {
        trace::violated(invariant, what);
    }
}
