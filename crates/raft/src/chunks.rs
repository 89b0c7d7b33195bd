//! Delays the purge of a replica's log until the replica holds the chunks that replace the entries.
//!
//! Consensus replicates only the list of chunks. The caller copies the files, and reports those that this node has.

use crate::replica::Replica;
use crate::shard::Shard;
use flotilla_machine::PurgeTo;
use flotilla_machine::partitions::Partition;
use flotilla_types::{Chunk, ChunkId, Offset};
use std::collections::BTreeSet;

impl Shard {
    /// Sets the chunks that are intact and synced on this node. A replica starts with none.
    pub fn set_held_chunks(&self, held: BTreeSet<ChunkId>) {
        let mut current = self.replica.held_chunks.lock();
        if *current != held {
            *current = held;
            self.replica.changed.notify_one();
        }
    }

    /// The local chunks of the applied list that this replica does not hold, in offset order.
    pub fn missing_chunks(&self) -> Vec<Chunk> {
        self.read(|state| {
            state.partition().map(|partition| self.replica.missing_chunks(partition)).unwrap_or_default()
        })
    }

    /// The first offset that this replica can read from its log, given its state. It exceeds `entries_start` if the replica
    /// has installed a snapshot, but lacks the later command that allowed the leader to purge its log.
    pub fn first_logged_offset(&self, partition: &Partition) -> Offset {
        // Only a checkpoint with the same offset, or a purge point, replaces the snapshot's checkpoint in the list.
        let snapshot = self.log.purged().and_then(|purged| {
            partition.checkpoints().find(|checkpoint| checkpoint.index.get() >= purged.index)
        });
        snapshot.map_or(Offset(0), |checkpoint| checkpoint.next_offset).max(partition.entries_start())
    }
}

impl Replica {
    /// Whether each record that the purge deletes is below the log start or in a held chunk.
    pub fn may_purge(&self, purge: PurgeTo) -> bool {
        let machine = self.machine.lock();
        let Some(partition) = machine.partition() else { return true };
        let missing = self.missing_chunks(partition);
        missing.first().is_none_or(|chunk| chunk.start.max(partition.log_start()) >= purge.index_rows_below)
    }

    fn missing_chunks(&self, partition: &Partition) -> Vec<Chunk> {
        let held = self.held_chunks.lock();
        partition.chunks().local().filter(|chunk| !held.contains(&chunk.id)).copied().collect()
    }
}
