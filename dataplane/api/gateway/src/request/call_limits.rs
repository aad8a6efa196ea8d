//! The AWS rate limits of control-plane calls.
//!
//! Off by default, because test suites often create and describe streams faster than AWS allows.

use anabranch_domain::throttle::{CallThrottle, RetryAfter};
use anabranch_domain::{StreamName, Timestamp};
use anabranch_wire::Action;
use parking_lot::Mutex;

/// The token buckets of all calls, or `None` if calls are not limited.
#[derive(Debug)]
pub struct CallRates(Option<Mutex<CallThrottle>>);

impl CallRates {
    /// Enforces the AWS rate limits.
    pub fn enforced() -> Self {
        Self(Some(Mutex::default()))
    }

    /// Enforces no rate limits.
    pub const fn unlimited() -> Self {
        Self(None)
    }

    /// Whether there are rate limits. If not, the gateway need not find the stream of a call.
    pub const fn are_enforced(&self) -> bool {
        self.0.is_some()
    }

    /// Takes a token for one call of `action`, on `stream` or on the account.
    pub fn admit(
        &self,
        action: Action,
        stream: Option<&StreamName>,
        now: Timestamp,
    ) -> Result<(), RetryAfter> {
        let Some(limiters) = &self.0 else {
            return Ok(());
        };
        let mut limiters = limiters.lock();
        limiters.admit(action.name(), stream, now)
    }
}
