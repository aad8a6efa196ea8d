//! Keeps the index entries of lost segments, which a repair has filled with zeros. Their frames are gone, so a rebuild of the
//! index takes the entries from here.
//!
//! ```text
//! DIR/filled/NUMBER   (key (24) ‖ length (1) ‖ run with this one pointer), for each entry ‖ CRC-32C (4)
//! ```

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, Order, StoreError};

use crate::data_dir::sync_directory;
use crate::fault::io_error;
use crate::open::Database;
use crate::pointers::{self, Pointer, PointerRun};
use crate::segments::files::OpenSegments;
use crate::segments::frame::{Frame, LogPosition};
use crate::segments::reader::visit_frames;

const FOLDER: &str = "filled";
const DOING: &str = "keep the index of a filled segment";

/// What the index is built from.
pub(crate) enum Source<'a> {
    Frame(&'a Frame),
    Kept { key: &'a [u8], pointer: Pointer },
}

/// The filled segments of a data directory.
#[derive(Clone)]
pub(crate) struct Filled(PathBuf);

impl Filled {
    pub(crate) fn of(data_dir: &Path) -> Self {
        Self(data_dir.to_owned())
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.0.join(FOLDER).join(segment.to_string())
    }

    /// Keeps what `database` knows about `segment`. Call it before the segment is filled.
    pub(crate) fn keep(&self, database: &Database, segment: u64) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        for entry in pointers::entries(database, &KeyRange::prefix([]), Order::Forward) {
            let (place, pointer) = entry?;
            if pointer.value.position.segment == segment {
                let run = PointerRun::new(place, pointer);
                let stored = run.encode();
                let len = u8::try_from(stored.len()).expect("one pointer is short");
                bytes.extend([&run.key()[..], &[len], &stored].concat());
            }
        }
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let folder = self.0.join(FOLDER);
        let path = self.path(segment);
        let write = || {
            fs::create_dir_all(&folder)?;
            let new = path.with_extension("new");
            let mut file = File::create(&new)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            fs::rename(new, &path)
        };
        write().map_err(|error| io_error(DOING, &error))?;
        sync_directory(&folder)?;
        sync_directory(&self.0)
    }

    /// Like [`visit_frames`], with the kept entries in the place of a filled segment. The number of a released segment is never
    /// used again, so its file has no effect.
    pub(crate) fn visit_log(
        &self,
        segments: &OpenSegments,
        directory: u128,
        end: LogPosition,
        visit: &mut dyn FnMut(Source<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let old = segments
            .numbers()
            .take_while(|number| *number < end.segment);
        let mut filled: VecDeque<u64> =
            old.filter(|segment| self.path(*segment).exists()).collect();
        let whole = segments.only(segments.numbers().filter(|number| !filled.contains(number)));
        visit_frames(&Arc::new(whole), directory, end, &mut |frame| {
            while filled
                .front()
                .is_some_and(|segment| *segment < frame.placement.position.segment)
            {
                filled
                    .pop_front()
                    .map_or(Ok(()), |segment| self.visit_kept(segment, visit))?;
            }
            visit(Source::Frame(frame))
        })?;
        filled
            .into_iter()
            .try_for_each(|it| self.visit_kept(it, visit))
    }

    fn visit_kept(
        &self,
        segment: u64,
        visit: &mut dyn FnMut(Source<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let path = self.path(segment);
        let bytes = fs::read(&path).map_err(|error: io::Error| io_error(DOING, &error))?;
        let damaged = || StoreError::Corrupt {
            doing: "build the index again",
            family: Family::Log,
            entry: None,
            detail: format!("{} is damaged", path.display()).into(),
        };
        let (mut rest, checksum) = bytes.split_last_chunk().ok_or_else(damaged)?;
        if crc32c::crc32c(rest) != u32::from_be_bytes(*checksum) {
            return Err(damaged());
        }
        while let Some((key, after)) = rest.split_at_checked(LogKey::LEN) {
            let (len, after) = after.split_first().ok_or_else(damaged)?;
            let (stored, after) = after
                .split_at_checked(usize::from(*len))
                .ok_or_else(damaged)?;
            let run = PointerRun::decode(key, stored).ok_or_else(damaged)?;
            let (_, pointer) = run.entry(run.places().start.1);
            visit(Source::Kept { key, pointer })?;
            rest = after;
        }
        Ok(())
    }
}
