//! The targets that write files: Amazon S3 and stores with its API, and the tables that are made of such files.
//!
//! **Invariant:** a target takes the files of a name once. The engine stores the name before it sends them, and after a crash
//! sends the same records under the same name.

mod arrays;
mod bucket;
mod earlier;
mod encoding;
#[cfg(test)]
mod files_test;
mod iceberg;
mod iceberg_commit;
mod iceberg_creation;
mod iceberg_files;
mod iceberg_metrics;
mod iceberg_partitions;
mod iceberg_storage;
mod inference;
mod json_schema;
mod naming;
mod parquet_columns;
mod parquet_file;
mod partition;
mod prepared;
mod redshift;
mod rows;
mod s3;
mod schema_columns;

use std::time::Duration;

use anabranch_pipes_records::{Capabilities, Confirmation};
use tokio::sync::{Semaphore, SemaphorePermit};

pub use self::iceberg::IcebergTable;
pub use self::redshift::RedshiftTable;
pub use self::s3::S3Files;

const CAPABILITIES: Capabilities = Capabilities {
    confirmation: Confirmation::Files,
    // This is enough for 512 MiB in thousands of folders. Each request has a shorter deadline of its own.
    timeout: Duration::from_hours(1),
    ..Capabilities::DEFAULT
};

/// How many files are encoded and sent at the same time. A Parquet writer takes about 70 kB for each of `width` columns.
fn concurrency(width: usize) -> usize {
    (400 / width.max(1)).clamp(1, 4)
}

/// Limits how many files the pipes of a process encode at the same time, because an encoder needs several times the memory of its
/// records. Drop the permit before the upload, which may hang.
async fn encoding_permit() -> SemaphorePermit<'static> {
    static PERMITS: Semaphore = Semaphore::const_new(2);
    PERMITS.acquire().await.expect("it is never closed")
}
