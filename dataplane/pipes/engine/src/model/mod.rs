//! Types and decisions, without input or output.

pub(crate) mod assignment;
pub(crate) mod health;
pub(crate) mod intake;
pub(crate) mod letter_clock;
pub(crate) mod part_limit;
pub(crate) mod retry;
pub(crate) mod spread;
pub(crate) mod witnesses;
