//! The age of a group's oldest job. It starts when the job is due, so that a delay is not reported as lateness.
//!
//! The oldest job is in the table, first in the index of ages or of timers, or the first open record that the table lacks.
//! No record is read.

use crate::queue::QueueManager;
use crate::queue::partition::{QueuePartition, read_queue};
use crate::queue::types::error::Error;
use crate::queue::types::run::Run;
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Index, Key};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, TimestampMs};
use std::time::Duration;

impl QueueManager {
    /// `in_table` is the earliest due time in the table of the `served` group. `None` if the age is unknown.
    pub(super) async fn oldest_age(
        &self,
        (shard, group): (&Shard, &GroupId),
        served: Option<&QueuePartition>,
        in_table: Option<TimestampMs>,
        aborted: &[Run],
    ) -> Option<Duration> {
        let (first, parked) = match served.filter(|queue| queue.lock().backlog.is_loaded) {
            Some(queue) => {
                let (first, of_dead) = queue.first_unknown().ok()?;
                (first, queue.first_parked_due().await.ok()?.into_iter().chain(of_dead).min())
            }
            // Only the rows have the due times of parked jobs.
            None => {
                let first = |queue: &Queue| queue.parking().first().is_none().then(|| first_unkept(queue));
                (read_queue(shard, group, first)??, None)
            }
        };
        let first = read_queue(shard, group, |queue| {
            let skip =
                |at: Offset, (from, to): &Run| if *from <= at { queue.next_open(at.max(*to)) } else { at };
            aborted.iter().fold(first, skip)
        })?;
        let (now, end) = (self.clock.wall(), shard.progress().high_watermark);
        let by_due = in_table.into_iter().chain(parked).min().map_or(0, |due| now.saturating_sub(due).max(0));
        let by_due = Duration::from_millis(by_due.unsigned_abs());
        if first < end { Some(self.log.age_of(shard, first, end).await?.max(by_due)) } else { Some(by_due) }
    }
}

/// The first open record that has not been parked, and thus was due when it was appended as far as anyone knows.
fn first_unkept(queue: &Queue) -> Offset {
    let mut offset = queue.next_open(Offset(0));
    while queue.residents().contains_key(&offset) {
        offset = queue.next_open(offset.next());
    }
    offset
}

impl QueuePartition {
    /// The first open record whose fields are unknown, and the earliest due time of the dead residents before it.
    fn first_unknown(&self) -> Result<(Offset, Option<TimestampMs>), Error> {
        let table = self.table();
        self.read_state(|state| {
            let (mut offset, mut due) = (state.next_open(Offset(0)), None);
            loop {
                if table.fields(offset).is_none() {
                    let Some(job) = state.residents().get(&offset) else { return (offset, due) };
                    due = due.into_iter().chain([job.fields.due()]).min();
                }
                offset = state.next_open(offset.next());
            }
        })
    }

    /// The earliest due time of a parked job.
    #[crate::boxed]
    async fn first_parked_due(&self) -> Result<Option<TimestampMs>, Error> {
        if !self.has_parked_jobs()? {
            return Ok(None);
        }
        let (floors, before) = {
            let backlog = &self.lock().backlog;
            let floors = [Index::Ages, Index::Timers].map(|index| backlog.floor(index));
            (floors, backlog.in_flight.is_none().then_some(backlog.commands))
        };
        let (age, timer) = self
            .read_rows(move |rows| Ok((rows.keys(floors[0], 1)?.pop(), rows.keys(floors[1], 1)?.pop())))
            .await?;
        let backlog = &mut self.lock().backlog;
        // Otherwise an earlier row may have been written since the read.
        if backlog.in_flight.is_none() && before == Some(backlog.commands) {
            backlog.floors.insert(Index::Ages, age.unwrap_or(Key::end(Index::Ages)));
        }
        Ok(age.into_iter().chain(timer).map(Key::time).min())
    }
}
