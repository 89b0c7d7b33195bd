//! Writes payloads to one segment after another. The log writer has an appender, and so has each mover.

use super::page_cache::{Evictions, FileRange};
use super::{Position, Segments};
use crate::directory;
use bytes::Bytes;
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, IoSlice, Write};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Appender {
    segments: Arc<Segments>,
    /// A segment that has so many bytes gets no more.
    max_bytes: u64,
    open: Option<Open>,
    evictions: Evictions,
}

#[derive(Debug)]
struct Open {
    number: u64,
    file: Arc<File>,
    /// The file's directory, until the first write syncs it.
    directory: Option<File>,
    /// Where the next payload goes.
    end: u64,
    /// Payloads that have a position and are not written yet.
    waiting: Vec<Placed>,
}

#[derive(Debug)]
struct Placed {
    payload: Bytes,
    offset: u64,
    keep_cached: bool,
}

impl Appender {
    pub fn new(segments: Arc<Segments>, max_bytes: u64) -> Self {
        Self { segments, max_bytes, open: None, evictions: Evictions::default() }
    }

    /// Provides a segment for the next commit. Returns false if the process lacks the descriptors or the memory to create
    /// one: the payloads then stay with their rows.
    pub fn prepare(&mut self) -> Result<bool, String> {
        if self.open.as_ref().is_some_and(|open| open.end < self.max_bytes) {
            return Ok(true);
        }
        self.close();
        let number = self.segments.table().next_number();
        let path = self.segments.path(number);
        let (file, directory) = match directory::create_file(&path) {
            Ok((file, directory)) => (Arc::new(file), Some(directory)),
            Err(error)
                if matches!(
                    Errno::from_io_error(&error),
                    Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
                ) =>
            {
                tracing::warn!(path = %path.display(), %error, "cannot create a segment; payloads stay where they are");
                return Ok(false);
            }
            Err(error) => return Err(format!("create {}: {error}", path.display())),
        };
        self.segments.table().open(number);
        self.open = Some(Open { number, file, directory, end: 0, waiting: Vec::new() });
        Ok(true)
    }

    /// Ends the current segment. The rows of all its payloads must have reached the log writer's batch.
    pub fn close(&mut self) {
        if let Some(open) = self.open.take() {
            self.segments.table().close(open.number);
        }
    }

    /// Ends the current segment if it has garbage, so that it can be removed or rewritten.
    pub fn close_if_sparse(&mut self) {
        if self.open.as_ref().is_some_and(|open| self.segments.table().should_close(open.number)) {
            self.close();
        }
    }

    /// Gives a payload its position in the prepared segment. [`Appender::write`] writes it.
    pub fn place(&mut self, payload: &Bytes, keep_cached: bool) -> Result<Position, String> {
        let Some(open) = &mut self.open else { return Err("there is no segment".to_owned()) };
        let at = Position { segment: open.number, offset: open.end };
        open.end += payload.len() as u64;
        open.waiting.push(Placed { payload: payload.clone(), offset: at.offset, keep_cached });
        Ok(at)
    }

    /// Writes what has a position, and syncs it if `sync` says so. The rows that refer to it come later.
    pub fn write(&mut self, sync: bool) -> Result<(), String> {
        let Some(open) = self.open.as_mut().filter(|open| !open.waiting.is_empty()) else { return Ok(()) };
        let payloads = std::mem::take(&mut open.waiting);
        // The kernel caches a write in folios of many pages, and drops only whole ones. So payloads that it should
        // keep do not share a write with others.
        let written = payloads.chunk_by(|a, b| a.keep_cached == b.keep_cached).try_for_each(|run| {
            let Placed { offset, keep_cached, .. } = run[0];
            let len = run.iter().map(|placed| placed.payload.len() as u64).sum();
            self.evictions.add(FileRange { file: Arc::clone(&open.file), offset, len, keep_cached });
            write_all(&open.file, run)
        });
        let sync_file = || if sync { open.file.sync_data() } else { Ok(()) };
        let synced = written.and_then(|()| match open.directory.take() {
            Some(directory) => sync_together(&directory, sync_file),
            None => sync_file(),
        });
        let synced = synced.and_then(|()| match open.file.metadata() {
            Ok(file) if file.nlink() == 0 => Err(io::Error::other("the file was deleted while in use")),
            _ => Ok(()),
        });
        synced.map_err(|error| format!("write {}: {error}", self.segments.path(open.number).display()))
    }

    /// Drops older payloads that are unlikely to be read from the page cache.
    pub fn evict_pages(&mut self) {
        self.evictions.run();
    }
}

/// Overlaps the two syncs, so that the first commit of a segment takes no longer than the others.
fn sync_together(directory: &File, sync_file: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || directory.sync_all());
        sync_file()?;
        match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => directory.sync_all(),
        }
    })
}

fn write_all(mut file: &File, payloads: &[Placed]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = payloads.iter().map(|placed| IoSlice::new(&placed.payload)).collect();
    let mut left = &mut slices[..];
    while !left.is_empty() {
        match file.write_vectored(left) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut left, written),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
