//! Reads the fields of jobs from the log, and settles the records that cannot be delivered.

use crate::queue::partition::QueuePartition;
use crate::queue::state::decisions::dead;
use crate::queue::state::fields::Deriver;
use crate::queue::state::plan::{LogRead, Purpose};
use crate::queue::state::reads::Found;
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use crate::queue::types::run::Run;
use flotilla_machine::queue::parked::Fields;
use flotilla_machine::queue::{Cause, Settlement};
use flotilla_types::Offset;
use std::sync::Arc;

/// The size of one read from the log.
const READ_BYTES: usize = 256 << 10;
/// The least records that a read passes to a filter.
const FILTERED_RECORDS: usize = 1_024;

impl QueuePartition {
    /// Returns whether more of the range is left, or `None` if it cannot be read now.
    pub(super) async fn read_log(self: &Arc<Self>, read: &LogRead) -> Result<Option<bool>, Error> {
        let (position, to) = (read.range.0, read.range.1.min(self.version().end));
        let log_start = self.shard.progress().log_start;
        let from = self.read_state(|queue| queue.next_open(position.max(log_start)))?;
        let (mut jobs, end) = match from < to {
            true => self.read_jobs((from, to), read.records).await?,
            false => (Vec::new(), from),
        };
        if end <= position || (from < to && end <= from) {
            return Ok(None);
        }
        if !matches!(read.purpose, Purpose::Ahead | Purpose::Revisit(_)) {
            self.skip_duplicates(&mut jobs).await?;
        }
        let (sorted, keys) = {
            let state = self.lock();
            let sorted = state.sort(read, jobs, end)?;
            let keys = state.new_keys(&sorted.jobs);
            (sorted, keys)
        };
        let keys = self.first_parked(keys).await?;
        self.lock().finish_read(read, sorted, &keys)?;
        Ok(Some(end < to))
    }

    /// The open records at the start of a range, up to this many matching ones, and the offset at which the read has ended.
    async fn read_jobs(&self, (from, to): Run, records: usize) -> Result<(Vec<Found>, Offset), Error> {
        let (batches, end) = self.log.read_records(&self.shard, from, READ_BYTES).await?;
        let deriver = self.lock().deriver(self.place.partition);
        // A filter may exclude most records, and each read then costs a commit.
        let read = if deriver.settings.filter.is_some() { records.max(FILTERED_RECORDS) } else { records };
        let (batches, end) = limited(batches, (from, end), read.min((to.get() - from.get()) as usize));
        let excluded = self.log.find_excluded(deriver.settings.clone(), from, &batches).await?;
        let (mut jobs, undeliverable) = self.read_fields((from, end), &batches, &deriver, &excluded)?;
        let end = jobs.iter().filter(|job| !job.is_excluded).nth(records).map_or(end, |job| job.offset);
        jobs.truncate(jobs.partition_point(|job| job.offset < end));
        drop(batches);
        // Once a position has passed them, they are not read again.
        self.skip_excluded(&excluded).await?;
        if !undeliverable.is_empty() {
            self.propose(undeliverable).await?;
        }
        Ok((jobs, end))
    }

    /// The open records of a range. Also returns settlements for its undeliverable offsets: gaps, such as records of aborted
    /// transactions, and unreadable records.
    fn read_fields(
        &self,
        (from, end): Run,
        batches: &[Arc<DecodedBatch>],
        deriver: &Deriver,
        excluded: &Excluded,
    ) -> Result<(Vec<Found>, Vec<Settlement>), Error> {
        let (mut jobs, mut gaps, mut unreadable, mut next) = (Vec::new(), Vec::new(), Vec::new(), from);
        for batch in batches {
            for offset in batch.offsets(from) {
                gaps.extend((next < offset).then_some((next, offset)));
                next = offset.next();
                let is_excluded = excluded.contains(offset);
                match deriver.fields(batch, offset) {
                    Some(fields) => jobs.push(Found { offset, fields, has_copy: false, is_excluded }),
                    None => unreadable.push(offset),
                }
            }
        }
        gaps.extend((next < end).then_some((next, end)));
        self.read_state(|state| {
            jobs.retain(|job| !state.is_closed(job.offset));
            let gaps = gaps.into_iter().filter(|(from, to)| state.next_open(*from) < *to);
            let rejected =
                |offset| Some(dead((offset, state.live_in_memory(offset)?.since), Cause::InvalidRecord));
            let gaps = gaps.map(|(from, to)| Settlement::Finish { from, to });
            (jobs, gaps.chain(unreadable.into_iter().filter_map(rejected)).collect())
        })
    }

    /// Reads the records of the jobs that have another layout, which must be in log order, and updates their fields.
    pub(super) async fn update_fields(&self, jobs: &mut [Found]) -> Result<(), Error> {
        let deriver = self.lock().deriver(self.place.partition);
        let mut last: Option<(Arc<DecodedBatch>, Excluded)> = None;
        for job in jobs.iter_mut().filter(|job| job.fields.layout != deriver.layout) {
            if last.as_ref().is_none_or(|(batch, _)| batch.end <= job.offset) {
                // The batch holds memory, for which the next read may wait.
                last = None;
                if let Some(batch) = self.batch_of(job.offset, job.has_copy).await? {
                    let (settings, batches) = (deriver.settings.clone(), [Arc::clone(&batch)]);
                    last = Some((batch, self.log.find_excluded(settings, job.offset, &batches).await?));
                }
            }
            // The delivery finds that a record is gone.
            let fresh = last.as_ref().and_then(|(batch, _)| deriver.fields(batch, job.offset));
            job.fields =
                fresh.unwrap_or(Fields { layout: deriver.layout, priority: 0, tenant: 0, ..job.fields });
            job.is_excluded = last.as_ref().is_some_and(|(_, excluded)| excluded.contains(job.offset));
        }
        Ok(())
    }
}

/// Ends a read after this many records.
fn limited(
    mut batches: Vec<Arc<DecodedBatch>>,
    (from, end): Run,
    records: usize,
) -> (Vec<Arc<DecodedBatch>>, Offset) {
    let mut left = records;
    for position in 0..batches.len() {
        let batch = Arc::clone(&batches[position]);
        let count = batch.end.get().saturating_sub(batch.base_offset.max(from).get()) as usize;
        if count >= left {
            let last = batch.limit(from, left);
            batches.truncate(position);
            let end = last.end;
            batches.push(last);
            return (batches, end);
        }
        left -= count;
    }
    (batches, end)
}
