//! Detects a data directory that was deleted, renamed, replaced or unmounted while the store is open.
//!
//! Writes to open files still succeed then, but the next start would not find them.

use crate::directory::{self, Directory, io_error};
use crate::error::OpenError;
use std::fs::{self, File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(crate) struct Presence {
    marker: Pinned,
    database: Pinned,
    segments: Pinned,
    identity: PathBuf,
}

/// A path and the inode that it must lead to.
#[derive(Debug)]
struct Pinned {
    path: PathBuf,
    inode: (u64, u64),
    /// Keeps the inode number from being reused.
    _file: File,
}

impl Presence {
    pub fn new(directory: &Directory) -> Result<Self, OpenError> {
        Ok(Self {
            marker: Pinned::new(directory.marker())?,
            database: Pinned::new(directory.database())?,
            segments: Pinned::new(directory.segments())?,
            identity: directory.identity(),
        })
    }

    /// Checks the directory with one system call, for each synced commit. An error ends all writing.
    pub fn check(&self) -> Result<(), String> {
        self.marker.check()
    }

    /// Also checks the other files that every start needs.
    pub fn check_all(&self) -> Result<(), String> {
        [&self.marker, &self.database, &self.segments].into_iter().try_for_each(Pinned::check)?;
        let database = &self.database.path;
        metadata(&self.identity)?;
        metadata(&database.join("CURRENT"))?;
        // One listing can miss both files while RocksDB switches logs.
        if (0..2).all(|_| directory::logs(database).is_ok_and(|logs| logs.is_empty())) {
            return Err(lost(&database.join("*.log"), "is missing"));
        }
        Ok(())
    }
}

impl Pinned {
    fn new(path: PathBuf) -> Result<Self, OpenError> {
        let file = File::open(&path).map_err(io_error("open", &path))?;
        let found = fs::metadata(&path).map_err(io_error("stat", &path))?;
        Ok(Self { path, inode: (found.dev(), found.ino()), _file: file })
    }

    fn check(&self) -> Result<(), String> {
        match metadata(&self.path)? {
            Some(found) if (found.dev(), found.ino()) != self.inode => {
                Err(lost(&self.path, "is a different file"))
            }
            _ => Ok(()),
        }
    }
}

/// Fails if the file is missing. `None` after other errors, which prove nothing about it.
fn metadata(path: &Path) -> Result<Option<Metadata>, String> {
    match fs::metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Err(lost(path, "is missing"))
        }
        other => Ok(other.ok()),
    }
}

fn lost(path: &Path, how: &str) -> String {
    format!(
        "{} {how}: the data directory was deleted, renamed, replaced or unmounted while in use; \
         restore it and restart the node, or restart the node with an empty directory to rebuild its replicas \
         from the other nodes",
        path.display()
    )
}
