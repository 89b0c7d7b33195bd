//! Finds single jobs wherever they are stored, for requests that name them.

use crate::queue::partition::QueuePartition;
use crate::queue::state::outbox::SettleResult;
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::Job;
use flotilla_machine::queue::{Queue, RETURNED_MAX, Refusal, Settlement, Standing};
use flotilla_types::{LogIndex, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

impl QueuePartition {
    /// The rows of those of the jobs that are parked. The caller holds the delivery lock.
    async fn parked_at(&self, mut offsets: Vec<Offset>) -> Result<BTreeMap<Offset, Job>, Error> {
        self.read_state(|queue| offsets.retain(|offset| may_be_parked(queue, *offset)))?;
        if offsets.is_empty() {
            return Ok(BTreeMap::new());
        }
        self.read_rows(move |rows| {
            let jobs = offsets.into_iter().filter_map(|offset| rows.job(offset).transpose());
            jobs.map(|job| job.map(|job| (job.offset, job))).collect()
        })
        .await
    }

    /// The state of each job.
    #[crate::boxed]
    pub(in crate::queue) async fn standings(&self, offsets: Vec<Offset>) -> Result<Vec<Standing>, Error> {
        let all = |queue: &Queue, parked: &BTreeMap<Offset, Job>| -> Vec<Standing> {
            offsets.iter().map(|offset| queue.standing(*offset, parked.get(offset))).collect()
        };
        let in_memory = self.read_state(|queue| {
            (!offsets.iter().any(|offset| may_be_parked(queue, *offset)))
                .then(|| all(queue, &BTreeMap::new()))
        })?;
        if let Some(standings) = in_memory {
            return Ok(standings);
        }
        let _delivering = self.lock_backlog().await?;
        let parked = self.parked_at(offsets.clone()).await?;
        self.read_state(|queue| all(queue, &parked))
    }

    /// The partition refuses a settlement for a parked job as if the job were settled. It is stale, or dead.
    pub(in crate::queue) async fn correct_refusals<T>(&self, results: &mut [Result<T, Error>]) {
        let refused = results.iter_mut().filter_map(|result| {
            let Err(Error::Rules(refusal)) = &*result else { return None };
            let Refusal::Settled { offset } = **refusal else { return None };
            Some((offset, result))
        });
        let (offsets, refused): (Vec<Offset>, Vec<_>) = refused.unzip();
        if offsets.is_empty() {
            return;
        }
        let standings = self.standings(offsets.clone()).await;
        for (index, (offset, result)) in offsets.into_iter().zip(refused).enumerate() {
            match standings.as_ref().map(|standings| &standings[index]) {
                Ok(Standing::Dead(_)) => *result = Err(Refusal::Dead { offset }.into()),
                Ok(Standing::Waiting(_) | Standing::Held(_)) => {
                    *result = Err(Refusal::Stale { offset }.into());
                }
                Ok(Standing::Settled(_) | Standing::Deleted) => {}
                Err(error) => *result = Err(error.clone()),
            }
        }
    }

    /// Takes the jobs of late acknowledgements from the store, because the partition cannot settle a parked job.
    pub(in crate::queue) async fn take_acknowledged(
        &self,
        mut deliveries: Vec<(Offset, LogIndex)>,
    ) -> Result<(), Error> {
        self.read_state(|queue| deliveries.retain(|(offset, _)| may_be_parked(queue, *offset)))?;
        if deliveries.is_empty() { Ok(()) } else { self.take_expired(deliveries).await }
    }

    #[crate::boxed]
    async fn take_expired(&self, deliveries: Vec<(Offset, LogIndex)>) -> Result<(), Error> {
        let _delivering = self.lock_backlog().await?;
        let mut parked = self.parked_at(deliveries.iter().map(|(offset, _)| *offset).collect()).await?;
        let jobs = self.read_state(|queue| {
            let take = |(offset, since): &(Offset, LogIndex)| {
                let record = queue.standing(*offset, parked.get(offset)).live()?;
                if record.expired == Some(*since) { parked.remove(offset) } else { None }
            };
            deliveries.iter().filter_map(take).collect()
        })?;
        self.take_jobs(jobs).await
    }

    /// Reopens settled jobs for a replay. One that is waiting, as after a seek, becomes due instead.
    #[crate::boxed]
    pub(in crate::queue) async fn reopen(
        self: &Arc<Self>,
        offsets: Vec<Offset>,
    ) -> Result<Vec<SettleResult>, Error> {
        let _delivering = self.lock_backlog().await?;
        let limit = self.lock().limits.replayed;
        if limit < RETURNED_MAX && self.read_state(Queue::returned_count)? >= limit {
            let what = "the replayed jobs in this partition's share of broker.queues.memory_bytes";
            return Ok(offsets.iter().map(|_| Err(Refusal::Full { what, limit }.into())).collect());
        }
        self.take_jobs(self.parked_at(offsets.clone()).await?.into_values().collect()).await?;
        let mut settlements: Vec<_> =
            offsets.iter().map(|offset| Settlement::Reopen { offset: *offset }).collect();
        {
            let (ready_at, table) = (self.now(), self.table());
            self.read_state(|queue| {
                let is_waiting = |offset: &&Offset| {
                    table.lease(**offset).is_none()
                        && matches!(queue.standing(**offset, None), Standing::Waiting(record) if !record.is_replayed)
                };
                let waiting = offsets.iter().filter(is_waiting);
                settlements.extend(waiting.map(|offset| Settlement::Reschedule { offset: *offset, ready_at }));
            })?;
        }
        let mut results = self.settle(settlements).await;
        results.truncate(offsets.len());
        Ok(results)
    }
}

fn may_be_parked(queue: &Queue, offset: Offset) -> bool {
    queue.parking().first().is_some_and(|first| first <= offset) && queue.is_closed(offset)
}
