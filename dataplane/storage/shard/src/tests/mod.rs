//! Tests of whole shards and pods.

mod append_many_test;
mod call_lookups_test;
mod creation_test;
mod divergence_test;
mod failover_test;
pub(crate) mod failure_test;
mod feed_test;
mod freshness_test;
mod gateway_reports_test;
pub(crate) mod handle_test;
mod leader_transfer_test;
mod model_test;
mod near_reads_test;
mod progress_test;
mod read_index_test;
mod repair_test;
pub(crate) mod replica_selector_test;
pub(crate) mod replicated_test;
mod rocks_test;
mod room_test;
pub(crate) mod serving_test;
