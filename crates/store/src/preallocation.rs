//! Preallocation of the write-ahead log: the newest log ends in zeros, which RocksDB overwrites.
//!
//! To sync a file that grows, the file system writes metadata too, and waits for other files that grow. To sync overwritten
//! zeros, it does neither. RocksDB skips the zeros when it reads a log, and removes them when it closes one.
//!
//! After a crash the zeros are still there; [`wal`](crate::wal) removes them before the log is read.

use crate::directory;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// What the log gets at a time.
static ZEROS: [u8; 256 << 10] = [0; 256 << 10];
/// The log gets more zeros when fewer than this are left.
const LEFT_MIN_BYTES: usize = 64 << 10;
/// While the log grows by more than this per sync, it gets no zeros: the disk would write each byte twice, for few syncs.
const COMMIT_MAX_BYTES: usize = 16 << 10;
/// The most that larger commits are remembered with.
const EXCESS_MAX_BYTES: usize = 1 << 20;
/// Roughly what RocksDB adds to a commit in the log.
const RECORD_OVERHEAD_BYTES: usize = 20;

/// Keeps zeros at the end of the newest log.
#[derive(Debug)]
pub(crate) struct Preallocation {
    database: PathBuf,
    left_bytes: usize,
    /// What recent commits took beyond [`COMMIT_MAX_BYTES`] per sync.
    excess_bytes: usize,
}

impl Preallocation {
    pub fn new(database: PathBuf) -> Self {
        Self { database, left_bytes: 0, excess_bytes: 0 }
    }

    /// A commit took so many bytes of the log.
    pub fn committed(&mut self, bytes: usize, synced: bool) {
        self.left_bytes = self.left_bytes.saturating_sub(bytes + RECORD_OVERHEAD_BYTES);
        let allowed = if synced { COMMIT_MAX_BYTES } else { 0 };
        self.excess_bytes = (self.excess_bytes + bytes).saturating_sub(allowed).min(EXCESS_MAX_BYTES);
        if self.excess_bytes > 0 || self.left_bytes >= LEFT_MIN_BYTES {
            return;
        }
        if let Err(error) = extend(&self.database) {
            tracing::debug!(%error, "the write-ahead log is not preallocated");
        }
        // Zeros that could not be written count too. Otherwise each commit would try again.
        self.left_bytes += ZEROS.len();
    }
}

fn extend(database: &Path) -> io::Result<()> {
    let Some(newest) = newest_log(database)? else { return Ok(()) };
    // This appends, so that it overwrites nothing that RocksDB writes meanwhile.
    let mut file = File::options().append(true).open(newest)?;
    if file.metadata()?.len() == 0 {
        return Ok(());
    }
    file.write_all(&ZEROS)
}

fn newest_log(database: &Path) -> io::Result<Option<PathBuf>> {
    Ok(directory::logs(database)?.into_iter().max_by_key(|log| directory::number_of(log, "log")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn zeros_are_added_to_the_newest_log() {
        let home = tempfile::tempdir().unwrap();
        let log = |name: &str| home.path().join(name);
        let len = |name: &str| fs::metadata(log(name)).unwrap().len();
        fs::write(log("000009.log"), [7; 100]).unwrap();
        fs::write(log("000010.log"), [[7; 90], [0; 90]].concat()).unwrap();
        fs::write(log("000011.sst"), [7; 100]).unwrap();
        let mut preallocation = Preallocation::new(home.path().to_owned());
        preallocation.committed(COMMIT_MAX_BYTES + 1, true);
        assert_eq!(len("000010.log"), 180);
        preallocation.committed(100, true);
        preallocation.committed(100, true);
        assert_eq!(len("000010.log"), 180 + ZEROS.len() as u64);
        (0..ZEROS.len() / 1000).for_each(|_| preallocation.committed(1000, true));
        assert_eq!(len("000010.log"), 180 + 2 * ZEROS.len() as u64);
        assert_eq!((len("000009.log"), len("000011.sst")), (100, 100));
    }

    #[test]
    fn small_commits_between_large_ones_add_no_zeros() {
        let home = tempfile::tempdir().unwrap();
        let log = home.path().join("000009.log");
        fs::write(&log, [7; 100]).unwrap();
        let mut preallocation = Preallocation::new(home.path().to_owned());
        for (bytes, synced) in [(64 << 10, true), (300, false), (300, true)].repeat(100) {
            preallocation.committed(bytes, synced);
        }
        assert_eq!(fs::metadata(&log).unwrap().len(), 100);
        (0..100).for_each(|_| preallocation.committed(300, true));
        assert_eq!(fs::metadata(&log).unwrap().len(), 100 + ZEROS.len() as u64);
    }

    #[test]
    fn a_log_that_is_new_is_left_alone() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("000009.log"), []).unwrap();
        Preallocation::new(home.path().to_owned()).committed(100, true);
        assert_eq!(fs::metadata(home.path().join("000009.log")).unwrap().len(), 0);
    }
}
