//! Parks the records that leave the table, and the dead ones that wait for too long.

use super::records::encode_copy;
use super::take::Admission;
use super::{COMMAND_BYTES, PAGE};
use crate::core::disk::DiskState;
use crate::queue::partition::QueuePartition;
use crate::queue::table::{Outgoing, WINDOW};
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Change, Fields, Index, Place};
use flotilla_machine::queue::{DEAD_MAX, Queue};
use flotilla_types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of jobs that one command parks: those of a read from the log, and the delayed ones before it.
const PARKED_MAX: usize = 3 * WINDOW;
/// A record is copied if its batch is this many times as large as the records that will be delivered with it.
const COPY_RATIO: usize = 16;
/// A smaller batch is cheap to load.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// The fields of a record are replicated once the scan is this far ahead, which limits what a new leader reads.
const KEPT_BEHIND: u64 = 8 * WINDOW as u64;

/// Jobs of one batch with the same value are likely to be delivered together.
type Company = (Offset, Place, u8, u64);

impl QueuePartition {
    /// Parks the next outgoing records. Returns whether more are left.
    pub(in crate::queue) async fn park_outgoing(&self) -> Result<bool, Error> {
        let now = self.now();
        let jobs = self.table.lock().next_outgoing(PARKED_MAX, now);
        if jobs.is_empty() {
            return Ok(false);
        }
        if self.with_parking(|parking| jobs.iter().any(|job| parking.void_of(job.offset).is_some()))? {
            // Their rows from before a seek are still there.
            return self.sweep_void().await.map(|_| true);
        }
        let changes = self.with_copies(&jobs)?;
        let has_more = changes.len() < jobs.len() || jobs.len() == PARKED_MAX;
        let mut park = self.new_park(&self.table.lock())?;
        park.changes = changes;
        self.commit(park).await.map(|()| has_more)
    }

    /// The changes that park the first of these jobs. Only records of cached batches are copied.
    fn with_copies(&self, jobs: &[Outgoing]) -> Result<Vec<Change>, Error> {
        let may_copy = self.env.core.disk.state() == DiskState::Normal;
        let has_copy = |state: &Queue, job: &Outgoing| {
            state.residents().get(&job.offset).is_some_and(|of| of.copy.is_some())
        };
        let lacks_copy: Vec<bool> =
            self.read_state(|state| jobs.iter().map(|job| may_copy && !has_copy(state, job)).collect())?;
        let mut last: Option<Arc<DecodedBatch>> = None;
        let (mut sources, mut bytes) = (Vec::with_capacity(jobs.len()), BTreeMap::<Company, usize>::new());
        for (job, lacks_copy) in jobs.iter().zip(lacks_copy) {
            if lacks_copy && last.as_ref().is_none_or(|batch| batch.end <= job.offset) {
                last = self.env.log.reader.find_cached(&self.shard, job.offset);
            }
            let batch = last
                .clone()
                .filter(|batch| lacks_copy && batch.size_from(batch.base_offset) > SMALL_BATCH_BYTES);
            let source = batch.map(|batch| (company(job, &batch), batch));
            if let Some((company, _)) = &source {
                *bytes.entry(*company).or_default() += job.fields.size as usize + 1;
            }
            sources.push(source);
        }
        let (mut changes, mut copied) = (Vec::with_capacity(jobs.len()), 0);
        for (&Outgoing { offset, since, fields, place }, source) in jobs.iter().zip(sources) {
            let is_small = |(company, batch): &(Company, Arc<DecodedBatch>)| {
                bytes[company] * COPY_RATIO < batch.size_from(batch.base_offset)
            };
            let copy = source.filter(is_small).and_then(|(_, batch)| encode_copy(&batch, offset));
            copied += copy.as_ref().map_or(0, bytes::Bytes::len);
            changes.push(Change::Park { offset, since, fields, place, copy });
            if copied >= COMMAND_BYTES {
                break;
            }
        }
        Ok(changes)
    }

    /// The end of the table's records whose fields should be replicated, if some may not be yet.
    pub(super) fn keep_target(&self) -> Option<Offset> {
        let table = self.table.lock();
        let (from, to) =
            (self.backlog.lock().kept_to, Offset(table.cursor().get().saturating_sub(KEPT_BEHIND)));
        let reads_ahead = table.is_ranked() || table.policy().order_by_key;
        (reads_ahead && table.fields_between((from, to)).next().is_some()).then_some(to)
    }

    /// Replicates the fields of the records that the scan has left far behind.
    pub(super) async fn keep_old(&self) -> Result<(), Error> {
        let Some(to) = self.keep_target() else { return Ok(()) };
        let park = {
            let table = self.table.lock();
            let mut park = self.new_park(&table)?;
            let from = self.backlog.lock().kept_to;
            park.changes = self.read_state(|state| {
                let new = table
                    .fields_between((from, to))
                    .filter(|(offset, _)| !state.residents().contains_key(offset));
                new.map(|(offset, fields)| Change::Keep { offset, fields: *fields, copy: None }).collect()
            })?;
            park
        };
        self.backlog.lock().kept_to = to;
        if park.changes.is_empty() { Ok(()) } else { self.commit(park).await }
    }

    /// Takes parked dead jobs back, after all others have been stored. Returns whether there were any.
    pub(in crate::queue) async fn take_dead(&self) -> Result<bool, Error> {
        if self.read_state(|state| state.parking().totals().dead == 0)? {
            return Ok(false);
        }
        let _delivering = self.lock_backlog().await?;
        self.move_dead().await
    }

    /// Whether `move_dead` has work.
    pub(super) fn has_dead_to_move(&self) -> Result<bool, Error> {
        let (open, parked) = self.read_state(|state| (state.dead_count(), state.parking().totals().dead))?;
        Ok((parked > 0 && open < DEAD_MAX / 4) || open > DEAD_MAX)
    }

    /// Parks half of the dead jobs if their dead letters cannot be stored, and takes them back once they can. Returns whether
    /// it has moved any.
    pub(super) async fn move_dead(&self) -> Result<bool, Error> {
        if !self.has_dead_to_move()? {
            return Ok(false);
        }
        if self.read_state(Queue::dead_count)? <= DEAD_MAX {
            let has_taken = self.take_first(Index::Dead, PAGE, Admission::Always).await?;
            self.env.maintenance.notify_one();
            return Ok(has_taken);
        }
        let layout = self.backlog.lock().layout;
        let mut park = self.new_park(&self.table.lock())?;
        park.changes = self.read_state(|state| {
            // The first ones are being stored.
            let later = state.dead().skip(DEAD_MAX / 2).filter(|(_, record)| !record.is_replayed);
            let park = later.map(|(offset, record)| {
                let appended_at = record.dead.as_ref().map_or(0, |death| death.at);
                let known = state.residents().get(&offset).map(|job| job.fields);
                let fields =
                    Fields { layout, ..known.unwrap_or(Fields { appended_at, ..Fields::default() }) };
                Change::Park { offset, since: record.since, fields, place: Place::Dead, copy: None }
            });
            park.take(PARKED_MAX).collect()
        })?;
        let has_moved = !park.changes.is_empty();
        if has_moved {
            self.commit(park).await?;
        }
        Ok(has_moved)
    }
}

fn company(job: &Outgoing, batch: &DecodedBatch) -> Company {
    let (place, line) = match job.place {
        Place::Delayed(until) => (Place::Delayed(until / 1_000), job.fields.tenant),
        Place::Blocked => (Place::Blocked, job.fields.key.unwrap_or(0)),
        place => (place, job.fields.tenant),
    };
    (batch.stored_offset, place, job.fields.priority, line)
}
