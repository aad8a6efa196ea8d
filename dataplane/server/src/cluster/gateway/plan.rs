//! Decides whether a gateway that is cut off from the shard pods leaves the Service.
//!
//! It leaves only in favour of another ready gateway. If the gateways cannot ask each other, each might count on the others.
//! So the first by name waits until the others would have left, and stays if they have.

use std::time::Duration;

use tokio::time::Instant;

/// Time for the other gateways to notice the same fault, fail their readiness probes, and vanish from the endpoints.
const FIRST_GATEWAY_WAIT: Duration = Duration::from_secs(20);

/// The handshakes with each other gateway in a test for packet loss.
pub(super) const HANDSHAKES: usize = 16;

/// Whether most paths to other gateways lose some of their handshakes. A path that loses all is blocked, or its gateway is down.
/// A single path does not show which of its ends is at fault.
pub(super) fn is_own_link_lossy(lost_by_gateway: &[usize]) -> bool {
    let open = lost_by_gateway.iter().filter(|lost| **lost < HANDSHAKES);
    let lossy = open.clone().filter(|lost| **lost > 1).count();
    lossy > 1 && 2 * lossy > open.count()
}

/// What a gateway says about its paths to the shard pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    Reaches,
    CutOff,
    /// It has given no usable answer.
    Unknown,
}

/// Another gateway that Kubernetes lists as ready.
pub(super) struct OtherGateway {
    pub name: String,
    pub answer: Answer,
}

/// The decisions of one period in which the gateway is cut off.
#[derive(Default)]
pub(super) struct Departure {
    /// Since when there has always been a ready gateway that may do better.
    replaceable_since: Option<Instant>,
    has_left: bool,
}

impl Departure {
    /// Whether the gateway is to be out of the Service now.
    pub(super) fn decide(&mut self, own_name: &str, others: &[OtherGateway], now: Instant) -> bool {
        if others.iter().all(|other| other.answer == Answer::CutOff) {
            *self = Self::default();
            return false;
        }
        let waited = now - *self.replaceable_since.get_or_insert(now);
        self.has_left |= others.iter().any(|other| match other.answer {
            Answer::Reaches => true,
            Answer::CutOff => false,
            Answer::Unknown => other.name.as_str() < own_name || waited >= FIRST_GATEWAY_WAIT,
        });
        self.has_left
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{CutOff, Reaches, Unknown};
    use super::*;

    fn other(name: &str, answer: Answer) -> OtherGateway {
        let name = name.to_owned();
        OtherGateway { name, answer }
    }

    #[test]
    fn a_gateway_blames_its_own_link_if_most_paths_lose_some_packets() {
        assert!(is_own_link_lossy(&[8, 7]));
        assert!(is_own_link_lossy(&[0, 8, 7, 9, 2]));
        assert!(is_own_link_lossy(&[HANDSHAKES, HANDSHAKES, 8, 8]));
        assert!(!is_own_link_lossy(&[8]), "either end may be at fault");
        assert!(!is_own_link_lossy(&[HANDSHAKES, 8]));
        assert!(!is_own_link_lossy(&[0, 8]), "another gateway is lossy");
        assert!(!is_own_link_lossy(&[1, 1]));
        assert!(!is_own_link_lossy(&[HANDSHAKES, HANDSHAKES]), "a firewall");
        assert!(!is_own_link_lossy(&[]));
    }

    #[test]
    fn a_gateway_leaves_only_if_another_may_do_better() {
        let leaves = |others: &[_]| Departure::default().decide("b", others, Instant::now());
        assert!(!leaves(&[]));
        assert!(!leaves(&[other("a", CutOff), other("c", CutOff)]));
        assert!(leaves(&[other("a", CutOff), other("c", Reaches)]));
        assert!(leaves(&[other("a", Unknown)]));
    }

    #[test]
    fn the_first_of_gateways_that_cannot_ask_each_other_leaves_last() {
        let start = Instant::now();
        let later = start + FIRST_GATEWAY_WAIT;
        let others = [other("b", Unknown)];
        let mut first = Departure::default();
        assert!(!first.decide("a", &others, start));
        assert!(first.decide("a", &others, later), "the other has stayed");
        assert!(!first.decide("a", &[], later), "the Service is empty");
        assert!(!first.decide("a", &others, later), "both have returned");
    }
}
