//! Lets the log advance past parked jobs, by writing their rows again at its end.
//!
//! A purge and the archive's base checkpoint need all rows to be written after them. Retention and tiering also need a copy
//! of each record. **A pass starts when it frees twice the bytes that it writes**, so the log is at most about twice as
//! large as the parked jobs, beyond its retention.

use super::records::encode_copy;
use super::{COMMAND_BYTES, PAGE};
use crate::core::passes_jobs;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::backlog::Relocation;
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use bytes::Bytes;
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Change, Fields, Job};
use flotilla_types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// No pass starts for less.
const GAIN_MIN_BYTES: u64 = 512 << 10;
/// A page ends once it has decoded this many bytes, because deliveries wait for it. Each copy may need a whole batch.
const PAGE_READ_BYTES: usize = 4 << 20;
/// The backoff after a pass that could not copy every record.
const COPY_BACKOFF: Duration = Duration::from_secs(600);

/// A job whose rows are written again.
enum Item {
    Parked(Box<Job>),
    Open { fields: Fields, has_copy: bool },
}

/// What a page has read from the log.
#[derive(Default)]
struct Reads {
    /// The batch of the previous job.
    last: Option<Arc<DecodedBatch>>,
    bytes: usize,
}

impl QueuePartition {
    /// The pass in progress, or one that is worth starting.
    pub(super) fn next_relocation(&self) -> Result<Option<Relocation>, Error> {
        let (running, copy_after) = {
            let backlog = self.backlog.lock();
            (backlog.relocation, backlog.copy_after)
        };
        let (has_jobs, has_voids) = self.read_state(|state| {
            // A replayed job is never parked.
            let has_replayed = || state.replayed(Offset(u64::MAX)).next().is_some();
            (
                state.parking().written_after().is_some() || !state.residents().is_empty() || has_replayed(),
                !state.parking().voids().is_empty(),
            )
        })?;
        if !has_jobs || has_voids || running.is_some() {
            return Ok(running.filter(|_| !has_voids));
        }
        let routes = self.env.core.routes();
        let Some(settings) = routes
            .topics
            .get(&self.place.topic)
            .map(|topic| self.env.core.partition_limits(topic, &self.shard).settings)
        else {
            return Ok(None);
        };
        let expired =
            self.env.core.expired.lock().get(&self.id()).copied().filter(|_| passes_jobs(&settings));
        let is_tiered = settings.local_retention.is_some();
        // The records from the cursor on have not been read, so they stay in the log anyway.
        let cursor = Some(self.table.lock().cursor()).filter(|_| self.env.clock.monotonic() >= copy_after);
        Ok(self.shard.read(|state| {
            let partition = state.partition()?;
            let queue = partition.queues().get(&self.group)?;
            let wanted = expired.max(is_tiered.then(|| partition.sealed_to()));
            let copied_to = wanted.zip(cursor).map(|(wanted, cursor)| wanted.min(queue.next_open(cursor)));
            copied_to
                .and_then(|to| copying_pass(partition, queue, to))
                .or_else(|| rewriting_pass(partition, queue))
        }))
    }

    /// Writes the next page of a pass. Returns whether more is left.
    pub(super) async fn relocate(&self) -> Result<bool, Error> {
        let Some(pass @ Relocation { range: (from, to), checkpoint, copies }) = self.next_relocation()?
        else {
            return Ok(false);
        };
        let (jobs, mut end) = self.read_rows(move |rows| rows.page((from, to), PAGE, |_| true)).await?;
        let mut items = self.open_items((from, end), copies)?;
        items.extend(jobs.into_iter().map(|job| (job.offset, Item::Parked(Box::new(job)))));
        let (mut changes, mut bytes, mut reads) = (Vec::new(), 0, Reads::default());
        for (offset, item) in items {
            if bytes >= COMMAND_BYTES || reads.bytes >= PAGE_READ_BYTES {
                end = offset;
                break;
            }
            let has_copy = match &item {
                Item::Parked(job) => job.copy.is_some(),
                Item::Open { has_copy, .. } => *has_copy,
            };
            if has_copy && checkpoint.is_none() {
                continue;
            }
            let copy =
                if has_copy || copies { self.copy_record(offset, has_copy, &mut reads).await? } else { None };
            bytes += copy.as_ref().map_or(0, Bytes::len);
            changes.push(match item {
                Item::Parked(job) => Change::Move { fields: job.fields, place: job.place, job, copy },
                Item::Open { fields, .. } => Change::Keep { offset, fields, copy },
            });
        }
        drop(reads);
        let mut park = self.new_park(&self.table.lock())?;
        // A job without a copy may have been parked behind the pass.
        let is_contiguous = from == Offset(0) || self.with_parking(|parking| parking.copied_to() >= from)?;
        park.changes = changes;
        park.copied_to = (copies && is_contiguous).then_some(end);
        park.written_after = checkpoint.filter(|_| end >= to);
        self.backlog.lock().relocation = (end < to).then_some(Relocation { range: (end, to), ..pass });
        self.commit(park).await?;
        if copies
            && end >= to
            && self.read_state(|state| state.logged_from().is_some_and(|from| from < to))?
        {
            self.backlog.lock().copy_after = self.env.clock.monotonic().plus(COPY_BACKOFF);
        }
        Ok(end < to)
    }

    /// The open jobs of a range that have a copy or, with `copies`, need one.
    fn open_items(
        &self,
        (from, to): (Offset, Offset),
        copies: bool,
    ) -> Result<BTreeMap<Offset, Item>, Error> {
        let table = self.table.lock();
        self.read_state(|state| {
            let known =
                table.fields_between((from, to)).filter(|(offset, _)| copies && !state.is_closed(*offset));
            let mut items: BTreeMap<Offset, Item> = known
                .map(|(offset, fields)| (offset, Item::Open { fields: *fields, has_copy: false }))
                .collect();
            let copied = state.residents().range(from..to.max(from)).filter(|(_, job)| job.copy.is_some());
            items.extend(
                copied.map(|(offset, job)| (*offset, Item::Open { fields: job.fields, has_copy: true })),
            );
            items
        })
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

/// A pass that lets retention or tiering advance to `to`.
fn copying_pass(partition: &Partition, queue: &Queue, to: Offset) -> Option<Relocation> {
    let (parking, totals) = (queue.parking(), queue.parking().totals());
    let needed_from = queue.logged_from().filter(|from| *from < to && queue.settings().holds_retention())?;
    let gain = |from: Offset| {
        // The checkpoints only estimate the size of the records that are in chunks.
        let chunks = partition.chunks().iter_from(from).take_while(|chunk| chunk.end <= to);
        let in_log = partition.bytes_logged_below(to).saturating_sub(partition.bytes_logged_below(from));
        in_log.max(chunks.map(|chunk| chunk.bytes).sum())
    };
    let open = queue.residents().range(..to).filter(|(_, job)| job.copy.is_none());
    let uncopied = totals.uncopied_bytes + open.map(|(_, job)| u64::from(job.fields.size)).sum::<u64>();
    if gain(queue.start().max(parking.copied_to())) >= GAIN_MIN_BYTES.max(2 * (totals.bytes + uncopied)) {
        let checkpoint = partition.checkpoints().rfind(|checkpoint| checkpoint.next_offset <= to);
        return Some(Relocation {
            range: (Offset(0), to),
            checkpoint: checkpoint.map(|of| of.index),
            copies: true,
        });
    }
    // After one pass, retention keeps up: only the missing copies are written.
    let range = (needed_from.min(parking.copied_to()), to);
    let is_worthwhile = queue.start() < parking.copied_to() && gain(needed_from) >= 2 * uncopied;
    is_worthwhile.then_some(Relocation { range, checkpoint: None, copies: true })
}

/// A pass that lets the purge point and the archive's base advance to the records that are still in the log.
fn rewriting_pass(partition: &Partition, queue: &Queue) -> Option<Relocation> {
    let parking = queue.parking();
    let (checkpoint, gain) = partition.checkpoint_gain(partition.sealed_to(), parking.written_after()?)?;
    let range = (Offset(0), checkpoint.next_offset);
    (gain >= GAIN_MIN_BYTES.max(2 * parking.totals().bytes)).then_some(Relocation {
        range,
        checkpoint: Some(checkpoint.index),
        copies: false,
    })
}
