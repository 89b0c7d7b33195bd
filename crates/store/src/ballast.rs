//! A file that reserves disk space for the operator, who can delete it when the disk is full.
//!
//! It is created when the store is opened and there is plenty of space. The node never deletes it, and does
//! not create it again while space is short, so what an operator frees stays free.

use crate::directory::Directory;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;

/// Share of the file system's size.
const PERCENT: u64 = 2;
/// Share that must be free besides.
const PLENTY_PERCENT: u64 = 10;

/// Bytes to reserve, at most `max`, on a file system of this size with so much free; `None` if there is too
/// little.
fn size(max: u64, total: u64, free: u64) -> Option<u64> {
    let bytes = (total / 100 * PERCENT).min(max);
    (bytes > 0 && free >= total / 100 * PLENTY_PERCENT + 2 * bytes).then_some(bytes)
}

/// Creates the file, of at most `max` bytes, if there is none and there is space. A node works without it, so
/// a failure is only logged.
pub(crate) fn keep(directory: &Directory, max: u64) {
    let stat = statvfs(directory.root()).map_err(std::io::Error::from);
    keep_with_space(
        directory,
        max,
        stat.map(|stat| (stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize)),
    );
}

/// `space` is the total and the free bytes of the file system.
fn keep_with_space(directory: &Directory, max: u64, space: std::io::Result<(u64, u64)>) {
    let path = directory.ballast();
    if max == 0 || path.exists() {
        return;
    }
    let made = space.and_then(|(total, free)| {
        let Some(bytes) = size(max, total, free) else {
            return Ok(None);
        };
        let file = File::options().create_new(true).write(true).mode(0o600).open(&path)?;
        // Allocates the blocks without writing them.
        fallocate(&file, FallocateFlags::empty(), 0, bytes).inspect_err(|_| {
            std::fs::remove_file(&path).ok();
        })?;
        Ok(Some(bytes))
    });
    match made {
        Ok(Some(bytes)) => tracing::info!(path = %path.display(), bytes, "created the ballast file"),
        Ok(None) => {
            tracing::warn!(path = %path.display(), "not enough free space for a ballast file");
        }
        Err(error) => tracing::warn!(path = %path.display(), %error, "cannot create the ballast file"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::Directory;

    const GIB: u64 = 1 << 30;

    #[test]
    fn little_is_kept_of_a_small_disk_and_nothing_of_a_full_one() {
        assert_eq!(size(GIB, 1000 * GIB, 500 * GIB), Some(GIB));
        assert_eq!(size(GIB, GIB, GIB / 2), Some(GIB / 100 * 2));
        assert_eq!(size(GIB, 1000 * GIB, 101 * GIB), None);
        assert_eq!(size(GIB, 0, 0), None);
    }

    #[test]
    fn the_file_takes_room_and_is_not_made_twice() {
        let place = tempfile::tempdir().unwrap();
        let directory = Directory::open(&place.path().join("data"), true).unwrap();
        keep(&directory, 0);
        assert!(!directory.ballast().exists(), "0 keeps none");
        keep_with_space(&directory, 1 << 20, Ok((GIB, 0)));
        assert!(!directory.ballast().exists(), "a full disk gets none");
        keep_with_space(&directory, 1 << 20, Ok((GIB, GIB)));
        let made = std::fs::metadata(directory.ballast()).unwrap();
        use std::os::unix::fs::MetadataExt;
        assert!(made.blocks() * 512 >= made.len(), "{} of {}", made.blocks() * 512, made.len());
        keep_with_space(&directory, 1 << 20, Ok((GIB, GIB)));
        assert_eq!(std::fs::metadata(directory.ballast()).unwrap().ino(), made.ino());
        assert_eq!(directory.foreign_file().unwrap(), None);
    }
}
