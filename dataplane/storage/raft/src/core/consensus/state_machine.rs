//! The Raft state machine of a shard: applies committed entries to a state of a few integers.
//!
//! A snapshot contains these integers at the *start* of the trimmed log, not at its end. The log is the data, so a
//! replica that installs a snapshot still receives every record after it as log entries.

use anabranch_domain::retention::arrival_after;
use anabranch_domain::shard_state::Applied;
use anabranch_domain::{ShardCommand, ShardState};
use anabranch_store::LogError;
use anabranch_store::entry::{Activate, Close, Entry, EntryKind, borrowed_tokens};

use crate::core::log_state::LogState;
use crate::values::members::StoredMembership;
use crate::values::membership_encoding::membership_in;

pub(super) struct AppliedEntry {
    pub applied: Applied,
    /// Whether a snapshot must be written, because a start could not derive the state from the header of a later entry.
    pub needs_snapshot: bool,
}

/// Applies entry `index`, which is in memory.
pub(super) fn apply(state: &mut LogState, index: u64) -> Result<AppliedEntry, LogError> {
    let missing = LogError::BrokenInvariant("an entry stays in memory until it is applied");
    let (entry, shard) = state.in_tail_with_shard(index).ok_or(missing)?;
    let kind = entry.envelope().kind;
    let position = entry.envelope().position;
    let applied = apply_to_shard(shard, entry)?;
    if let Some(members) = membership_in(entry).transpose()? {
        let position = Some(position);
        state.membership = StoredMembership { position, members };
    }
    if let Some(committed) = &mut state.committed {
        *committed = position.max(*committed);
    }
    state.applied = Some(position);
    let needs_snapshot = match kind {
        EntryKind::Membership => true,
        // Headers do not contain the children. With peers, other entries may follow the close.
        EntryKind::Close => state.committed.is_some(),
        EntryKind::Append | EntryKind::Activate | EntryKind::Blank => false,
    };
    Ok(AppliedEntry {
        applied,
        needs_snapshot,
    })
}

fn apply_to_shard(shard: &mut ShardState, entry: &Entry) -> Result<Applied, LogError> {
    let envelope = entry.envelope();
    let applied = match envelope.kind {
        EntryKind::Append => {
            let tokens = borrowed_tokens(entry)?;
            let runs = tokens.clone().runs();
            let count = envelope.record_count;
            shard.append(envelope.first_ordinal, envelope.time, count, tokens, runs)
        }
        EntryKind::Close => {
            let Close { epoch, children } = Close::decode(entry)?;
            shard.apply(&ShardCommand::Close { epoch, children })
        }
        EntryKind::Activate => {
            let Activate { epoch } = Activate::decode(entry)?;
            shard.apply(&ShardCommand::Activate { epoch })
        }
        EntryKind::Blank | EntryKind::Membership => return Ok(shard.apply(&ShardCommand::Blank)),
    };
    // Entries without records advance the time too: after a restart, it is read from the header of the last entry.
    shard.last_arrival = arrival_after(shard.last_arrival, envelope.time);
    Ok(applied)
}
