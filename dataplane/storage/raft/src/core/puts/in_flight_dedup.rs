//! Deduplicates appends that are in flight: a repeated attempt waits for the result of the first one.

use std::collections::hash_map::Entry;

use anabranch_domain::shard_state::AppendToken;
use rustc_hash::FxHashMap;

use super::event::Ticket;

/// The repeated attempts, by token. Gateways choose the tokens, at random.
#[derive(Debug, Default)]
pub(super) struct InFlightDedup {
    duplicates: FxHashMap<AppendToken, Vec<Ticket>>,
}

impl InFlightDedup {
    /// Registers the first attempt of an append. For a repeated one, returns the list in which it waits.
    pub(super) fn begin(&mut self, token: Option<AppendToken>) -> Option<&mut Vec<Ticket>> {
        match self.duplicates.entry(token?) {
            Entry::Occupied(known) => Some(known.into_mut()),
            Entry::Vacant(new) => {
                new.insert(Vec::new());
                None
            }
        }
    }

    /// The first attempt has its result. Returns the repeated ones.
    pub(super) fn end(&mut self, token: Option<AppendToken>) -> Vec<Ticket> {
        let duplicates = token.and_then(|token| self.duplicates.remove(&token));
        duplicates.unwrap_or_default()
    }
}
