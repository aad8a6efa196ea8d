//! Measures the disk without a server: synced writes, and throughput of sequential reads and writes.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, align_columns, parse_bytes, parse_duration, print_json,
    print_line,
};
use clap::Args;
use serde_json::{Value, json};

use crate::histogram::Histogram;
use crate::payload::Payload;
use crate::report::milliseconds;

/// Bytes per sequential read or write.
const CHUNK_BYTES: u64 = 1 << 20;

/// Sizes of the synced writes: a small commit, and a `PutRecords` call with 500 records of 1 KiB.
const SYNCED_BYTES: [u64; 2] = [4 << 10, 512 << 10];

/// Bytes after which synced writes start again at the beginning of the file.
const FILE_BYTES: u64 = 64 << 20;

/// Measure the disk: synced writes of 4 KiB and 512 KiB, to new blocks and to existing ones, sequential writes and reads
#[derive(Debug, Args)]
pub(crate) struct DiskArgs {
    /// Directory for a temporary file on the disk to measure
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,

    /// Duration of each measurement of synced writes
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
    duration: Duration,

    /// Bytes to write and read sequentially
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = parse_bytes)]
    size: u64,

    #[command(flatten)]
    output: OutputArgs,
}

/// Where synced writes go.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Blocks {
    /// Each write extends the file, so the file system must also sync its metadata.
    New,
    Existing,
}

/// The result of one measurement of synced writes.
struct SyncedWrites {
    name: String,
    latencies: Histogram,
    /// In MB/s.
    rate: f64,
}

/// Sequential throughput in MB/s.
struct Throughput {
    write: f64,
    read: f64,
}

/// A temporary file, deleted on drop.
struct Scratch {
    path: PathBuf,
    file: File,
}

pub(crate) fn run(args: &DiskArgs) -> Result<Outcome, Failure> {
    let mut results = Vec::new();
    let mut report = json!({ "workload": "disk" });
    for bytes in SYNCED_BYTES {
        for (label, blocks) in [("new", Blocks::New), ("existing", Blocks::Existing)] {
            let latencies = synced_writes(&args.dir, bytes, args.duration, blocks)?;
            let rate = rate(latencies.count() * bytes, args.duration);
            let name = format!("{} KiB over {label} blocks", bytes >> 10);
            results.push(SyncedWrites {
                name,
                latencies,
                rate,
            });
        }
    }
    let Throughput { write, read } = sequential(&args.dir, args.size)?;
    match args.output.output {
        Output::Json => {
            let synced = results
                .iter()
                .map(|writes| (writes.name.clone(), as_json(writes)));
            report["synced"] = Value::Object(synced.collect());
            report["writeMegabytesPerSecond"] = write.into();
            report["readMegabytesPerSecond"] = read.into();
            print_json(&report)?;
        }
        Output::Text => {
            let mut rows: Vec<Vec<String>> = Vec::new();
            for SyncedWrites {
                name,
                latencies,
                rate,
            } in &results
            {
                let at = |quantile| milliseconds(latencies.quantile(quantile));
                let text = format!("p50 {} ms, p99 {} ms, {rate:.0} MB/s", at(0.5), at(0.99));
                rows.push(vec![name.clone(), text]);
            }
            rows.push(vec![
                "sequential write".to_owned(),
                format!("{write:.0} MB/s"),
            ]);
            rows.push(vec![
                "sequential read".to_owned(),
                format!("{read:.0} MB/s"),
            ]);
            print_line(align_columns(&rows).trim_end())?;
        }
    }
    Ok(Outcome::Done)
}

fn as_json(writes: &SyncedWrites) -> Value {
    let at = |quantile| milliseconds(writes.latencies.quantile(quantile));
    json!({ "megabytesPerSecond": writes.rate, "p50Ms": at(0.5), "p99Ms": at(0.99) })
}

/// Repeatedly writes `bytes` and syncs them to the disk, like a log.
fn synced_writes(
    dir: &Path,
    bytes: u64,
    duration: Duration,
    blocks: Blocks,
) -> io::Result<Histogram> {
    let mut scratch = Scratch::new(dir)?;
    let data = Payload::new(0, bytes).data();
    if blocks == Blocks::Existing {
        for _ in 0..FILE_BYTES / bytes {
            scratch.file.write_all(&data)?;
        }
        scratch.file.sync_data()?;
        scratch.file.seek(SeekFrom::Start(0))?;
    }
    let mut latencies = Histogram::default();
    let ends = Instant::now() + duration;
    while Instant::now() < ends {
        if scratch.file.stream_position()? >= FILE_BYTES {
            scratch.file.seek(SeekFrom::Start(0))?;
            if blocks == Blocks::New {
                scratch.file.set_len(0)?;
                scratch.file.sync_data()?;
            }
        }
        let started = Instant::now();
        scratch.file.write_all(&data)?;
        scratch.file.sync_data()?;
        latencies.record(u64::try_from(started.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
    Ok(latencies)
}

/// Writes a file and reads it back.
fn sequential(dir: &Path, size: u64) -> io::Result<Throughput> {
    let mut scratch = Scratch::new(dir)?;
    let data = Payload::new(0, CHUNK_BYTES).data();
    let chunks = size.div_ceil(CHUNK_BYTES).max(1);
    let started = Instant::now();
    for _ in 0..chunks {
        scratch.file.write_all(&data)?;
    }
    scratch.file.sync_data()?;
    let write = rate(chunks * CHUNK_BYTES, started.elapsed());
    // Drop the page cache, so that the reads come from the disk.
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&scratch.file, 0, None, rustix::fs::Advice::DontNeed)?;
    scratch.file.seek(SeekFrom::Start(0))?;
    let mut buffer = vec![0; data.len()];
    let started = Instant::now();
    for _ in 0..chunks {
        scratch.file.read_exact(&mut buffer)?;
    }
    let read = rate(chunks * CHUNK_BYTES, started.elapsed());
    Ok(Throughput { write, read })
}

#[allow(
    clippy::cast_precision_loss,
    reason = "the output has about three significant digits"
)]
fn rate(bytes: u64, time: Duration) -> f64 {
    (bytes as f64 / 1e6 / time.as_secs_f64().max(1e-9)).round()
}

impl Scratch {
    fn new(dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let path = dir.join(format!("anabranch-bench-{}", std::process::id()));
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path)?;
        Ok(Self { path, file })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The file may already be deleted.
        let _ = std::fs::remove_file(&self.path);
    }
}
