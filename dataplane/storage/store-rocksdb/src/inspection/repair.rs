//! Implements `anabranch check --repair`: repairs the damage that makes a start reject a data directory.
//!
//! A repair that fails keeps its finished steps, and can be repeated. No repair deletes a file that it cannot build again.

use std::fs;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anabranch_store::{Family, StoreError};
use rocksdb::DB;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{Found, Inspection, scan_directory};
use crate::data_dir::{DataDir, existing_format, sync_directory};
use crate::fault::{io_error, rocks_error};
use crate::open::Database;
use crate::options::RocksOptions;
use crate::sync_receipt::Synced;
use crate::{manifest, tuning};

/// In the data directory: a `rocks/` with a new manifest.
const STAGING: &str = "rocks.repair";

/// Repairs the data directory `dir`. Returns a sentence for each change.
///
/// Calls `mark_outdated` before it accepts a log without its end, after which the directory is like an older copy of itself.
pub fn repair(
    dir: &Path,
    options: &RocksOptions,
    mark_outdated: impl FnOnce() -> io::Result<()>,
) -> Result<Vec<String>, StoreError> {
    existing_format(dir)?;
    let data_dir = DataDir::open(dir)?;
    let mut changes = Vec::new();
    let mut found = match Found::read(&data_dir, options) {
        Err(StoreError::NeedsRepair { .. }) => {
            let kept = rebuild_manifest(&data_dir, options)?;
            changes.push(format!(
                "built the manifest again from the tables, and kept the old files in {}",
                kept.display()
            ));
            Found::read(&data_dir, options)?
        }
        found => found?,
    };
    match &mut found {
        Found::One(old) => {
            let mut damaged = 0_u64;
            old.visit_entries(&mut |_, value| {
                damaged += u64::from(value.is_err());
                ControlFlow::Continue(())
            })?;
            if damaged > 0 {
                old.keep_damage();
                changes.push(format!(
                    "migrated to data format 2, where {damaged} log entries stay damaged"
                ));
            }
        }
        Found::Switching => changes.push("completed the migration to data format 2".to_owned()),
        Found::Current(current) => {
            current.verify_index(options)?;
            if current.index_damage.is_some() {
                changes.push("built the index again from the log".to_owned());
            }
            if current.findings().iter().any(|it| !it.is_damage) {
                changes.push("removed the invalid end of the manifest".to_owned());
            }
            for number in std::mem::take(&mut current.lost) {
                current.fill(number)?;
                let file = current.files.path(number);
                changes.push(format!(
                    "filled the lost part of {} with zeros",
                    file.display()
                ));
            }
            if let Synced::Damaged(file) = &current.synced {
                changes.push(format!("wrote {} again", file.display()));
            }
            if current.check_end().is_err() {
                mark_outdated()
                    .map_err(|error| io_error("mark the directory as outdated", &error))?;
                // The start below records the new end.
                current.synced = Synced::Unknown;
                changes.push("accepted the loss of the newest writes".to_owned());
            }
        }
    }
    if !changes.is_empty() {
        let options = options.clone();
        drop(
            Inspection {
                found,
                data_dir,
                options,
            }
            .open()?,
        );
    }
    Ok(changes)
}

/// Replaces `rocks/` by a folder with the same tables and a new manifest. Returns where the old folder is.
fn rebuild_manifest(data_dir: &DataDir, options: &RocksOptions) -> Result<PathBuf, StoreError> {
    let rocks = data_dir.rocks_path();
    let staging = data_dir.path().join(STAGING);
    // An interrupted repair may have left the folder. If the removal fails, creating the folder reports the cause.
    let _ = fs::remove_dir_all(&staging);
    let replaced = stage(data_dir, &staging, options).and_then(|()| {
        let exchanged = renameat_with(CWD, &staging, CWD, &rocks, RenameFlags::EXCHANGE);
        exchanged.map_err(|error| fail(&error.into()))
    });
    if replaced.is_err() {
        let _ = fs::remove_dir_all(&staging);
    }
    replaced?;
    let mut names =
        (1..=u32::MAX).map(|number| data_dir.path().join(format!("rocks.damaged-{number}")));
    let kept = names
        .find(|it| !it.exists())
        .expect("far fewer than 2^32 repairs");
    fs::rename(&staging, &kept).map_err(|error| fail(&error))?;
    sync_directory(data_dir.path())?;
    Ok(kept)
}

/// Leaves a database in `staging` with which the store opens.
fn stage(data_dir: &DataDir, staging: &Path, options: &RocksOptions) -> Result<(), StoreError> {
    let corrupt = |family, detail: String| StoreError::Corrupt {
        doing: DOING,
        family,
        entry: None,
        detail: detail.into(),
    };
    fs::create_dir(staging).map_err(|error| fail(&error))?;
    // RocksDB never changes a table, so both folders can share them.
    for table in manifest::tables(&data_dir.rocks_path())? {
        let link = staging.join(table.file_name().unwrap_or_default());
        fs::hard_link(&table, link).map_err(|error| fail(&error))?;
    }
    let base = tuning::database(options);
    let families = DB::repair(&base, staging)
        .and_then(|()| DB::list_cf(&base, staging))
        .map_err(|error| rocks_error(DOING, Family::Log, &error))?;
    // RocksDB moves the tables that it cannot read to the folder `lost`, and goes on without them.
    if let Some(table) = manifest::tables(&staging.join("lost"))?.first() {
        let name = table.file_name().unwrap_or_default().display();
        return Err(corrupt(
            Family::Log,
            format!("the table {name} is damaged too"),
        ));
    }
    // Each server writes to the catalog at its first start.
    if !families.iter().any(|name| name == Family::Catalog.name()) {
        return Err(corrupt(
            Family::Catalog,
            "no table has the catalog".to_owned(),
        ));
    }
    let _ = fs::remove_dir_all(staging.join("lost"));
    // Creates the families that have no tables.
    drop(Database::open(staging, options)?);
    // Only the manifest knew the order of the tables, so the log is the better source.
    Database::mark(staging)?;
    scan_directory(data_dir, staging, options).map(drop)
}

const DOING: &str = "build the manifest again";

fn fail(error: &io::Error) -> StoreError {
    io_error(DOING, error)
}
