//! Lets a backup record the positions of all replicas while none of them applies entries, and read the log up to there.
//!
//! Nothing is visible before it is applied. If the holds of all nodes overlap, the positions are therefore a state that
//! the cluster had. Replication and reads continue during a hold.

use crate::host::Host;
use crate::log_store::row_of;
use crate::shard::Shard;
use bytes::Bytes;
use flotilla_store::{LogRow, ReadError};
use flotilla_types::{Chunk, LogId, LogIndex, Offset, ReplicaId, ShardId, Term};
use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// What the appliers of a node wait for.
#[derive(Debug, Default)]
pub(crate) struct ApplyGate {
    /// The token of the current hold, or 0.
    hold: AtomicU64,
    opened: Notify,
    /// The number of [`PurgePin`]s.
    pins: AtomicUsize,
}

impl ApplyGate {
    /// Call this when the entries to apply are known. They may be applied during a later hold, because they were
    /// committed before it.
    pub async fn wait_until_open(&self) {
        while self.hold.load(SeqCst) != 0 {
            let opened = self.opened.notified();
            if self.hold.load(SeqCst) != 0 {
                opened.await;
            }
        }
    }

    pub fn is_pinned(&self) -> bool {
        self.pins.load(SeqCst) > 0
    }

    /// Returns false if this hold has already ended.
    fn open(&self, token: NonZeroU64) -> bool {
        let was_held = self.hold.compare_exchange(token.get(), 0, SeqCst, SeqCst).is_ok();
        self.opened.notify_waiters();
        was_held
    }
}

/// No log of the node is purged while this exists.
#[derive(Debug)]
pub struct PurgePin(Weak<Host>);

impl Drop for PurgePin {
    fn drop(&mut self) {
        let Some(host) = self.0.upgrade() else { return };
        host.apply_gate.pins.fetch_sub(1, SeqCst);
        for shard in host.shards().iter().filter(|shard| shard.replica.purge_wanted.lock().is_some()) {
            shard.replica.changed.notify_one();
        }
    }
}

/// A replica during a hold.
#[derive(Clone, Debug)]
pub struct Position {
    pub shard: ShardId,
    pub replica: ReplicaId,
    pub term: Term,
    /// The sets of voters if this replica is a serving leader, and otherwise empty.
    pub voter_sets: Vec<BTreeSet<ReplicaId>>,
    pub applied: LogId,
    pub chain: u128,
    /// See [`flotilla_machine::Shard::base_checkpoint`].
    pub base: Option<LogIndex>,
    pub local_chunks: Vec<Chunk>,
    /// The log start and the next offset of a partition.
    pub offsets: Option<(Offset, Offset)>,
}

impl Host {
    /// Stops all appliers until [`Host::release_applies`], for at most `limit`. Replaces any earlier hold.
    pub fn hold_applies(self: &Arc<Self>, token: NonZeroU64, limit: Duration) -> PurgePin {
        let gate = Arc::clone(&self.apply_gate);
        gate.pins.fetch_add(1, SeqCst);
        gate.hold.store(token.get(), SeqCst);
        self.runtime.spawn(async move {
            tokio::time::sleep(limit).await;
            gate.open(token);
        });
        PurgePin(Arc::downgrade(self))
    }

    /// Ends a hold, and returns the positions of the running replicas. `None` if the hold has ended before.
    pub fn release_applies(&self, token: NonZeroU64) -> Option<Vec<Position>> {
        let positions = self.shards().iter().filter_map(|shard| shard.position()).collect();
        self.apply_gate.open(token).then_some(positions)
    }

    /// Whether a backup may still read entries and chunks that the applied state no longer needs.
    pub fn is_pinned(&self) -> bool {
        self.apply_gate.is_pinned()
    }
}

impl Shard {
    fn position(&self) -> Option<Position> {
        if self.refusal().is_some() {
            return None;
        }
        // The published leadership may lag behind a vote.
        let leadership = self.observe();
        let term = leadership.term.max(Term(self.log.vote().map_or(0, |vote| vote.leader_id.term)));
        let serves = leadership.can_serve() && leadership.term == term;
        let voter_sets = if serves { self.voter_sets() } else { Vec::new() };
        self.read(|state| {
            let chunks = state.partition().into_iter().flat_map(|partition| partition.chunks().local());
            Some(Position {
                shard: self.id(),
                replica: self.replica_id(),
                term,
                voter_sets,
                applied: state.applied()?,
                chain: state.chain(),
                base: state.base_checkpoint(),
                local_chunks: chunks.copied().collect(),
                offsets: state.partition().map(|partition| (partition.log_start(), partition.next_offset())),
            })
        })
    }

    /// The encoded checkpoint at `index`. It is stored shortly after it is applied. Blocks on the disk.
    pub fn export_checkpoint(&self, index: LogIndex) -> Result<Option<Bytes>, ReadError> {
        self.replica.stored_checkpoint(index)
    }

    /// The entries of `from..=last` that are not purged, up to about `max_bytes`. Blocks on the disk.
    pub fn export_entries(
        &self,
        from: LogIndex,
        last: LogIndex,
        max_bytes: usize,
    ) -> Result<Vec<LogRow>, ReadError> {
        Ok(self.log.read(from.get(), last.get() + 1, max_bytes)?.iter().map(row_of).collect())
    }
}
