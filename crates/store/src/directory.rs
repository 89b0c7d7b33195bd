//! The data directory: its files and their permissions, the lock for one process at a time, and durable
//! writes.
//!
//! | file | content |
//! | --- | --- |
//! | `lock` | held while a process has the store open |
//! | `identity` | cluster, node and store; `identity.unfinished` until the store is complete |
//! | `marker` | how far the write-ahead log must reach, see [`marker`](crate::marker) |
//! | `db/` | the database |
//! | `segments/` | payloads of the log, see [`segments`](crate::segments) |
//! | `chunks/` | compacted records, see [`chunks`](crate::chunks) |
//! | `peers`, `peer-batches`, `members`, `origin`, `quarantine`, `damaged`, `scrub` | written by the server |
//! | `registration`, `healing`, `heal-cooldown` | written by the server when it replaces a store |
//! | `restoring` | written by the server until a restore from the archive is complete |
//! | `savepoint/`, `rollback/` | see [`savepoint`](crate::savepoint) |
//! | `quarantined-*/` | an earlier store, see [`aside`](crate::aside) |
//! | `ballast` | space reserved for the operator, see [`ballast`](crate::ballast) |
//! | `damaged-log-*/` | copy of the last write-ahead log that was truncated at a hole |

use crate::error::OpenError;
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Only the server's user can read records.
pub(crate) const DIRECTORY_MODE: u32 = 0o700;
pub(crate) const FILE_MODE: u32 = 0o600;
/// Followed by a Unix time in milliseconds.
pub(crate) const ASIDE_PREFIX: &str = "quarantined-";
/// Followed by the id of a cluster that another one has replaced.
pub const RETIRED_PREFIX: &str = "retired-";
/// The files of one store, in the order in which they are moved [`aside`](crate::aside).
pub(crate) const STORE_FILES: [&str; 14] = [
    "marker",
    "db",
    "segments",
    "chunks",
    "peers",
    "peer-batches",
    "members",
    "origin",
    "damaged",
    "scrub",
    "quarantine",
    "registration",
    "identity.unfinished",
    "identity",
];
/// The files that stay when the store is replaced. A new file system has a `lost+found`.
const DISK_FILES: [&str; 10] = [
    "lock",
    "site",
    "healing",
    "heal-cooldown",
    "restoring",
    "restored",
    "savepoint",
    "rollback",
    "ballast",
    "lost+found",
];

/// The directory, locked.
#[derive(Debug)]
pub(crate) struct Directory {
    root: PathBuf,
    /// Held until it is dropped, which unlocks the directory.
    _lock: File,
}

impl Directory {
    /// Locks the directory. `create` creates it if there is none.
    pub fn open(root: &Path, create: bool) -> Result<Self, OpenError> {
        if create && !exists(root)? {
            root.parent().map_or(Ok(()), fs::create_dir_all).map_err(io_error("create", root))?;
            create_directory(root)?;
        }
        let metadata = match fs::metadata(root) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(OpenError::Empty(root.to_owned()));
            }
            other => other.map_err(io_error("inspect", root))?,
        };
        if metadata.permissions().mode() & 0o077 != 0 && holds_nothing_foreign(root)? {
            let path = root.display();
            match fs::set_permissions(root, fs::Permissions::from_mode(DIRECTORY_MODE)) {
                Ok(()) => {
                    tracing::warn!(%path, "the data directory was accessible to other users; restricted its permissions");
                }
                // The root of a mounted volume often belongs to another user.
                Err(error) => tracing::warn!(
                    %path, %error,
                    "the data directory is accessible to other users, and this user cannot change its \
                     permissions; use a subdirectory"
                ),
            }
        }
        if !create && !has_store(root)? {
            return Err(OpenError::Empty(root.to_owned()));
        }
        let path = root.join("lock");
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(FILE_MODE)
            .open(&path)
            .map_err(io_error("open", &path))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { root: root.to_owned(), _lock: lock }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(OpenError::Locked(root.to_owned())),
            Err(error) => Err(io_error("lock", &path)(error.into())),
        }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn database(&self) -> PathBuf {
        self.root.join("db")
    }

    pub fn segments(&self) -> PathBuf {
        self.root.join("segments")
    }

    pub fn chunks(&self) -> PathBuf {
        self.root.join("chunks")
    }

    pub fn marker(&self) -> PathBuf {
        self.root.join("marker")
    }

    pub fn ballast(&self) -> PathBuf {
        self.root.join("ballast")
    }

    pub fn identity(&self) -> PathBuf {
        self.root.join("identity")
    }

    pub fn unfinished_identity(&self) -> PathBuf {
        self.root.join("identity.unfinished")
    }

    /// A file that does not belong to a store, if there is one.
    pub fn foreign_file(&self) -> Result<Option<String>, OpenError> {
        foreign_file(&self.root)
    }

    /// Copies the write-ahead logs to a directory of their own, for examination. Removes earlier copies first, because
    /// each can have the size of `store.wal_max_bytes`.
    pub fn copy_logs_aside(&self, now_ms: i64) -> Result<PathBuf, OpenError> {
        for file in fs::read_dir(&self.root).map_err(io_error("list", &self.root))? {
            let file = file.map_err(io_error("list", &self.root))?;
            let name = file.file_name().to_string_lossy().into_owned();
            let is_copy = name.strip_prefix("damaged-log-").is_some_and(|time| time.parse::<i64>().is_ok());
            if is_copy && let Err(error) = fs::remove_dir_all(file.path()) {
                tracing::warn!(%error, name, "cannot remove an earlier copy of the write-ahead log");
            }
        }
        let aside = self.root.join(format!("damaged-log-{now_ms}"));
        fs::DirBuilder::new().mode(DIRECTORY_MODE).create(&aside).map_err(io_error("create", &aside))?;
        let copied = self.copy_logs_to(&aside);
        if copied.is_err() {
            // Otherwise each further start would leave another part of a copy, on a disk that may be full.
            fs::remove_dir_all(&aside).ok();
        }
        copied.map(|()| aside)
    }

    fn copy_logs_to(&self, aside: &Path) -> Result<(), OpenError> {
        let database = self.database();
        for path in logs(&database).map_err(io_error("list", &database))? {
            let copy = aside.join(path.file_name().unwrap_or_default());
            fs::copy(&path, &copy)
                .and_then(|_| File::open(&copy)?.sync_all())
                .map_err(io_error("copy", &path))?;
        }
        sync_directory(aside)?;
        sync_directory(&self.root)
    }
}

/// The write-ahead logs of a database, in no order.
pub(crate) fn logs(database: &Path) -> io::Result<Vec<PathBuf>> {
    let files = fs::read_dir(database)?.map(|file| file.map(|file| file.path()));
    let is_log = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "log");
    files.filter(|file| file.as_ref().map_or(true, is_log)).collect()
}

/// The paths in a directory, in any order. A missing directory is empty.
pub(crate) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    unless_missing(fs::read_dir(directory))?.into_iter().flatten().map(|file| Ok(file?.path())).collect()
}

/// Converts the error for a missing file to `None`.
pub(crate) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// The number in the name of a file with this extension.
pub(crate) fn number_of(path: &Path, extension: &str) -> Option<u64> {
    path.extension().filter(|found| *found == extension)?;
    path.file_stem()?.to_str()?.parse().ok()
}

/// Whether there is a store, or a part of one.
pub(crate) fn has_store(root: &Path) -> Result<bool, OpenError> {
    Ok(exists(&root.join("identity"))? || exists(&root.join("db"))? || exists(&root.join("marker"))?)
}

/// Unlike [`Path::exists`], does not take an I/O error for a missing file.
pub(crate) fn exists(path: &Path) -> Result<bool, OpenError> {
    path.try_exists().map_err(io_error("stat", path))
}

pub(crate) fn holds_nothing_foreign(root: &Path) -> Result<bool, OpenError> {
    foreign_file(root).map(|found| found.is_none())
}

fn foreign_file(root: &Path) -> Result<Option<String>, OpenError> {
    for file in fs::read_dir(root).map_err(io_error("list", root))? {
        let name = file.map_err(io_error("list", root))?.file_name().to_string_lossy().into_owned();
        let ours = STORE_FILES.contains(&name.as_str())
            || DISK_FILES.contains(&name.as_str())
            || name.starts_with("damaged-log-")
            || name.starts_with(ASIDE_PREFIX)
            || name.starts_with(RETIRED_PREFIX)
            || Path::new(&name).extension().is_some_and(|extension| extension == "new");
        if !ours {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Writes a whole file. After a power cut it is either unchanged or complete.
pub(crate) fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), OpenError> {
    let fresh = path.with_extension("new");
    let write = || {
        let mut file =
            File::options().create(true).truncate(true).write(true).mode(FILE_MODE).open(&fresh)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(io_error("write", &fresh))?;
    rename_durably(&fresh, path)
}

/// Renames within one directory. Without a sync of the directory a rename may be lost (measured).
pub(crate) fn rename_durably(from: &Path, to: &Path) -> Result<(), OpenError> {
    fs::rename(from, to).map_err(io_error("rename", from))?;
    sync_directory(to.parent().unwrap_or(Path::new(".")))
}

/// Makes a directory that is there after a power cut.
pub(crate) fn create_directory(path: &Path) -> Result<(), OpenError> {
    fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path).map_err(io_error("create", path))?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_directory(parent.unwrap_or(Path::new(".")))
}

/// Creates a file, and returns it with its directory, which the caller must sync. Opens the directory first, so that a lack
/// of file descriptors leaves no file behind.
pub(crate) fn create_file(path: &Path) -> io::Result<(File, File)> {
    let directory = File::open(path.parent().unwrap_or(Path::new(".")))?;
    Ok((File::options().create_new(true).write(true).mode(FILE_MODE).open(path)?, directory))
}

pub(crate) fn sync_directory(path: &Path) -> Result<(), OpenError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(io_error("sync", path))
}

pub(crate) fn io_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> OpenError {
    let path = path.to_owned();
    move |source| OpenError::Io { what, path, source }
}

/// The space that is available on the file system of `path`, or 0 if that is unknown.
pub(crate) fn free_bytes(path: &Path) -> u64 {
    rustix::fs::statvfs(path).map_or(0, |stat| stat.f_bavail * stat.f_frsize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_all_that_a_node_keeps_is_closed_to_others() {
        let home = tempfile::tempdir().unwrap();
        for name in ["identity", "peers"] {
            fs::write(home.path().join(name), "").unwrap();
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).unwrap();
        drop(Directory::open(home.path(), false).unwrap());
        assert_eq!(mode(home.path()), DIRECTORY_MODE);
    }

    #[test]
    fn a_copy_that_fails_leaves_nothing() {
        let home = tempfile::tempdir().unwrap();
        let directory = Directory::open(home.path(), true).unwrap();
        fs::create_dir(directory.database()).unwrap();
        fs::write(directory.database().join("1.log"), "sound").unwrap();
        let copy = directory.copy_logs_aside(1).unwrap();
        assert_eq!(fs::read(copy.join("1.log")).unwrap(), b"sound");
        // A directory cannot be copied as a file.
        fs::create_dir(directory.database().join("2.log")).unwrap();
        assert!(directory.copy_logs_aside(2).is_err());
        assert!(!copy.exists() && !home.path().join("damaged-log-2").exists());
    }
}
