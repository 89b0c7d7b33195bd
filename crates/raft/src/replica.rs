//! A shard's applied state on this node: written by the applier, read by everything else.

use crate::cut::ApplyGate;
use crate::encoding::{Checkpoint, decode_stored_membership};
use crate::health::Health;
use crate::log_store::{LogStore, blocking};
use crate::observer::Observer;
use crate::status::Progress;
use crate::types::{LogId, SnapshotMeta, StoredMembership, from_raft, to_raft};
use bytes::Bytes;
use flotilla_machine::{self as machine, Command, Kind, PurgeTo};
use flotilla_store::{ReadError, Store};
use flotilla_types::{ChunkId, Clock, LogIndex, Offset, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, watch};

pub(crate) struct Replica {
    pub shard: ShardId,
    pub kind: Kind,
    pub store: Arc<dyn Store>,
    pub observer: Arc<dyn Observer>,
    pub health: Arc<Health>,
    pub log: LogStore,
    pub apply_gate: Arc<ApplyGate>,
    pub machine: Mutex<machine::Shard>,
    pub membership: Mutex<StoredMembership>,
    pub progress: watch::Sender<Progress>,
    /// Index rows below this offset are written.
    pub stored_to: AtomicU64,
    /// The last entry whose change set is written.
    pub stored_entry: watch::Sender<LogIndex>,
    /// The snapshot that consensus has.
    pub snapshot: Mutex<Option<SnapshotMeta>>,
    /// A written checkpoint that should become the snapshot.
    pub purge_wanted: Mutex<Option<PurgeTo>>,
    /// The chunks that are intact and synced on this node. Locked after `machine`.
    pub held_chunks: Mutex<BTreeSet<ChunkId>>,
    /// Index of the newest audit that this node proposed.
    pub audited_at: AtomicU64,
    /// The size of the last checkpoint, or of the state that was loaded.
    pub state_bytes: AtomicU64,
    /// Whether a checkpoint that this node proposed is in flight.
    pub is_checkpointing: AtomicBool,
    /// True once consensus has ended and the applier's queue is empty.
    pub applier_gone: watch::Sender<bool>,
    /// Notified when the task that watches the shard has something to do.
    pub changed: Arc<Notify>,
    /// When something was last proposed or applied, in milliseconds of the monotonic clock.
    pub active_at_ms: AtomicU64,
    /// When records were last applied, on the same clock. 0 if none were since the start.
    pub appended_at_ms: AtomicU64,
    pub clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("shard", &self.shard).finish_non_exhaustive()
    }
}

/// What a replica needs from its node.
pub(crate) struct Parts {
    pub store: Arc<dyn Store>,
    pub observer: Arc<dyn Observer>,
    pub clock: Arc<dyn Clock>,
    pub apply_gate: Arc<ApplyGate>,
}

impl Replica {
    /// Loads the state rows as of the last entry whose change set was written.
    pub fn load(
        shard: ShardId,
        kind: Kind,
        parts: Parts,
        health: Arc<Health>,
        log: LogStore,
    ) -> Result<Self, String> {
        let Parts { store, observer, clock, apply_gate } = parts;
        let rows = store.state(shard).map_err(|error| health.read_failed(&error))?;
        let machine = machine::Shard::load(kind, &rows).map_err(|broken| broken.to_string())?;
        let applied = store.shard_marks(shard).map_err(|error| health.read_failed(&error))?.applied;
        let membership = match &applied {
            Some(applied) => decode_stored_membership(applied.membership.clone())
                .map_err(|error| format!("membership {error}"))?,
            None => StoredMembership::default(),
        };
        if machine.applied() != applied.as_ref().map(|applied| applied.id) {
            return Err(format!(
                "state rows are as of {:?}, but {:?} is applied",
                machine.applied(),
                applied.map(|applied| applied.id)
            ));
        }
        let progress = progress_of(&machine);
        let snapshot = match log.purged() {
            Some(purged) => {
                read_checkpoint(&*store, &health, shard, purged)?.map(|checkpoint| meta_of(&checkpoint))
            }
            None => None,
        };
        let replica = Self {
            shard,
            kind,
            store,
            observer,
            health,
            log,
            apply_gate,
            stored_to: AtomicU64::new(progress.high_watermark.0),
            stored_entry: watch::Sender::new(progress.applied.unwrap_or_default().index),
            progress: watch::Sender::new(progress),
            purge_wanted: Mutex::new(machine.purge_to()),
            machine: Mutex::new(machine),
            membership: Mutex::new(membership),
            snapshot: Mutex::new(snapshot),
            held_chunks: Mutex::default(),
            audited_at: AtomicU64::new(0),
            state_bytes: AtomicU64::new(
                rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum(),
            ),
            is_checkpointing: AtomicBool::new(false),
            applier_gone: watch::Sender::new(false),
            changed: Arc::new(Notify::new()),
            active_at_ms: AtomicU64::new(0),
            appended_at_ms: AtomicU64::new(0),
            clock,
        };
        replica.touch();
        replica.delete_local_jobs();
        Ok(replica)
    }

    /// Notes that the shard is not idle, and returns for how long it was.
    pub fn touch(&self) -> std::time::Duration {
        let now_ms = self.clock.monotonic().0.as_millis() as u64;
        std::time::Duration::from_millis(
            now_ms.saturating_sub(self.active_at_ms.swap(now_ms, Ordering::Relaxed)),
        )
    }

    pub fn stored_to(&self) -> Offset {
        Offset(self.stored_to.load(Ordering::Acquire))
    }

    /// Whether everything from before the leadership of `term` is applied: that is so once its leader's first
    /// entry is. Where the log ended at start proves nothing, because the next leader may have truncated it
    /// since.
    pub fn has_begun(&self, term: u64) -> bool {
        self.progress.borrow().applied.is_some_and(|applied| applied.term.0 >= term)
    }

    pub fn applied(&self) -> Option<LogId> {
        self.progress.borrow().applied.map(to_raft)
    }

    /// The checkpoint that should become the snapshot, if it would move the purge point and no chunk is missing.
    pub fn take_purge_wanted(&self) -> Option<PurgeTo> {
        let purged = self.log.purged().map(|id| id.index);
        let snapshot = self.snapshot.lock().as_ref().and_then(|meta| meta.last_log_id).map(|id| id.index);
        let mut wanted = self.purge_wanted.lock();
        let is_news = |purge: &PurgeTo| purged.max(snapshot).is_none_or(|at| purge.index.0 > at);
        if !wanted.as_ref().is_some_and(is_news) {
            *wanted = None;
        }
        let purge = *wanted;
        drop(wanted);
        purge.filter(|purge| !self.apply_gate.is_pinned() && self.may_purge(*purge))
    }

    /// The audit that a leader should propose now. Returned once per index.
    pub fn take_audit_due(&self) -> Option<Command> {
        let due = self.machine.lock().audit_due()?;
        let Command::Audit { at, .. } = &due else { return None };
        (self.audited_at.fetch_max(at.0, Ordering::AcqRel) < at.0).then_some(due)
    }

    /// Whether the leader should propose a checkpoint.
    pub fn is_checkpoint_due(&self, machine: &machine::Shard) -> bool {
        let state_bytes = self.state_bytes.load(Ordering::Relaxed);
        let state = machine.partition().zip(machine.applied());
        !self.is_checkpointing.load(Ordering::Acquire)
            && state
                .is_some_and(|(partition, applied)| partition.is_checkpoint_due(applied.index, state_bytes))
    }

    /// The checkpoint at exactly `index`, if there is one.
    pub fn checkpoint_at(&self, index: LogIndex) -> Result<Option<(SnapshotMeta, Bytes)>, String> {
        Self::decode_checkpoint(index, self.stored_checkpoint(index).map_err(|error| error.to_string())?)
    }

    pub fn stored_checkpoint(&self, index: LogIndex) -> Result<Option<Bytes>, ReadError> {
        blocking(|| self.store.checkpoint(self.shard, index))
    }

    pub fn decode_checkpoint(
        index: LogIndex,
        bytes: Option<Bytes>,
    ) -> Result<Option<(SnapshotMeta, Bytes)>, String> {
        let Some(bytes) = bytes else { return Ok(None) };
        let checkpoint =
            Checkpoint::decode(bytes.clone()).map_err(|error| format!("checkpoint at {index}: {error}"))?;
        if from_raft(&checkpoint.at).index != index {
            return Err(format!("checkpoint at {index} is of {}", from_raft(&checkpoint.at)));
        }
        Ok(Some((meta_of(&checkpoint), bytes)))
    }
}

pub(crate) fn meta_of(checkpoint: &Checkpoint) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(checkpoint.at), last_membership: checkpoint.membership.clone() }
}

fn read_checkpoint(
    store: &dyn Store,
    health: &Health,
    shard: ShardId,
    at: LogId,
) -> Result<Option<Checkpoint>, String> {
    let bytes = store.checkpoint(shard, LogIndex(at.index)).map_err(|error| health.read_failed(&error))?;
    let Some(bytes) = bytes else { return Ok(None) };
    let checkpoint = Checkpoint::decode(bytes).map_err(|error| format!("checkpoint at {at}: {error}"))?;
    if checkpoint.at == at {
        Ok(Some(checkpoint))
    } else {
        Err(format!("checkpoint at {at} is of another entry"))
    }
}

pub(crate) fn progress_of(machine: &machine::Shard) -> Progress {
    let mut progress = Progress { applied: machine.applied(), chain: machine.chain(), ..Progress::default() };
    if let Some(partition) = machine.partition() {
        progress.high_watermark = partition.next_offset();
        progress.last_stable = partition.last_stable_offset();
        progress.log_start = partition.log_start();
        progress.entries_start = partition.entries_start();
        progress.compacted_end = partition.compacted_end();
        progress.skipped_end = partition.skipped().end();
    }
    progress
}
