//! Segments: files with the payloads of large commits. RocksDB would write each payload twice, to its write-ahead log and
//! to a blob file; a segment has it once, and the entry's row says where.
//!
//! 1. The log writer gives each payload a position, writes and syncs them all, and then writes the rows.
//! 2. Once the entries of a segment are purged, and that is synced, the file is removed.
//! 3. What is left in a segment that is mostly purged moves to the database.
//!
//! Small commits write their payloads with the rows: a second sync would cost more than to write them twice.

mod appender;
mod page_cache;
mod table;

pub(crate) use appender::Appender;
pub(crate) use table::Part;

use crate::directory;
use crate::error::OpenError;
use crate::quarantine::Defect;
use crate::reader::Reader;
use crate::rows::entry;
use bytes::Bytes;
use flotilla_types::ShardId;
use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use table::Table;

/// Files that are kept open to read.
const OPEN_MAX: usize = 256;
/// Bytes of a removed file that are freed in one step: 4 MiB take ext4 2 ms, and 128 MiB take it 50 ms.
const FREED_AT_ONCE: u64 = 4 << 20;
/// Pause between two steps.
const FREE_PAUSE: Duration = Duration::from_millis(10);

/// Where a payload begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Number of the segment.
    pub segment: u64,
    pub offset: u64,
}

/// Where a payload is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub at: Position,
    pub len: usize,
    pub crc: u32,
}

/// All segments of a store.
#[derive(Debug)]
pub(crate) struct Segments {
    directory: PathBuf,
    table: Mutex<Table>,
    files: Mutex<BTreeMap<u64, Arc<File>>>,
}

impl Segments {
    /// Finds the segments that the database refers to. Fails if one is missing or cut off.
    pub fn find(directory: &Path, reader: &Reader) -> Result<Self, Defect> {
        let mut table = Table::default();
        reader.parts(ShardId(0)..=ShardId(u32::MAX), |segment, part| {
            table.load(segment, &part);
            true
        })?;
        let found =
            Self { directory: directory.to_owned(), table: Mutex::new(table), files: Mutex::default() };
        let ends = found.table.lock().ends();
        for (segment, end) in ends {
            let defect = |why: String| Defect::Segment { path: found.path(segment), why };
            match fs::metadata(found.path(segment)) {
                Ok(file) if file.len() >= end => {}
                Ok(file) => return Err(defect(format!("has {} bytes instead of {end}", file.len()))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(defect("is missing".to_owned()));
                }
                Err(error) => return Err(Defect::Database(format!("IO error: {error}"))),
            }
        }
        Ok(found)
    }

    /// Makes the directory, and finds files that no row refers to. Returns the number for the next segment.
    pub fn prepare(&self) -> Result<u64, OpenError> {
        let failed = directory::io_error;
        if !self.directory.exists() {
            directory::create_directory(&self.directory)?;
        }
        let known: BTreeSet<u64> = self.table.lock().ends().into_keys().collect();
        let mut last = known.last().copied().unwrap_or(0);
        for file in fs::read_dir(&self.directory).map_err(failed("list", &self.directory))? {
            let path = file.map_err(failed("list", &self.directory))?.path();
            let Some(number) = directory::number_of(&path, "segment") else { continue };
            last = last.max(number);
            if !known.contains(&number) {
                self.table.lock().add_emptied(number);
            }
        }
        Ok(last + 1)
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.directory.join(format!("{segment:08}.segment"))
    }

    pub fn table(&self) -> parking_lot::MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Reads a payload. `None` = its segment was removed, or is about to be.
    pub fn read(&self, extent: &Extent) -> Result<Option<Bytes>, String> {
        match self.try_read(extent) {
            Ok(payload) => Ok(Some(payload)),
            Err(_) if !self.table().is_needed(extent.at.segment) => Ok(None),
            Err(why) => Err(format!("{}: {why}", self.path(extent.at.segment).display())),
        }
    }

    fn try_read(&self, extent: &Extent) -> Result<Bytes, String> {
        let Extent { at, len, crc } = *extent;
        let file = self.file(at.segment).map_err(|error| error.to_string())?;
        let mut payload = Vec::with_capacity(len);
        while payload.len() < len {
            let offset = at.offset + payload.len() as u64;
            match rustix::io::pread(&file, spare_capacity(&mut payload), offset) {
                Ok(0) => return Err(format!("it ends before {}", at.offset + len as u64)),
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        // The vector may have room for more than was asked for.
        payload.truncate(len);
        entry::verify_payload(&payload, crc)?;
        Ok(payload.into())
    }

    fn file(&self, segment: u64) -> io::Result<Arc<File>> {
        let mut files = self.files.lock();
        if let Some(file) = files.get(&segment) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(File::open(self.path(segment))?);
        if files.len() >= OPEN_MAX {
            files.pop_first();
        }
        files.insert(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Removes the files that nothing refers to any more, while `goes_on`. The next start removes the others.
    pub fn remove_unused(&self, goes_on: impl Fn() -> bool) {
        while goes_on()
            && let Some(segment) = { self.table().next_unused() }
        {
            self.files.lock().remove(&segment);
            let path = self.path(segment);
            match remove(&path, &goes_on) {
                Ok(()) => tracing::debug!(path = %path.display(), "segment removed"),
                Err(error) => tracing::warn!(path = %path.display(), %error, "segment not removed"),
            }
        }
    }
}

/// Frees a file's blocks in steps: while a file system frees many at once, syncs of other files wait.
fn remove(path: &Path, goes_on: &impl Fn() -> bool) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let mut len = file.metadata()?.len();
    while len > 0 {
        if !goes_on() {
            return Ok(());
        }
        len = len.saturating_sub(FREED_AT_ONCE);
        file.set_len(len)?;
        std::thread::sleep(FREE_PAUSE);
    }
    fs::remove_file(path)
}
