//! Gives a deadline to a read that blocks, such as that of a pipe.

use std::sync::mpsc;
use std::time::Instant;

/// Runs `work` in a thread. Returns `None` at the deadline, and leaves the thread, which does not keep the process from ending.
pub(crate) fn until<T: Send + 'static>(
    deadline: Instant,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(work()));
    let left = deadline.saturating_duration_since(Instant::now());
    receiver.recv_timeout(left).ok()
}
