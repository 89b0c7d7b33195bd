//! Segments: the files with the payloads. An entry's row says where its payload is, so compactions do not copy it.
//!
//! 1. A large commit writes and syncs its payloads, and then its rows. A small one writes its payloads with the rows, because
//!    a second sync would cost more than to write them twice. They move to a segment before their memtable is flushed.
//! 2. Once the entries of a segment are purged, and that is synced, the file is removed.
//! 3. What is left in a segment with enough garbage moves to another segment.

mod appender;
mod page_cache;
mod table;

pub(crate) use appender::Appender;
pub(crate) use table::Part;

use crate::config::Config;
use crate::directory;
use crate::error::OpenError;
use crate::quarantine::Defect;
use crate::reader::Reader;
use crate::rows::entry;
use crate::watchdog::Watchdog;
use bytes::Bytes;
use flotilla_types::ShardId;
use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use table::Table;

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

/// Why a payload was not read.
#[derive(Debug)]
pub(crate) enum PayloadError {
    /// The file is missing or too short, or the checksum does not match.
    Corrupt(String),
    /// The device or the file system has reported an error for these bytes.
    Unreadable(String),
    /// Any other error: it proves nothing about the data.
    Io(String),
}

/// All segments of a store.
#[derive(Debug)]
pub(crate) struct Segments {
    directory: PathBuf,
    table: Mutex<Table>,
    files: Mutex<BTreeMap<u64, Arc<File>>>,
    /// Most entries of `files`.
    open_max: usize,
}

impl Segments {
    /// Finds the segments that the database refers to. Fails if one is missing, cut off or cannot be opened.
    pub fn find(
        directory: &Path,
        reader: &Reader,
        config: &Config,
        watchdog: &Watchdog,
    ) -> Result<Self, Defect> {
        let mut table = Table::default();
        reader.parts(ShardId(0)..=ShardId(u32::MAX), |segment, part| table.load(segment, &part))?;
        let found = Self {
            directory: directory.to_owned(),
            table: Mutex::new(table),
            files: Mutex::default(),
            open_max: config.segments_open_max() as usize,
        };
        let ends = found.table.lock().ends();
        for (segment, end) in ends {
            let path = found.path(segment);
            let defect = |why: String| Defect::Segment { path: path.clone(), why };
            match watchdog.watch("opening a segment", || File::open(&path)?.metadata()) {
                Ok(file) if file.is_dir() => {
                    return Err(Defect::io(format_args!("{} is a directory", path.display())));
                }
                Ok(file) if file.len() >= end => found.table().set_len(segment, file.len()),
                Ok(file) => return Err(defect(format!("has {} bytes instead of {end}", file.len()))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(defect("is missing".to_owned()));
                }
                Err(error) => return Err(Defect::io(format_args!("{}: {error}", path.display()))),
            }
        }
        Ok(found)
    }

    /// Makes the directory, and finds files that no row refers to.
    pub fn prepare(&self) -> Result<(), OpenError> {
        let failed = directory::io_error;
        if !directory::exists(&self.directory)? {
            directory::create_directory(&self.directory)?;
        }
        let known: BTreeSet<u64> = self.table.lock().ends().into_keys().collect();
        for file in fs::read_dir(&self.directory).map_err(failed("list", &self.directory))? {
            let path = file.map_err(failed("list", &self.directory))?.path();
            let Some(number) = directory::number_of(&path, "segment") else { continue };
            if !known.contains(&number) {
                self.table.lock().add_emptied(number);
            }
        }
        Ok(())
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.directory.join(format!("{segment:08}.segment"))
    }

    pub fn table(&self) -> parking_lot::MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Reads a payload. `None` = its segment was removed, or is about to be.
    pub fn read(&self, extent: &Extent) -> Result<Option<Bytes>, PayloadError> {
        let segment = extent.at.segment;
        let error = match self.try_read(extent) {
            Ok(payload) => return Ok(Some(payload)),
            Err(_) if !self.table().is_needed(segment) => return Ok(None),
            Err(error) => error,
        };
        // The descriptor may be stale: a retry opens the file again.
        self.files.lock().remove(&segment);
        let why = format!("{}: {error}", self.path(segment).display());
        Err(match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData => PayloadError::Corrupt(why),
            _ if matches!(Errno::from_io_error(&error), Some(Errno::IO | Errno::BADMSG)) => {
                PayloadError::Unreadable(why)
            }
            _ => PayloadError::Io(why),
        })
    }

    fn try_read(&self, extent: &Extent) -> io::Result<Bytes> {
        let Extent { at, len, crc } = *extent;
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        let file = self.file(at.segment)?;
        let mut payload = Vec::with_capacity(len);
        while payload.len() < len {
            let offset = at.offset + payload.len() as u64;
            match rustix::io::pread(&file, spare_capacity(&mut payload), offset) {
                Ok(0) => return Err(invalid(format!("it ends before {}", at.offset + len as u64))),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // The vector may have room for more than was asked for.
        payload.truncate(len);
        entry::verify_payload(&payload, crc).map_err(invalid)?;
        Ok(payload.into())
    }

    fn file(&self, segment: u64) -> io::Result<Arc<File>> {
        let mut files = self.files.lock();
        if let Some(file) = files.get(&segment) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(File::open(self.path(segment))?);
        if files.len() >= self.open_max {
            files.pop_first();
        }
        files.insert(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Removes the files that nothing refers to any more, while `goes_on`. The next start removes the others.
    pub fn remove_unused(&self, watchdog: &Watchdog, mut goes_on: impl FnMut() -> bool) {
        while goes_on()
            && let Some(segment) = { self.table().next_unused() }
        {
            self.files.lock().remove(&segment);
            let path = self.path(segment);
            match remove(&path, watchdog, &mut goes_on) {
                Ok(()) => tracing::debug!(path = %path.display(), "segment removed"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "segment not removed; retrying later");
                    return self.table().add_emptied(segment);
                }
            }
        }
    }
}

/// Frees a file's blocks in steps: while a file system frees many at once, syncs of other files wait.
fn remove(path: &Path, watchdog: &Watchdog, goes_on: &mut impl FnMut() -> bool) -> io::Result<()> {
    const NAME: &str = "removing a segment";
    let file = watchdog.watch(NAME, || File::options().write(true).open(path))?;
    let metadata = watchdog.watch(NAME, || file.metadata())?;
    // Truncation would also destroy the other link, which belongs to a savepoint or to an operator's copy.
    let mut len = if metadata.nlink() > 1 { 0 } else { metadata.len() };
    while len > 0 {
        if !goes_on() {
            return Ok(());
        }
        len = len.saturating_sub(FREED_AT_ONCE);
        watchdog.watch(NAME, || file.set_len(len))?;
        std::thread::sleep(FREE_PAUSE);
    }
    watchdog.watch(NAME, || fs::remove_file(path))
}
