//! The operations behind `anabranch failover`. `anabranch_pipe_api::failover` has their shapes.
//!
//! * `positions` tells the mirror of another site where the consumers of a stream are.
//! * `standby` stores what a mirror has learnt, and lets the consumers that the other site has taken follow it.
//! * `takeover` takes the consumers of a mirror's source, as `anabranch_pipe_api::failover::rules` decides.

mod gaps;
mod moves;
mod positions;
mod standby;
mod takeover;

pub(super) use self::positions::describe_positions;
pub(super) use self::standby::store_positions;
pub(super) use self::takeover::fail_over;
