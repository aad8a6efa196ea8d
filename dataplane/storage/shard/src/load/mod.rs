//! Measures the traffic of each shard, for the autoscaler and the console.

mod gaps;
pub(crate) mod histories;
pub(crate) mod recorder;
#[cfg(test)]
mod reports_test;
