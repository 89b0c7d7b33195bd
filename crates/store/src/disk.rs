//! Disk usage, and recent read errors.

use crate::directory::{entries, unless_missing};
use crate::error::ReadError;
use crate::interface::DiskUsage;
use flotilla_types::{Clock, Monotonic};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

/// Sizes of files are added up again when they are older than this.
const FRESH: Duration = Duration::from_secs(1);
/// How long a read error is reported: longer than the backoff of callers that retry.
const READ_ERROR_TTL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Disk {
    root: PathBuf,
    clock: Arc<dyn Clock>,
    used: Mutex<Option<(Monotonic, u64)>>,
    read_error: Mutex<Option<(Monotonic, ReadError)>>,
}

impl Disk {
    pub fn new(root: PathBuf, clock: Arc<dyn Clock>) -> Self {
        Self { root, clock, used: Mutex::new(None), read_error: Mutex::new(None) }
    }

    /// The file system's figures, and the store's size.
    pub fn usage(&self) -> Result<DiskUsage, String> {
        let failed = |error: io::Error| format!("cannot measure {}: {error}", self.root.display());
        let stat = rustix::fs::statvfs(&self.root).map_err(|error| failed(error.into()))?;
        Ok(DiskUsage {
            total: stat.f_blocks * stat.f_frsize,
            // Without the space reserved for root: a server does not run as root.
            free: stat.f_bavail * stat.f_frsize,
            used: self.used().map_err(failed)?,
            reserved: stat.f_bfree.saturating_sub(stat.f_bavail) * stat.f_frsize,
        })
    }

    pub fn record_read_error(&self, error: &ReadError) {
        *self.read_error.lock() = Some((self.clock.monotonic(), error.clone()));
    }

    pub fn recent_read_error(&self) -> Option<ReadError> {
        let (at, error) = self.read_error.lock().clone()?;
        (self.clock.monotonic().since(at) < READ_ERROR_TTL).then_some(error)
    }

    fn used(&self) -> io::Result<u64> {
        let now = self.clock.monotonic();
        let mut used = self.used.lock();
        match *used {
            Some((then, bytes)) if now.since(then) < FRESH => Ok(bytes),
            _ => {
                let places = [self.root.clone(), self.root.join("db"), self.root.join("segments")];
                let mut bytes = places.iter().map(|place| size_of_files(place)).sum::<io::Result<u64>>()?;
                for shard in entries(&self.root.join("chunks"))?.iter().filter(|path| path.is_dir()) {
                    bytes += unless_missing(size_of_files(shard))?.unwrap_or(0);
                }
                *used = Some((now, bytes));
                Ok(bytes)
            }
        }
    }
}

fn size_of_files(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for file in fs::read_dir(directory)? {
        let file = file?;
        match file.metadata() {
            // The reserved space holds no data.
            Ok(found) if found.is_file() && file.file_name() != "ballast" => bytes += found.len(),
            // Files come and go in the meantime; a deleted one takes no space.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(bytes)
}
