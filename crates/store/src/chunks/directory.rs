//! Chunks on disk: `chunks/SHARD/TERM-NUMBER.chunk`.
//!
//! The first chunk creates `chunks/`, so a data directory of an earlier format never has it. The directory of a destroyed
//! shard is renamed and then deleted in the background, because deleting large files would stall the log writer.

use super::files::{Files, ReadFile, TempFile};
use crate::directory::{DIRECTORY_MODE, FILE_MODE, entries, unless_missing};
use crate::error::WriteError;
use bytes::Bytes;
use flotilla_types::{ChunkId, ShardId, Term};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use uuid::Uuid;

/// A file is synced whenever this much was written, so that one large sync does not delay those of the log.
const SYNC_INTERVAL_BYTES: usize = 4 << 20;
const TEMPORARY: &str = "new";
const REMOVED: &str = "removed";

/// Clones are the same directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkDirectory(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    root: PathBuf,
    is_closed: AtomicBool,
    /// Files that are hidden because their name may not be durable.
    unsynced: Mutex<BTreeSet<(ShardId, ChunkId)>>,
    /// Directories to delete.
    removed: Mutex<Vec<PathBuf>>,
}

impl ChunkDirectory {
    pub fn new(root: PathBuf) -> Self {
        Self(Arc::new(Shared { root, ..Shared::default() }))
    }

    /// Removes what a crash has left behind, and syncs the names of the remaining files.
    pub fn recover(&self, has_replica: impl Fn(ShardId) -> bool) -> io::Result<()> {
        for path in entries(&self.0.root)? {
            match name(&path).parse().map(ShardId) {
                Ok(shard) if has_replica(shard) => {
                    let files = entries(&path)?;
                    files
                        .iter()
                        .filter(|file| has_extension(file, TEMPORARY))
                        .try_for_each(fs::remove_file)?;
                    sync_directory(&path)?;
                }
                Ok(shard) => self.remove_shard(shard),
                Err(_) if has_extension(&path, REMOVED) => self.0.removed.lock().push(path),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Removes the files of a destroyed shard. After a failure, the next start removes them.
    pub fn remove_shard(&self, shard: ShardId) {
        let (from, to) = (self.directory(shard), unique_path(&self.0.root, REMOVED));
        match unless_missing(fs::rename(&from, &to)) {
            Ok(Some(())) => self.0.removed.lock().push(to),
            Ok(None) => {}
            // A rename can fail on a full disk.
            Err(_) => delete_directory(&from),
        }
    }

    /// Frees the space of removed shards.
    pub fn reclaim(&self) {
        let removed = std::mem::take(&mut *self.0.removed.lock());
        for path in removed {
            delete_directory(&path);
        }
    }

    /// Rejects further changes, because handles may outlive the lock on the data directory.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
    }

    fn ensure_open(&self) -> io::Result<()> {
        if self.0.is_closed.load(Ordering::Acquire) {
            Err(io::Error::other(WriteError::Closed))
        } else {
            Ok(())
        }
    }

    fn directory(&self, shard: ShardId) -> PathBuf {
        self.0.root.join(shard.to_string())
    }

    fn path(&self, shard: ShardId, id: ChunkId) -> PathBuf {
        self.directory(shard).join(format!("{id}.chunk"))
    }

    fn is_synced(&self, shard: ShardId, id: ChunkId) -> bool {
        !self.0.unsynced.lock().contains(&(shard, id))
    }
}

impl Files for ChunkDirectory {
    fn create(&self, shard: ShardId) -> io::Result<Box<dyn TempFile>> {
        self.ensure_open()?;
        let directory = self.directory(shard);
        // Not recursive: a data directory that has disappeared must not be created again.
        for path in [&self.0.root, &directory] {
            match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => sync_directory(&path.join(".."))?,
            }
        }
        let path = unique_path(&directory, TEMPORARY);
        let file = File::options().create_new(true).write(true).mode(FILE_MODE).open(&path)?;
        Ok(Box::new(Unfinished { chunks: self.clone(), shard, path, file, unsynced_bytes: 0 }))
    }

    fn open(&self, shard: ShardId, id: ChunkId) -> io::Result<Box<dyn ReadFile>> {
        let file = File::open(self.path(shard, id))?;
        if self.is_synced(shard, id) { Ok(Box::new(file)) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    fn list(&self, shard: ShardId) -> io::Result<Vec<ChunkId>> {
        let files = entries(&self.directory(shard))?;
        Ok(files
            .iter()
            .filter_map(|path| parse_id(name(path)))
            .filter(|id| self.is_synced(shard, *id))
            .collect())
    }

    fn delete(&self, shard: ShardId, id: ChunkId) -> io::Result<()> {
        self.ensure_open()?;
        unless_missing(fs::remove_file(self.path(shard, id))).map(drop)
    }
}

impl ReadFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_range(&self, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes.into())
    }
}

#[derive(Debug)]
struct Unfinished {
    chunks: ChunkDirectory,
    shard: ShardId,
    path: PathBuf,
    file: File,
    unsynced_bytes: usize,
}

impl TempFile for Unfinished {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn reader(&self) -> io::Result<Box<dyn ReadFile>> {
        Ok(Box::new(File::open(&self.path)?))
    }

    fn commit(&mut self, id: ChunkId) -> io::Result<()> {
        let (chunks, shard) = (&self.chunks, self.shard);
        self.file.sync_all()?;
        chunks.ensure_open()?;
        let directory = File::open(chunks.directory(shard))?;
        let was_visible = chunks.0.unsynced.lock().insert((shard, id));
        let renamed = fs::rename(&self.path, chunks.path(shard, id));
        if renamed.is_ok() {
            // After a failure, the file stays hidden until it is written again.
            directory.sync_all()?;
        }
        if renamed.is_ok() || was_visible {
            chunks.0.unsynced.lock().remove(&(shard, id));
        }
        renamed
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Err(error) = unless_missing(fs::remove_file(&self.path)) {
            tracing::warn!(%error, path = %self.path.display(), "cannot delete an unfinished chunk");
        }
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

fn parse_id(name: &str) -> Option<ChunkId> {
    let (term, number) = name.strip_suffix(".chunk")?.split_once('-')?;
    Some(ChunkId { term: Term(term.parse().ok()?), number: number.parse().ok()? })
}

fn unique_path(directory: &Path, extension: &str) -> PathBuf {
    directory.join(format!("{}.{extension}", Uuid::new_v4()))
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn delete_directory(path: &Path) {
    if let Err(error) = unless_missing(fs::remove_dir_all(path)) {
        tracing::warn!(%error, path = %path.display(), "cannot delete the chunks of a removed replica");
    }
}
