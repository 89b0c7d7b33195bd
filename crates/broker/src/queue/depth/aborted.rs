//! Finds the records of aborted transactions in the partition's index, without reading them. This also works behind an
//! open transaction, where the log cannot be read yet.

use crate::core::of_queues;
use crate::queue::QueueManager;
use crate::queue::log::LogReader;
use crate::queue::types::error::Error;
use crate::queue::types::run::{Run, push_run};
use flotilla_machine::partitions::Fate;
use flotilla_machine::queue::Settlement;
use flotilla_raft::Shard;
use flotilla_types::{IndexRow, Offset, ShardId};

const ROWS_PER_READ: usize = 1_024;
/// The maximum number of settlements that are queued at once.
const SETTLEMENTS_MAX: usize = 10_000;

/// The aborted records in a range of offsets.
#[derive(Debug)]
pub(crate) struct Aborted {
    /// In log order.
    pub runs: Vec<Run>,
    /// The offset at which the search ended. It is before the end of the range after an error or at the limit.
    pub searched_to: Offset,
}

impl QueueManager {
    /// Settles the aborted records below `end` in every group, so that a trim does not count them as dropped.
    pub(in crate::queue) async fn settle_aborted_below(
        &self,
        shard: &Shard,
        end: Offset,
    ) -> Result<(), Error> {
        let starts = of_queues(shard, |queue| Some(queue.next_open(Offset(0))));
        let Some(start) = starts.into_iter().map(|(_, start)| start).min() else { return Ok(()) };
        let runs = self.log.find_aborted(shard, (start, end), usize::MAX).await.runs;
        let by_group = of_queues(shard, |queue| {
            let open = runs.iter().copied().filter(|(from, to)| queue.next_open(*from) < *to);
            let settlements: Vec<Settlement> =
                open.map(|(from, to)| Settlement::Finish { from, to }).collect();
            (!settlements.is_empty()).then_some(settlements)
        });
        for (group, settlements) in by_group {
            let queue = self.serve(shard.id(), &group).await?;
            for chunk in settlements.chunks(SETTLEMENTS_MAX) {
                queue.settle_all(chunk.to_vec()).await?;
            }
        }
        Ok(())
    }
}

impl LogReader {
    /// Searches a range with at most `reads` reads of the index. Needs none if no aborted transaction overlaps it.
    pub(crate) async fn find_aborted(&self, shard: &Shard, (from, to): Run, reads: usize) -> Aborted {
        let mut found = Aborted { runs: Vec::new(), searched_to: to };
        if from >= to {
            return found;
        }
        let span = shard.read(|state| {
            let aborted = state.partition()?.transactions().aborted_between(from, to);
            let first = aborted.iter().map(|one| one.first_offset).min()?;
            let end = aborted.iter().map(|one| one.end_offset).max()?;
            Some((first.max(from), end.min(to)))
        });
        let Some((mut next, end)) = span else { return found };
        for _ in 0..reads {
            let rows = self.index_rows(shard.id(), next).await.unwrap_or_default();
            let Some(read_to) = rows.last().map(IndexRow::end_offset).filter(|read_to| *read_to > next)
            else {
                break;
            };
            add_aborted(&mut found.runs, shard, &rows, (next, end));
            next = read_to;
            if next >= end {
                return found;
            }
        }
        Aborted { searched_to: next, ..found }
    }

    /// The next rows of the index, starting with the batch that contains `offset`.
    async fn index_rows(&self, shard: ShardId, offset: Offset) -> Option<Vec<IndexRow>> {
        let store = self.core.serving().ok()?.store.clone();
        let read = move || {
            let first = store.index_floor(shard, offset)?.map_or(offset, |row| row.base_offset);
            store.index_range(shard, first, ROWS_PER_READ)
        };
        self.core.pool.run(read).await.ok()?.ok()
    }
}

/// Appends the parts of the aborted batches that lie in a range.
fn add_aborted(runs: &mut Vec<Run>, shard: &Shard, rows: &[IndexRow], (first, end): Run) {
    shard.read(|state| {
        let Some(partition) = state.partition() else { return };
        for row in rows {
            let (from, to) = (row.base_offset.max(first), row.end_offset().min(end));
            if from < to && partition.fate(row) == Fate::Aborted {
                push_run(runs, (from, to));
            }
        }
    });
}
