//! What a single server and a worker both do around the pipe engine: they export its metrics, and clean up after deleted pipes.

mod deleted;
pub(crate) mod metrics;

pub(crate) use deleted::DeletedPipes;
