//! The operations behind `anabranch failover`. `anabranch_pipe_api::failover` has their shapes.
//!
//! * `originals` finds the records of this site that no consumer of the other one has had.
//! * `positions` tells the mirror of another site where the consumers of a stream are.
//! * `standby` stores what a mirror has learnt, and lets the consumers that the other site has taken follow it.
//! * `takeover` takes the consumers of a mirror's source, as `anabranch_pipe_api::failover::rules` decides.

mod gaps;
mod moves;
mod originals;
mod positions;
mod standby;
mod takeover;

pub(super) use self::originals::find_original;
pub(super) use self::positions::describe_positions;
pub(super) use self::standby::store_positions;
pub(super) use self::takeover::fail_over;
