//! The limits on the connections, requests and memory of one process. A request beyond a limit waits or gets an AWS error.

use std::sync::LazyLock;
use std::time::Duration;

use anabranch_client::command::parse_duration;
use anabranch_net::ClientTimeouts;
use anabranch_pipes::memory_limit;
use clap::Args;

use super::values::parse_size;
use crate::memory_budget::MemoryBudget;

#[derive(Debug, Args)]
#[command(next_help_heading = "Resource limits of this process")]
pub struct ResourceOptions {
    /// Maximum number of open connections; further ones wait in the system's backlog
    #[arg(
        long,
        value_name = "COUNT",
        env = "ANABRANCH_MAX_CONNECTIONS",
        default_value_t = 16_384
    )]
    pub max_connections: usize,

    /// Maximum memory for request bodies; further requests wait until others finish, and puts beyond twice as much are throttled
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_MAX_INFLIGHT_BYTES", default_value = "256MiB", value_parser = parse_size)]
    pub max_inflight_bytes: u64,

    /// Maximum number of open SubscribeToShard streams
    #[arg(
        long,
        value_name = "COUNT",
        env = "ANABRANCH_MAX_SUBSCRIPTIONS",
        default_value_t = 10_000
    )]
    pub max_subscriptions: usize,

    /// Timeout for receiving the headers of a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_REQUEST_HEAD_TIMEOUT", default_value = "10s", value_parser = parse_duration)]
    pub request_head_timeout: Duration,

    /// Timeout for receiving the next 16 KiB of the body of a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_REQUEST_BODY_TIMEOUT", default_value = "60s", value_parser = parse_duration)]
    pub request_body_timeout: Duration,

    /// Close a connection after this time without a request
    #[arg(long, value_name = "TIME", env = "ANABRANCH_IDLE_TIMEOUT", default_value = "10m", value_parser = parse_duration)]
    pub idle_timeout: Duration,
}

impl ResourceOptions {
    pub(crate) fn client_timeouts(&self) -> ClientTimeouts {
        ClientTimeouts {
            request_head_max: self.request_head_timeout,
            idle_max: self.idle_timeout,
        }
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Resource limits of this process")]
pub struct MemoryOptions {
    /// Memory of this process. Caches, queues and buffers get shares of it, unless their flags have other values than the
    /// defaults [default: the limit of the container or the systemd unit, or else up to 4GiB]
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_MEMORY_LIMIT", value_parser = memory_limit::parse)]
    pub memory_limit: Option<usize>,
}

impl MemoryOptions {
    pub(crate) fn budget(&self) -> MemoryBudget {
        /// Is read once, so that all components get shares of the same limit.
        static CONTAINER_LIMIT: LazyLock<usize> = LazyLock::new(memory_limit::of_container);

        let limit = self.memory_limit.unwrap_or_else(|| *CONTAINER_LIMIT);
        MemoryBudget::new(limit as u64)
    }
}
