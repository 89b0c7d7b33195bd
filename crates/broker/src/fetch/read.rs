//! Batches of one partition from an offset on: from memory where they are, else from disk on the pool.

use super::ahead::WAIT_MAX;
use super::{Error, FetchedBatch, Reader};
use crate::metrics::SourceLabel;
use flotilla_machine::Command;
use flotilla_raft::Shard;
use flotilla_store::{LogRow, ReadError, Store};
use flotilla_types::{IndexRow, LogIndex, Offset, ShardId};
use std::collections::HashMap;
use std::sync::Arc;

/// Index rows that are read first: a few large batches fill an answer.
const ROWS_FIRST: usize = 16;
/// Index rows looked at in one go.
const ROWS_MAX: usize = 512;
/// Readers that take so much at a time read on: the next answer is read ahead of them.
const AHEAD_FROM: usize = 512 << 10;
/// Most bytes that are read ahead for one reader. A batch comes even if it is larger.
const AHEAD_MOST: usize = 1 << 20;

/// What one look at the disk brings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub batches: Vec<FetchedBatch>,
    /// What the batch after them weighs, if it was left out because it does not fit.
    pub next_weight: usize,
}

impl Reader {
    /// Batches below `bound`, up to `room` bytes; with `one_fits`, the first even if it is larger. And whether any
    /// came from memory, or from disk.
    pub(crate) async fn read(
        &self,
        shard: &Arc<Shard>,
        from: Offset,
        bound: Offset,
        room: usize,
        one_fits: bool,
    ) -> Result<(Vec<FetchedBatch>, (bool, bool)), Error> {
        let mut sources = (false, false);
        let id = shard.id();
        let mut batches: Vec<FetchedBatch> = Vec::new();
        let (mut next, mut left) = (from, room);
        while next < bound {
            let one_fits = one_fits && batches.is_empty();
            if let Some(hit) = self.tail.read(id, next, bound, left, one_fits) {
                self.count_read("tail");
                sources.0 = true;
                batches.extend(hit.batches);
                break;
            }
            self.count_read("store");
            sources.1 = true;
            let more = self.read_stored(id, next, bound, left, one_fits).await?;
            let Some(last) = more.batches.last() else { break };
            next = last.end_offset();
            left = left.saturating_sub(more.batches.iter().map(FetchedBatch::weight).sum());
            batches.extend(more.batches);
            // Another look at the disk would only say again that the next one does not fit.
            if left == 0 || left < more.next_weight {
                if self.tail.read(id, next, bound, 0, false).is_none() {
                    self.read_ahead(id, next, bound, room);
                }
                break;
            }
        }
        Ok((batches, sources))
    }

    async fn read_stored(
        &self,
        shard: ShardId,
        from: Offset,
        bound: Offset,
        room: usize,
        one_fits: bool,
    ) -> Result<Stored, Error> {
        if let Some(ahead) = self.ahead.take(shard, from).await {
            let ahead = ahead.cut(bound, room, one_fits);
            if !ahead.batches.is_empty() {
                return Ok(ahead);
            }
        }
        let store = self.serving().map_err(crate::routes::RouteError::Quarantined)?.store.clone();
        let work = move || read_blocking(&*store, shard, from, bound, room, one_fits);
        let read = self.pool.run(work).await.map_err(|full| Error::Overloaded(full.0))?;
        if let Err(Error::Corrupt { .. } | Error::Store(ReadError::Corrupt { .. })) = &read {
            self.corrupt_read(shard, read.as_ref().err());
        }
        read
    }

    /// Reads on where an answer from disk ends because it is full: its reader will ask for that next.
    fn read_ahead(&self, shard: ShardId, from: Offset, bound: Offset, room: usize) {
        if from >= bound || room < AHEAD_FROM || self.is_draining() || !self.pool.has_place() {
            return;
        }
        let Ok(serving) = self.serving() else { return };
        let Some(tell) = self.ahead.begin(shard, from) else { return };
        let (core, ahead, store) = (self.core.clone(), self.ahead.clone(), serving.store.clone());
        let room = room.min(AHEAD_MOST);
        self.runtime.spawn(async move {
            let read = core.pool.run(move || read_blocking(&*store, shard, from, bound, room, true)).await;
            // A node that stops does not wait for what follows.
            drop(core);
            // If it failed, whoever asks for it reads again and hears why.
            if let Ok(Ok(stored)) = read
                && tell.send(stored).is_ok()
            {
                tokio::time::sleep(WAIT_MAX).await;
            }
            ahead.forget(shard, from);
        });
    }

    /// Corrupt bytes are never served. Another replica should lead: this one has to be rebuilt.
    pub(super) fn corrupt_read(&self, shard: ShardId, error: Option<&Error>) {
        self.metrics.corrupt_reads.inc();
        let why = error.map(ToString::to_string).unwrap_or_default();
        tracing::error!(%shard, why, "data on disk is corrupt: another replica should become the leader");
        self.suspect(shard, &why);
    }

    fn count_read(&self, source: &'static str) {
        self.metrics.fetch_reads.get_or_create(&SourceLabel { source }).inc();
    }
}

/// Reads index rows, then the entries they point to, and checks that the two say the same and that the
/// checksum of every batch matches.
fn read_blocking(
    store: &dyn Store,
    shard: ShardId,
    from: Offset,
    bound: Offset,
    room: usize,
    one_fits: bool,
) -> Result<Stored, Error> {
    let floor = store.index_floor(shard, from)?.filter(|row| row.end_offset() > from);
    let start = floor.map_or(from, |row| row.base_offset);
    let mut rows = store.index_range(shard, start, ROWS_FIRST)?;
    let mut next_weight = clip(&mut rows, bound, room, one_fits);
    if rows.len() == ROWS_FIRST {
        // In one go, because a purge between two reads would look like a hole.
        rows = store.index_range(shard, start, ROWS_MAX)?;
        next_weight = clip(&mut rows, bound, room, one_fits);
    }
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Ok(Stored::default()) };
    let mut entries = entries(store, shard, first.log_index, last.log_index)?;
    let corrupt = |at: Offset, why: &str| Error::Corrupt { shard, at, why: why.to_owned() };
    let mut next = rows[0].base_offset;
    let mut batches = Vec::with_capacity(rows.len());
    for row in rows {
        if row.base_offset != next {
            return Err(corrupt(next, "the index has a gap"));
        }
        next = row.end_offset();
        let entry = entries.remove(&row.log_index);
        // A trim may have taken it between the two reads: what follows is then gone as well.
        let Some(entry) = entry else {
            next_weight = usize::MAX;
            break;
        };
        let Ok(Command::Append(append)) = Command::decode(&entry.header) else {
            return Err(corrupt(row.base_offset, "the index points to an entry that is not a batch"));
        };
        if append.batch.record_count != row.record_count || entry.id.term != row.term {
            return Err(corrupt(row.base_offset, "the index and the entry differ"));
        }
        if !append.batch.verify(&entry.payload) {
            return Err(corrupt(row.base_offset, "the batch's checksum does not match"));
        }
        batches.push(FetchedBatch::new(&row, &append, entry.payload));
    }
    Ok(Stored { batches, next_weight })
}

impl Stored {
    /// What a look with these limits would have brought of it.
    fn cut(mut self, bound: Offset, room: usize, one_fits: bool) -> Self {
        let batches = self.batches.iter().map(|batch| (batch.end_offset(), batch.weight()));
        let (kept, next_weight) = fitting(batches, bound, room, one_fits);
        if kept < self.batches.len() {
            self.batches.truncate(kept);
            self.next_weight = next_weight;
        }
        self
    }
}

/// Keeps rows that end at or below `bound`, and as many as fit. Answers what the next one weighs, if it does not fit.
fn clip(rows: &mut Vec<IndexRow>, bound: Offset, room: usize, one_fits: bool) -> usize {
    let weight = |row: &IndexRow| row.body_bytes as usize + flotilla_types::BatchHeader::ENCODED_LEN + 24;
    let batches = rows.iter().map(|row| (row.end_offset(), weight(row)));
    let (kept, next_weight) = fitting(batches, bound, room, one_fits);
    rows.truncate(kept);
    next_weight
}

/// How many batches, of which the ends and weights are given, end at or below `bound` and fit; and what the next one
/// weighs, if it does not fit.
fn fitting(
    batches: impl Iterator<Item = (Offset, usize)>,
    bound: Offset,
    room: usize,
    one_fits: bool,
) -> (usize, usize) {
    let (mut bytes, mut kept) = (0, 0);
    for (_, weight) in batches.take_while(|(end, _)| *end <= bound) {
        bytes += weight;
        if bytes > room && !(one_fits && kept == 0) {
            return (kept, weight);
        }
        kept += 1;
    }
    (kept, 0)
}

/// Every entry from `first` to `last`, as far as they are there.
fn entries(
    store: &dyn Store,
    shard: ShardId,
    first: LogIndex,
    last: LogIndex,
) -> Result<HashMap<LogIndex, LogRow>, Error> {
    let mut found = HashMap::new();
    let mut next = first;
    while next <= last {
        let rows = store.log(shard, next..last.next(), flotilla_types::limits::BATCH_MAX_BYTES)?;
        let Some(end) = rows.last() else { break };
        next = end.id.index.next();
        found.extend(rows.into_iter().map(|row| (row.id.index, row)));
    }
    Ok(found)
}
