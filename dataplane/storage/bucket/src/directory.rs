//! A directory as a bucket, for `file://` URLs.
//!
//! The file backend of `object_store` is not used: it lists in no order, and reads all names below a folder for each listing.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use anabranch_store::private_files::make_private;
use async_trait::async_trait;
use bytes::Bytes;

use crate::{Backend, BucketError, Listed};

/// Holds objects until they are complete. Listings omit names that start with a dot.
const INCOMPLETE: &str = ".incomplete";
/// The folders at the top of a bucket. The directory itself may have other content, so it keeps its permissions.
const TOP_FOLDERS: [&str; 8] = [
    INCOMPLETE,
    "catalogs",
    "deletions",
    "holds",
    "owners",
    "points",
    "shards",
    "tails",
];
/// An older incomplete object was left by a crash.
const INCOMPLETE_AGE_MAX: Duration = Duration::from_hours(1);

pub(crate) struct Directory(Arc<Root>);

/// The directory of the bucket. It is never created here, because its absence may mean that a volume is not mounted.
struct Root {
    path: PathBuf,
    /// The ownership claim that the directory must have. It identifies the directory and its copies.
    claim: OnceLock<String>,
    has_written: AtomicBool,
}

impl Root {
    /// Fails if the path no longer leads to the directory that has the objects. Usually takes one `stat`.
    fn check(&self) -> Result<(), Failure> {
        let has = |name: &str| self.path.join(name).try_exists();
        let is_empty = |name: &str| {
            let files = unless_absent(fs::read_dir(self.path.join(name)))?;
            io::Result::Ok(files.map(|mut files| files.next().is_none()))
        };
        let is_same = match self.claim.get() {
            // Points name the claim too. An empty `owners` says that the objects are lost.
            Some(claim) => {
                has(&format!("owners/{claim}"))?
                    || is_empty(&format!("points/{claim}"))? == Some(false)
                    || is_empty("owners")? == Some(true)
            }
            None if self.has_written.load(Ordering::Relaxed) => has(INCOMPLETE)? || has("owners")?,
            None => fs::metadata(&self.path).map(|_| true)?,
        };
        is_same.then_some(()).ok_or(Failure::OtherDirectory)
    }

    /// Classifies the failure of a request for the object `name`.
    fn error(&self, failure: Failure, name: String) -> BucketError {
        let text = format!("{}: {failure}", self.path.display());
        match failure {
            Failure::OtherDirectory => BucketError::Unreachable(text),
            Failure::Io(error) => match error.kind() {
                ErrorKind::PermissionDenied => BucketError::Denied(text),
                // A volume may have come or gone during the request.
                _ if matches!(self.check(), Err(Failure::OtherDirectory)) => {
                    self.error(Failure::OtherDirectory, name)
                }
                _ if !self.path.is_dir() => BucketError::NoSuchBucket(text),
                ErrorKind::NotFound => BucketError::Missing { name },
                _ => BucketError::Unreachable(text),
            },
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(
        "the directory lacks the objects that were written to it: mount its volume. If a volume was mounted over them, unmount it \
         and copy them to it. Only if they are lost, create the empty folder `owners` in the directory"
    )]
    OtherDirectory,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Directory {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(Arc::new(Root {
            path,
            claim: OnceLock::new(),
            has_written: AtomicBool::new(false),
        }))
    }

    /// Checks the root, and then runs `work` for the object or folder `name` on a thread that may block.
    async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Root, &str) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, BucketError> {
        let root = Arc::clone(&self.0);
        let name = name.to_owned();
        if name.starts_with('/') || name.split('/').any(|part| part.starts_with('.')) {
            return Err(BucketError::Missing { name });
        }
        let task = tokio::task::spawn_blocking(move || {
            let result = root.check().and_then(|()| work(&root, &name));
            result.map_err(|failure| root.error(failure, name))
        });
        task.await
            .map_err(|error| BucketError::Unreachable(error.to_string()))?
    }
}

#[async_trait]
impl Backend for Directory {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let written = self.run(name, move |root, name| put(root, name, &bytes));
        written.await.map_err(|error| match error {
            BucketError::Missing { name } => {
                BucketError::Unreachable(format!("the folder of {name} was deleted meanwhile"))
            }
            other => other,
        })
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.run(name, |root, name| {
            let mut file = File::open(root.path.join(name))?;
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let len = end.min(file.metadata()?.len()).saturating_sub(start);
            let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
            file.seek(SeekFrom::Start(start))?;
            file.read_exact(&mut bytes)?;
            Ok(bytes.into())
        })
        .await
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<Listed>, BucketError> {
        let after = after.unwrap_or_default().to_owned();
        self.run(folder, move |root, folder| {
            let mut found = Vec::new();
            list(&root.path, folder, &after, max, &mut found)?;
            // If the volume has changed meanwhile, this listing would wrongly show objects as lost.
            root.check()?;
            Ok(found)
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.run(name, |root, name| {
            unless_absent(fs::remove_file(root.path.join(name)))?;
            // Only empty folders can be removed. The top ones stay, because puts use them all the time.
            let below_top: Vec<_> = folders(&root.path, name).skip(1).collect();
            let _ = below_top.iter().rev().try_for_each(fs::remove_dir);
            Ok(())
        })
        .await
    }

    fn expect_claim(&self, claim: &str) {
        self.0.claim.get_or_init(|| claim.to_owned());
    }

    async fn is_on_file_system_of(&self, path: &Path) -> bool {
        let path = path.to_owned();
        let compared = self.run("", move |root, _| {
            Ok(fs::metadata(&root.path)?.dev() == fs::metadata(path)?.dev())
        });
        compared.await.unwrap_or(false)
    }
}

/// The folders of an object, from the top.
fn folders(root: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    name.match_indices('/')
        .map(|(at, _)| root.join(&name[..at]))
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Keeps other users from objects that were stored with wider permissions. The umask of the process protects new ones.
fn protect(root: &Path) {
    for folder in TOP_FOLDERS.map(|name| root.join(name)) {
        if let Err(error) = make_private(&folder) {
            tracing::warn!(path = %folder.display(), %error, "cannot remove the permissions of other users");
        }
    }
}

/// Removes the incomplete objects that crashes have left.
fn remove_abandoned(incomplete: &Path, now: SystemTime) -> io::Result<()> {
    let is_old = |written| {
        now.duration_since(written)
            .is_ok_and(|age| age > INCOMPLETE_AGE_MAX)
    };
    for file in fs::read_dir(incomplete)?.flatten() {
        let written = file.metadata().and_then(|metadata| metadata.modified());
        if written.is_ok_and(is_old) {
            let _ = fs::remove_file(file.path());
        }
    }
    Ok(())
}

/// Writes a temporary file, and renames it to `name` when it is durable.
fn put(checked: &Root, name: &str, bytes: &[u8]) -> Result<(), Failure> {
    let root = &checked.path;
    let incomplete = root.join(INCOMPLETE);
    create_folder(&incomplete)?;
    if !checked.has_written.swap(true, Ordering::Relaxed) {
        protect(root);
    }

    let temporary = incomplete.join(format!("{:032x}", fastrand::u128(..)));
    let mut file = File::create_new(&temporary)?;
    let mut write = || {
        // The clock of the file system may differ from that of this process.
        remove_abandoned(&incomplete, file.metadata()?.modified()?)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        // The write takes long, and must leave no folder on another volume.
        checked.check()?;
        folders(root, name).try_for_each(|folder| create_folder(&folder))?;
        Ok::<_, Failure>(fs::rename(&temporary, root.join(name))?)
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))?;

    // All folders of the object are synced: another writer may have created one and not synced it yet.
    let mut changed = folders(root, name).chain([root.clone()]);
    Ok(changed.try_for_each(|folder| File::open(folder)?.sync_all())?)
}

/// Adds the objects below `folder` whose names sort after `after` to `found`, in order, until it has `max`.
fn list(
    root: &Path,
    folder: &str,
    after: &str,
    max: usize,
    found: &mut Vec<Listed>,
) -> io::Result<()> {
    let mut names = Vec::new();
    for file in unless_absent(fs::read_dir(root.join(folder)))?
        .into_iter()
        .flatten()
    {
        let file = file?;
        let file_name = file.file_name();
        let Some(own) = file_name.to_str().filter(|name| !name.starts_with('.')) else {
            continue;
        };
        let is_folder = file.file_type()?.is_dir();
        let name = format!("{folder}{own}{}", if is_folder { "/" } else { "" });
        if name.as_str() > after || (is_folder && after.starts_with(&name)) {
            names.push(name);
        }
    }
    names.sort_unstable();

    for name in names {
        if found.len() >= max {
            break;
        }
        if name.ends_with('/') {
            list(root, &name, after, max, found)?;
        } else if let Some(file) = unless_absent(fs::metadata(root.join(&name)))? {
            let bytes = file.len();
            found.push(Listed { name, bytes });
        }
    }
    Ok(())
}
