//! Compaction by key: a partition's leader moves the last record of each key from the Raft log into chunks.
//!
//! `schedule` selects partitions, `pass` compacts one, and `request` serves operators.
//!
//! A log entry cannot be rewritten, because its checksum is part of the hash chain, and a snapshot is one buffer. Compacted
//! records are therefore stored in immutable files. Followers copy the leader's files, which costs network traffic. If each
//! replica compacted independently, one that missed a tombstone could restore the deleted key.
//!
//! Records without a key, from before the topic was compacted, are kept: no later record has replaced them. Kafka discards
//! them.

pub(crate) mod chunks;
mod error;
mod goal;
mod key_map;
mod pass;
mod report;
pub(crate) mod request;
mod rewrite;
mod routing;
mod schedule;
mod segments;

pub use request::{CompactionPage, CompactionStatus, PartitionCompaction};
pub use segments::SEGMENTS_LABEL;

use crate::core::Core;
use crate::fetch::Reader;
use crate::forward::Handler;
use chunks::ChunkReplicator;
use parking_lot::Mutex;
use routing::Target;
use schedule::Schedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

pub(crate) const HANDLERS: &[Handler<Compactor>] = &[Handler::of::<request::CompactPartition>()];

/// Compacts the partitions that this node leads, one at a time.
pub(crate) struct Compactor {
    core: Arc<Core>,
    reader: Arc<Reader>,
    replicator: Arc<ChunkReplicator>,
    /// At most one entry per compacted partition that this node leads.
    schedules: Mutex<BTreeMap<Target, Schedule>>,
    /// Notified when an operator requests a pass.
    requested: Notify,
}

impl Compactor {
    pub fn new(core: Arc<Core>, reader: Arc<Reader>, replicator: Arc<ChunkReplicator>) -> Self {
        Self { core, reader, replicator, schedules: Mutex::default(), requested: Notify::new() }
    }
}

#[cfg(test)]
mod tests;
