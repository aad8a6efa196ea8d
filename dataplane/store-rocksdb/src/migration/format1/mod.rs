//! Reads a store of data format 1, and changes none of its files.
//!
//! Format 1 is a RocksDB with its own write-ahead log, and without compression. Log entries of 512 bytes or more are in blob
//! files. The column family `heads` only repeats the headers of large entries, so nothing reads it.

mod wal;

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, StoreError};
use rocksdb::{DB, DBRawIterator, DBRecoveryMode, Options, ReadOptions};
use tracing::warn;

use crate::data_dir::DataDir;
use crate::fault::{damaged_value, io_error, rocks_error};
use crate::read::CheckReport;

/// In the data directory: see [`RepairedView`].
const VIEW: &str = "format-1-view";

/// Table and blob files that are open at the same time.
const OPEN_FILES: i32 = 256;

/// A read-only store of format 1. Its write-ahead log is in memory, as it was in the old release.
pub(super) struct OldStore {
    /// `None` if the old release stopped before it had created the database.
    db: Option<DB>,
    wal_bytes: u64,
    /// After `db`, which has its files open.
    _view: Option<RepairedView>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    /// Log entries.
    pub(super) entries: u64,
    /// Includes trimmed entries that were not compacted away.
    pub(super) bytes: u64,
}

impl OldStore {
    pub(super) fn open(data_dir: &DataDir) -> Result<Self, StoreError> {
        let rocks = data_dir.rocks_path();
        let files = list(&rocks).map_err(|error| io_error("list the files of format 1", &error))?;
        let bytes_of = |extension: &str| -> u64 {
            let found = files.iter().filter(|file| file.has_extension(extension));
            found.map(|file| file.bytes).sum()
        };
        let wal_bytes = bytes_of("log");
        let has_data = wal_bytes + bytes_of("sst") + bytes_of("blob") > 0;
        if !has_data && !rocks.join("CURRENT").exists() {
            return Ok(Self {
                db: None,
                wal_bytes,
                _view: None,
            });
        }
        let view = RepairedView::if_needed(&files, data_dir.path().join(VIEW))?;
        let db = open_database(view.as_ref().map_or(&rocks, |view| &view.0));
        Ok(Self {
            db: Some(db.map_err(|error| rocks_error("open format 1", Family::Log, &error))?),
            wal_bytes,
            _view: view,
        })
    }

    /// Increases with every write.
    pub(super) fn version(&self) -> u64 {
        self.db.as_ref().map_or(0, DB::latest_sequence_number)
    }

    /// Reads two entries of each shard.
    pub(super) fn size(&self) -> Result<Size, StoreError> {
        let of = |property: &str| -> u64 {
            let of_family = |family: Family| {
                let db = self.db.as_ref()?;
                db.property_int_value_cf(db.cf_handle(family.name())?, property)
                    .ok()?
            };
            Family::ALL.into_iter().filter_map(of_family).sum()
        };
        let blob_bytes = of("rocksdb.live-blob-file-size")
            .saturating_sub(of("rocksdb.live-blob-file-garbage-size"));
        Ok(Size {
            entries: self.entries_up_to(&[u8::MAX; LogKey::LEN])?,
            bytes: self.wal_bytes + of("rocksdb.live-sst-files-size") + blob_bytes,
        })
    }

    /// The number of log entries up to and including the key `end`. The log of a shard has no gaps.
    pub(super) fn entries_up_to(&self, end: &[u8]) -> Result<u64, StoreError> {
        let mut entries = 0_u64;
        let mut cursor = self.cursor(Family::Log, None);
        while let Some(first) = cursor.log_key()?.filter(|key| &key.encode()[..] <= end) {
            let shard_end = LogKey::new(first.shard, u64::MAX).encode();
            cursor.seek_back(end.min(&shard_end));
            let last = cursor.log_key()?.unwrap_or(first);
            entries = entries.saturating_add(last.index.saturating_sub(first.index) + 1);
            cursor.seek_after(&shard_end);
        }
        Ok(entries)
    }

    /// A cursor at the first key of `family`, or at the first key after `after`.
    pub(super) fn cursor(&self, family: Family, after: Option<&[u8]>) -> Cursor<'_> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let raw = self.db.as_ref().and_then(|db| {
            // The old release created the families one by one.
            let column = db.cf_handle(family.name())?;
            Some(db.raw_iterator_cf_opt(column, options))
        });
        let mut cursor = Cursor { raw, family };
        // No key is empty.
        cursor.seek_after(after.unwrap_or_default());
        cursor
    }

    /// Reads everything up to the first damage.
    pub(super) fn check(&self) -> Result<CheckReport, StoreError> {
        let mut report = CheckReport::default();
        for family in Family::ALL {
            let mut cursor = self.cursor(family, None);
            loop {
                match cursor.item() {
                    Ok(Some((_, value))) if family == Family::Log => {
                        report.log_entries += 1;
                        report.log_bytes += value.len() as u64;
                    }
                    Ok(Some(_)) => report.other_values += 1,
                    Ok(None) => break,
                    Err(error @ StoreError::Corrupt { .. }) => {
                        report.damaged.push(error);
                        return Ok(report);
                    }
                    Err(error) => return Err(error),
                }
                cursor.advance();
            }
        }
        Ok(report)
    }
}

fn open_database(path: &Path) -> Result<DB, rocksdb::Error> {
    let mut options = Options::default();
    // The default mode drops all writes after a damaged one, without an error.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    // Fails if a file of the write-ahead log is missing or too short.
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_max_open_files(OPEN_FILES);
    // Files are read from start to end, so the kernel should read ahead.
    options.set_advise_random_on_open(false);
    let families = DB::list_cf(&options, path)?;
    DB::open_cf_for_read_only(&options, path, families, false)
}

/// A key and its value.
type Item<'a> = (&'a [u8], &'a [u8]);

/// Reads a family in key order. RocksDB verifies the checksums of tables and blobs.
pub(super) struct Cursor<'a> {
    raw: Option<DBRawIterator<'a>>,
    family: Family,
}

impl Cursor<'_> {
    /// `None` at the end.
    pub(super) fn item(&self) -> Result<Option<Item<'_>>, StoreError> {
        let Some(raw) = &self.raw else {
            return Ok(None);
        };
        let status = raw.status();
        status.map_err(|error| rocks_error("read format 1", self.family, &error))?;
        Ok(raw.item())
    }

    pub(super) fn advance(&mut self) {
        if let Some(raw) = &mut self.raw {
            raw.next();
        }
    }

    fn seek_after(&mut self, key: &[u8]) {
        if let Some(raw) = &mut self.raw {
            raw.seek([key, &[0]].concat());
        }
    }

    /// Moves to the last key that is not greater than `key`.
    fn seek_back(&mut self, key: &[u8]) {
        if let Some(raw) = &mut self.raw {
            raw.seek_for_prev(key);
        }
    }

    fn log_key(&self) -> Result<Option<LogKey>, StoreError> {
        let decode = |(key, _): Item<'_>| {
            LogKey::decode(key).map_err(|error| damaged_value(self.family, key, &error.to_string()))
        };
        self.item()?.map(decode).transpose()
    }
}

struct OldFile {
    path: PathBuf,
    bytes: u64,
}

impl OldFile {
    fn has_extension(&self, extension: &str) -> bool {
        self.path.extension().is_some_and(|it| it == extension)
    }

    /// Its length without an incomplete write at the end. Manifests have the format of the write-ahead log.
    fn complete_bytes(&self) -> Result<u64, StoreError> {
        let name = self.path.file_name().unwrap_or_default();
        if self.has_extension("log") || name.to_string_lossy().starts_with("MANIFEST-") {
            wal::complete_bytes(&self.path)
        } else {
            Ok(self.bytes)
        }
    }
}

fn list(directory: &Path) -> io::Result<Vec<OldFile>> {
    if !directory.try_exists()? {
        return Ok(Vec::new());
    }
    let file = |entry: io::Result<fs::DirEntry>| {
        let path = std::path::absolute(entry?.path())?;
        let bytes = fs::metadata(&path)?.len();
        Ok(OldFile { path, bytes })
    };
    fs::read_dir(directory)?.map(file).collect()
}

/// A temporary directory with links to the old files. A file that ends with an incomplete write is copied without it, because
/// RocksDB must not read that write.
struct RepairedView(PathBuf);

impl RepairedView {
    fn if_needed(files: &[OldFile], path: PathBuf) -> Result<Option<Self>, StoreError> {
        // Removes the view that a crash has left.
        drop(Self(path.clone()));
        let lengths = files.iter().map(|file| Ok((file, file.complete_bytes()?)));
        let lengths = lengths.collect::<Result<Vec<_>, StoreError>>()?;
        if lengths.iter().all(|(file, bytes)| file.bytes == *bytes) {
            return Ok(None);
        }
        let view = Self(path);
        let filled = fs::create_dir(&view.0).and_then(|()| {
            let mut lengths = lengths.into_iter();
            lengths.try_for_each(|(file, bytes)| view.add(file, bytes))
        });
        filled.map_err(|error| io_error("copy the write-ahead log of format 1", &error))?;
        Ok(Some(view))
    }

    fn add(&self, file: &OldFile, complete_bytes: u64) -> io::Result<()> {
        let target = self.0.join(file.path.file_name().unwrap_or_default());
        if complete_bytes == file.bytes {
            return symlink(&file.path, target);
        }
        let bytes = file.bytes - complete_bytes;
        warn!(file = %file.path.display(), bytes, "ignoring an incomplete write at the end of a file");
        let mut complete = File::open(&file.path)?.take(complete_bytes);
        io::copy(&mut complete, &mut File::create(target)?).map(drop)
    }
}

impl Drop for RepairedView {
    fn drop(&mut self) {
        // If this fails, the next view cannot be created and reports why.
        let _ = fs::remove_dir_all(&self.0);
    }
}
