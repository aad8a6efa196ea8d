//! A value loaded from files (access keys, a certificate), and reloaded when one of them changes.
//!
//! Files are polled: a mounted Secret changes by a swapped symlink, which file notifications are known to miss.
//! Invariant: the last valid content stays in use. An invalid file is reported once and never takes effect.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;
use tracing::{error, info};

/// How often certificates and access keys are checked for changes.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Loads a value from files.
pub trait Source: Send + Sync + 'static {
    type Value: Send + Sync + 'static;
    /// `Display` names the file, the place in it, and what to write instead.
    type Error: std::error::Error + Send + Sync + 'static;

    /// The files to watch.
    fn files(&self) -> Vec<&Path>;

    fn load(&self) -> Result<Self::Value, Self::Error>;
}

/// The last valid value of a source.
pub struct WatchedFile<S: Source> {
    source: S,
    current: ArcSwap<S::Value>,
    /// State of the files just before the last load.
    last_stamps: Mutex<Vec<Option<Stamp>>>,
}

/// Changes when a file is written, replaced, or reached through another symlink.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    device: u64,
    inode: u64,
    bytes: u64,
    modified_secs: i64,
    modified_nanos: i64,
}

impl Stamp {
    /// Returns `None` if the file does not exist.
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            bytes: metadata.size(),
            modified_secs: metadata.mtime(),
            modified_nanos: metadata.mtime_nsec(),
        })
    }
}

impl<S: Source> WatchedFile<S> {
    /// Loads the value for the first time.
    pub fn open(source: S) -> Result<Self, S::Error> {
        // The files are examined before the load, so that the next `refresh` detects a change during the load.
        let last_stamps = stamps(&source);
        let value = source.load()?;
        Ok(Self {
            source,
            current: ArcSwap::from_pointee(value),
            last_stamps: Mutex::new(last_stamps),
        })
    }

    /// The current value. Does not block.
    pub fn current(&self) -> Arc<S::Value> {
        self.current.load_full()
    }

    /// Reloads the value if a file has changed. Returns whether it did.
    pub fn refresh(&self) -> Result<bool, S::Error> {
        let now = stamps(&self.source);
        {
            let mut last_stamps = self.last_stamps.lock();
            if *last_stamps == now {
                return Ok(false);
            }
            *last_stamps = now;
        }
        self.current.store(Arc::new(self.source.load()?));
        Ok(true)
    }

    /// Calls `refresh` at this interval. Never returns.
    pub async fn follow(self: Arc<Self>, interval: Duration) {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let this = Arc::clone(&self);
            // Blocking file access must not stall the threads that serve requests.
            match tokio::task::spawn_blocking(move || this.refresh()).await {
                Ok(Ok(false)) => {}
                Ok(Ok(true)) => info!(files = ?self.source.files(), "reloaded"),
                Ok(Err(error)) => {
                    error!(%error, files = ?self.source.files(), "reload failed; the last valid content stays in use");
                }
                Err(error) => error!(%error, files = ?self.source.files(), "reload failed"),
            }
        }
    }
}

fn stamps(source: &impl Source) -> Vec<Option<Stamp>> {
    source.files().into_iter().map(Stamp::of).collect()
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use super::*;

    struct Text(PathBuf);

    impl Source for Text {
        type Value = String;
        type Error = io::Error;

        fn files(&self) -> Vec<&Path> {
            vec![&self.0]
        }

        fn load(&self) -> io::Result<String> {
            fs::read_to_string(&self.0)
        }
    }

    #[test]
    fn a_changed_file_is_reloaded_and_a_missing_one_keeps_the_value() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("file");
        fs::write(&path, "one").expect("written");
        let text = WatchedFile::open(Text(path.clone())).expect("read");
        assert!(!text.refresh().expect("read"));

        fs::write(&path, "another").expect("written");
        assert!(text.refresh().expect("read"));
        assert_eq!(*text.current(), "another");

        fs::remove_file(&path).expect("removed");
        text.refresh().expect_err("there is no file");
        assert!(!text.refresh().expect("reported once"));
        assert_eq!(*text.current(), "another");

        fs::write(&path, "back").expect("written");
        assert!(text.refresh().expect("read"));
        assert_eq!(*text.current(), "back");
    }

    #[test]
    fn a_swapped_symlink_is_a_change() {
        let directory = tempfile::tempdir().expect("a directory");
        let [old, new, link] = ["old", "new", "link"].map(|name| directory.path().join(name));
        fs::write(&old, "old").expect("written");
        fs::write(&new, "new").expect("written");
        std::os::unix::fs::symlink(&old, &link).expect("linked");
        let text = WatchedFile::open(Text(link.clone())).expect("read");
        fs::remove_file(&link).expect("removed");
        std::os::unix::fs::symlink(&new, &link).expect("linked");
        assert!(text.refresh().expect("read"));
        assert_eq!(*text.current(), "new");
    }
}
