//! A copy of a closed store inside its data directory, which makes a long series of writes atomic.
//!
//! Immutable files are hard links, so the copy needs little space. Each transition is one rename:
//!
//! | directory | meaning |
//! | --- | --- |
//! | `savepoint.new/` | incomplete or released; it is deleted |
//! | `savepoint/` | the writes are not committed |
//! | `rollback/` | its remaining files have yet to replace those of the store |

use crate::directory::{
    Directory, create_directory, entries, exists, io_error, rename_durably, sync_directory,
};
use crate::error::OpenError;
use std::fs::{self, File};
use std::path::Path;

const UNUSED: &str = "savepoint.new";
const SAVED: &str = "savepoint";
const ROLLBACK: &str = "rollback";
const FILES: [&str; 5] = ["marker", "db", "segments", "chunks", "identity"];
const IMMUTABLE_EXTENSIONS: [&str; 4] = ["sst", "blob", "segment", "chunk"];

/// Whether the store in `root` has writes that are not committed.
pub fn is_pending(root: &Path) -> Result<bool, OpenError> {
    Ok(exists(&root.join(SAVED))? || exists(&root.join(ROLLBACK))?)
}

/// Saves the current state. An existing savepoint is kept, so that interrupted writes can continue.
pub fn create(root: &Path) -> Result<(), OpenError> {
    let _lock = Directory::open(root, false)?;
    clean_up(root)?;
    if is_pending(root)? {
        return Ok(());
    }
    let copy = root.join(UNUSED);
    create_directory(&copy)?;
    for name in FILES {
        if exists(&root.join(name))? {
            duplicate(&root.join(name), &copy.join(name))?;
        }
    }
    sync_directory(&copy)?;
    rename_durably(&copy, &root.join(SAVED))
}

/// Keeps the writes since [`create`]. Fails if they were rolled back.
pub fn commit(root: &Path) -> Result<(), OpenError> {
    let _lock = Directory::open(root, false)?;
    rename_durably(&root.join(SAVED), &root.join(UNUSED))?;
    clean_up(root)
}

/// Discards the writes since [`create`], and needs no free space. Returns false if there is no savepoint.
pub fn roll_back(root: &Path) -> Result<bool, OpenError> {
    let (was_pending, saved) = (is_pending(root)?, root.join(SAVED));
    if !was_pending && !exists(&root.join(UNUSED))? {
        return Ok(false);
    }
    let _lock = Directory::open(root, false)?;
    if exists(&saved)? {
        for name in FILES {
            if !exists(&saved.join(name))? {
                remove_directory(&root.join(name))?;
            }
        }
        rename_durably(&saved, &root.join(ROLLBACK))?;
    }
    clean_up(root).map(|()| was_pending)
}

/// Completes a rollback or a commit, also after a crash.
fn clean_up(root: &Path) -> Result<(), OpenError> {
    let rollback = root.join(ROLLBACK);
    for name in FILES {
        if exists(&rollback.join(name))? {
            remove_directory(&root.join(name))?;
            rename_durably(&rollback.join(name), &root.join(name))?;
        }
    }
    remove_directory(&rollback)?;
    remove_directory(&root.join(UNUSED))?;
    sync_directory(root)
}

fn remove_directory(path: &Path) -> Result<(), OpenError> {
    if path.is_dir() { fs::remove_dir_all(path).map_err(io_error("remove", path)) } else { Ok(()) }
}

fn duplicate(from: &Path, to: &Path) -> Result<(), OpenError> {
    if from.is_dir() {
        create_directory(to)?;
        for path in entries(from).map_err(io_error("list", from))? {
            duplicate(&path, &to.join(path.file_name().unwrap_or_default()))?;
        }
        return sync_directory(to);
    }
    let is_immutable = IMMUTABLE_EXTENSIONS.iter().any(|name| from.extension() == Some(name.as_ref()));
    // Some file systems have no hard links.
    if is_immutable && fs::hard_link(from, to).is_ok() {
        return Ok(());
    }
    fs::copy(from, to).and_then(|_| File::open(to)?.sync_all()).map_err(io_error("copy", from))
}
