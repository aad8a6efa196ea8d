//! Opens RocksDB and provides the handle for all operations.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anabranch_store::{Family, KeyRange, Order, StoreError};
use parking_lot::RwLock;
use rocksdb::{
    ColumnFamily, DB, DBRawIterator, FlushOptions, IteratorMode, LiveFile, Options, ReadOptions,
    WriteBatch, WriteOptions, properties,
};
use tracing::warn;

use crate::fault::{io_error, read_error, rocks_error};
use crate::manifest::Manifest;
use crate::options::RocksOptions;
use crate::pointers::newest::NewestRuns;
use crate::tuning;

/// If this file is empty, the index of the log is damaged, and the next start rebuilds it.
const DAMAGED: &str = "INDEX_DAMAGED";
/// What the file says otherwise. Releases before 0.7 cannot read runs of pointers, and rebuild the index if the file exists.
const INTACT: &str = "The index is intact. This file makes releases before 0.7 build it again in their own format.\n";

/// When RocksDB finds a damaged table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableCheck {
    AtOpen,
    AtRead,
}

/// An open RocksDB.
pub(crate) struct Database {
    db: DB,
    /// The part of the column family `log` that RocksDB has not got yet.
    pub(crate) newest_runs: RwLock<NewestRuns>,
    path: PathBuf,
    is_read_only: bool,
    write: WriteOptions,
    /// Owns memory that the options in use point to.
    _base: Options,
}

impl Database {
    /// Deletes the tables that the manifest does not name: inspect the directory first.
    pub(crate) fn open(path: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        Self::open_with(path, options, tuning::database(options))
    }

    /// Like [`Database::open`], but removes the index, whose tables may be damaged.
    pub(crate) fn open_without_index(
        path: &Path,
        options: &RocksOptions,
    ) -> Result<Self, StoreError> {
        let mut base = tuning::database(options);
        base.set_paranoid_checks(false);
        let mut damaged = Self::open_with(path, options, base)?;
        let dropped = damaged.db.drop_cf(Family::Log.name());
        dropped.map_err(|error| rocks_error("remove the index", Family::Log, &error))?;
        drop(damaged);
        Self::open(path, options)
    }

    /// Opens the database without changing a file. It may lack column families.
    pub(crate) fn open_read_only(
        path: &Path,
        options: &RocksOptions,
        table_check: TableCheck,
    ) -> Result<Self, StoreError> {
        let fail = |error: rocksdb::Error| rocks_error("open the database", Family::Log, &error);
        let mut base = tuning::database(options);
        base.create_if_missing(false);
        base.create_missing_column_families(false);
        base.set_paranoid_checks(table_check == TableCheck::AtOpen);
        let names = DB::list_cf(&base, path).map_err(fail)?;
        let mut families = tuning::column_families(options);
        families.retain(|family| names.iter().any(|name| name == family.name()));
        let db = DB::open_cf_descriptors_read_only(&base, path, families, false);
        Ok(Self {
            db: db.map_err(fail)?,
            newest_runs: RwLock::default(),
            path: path.to_owned(),
            is_read_only: true,
            write: tuning::write(),
            _base: base,
        })
    }

    pub(crate) fn has(&self, family: Family) -> bool {
        self.db.cf_handle(family.name()).is_some()
    }

    /// The tables that the manifest names.
    pub(crate) fn tables(&self) -> Result<Vec<LiveFile>, StoreError> {
        let tables = self.db.live_files();
        tables.map_err(|error| rocks_error("list the tables", Family::Log, &error))
    }

    /// Whether the index of the log is known to be damaged.
    pub(crate) fn is_marked(path: &Path) -> bool {
        path.join(DAMAGED)
            .metadata()
            .is_ok_and(|file| file.len() == 0)
    }

    pub(crate) fn mark(path: &Path) -> Result<(), StoreError> {
        let created = File::create(path.join(DAMAGED))
            .and_then(|file| file.sync_all())
            .and_then(|()| File::open(path)?.sync_all());
        created.map_err(|error| io_error("mark the index as damaged", &error))
    }

    pub(crate) fn unmark(path: &Path) -> Result<(), StoreError> {
        let new = path.join(DAMAGED).with_extension("new");
        let write = || -> io::Result<()> {
            let mut file = File::create(&new)?;
            file.write_all(INTACT.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, path.join(DAMAGED))?;
            File::open(path)?.sync_all()
        };
        write().map_err(|error| io_error("mark the index as whole", &error))
    }

    /// Converts an `error` of reading `key`. If it is damage to the index, the next start builds it again.
    pub(crate) fn read_error(
        &self,
        doing: &'static str,
        family: Family,
        key: &[u8],
        error: &rocksdb::Error,
    ) -> StoreError {
        self.mark_if_damaged(read_error(doing, family, key, error))
    }

    /// Converts an `error` of a write or a flush. RocksDB reports here the damage that a compaction has found.
    fn write_error(&self, doing: &'static str, error: &rocksdb::Error) -> StoreError {
        self.mark_if_damaged(rocks_error(doing, Family::Log, error))
    }

    fn mark_if_damaged(&self, error: StoreError) -> StoreError {
        let is_damaged = matches!(
            &error,
            StoreError::Corrupt {
                family: Family::Log,
                ..
            }
        );
        if is_damaged && !self.is_read_only && !Self::is_marked(&self.path) {
            warn!(%error, "the index of the log is damaged: the next start builds it again");
            if let Err(error) = Self::mark(&self.path) {
                warn!(%error, "the next start may not notice the damage to the index");
            }
        }
        error
    }

    fn open_with(
        path: &Path,
        options: &RocksOptions,
        mut base: Options,
    ) -> Result<Self, StoreError> {
        if let Some(manifest) = Manifest::read(path)? {
            manifest.cut()?;
        }
        let fail = |error: rocksdb::Error| rocks_error("open the database", Family::Log, &error);
        let whole = base
            .get_options_from_string(tuning::DATABASE_OPTIONS_TEXT)
            .map_err(fail)?;
        let db = DB::open_cf_descriptors(&whole, path, tuning::column_families(options))
            .map_err(fail)?;
        if !path.join(DAMAGED).exists() {
            Self::unmark(path)?;
        }
        Ok(Self {
            db,
            newest_runs: RwLock::default(),
            path: path.to_owned(),
            is_read_only: false,
            write: tuning::write(),
            _base: base,
        })
    }

    /// Visits all that RocksDB has in a family.
    pub(crate) fn scan_all(
        &self,
        family: Family,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), StoreError> {
        let column = self.family(family);
        for item in self.db.iterator_cf(column, IteratorMode::Start) {
            let (key, value) =
                item.map_err(|error| rocks_error("read all values", family, &error))?;
            visit(&key, &value);
        }
        Ok(())
    }

    /// A cursor over a snapshot of `range`. It has no position yet.
    pub(crate) fn cursor(&self, family: Family, range: &KeyRange) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(range.start());
        options.set_iterate_upper_bound(range.end());
        self.db.raw_iterator_cf_opt(self.family(family), options)
    }

    pub(crate) fn db(&self) -> &DB {
        &self.db
    }

    pub(crate) fn family(&self, family: Family) -> &ColumnFamily {
        self.named(family.name())
    }

    fn named(&self, name: &str) -> &ColumnFamily {
        self.db
            .cf_handle(name)
            .expect("opening creates every column family")
    }

    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let found = self.db.get_cf(self.family(family), key);
        found.map_err(|error| self.read_error("read a value", family, key, &error))
    }

    pub(crate) fn get_default(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let found = self.db.get(key);
        found.map_err(|error| rocks_error("read a value", Family::Log, &error))
    }

    /// Visits the family `default`.
    pub(crate) fn scan_default(
        &self,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), StoreError> {
        for item in self.db.iterator(IteratorMode::Start) {
            let (key, value) = item.map_err(|error| rocks_error("scan", Family::Log, &error))?;
            visit(&key, &value);
        }
        Ok(())
    }

    /// Writes a batch to memory.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), StoreError> {
        let written = self.db.write_opt(batch, &self.write);
        written.map_err(|error| self.write_error("write to the index", &error))
    }

    /// Fails if a flush or a compaction has stopped the database.
    pub(crate) fn check_writable(&self) -> Result<(), StoreError> {
        self.write(WriteBatch::default())
    }

    fn families(&self) -> Vec<&ColumnFamily> {
        let families = Family::ALL.map(Family::name);
        let names = families.into_iter().chain(["default"]);
        names.map(|name| self.named(name)).collect()
    }

    /// Starts to write everything in memory to tables.
    pub(crate) fn start_flush(&self) -> Result<(), StoreError> {
        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.flush_with(&options)
    }

    /// Whether RocksDB has written all that [`Database::start_flush`] found.
    pub(crate) fn is_flushed(&self) -> bool {
        self.families().into_iter().all(|family| {
            let waiting = self
                .db
                .property_int_value_cf(family, properties::NUM_IMMUTABLE_MEM_TABLE);
            matches!(waiting, Ok(None | Some(0)))
        })
    }

    /// Writes everything in memory to tables, so that the next start has no log to replay.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.flush_with(&options)
    }

    fn flush_with(&self, options: &FlushOptions) -> Result<(), StoreError> {
        let families = self.families();
        let references: Vec<_> = families.iter().collect();
        let flushed = self.db.flush_cfs_opt(&references, options);
        flushed.map_err(|error| self.write_error("flush", &error))
    }
}

pub(crate) fn advance(cursor: &mut DBRawIterator<'_>, order: Order) {
    match order {
        Order::Forward => cursor.next(),
        Order::Backward => cursor.prev(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_that_only_a_compaction_reads_marks_the_index() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let database = Database::open(dir.path(), &RocksOptions::default()).expect("new");
        let index = database.family(Family::Log);
        for value in ["first", "second"] {
            let mut batch = WriteBatch::default();
            // The tables must overlap, or the compaction moves them without reading them.
            batch.put_cf(index, "a", value);
            batch.put_cf(index, "z", value);
            database.write(batch).expect("written");
            database.flush().expect("flushed");
        }
        let tables = database.tables().expect("a list");
        let table = dir.path().join(tables[0].name.trim_start_matches('/'));
        let mut bytes = fs::read(&table).expect("a table");
        bytes[10] ^= 1;
        fs::write(table, bytes).expect("written");

        let unbounded = None::<&[u8]>;
        database.db.compact_range_cf(index, unbounded, unbounded);
        let error = database.check_writable().expect_err("stopped");
        assert!(matches!(error, StoreError::Corrupt { .. }), "{error}");
        assert!(Database::is_marked(dir.path()));
    }
}
