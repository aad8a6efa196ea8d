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

/// Like [`build`], for a process that handles large requests. It also tunes the allocator.
pub(crate) fn for_server(worker_threads: Option<usize>) -> std::io::Result<Runtime> {
    keep_freed_memory();
    build(worker_threads)
}

/// Like [`for_server`], for a gateway or a shard pod. The default is one thread per two CPUs, because each message needs little
/// work, and more threads would cost more in wake-ups than they gain (`docs/internals/adr/0013-threads-and-memory.md`).
pub(crate) fn for_pod(worker_threads: Option<usize>) -> std::io::Result<Runtime> {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    for_server(worker_threads.or(Some((processors / 2).max(1))))
}

/// Lets the allocator use the memory of large requests and responses again. The system clears new memory page by page, which
/// takes longer than writing a response into it.
///
/// glibc returns less memory after it has freed a large block. Source: `mallopt(3)`, `M_MMAP_THRESHOLD`.
fn keep_freed_memory() {
    /// glibc ignores blocks of more than 32 MiB.
    const BLOCK_BYTES: usize = 31 << 20;
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}
