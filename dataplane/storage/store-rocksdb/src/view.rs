//! Creates a view: a temporary folder with links to RocksDB's files, and with shortened copies of those that end in a torn write.
//! RocksDB can then read the database without changing the originals.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anabranch_store::StoreError;

use crate::fault::io_error;

/// A file of which a view shows only the first `bytes`.
pub(crate) struct ShortenedFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: u64,
}

/// Removes the folder when it is dropped.
pub(crate) struct View(PathBuf);

impl View {
    /// Shows the folder `rocks` at `path`. The files in `shortened` are copied, and the others are linked. `None` if no file
    /// needs to be shortened.
    pub(crate) fn if_needed(
        rocks: &Path,
        shortened: &[ShortenedFile],
        path: PathBuf,
    ) -> Result<Option<Self>, StoreError> {
        // Removes the view that a crash has left.
        drop(Self(path.clone()));
        if shortened.is_empty() {
            return Ok(None);
        }
        let view = Self(path);
        view.fill(rocks, shortened).map_err(|error| {
            let error = io::Error::new(error.kind(), format!("{}: {error}", view.0.display()));
            io_error("create a temporary folder", &error)
        })?;
        Ok(Some(view))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    fn fill(&self, rocks: &Path, shortened: &[ShortenedFile]) -> io::Result<()> {
        fs::create_dir(&self.0)?;
        for entry in fs::read_dir(std::path::absolute(rocks)?)? {
            let source = entry?.path();
            let name = source.file_name();
            let target = self.0.join(name.unwrap_or_default());
            match shortened.iter().find(|file| file.path.file_name() == name) {
                Some(file) => {
                    let mut complete = File::open(&source)?.take(file.bytes);
                    io::copy(&mut complete, &mut File::create(target)?)?;
                }
                None => symlink(&source, target)?,
            }
        }
        Ok(())
    }
}

impl Drop for View {
    fn drop(&mut self) {
        // If this fails, the next view cannot be created and reports why.
        let _ = fs::remove_dir_all(&self.0);
    }
}
