//! Reads the offsets below a partition's `entries_start` from its chunks.
//!
//! Each step selects one chunk from the applied list, so a seal between two steps is harmless. An offset for which no
//! listed chunk has a record is a gap.

use super::source::{ReadRequest, Stored, ensure_running};
use super::{Error, FetchedBatch, Reader};
use crate::memory::Reservation;
use crate::routes::RouteError;
use flotilla_raft::Shard;
use flotilla_store::ChunkError;
use flotilla_types::chunk::{SealedBatch, Seek};
use flotilla_types::{Chunk, Offset, TimestampMs};
use std::sync::Arc;

/// The limit on the attempts of a read that seals keep overtaking. After that the client retries.
pub(super) const ATTEMPTS_MAX: usize = 8;

/// The offset below which only chunks may be read, although the log and the tail cache may still have the original
/// batches. It is 0 if the partition was never sealed.
pub(super) fn sealed_end(shard: &Shard) -> Offset {
    shard.read(|state| {
        let sealed = state.partition().filter(|partition| {
            partition.entries_start() > partition.log_start() || partition.chunks().last_id().is_some()
        });
        sealed.map_or(Offset(0), |partition| partition.entries_start())
    })
}

/// The offset below which compaction may have removed records. Remote chunks have all committed ones.
pub(super) fn compacted_end(shard: &Shard) -> Offset {
    shard.read(|state| state.partition().map(|partition| partition.compacted_end())).unwrap_or_default()
}

/// The end of the chunks, and their highest record timestamp.
pub(super) fn max_timestamp(shard: &Shard) -> Option<(Offset, TimestampMs)> {
    shard.read(|state| {
        let partition = state.partition()?;
        let sealed = partition.chunks().iter().take_while(|chunk| chunk.end <= partition.entries_start());
        let highest = sealed.filter_map(|chunk| chunk.max_timestamp).max()?;
        Some((partition.entries_start(), highest))
    })
}

impl Reader {
    /// The first match of `seek` in the chunks that end after `from`. Without a match, the search continues in the log
    /// at the returned offset.
    pub(super) async fn search_chunks(
        &self,
        shard: &Shard,
        mut from: Offset,
        seek: Seek,
    ) -> Result<(Option<FetchedBatch>, Offset), Error> {
        while from < sealed_end(shard) {
            let request = ReadRequest::new(shard.id(), from..Offset(u64::MAX), 0);
            let (mut stored, _memory) = self.after_download(|| self.load(shard, request, Some(seek))).await?;
            if let Some(batch) = stored.batches.pop() {
                return Ok((Some(batch), from));
            }
            from = from.max(stored.sparse_end);
        }
        Ok((None, from))
    }

    /// Reads the first chunk from `request.from` on that can have a match of `seek`, starting at the match.
    pub(super) async fn read_chunk(
        &self,
        shard: &Shard,
        request: ReadRequest,
        seek: Seek,
        memory: &Arc<Reservation>,
    ) -> Result<Stored, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let (chunk, end) = select(shard, request, seek)?;
            let Some(chunk) = chunk else { return Ok(Stored { sparse_end: end, ..Stored::default() }) };
            if let Some(stored) = self.read_selected(shard, chunk, request, seek, memory).await? {
                return Ok(stored);
            }
        }
        Err(Error::Unconfirmed)
    }

    /// Returns `None` if a seal or a trim has removed the chunk since it was selected.
    async fn read_selected(
        &self,
        shard: &Shard,
        chunk: Chunk,
        request: ReadRequest,
        seek: Seek,
        memory: &Arc<Reservation>,
    ) -> Result<Option<Stored>, Error> {
        if shard.read(|state| state.partition().is_some_and(|partition| is_remote(partition, &chunk))) {
            return match self.read_remote(shard, chunk, request, seek) {
                Err(_) if !is_listed(shard, &chunk) => Ok(None),
                result => result.map(Some),
            };
        }
        let files = self.serving().map_err(RouteError::Quarantined)?.store.chunks();
        let work = move || {
            let mut reader = files.read(request.shard, &chunk, seek)?;
            match reader.truncate(request.reserved) {
                Some((Offset(0), next_weight)) => Ok(Stored { next_weight, ..Stored::default() }),
                truncated => collect(reader, request, truncated.map_or(chunk.end, |(end, _)| end)),
            }
        };
        let result = self.pool.run(memory.during(work)).await.map_err(|full| Error::Overloaded(full.0))?;
        ensure_running(shard)?;
        match result {
            Ok(stored) => Ok(Some(stored)),
            Err(error) if is_listed(shard, &chunk) => {
                if matches!(error, ChunkError::Damaged { .. }) {
                    self.metrics.corrupt_reads.inc();
                }
                self.notices.chunks.report(request.shard, chunk.id);
                Err(Error::Chunk { start: chunk.start, end: chunk.end, why: error.to_string() })
            }
            Err(_) => Ok(None),
        }
    }
}

/// The chunk to read, and the end of the request's sealed offsets.
fn select(shard: &Shard, request: ReadRequest, seek: Seek) -> Result<(Option<Chunk>, Offset), Error> {
    let selected = shard.read(|state| {
        let partition = state.partition()?;
        let end = partition.entries_start().min(request.bound);
        let mut chunks = partition.chunks().iter_from(request.from).take_while(|chunk| chunk.start < end);
        Some((chunks.find(|chunk| can_match(chunk, seek)).copied(), partition.log_start(), end))
    });
    let (chunk, log_start, end) = selected.ok_or(Error::Unconfirmed)?;
    // Callers distinguish a trim from a gap by the progress, which is published after the state has changed.
    if request.from < log_start && shard.progress().log_start < log_start {
        return Err(Error::Unconfirmed);
    }
    Ok((chunk, end))
}

fn can_match(chunk: &Chunk, seek: Seek) -> bool {
    chunk.records > 0
        && match seek {
            Seek::Offset(offset) => chunk.end > offset,
            Seek::AppendTime(time) => chunk.last_append_time >= time,
            Seek::Timestamp(time) => chunk.max_timestamp >= Some(time),
        }
}

fn is_remote(partition: &flotilla_machine::partitions::Partition, chunk: &Chunk) -> bool {
    partition.chunks().get(chunk.id).is_some_and(|listed| partition.chunks().is_remote(listed))
}

fn is_listed(shard: &Shard, chunk: &Chunk) -> bool {
    shard.read(|state| state.partition().is_some_and(|partition| partition.chunks().get(chunk.id).is_some()))
}

/// Takes batches within the request's limits from `reader`, which has all batches up to `end`.
pub(super) fn collect<E>(
    reader: impl Iterator<Item = Result<SealedBatch, E>>,
    request: ReadRequest,
    end: Offset,
) -> Result<Stored, E> {
    let (mut stored, mut bytes) = (Stored { sparse_end: end, ..Stored::default() }, 0);
    for sealed in reader {
        let batch = sealed?.batch;
        let batch_end = batch.end_offset();
        bytes += batch.weight();
        stored.batches.push(batch);
        if bytes >= request.room || batch_end >= request.bound {
            stored.sparse_end = batch_end;
            break;
        }
    }
    Ok(stored.cut(request))
}

#[cfg(test)]
pub(crate) mod tests;
