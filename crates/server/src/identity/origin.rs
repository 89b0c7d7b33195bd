//! Detects that the data directory was copied file by file.
//!
//! The file `origin` contains its own inode number and creation time. Restarts, power cuts and renames keep both; `cp`,
//! `rsync` and `tar` do not. A copy may be current or old, and only all peers together can determine which. Snapshots
//! of a block device or file system are not detected here.

use super::files;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("origin")
}

/// Whether the directory is a copy; `None` if it has no such file.
pub(crate) fn is_copy(data_dir: &Path) -> Result<Option<bool>, String> {
    let path = path(data_dir);
    let Some(saved) = files::read(&path)? else { return Ok(None) };
    let metadata = path.metadata().map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(Some(saved != fingerprint(&metadata)))
}

/// Marks the directory as the original.
pub(crate) fn mark(data_dir: &Path) -> Result<(), String> {
    files::write_with(&path(data_dir), |file| Ok(fingerprint(&file.metadata()?)))
}

fn fingerprint(metadata: &Metadata) -> String {
    // Not every file system has creation times.
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    format!("{} {}\n", metadata.ino(), created.unwrap_or_default().as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_detected_and_a_rename_is_not() {
        let home = tempfile::tempdir().unwrap();
        let [data, renamed, copy] = ["data", "renamed", "copy"].map(|name| home.path().join(name));
        std::fs::create_dir(&data).unwrap();
        std::fs::create_dir(&copy).unwrap();
        assert_eq!(is_copy(&data), Ok(None));
        mark(&data).unwrap();
        std::fs::rename(&data, &renamed).unwrap();
        assert_eq!(is_copy(&renamed), Ok(Some(false)));
        std::fs::copy(path(&renamed), path(&copy)).unwrap();
        assert_eq!(is_copy(&copy), Ok(Some(true)));
        mark(&copy).unwrap();
        assert_eq!(is_copy(&copy), Ok(Some(false)));
    }
}
