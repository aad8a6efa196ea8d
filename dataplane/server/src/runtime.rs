//! Builds the Tokio runtime of a process.

use std::num::NonZero;
use std::thread;

use tokio::runtime::{Builder, Runtime};

/// A runtime with one thread per CPU, or with `worker_threads`.
pub fn build(worker_threads: Option<usize>) -> std::io::Result<Runtime> {
    match worker_threads {
        // This scheduler runs all ready tasks before those that they wake, so more appends and messages share a write.
        Some(0 | 1) => Builder::new_current_thread().enable_all().build(),
        Some(threads) => Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build(),
        None => Builder::new_multi_thread().enable_all().build(),
    }
}

/// Like [`build`], for a gateway or a shard pod. The default is one thread per two CPUs, because each message needs little
/// work, and more threads would cost more in wake-ups than they gain (`docs/internals/adr/0013-threads-and-memory.md`).
pub(crate) fn for_pod(worker_threads: Option<usize>) -> std::io::Result<Runtime> {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    build(worker_threads.or(Some((processors / 2).max(1))))
}
