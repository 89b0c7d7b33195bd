//! Errors of chunk operations.

use flotilla_types::{ChunkId, ShardId};
use std::io;

/// Why a chunk operation failed. The store remains usable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    #[error("shard {shard}: chunk {id} is missing")]
    Missing { shard: ShardId, id: ChunkId },
    /// The file does not match its description. A copy from another replica replaces it.
    #[error("shard {shard}: chunk {id} is corrupt: {why}")]
    Damaged { shard: ShardId, id: ChunkId, why: String },
    #[error("shard {shard}: cannot write a chunk because the disk is full; free some disk space")]
    Full { shard: ShardId },
    /// An I/O error that proves nothing about the data. A retry may succeed.
    #[error("shard {shard}: cannot access a chunk: {why}")]
    Io { shard: ShardId, why: String },
    /// A writer rejected its input.
    #[error("shard {shard}: cannot write chunk {id}: {why}")]
    Invalid { shard: ShardId, id: ChunkId, why: String },
}

impl ChunkError {
    pub(super) fn io(shard: ShardId) -> impl FnOnce(io::Error) -> Self {
        move |error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { shard },
            _ => Self::Io { shard, why: error.to_string() },
        }
    }

    pub(super) fn damaged(shard: ShardId, id: ChunkId, why: impl ToString) -> Self {
        Self::Damaged { shard, id, why: why.to_string() }
    }

    pub(super) fn invalid(shard: ShardId, id: ChunkId, why: impl ToString) -> Self {
        Self::Invalid { shard, id, why: why.to_string() }
    }
}
