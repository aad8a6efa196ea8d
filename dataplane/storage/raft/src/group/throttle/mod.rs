//! Limits how fast lagging followers are sent old entries.

pub(crate) mod budget;
mod follower;

pub use budget::FollowerThrottle;
