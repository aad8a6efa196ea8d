//! Tests the receives, the backlog and the monitor of `anabranch-queues` together with the state machine, in simulated time.

mod dead_letters;
mod expiry;
mod model;
mod monitoring;
mod prunes;
mod rewinds;
mod unreadable;
mod world;
