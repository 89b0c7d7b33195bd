//! Scans the log ahead of delivery and adds the unsettled records to the lease table.

use super::QueueManager;
use super::batch::{Recent, Records};
use super::error::Error;
use super::partition::{QueuePartition, in_cluster_time};
use super::table::RecordFields;
use crate::fetch::Isolation;
use flotilla_machine::queue::{Cause, End, Queue, Record, Settlement};
use flotilla_types::trace::Carried;
use flotilla_types::{LogIndex, Offset, record};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Bytes of the log that are looked at in one go.
const LOOK_BYTES: usize = 256 << 10;
/// Rounds of looking for one answer: a long way of settled or delayed records is not gone at once.
const ROUNDS_MAX: usize = 16;

/// A record, what it says of itself (`None` = it cannot be read), and what the partition knows of it.
type Found = (Offset, RecordFields, Record);

impl QueueManager {
    /// Looks at records until enough of them are ready, or none is left.
    pub(super) async fn look_ahead(
        &self,
        queue: &Arc<QueuePartition>,
        recent: &mut Recent,
        wanted: usize,
    ) -> Result<(), Error> {
        for _ in 0..ROUNDS_MAX {
            let cursor = queue.table.lock().look_from(wanted);
            let Some(cursor) = cursor else { return Ok(()) };
            let progress = queue.shard.progress();
            let bound = Isolation::ReadCommitted.bound(&progress);
            let (from, pieces) = queue.look(|state| (state.next_open(cursor), state.pieces()))?;
            let from = from.max(progress.log_start);
            if from >= bound {
                queue.table.lock().looked_to(bound);
                return Ok(());
            }
            if !queue.table.lock().may_look_at(from, pieces) {
                return Ok(());
            }
            let (batches, end) = self.read_records(&queue.shard, from, LOOK_BYTES).await?;
            if end <= from {
                return Ok(());
            }
            // What no worker will get is settled first: once the leader has passed it by, it is not looked at again.
            let (records, left_over) = queue.read_fields((from, end), &batches)?;
            queue.settle_all(left_over).await?;
            queue.learn(records, end)?;
            batches.into_iter().for_each(|batch| recent.keep(batch));
        }
        // There is more to look at: the worker asks again at once.
        queue.notify();
        Ok(())
    }
}

impl QueuePartition {
    /// Reads what records say of themselves. Besides, what is left to settle of what lies between `from` and `end`:
    /// records of aborted transactions, and those that cannot be read.
    fn read_fields(
        &self,
        (from, end): (Offset, Offset),
        batches: &[Arc<Records>],
    ) -> Result<(Vec<Found>, Vec<Settlement>), Error> {
        let by_key = self.table.lock().policy().order_by_key;
        let mut left_over = Vec::new();
        let mut next = from;
        let mut read = Vec::new();
        for batch in batches {
            for offset in batch.offsets(from) {
                if next < offset {
                    left_over.push(Settlement::Finish { from: next, to: offset });
                }
                next = offset.next();
                read.push((offset, batch.record(offset).and_then(|record| fields(&record, by_key))));
            }
        }
        if next < end {
            left_over.push(Settlement::Finish { from: next, to: end });
        }
        let open = self.look(|state| {
            let with_state = |(offset, fields)| Some((offset, fields, open_record(state, offset)?));
            read.into_iter().filter_map(with_state).collect::<Vec<_>>()
        })?;
        let mut found = Vec::with_capacity(open.len());
        for (offset, fields, record) in open {
            match fields {
                Some(fields) => found.push((offset, fields, record)),
                None => left_over.push(dead((offset, record.since), Cause::InvalidRecord)),
            }
        }
        Ok((found, left_over))
    }

    pub(super) fn learn(&self, records: Vec<Found>, end: Offset) -> Result<(), Error> {
        let now = self.now();
        let mut table = self.table.lock();
        // Workers may have settled some meanwhile. What is decided from here on, the table hears of.
        let records = self.look(|state| {
            let as_now = |(offset, fields, _)| Some((offset, fields, open_record(state, offset)?));
            records.into_iter().filter_map(as_now).collect::<Vec<Found>>()
        })?;
        let ahead = self.log_time_ahead(now);
        for (offset, mut fields, record) in records {
            if record.is_replayed {
                (fields.deliver_at, fields.expire_at) = (None, None);
            }
            table.learn(offset, fields, &in_cluster_time(record, ahead), now);
        }
        table.looked_to(end);
        Ok(())
    }
}

/// What the partition knows of a record; `None` if no worker is to get it.
fn open_record(state: &Queue, offset: Offset) -> Option<Record> {
    let record = state.record(offset).cloned().unwrap_or_default();
    (!state.is_settled(offset) && record.dead.is_none()).then_some(record)
}

pub(super) fn dead((offset, since): (Offset, LogIndex), cause: Cause) -> Settlement {
    let how = End::Rejected { cause, reason: String::new(), delivered_at: None };
    Settlement::End { offset, since, how }
}

/// What a record says of itself; `None` if it cannot be read.
fn fields(record: &[u8], by_key: bool) -> Option<RecordFields> {
    let parts = record::Parts::read(record).ok()?;
    let trace = parts.traceparent.and_then(|header| Carried::read(header).context());
    Some(RecordFields {
        key: parts.key.filter(|_| by_key).map(xxh3_64),
        deliver_at: parts.deliver_at_ms,
        expire_at: parts.expire_at_ms,
        trace: trace.filter(|context| context.sampled),
    })
}
