//! The requests, responses and stored entries that the workers of pipes share with the server and the command line.
//!
//! AWS has none of these operations. Like `anabranch-wire`, this crate knows no disk, socket or clock.

pub mod check_record;
pub mod dead_letters;
pub mod failover;
pub mod failure_record;
pub mod pipe_limits;
pub mod pipe_state;
pub mod purge;
