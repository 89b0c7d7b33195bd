//! Errors of writes, of reads and of opening a store.

use flotilla_types::{LogIndex, ShardId};
use std::path::PathBuf;
use std::sync::Arc;

/// Why a write failed. Except for [`WriteError::QueueFull`], its outcome is unknown: it may be there after a
/// restart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The store was closed, or its simulated machine lost power.
    #[error("the store is closed")]
    Closed,
    /// This write, an earlier one, a sync or the marker failed. Nothing is written until the process
    /// restarts.
    #[error("the store stopped writing: {0}")]
    Failed(Arc<str>),
    /// The caller did not [`reserve`](crate::Store::reserve), and the queue is full. Nothing was written.
    #[error("the write queue is full: {queued_bytes} bytes in {queued} writes")]
    QueueFull { queued: usize, queued_bytes: usize },
}

/// Why a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The bytes on disk are not those that were written. Do not serve the row. An entry can be
    /// [repaired](crate::Write::Repair); for any other row, the replica has to be rebuilt.
    #[error("shard {shard}: {what} at {index:?} is corrupt: {why}", index = index.map(LogIndex::get))]
    Corrupt {
        shard: ShardId,
        /// The row's log index, if it has one.
        index: Option<LogIndex>,
        what: &'static str,
        why: String,
    },
    /// An I/O error that proves nothing about the data, such as a lack of file descriptors. A retry may succeed.
    #[error("shard {shard}: reading {what} failed: {why}")]
    Io { shard: ShardId, what: &'static str, why: String },
    /// The device or the file system cannot return a log entry, as with a bad sector. A retry may succeed, and otherwise the
    /// entry can be [repaired](crate::Write::Repair).
    #[error("shard {shard}: reading log entry {index} failed: {why}")]
    Unreadable { shard: ShardId, index: LogIndex, why: String },
}

impl ReadError {
    /// The `what` of an error in a log entry.
    pub const ENTRY: &'static str = "a log entry";

    /// The index of the log entry that is damaged, unreadable or missing, if that is the cause.
    pub fn damaged_entry(&self) -> Option<LogIndex> {
        match self {
            Self::Corrupt { index, what, .. } if *what == Self::ENTRY => *index,
            Self::Unreadable { index, .. } => Some(*index),
            _ => None,
        }
    }

    /// Whether the read itself failed, so that a retry may succeed.
    pub const fn is_io(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::Unreadable { .. })
    }
}

/// Why a store was not opened. Nothing was changed on disk. A store that must not be used is
/// [`Quarantined`](crate::Opened) instead.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// RocksDB is compiled for instructions that this processor does not have.
    #[error(
        "this build requires a CPU with {0}; for other CPUs, compile it without CXXFLAGS in \
         .cargo/config.toml"
    )]
    Processor(&'static str),
    /// There is no store, and creating one was not requested.
    #[error(
        "{} holds no store; mount or restore it, or set `join` to the peer address of a running member to rebuild it. \
         Only for the first start of a new cluster, start once with --init=all",
        .0.display()
    )]
    Empty(PathBuf),
    /// The directory for a new store holds other files.
    #[error("{} is not empty and holds no Flotilla store ({found}); choose another directory", path.display())]
    NotOurs {
        path: PathBuf,
        /// One of those files.
        found: String,
    },
    /// The store belongs to another node or cluster than the configuration says.
    #[error("{} belongs to {found}, but the configuration specifies {expected}", path.display())]
    WrongIdentity { path: PathBuf, found: String, expected: String },
    #[error("{} is in use by another process", .0.display())]
    Locked(PathBuf),
    /// Written by a newer version.
    #[error(
        "{} has format {found}; this program reads up to {known}: start a newer build, because a finalized upgrade cannot be rolled back",
        path.display()
    )]
    TooNew { path: PathBuf, found: u32, known: u32 },
    #[error("setting {key}: {why}")]
    Config { key: &'static str, why: String },
    #[error("{what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: std::io::Error },
    /// The disk has no room to open the store.
    #[error("{why}; free some disk space, or delete the ballast file {}, and start again", ballast.display())]
    Full { why: String, ballast: PathBuf },
    /// The database could not be opened, for a reason that is not damage.
    #[error("open the database in {}: {why}", path.display())]
    Database { path: PathBuf, why: String },
}
