//! The sessions that began at this gateway while the sign-outs could not be read.
//!
//! **Invariant:** such a session is valid only while it is listed here. So a sign-out needs no storage, and neither a restart nor
//! another gateway can bring the session back.

use std::collections::BTreeSet;

use anabranch_gateway::SessionId;
use parking_lot::Mutex;

/// A further session ends the one that expires first.
const SESSIONS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct OutageSessions(Mutex<BTreeSet<SessionId>>);

impl OutageSessions {
    pub(crate) fn begin(&self, session: SessionId) {
        let mut sessions = self.0.lock();
        if sessions.len() >= SESSIONS_MAX {
            sessions.pop_first();
        }
        sessions.insert(session);
    }

    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.0.lock().contains(&session)
    }

    /// Returns whether the session was listed.
    pub(crate) fn end(&self, session: SessionId) -> bool {
        self.0.lock().remove(&session)
    }
}
