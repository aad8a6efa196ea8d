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
mod rewind;

pub(crate) use self::content::has_other_content;
pub(crate) use self::majority::is_outvoted;
pub(crate) use self::rewind::repair;
