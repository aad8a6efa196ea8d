//! The flag from which the memory budget of a server follows.

use clap::Args;

use crate::memory_budget::MemoryBudget;
use crate::memory_limit;

#[derive(Debug, Args)]
#[command(next_help_heading = "Resource limits of this process")]
pub(super) struct MemoryArgs {
    /// Memory of this process. Caches, queues and buffers get shares of it, unless their flags have other values than the
    /// defaults [default: the limit of the container, or else 4GiB]
    #[arg(long, value_name = "SIZE", env = "ANABRANCH_MEMORY_LIMIT", value_parser = memory_limit::parse)]
    memory_limit: Option<usize>,
}

impl MemoryArgs {
    pub(super) fn budget(&self) -> MemoryBudget {
        MemoryBudget::new(self.memory_limit.unwrap_or_else(memory_limit::of_container) as u64)
    }
}
