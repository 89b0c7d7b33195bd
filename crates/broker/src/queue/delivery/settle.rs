//! Settlements: sends them to the leaders of their partitions, which propose them.

use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::QueuePartition;
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::names::check_group;
use crate::queue::types::request::{Outcome, Settlement};
use crate::telemetry::metrics;
use flotilla_machine::queue::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::trace::TraceContext;
use flotilla_types::{
    Failure, GroupId, LogIndex, Monotonic, Offset, Permission, Resource, ShardId, TransactionalId,
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of settlements in one request.
pub const SETTLEMENTS_MAX: usize = 10_000;

/// A settlement, and the hand-out that it is for.
pub(in crate::queue) type Named = (DeliveryId, Settlement);

declare_request! {
    struct Settle { group: GroupId, shard: ShardId, settlements: Vec<Settlement> }
    wire: Wire::queue("Settle", "Settled"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Vec<Option<RemoteFailure>> {
        let with_id = |settlement: Settlement| Some((DeliveryId::decode(&settlement.id)?, settlement));
        let named: Vec<_> = request.settlements.into_iter().filter_map(with_id).collect();
        let results = queues.settle_here(request.shard, &request.group, &named).await?;
        Ok(results.into_iter().map(|result| Some(RemoteFailure(result.err()?.describe()))).collect())
    }
}

/// The failure of one settlement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RemoteFailure(#[serde(with = "crate::forward::failure")] pub Failure);

impl QueueManager {
    /// Settles records through any node. Returns the failure of each settlement, in order. `caller` is `None` if the node
    /// settles on its own behalf, or has already checked the caller's permission for the topics.
    pub async fn settle(
        &self,
        caller: Option<&Context>,
        group: &GroupId,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Option<Failure>>, Error> {
        check_group(group)?;
        check_settlement_count(settlements.len())?;
        let mut answers: Vec<Option<Failure>> = vec![None; settlements.len()];
        let (by_shard, invalid) = group_by_shard(group, settlements);
        for (position, error) in invalid {
            answers[position] = Some(error.describe());
        }
        let calls = by_shard.into_iter().map(|(shard, (numbers, settlements))| async move {
            if let Some(Err(denied)) = caller.map(|caller| self.permit_settling(caller, shard)) {
                return (numbers, Err(denied));
            }
            (numbers, self.call(Settle { group: group.clone(), shard, settlements }).await)
        });
        for (numbers, answer) in join_all(calls).await {
            let failures =
                answer.unwrap_or_else(|error| vec![Some(RemoteFailure(error.describe())); numbers.len()]);
            for (number, failure) in numbers.into_iter().zip(failures) {
                answers[number] = failure.map(|failure| failure.0);
            }
        }
        for failure in answers.iter().flatten() {
            metrics::count(&self.metrics.group_errors, failure.reason);
        }
        Ok(answers)
    }

    /// A delivery ID names no topic, so the gate cannot check it. A shard without a topic has no job to settle.
    fn permit_settling(&self, context: &Context, shard: ShardId) -> Result<(), Error> {
        let routes = self.routes();
        let topic = routes.of_shard(shard).map(|(topic, ..)| Resource::topic(topic.name.as_str()));
        Ok(self.permit(context, topic.map(|topic| (Permission::Read, topic)))?)
    }

    /// Settles records of one partition that this node leads. One answer per settlement, in order; an error if it does
    /// not lead it.
    pub(super) async fn settle_here(
        &self,
        shard: ShardId,
        group: &GroupId,
        settlements: &[Named],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let queue = match self.serve(shard, group).await {
            Ok(queue) => queue,
            // Without the group there is no hand-out of it.
            Err(Error::Rules(refusal)) if matches!(*refusal, Refusal::UnknownGroup(_)) => {
                self.confirmed_place(shard).await?;
                let stale = |(id, _): &Named| Err(Refusal::Stale { offset: id.offset }.into());
                return Ok(settlements.iter().map(stale).collect());
            }
            Err(error) => return Err(error),
        };
        let begun = self.clock.monotonic();
        queue.take_acknowledged(acknowledged(settlements)).await?;
        let (prepared, traces): (Vec<_>, Vec<_>) = {
            let mut state = queue.lock();
            let decided: Vec<_> = settlements.iter().map(|(id, said)| state.decide(id, said)).collect();
            let unprocessed = decided.iter().zip(settlements).filter(|(_, (_, said))| said.is_unprocessed());
            state.refund_permits(unprocessed.filter_map(|(decided, _)| decided.as_ref().ok()));
            (decided, settlements.iter().map(|(id, _)| state.table.trace(id.offset)).collect())
        };
        let decisions = prepared.iter().flatten().cloned().collect();
        let mut decided = queue.settle(decisions).await.into_iter();
        let is_repeatable = settlements.iter().all(|(_, said)| said.outcome == Outcome::Extend);
        let has_moved = |result: &Result<_, Error>| {
            result.as_ref().is_err_and(|error| {
                *error == Error::Moved
                    || (is_repeatable && (!queue.can_serve() || error.describe().outcome_unknown))
            })
        };
        if decided.len() > 0 && decided.as_slice().iter().all(has_moved) {
            return Err(Error::Moved);
        }
        // Refusals that precede a proposal are decided in memory.
        let is_all_replicated = prepared.iter().all(Result::is_ok);
        let confirmed = if is_all_replicated { Ok(()) } else { queue.confirm_led().await };
        if decided.len() == 0 {
            // Nothing was written, so the caller can retry all of it at the new leader.
            confirmed.clone()?;
        }
        let mut counts = BTreeMap::new();
        let mut answers = Vec::with_capacity(settlements.len());
        for ((prepared, (id, said)), trace) in prepared.into_iter().zip(settlements).zip(traces) {
            answers.push(match prepared {
                Err(error) => confirmed.clone().and(Err(error)),
                Ok(_) => {
                    let no_answer = || Err(Error::outcome_unknown("no response was received"));
                    let settled = decided.next().unwrap_or_else(no_answer);
                    if said.outcome != Outcome::Extend {
                        if settled.is_ok() {
                            self.metrics.queue_settled(said.outcome.name());
                            *counts.entry(said.outcome.name()).or_default() += 1;
                        }
                        queue.trace_settlement((id, said.outcome), &settled, (begun, trace), None);
                    }
                    settled.map(|_| ())
                }
            });
        }
        queue.correct_refusals(&mut answers).await;
        for (answer, (id, said)) in answers.iter_mut().zip(settlements) {
            // The id may be of a deleted group of the same name, or from before a forced recovery.
            if let Err(error) = answer
                && id.incarnation == queue.incarnation()
            {
                *answer = queue.lock().review_refusal(id, said.outcome, error.clone());
            }
        }
        for (outcome, count) in counts {
            queue.count(outcome, count);
        }
        Ok(answers)
    }
}

impl Outcome {
    /// For metrics and spans.
    pub(in crate::queue) const fn name(self) -> &'static str {
        match self {
            Self::Acknowledge => "ack",
            Self::Release => "release",
            Self::Retry => "retry",
            Self::Reject => "reject",
            Self::Extend => "extend",
        }
    }
}

impl QueuePartition {
    /// Records the span of a settlement, if the record is sampled.
    pub(super) fn trace_settlement<T>(
        &self,
        (id, outcome): (&DeliveryId, Outcome),
        settled: &Result<T, Error>,
        (begun, trace): (Monotonic, Option<TraceContext>),
        transaction: Option<&TransactionalId>,
    ) {
        let start = |_| self.span("ack", (trace, id.offset), (begun, self.core.clock.monotonic()));
        let Some(span) = trace.and_then(start) else { return };
        let span = span
            .with("messaging.flotilla.outcome", outcome.name())
            .with_some("messaging.flotilla.transactional_id", transaction.map(ToString::to_string));
        self.core.tracer.record(match settled {
            Ok(_) => span,
            Err(error) => span.failed(error.describe().reason.name(), error.to_string()),
        });
    }
}

pub(super) fn acknowledged(settlements: &[Named]) -> Vec<(Offset, LogIndex)> {
    let acknowledged =
        settlements.iter().filter(|(_, settlement)| settlement.outcome == Outcome::Acknowledge);
    acknowledged.map(|(id, _)| (id.offset, id.since)).collect()
}

/// Decodes a settlement's delivery id, which must belong to `group`.
pub(super) fn checked_id(group: &GroupId, settlement: &Settlement) -> Result<DeliveryId, Error> {
    match DeliveryId::decode(&settlement.id) {
        None => Err(Error::invalid("delivery_id", "malformed", "an id that was delivered with a record")),
        Some(id) if id.group != DeliveryId::of_group(group) => {
            let expected = "an id that was delivered with a record of this group";
            Err(Error::invalid("delivery_id", "from another group", expected))
        }
        Some(id) => Ok(id),
    }
}

/// Rejects a request with more than [`SETTLEMENTS_MAX`] settlements.
pub fn check_settlement_count(count: usize) -> Result<(), Error> {
    if count > SETTLEMENTS_MAX {
        return Err(Error::invalid("settlements", count, format!("at most {SETTLEMENTS_MAX}")));
    }
    Ok(())
}

/// The settlements of each partition, and their positions in the request.
pub(super) type ByShard = BTreeMap<ShardId, (Vec<usize>, Vec<Settlement>)>;

/// Groups settlements by partition. Also returns the position and the error of each invalid delivery id.
pub(super) fn group_by_shard(
    group: &GroupId,
    settlements: Vec<Settlement>,
) -> (ByShard, Vec<(usize, Error)>) {
    let (mut by_shard, mut invalid) = (ByShard::new(), Vec::new());
    for (position, settlement) in settlements.into_iter().enumerate() {
        match checked_id(group, &settlement) {
            Ok(id) => {
                let (positions, of_shard) = by_shard.entry(id.shard).or_default();
                positions.push(position);
                of_shard.push(settlement);
            }
            Err(error) => invalid.push((position, error)),
        }
    }
    (by_shard, invalid)
}
