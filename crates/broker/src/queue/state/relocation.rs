//! Lets the log advance past unsettled jobs, by writing their rows at its end.
//!
//! A purge and the archive's base checkpoint need all rows to be written after them. Retention and tiering also need a copy
//! of each record. **A pass starts when it frees twice the bytes that it writes**, so the log is at most about twice as
//! large as those jobs, beyond its retention.

use super::State;
use super::plan::{Conditions, Step};
use super::positions::Relocation;
use crate::queue::types::error::Error;
use crate::queue::types::run::Run;
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Change, Job, Park};
use flotilla_types::Offset;
use std::collections::BTreeMap;
use std::time::Duration;

/// No pass starts for less.
const GAIN_MIN_BYTES: u64 = 512 << 10;
/// The approximate size of a job's rows, besides its record.
const ROW_BYTES: u64 = 200;
/// The backoff after a pass that could not copy every record.
const COPY_BACKOFF: Duration = Duration::from_secs(600);

impl State {
    /// The next step of the pass in progress, or of one that is worth starting.
    pub(super) fn next_relocation(&self, conditions: &Conditions) -> Result<Option<Step>, Error> {
        let has_voids = self.read(|queue| !queue.parking().voids().is_empty())?;
        if has_voids || self.backlog.relocation.is_some() {
            return Ok(self.backlog.relocation.filter(|_| !has_voids).map(Step::Relocate));
        }
        let cursor = self.table.cursor();
        let cursor = self.table.deferred.ranges().next().map_or(cursor, |(first, _)| first.min(cursor));
        Ok(self.replica.shard.read(|state| {
            let partition = state.partition()?;
            let queue = partition.queues().get(&self.replica.group)?;
            let wanted = conditions.expired_to.max(conditions.is_tiered.then(|| partition.sealed_to()));
            let unread = queue.next_open(cursor);
            let pass = |to| self.copying_pass(partition, queue, (unread, to));
            match wanted.filter(|_| self.monotonic >= self.backlog.copy_after) {
                Some(to) if unread < to && !conditions.is_disk_full && pass(to).is_some() => {
                    self.read_below(to)
                }
                to => {
                    let copying = to.and_then(|to| pass(to.min(unread)));
                    copying.or_else(|| rewriting_pass(partition, queue)).map(Step::Relocate)
                }
            }
        }))
    }

    /// The changes that write the rows of the jobs of a page, each with whether its job has a copy. `parked` are all of its
    /// parked jobs.
    pub fn relocated(
        &self,
        pass: &Relocation,
        parked: Vec<Job>,
        end: Offset,
    ) -> Result<Vec<(Change, bool)>, Error> {
        let (from, mut changes) = (pass.range.0, BTreeMap::new());
        let keep =
            |offset, fields, has_copy| (offset, (Change::Keep { offset, fields, copy: None }, has_copy));
        self.read(|queue| {
            let known =
                self.table.fields_between((from, end)).filter(|(at, _)| pass.copies && !queue.is_closed(*at));
            changes.extend(known.map(|(offset, fields)| keep(offset, *fields, false)));
            let copied = queue.residents().range(from..end.max(from)).filter(|(_, job)| job.copy.is_some());
            changes.extend(copied.map(|(offset, job)| keep(*offset, job.fields, true)));
        })?;
        for job in parked.into_iter().map(Box::new) {
            let (offset, has_copy) = (job.offset, job.copy.is_some());
            changes.insert(
                offset,
                (Change::Move { fields: job.fields, place: job.place, job, copy: None }, has_copy),
            );
        }
        Ok(changes.into_values().filter(|(_, has_copy)| !has_copy || pass.checkpoint.is_some()).collect())
    }

    /// The command that advances a pass to `end`.
    pub fn relocate_to(
        &mut self,
        pass: Relocation,
        changes: Vec<Change>,
        end: Offset,
    ) -> Result<Park, Error> {
        let (from, to) = pass.range;
        // A job without a copy may have been parked behind the pass.
        let is_contiguous = from == Offset(0) || self.read(|queue| queue.parking().copied_to() >= from)?;
        self.backlog.relocation = (end < to).then_some(Relocation { range: (end, to), ..pass });
        Ok(Park {
            copied_to: (pass.copies && is_contiguous).then_some(end),
            written_after: pass.checkpoint.filter(|_| end >= to),
            ..self.new_park(changes)?
        })
    }

    pub fn finish_relocation(&mut self, pass: &Relocation) -> Result<(), Error> {
        if pass.copies && self.read(Queue::logged_from)?.is_some_and(|from| from < pass.range.1) {
            self.backlog.copy_after = self.monotonic.plus(COPY_BACKOFF);
        }
        Ok(())
    }

    /// A pass that lets retention or tiering advance to `to`. The jobs from `unread` on are assumed to be of average size.
    fn copying_pass(&self, partition: &Partition, queue: &Queue, (unread, to): Run) -> Option<Relocation> {
        let (parking, totals) = (queue.parking(), queue.parking().totals());
        let needed_from =
            queue.logged_from().filter(|from| *from < to && queue.settings().holds_retention())?;
        let gain = |from: Offset| {
            // The checkpoints only estimate the size of the records that are in chunks.
            let chunks = partition.chunks().iter_from(from).take_while(|chunk| chunk.end <= to);
            let in_log = partition.bytes_logged_below(to).saturating_sub(partition.bytes_logged_below(from));
            in_log.max(chunks.map(|chunk| chunk.bytes).sum())
        };
        let average = gain(unread) / to.get().saturating_sub(unread.get()).max(1);
        let unread_bytes = queue.open_between(unread, to) * (average + ROW_BYTES);
        let has_copy = |offset: &Offset| queue.residents().get(offset).is_some_and(|job| job.copy.is_some());
        let open =
            self.table.fields_between((Offset(0), unread.min(to))).filter(|(offset, _)| !has_copy(offset));
        let uncopied =
            totals.uncopied_bytes + unread_bytes + open.map(|(_, of)| u64::from(of.size)).sum::<u64>();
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
