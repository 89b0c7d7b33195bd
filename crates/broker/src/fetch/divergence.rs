//! Detects positions that a forced recovery has invalidated.
//!
//! A recovery can lose the end of a log, and continues in a later [`Term::era`]. A position from an earlier era is valid
//! only up to the first batch of a later one.

use super::read::ensure_running;
use super::{Error, FetchPartition, FetchedPartition, Reader, Reading, index_row_from};
use crate::routes::RouteError;
use flotilla_raft::Shard;
use flotilla_types::{Offset, Term};
use std::ops::Range;

impl Reader {
    /// The offset at which the log diverges, if `response.next_offset` is beyond it for a client that last fetched in
    /// `epoch`. If that offset has been deleted, the result is the start of the log.
    pub(super) async fn diverging_offset(
        &self,
        shard: &Shard,
        response: &FetchedPartition,
        epoch: Term,
    ) -> Result<Option<Offset>, Error> {
        if epoch.era() >= response.leader_epoch.era() {
            return Ok(None);
        }
        let FetchedPartition { log_start, high_watermark, next_offset, .. } = *response;
        let (mut low, mut high) = (log_start, next_offset.min(high_watermark));
        let mut found = (next_offset > high_watermark).then_some(high_watermark);
        // The first probe is the last consumed batch, which ends the search if the position is valid.
        let mut probe = Offset(high.get().saturating_sub(1));
        while low < high {
            match self.batch_from(shard, probe).await?.filter(|(offsets, _)| offsets.start < high) {
                Some((offsets, term)) if term.era() > epoch.era() => {
                    (high, found) = (offsets.start, Some(offsets.start.max(log_start)));
                }
                Some((offsets, _)) => low = offsets.end,
                None => high = probe,
            }
            probe = Offset(low.get().midpoint(high.get()));
        }
        Ok(found)
    }

    /// Prevents a false divergence for clients that send the epoch of their last batch instead of the leader's: a
    /// response does not skip aborted batches of a later era than that epoch. They are skipped together with the next
    /// visible batch, or once the client sends the leader's epoch.
    pub(super) async fn limit_skip(
        &self,
        reading: &Reading,
        request: &FetchPartition,
        response: &mut FetchedPartition,
    ) -> Result<(), Error> {
        let (position, epoch) = match (response.batches.last(), request.last_fetched_epoch) {
            (Some(batch), _) => (batch.end_offset(), batch.term),
            // The client would never get past a range that takes more than one fetch to skip.
            (None, Some(epoch)) if !reading.is_skipping => (request.offset, epoch),
            (None, _) => return Ok(()),
        };
        if response.next_offset > position
            && let Some(offset) = self.diverging_offset(&reading.shard, response, epoch).await?
        {
            response.next_offset = offset.max(position);
        }
        Ok(())
    }

    /// The offsets and the term of the batch that contains `offset`, or of the next batch.
    async fn batch_from(
        &self,
        shard: &Shard,
        offset: Offset,
    ) -> Result<Option<(Range<Offset>, Term)>, Error> {
        let id = shard.id();
        // Memory is read first, because a batch stays there until its index row is written.
        let recent = self.tail.read(id, offset, Offset(u64::MAX), 0, true);
        if let Some(batch) = recent.and_then(|mut hit| hit.batches.pop()) {
            return Ok(Some((batch.base_offset..batch.end_offset(), batch.term)));
        }
        let store = self.serving().map_err(RouteError::Quarantined)?.store.clone();
        let row = self.pool.run(move || index_row_from(&*store, id, offset)).await;
        ensure_running(shard)?;
        let row = row.map_err(|full| Error::Overloaded(full.0))??;
        Ok(row.map(|row| (row.base_offset..row.end_offset(), row.term)))
    }
}

#[cfg(test)]
pub(crate) mod tests;
