//! Finds the batch at an offset in the chunks, the tail cache or the log's index.

use super::chunks::{ATTEMPTS_MAX, sealed_end};
use super::source::ensure_running;
use super::{Error, FetchedBatch, Reader, index_row_from};
use crate::routes::RouteError;
use flotilla_raft::Shard;
use flotilla_store::{ReadError, Store};
use flotilla_types::chunk::Seek;
use flotilla_types::{IndexRow, Offset, Term, TimestampMs};

/// The position of a batch in its partition.
#[derive(Clone, Copy)]
pub(super) struct BatchPosition {
    pub start: Offset,
    pub end: Offset,
    pub term: Term,
    /// As stored, without the effect of log time resets.
    pub append_time: TimestampMs,
}

impl From<FetchedBatch> for BatchPosition {
    fn from(batch: FetchedBatch) -> Self {
        Self {
            start: batch.base_offset,
            end: batch.end_offset(),
            term: batch.term,
            append_time: batch.append_time,
        }
    }
}

impl From<IndexRow> for BatchPosition {
    fn from(row: IndexRow) -> Self {
        Self { start: row.base_offset, end: row.end_offset(), term: row.term, append_time: row.append_time }
    }
}

impl Reader {
    /// The batch that contains `offset`, or the next batch if `offset` is in a gap.
    pub(super) async fn batch_from(
        &self,
        shard: &Shard,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, Error> {
        let id = shard.id();
        for _ in 0..ATTEMPTS_MAX {
            let (sealed, from) = self.search_chunks(shard, offset, Seek::Offset(offset)).await?;
            // Memory is read before the index, because a batch stays there until its index row is written.
            let recent = || self.tail.read(id, from, Offset(u64::MAX), 0, true)?.batches.pop();
            if let Some(batch) = sealed.or_else(recent) {
                return Ok(Some(batch.into()));
            }
            let row = self.read_index(shard, move |store| index_row_from(store, id, from)).await?;
            if from >= sealed_end(shard) {
                return Ok(row.map(BatchPosition::from));
            }
        }
        Err(Error::Unconfirmed)
    }

    pub(super) async fn read_index<T: Send + 'static>(
        &self,
        shard: &Shard,
        read: impl FnOnce(&dyn Store) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.serving().map_err(RouteError::Quarantined)?.store.clone();
        let result = self.pool.run(move || read(&*store)).await;
        ensure_running(shard)?;
        Ok(result.map_err(|full| Error::Overloaded(full.0))??)
    }
}
