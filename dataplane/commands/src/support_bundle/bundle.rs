//! The archive while it is written, and the list of what it lacks.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::{logs, objects};

/// The most that one source may return.
pub(super) const FILE_BYTES_MAX: usize = 128 << 20;
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, no further step starts.
const TOTAL_TIMEOUT: Duration = Duration::from_mins(5);

/// An archive. Only a failure to write it is an error: a source that fails becomes a gap.
pub(super) struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    /// What is missing and why, one line for each.
    gaps: Vec<String>,
    deadline: Instant,
}

impl Bundle {
    /// Fails if the file exists.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        Ok(Self {
            archive: tar::Builder::new(GzEncoder::new(
                File::create_new(path)?,
                Compression::default(),
            )),
            gaps: Vec::new(),
            deadline: Instant::now() + TOTAL_TIMEOUT,
        })
    }

    /// `reason` goes into the archive as it is.
    pub(super) fn note_gap(&mut self, what: &str, reason: &str) {
        self.gaps.push(format!("{what}: {reason}"));
    }

    /// Runs one step within the deadlines. Its error goes into the archive, so it must not quote a source.
    pub(super) async fn attempt<T>(
        &mut self,
        what: &str,
        step: impl Future<Output = anyhow::Result<T>>,
    ) -> Option<T> {
        let reason = if Instant::now() < self.deadline {
            match timeout(STEP_TIMEOUT, Box::pin(step)).await {
                Ok(Ok(value)) => return Some(value),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => format!("no response within {} s", STEP_TIMEOUT.as_secs()),
            }
        } else {
            format!("the limit of {} s has passed", TOTAL_TIMEOUT.as_secs())
        };
        self.note_gap(what, &reason);
        None
    }

    /// Adds `content` as it is.
    pub(super) fn add(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now.as_secs());
        self.archive
            .append_data(&mut header, format!("anabranch-support/{name}"), content)
    }

    /// Adds the redacted value of `step`, and returns it.
    pub(super) async fn add_json(
        &mut self,
        name: &str,
        step: impl Future<Output = anyhow::Result<Value>>,
    ) -> io::Result<Option<Value>> {
        let Some(mut value) = self.attempt(name, step).await else {
            return Ok(None);
        };
        objects::redact(&mut value);
        self.add(name, format!("{value:#}\n").as_bytes())?;
        Ok(Some(value))
    }

    pub(super) async fn add_log(
        &mut self,
        name: &str,
        step: impl Future<Output = anyhow::Result<Vec<u8>>>,
    ) -> io::Result<()> {
        let Some(log) = self.attempt(name, step).await else {
            return Ok(());
        };
        let redacted = logs::redact(&String::from_utf8_lossy(&log));
        self.add(name, redacted.as_bytes())
    }

    /// Metrics are not redacted. Their labels are names of objects and fixed words.
    pub(super) async fn add_metrics(
        &mut self,
        name: &str,
        step: impl Future<Output = anyhow::Result<Vec<u8>>>,
    ) -> io::Result<()> {
        match self.attempt(name, step).await {
            Some(page) if page.starts_with(b"# HELP ") => return self.add(name, &page),
            Some(_) => self.note_gap(name, "the response has no metrics"),
            None => {}
        }
        Ok(())
    }

    /// Completes the archive, and returns its gaps.
    pub(super) fn finish(mut self) -> io::Result<Vec<String>> {
        let mut list = self.gaps.join("\n");
        if !list.is_empty() {
            list.push('\n');
        }
        self.add("not-collected.txt", list.as_bytes())?;
        self.archive.into_inner()?.finish()?.sync_all()?;
        Ok(self.gaps)
    }
}
