//! Records that a target has rejected: stores them as dead letters, lists them, and sends them again.

pub(crate) mod dead_letters;
pub(crate) mod discards;
pub(crate) mod listing;
pub(crate) mod replay;
pub(crate) mod replays;
