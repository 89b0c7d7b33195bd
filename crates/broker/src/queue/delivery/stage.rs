//! Settlements in a transaction, at the leader of their partition: stores them as pending, and updates the lease table
//! when the transaction's marker has resolved them.
//!
//! - A partition validates a settlement and the group's limits on arrival. It then refuses every other settlement of that
//!   delivery, including a lease expiry, so the marker can always be applied.
//! - The transaction is open in the partition without a first offset, so the last stable offset keeps advancing.
//! - A pending record keeps its lease, also with a new leader, so key order and `max_in_flight` need no further state.
//! - An abort is a failed attempt, except for a release: the partition cannot know whether the worker is alive, and a record
//!   that always aborts its transaction must reach the dead letters.
//! - Seeks, trims and deletions override a pending settlement, and the transaction can still commit. A trim waits only for a
//!   replayed record, whose dead letter it would lose.

use super::settle::{Named, RemoteFailure, acknowledged, checked_id};
use crate::forward::{RequestError, Retry, Wire, declare_request};
use crate::groups::Holder;
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::{QueuePartition, outcome_of};
use crate::queue::state::history::requested_outcome;
use crate::queue::state::outbox::BATCH_MAX;
use crate::queue::types::error::Error;
use crate::queue::types::request::Settlement;
use flotilla_machine::Command as Entry;
use flotilla_machine::queue::{Command, Outcome, Refusal, Resolved, Settlement as Decision, Stage, Staged};
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, ShardId};

declare_request! {
    /// The sender has registered the settlements at the coordinator, so the partition will receive a marker. The failure
    /// of an individual settlement is final.
    struct StageSettlements { holder: Holder, group: GroupId, shard: ShardId, settlements: Vec<Settlement> }
    wire: Wire::queue("Stage", "Settled"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, queues: &QueueManager| -> Vec<Option<RemoteFailure>> {
        let results = queues.stage_here(request).await?;
        Ok(results.into_iter().map(|result| Some(RemoteFailure(result.err()?.describe()))).collect())
    }
}

/// One result per settlement, in order: `false` if it was already pending.
type Results = Vec<Result<bool, Error>>;

impl QueueManager {
    async fn stage_here(&self, request: StageSettlements) -> Result<Results, Error> {
        let StageSettlements { holder, group, shard, settlements } = request;
        let mut named = Vec::with_capacity(settlements.len());
        for settlement in settlements {
            named.push((checked_id(&group, &settlement)?, settlement));
        }
        let mut results = Vec::with_capacity(named.len());
        for batch in named.chunks(BATCH_MAX) {
            match self.stage_batch(&holder, &group, shard, batch).await {
                Ok(staged) => results.extend(staged),
                Err(Error::Rules(refusal)) if matches!(*refusal, Refusal::UnknownGroup(_)) => {
                    self.confirmed_place(shard).await?;
                    results.extend(
                        batch.iter().map(|(id, _)| Err(Error::from(Refusal::Stale { offset: id.offset }))),
                    );
                }
                Err(error) => return Err(error),
            }
        }
        Ok(results)
    }

    async fn stage_batch(
        &self,
        holder: &Holder,
        group: &GroupId,
        shard: ShardId,
        batch: &[Named],
    ) -> Result<Results, Error> {
        let queue = self.serve(shard, group).await?;
        let started = self.clock.monotonic();
        queue.take_acknowledged(acknowledged(batch)).await?;
        let prepared: Vec<_> =
            batch.iter().map(|(id, reported)| queue.lock().decide_staged(id, reported)).collect();
        let settlements = prepared.iter().flatten().cloned().collect();
        let mut staged = queue.propose_staged(holder, settlements).await?.into_iter();
        queue.lock().lease_pending(batch.iter().map(|(id, _)| id.offset));
        let mut results = Vec::with_capacity(batch.len());
        for (prepared, (id, settlement)) in prepared.into_iter().zip(batch) {
            let result = match prepared {
                Ok(_) => staged.next().ok_or_else(|| Error::unexpected("a settlement"))?.map_err(Error::from),
                Err(error) => Err(error),
            };
            let trace = (started, queue.table().trace(id.offset));
            queue.trace_settlement((id, settlement.outcome), &result, trace, Some(&holder.id));
            results.push(result);
        }
        queue.correct_refusals(&mut results).await;
        let added = results.iter().filter(|result| matches!(result, Ok(true))).count();
        self.metrics.transaction_settlements("added", added);
        Ok(results)
    }

    pub(in crate::queue) async fn run_resolutions(&self) {
        loop {
            for (shard, resolved) in self.notices.resolutions.take().await {
                if self.led(shard).is_some() {
                    self.count_resolved(&resolved);
                }
                if let Some(queue) = self.local.current(shard, &resolved.group)
                    && queue.created == resolved.created
                {
                    queue.apply_results(&resolved.settlements, &resolved.results);
                    committed_outcomes(&resolved).for_each(|outcome| queue.count(outcome, 1));
                }
            }
        }
    }

    fn count_resolved(&self, resolved: &Resolved) {
        if !resolved.commit {
            return self.metrics.transaction_settlements("aborted", resolved.settlements.len());
        }
        self.metrics.transaction_settlements("committed", resolved.settlements.len());
        committed_outcomes(resolved).for_each(|outcome| self.metrics.queue_settled(outcome));
    }
}

fn committed_outcomes(resolved: &Resolved) -> impl Iterator<Item = &'static str> {
    resolved.settlements.iter().filter_map(|settlement| match settlement {
        Decision::End { how, .. } if resolved.commit => {
            requested_outcome(how).map(crate::queue::Outcome::name)
        }
        _ => None,
    })
}

impl QueuePartition {
    /// Also proposes an empty list, which confirms the leadership for the refusals that were decided in memory.
    async fn propose_staged(
        &self,
        holder: &Holder,
        settlements: Vec<Staged>,
    ) -> Result<Vec<Result<bool, Refusal>>, Error> {
        let Holder { id, producer, epoch } = holder.clone();
        let (group, created, now) = (self.group.clone(), self.created, self.now());
        let command =
            Command::Stage(Box::new(Stage { id, producer, epoch, group, created, settlements, now }));
        let proposal = self.core.propose_as("stage settlements", &self.shard, Entry::Queue(command));
        match outcome_of(&self.core, proposal).await? {
            Outcome::Staged(results) => Ok(results),
            _ => Err(Error::unexpected("a settlement")),
        }
    }
}
