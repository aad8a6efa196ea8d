//! Measures the lag of each consumer: from the leases that the Kinesis Client Library keeps in its table, and from the positions
//! of enhanced fan-out consumers, which the gateways store in the same form.
//!
//! ```text
//! leases ─► application (stream, position in each shard) ─► leaders of the shards ─► ConsumerLag ─► metrics
//! ```
//!
//! **Definitions:** the lag in records is the number of records after the last checkpoint that have not expired. The lag
//! in seconds is the age of the oldest of them, and 0 if there is none. So a consumer of an idle stream is not behind.
//!
//! A lag that cannot be measured is unknown, never 0.
//!
//! **Invariant:** a measurement only reads. What it reports is the same in every process.

mod aggregates;
mod application;
mod cache;
mod dead_letters;
mod ended_positions;
mod lag;
mod lease;
mod metrics;
mod mirror;
mod missed;
mod monitor;
mod positions;
mod roles;
mod site_metrics;

pub use anabranch_wire::lease::Lease;
pub use application::{Application, Kind, applications};
pub use cache::LagCache;
pub use dead_letters::{Retention, WaitingLetters};
pub use lag::{ConsumerLag, Lag, ShardLag, known_lags, measure, select_stream};
pub use lease::{
    Checkpoint, LIST_LEASES, LeaseKey, ListedLease, RESET_ATTRIBUTE, STORE_POSITIONS,
    STREAM_ATTRIBUTE, leases,
};
pub use metrics::ConsumerMetrics;
pub use mirror::MirrorLag;
pub use missed::missed_records;
pub use monitor::ConsumerMonitor;
pub use positions::{PositionCache, SiteConsumers};
pub use roles::{POSITIONS_AGE_MAX_MILLIS, Roles, SiteRole};
