//! What exists once in a process, for all of its shards.

pub(crate) mod background;
pub(crate) mod budget;
pub(crate) mod disk_turns;
pub(crate) mod elections;
pub(crate) mod registry;
pub(crate) mod shared;
pub(crate) mod token_expiry;
