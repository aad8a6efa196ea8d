//! Finds the records that a pipe has discarded, so that a user can list and replay them while the stream has them.
//!
//! The pipe stores their positions as ranges, in the same write as its own position. To users, each discarded user record is a dead
//! letter with the time of its range, and the marks of handled dead letters apply to it.

mod page;
mod recall;
mod upkeep;

pub(crate) use self::page::page;
pub(crate) use self::recall::{Discards, RecordPlace};
pub(crate) use self::upkeep::keep_up;
