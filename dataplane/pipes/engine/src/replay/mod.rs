//! Lists the records that a pipe has not delivered, and sends them again.

pub(crate) mod discards;
pub(crate) mod listing;
pub(crate) mod orders;
