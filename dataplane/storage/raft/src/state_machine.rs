//! The Raft state machine of a shard: applies committed entries to a state of a few integers.
//!
//! A snapshot contains these integers at the *start* of the trimmed log, not at its end. The log is the data, so a
//! replica that installs a snapshot still receives every record after it as log entries.

use anabranch_domain::ShardCommand;
use anabranch_domain::shard_state::Applied;
use anabranch_store::LogError;
use anabranch_store::entry::{Activate, Close, Entry, EntryKind, tokens};

use crate::membership::StoredMembership;
use crate::membership::encoding::membership_in;
use crate::{Journal, recovery};

pub(crate) struct AppliedEntry {
    pub applied: Applied,
    /// Whether a snapshot must be written, because a start could not derive the state from the header of a later entry.
    pub needs_snapshot: bool,
}

/// Applies entry `index`, which is in memory.
pub(crate) fn apply(journal: &Journal, index: u64) -> Result<AppliedEntry, LogError> {
    let applied = journal.with_mut(|state| {
        let entry = state
            .in_tail(index)
            .ok_or_else(|| recovery::missing(journal.shard(), index))?;
        let envelope = *entry.envelope();
        let command = command(entry)?;
        if let Some(members) = membership_in(entry).transpose()? {
            let position = Some(envelope.position);
            state.membership = StoredMembership { position, members };
        }
        if let Some(committed) = &mut state.committed {
            *committed = envelope.position.max(*committed);
        }
        let needs_snapshot = match envelope.kind {
            EntryKind::Membership => true,
            // Headers do not contain the children. With peers, other entries may follow the close.
            EntryKind::Close => state.committed.is_some(),
            EntryKind::Append | EntryKind::Activate | EntryKind::Blank => false,
        };
        let timed = Some(&envelope).filter(|_| !matches!(command, ShardCommand::Blank));
        Ok(AppliedEntry {
            applied: state.apply(envelope.position, timed, &command),
            needs_snapshot,
        })
    });
    applied.ok_or(LogError::Reloading)?
}

fn command(entry: &Entry) -> Result<ShardCommand, LogError> {
    let envelope = entry.envelope();
    Ok(match envelope.kind {
        EntryKind::Append => {
            let tokens = tokens(entry)?;
            ShardCommand::Append {
                first_ordinal: envelope.first_ordinal,
                arrival: envelope.time,
                record_count: envelope.record_count,
                runs: tokens.clone().runs().collect(),
                tokens: tokens.collect(),
            }
        }
        EntryKind::Close => {
            let Close { epoch, children } = Close::decode(entry)?;
            ShardCommand::Close { epoch, children }
        }
        EntryKind::Activate => {
            let Activate { epoch } = Activate::decode(entry)?;
            ShardCommand::Activate { epoch }
        }
        EntryKind::Blank | EntryKind::Membership => ShardCommand::Blank,
    })
}
