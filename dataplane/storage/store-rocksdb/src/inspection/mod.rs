//! Reads a data directory without changing it. `anabranch check` does only this. A start does it first, so that every reason
//! to reject the directory is found before the first write.

mod repair;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, Store, StoreError, WriteSet};
use bytes::Bytes;
use tracing::warn;

pub use self::repair::repair;
use crate::data_dir::{DataDir, Format};
use crate::directory_scan::{DirectoryScan, Finding};
use crate::migration::{self, OldStore};
use crate::options::RocksOptions;
use crate::reserve::DiskReserve;
use crate::rocks_store::RocksStore;
use crate::segments::files::SegmentFiles;
use crate::values::SmallValues;

/// A locked data directory that is readable.
pub struct Inspection {
    /// Declared before `data_dir`, so that its files are closed before the directory is unlocked.
    found: Found,
    data_dir: DataDir,
    options: RocksOptions,
}

/// The contents of a data directory, by its format.
enum Found {
    One(Box<OldStore>),
    /// Nothing is readable until the migration is complete.
    Switching,
    Current(Box<DirectoryScan>),
}

impl Found {
    fn read(data_dir: &DataDir, options: &RocksOptions) -> Result<Self, StoreError> {
        Ok(match data_dir.format() {
            Format::One => Self::One(Box::new(OldStore::open(data_dir)?)),
            Format::Switching => Self::Switching,
            Format::Current => Self::Current(Box::new(scan_directory(
                data_dir,
                &data_dir.rocks_path(),
                options,
            )?)),
        })
    }
}

/// Reads the log of `data_dir` with the database in `rocks`.
fn scan_directory(
    data_dir: &DataDir,
    rocks: &Path,
    options: &RocksOptions,
) -> Result<DirectoryScan, StoreError> {
    let files = SegmentFiles::open(&data_dir.log_path(), options, data_dir.access())?;
    DirectoryScan::read(data_dir, rocks, Arc::new(files), options)
}

impl Inspection {
    /// Inspects `dir` before [`Inspection::open`]. Creates it if it does not exist.
    pub fn for_writing(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        let data_dir = DataDir::open(dir)?;
        DiskReserve::new(dir, options)?.make_room_for_start();
        Self::of(data_dir, options)
    }

    /// Inspects `dir`, which may be read-only. It cannot be opened afterwards.
    pub fn read_only(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        let data_dir = DataDir::open_read_only(dir)?;
        if data_dir.format() == Format::Switching {
            return Err(StoreError::NotADataDirectory {
                path: dir.to_owned(),
                detail: "its migration was interrupted: start the server to complete it".into(),
            });
        }
        Self::of(data_dir, options)
    }

    fn of(data_dir: DataDir, options: &RocksOptions) -> Result<Self, StoreError> {
        Ok(Self {
            found: Found::read(&data_dir, options)?,
            data_dir,
            options: options.clone(),
        })
    }

    /// Reads and verifies the values that are not log entries. Returns a copy of the catalog, and the number of all of them.
    pub fn catalog(&self) -> Result<(Arc<MemoryStore>, u64), StoreError> {
        let values = match &self.found {
            Found::One(old) => old.small_values()?,
            Found::Switching => SmallValues::new(),
            Found::Current(scan) => scan.small_values.clone(),
        };
        let count = values.len() as u64;
        let mut set = WriteSet::new();
        for ((family, key), value) in values {
            if family == Family::Catalog {
                set.put(family, key, value);
            }
        }
        let catalog = MemoryStore::new();
        catalog.submit(set, Box::new(drop));
        Ok((Arc::new(catalog), count))
    }

    /// Reads and verifies the whole index, and then each log entry until `visit` breaks.
    pub fn visit_entries(
        &mut self,
        visit: &mut dyn FnMut(LogKey, Result<Bytes, StoreError>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let options = &self.options;
        let mut visit = |key, value| match options.check_cancelled() {
            Ok(()) => visit(key, value),
            Err(_) => ControlFlow::Break(()),
        };
        match &mut self.found {
            Found::One(old) => old.visit_entries(&mut visit)?,
            Found::Switching => {}
            Found::Current(scan) => {
                scan.verify_index(options)?;
                scan.visit_entries(&mut visit)?;
            }
        }
        options.check_cancelled()
    }

    /// Complete only after [`Inspection::visit_entries`].
    pub fn findings(&self) -> Vec<Finding> {
        match &self.found {
            Found::Current(scan) => scan.findings(),
            Found::One(_) | Found::Switching => Vec::new(),
        }
    }

    /// Fails if [`Inspection::open`] would, because a segment with records or the end of the log is lost.
    pub fn check_segments(&self) -> Result<(), StoreError> {
        match &self.found {
            Found::Current(scan) => scan.check_segments(),
            Found::One(_) | Found::Switching => Ok(()),
        }
    }

    /// Opens the store, after a migration if it needs one. Corrects the findings that cost no data.
    pub fn open(self) -> Result<RocksStore, StoreError> {
        let Self {
            mut data_dir,
            found,
            options,
        } = self;
        let scan = match found {
            Found::Current(scan) => *scan,
            Found::One(old) => {
                migration::migrate(&mut data_dir, *old, &options)?;
                scan_directory(&data_dir, &data_dir.rocks_path(), &options)?
            }
            Found::Switching => {
                migration::complete(&mut data_dir)?;
                scan_directory(&data_dir, &data_dir.rocks_path(), &options)?
            }
        };
        scan.check_segments()?;
        if let Some(damage) = &scan.index_damage {
            warn!(%damage, "the index of the log is damaged");
        }
        data_dir.claim()?;
        migration::remove_old_files(&data_dir)?;
        RocksStore::start(data_dir, scan, &options)
    }
}

impl RocksStore {
    /// Opens the data directory `dir`, or creates it. Reads the summaries of old segments, but no records, unless the directory
    /// [needs a migration](crate::needs_migration).
    pub fn open(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        Inspection::for_writing(dir, options)?.open()
    }
}
