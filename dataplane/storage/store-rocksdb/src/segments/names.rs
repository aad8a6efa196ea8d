//! The file names of segments: the number of the segment with 16 digits, and the extension `.segment`.

use std::fs;
use std::path::Path;

pub(super) fn file_name(number: u64) -> String {
    format!("{number:016}.segment")
}

/// `None` if `path` is not the name of a segment.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.strip_suffix(".segment")?.parse().ok()
}

/// Whether `directory` exists and has segments.
pub(crate) fn has_segments(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| number_of(&entry.path()).is_some())
}
