//! The one thread that writes: many small writes of all shards become one batch and one sync.
//!
//! 1. Wait for an urgent write, or until a deferrable one has waited long enough.
//! 2. Take the waiting writes up to the [`CommitSize`], as the [schedule](crate::schedule) orders them.
//! 3. Check each against its shard's [`Tails`], and add it to one batch with the batch's number. If they have much
//!    payload, that goes to a segment, written and synced before the batch.
//! 4. Write the batch; sync it if any of its writes needs that.
//! 5. Call every `done`, in order. The marker follows later.
//!
//! If step 4 fails, nothing is written any more. It is unknown whether the batch is on disk, and after a
//! failed sync the kernel may report the next one as successful (measured).

use crate::budget::Budget;
use crate::chunks::directory::ChunkDirectory;
use crate::commit_size::{CommitSize, Limit};
use crate::error::{ReadError, WriteError};
use crate::fault::{Faults, Sync};
use crate::interface::ReplicaRecord;
use crate::log_rows::LogRows;
use crate::marker::MarkerWriter;
use crate::metrics::Metrics;
use crate::preallocation::Preallocation;
use crate::presence::Presence;
use crate::queue::Queue;
use crate::reader::{self, family};
use crate::reclaim::Work;
use crate::rows::{
    applied, batch_number, checkpoint, family, index, job, part, purged, replica, state, vote,
};
use crate::schedule::{Commit, Job};
use crate::segments::Appender;
use crate::sync_latency::SyncLatency;
use crate::tails::Tails;
use crate::watchdog::Watchdog;
use crate::write::{Write, Written};
use flotilla_types::{Clock, JobWrite, LogId, LogIndex, Mutant, ShardId, Term, planted};
use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Called once, with the reason, when a write, a sync or the marker fails, or a sync hangs. The process
/// should end.
pub type OnFatal = Arc<dyn Fn(&str) + Send + std::marker::Sync>;

/// Stops all writing, once.
#[derive(Clone)]
pub(crate) struct Breaker {
    pub queue: Arc<Queue>,
    pub on_fatal: OnFatal,
}

impl std::fmt::Debug for Breaker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Breaker")
    }
}

impl Breaker {
    /// Stops all writing and fails the waiting writes, after the process had its chance to end.
    pub fn trip(&self, why: &str) {
        let (first, jobs) = self.queue.fail(why);
        if first {
            // Before anything is logged: the log file may be on the disk that hangs.
            (self.on_fatal)(why);
            tracing::error!(why, "the store stopped writing");
        }
        let error = self.queue.stopped().unwrap_or(WriteError::Closed);
        jobs.into_iter().for_each(|job| (job.done)(Err(error.clone())));
    }
}

pub(crate) struct LogWriter {
    pub db: Arc<DB>,
    pub log: Arc<LogRows>,
    pub preallocation: Preallocation,
    pub appender: Appender,
    /// Payloads of a commit with at least so many bytes of them go to segments.
    pub segment_from_bytes: usize,
    pub queue: Arc<Queue>,
    pub tails: Tails,
    /// Number of the last batch that was written.
    pub number: u64,
    /// Number of the last batch that this process has synced. Set before any `done` of the batch.
    pub synced_batch: Arc<AtomicU64>,
    pub marker: Arc<MarkerWriter>,
    pub work: Arc<Work>,
    pub chunks: ChunkDirectory,
    pub commit_size: Arc<Mutex<CommitSize>>,
    pub budget: Arc<Budget>,
    pub faults: Arc<Faults>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Metrics,
    pub breaker: Breaker,
    pub sync_latency: Arc<SyncLatency>,
    pub watchdog: Arc<Watchdog>,
    pub presence: Arc<Presence>,
}

impl LogWriter {
    /// The thread's main loop. Returns the last batch's number once the queue is closed and everything in it
    /// is synced, or `None` if writing failed.
    pub fn run(mut self) -> Option<u64> {
        let watchdog = Arc::clone(&self.watchdog);
        while let Some(Commit { jobs, is_express }) = self.queue.take(self.commit_limit()) {
            match watchdog.watch("a sync", || self.commit(&jobs, is_express)) {
                Ok((written, log_bytes, synced)) => {
                    let superseded = superseded(&jobs);
                    for (job, superseded) in jobs.into_iter().zip(superseded) {
                        (job.done)(Ok(Written { queued: job.queued, superseded, ..written }));
                    }
                    watchdog
                        .watch("preallocating the log", || self.preallocation.committed(log_bytes, synced));
                    watchdog.watch("evicting cached pages", || self.appender.evict_pages());
                }
                Err(why) => {
                    self.breaker.trip(&why);
                    let error = self.queue.stopped().unwrap_or(WriteError::Closed);
                    jobs.into_iter().for_each(|job| (job.done)(Err(error.clone())));
                    return None;
                }
            }
        }
        if matches!(self.queue.stopped(), Some(WriteError::Failed(_))) {
            return None;
        }
        match watchdog.watch("a sync", || self.sync_rest()) {
            Ok(()) => Some(self.number),
            Err(why) => {
                self.breaker.trip(&why);
                None
            }
        }
    }

    fn commit_limit(&self) -> Limit {
        self.commit_size.lock().limit()
    }

    /// Also returns how many bytes the commit took of the write-ahead log, and whether it was synced.
    fn commit(&mut self, jobs: &[Job], is_express: bool) -> Result<(Written, usize, bool), String> {
        let taken = self.clock.monotonic();
        self.sync_latency.start(taken);
        let weight: usize = jobs.iter().map(|job| job.write.weight()).sum();
        let payload = jobs.iter().map(|job| self.segment_bytes(&job.write)).sum::<usize>();
        let in_segment = payload > 0 && payload >= self.segment_from_bytes && self.appender.prepare()?;
        let row_bytes = weight.saturating_sub(if in_segment { payload } else { 0 });
        let mut batch = WriteBatch::with_capacity_bytes(row_bytes + row_bytes / 16);
        // Entries of this batch, which the database cannot return yet.
        let mut fresh = BTreeMap::new();
        for job in jobs {
            if let Write::Relocate { relocation, .. } = &job.write {
                self.log.refresh(&mut batch, &relocation.refreshed);
            }
        }
        for job in jobs {
            if planted(Mutant::SnapshotNotAtomic)
                && let Write::Install { shard, .. } = &job.write
            {
                let mut first = WriteBatch::default();
                self.clear_state(&mut first, *shard);
                self.write(first, true)?;
            }
            self.put(&mut batch, &job.write, &mut fresh, in_segment)?;
        }
        if !in_segment {
            self.appender.close_if_sparse();
        }
        // The file of an emptied segment is removed only after a sync.
        let sync = jobs.iter().any(|job| job.write.needs_sync()) || self.log.segments().table().has_emptied();
        self.number += 1;
        batch.put_cf(family(&self.db, family::LOG), batch_number::KEY, batch_number::encode(self.number));
        let log_bytes = batch.size_in_bytes();
        let bytes = log_bytes + if in_segment { payload } else { 0 };

        let started = self.clock.monotonic();
        self.write(batch, sync)?;
        let synced = self.clock.monotonic();
        // Express commits would hide a slow disk from the health checks.
        self.sync_latency.finish(synced, sync && !is_express);
        self.log.segments().table().written(sync);
        if sync {
            self.commit_size.lock().record_commit(weight, synced.since(taken));
            let commit_bytes = self.commit_size.lock().lowered_limit();
            self.budget.adapt(commit_bytes);
            self.presence.check()?;
            self.marker.synced(self.number);
            self.synced_batch.store(self.number, Ordering::Release);
            self.metrics.syncs.inc();
            self.metrics.sync_seconds.observe(synced.since(started).as_secs_f64());
        }
        self.metrics.commits.inc();
        self.metrics.writes.inc_by(jobs.len() as u64);
        self.metrics.bytes.inc_by(bytes as u64);
        self.metrics.batch_bytes.observe(bytes as f64);
        self.metrics.batch_writes.observe(jobs.len() as f64);
        self.hand_over(jobs, in_segment);
        let (writes, bytes) = (jobs.len() as u32, bytes as u64);
        let commit = self.number;
        Ok((
            Written { queued: taken, taken, synced, commit, writes, bytes, superseded: false },
            log_bytes,
            sync,
        ))
    }

    fn write(&mut self, batch: WriteBatch, sync: bool) -> Result<(), String> {
        let outcome = if sync { self.faults.next_sync() } else { Sync::Skipped };
        self.appender.write(outcome == Sync::Done)?;
        let mut options = WriteOptions::default();
        options.set_sync(outcome == Sync::Done);
        let (bytes, started) = (batch.size_in_bytes(), self.clock.monotonic());
        self.db.write_opt(batch, &options).map_err(|error| format!("write a batch: {error}"))?;
        if outcome == Sync::Done {
            let took = self.clock.monotonic().since(started) + self.faults.sync_delay();
            self.commit_size.lock().record_sync(bytes, took);
        }
        if outcome == Sync::Failed {
            return Err("sync a batch: injected fault".to_owned());
        }
        Ok(())
    }

    /// Syncs earlier writes that did not need a sync.
    fn sync_rest(&self) -> Result<(), String> {
        if self.faults.loses_syncs() {
            return Ok(());
        }
        self.db.flush_wal(true).map_err(|error| format!("sync the log: {error}"))
    }

    fn put(
        &mut self,
        batch: &mut WriteBatch,
        write: &Write,
        fresh: &mut BTreeMap<(ShardId, LogIndex), Term>,
        in_segment: bool,
    ) -> Result<(), String> {
        let shard = write.shard();
        let before = self.tails.get(shard);
        let mut lookup = Ok(());
        self.tails.admit(write, |shard, from| {
            let index = LogIndex(from.get() - 1);
            if let Some(term) = fresh.get(&(shard, index)) {
                return Some(LogId { term: *term, index });
            }
            self.log.last_below(shard, Some(from)).unwrap_or_else(|error| {
                lookup = Err(error.to_string());
                None
            })
        });
        lookup?;
        let log = family(&self.db, family::LOG);
        let text = |error: ReadError| error.to_string();
        match write {
            Write::Append { rows, keep_cached, .. } => {
                let mut segment = None;
                for row in rows {
                    let goes = in_segment && self.work.belongs_in_segment(row);
                    let at = if goes { Some(self.appender.place(&row.payload, *keep_cached)?) } else { None };
                    if let Some(at) = at {
                        let (index, len) = (row.id.index, row.payload.len() as u64);
                        let part = self.log.segments().table().add(at, shard, index, len);
                        segment = Some((at.segment, part));
                    }
                    self.log.put(batch, shard, row, at);
                    fresh.insert((shard, row.id.index), row.id.term);
                }
                // A commit's payloads are all in one segment.
                if let Some((segment, part)) = segment {
                    batch.put_cf(log, part::key(shard, segment), part::encode(shard, segment, &part));
                }
            }
            Write::Truncate { from, .. } => {
                if let Some(last) = before.last.filter(|last| last.index >= *from) {
                    self.log.remove(batch, shard, *from..last.index.next());
                }
            }
            Write::Purge { upto, mark, index_below, .. } => {
                let start = before.purged.map_or(LogIndex(0), LogIndex::next);
                self.log.remove(batch, shard, start..upto.next());
                batch.put_cf(log, purged::key(shard), purged::encode(shard, *upto, mark));
                let index = family(&self.db, family::INDEX);
                let zero = index::key(shard, flotilla_types::Offset(0));
                batch.delete_range_cf(index, zero, index::key(shard, *index_below));
                let checkpoints = family(&self.db, family::CHECKPOINT);
                let zero = checkpoint::key(shard, LogIndex(0));
                batch.delete_range_cf(checkpoints, zero, checkpoint::key(shard, *upto));
            }
            Write::Vote { vote, .. } => batch.put_cf(log, vote::key(shard), vote::encode(shard, vote)),
            Write::Apply { changes, applied, membership, checkpoint, .. } => {
                let indexes = family(&self.db, family::INDEX);
                for (key, value) in index::encode(shard, &changes.index) {
                    batch.put_cf(indexes, key, value);
                }
                let states = family(&self.db, family::STATE);
                for row in &changes.state {
                    let key = state::key(shard, &row.key);
                    match &row.value {
                        Some(value) => batch.put_cf(states, &key, state::encode(&key, value)),
                        None => batch.delete_cf(states, &key),
                    }
                }
                self.put_jobs(batch, shard, &changes.jobs);
                batch.put_cf(states, applied::key(shard), applied::encode(shard, *applied, membership));
                if let Some((at, body)) = checkpoint {
                    self.put_checkpoint(batch, shard, *at, body);
                }
            }
            Write::LocalJobs { writes, .. } => self.put_jobs(batch, shard, writes),
            Write::Install { applied, membership, mark, rows, checkpoint, .. } => {
                let start = before.purged.map_or(LogIndex(0), LogIndex::next);
                self.log.remove(batch, shard, start..applied.index.next());
                batch.put_cf(log, purged::key(shard), purged::encode(shard, applied.index, mark));
                self.clear_state(batch, shard);
                let states = family(&self.db, family::STATE);
                for (key, value) in rows {
                    let key = state::key(shard, key);
                    batch.put_cf(states, &key, state::encode(&key, value));
                }
                batch.put_cf(states, applied::key(shard), applied::encode(shard, *applied, membership));
                self.put_checkpoint(batch, shard, applied.index, checkpoint);
            }
            Write::Relocate { relocation, .. } => {
                self.log.relocate(batch, shard, relocation, before).map_err(text)?;
            }
            Write::Repair { row, precondition, .. } => {
                let id_at = |index: LogIndex| match fresh.get(&(shard, index)) {
                    Some(term) => Some(LogId { term: *term, index }),
                    None => self.log.last_below(shard, Some(index.next())).ok().flatten(),
                };
                // The payload is stored with the row. Its damaged copy in a segment is reclaimed like a purged one.
                if before.allows_repair(row.id.index, *precondition, id_at) {
                    self.log.put(batch, shard, row, None);
                }
            }
            Write::Create { generation, .. } => {
                batch.put_cf(
                    log,
                    replica::key(shard),
                    replica::encode(shard, ReplicaRecord::Live(*generation)),
                );
            }
            Write::Destroy { tombstone, .. } => {
                let (start, end) = reader::entry_keys(shard);
                batch.delete_range_cf(log, start, end);
                self.log.remove_parts(batch, shard).map_err(text)?;
                reader::mark_keys(shard).iter().for_each(|key| batch.delete_cf(log, key));
                self.clear_state(batch, shard);
                if let Some(record) = tombstone.map(ReplicaRecord::Removed) {
                    batch.put_cf(log, replica::key(shard), replica::encode(shard, record));
                }
            }
        }
        Ok(())
    }

    fn put_checkpoint(&self, batch: &mut WriteBatch, shard: ShardId, at: LogIndex, body: &[u8]) {
        let checkpoints = family(&self.db, family::CHECKPOINT);
        batch.put_cf(checkpoints, checkpoint::key(shard, at), checkpoint::encode(shard, at, body));
    }

    fn put_jobs(&self, batch: &mut WriteBatch, shard: ShardId, writes: &[JobWrite]) {
        if writes.is_empty() {
            return;
        }
        let jobs = family(&self.db, family::JOBS);
        for write in writes {
            match write {
                JobWrite::Put { key, value } => {
                    let key = job::key(shard, key);
                    batch.put_cf(jobs, &key, job::encode(&key, value));
                }
                JobWrite::Delete(key) => batch.delete_cf(jobs, job::key(shard, key)),
                JobWrite::DeleteRange(from, to) => {
                    batch.delete_range_cf(jobs, job::key(shard, from), job::key(shard, to));
                }
            }
        }
    }

    /// Removes a shard's index rows, state rows, checkpoints and parked jobs.
    fn clear_state(&self, batch: &mut WriteBatch, shard: ShardId) {
        let start = shard.get().to_be_bytes().to_vec();
        for name in [family::INDEX, family::STATE, family::CHECKPOINT, family::JOBS] {
            batch.delete_range_cf(family(&self.db, name), start.clone(), reader::place_end(shard));
        }
    }

    /// Passes on the background work that written jobs cause.
    fn hand_over(&self, jobs: &[Job], in_segment: bool) {
        for job in jobs {
            match &job.write {
                Write::Append { shard, rows, keep_cached } if !in_segment => {
                    self.work.appended(*shard, rows, *keep_cached);
                }
                Write::Purge { shard, .. } | Write::Install { shard, .. } => self.work.purged(*shard),
                Write::Destroy { shard, .. } => {
                    self.log.destroyed(*shard);
                    self.chunks.remove_shard(*shard);
                    self.work.destroyed(*shard);
                }
                _ => {}
            }
        }
    }

    /// Bytes of a write that may go to a segment.
    fn segment_bytes(&self, write: &Write) -> usize {
        let Write::Append { rows, .. } = write else { return 0 };
        rows.iter().filter(|row| self.work.belongs_in_segment(row)).map(|row| row.payload.len()).sum()
    }
}

/// [`Written::superseded`] of each write of a commit.
fn superseded(jobs: &[Job]) -> Vec<bool> {
    let mut appended = BTreeSet::new();
    let is_append = |job: &Job| matches!(job.write, Write::Append { .. });
    let mut superseded: Vec<bool> =
        jobs.iter().rev().map(|job| is_append(job) && !appended.insert(job.write.shard())).collect();
    superseded.reverse();
    superseded
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use flotilla_types::Monotonic;

    #[test]
    fn the_last_append_to_each_log_supersedes_those_before_it() {
        let append = |shard| Write::Append { shard: ShardId(shard), rows: Vec::new(), keep_cached: true };
        let vote = |shard| Write::Vote { shard: ShardId(shard), vote: Bytes::new() };
        let jobs = [append(1), append(2), append(1), vote(1), append(1), vote(2)].map(|write| Job {
            write,
            done: Box::new(|_| ()),
            queued: Monotonic::default(),
        });
        assert_eq!(superseded(&jobs), [true, false, true, false, false, false]);
    }
}
