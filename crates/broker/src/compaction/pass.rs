//! One compaction pass over a partition.
//!
//! A pass can end after any `Seal`. Old chunks are therefore rewritten first, and the new range is sealed last: a sealed
//! record never enters a key map again, so an older value that was still there would outlive its tombstone.
//!
//! The steps are:
//!
//! 1. Commit a checkpoint, up to which the log can be purged later.
//! 2. Map the keys of the unsealed, committed records, up to the first open transaction, `min_compaction_lag` or a full map.
//! 3. Rewrite each chunk that has a superseded record or an expired tombstone, and join small chunks.
//! 4. Write the mapped range to new chunks, without aborted and superseded records.
//!
//! The settings are confirmed with the controller at the start and before each `Seal`. A pass stops at the hard disk limit,
//! but not at the soft one, because it frees space.

use super::Compactor;
use super::error::Error;
use super::goal::{Scope, has_due_tombstones};
use super::key_map::{BYTES_PER_KEY, KeyMap};
use super::rewrite::{Filter, Rewriter, STEP_BYTES};
use super::routing::{Led, Target};
use crate::core::disk::DiskState;
use crate::core::pool::WhenFull;
use crate::fetch;
use flotilla_machine::partitions::{Partition, Seal, SealRefusal};
use flotilla_machine::{Command, Outcome};
use flotilla_store::ChunkError;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use flotilla_types::{Chunk, ChunkId, Offset, StoredBatch, Term, TimestampMs};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Most chunks that are joined into one, which limits the size of a `Seal`.
const JOIN_MAX: usize = 256;
/// Keeps a partition that cannot commit from blocking the passes of other partitions.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Retries of a read while the pool is overloaded.
const READ_RETRIES_MAX: usize = 100;
const READ_BACKOFF: Duration = Duration::from_millis(100);

/// The effect of the commands that a pass has committed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub removed_records: u64,
    pub written_bytes: u64,
}

/// The conditions under which a pass started.
struct Guard<'a> {
    compactor: &'a Compactor,
    target: &'a Target,
    led: Led,
    term: Term,
}

struct Pass<'a> {
    guard: &'a Guard<'a>,
    /// Never contended: steps run one after another.
    rewriter: Arc<Mutex<Rewriter>>,
    totals: &'a mut Totals,
}

pub(super) async fn run(
    compactor: &Compactor,
    target: &Target,
    scope: Scope,
    totals: &mut Totals,
) -> Result<(), Error> {
    confirm_settings(compactor).await?;
    let led = compactor.led(target).ok_or(Error::Interrupted("the leader or the topic has changed"))?;
    let guard = Guard { compactor, target, term: led.shard.leadership().term, led };
    let result = compact(&guard, scope, totals).await;
    result.map_err(|error| guard.check().err().unwrap_or(error))
}

/// With outdated settings, a pass could remove records of a topic that is no longer compacted.
async fn confirm_settings(compactor: &Compactor) -> Result<(), Error> {
    compactor.core.freshen().await.map_err(|error| Error::Settings(Box::new(error)))
}

async fn compact(guard: &Guard<'_>, scope: Scope, totals: &mut Totals) -> Result<(), Error> {
    let (compactor, led, shard) = (guard.compactor, &guard.led, guard.led.shard.id());
    let core = &compactor.core;
    let files = core.serving().map_err(|_| Error::Interrupted("the node is quarantined"))?.store.chunks();
    guard.check()?;
    if core.notices.chunks.is_incomplete(shard) {
        return Err(Error::Incomplete);
    }
    // The log can be purged only up to a checkpoint. This also waits for any earlier `Seal` whose outcome is unknown.
    guard.commit("checkpoint", Command::Checkpoint { now: guard.now() }).await?;
    let checkpoint = led.read(|partition| partition.checkpoints().next_back().map(|last| last.index));
    let checkpoint = checkpoint.ok_or(Error::Interrupted("the replica was replaced"))?;
    let first_id = ChunkId::first_of_pass(guard.term, checkpoint);
    let goal = compactor.goal(led, scope).await?;
    let (log_start, log_end) = led.read(|partition| (partition.log_start(), partition.next_offset()));
    let filter = Filter { keys: KeyMap::new(0, 0), log_start, horizon: goal.horizon, log_end };
    let rewriter = Arc::new(Mutex::new(Rewriter::new(files, shard, first_id, filter)));
    let mut pass = Pass { guard, rewriter, totals };
    let result = pass.run(goal.end).await;
    if let Err(Error::Chunk(ChunkError::Missing { id, .. } | ChunkError::Damaged { id, .. })) = &result {
        core.notices.chunks.report(shard, *id);
    }
    pass.clean_up().await;
    result
}

impl Guard<'_> {
    /// Fails if the pass must not continue.
    fn check(&self) -> Result<(), Error> {
        let is_unchanged = self.compactor.led(self.target).is_some_and(|led| {
            Arc::ptr_eq(&led.shard, &self.led.shard)
                && led.shard.leadership().term == self.term
                && led.policy == self.led.policy
        });
        if !is_unchanged {
            return Err(Error::Interrupted("the leader or the topic has changed"));
        }
        // The `Seal` would be refused after all the work.
        if self.led.read(|partition| partition.queues().prevent_compaction()) {
            return Err(SealRefusal::QueueGroups.into());
        }
        // A pass continues on a nearly full disk, because it frees space.
        if self.compactor.core.disk.state() == DiskState::Full { Err(Error::DiskFull) } else { Ok(()) }
    }

    /// The log time of a command that is proposed now.
    fn now(&self) -> TimestampMs {
        self.compactor.core.clock.wall().max(self.led.read(Partition::log_time))
    }

    async fn commit(&self, name: &'static str, command: Command) -> Result<Outcome, Error> {
        let proposal = self.compactor.core.propose_as(name, &self.led.shard, command);
        Ok(tokio::time::timeout(COMMIT_TIMEOUT, proposal).await.map_err(|_| Error::Timeout)??)
    }

    /// Reads the committed batches for one step, and returns the next offset. Skips what a trim has removed.
    async fn read_log(&self, from: Offset, end: Offset) -> Result<(Vec<StoredBatch>, Offset), Error> {
        let room = STEP_BYTES.min(self.compactor.core.config.compaction.chunk_bytes.0 as usize);
        let mut error = fetch::Error::Unconfirmed;
        for _ in 0..READ_RETRIES_MAX {
            self.check()?;
            let from = from.max(self.led.read(Partition::log_start));
            if from >= end {
                return Ok((Vec::new(), end));
            }
            match self.compactor.reader.read_committed_stored(&self.led.shard, from, end, room).await {
                Ok((batches, next)) if next > from => return Ok((batches, next)),
                // A trim has overtaken the read, or the batch is not readable yet.
                Ok(_) => {}
                Err(retriable @ (fetch::Error::Overloaded(_) | fetch::Error::Downloading { .. })) => {
                    error = retriable;
                }
                Err(other) => return Err(other.into()),
            }
            tokio::time::sleep(READ_BACKOFF).await;
        }
        Err(error.into())
    }
}

impl Pass<'_> {
    async fn run(&mut self, end: Offset) -> Result<(), Error> {
        let guard = self.guard;
        let chunk_bytes = guard.compactor.core.config.compaction.chunk_bytes.0;
        let end = self.map_keys(end).await?;
        let chunks: Vec<Chunk> = guard.led.read(|partition| partition.chunks().local().copied().collect());
        let mut rest = chunks.as_slice();
        while !rest.is_empty() {
            let (group, later) = rest.split_at(joinable(rest, chunk_bytes));
            if let Err(error) = self.rewrite(group).await {
                let is_trimmed = guard.led.read(Partition::log_start) >= group[0].end;
                return Err(if is_trimmed {
                    Error::Interrupted("a trim has removed a chunk")
                } else {
                    error
                });
            }
            rest = later;
        }
        if self.replace_remote(end).await? { self.seal_log(end, chunk_bytes).await } else { Ok(()) }
    }

    /// Replaces the remote chunks below `end`, which are from before the topic was compacted, by local ones. Returns
    /// whether none remains.
    async fn replace_remote(&mut self, end: Offset) -> Result<bool, Error> {
        while let Some(chunk) = self.guard.led.read(|partition| partition.chunks().remote().next().copied()) {
            if chunk.end > end {
                return Ok(false);
            }
            let log_start = self.guard.led.read(Partition::log_start);
            self.rewriter.lock().filter.log_start = log_start;
            let mut from = chunk.start.max(log_start);
            self.step(move |rewriter| rewriter.start_output(from)).await?;
            while from < chunk.end {
                let (batches, next) = self.guard.read_log(from, chunk.end).await?;
                let now = self.guard.now();
                self.step(move |rewriter| {
                    batches.iter().try_for_each(|batch| rewriter.write(batch, now, CHUNK_MAX_BYTES))
                })
                .await?;
                from = next;
            }
            self.step(move |rewriter| rewriter.finish_output(chunk.end)).await?;
            self.seal(&[chunk]).await?;
        }
        Ok(true)
    }

    /// Maps the keys of the unsealed records below `end`. Returns the end of the mapped range, which is lower if the map is
    /// full.
    async fn map_keys(&self, end: Offset) -> Result<Offset, Error> {
        let core = &self.guard.compactor.core;
        let (keys_max, seed) = (core.config.compaction.map_bytes.0 / BYTES_PER_KEY, core.random.bits());
        let mut from = self.guard.led.read(Partition::dirty_start);
        // A remote chunk is replaced as a whole, so the map must fit the first one.
        let first_remote = self.guard.led.read(|partition| partition.chunks().remote().next().copied());
        let keys_max = keys_max.max(first_remote.map_or(0, |chunk| chunk.records));
        while from < end {
            let (batches, next) = self.guard.read_log(from, end).await?;
            let step = self.step(move |rewriter| {
                if let Some(first) = batches.first().filter(|_| rewriter.filter.keys.is_empty()) {
                    // The first batch always fits, so that every pass makes progress.
                    let keys = keys_max.min(end.get() - first.base_offset.get()) as usize;
                    rewriter.filter.keys = KeyMap::new(keys.max(first.header.record_count as usize), seed);
                }
                rewriter.filter.add_keys(&batches)
            });
            if let Some(unmapped) = step.await? {
                return Ok(unmapped);
            }
            from = next;
        }
        Ok(end)
    }

    /// Replaces consecutive chunks, unless there is only one and it would not change.
    async fn rewrite(&mut self, group: &[Chunk]) -> Result<(), Error> {
        if group.len() == 1 && !self.is_outdated(group[0]).await? {
            return Ok(());
        }
        let (start, end, now) = (group[0].start, group[group.len() - 1].end, self.guard.now());
        self.step(move |rewriter| rewriter.start_output(start)).await?;
        for &chunk in group {
            self.step(move |rewriter| rewriter.open_input(&chunk)).await?;
            let copy = move |rewriter: &mut Rewriter| -> Result<bool, Error> {
                let batches = rewriter.read_input()?;
                for sealed in &batches {
                    // Not the target size: if that was lowered, one `Seal` could add thousands of chunks.
                    rewriter.write(&sealed.batch, sealed.sealed_at.min(now), CHUNK_MAX_BYTES)?;
                }
                Ok(!batches.is_empty())
            };
            while self.step(copy).await? {}
        }
        self.step(move |rewriter| rewriter.finish_output(end)).await?;
        self.seal(group).await
    }

    /// Whether a rewrite would change the chunk. Reads it up to the first record that would be removed.
    async fn is_outdated(&self, chunk: Chunk) -> Result<bool, Error> {
        let horizon = self.rewriter.lock().filter.horizon;
        let is_due = has_due_tombstones(&chunk, horizon, self.guard.led.read(Partition::log_time));
        let has_keys = !self.rewriter.lock().filter.keys.is_empty();
        if is_due || !has_keys {
            return Ok(is_due);
        }
        self.step(move |rewriter| rewriter.open_input(&chunk)).await?;
        loop {
            let step = self.step(|rewriter| {
                let batches = rewriter.read_input()?;
                Ok((batches.is_empty(), rewriter.filter.keeps_all(&batches)?))
            });
            let (is_at_end, keeps_all) = step.await?;
            if is_at_end || !keeps_all {
                return Ok(!keeps_all);
            }
        }
    }

    /// Moves the unsealed records below `end` into chunks, and seals each chunk as soon as it is complete.
    async fn seal_log(&mut self, end: Offset, chunk_bytes: u64) -> Result<(), Error> {
        let mut from = self.guard.led.read(Partition::sealed_to);
        if from < end {
            // After a trim into a batch, the records that remain of it could otherwise all precede the chunk.
            let log_start = self.guard.led.read(Partition::log_start);
            self.rewriter.lock().filter.log_start = log_start;
            self.step(move |rewriter| rewriter.start_output(from)).await?;
        }
        while from < end {
            let (batches, next) = self.guard.read_log(from, end).await?;
            let now = self.guard.now();
            self.step(move |rewriter| {
                for batch in &batches {
                    rewriter.write(batch, now, chunk_bytes)?;
                }
                if next < end { Ok(()) } else { rewriter.finish_output(end) }
            })
            .await?;
            self.seal(&[]).await?;
            from = next;
        }
        Ok(())
    }

    /// Replicates the finished chunks, if there are any, and lists them in place of `replaced`.
    async fn seal(&mut self, replaced: &[Chunk]) -> Result<(), Error> {
        let guard = self.guard;
        let mut add = self.rewriter.lock().finished.clone();
        let Some(end) = add.last().map(|last| last.end) else { return Ok(()) };
        guard.compactor.replicator.replicate(&guard.led.shard, &add).await.map_err(Error::Replication)?;
        // A pass can take hours, and this node may have been cut off from the controller since it started.
        confirm_settings(guard.compactor).await?;
        guard.check()?;
        // From here on the files may become listed, even if the proposal fails.
        let proposed = std::mem::take(&mut self.rewriter.lock().finished);
        let sealed_to = end.max(guard.led.read(Partition::sealed_to));
        let remove = replaced.iter().map(|chunk| chunk.id).collect();
        let now = guard.now();
        let (entries_start, dirty_start) =
            guard.led.read(|partition| (partition.entries_start(), partition.dirty_start()));
        if end > dirty_start {
            // The log has served the deleted values while the files were written and copied.
            for chunk in &mut add {
                chunk.oldest_tombstone = chunk.oldest_tombstone.map(|written_at| written_at.max(now));
            }
        }
        let seal = Seal { remove, add, sealed_to, entries_start: end.max(entries_start), now };
        let outcome = guard.commit("seal", Command::Seal(seal)).await?;
        if let Outcome::SealRefused(refusal) = outcome {
            self.rewriter.lock().finished = proposed;
            return Err(refusal.into());
        }
        self.totals.removed_records += std::mem::take(&mut self.rewriter.lock().removed);
        self.totals.written_bytes += proposed.iter().map(|chunk| chunk.bytes).sum::<u64>();
        Ok(())
    }

    async fn step<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Rewriter) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        self.guard.check()?;
        let rewriter = self.rewriter.clone();
        let work = self.guard.compactor.core.pool.run_or(WhenFull::Wait, move || work(&mut rewriter.lock()));
        work.await.map_err(|_| Error::Interrupted("the node is stopping"))?
    }

    /// Deletes the files that will never be listed.
    async fn clean_up(self) {
        let Self { guard, rewriter, .. } = self;
        let unlisted: Vec<ChunkId> = rewriter.lock().finished.iter().map(|chunk| chunk.id).collect();
        // Freeing the map and deleting an unfinished file both block.
        let _ = guard.compactor.core.pool.run_or(WhenFull::Wait, move || drop(rewriter)).await;
        if !unlisted.is_empty() {
            guard.compactor.replicator.discard(&guard.led.shard, &unlisted).await;
        }
    }
}

/// The number of leading chunks to rewrite as one, at least 1. A chunk of more than half the target size is not joined.
fn joinable(chunks: &[Chunk], target_bytes: u64) -> usize {
    let mut total = 0;
    let fitting = chunks.iter().take(JOIN_MAX).take_while(|chunk| {
        total += chunk.bytes;
        chunk.bytes <= target_bytes / 2 && total <= target_bytes
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_chunks_are_joined() {
        for (sizes, expected) in [
            (vec![200], 1),
            (vec![51, 1], 1),
            (vec![1, 51], 1),
            (vec![50, 50, 1], 2),
            (vec![1, 2, 3], 3),
            (vec![0; 1000], JOIN_MAX),
        ] {
            let chunks: Vec<Chunk> = sizes.iter().map(|&bytes| Chunk { bytes, ..Chunk::default() }).collect();
            assert_eq!(joinable(&chunks, 100), expected, "{sizes:?}");
        }
    }
}
