//! Reads a directory of the current format as a start finds it: RocksDB's tables, and the log after them. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, StoreError};
use bytes::Bytes;

use crate::data_dir::DataDir;
use crate::fault::{damaged_value, io_error};
use crate::filled::{Filled, Source};
use crate::index::{Index, Replay, position};
use crate::index_rebuild;
use crate::manifest::{self, Manifest};
use crate::open::{Database, TableCheck};
use crate::options::RocksOptions;
use crate::pointers::{self, Pointer};
use crate::segments::contents::key;
use crate::segments::files::SegmentFiles;
use crate::segments::frame::{Frame, LogPosition, StoredOperation, ValuePointer};
use crate::segments::reader::read_value;
use crate::sync_receipt::{SyncReceipt, Synced};
use crate::values::{SmallValues, VisitEntry};
use crate::view::{ShortenedFile, View};

/// Something that is wrong with the files of a data directory, and that a repair corrects.
#[derive(Clone, Debug)]
pub struct Finding {
    pub text: String,
    /// False for what a power loss leaves behind on a healthy disk.
    pub is_damage: bool,
}

/// What a data directory contains, and what is damaged in it.
pub(crate) struct DirectoryScan {
    pub(crate) files: Arc<SegmentFiles>,
    pub(crate) replay: Replay,
    pub(crate) small_values: SmallValues,
    /// Why the index must be built again. The segments have all that this needs.
    pub(crate) index_damage: Option<StoreError>,
    /// Segments with entries that are missing or too short.
    pub(crate) lost: BTreeSet<u64>,
    pub(crate) synced: Synced,
    manifest: Option<Manifest>,
    /// `None` if RocksDB has stored nothing yet.
    database: Option<Database>,
    /// Declared after `database`, which has the files of the view open until it is dropped.
    view: Option<View>,
    directory: u128,
    filled: Filled,
}

impl DirectoryScan {
    /// Fails if the store cannot be opened with the database in `rocks`.
    pub(crate) fn read(
        data_dir: &DataDir,
        rocks: &Path,
        files: Arc<SegmentFiles>,
        options: &RocksOptions,
    ) -> Result<Self, StoreError> {
        let manifest = Manifest::read(rocks)?;
        let torn: Vec<_> = manifest
            .iter()
            .filter_map(|manifest| {
                Some(ShortenedFile {
                    path: manifest.path.clone(),
                    bytes: manifest.invalid_at?,
                })
            })
            .collect();
        let view = View::if_needed(rocks, &torn, data_dir.scratch_path())?;
        let blame = |error: StoreError| match (&manifest, &error) {
            (Some(manifest), StoreError::Corrupt { .. }) => manifest.blame(&error),
            _ => error,
        };
        let path = view.as_ref().map_or(rocks, View::path);
        let opened = manifest.as_ref().map(|_| open_database(path, options));
        let (database, open_error) = opened.transpose().map_err(blame)?.unzip();
        let lacks_tables = match &database {
            Some(database) => lacks_newest_table(database, rocks)?,
            None => false,
        };
        let directory = data_dir.uid().to_bits();
        let read = || -> Result<Self, StoreError> {
            let CheckedTables {
                database,
                index_damage,
            } = match database {
                Some(database) => check_tables(database, rocks, open_error.flatten())?,
                None => CheckedTables::default(),
            };
            let replay = Replay::read(database.as_ref(), &files.segments(), directory)?;
            let mut scan = Self {
                synced: SyncReceipt::read(data_dir)?,
                replay,
                files,
                small_values: SmallValues::new(),
                index_damage: None,
                lost: BTreeSet::new(),
                manifest: manifest.clone(),
                database,
                view,
                directory,
                filled: Filled::of(data_dir.path()),
            };
            scan.read_small_values()?;
            let found = index_damage.map_or_else(|| scan.find_lost_segments(), Err);
            scan.note_index_damage(found, options)?;
            Ok(scan)
        };
        // A manifest without its end describes an earlier state, of which tables and segments are gone.
        if lacks_tables || !torn.is_empty() {
            read().map_err(blame)
        } else {
            read()
        }
    }

    /// Opens RocksDB for writes, builds the index again if it is damaged, and replays the log.
    pub(crate) fn open_index(
        self,
        data_dir: &DataDir,
        options: &RocksOptions,
    ) -> Result<Index, StoreError> {
        drop((self.database, self.view));
        let segments = self.files.segments();
        let database = match self.index_damage {
            Some(_) => index_rebuild::rebuild(data_dir, &segments, options)?,
            None => Database::open(&data_dir.rocks_path(), options)?,
        };
        Index::open(database, &segments, self.replay)
    }

    fn read_small_values(&mut self) -> Result<(), StoreError> {
        let values = &mut self.small_values;
        if let Some(database) = &self.database {
            for family in [Family::Raft, Family::Catalog] {
                database.scan_all(family, &mut |key, value| {
                    values.insert((family, key.to_vec()), Bytes::copy_from_slice(value));
                })?;
            }
        }
        let segments = self.files.segments();
        let operations = self.replay.frames.iter().flat_map(Frame::operations);
        for operation in operations.filter(|operation| operation.family() != Family::Log) {
            match operation {
                StoredOperation::Put { family, key, value } => {
                    values.insert(
                        (family, key.to_vec()),
                        read_value(&segments, family, key, value)?,
                    );
                }
                StoredOperation::Delete { family, key } => {
                    values.remove(&(family, key.to_vec()));
                }
                StoredOperation::DeleteRange { family, start, end } => {
                    remove_range(values, (family, start.to_vec()), (family, end.to_vec()));
                }
            }
        }
        Ok(())
    }

    /// Reads the index only for segments that are shorter than their allocated size.
    fn find_lost_segments(&mut self) -> Result<(), StoreError> {
        let Some(database) = &self.database else {
            return Ok(());
        };
        let segments = self.files.segments();
        let contents = self.replay.final_contents();
        let mut short = BTreeMap::new();
        // Check only the segments before the flush position, because the replay has already read the later ones.
        for number in contents.occupancy.used(self.replay.flushed.segment) {
            let Some(segment) = segments.get(number) else {
                self.lost.insert(number);
                continue;
            };
            let bytes = segment
                .file_bytes()
                .map_err(|error| io_error("read the log", &error))?;
            // A regrouped segment can be larger than the others.
            let expected = contents
                .occupancy
                .of(number)
                .used_bytes
                .max(self.files.size_of(number).into());
            if bytes < expected {
                short.insert(number, bytes);
            }
        }
        for remains in contents.find_remains(&short.keys().copied().collect()) {
            let number = remains.segment;
            for last in remains.run_ends() {
                if let Some(Pointer { value: entry, .. }) = pointers::find(database, &last)?
                    && entry.position.segment == number
                    && u64::from(entry.position.offset) + u64::from(entry.len) > short[&number]
                {
                    self.lost.insert(number);
                }
            }
        }
        Ok(())
    }

    /// If `read` has failed because of damage, records that the index is damaged. Fails if the index cannot be built again.
    fn note_index_damage(
        &mut self,
        read: Result<(), StoreError>,
        options: &RocksOptions,
    ) -> Result<(), StoreError> {
        match (read, &self.database) {
            (Err(damage @ StoreError::Corrupt { .. }), Some(database)) => {
                index_rebuild::check(
                    database,
                    &self.files.segments(),
                    &self.filled,
                    self.directory,
                    options,
                )?;
                self.index_damage = Some(damage);
                Ok(())
            }
            (read, _) => read,
        }
    }

    /// Reads the whole index.
    pub(crate) fn verify_index(&mut self, options: &RocksOptions) -> Result<(), StoreError> {
        let read = match (&self.database, &self.index_damage) {
            (Some(database), None) => database.scan_all(Family::Log, &mut |_, _| ()),
            _ => Ok(()),
        };
        self.note_index_damage(read, options)
    }

    /// Accepts the loss of a segment.
    pub(crate) fn fill(&self, segment: u64) -> Result<(), StoreError> {
        if let Some(database) = self
            .database
            .as_ref()
            .filter(|_| self.index_damage.is_none())
        {
            self.filled.keep(database, segment)?;
        }
        let used_bytes = self
            .replay
            .final_contents()
            .occupancy
            .of(segment)
            .used_bytes;
        self.files.fill(segment, used_bytes)
    }

    /// Fails if a segment with records or the end of the log is lost.
    pub(crate) fn check_segments(&self) -> Result<(), StoreError> {
        self.losses().next().map_or(Ok(()), Err)
    }

    fn losses(&self) -> impl Iterator<Item = StoreError> {
        self.lost_segments().chain(self.check_end().err())
    }

    /// Fails if the end of the log is lost.
    pub(crate) fn check_end(&self) -> Result<(), StoreError> {
        let synced = match self.synced {
            Synced::AtLeast(synced) if synced > self.replay.end => synced,
            _ => return Ok(()),
        };
        let detail = format!(
            "was synced up to byte {}, but the log ends at byte {} of segment {}, so this volume has lost acknowledged writes. \
             Put the intact files back, or replace the volume if other replicas have its shards. Otherwise \
             `anabranch check --repair` accepts the loss",
            synced.offset, self.replay.end.offset, self.replay.end.segment
        );
        Err(StoreError::NeedsRepair {
            file: self.files.path(synced.segment),
            detail: detail.into(),
        })
    }

    /// One error for each segment that is missing or too short.
    fn lost_segments(&self) -> impl Iterator<Item = StoreError> {
        self.lost.iter().map(|number| {
            let is_there = self.files.segments().get(*number).is_some();
            let fault = if is_there { "is too short" } else { "is missing" };
            let detail = format!(
                "{fault}, and this segment has records. Put the intact file back, or run `anabranch check --repair`, after which \
                 the server starts and only the shards that have lost records fail"
            );
            StoreError::NeedsRepair {
                file: self.files.path(*number),
                detail: detail.into(),
            }
        })
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let torn = self.manifest.iter().filter_map(|manifest| {
            let file = manifest.path.display();
            let at = manifest.invalid_at?;
            Some(Finding {
                text: format!("{file} is invalid from byte {at} on. The log has what that part recorded: a start or a repair removes it"),
                is_damage: false,
            })
        });
        let index = self.index_damage.iter().map(|damage| {
            format!("the index is damaged ({damage}). `anabranch check --repair` builds it again from the log")
        });
        let lost = self.losses().map(|lost| lost.to_string());
        let receipt = match &self.synced {
            Synced::Damaged(file) => Some(format!(
                "{} is damaged, so the end of the log is not verified. A start or a repair writes the file again",
                file.display()
            )),
            _ => None,
        };
        let damage = index.chain(lost).chain(receipt).map(|text| Finding {
            text,
            is_damage: true,
        });
        torn.chain(damage).collect()
    }

    /// Visits the entries that the index has after the replay.
    pub(crate) fn visit_entries(&self, visit: &mut VisitEntry<'_>) -> Result<(), StoreError> {
        let segments = self.files.segments();
        let mut changes = Changes::of(&self.replay.frames);
        let mut is_done = false;
        let mut take = |key: &[u8],
                        read: &dyn Fn() -> Result<Bytes, StoreError>|
         -> Result<(), StoreError> {
            if is_done {
                return Ok(());
            }
            let key = LogKey::decode(key)
                .map_err(|error| damaged_value(Family::Log, key, &error.to_string()))?;
            is_done = match read() {
                value @ (Ok(_) | Err(StoreError::Corrupt { .. })) => visit(key, value).is_break(),
                Err(error) => return Err(error),
            };
            Ok(())
        };
        match (&self.database, &self.index_damage) {
            (None, _) => {}
            (Some(database), None) => {
                for entry in pointers::entries(database, &KeyRange::prefix([]), Order::Forward) {
                    let ((shard, index), pointer) = entry?;
                    let key = key(shard, index);
                    if !changes.replaces(&key) {
                        take(&key, &|| {
                            read_value(&segments, Family::Log, &key, pointer.value)
                        })?;
                    }
                }
            }
            (Some(_), Some(_)) => {
                let contents = self.replay.final_contents();
                // Holds the entries of one segment at a time. After a truncation, a segment has an entry twice, and the later
                // copy counts.
                let mut entries = BTreeMap::<Vec<u8>, ValuePointer>::new();
                let mut take_all = |entries: BTreeMap<Vec<u8>, ValuePointer>| {
                    entries.iter().try_for_each(|(key, value)| {
                        take(key, &|| read_value(&segments, Family::Log, key, *value))
                    })
                };
                let mut add = |key: &[u8], value: ValuePointer| {
                    let segment = value.position.segment;
                    if contents.segment_of(key) == Some(segment)
                        && !changes.entries.contains_key(key)
                    {
                        let any = entries.values().next();
                        if any.is_some_and(|entry| entry.position.segment != segment) {
                            take_all(std::mem::take(&mut entries))?;
                        }
                        entries.insert(key.to_vec(), value);
                    }
                    Ok(())
                };
                let mut visit = |source: Source<'_>| match source {
                    Source::Frame(frame) => {
                        frame
                            .operations()
                            .try_for_each(|operation| match operation {
                                StoredOperation::Put {
                                    family: Family::Log,
                                    key,
                                    value,
                                } => add(key, value),
                                _ => Ok(()),
                            })
                    }
                    Source::Kept { key, pointer } => add(key, pointer.value),
                };
                let end = self.replay.flushed;
                self.filled
                    .visit_log(&segments, self.directory, end, &mut visit)?;
                take_all(entries)?;
            }
        }
        for (&key, &value) in &changes.entries {
            if let Some(value) = value {
                take(key, &|| read_value(&segments, Family::Log, key, value))?;
            }
        }
        Ok(())
    }
}

/// What frames change in the index.
struct Changes<'a> {
    /// `None` for a deleted entry.
    entries: BTreeMap<&'a [u8], Option<ValuePointer>>,
    /// The deleted ranges that [`Changes::replaces`] has not passed yet, with the first one at the end.
    deleted: Vec<Range<&'a [u8]>>,
}

impl<'a> Changes<'a> {
    fn of(frames: &'a [Frame]) -> Self {
        let mut entries = BTreeMap::new();
        let mut deleted = Vec::new();
        let operations = frames.iter().flat_map(Frame::operations);
        for operation in operations.filter(|operation| operation.family() == Family::Log) {
            match operation {
                StoredOperation::Put { key, value, .. } => {
                    entries.insert(key, Some(value));
                }
                StoredOperation::Delete { key, .. } => {
                    entries.insert(key, None);
                }
                StoredOperation::DeleteRange { start, end, .. } => {
                    remove_range(&mut entries, start, end);
                    deleted.push(start..end);
                }
            }
        }
        deleted.sort_unstable_by(|one, other| (other.start, other.end).cmp(&(one.start, one.end)));
        Self { entries, deleted }
    }

    /// Whether the frames delete or write `key`. Call it with increasing keys.
    fn replaces(&mut self, key: &[u8]) -> bool {
        while self.deleted.pop_if(|range| range.end <= key).is_some() {}
        self.deleted.last().is_some_and(|range| range.start <= key)
            || self.entries.contains_key(key)
    }
}

fn remove_range<K: Ord, V>(map: &mut BTreeMap<K, V>, start: K, end: K) {
    map.extract_if(start..end, |_, _| true).for_each(drop);
}

/// Also returns the error of a table that RocksDB could not open.
fn open_database(
    path: &Path,
    options: &RocksOptions,
) -> Result<(Database, Option<StoreError>), StoreError> {
    match Database::open_read_only(path, options, TableCheck::AtOpen) {
        Ok(database) => Ok((database, None)),
        Err(error) if error.is_retryable() => Err(error),
        Err(error) => Ok((
            Database::open_read_only(path, options, TableCheck::AtRead)?,
            Some(error),
        )),
    }
}

/// Whether the folder has a table that is newer than all in the manifest.
fn lacks_newest_table(database: &Database, rocks: &Path) -> Result<bool, StoreError> {
    let named = database.tables()?;
    let newest = manifest::tables(rocks)?.pop();
    Ok(newest.is_some_and(|path| {
        !named
            .iter()
            .any(|table| path.ends_with(table.name.trim_start_matches('/')))
    }))
}

/// The result of [`check_tables`].
#[derive(Default)]
struct CheckedTables {
    /// `None` if RocksDB has stored nothing yet.
    database: Option<Database>,
    index_damage: Option<StoreError>,
}

/// Compares the table files with the manifest. Fails if a table with small values is missing.
fn check_tables(
    database: Database,
    rocks: &Path,
    open_error: Option<StoreError>,
) -> Result<CheckedTables, StoreError> {
    let corrupt = |family, detail: String| StoreError::Corrupt {
        doing: "open the database",
        family,
        entry: None,
        detail: detail.into(),
    };
    let mut index_damage = Database::is_marked(rocks)
        .then(|| corrupt(Family::Log, "a read has found damage".to_owned()));
    for table in database.tables()? {
        let path = rocks.join(table.name.trim_start_matches('/'));
        let fault = match path.metadata() {
            Ok(file) if file.len() == table.size as u64 => continue,
            Ok(file) => format!("has {} bytes instead of {}", file.len(), table.size),
            Err(error) if error.kind() == io::ErrorKind::NotFound => "is missing".to_owned(),
            Err(error) => return Err(io_error("open the database", &error)),
        };
        let family = Family::ALL
            .into_iter()
            .find(|family| family.name() == table.column_family_name);
        let damage = corrupt(
            family.unwrap_or(Family::Log),
            format!("{} {fault}", path.display()),
        );
        if family != Some(Family::Log) {
            return Err(damage);
        }
        index_damage = Some(damage);
    }
    // RocksDB creates the families one by one, and a rebuild removes that of the index.
    for family in Family::ALL.into_iter().filter(|it| !database.has(*it)) {
        let damage = corrupt(
            family,
            "the manifest does not have this column family".to_owned(),
        );
        if family == Family::Log {
            index_damage = Some(damage);
        } else if position(&database)? == LogPosition::default() {
            return Ok(CheckedTables::default());
        } else {
            return Err(damage);
        }
    }
    let index_damage = match (index_damage, open_error) {
        // If the table belongs to another family, reading its values fails.
        (None, Some(damage @ StoreError::Corrupt { .. })) | (Some(damage), _) => Some(damage),
        (None, Some(error)) => return Err(error),
        (None, None) => None,
    };
    Ok(CheckedTables {
        database: Some(database),
        index_damage,
    })
}
