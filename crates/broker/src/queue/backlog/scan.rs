//! Reads the log: at the table's cursor for workers, and ahead of it for the jobs that are not simply ready.
//!
//! Ready jobs ahead of the cursor stay in the log and cost nothing. Each parked or settled job between them leaves a gap in
//! the replicated state, so beyond [`GAPS_MAX`] gaps they are parked too.

use super::expiry::dead;
use super::fields::Deriver;
use super::load::{Found, open_record};
use crate::queue::partition::QueuePartition;
use crate::queue::table::{Table, WINDOW};
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use crate::queue::types::run::Run;
use flotilla_machine::queue::{Cause, Queue, Settlement};
use flotilla_types::{Offset, TimestampMs};
use std::sync::Arc;

/// The size of one read from the log, and its number of records.
const READ_BYTES: usize = 256 << 10;
pub(super) const READ_RECORDS: usize = 2 * WINDOW;
/// The number of gaps up to which ready jobs stay in the log.
pub(in crate::queue) const GAPS_MAX: usize = 32_768;

/// The open records of one read, and the offset at which it ended.
struct Read {
    jobs: Vec<Found>,
    end: Offset,
}

impl QueuePartition {
    /// Reads up to `records` at the cursor into the table. With `is_needed`, the ready ones stay there. Returns whether it
    /// has made progress.
    pub(super) async fn scan(&self, cursor: Offset, records: usize, is_needed: bool) -> Result<bool, Error> {
        let Some(Read { mut jobs, end }) = self.read_log((cursor, Offset(u64::MAX)), records).await? else {
            return Ok(false);
        };
        self.skip_duplicates(&mut jobs).await?;
        self.learn(
            jobs,
            |table, offset, now| table.limit(offset, is_needed, now),
            |table| table.scanned_to(end),
        )
        .await?;
        Ok(true)
    }

    /// Reads the next part of the log that neither the scan nor this has read. Returns whether more is left.
    pub(super) async fn look_ahead(&self) -> Result<bool, Error> {
        let cursor = self.table.lock().start_scan();
        let (from, bound) = (self.backlog.lock().examined.max(cursor), self.version().end);
        let Some(end) = self.examine((from, bound), false).await? else { return Ok(false) };
        self.backlog.lock().examined = end;
        Ok(end < bound)
    }

    /// Reads a part of a range again, in which a job has expired or changed. Returns whether there was one.
    pub(super) async fn revisit(&self) -> Result<bool, Error> {
        let (cursor, now) = (self.table.lock().start_scan(), self.now());
        let Some((from, to)) = self.backlog.lock().due_revisits(cursor, now).next() else { return Ok(false) };
        let Some(end) = self.examine((from.max(cursor), to), true).await? else { return Ok(false) };
        self.backlog.lock().revisited(from, end);
        Ok(true)
    }

    /// Has the records of a range examined again, because their replicated state has changed.
    pub(in crate::queue) fn revisit_now(&self, (from, to): Run) {
        let mut backlog = self.backlog.lock();
        if from < backlog.examined {
            let to = to.min(backlog.examined);
            backlog.revisit((from, to), TimestampMs::MIN);
        }
    }

    /// Marks the jobs of one read to be parked, except for the ready ones. A range with expiring jobs is read once more, when
    /// the first expires, and then parks them. Returns where it ended.
    async fn examine(&self, range: Run, is_repeated: bool) -> Result<Option<Offset>, Error> {
        let pieces = self.read_state(Queue::pieces)?;
        let Some(Read { jobs, end }) = self.read_log(range, READ_RECORDS).await? else {
            return Ok(None);
        };
        let (now, parks_all) = (self.now(), pieces > GAPS_MAX);
        let (special, plain): (Vec<Found>, Vec<Found>) = self.read_state(|state| {
            jobs.into_iter().partition(|Found { offset, fields, is_excluded }| match state.record(*offset) {
                // It is still leased, and blocks its key.
                _ if *is_excluded => true,
                Some(record) => !record.is_replayed,
                None if fields.expire_at.is_some_and(|at| is_repeated || at <= now) => true,
                None => parks_all || fields.deliver_at.is_some_and(|at| at > fields.appended_at.min(now)),
            })
        })?;
        let first_plain = plain.first().map_or(end, |job| job.offset);
        let pass_leading = |table: &mut Table| {
            if table.cursor() >= range.0 {
                table.scanned_to(first_plain);
            }
        };
        self.learn(special, |table, offset, _| table.send_out(offset), pass_leading).await?;
        if let Some(at) = plain.iter().filter_map(|job| job.fields.expire_at).min().filter(|_| !is_repeated) {
            self.backlog.lock().revisit((range.0, end), at);
        }
        Ok(Some(end))
    }

    /// Reads from the first open record of a range, and settles the undeliverable ones. `None` if that cannot be done now.
    async fn read_log(&self, (position, to): Run, records: usize) -> Result<Option<Read>, Error> {
        let (to, log_start) = (to.min(self.version().end), self.shard.progress().log_start);
        let from = self.read_state(|state| state.next_open(position.max(log_start)))?;
        if from >= to {
            return Ok((position < from).then_some(Read { jobs: Vec::new(), end: from }));
        }
        let (batches, end) = self.env.log.read_records(&self.shard, from, READ_BYTES).await?;
        let (batches, end) = limited(batches, (from, end), records);
        if end <= from {
            return Ok(None);
        }
        let deriver = self.deriver();
        let excluded = self.env.log.find_excluded(deriver.settings.clone(), from, &batches).await?;
        let (jobs, undeliverable) = self.read_fields((from, end), &batches, &deriver, &excluded)?;
        drop(batches);
        // Once a position has passed them, they are not read again.
        self.skip_excluded(&excluded).await?;
        self.settle_now(undeliverable).await?;
        Ok(Some(Read { jobs, end }))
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
                match deriver.fields(batch, offset) {
                    Some(fields) => {
                        jobs.push(Found { offset, fields, is_excluded: excluded.contains(offset) });
                    }
                    None => unreadable.push(offset),
                }
            }
        }
        gaps.extend((next < end).then_some((next, end)));
        self.read_state(|state| {
            jobs.retain(|job| !state.is_closed(job.offset));
            let gaps = gaps.into_iter().filter(|(from, to)| state.next_open(*from) < *to);
            let rejected =
                |offset| Some(dead((offset, open_record(state, offset)?.since), Cause::InvalidRecord));
            let gaps = gaps.map(|(from, to)| Settlement::Finish { from, to });
            (jobs, gaps.chain(unreadable.into_iter().filter_map(rejected)).collect())
        })
    }

    /// Proposes settlements in an entry of their own. A refusal means that the record's outcome was decided earlier.
    pub(super) async fn settle_now(&self, settlements: Vec<Settlement>) -> Result<(), Error> {
        if !settlements.is_empty() {
            self.propose(settlements).await?;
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
