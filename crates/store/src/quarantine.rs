//! A store that must not be used: the reason, and what to do about it.
//!
//! Acknowledged records may be missing in it, so its node must not vote, acknowledge or campaign: it might
//! elect a leader that lacks them. Nothing in the store is deleted or repaired.

use crate::error::ReadError;
use crate::identity::Identity;
use flotilla_types::{LogId, LogIndex, ShardId};
use std::fmt;
use std::path::PathBuf;

/// A store that must not be used.
#[derive(Clone, Debug)]
pub struct Quarantine {
    pub path: PathBuf,
    /// Its identity, if that can be read.
    pub identity: Option<Identity>,
    pub why: Defect,
}

/// Why a store must not be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    /// There is a database without an identity file.
    #[error("the identity file is missing")]
    IdentityMissing,
    #[error("the identity file is unreadable: {0}")]
    IdentityUnreadable(String),
    /// File and database belong to different stores.
    #[error("the identity file has {file}, but the database has {database}")]
    IdentitiesDiffer { file: String, database: String },
    /// The marker is missing or damaged, so it is unknown how far the log must reach.
    #[error("the durable-tail marker is invalid: {0}")]
    Marker(String),
    /// Synced batches are missing.
    #[error("the log ends at batch {found}, but batch {marker} was synced: acknowledged records are missing")]
    Behind {
        /// Last batch in the database.
        found: u64,
        /// Last batch known to be synced.
        marker: u64,
    },
    /// A file with payloads of the log is missing or cut off.
    #[error("{} {why}", path.display())]
    Segment { path: PathBuf, why: String },
    #[error("the database cannot be read: {0}")]
    Database(String),
    /// A shard's state has entries that its log never had.
    #[error("shard {shard} applied {applied}, but its log ends at {end:?}", end = end.map(LogIndex::get))]
    AppliedAhead {
        shard: ShardId,
        applied: LogId,
        /// Last row or purge point.
        end: Option<LogIndex>,
    },
    #[error("shard {shard} has a gap in its log: {found} follows {after:?}", after = after.map(LogIndex::get))]
    Hole {
        shard: ShardId,
        /// Last entry before the hole, or the purge point.
        after: Option<LogIndex>,
        /// First entry after it.
        found: LogIndex,
    },
    #[error(transparent)]
    Row(#[from] ReadError),
}

#[cfg(feature = "rocks")]
impl Defect {
    /// An I/O error, in the format of RocksDB's.
    pub(crate) fn io(error: impl fmt::Display) -> Self {
        Self::Database(format!("IO error: {error}"))
    }

    /// Whether the system refused to read, for example for want of files, memory or disk space, so that the
    /// next attempt may succeed. A missing file is damage.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Self::Database(why) => crate::database::is_transient(why),
            Self::Row(error) => error.is_io(),
            _ => false,
        }
    }
}

impl Quarantine {
    /// What the operator should do.
    pub fn advice(&self) -> String {
        let path = self.path.display();
        format!(
            "keep the other nodes running, and do not delete {path}; \
             check its disk; \
             in a cluster, this node moves the store aside and rebuilds its replicas from the other nodes; \
             a single node must be restored from a backup"
        )
    }
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the store in {} is quarantined: {}", self.path.display(), self.why)
    }
}
