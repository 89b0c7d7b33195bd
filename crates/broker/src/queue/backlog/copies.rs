//! The commands that copy records: for jobs that are parked, and for those that retention is about to pass.

use super::COMMAND_BYTES;
use super::records::encode_copy;
use crate::core::disk::DiskState;
use crate::queue::partition::QueuePartition;
use crate::queue::state::plan::PAGE;
use crate::queue::state::positions::Relocation;
use crate::queue::table::{Admission, Outgoing, Query};
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use bytes::Bytes;
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Change, Place};
use flotilla_types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A record is copied if its batch is this many times as large as the records that will be delivered with it.
const COPY_RATIO: usize = 16;
/// A smaller batch is cheap to load.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// With more keys than this, a batch leaves the cache between two jobs of one key.
const CACHED_KEYS_MAX: u64 = 32;
/// A page ends once it has decoded this many bytes, because deliveries wait for it. Each copy may need a whole batch.
const PAGE_READ_BYTES: usize = 4 << 20;

/// Jobs of one batch with the same value are likely to be delivered together.
type Company = (Offset, Place, u8, u64);

/// What a page has read from the log.
#[derive(Default)]
struct Reads {
    /// The batch of the previous job.
    last: Option<Arc<DecodedBatch>>,
    bytes: usize,
}

impl QueuePartition {
    /// Parks the next outgoing records. Returns whether more are left.
    pub(in crate::queue) async fn park_outgoing(&self) -> Result<bool, Error> {
        let now = self.now();
        let jobs = self.table().next_outgoing(PAGE, now);
        if jobs.is_empty() {
            return Ok(false);
        }
        let void = self.read_state(|queue| {
            let has_rows = jobs.iter().any(|job| queue.parking().void_of(job.offset).is_some());
            queue.parking().voids().first().copied().filter(|_| has_rows)
        })?;
        if let Some(void) = void {
            // Their rows from before a seek are still there.
            return self.take_selected(Query::Void(void), Admission::Always).await;
        }
        let changes = self.with_copies(&jobs)?;
        let has_more = changes.len() < jobs.len() || jobs.len() == PAGE;
        let park = self.lock().new_park(changes)?;
        self.commit(park).await.map(|()| has_more)
    }

    /// The changes that park the first of these jobs. Only records of cached batches are copied.
    fn with_copies(&self, jobs: &[Outgoing]) -> Result<Vec<Change>, Error> {
        let may_copy = self.core.disk.state() == DiskState::Normal;
        let has_copy = |state: &Queue, job: &Outgoing| {
            state.residents().get(&job.offset).is_some_and(|of| of.copy.is_some())
        };
        let lacks_copy: Vec<bool> =
            self.read_state(|state| jobs.iter().map(|job| may_copy && !has_copy(state, job)).collect())?;
        let keys =
            self.table().key_count() as u64 + self.read_state(|queue| queue.parking().totals().ready)?;
        let mut last: Option<Arc<DecodedBatch>> = None;
        let (mut sources, mut bytes) = (Vec::with_capacity(jobs.len()), BTreeMap::<Company, usize>::new());
        for (job, lacks_copy) in jobs.iter().zip(lacks_copy) {
            if lacks_copy && last.as_ref().is_none_or(|batch| batch.end <= job.offset) {
                last = self.log.reader.find_cached(&self.shard, job.offset);
            }
            let batch = last
                .clone()
                .filter(|batch| lacks_copy && batch.size_from(batch.base_offset) > SMALL_BATCH_BYTES);
            let source = batch.map(|batch| (company(job, &batch, keys), batch));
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
            copied += copy.as_ref().map_or(0, Bytes::len);
            changes.push(Change::Park { offset, since, fields, place, copy });
            if copied >= COMMAND_BYTES {
                break;
            }
        }
        Ok(changes)
    }

    /// Writes the next page of a pass. Returns whether more is left.
    pub(super) async fn relocate(&self, pass: Relocation) -> Result<bool, Error> {
        let (parked, mut end) = self.read_rows(move |rows| rows.page(pass.range, PAGE, |_| true)).await?;
        let planned = self.lock().relocated(&pass, parked, end)?;
        let (mut changes, mut bytes, mut reads) = (Vec::new(), 0, Reads::default());
        for (mut change, has_copy) in planned {
            let offset = change.offset();
            if bytes >= COMMAND_BYTES || reads.bytes >= PAGE_READ_BYTES {
                end = offset;
                break;
            }
            if let Change::Move { copy, .. } | Change::Keep { copy, .. } = &mut change
                && (has_copy || pass.copies)
            {
                *copy = self.copy_record(offset, has_copy, &mut reads).await?;
            }
            bytes += change.copy().map_or(0, Bytes::len);
            changes.push(change);
        }
        drop(reads);
        let park = self.lock().relocate_to(pass, changes, end)?;
        self.commit(park).await?;
        if end >= pass.range.1 {
            self.lock().finish_relocation(&pass)?;
        }
        Ok(end < pass.range.1)
    }

    /// A job's existing copy, or a new one.
    async fn copy_record(
        &self,
        offset: Offset,
        has_copy: bool,
        Reads { last, bytes }: &mut Reads,
    ) -> Result<Option<Bytes>, Error> {
        if has_copy {
            return self.read_rows(move |rows| rows.copy(offset)).await;
        }
        if last.as_ref().is_none_or(|batch| batch.end <= offset) {
            // The batch holds memory, for which the next read may wait.
            *last = None;
            *last = self.batch_of(offset, false).await?;
            *bytes += last.as_ref().map_or(0, |batch| batch.size_from(batch.base_offset));
        }
        match last {
            Some(batch) if batch.is_lossless(offset) => Ok(encode_copy(batch, offset)),
            Some(batch) => {
                *bytes += batch.size_from(batch.base_offset);
                self.copy_kafka_record(offset).await
            }
            None => Ok(None),
        }
    }
}

fn company(job: &Outgoing, batch: &DecodedBatch, keys: u64) -> Company {
    let (place, line) = match job.place {
        Place::Delayed(until) => (Place::Delayed(until / 1_000), job.fields.tenant),
        Place::Blocked if keys > CACHED_KEYS_MAX => (Place::Blocked, job.offset.get()),
        Place::Blocked => (Place::Blocked, job.fields.key.unwrap_or(0)),
        place => (place, job.fields.tenant),
    };
    (batch.stored_offset, place, job.fields.priority, line)
}
