//! Shared by all processes of Anabranch: clock, randomness, logging, admin endpoint, admission under overload,
//! supervised tasks, and a cache that survives restarts.
//!
//! Knows nothing of streams.

mod admin;
mod admission;
mod clock;
mod entropy;
mod latency_buckets;
pub mod logging;
mod memory_pool;
mod outage_log;
mod scrape_thread;
mod state_cache;
mod stop_signal;
mod tasks;

pub use admin::{Admin, AdminPages};
pub use admission::{Admission, Overload};
pub use clock::{Clock, ClockDoubt, ClockHistory, ClockRules, GuardedClock, SystemClock};
pub use entropy::{Entropy, SystemEntropy};
pub use latency_buckets::LATENCY_BUCKETS_SECONDS;
pub use logging::{LogFormat, LogOptions};
pub use memory_pool::{Holder, MemoryPool, Reservation, Shortage};
pub use state_cache::StateCache;
pub use stop_signal::stop_signal;
pub use tasks::{TaskFailure, Tasks, abort_on_panic, run_main};
