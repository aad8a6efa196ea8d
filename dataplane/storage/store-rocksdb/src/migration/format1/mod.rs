//! Reads a store of data format 1, and changes none of its files.
//!
//! Format 1 is a RocksDB with its own write-ahead log, and without compression. Log entries of 512 bytes or more are in blob
//! files. The column family `heads` repeats the headers of large entries.

mod damage;
mod wal;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, StoreError};
use bytes::Bytes;
use rocksdb::{DB, DBRawIterator, DBRecoveryMode, Options, ReadOptions};
use tracing::warn;

use self::damage::DamagedEntry;
use crate::data_dir::DataDir;
use crate::fault::{damaged_value, io_error, rocks_error};
use crate::values::{SmallValues, VisitEntry};
use crate::view::{ShortenedFile, View};

/// Table and blob files that are open at the same time.
const OPEN_FILES: i32 = 256;

/// A read-only store of format 1. Its write-ahead log is in memory, as it was in the old release.
pub(crate) struct OldStore {
    /// `None` if the old release stopped before it had created the database.
    db: Option<DB>,
    wal_bytes: u64,
    keeps_damage: bool,
    /// Declared after `db`, which has the files of the view open until it is dropped.
    _view: Option<View>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    /// Log entries.
    pub(super) entries: u64,
    /// Includes trimmed entries that were not compacted away.
    pub(super) bytes: u64,
}

impl OldStore {
    pub(crate) fn open(data_dir: &DataDir) -> Result<Self, StoreError> {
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
                keeps_damage: false,
                _view: None,
            });
        }
        // RocksDB must not read an incomplete write.
        let mut shortened = Vec::new();
        for file in &files {
            let complete_bytes = file.complete_bytes()?;
            if complete_bytes < file.bytes {
                let bytes = file.bytes - complete_bytes;
                warn!(file = %file.path.display(), bytes, "ignoring an incomplete write at the end of a file");
                shortened.push(ShortenedFile {
                    path: file.path.clone(),
                    bytes: complete_bytes,
                });
            }
        }
        let view = View::if_needed(&rocks, &shortened, data_dir.scratch_path())?;
        let db = open_database(view.as_ref().map_or(rocks.as_path(), View::path));
        Ok(Self {
            db: Some(db.map_err(|error| rocks_error("open format 1", Family::Log, &error))?),
            wal_bytes,
            keeps_damage: false,
            _view: view,
        })
    }

    /// From now on, cursors return what is left of a damaged log entry instead of its error. The log then has no gap, and reads
    /// of the copy find the damage again.
    pub(crate) fn keep_damage(&mut self) {
        self.keeps_damage = true;
    }

    /// Increases with every write.
    pub(super) fn version(&self) -> u64 {
        self.db.as_ref().map_or(0, DB::latest_sequence_number)
    }

    /// Reads two entries of each shard.
    pub(super) fn size(&self) -> Result<Size, StoreError> {
        let of = |property: &str| -> u64 {
            Family::ALL
                .iter()
                .map(|family| self.property(*family, property))
                .sum()
        };
        let blob_bytes = of("rocksdb.live-blob-file-size")
            .saturating_sub(of("rocksdb.live-blob-file-garbage-size"));
        Ok(Size {
            entries: self.entries_up_to(&[u8::MAX; LogKey::LEN])?,
            bytes: self.wal_bytes + of("rocksdb.live-sst-files-size") + blob_bytes,
        })
    }

    /// The number of log entries up to and including the key `end`. An estimate of all of them if the first or the last one
    /// of a shard is damaged.
    pub(super) fn entries_up_to(&self, end: &[u8]) -> Result<u64, StoreError> {
        match self.count_entries(end) {
            Err(StoreError::Corrupt { .. }) => {
                Ok(self.property(Family::Log, "rocksdb.estimate-num-keys"))
            }
            counted => counted,
        }
    }

    fn property(&self, family: Family, name: &str) -> u64 {
        let read = |db: &DB| {
            db.property_int_value_cf(db.cf_handle(family.name())?, name)
                .ok()?
        };
        self.db.as_ref().and_then(read).unwrap_or(0)
    }

    /// The log of a shard has no gaps.
    fn count_entries(&self, end: &[u8]) -> Result<u64, StoreError> {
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
        let mut cursor = Cursor {
            old: self,
            raw,
            family,
            passed: Vec::new(),
            damaged: None,
        };
        // No key is empty.
        cursor.seek_after(after.unwrap_or_default());
        cursor
    }

    pub(crate) fn small_values(&self) -> Result<SmallValues, StoreError> {
        let mut values = SmallValues::new();
        for family in [Family::Raft, Family::Catalog] {
            let mut cursor = self.cursor(family, None);
            while let Some((key, value)) = cursor.item()? {
                values.insert((family, key.to_vec()), Bytes::copy_from_slice(value));
                cursor.advance();
            }
        }
        Ok(values)
    }

    /// Fails at a damaged table, because the keys in it are unknown.
    pub(crate) fn visit_entries(&self, visit: &mut VisitEntry<'_>) -> Result<(), StoreError> {
        let mut cursor = self.cursor(Family::Log, None);
        loop {
            let (key, value) = match (&cursor.damaged, cursor.item()) {
                (Some(entry), _) => (&entry.key[..], Err(entry.error.clone())),
                (None, Ok(Some((key, value)))) => (key, Ok(Bytes::copy_from_slice(value))),
                (None, end) => return end.map(drop),
            };
            if visit(log_key(key)?, value).is_break() {
                return Ok(());
            }
            cursor.advance();
        }
    }
}

fn log_key(key: &[u8]) -> Result<LogKey, StoreError> {
    LogKey::decode(key).map_err(|error| damaged_value(Family::Log, key, &error.to_string()))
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
    old: &'a OldStore,
    raw: Option<DBRawIterator<'a>>,
    family: Family,
    /// The cursor is at the first key after this one.
    passed: Vec<u8>,
    /// The log entry at which `raw` has failed.
    damaged: Option<DamagedEntry>,
}

impl Cursor<'_> {
    /// `None` at the end.
    pub(super) fn item(&self) -> Result<Option<Item<'_>>, StoreError> {
        let Some(raw) = &self.raw else {
            return Ok(None);
        };
        match &self.damaged {
            Some(entry) if self.old.keeps_damage => {
                return Ok(Some((&entry.key[..], &entry.header[..])));
            }
            Some(entry) => return Err(entry.error.clone()),
            None => {}
        }
        let status = raw.status();
        status.map_err(|error| rocks_error("read format 1", self.family, &error))?;
        Ok(raw.item())
    }

    pub(super) fn advance(&mut self) {
        if let Some(entry) = self.damaged.take() {
            self.seek_after(&entry.key);
        } else if let Some(raw) = &mut self.raw
            && let Some(key) = raw.key()
        {
            key.clone_into(&mut self.passed);
            raw.next();
            self.find_damage();
        }
    }

    fn find_damage(&mut self) {
        self.damaged = match (&self.old.db, self.raw.as_ref().map(DBRawIterator::status)) {
            (Some(db), Some(Err(error))) if self.family == Family::Log => {
                DamagedEntry::after(db, &self.passed, &error)
            }
            _ => None,
        };
    }

    fn seek_after(&mut self, key: &[u8]) {
        if let Some(raw) = &mut self.raw {
            raw.seek([key, &[0]].concat());
        }
        key.clone_into(&mut self.passed);
        self.find_damage();
    }

    /// Moves to the last key that is not greater than `key`.
    fn seek_back(&mut self, key: &[u8]) {
        self.damaged = None;
        if let Some(raw) = &mut self.raw {
            raw.seek_for_prev(key);
        }
    }

    fn log_key(&self) -> Result<Option<LogKey>, StoreError> {
        self.item()?.map(|(key, _)| log_key(key)).transpose()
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
