//! Manages the data directory: its lock, format and identity.
//!
//! ```text
//! DIR/LOCK     advisory lock, shared by checks; contains the id of the last process that wrote
//! DIR/FORMAT   "anabranch data 2\nuid <32 hexadecimal digits>\n", replaced atomically, and only by `migration`
//! DIR/SYNCED   up to where the log was synced (`sync_receipt`)
//! DIR/BALLAST  disk space for the time when the disk is full (`ballast`)
//! DIR/log/     the log
//! DIR/filled/  what the index knew about segments that a repair has filled (`filled`)
//! DIR/rocks/   RocksDB's own files
//! ```

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use anabranch_store::{StoreError, failpoints};
use ring::rand::{SecureRandom, SystemRandom};
use rustix::fs::{FlockOperation, flock};

use crate::fault::io_error;
use crate::segments::names::has_segments;

/// The format that this release writes. It migrates all earlier ones.
pub const FORMAT: u32 = 2;

/// The content of `FORMAT` while a backup is copied into the directory. Every release refuses it.
pub const FORMAT_OF_PARTIAL_COPY: &str = "anabranch data being restored\n";

const MAGIC: &str = "anabranch data ";

pub(crate) const ROCKS: &str = "rocks";
pub(crate) const LOG: &str = "log";

/// What a process does with a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Works on a read-only file system.
    Read,
    Write,
}

/// The data format of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    One,
    /// The files of format 1 and 2 are changing places.
    Switching,
    Current,
}

impl Format {
    /// The text after [`MAGIC`].
    fn text(self) -> String {
        match self {
            Self::One => "1".to_owned(),
            // Not a number, so that a release of format 1 rejects the directory. It would take a missing `rocks/` for a new store.
            Self::Switching => "1 to 2".to_owned(),
            Self::Current => FORMAT.to_string(),
        }
    }
}

/// Random identity of a data directory. Replicas are identified by it, not by pod name or address.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct DataDirUid(u128);

impl DataDirUid {
    fn random() -> Self {
        let mut bytes = [0; 16];
        SystemRandom::new()
            .fill(&mut bytes)
            .expect("the kernel's random source does not fail once it is seeded");
        Self(u128::from_be_bytes(bytes))
    }

    pub const fn to_bits(self) -> u128 {
        self.0
    }
}

impl fmt::Display for DataDirUid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for DataDirUid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DataDirUid({self})")
    }
}

/// The contents of the file `FORMAT`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormatFile {
    pub(crate) format: Format,
    uid: DataDirUid,
}

/// A data directory locked by this process.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    format: Format,
    uid: DataDirUid,
    access: Access,
    /// `None` for a reader of a directory without the file.
    lock: Option<File>,
}

impl DataDir {
    /// Locks `path` for this process, and initializes it if it is new.
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        fs::create_dir_all(path).map_err(|error| io_error("create the data directory", &error))?;
        // Before the lock file is created: a directory that is rejected stays as it is.
        read_format(path)?;
        let lock = lock(path, Access::Write)?;
        failpoints::pass(failpoints::OPEN_BEFORE_FORMAT)?;
        let FormatFile { format, uid } = if let Some(found) = read_format(path)? {
            found
        } else {
            let uid = DataDirUid::random();
            write_format(path, Format::Current, uid)?;
            FormatFile {
                format: Format::Current,
                uid,
            }
        };
        Ok(Self {
            path: path.to_owned(),
            format,
            uid,
            access: Access::Write,
            lock,
        })
    }

    /// Keeps writers out of `path`, and changes nothing in it.
    pub(crate) fn open_read_only(path: &Path) -> Result<Self, StoreError> {
        let lock = lock(path, Access::Read)?;
        let FormatFile { format, uid } = existing_format(path)?;
        Ok(Self {
            path: path.to_owned(),
            format,
            uid,
            access: Access::Read,
            lock,
        })
    }

    /// Writes this process's ID to the lock file. It is the first change that a start makes.
    pub(crate) fn claim(&self) -> Result<(), StoreError> {
        assert_eq!(self.access, Access::Write, "a check never opens the store");
        let text = format!("{}\n", std::process::id());
        let write = |file: &File| {
            file.write_all_at(text.as_bytes(), 0)?;
            file.set_len(text.len() as u64)
        };
        let written = self.lock.iter().try_for_each(write);
        written.map_err(|error| io_error("lock the data directory", &error))
    }

    pub(crate) fn access(&self) -> Access {
        self.access
    }

    /// A name for a temporary folder. A server may have no other writable place than its data directory.
    pub(crate) fn scratch_path(&self) -> PathBuf {
        match self.access {
            Access::Read => {
                std::env::temp_dir().join(format!("anabranch-{}", DataDirUid::random()))
            }
            Access::Write => self.path.join("scratch.tmp"),
        }
    }

    /// Creates an empty data directory of the current format with the ID of this one.
    pub(crate) fn create_empty_copy(&self, path: &Path) -> Result<(), StoreError> {
        fs::create_dir(path).map_err(|error| io_error("create the data directory", &error))?;
        write_format(path, Format::Current, self.uid)
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    pub(crate) fn set_format(&mut self, format: Format) -> Result<(), StoreError> {
        write_format(&self.path, format, self.uid)?;
        self.format = format;
        Ok(())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn rocks_path(&self) -> PathBuf {
        rocks_path(&self.path)
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path.join(LOG)
    }

    pub(crate) fn uid(&self) -> DataDirUid {
        self.uid
    }
}

impl Drop for DataDir {
    /// Closing the file is not enough: a child process that was just forked has a copy of it until it executes its program.
    fn drop(&mut self) {
        if let Some(lock) = &self.lock {
            let _ = flock(lock, FlockOperation::Unlock);
        }
    }
}

fn rocks_path(path: &Path) -> PathBuf {
    path.join(ROCKS)
}

fn lock(path: &Path, access: Access) -> Result<Option<File>, StoreError> {
    let doing = "lock the data directory";
    let writes = access == Access::Write;
    let mut options = File::options();
    options
        .read(true)
        .write(writes)
        .create(writes)
        .truncate(false);
    let mut file = match options.open(path.join("LOCK")) {
        Err(error) if !writes && error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(|error| io_error(doing, &error))?,
    };
    let operation = match access {
        Access::Read => FlockOperation::NonBlockingLockShared,
        Access::Write => FlockOperation::NonBlockingLockExclusive,
    };
    match flock(&file, operation) {
        Ok(()) => Ok(Some(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut text = String::new();
            // The process id is optional, and a check does not write its own.
            if flock(&file, FlockOperation::NonBlockingLockShared).is_err() {
                let _ = file.read_to_string(&mut text);
            }
            Err(StoreError::Locked {
                path: path.to_owned(),
                pid: text.trim().parse().ok(),
            })
        }
        Err(error) => Err(io_error(doing, &error.into())),
    }
}

/// Fails if the directory is new.
pub(crate) fn existing_format(path: &Path) -> Result<FormatFile, StoreError> {
    read_format(path)?.ok_or_else(|| StoreError::NotADataDirectory {
        path: path.to_owned(),
        detail: "it has no FORMAT file".into(),
    })
}

/// `None` if the directory is new.
pub(crate) fn read_format(path: &Path) -> Result<Option<FormatFile>, StoreError> {
    let invalid = |detail: &str| StoreError::NotADataDirectory {
        path: path.to_owned(),
        detail: detail.into(),
    };
    let text = match fs::read_to_string(path.join("FORMAT")) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // FORMAT is created before RocksDB's files. If only those exist, the directory is not a data directory, or
            // FORMAT was removed.
            let orphaned = rocks_path(path).exists() || has_segments(&path.join(LOG));
            return if orphaned {
                Err(invalid("it has data, but no FORMAT file"))
            } else {
                Ok(None)
            };
        }
        Err(error) => return Err(io_error("read FORMAT", &error)),
    };
    if text == FORMAT_OF_PARTIAL_COPY {
        return Err(invalid(
            "`anabranch restore` has not finished: if it was interrupted, run it again. Unless it reads a bucket, empty the directory first",
        ));
    }
    let mut lines = text.lines();
    let format_text = lines
        .next()
        .and_then(|line| line.strip_prefix(MAGIC))
        .unwrap_or_default();
    let mut known = [Format::One, Format::Switching, Format::Current].into_iter();
    let Some(format) = known.find(|format| format.text() == format_text) else {
        return Err(match format_text.parse() {
            Ok(found) if found > FORMAT => StoreError::NewerFormat {
                path: path.to_owned(),
                found,
                supported: FORMAT,
            },
            _ => invalid("its FORMAT file has an unknown first line"),
        });
    };
    let uid = lines.next().and_then(|line| line.strip_prefix("uid "));
    let uid = uid
        .filter(|uid| uid.len() == 32)
        .and_then(|uid| u128::from_str_radix(uid, 16).ok());
    uid.map(|uid| {
        Some(FormatFile {
            format,
            uid: DataDirUid(uid),
        })
    })
    .ok_or_else(|| invalid("its FORMAT file has no valid uid"))
}

fn write_format(path: &Path, format: Format, uid: DataDirUid) -> Result<(), StoreError> {
    let doing = "write FORMAT";
    let temporary = path.join("FORMAT.new");
    let write = || -> io::Result<()> {
        let mut file = File::create(&temporary)?;
        write!(file, "{MAGIC}{}\nuid {uid}\n", format.text())?;
        file.sync_all()
    };
    write().map_err(|error| io_error(doing, &error))?;
    failpoints::pass(failpoints::OPEN_BEFORE_FORMAT_RENAME)?;
    fs::rename(&temporary, path.join("FORMAT")).map_err(|error| io_error(doing, &error))?;
    sync_directory(path)
}

/// Makes the names in a directory durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), StoreError> {
    let synced = File::open(path).and_then(|directory| directory.sync_all());
    synced.map_err(|error| io_error("sync the data directory", &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_lock_in_a_child_process_does_not_hold_it() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let open = DataDir::open(dir.path()).expect("a new directory");
        let inherited = open.lock.as_ref().map(|it| it.try_clone().expect("a copy"));
        drop(open);
        DataDir::open(dir.path()).expect("free");
        drop(inherited);
    }
}
