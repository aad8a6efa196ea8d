//! Reads a data directory without a change. A check does nothing else, and a start does it first: all that can make it refuse the
//! directory is found before the first write.

mod repair;
mod survey;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, Store, StoreError, WriteSet};
use bytes::Bytes;
use tracing::warn;

pub use self::repair::repair;
pub(crate) use self::survey::Survey;
use crate::data_dir::{DataDir, Format};
use crate::migration::{self, OldStore};
use crate::options::RocksOptions;
use crate::rocks_store::RocksStore;
use crate::segments::files::SegmentFiles;

/// Takes a log entry, or the [`StoreError::Corrupt`] that reading it gives.
pub(crate) type VisitEntry<'a> =
    dyn FnMut(LogKey, Result<Bytes, StoreError>) -> ControlFlow<()> + 'a;

/// Something that is wrong with the files of a data directory, and that a repair corrects.
#[derive(Clone, Debug)]
pub struct Finding {
    pub text: String,
    /// False for what a power loss leaves behind on a healthy disk.
    pub is_damage: bool,
}

/// A locked data directory that is readable.
pub struct Inspection {
    /// Before `data_dir`, whose lock must outlast it.
    found: Found,
    data_dir: DataDir,
    options: RocksOptions,
}

enum Found {
    One(Box<OldStore>),
    /// Nothing is readable until the migration is complete.
    Switching,
    Current(Box<Survey>),
}

impl Found {
    fn read(data_dir: &DataDir, options: &RocksOptions) -> Result<Self, StoreError> {
        Ok(match data_dir.format() {
            Format::One => Self::One(Box::new(OldStore::open(data_dir)?)),
            Format::Switching => Self::Switching,
            Format::Current => {
                Self::Current(Box::new(survey(data_dir, &data_dir.rocks_path(), options)?))
            }
        })
    }
}

/// Reads the log of `data_dir` with the database in `rocks`.
fn survey(data_dir: &DataDir, rocks: &Path, options: &RocksOptions) -> Result<Survey, StoreError> {
    let files = SegmentFiles::open(&data_dir.log_path(), options, data_dir.access())?;
    Survey::take(data_dir, rocks, Arc::new(files), options)
}

impl Inspection {
    /// Inspects `dir` before [`Inspection::open`]. Creates it if it does not exist.
    pub fn for_writing(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        Self::of(DataDir::open(dir)?, options)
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
            Found::Current(survey) => survey.small_values.clone(),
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
            Found::Current(survey) => {
                survey.verify_index(options)?;
                survey.visit_entries(&mut visit)?;
            }
        }
        options.check_cancelled()
    }

    /// Complete only after [`Inspection::visit_entries`].
    pub fn findings(&self) -> Vec<Finding> {
        match &self.found {
            Found::Current(survey) => survey.findings(),
            Found::One(_) | Found::Switching => Vec::new(),
        }
    }

    /// Fails if [`Inspection::open`] would, because a segment with records is lost.
    pub fn check_segments(&self) -> Result<(), StoreError> {
        match &self.found {
            Found::Current(survey) => survey.check_segments(),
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
        let survey = match found {
            Found::Current(survey) => *survey,
            Found::One(old) => {
                migration::migrate(&mut data_dir, *old, &options)?;
                survey(&data_dir, &data_dir.rocks_path(), &options)?
            }
            Found::Switching => {
                migration::complete(&mut data_dir)?;
                survey(&data_dir, &data_dir.rocks_path(), &options)?
            }
        };
        survey.check_segments()?;
        if let Some(damage) = &survey.index_damage {
            warn!(%damage, "the index of the log is damaged");
        }
        data_dir.claim()?;
        migration::remove_old_files(&data_dir)?;
        RocksStore::start(data_dir, survey, &options)
    }
}

/// The values that are not log entries.
pub(crate) type SmallValues = std::collections::BTreeMap<(Family, Vec<u8>), Bytes>;
