//! Detects and repairs divergence: a replica's committed entries differ from those of its leader.
//!
//! Raft rules this out only while no disk forgets a write. With asynchronous durability, a majority can lose committed entries in
//! a power loss, and a volume that is rolled back to a snapshot forgets entries and votes. The others then elect a leader that
//! lacks these entries, and it gives their indexes to new ones.
//!
//! **Invariants.** A replica that knows of such a difference confirms nothing from there on, and serves no reads. It deletes
//! records only if the stream allows their loss in a power loss, and one explains the difference. It may have the only copy.

mod content;
mod majority;
mod refusal;
mod rewind;
mod stored;

pub(crate) use self::content::has_other_content;
pub(crate) use self::majority::is_outvoted;
pub(crate) use self::refusal::Refusal;
pub(crate) use self::rewind::repair;

/// What a replica knows about the difference between its log and its leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    /// The entry at this index was written by another leader or in another term. Earlier entries may differ too.
    At(u64),
    /// An entry has the same position and other content, because its leader has forgotten it and led under the same vote again.
    /// Positions then prove nothing about this log.
    InContent,
}

/// How a leader's request contradicts the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Difference {
    /// As `From`, and the leader of the last shared entry has written all committed entries after it. A power loss causes no
    /// other difference, because the first entry of a leader is committed only when a majority has synced it.
    LostTail(u64),
    /// The logs are equal before this index, and differ at it.
    From(u64),
    /// The first difference is unknown: it is trimmed, or [in content](Divergence::InContent).
    Anywhere,
}
