//! The consensus library's state machine over [`machine::Shard`]. For each committed entry, in this order:
//! queue the change set behind its log row, call the observer, publish progress, answer the caller.

use crate::encoding::{Checkpoint, encode_log_id, encode_stored_membership};
use crate::error::BrokenCause;
use crate::health::APPLY_RETRY_MAX;
use crate::level::check_applicable;
use crate::observer::AppliedEntry;
use crate::replica::{Replica, progress_of};
use crate::types::{LogId, Snapshot, SnapshotMeta, StoredMembership, Types, from_raft};
use bytes::Bytes;
use flotilla_machine::{self as machine, Applied, Command, Outcome};
use flotilla_store::Write;
use flotilla_types::trace::{Journey, Stage};
use flotilla_types::{LogIndex, StateWrite, WriteSet};
use futures::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// Most entries applied under one lock and written as one change set.
const BATCH_MAX_ENTRIES: usize = 256;
/// The state rows that an idempotent producer's batch usually writes.
const ROWS_PER_APPEND: usize = 4;

/// Applies committed entries to one shard's state.
///
/// openraft does not wait for the applier when consensus ends: it still drains its queue. Wait for
/// [`Replica::applier_gone`] before removing the shard's rows.
#[derive(Debug)]
pub struct Applier {
    replica: Arc<Replica>,
}

impl Drop for Applier {
    fn drop(&mut self) {
        self.replica.applier_gone.send_replace(true);
    }
}

/// An applied entry that is not reported to the observer and the caller yet.
struct AppliedItem {
    id: LogId,
    /// `None` for Raft's own entries.
    command: Option<Command>,
    payload: Bytes,
    outcome: Outcome,
    /// Its part of the batch's index rows.
    index: std::ops::Range<usize>,
    responder: Option<ApplyResponder<Types>>,
    journey: Option<Arc<Journey>>,
}

/// Applied entries that are written as one change set.
#[derive(Default)]
struct Batch {
    changes: WriteSet,
    items: Vec<AppliedItem>,
    checkpoint: Option<(LogIndex, Bytes)>,
    purge_to: Option<machine::PurgeTo>,
    /// Whether the leader should propose an audit or a checkpoint.
    upkeep_due: bool,
}

impl Applier {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Self { replica }
    }

    /// Stops this shard on this node.
    fn broken(&self, why: String) -> io::Error {
        self.broken_by(BrokenCause::Invariant, why)
    }

    fn broken_by(&self, cause: BrokenCause, why: String) -> io::Error {
        self.replica.health.break_down(cause, why.clone());
        io::Error::other(why)
    }

    /// Applies `entries` until one of them asks for a checkpoint.
    fn apply_some(
        &self,
        entries: &mut std::vec::IntoIter<EntryResponder<Types>>,
    ) -> Result<(Batch, crate::status::Progress), io::Error> {
        let level = self.replica.store.level().current();
        let mut machine = self.replica.machine.lock();
        let mut batch = Batch { items: Vec::with_capacity(entries.len()), ..Batch::default() };
        batch.changes.index.reserve(entries.len());
        batch.changes.state.reserve(entries.len() * ROWS_PER_APPEND);
        for (entry, responder) in entries {
            let at = from_raft(&entry.log_id);
            let (command, payload, journey) = match entry.payload {
                EntryPayload::Normal(data) => {
                    let command = Command::decode(&data.header)
                        .map_err(|error| self.broken(format!("entry {at}: {error}")))?;
                    check_applicable("the command", machine::level::of_command(&data.header), level)
                        .map_err(|why| self.broken(format!("entry {at}: {why}")))?;
                    (Some(command), data.payload, data.journey)
                }
                EntryPayload::Blank => (None, Bytes::new(), None),
                EntryPayload::Membership(membership) => {
                    *self.replica.membership.lock() = StoredMembership::new(Some(entry.log_id), membership);
                    (None, Bytes::new(), None)
                }
            };
            let applied = match &command {
                Some(command) => machine.apply(at, command),
                None => machine.skip(at),
            };
            let Applied { outcome, changes, checkpoint, purge_to } = applied.map_err(|broken| {
                let cause = if broken.has_diverged { BrokenCause::Diverged } else { BrokenCause::Invariant };
                self.broken_by(cause, format!("entry {at}: {broken}"))
            })?;
            check_applicable("a state row", machine::level::of_changes(&changes), level)
                .map_err(|why| self.broken(format!("entry {at}: {why}")))?;
            let index = batch.changes.index.len()..batch.changes.index.len() + changes.index.len();
            batch.changes.index.extend(changes.index);
            batch.changes.state.extend(changes.state);
            batch.changes.jobs.extend(changes.jobs);
            batch.purge_to = purge_to.or(batch.purge_to);
            batch.items.push(AppliedItem {
                id: entry.log_id,
                command,
                payload,
                outcome,
                index,
                responder,
                journey,
            });
            if checkpoint {
                let membership = self.replica.membership.lock().clone();
                let checkpoint = Checkpoint { at: entry.log_id, membership, rows: machine.rows() };
                let encoded = checkpoint.encode();
                self.replica.state_bytes.store(encoded.len() as u64, Ordering::Relaxed);
                batch.checkpoint = Some((at.index, encoded));
                break;
            }
        }
        batch.upkeep_due = machine.audit_due().is_some() || self.replica.is_checkpoint_due(&machine);
        Ok((batch, progress_of(&machine)))
    }

    /// Queues the change set, calls the observer, publishes progress and answers the callers.
    async fn finish(&self, batch: Batch, progress: crate::status::Progress) {
        let replica = &self.replica;
        let Batch { mut changes, items, checkpoint, purge_to, upkeep_due } = batch;
        if items.len() > 1 || changes.index.len() > 1 {
            remove_superseded(&mut changes.state);
        }
        let Some(last) = items.last().map(|item| from_raft(&item.id)) else { return };
        let index = changes.index.clone();
        let membership = encode_stored_membership(&replica.membership.lock());
        let write = Write::Apply { shard: replica.shard, changes, applied: last, membership, checkpoint };
        let permit = replica.log.reserve(write.weight()).await;
        let stored = replica.clone();
        replica.store.submit(
            write,
            Box::new(move |result| {
                drop(permit);
                if result.is_ok() {
                    stored.stored_to.fetch_max(progress.high_watermark.0, Ordering::AcqRel);
                    stored.stored_entry.send_replace(last.index);
                    // Only now can the checkpoint be read back.
                    if let Some(purge_to) = purge_to {
                        *stored.purge_wanted.lock() = Some(purge_to);
                        stored.changed.notify_one();
                    }
                }
            }),
        );
        let entries: Vec<AppliedEntry<'_>> = items
            .iter()
            .map(|item| AppliedEntry {
                id: from_raft(&item.id),
                command: item.command.as_ref(),
                payload: &item.payload,
                outcome: &item.outcome,
                index: &index[item.index.clone()],
                journey: item.journey.as_deref(),
            })
            .collect();
        replica.observer.applied(replica.shard, &entries);
        drop(entries);
        replica.log.applied(last.index);
        replica.touch();
        let before = replica.progress.send_replace(progress).applied;
        let is_first_of_term = before.is_none_or(|before| before.term < last.term);
        // A purge may be waiting for a chunk that is no longer listed.
        let may_unlist = items.iter().any(|item| {
            matches!(item.outcome, Outcome::Sealed | Outcome::Trimmed { .. })
                || matches!(item.command, Some(Command::DropChunks { .. }))
        });
        let now = replica.clock.monotonic();
        if !index.is_empty() {
            replica.appended_at_ms.store((now.0.as_millis() as u64).max(1), Ordering::Relaxed);
        }
        for item in items {
            if let Some(journey) = &item.journey {
                journey.pass(Stage::Applied, now);
            }
            if let Some(responder) = item.responder {
                responder.send(item.outcome);
            }
        }
        // With the first entry of its term applied, a leader can serve.
        if is_first_of_term || upkeep_due || (may_unlist && replica.purge_wanted.lock().is_some()) {
            replica.changed.notify_one();
        }
    }
}

/// Keeps only the last write of each row, in key order. Every entry rewrites its shard's position and head, and the store
/// writes a change set atomically.
pub(crate) fn remove_superseded(writes: &mut Vec<StateWrite>) {
    // The sort is stable, so the newest write of each key comes first.
    writes.reverse();
    writes.sort_by(|a, b| a.key.cmp(&b.key));
    writes.dedup_by(|older, newer| older.key == newer.key);
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.replica.applied(), self.replica.membership.lock().clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(BATCH_MAX_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            let mut entries = chunk.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter();
            while entries.len() > 0 {
                self.replica.apply_gate.wait_until_open().await;
                let (batch, progress) = self.apply_some(&mut entries)?;
                self.replica.adopt_level();
                self.finish(batch, progress).await;
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        // Even if forced: a snapshot later than the retained records would purge them.
        Some(self.get_snapshot_builder().await).filter(|builder| builder.ready.is_some())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let replica = self.replica.clone();
        let ready = replica.take_purge_wanted().and_then(|wanted| match replica.checkpoint_at(wanted.index) {
            Ok(found) => found.map(|(meta, snapshot)| (wanted, meta, snapshot)),
            Err(why) => {
                tracing::error!(shard = %replica.shard, why, "a checkpoint cannot be read; the log is not purged");
                None
            }
        });
        Builder { replica, ready }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> Result<(), io::Error> {
        let replica = &self.replica;
        replica.apply_gate.wait_until_open().await;
        let checkpoint = Checkpoint::decode(snapshot.clone()).map_err(io::Error::other)?;
        let loaded = machine::Shard::load(replica.kind, &checkpoint.rows)
            .map_err(|broken| self.broken(format!("snapshot at {}: {broken}", checkpoint.at)))?;
        let at = from_raft(&checkpoint.at);
        if meta.last_log_id != Some(checkpoint.at) || loaded.applied() != Some(at) {
            return Err(self.broken(format!("snapshot at {at} has the state of {:?}", loaded.applied())));
        }
        replica.state_bytes.store(snapshot.len() as u64, Ordering::Relaxed);
        let write = Write::Install {
            shard: replica.shard,
            applied: at,
            membership: encode_stored_membership(&checkpoint.membership),
            mark: encode_log_id(&checkpoint.at),
            rows: checkpoint.rows,
            checkpoint: snapshot,
        };
        let permit = replica.log.reserve(write.weight()).await;
        let (done, wait) = oneshot::channel();
        replica.store.submit(
            write,
            Box::new(move |result| {
                drop(permit);
                let _ = done.send(result);
            }),
        );
        match wait.await {
            Ok(result) => drop(result.map_err(io::Error::other)?),
            Err(_) => return Err(io::Error::other("the store is closed")),
        }
        replica.log.installed(checkpoint.at);
        let progress = progress_of(&loaded);
        *replica.membership.lock() = checkpoint.membership;
        *replica.snapshot.lock() = Some(meta.clone());
        *replica.machine.lock() = loaded;
        replica.adopt_level();
        replica.stored_to.store(progress.high_watermark.0, Ordering::Release);
        replica.stored_entry.send_replace(at.index);
        replica.observer.installed(replica.shard);
        replica.touch();
        replica.progress.send_replace(progress);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let Some(at) = self.replica.snapshot.lock().as_ref().and_then(|meta| meta.last_log_id) else {
            return Ok(None);
        };
        let (replica, index) = (&self.replica, LogIndex(at.index));
        let stored = replica.health.retry(APPLY_RETRY_MAX, || replica.stored_checkpoint(index)).await;
        let found = Replica::decode_checkpoint(index, stored.map_err(io::Error::other)?)
            .map_err(|why| self.broken(why))?;
        Ok(found.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Gives consensus a checkpoint that is already written as its snapshot.
#[derive(Debug)]
pub struct Builder {
    replica: Arc<Replica>,
    ready: Option<(machine::PurgeTo, SnapshotMeta, Bytes)>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let Some((wanted, meta, snapshot)) = self.ready.take() else {
            return Err(io::Error::other("there is no checkpoint that may become the snapshot"));
        };
        self.replica.log.set_index_floor(wanted.index, wanted.index_rows_below);
        *self.replica.snapshot.lock() = Some(meta.clone());
        Ok(Snapshot { meta, snapshot })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_write_or_deletion_of_a_row_is_stored() {
        let write = |(key, value): (&'static str, Option<&'static str>)| StateWrite {
            key: key.into(),
            value: value.map(Bytes::from),
        };
        let all = [
            ("c", Some("1")),
            ("a", None),
            ("b", Some("2")),
            ("c", Some("3")),
            ("b", None),
            ("a", Some("4")),
        ];
        let mut writes = Vec::from(all.map(write));
        remove_superseded(&mut writes);
        assert_eq!(writes, [("a", Some("4")), ("b", None), ("c", Some("3"))].map(write));
    }
}
