//! Wraps the Linux-only file system calls, with fallbacks for other systems.
//!
//! Syncs need nothing here: on macOS, `File::sync_data` and `File::sync_all` use `F_FULLFSYNC`, which also flushes the drive's
//! cache. `build.rs` checks the same for `RocksDB`.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
pub(crate) use system::{allocate, punch_hole, read_ahead};

/// `OPEN_MAX` of macOS, which rejects a higher limit although its hard limit is infinite.
const MACOS_OPEN_FILES_MAX: u64 = 10_240;

/// Raises the limit of open files. The store keeps more segments open than the usual limit of 1,024 allows.
pub(super) fn allow_many_files() {
    let limits = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limits });
    let is_low = limits.current.is_some_and(|it| it < MACOS_OPEN_FILES_MAX);
    if raise(limits.maximum).is_err() && is_low {
        // Without permission the limit stays, and a log of this size fails with a clear error.
        let _ = raise(Some(MACOS_OPEN_FILES_MAX));
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;
    use std::io;
    use std::num::NonZeroU64;
    use std::sync::Once;

    use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
    use rustix::io::Errno;
    use tracing::warn;

    /// Makes sure that writes need no new blocks.
    pub(crate) fn allocate(file: &File, bytes: u32) -> io::Result<()> {
        static LOGGED: Once = Once::new();
        let allocated = fallocate(file, FallocateFlags::empty(), 0, bytes.into());
        if allocated == Err(Errno::OPNOTSUPP) {
            LOGGED.call_once(|| {
                warn!("the file system cannot reserve space: if it fills up, writes may stop until the next start");
            });
        }
        if_supported(allocated).map(drop)
    }

    /// Releases the blocks of a range, which then reads as zeros. Returns false if the file system has no holes.
    pub(crate) fn punch_hole(file: &File, start: u64, len: u64) -> io::Result<bool> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        if_supported(fallocate(file, flags, start, len))
    }

    /// If this fails, the read itself waits for the disk.
    pub(crate) fn read_ahead(file: &File, offset: u32, len: u32) {
        let len = NonZeroU64::new(len.into());
        let _ = fadvise(file, offset.into(), len, Advice::WillNeed);
    }

    fn if_supported(result: Result<(), Errno>) -> io::Result<bool> {
        match result {
            Ok(()) => Ok(true),
            Err(Errno::OPNOTSUPP) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;
    use std::io;

    /// Sets the size, but reserves no blocks.
    pub(crate) fn allocate(file: &File, bytes: u32) -> io::Result<()> {
        file.set_len(file.metadata()?.len().max(bytes.into()))
    }

    /// Releases nothing. The store then copies the remaining entries, as on a file system without holes.
    #[expect(clippy::unnecessary_wraps, reason = "the signature of Linux")]
    pub(crate) fn punch_hole(_: &File, _: u64, _: u64) -> io::Result<bool> {
        Ok(false)
    }

    pub(crate) fn read_ahead(_: &File, _: u32, _: u32) {}
}
