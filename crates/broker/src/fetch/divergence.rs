//! Detects positions that a forced recovery has invalidated.
//!
//! A recovery can lose the end of a log, and continues in a later [`Term::era`]. A position from an earlier era is valid
//! only up to the first batch of a later one.

use super::{Error, FetchPartition, FetchedPartition, Reader, Reading};
use flotilla_raft::Shard;
use flotilla_types::{Offset, Term};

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
        let skipped = crate::core::skipped_offsets(shard, log_start);
        let (mut low, mut high) = (log_start, next_offset.min(high_watermark));
        let mut found = (next_offset > high_watermark).then_some(high_watermark);
        // The first probe is the last consumed batch, which ends the search if the position is valid.
        let mut probe = Offset(high.get().saturating_sub(1));
        while low < high {
            match self.batch_from(shard, probe).await?.filter(|batch| batch.start < high) {
                Some(batch) if batch.term.era() > epoch.era() => {
                    (high, found) = (batch.start, Some(batch.start.max(log_start)));
                }
                Some(batch) => low = batch.end,
                None => high = probe,
            }
            probe = Offset(low.get().midpoint(high.get()));
        }
        let lost = skipped.lost_range(next_offset).map(|(start, _)| start);
        Ok(found.map(|offset| skipped.normalize(offset)).into_iter().chain(lost).min())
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
}

#[cfg(test)]
pub(crate) mod tests;
