//! Adds settlements to a transaction, on any node.
//!
//! 1. Register the request at the coordinator. The partitions join the transaction, and it cannot commit.
//! 2. Stage the settlements in their partitions.
//! 3. If all were accepted, confirm the request at the coordinator. The transaction can commit again.
//!
//! Each step is idempotent, so a client can retry the request on any node.
//!
//! Without step 1, a worker that ignores a lost lease would commit a duplicate output. Reporting only refusals to the
//! coordinator would save one of the three log entries, but the report could be lost. The coordinator cannot block a commit
//! for a request that never reached it, so a client must not commit after a failed call.

use super::settle::{ByShard, RemoteFailure, check_settlement_count, group_by_shard};
use super::stage::StageSettlements;
use crate::context::Context;
use crate::forward::{Component, RequestError};
use crate::groups::Holder;
use crate::queue::QueueManager;
use crate::queue::state::decisions::delay_ms;
use crate::queue::types::error::Error;
use crate::queue::types::names::check_group;
use crate::queue::types::request::{Outcome, Settlement};
use crate::telemetry::metrics;
use crate::transactions::settlements::{ConfirmSettlements, RegisterSettlements};
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, GroupId, PartitionId, Permission, Reason, Resource, ShardId, TopicId};
use futures::future::join_all;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::Xxh3;

/// Stands for the id of a deleted topic. Its partition still joins, so that the refusal blocks the commit.
const DELETED_TOPIC: TopicId = TopicId(u64::MAX);

impl QueueManager {
    pub async fn add_settlements(
        &self,
        context: &Context,
        holder: &Holder,
        group: &GroupId,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Option<Failure>>, Error> {
        let result = self.try_add_settlements(context, holder, group, settlements).await;
        match &result {
            Ok(failures) => {
                self.metrics.transaction_settlements("refused", failures.iter().flatten().count());
            }
            Err(error) => metrics::count(&self.metrics.transaction_errors, error.describe().reason),
        }
        result
    }

    async fn try_add_settlements(
        &self,
        context: &Context,
        holder: &Holder,
        group: &GroupId,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Option<Failure>>, Error> {
        check_group(group)?;
        check_settlement_count(settlements.len())?;
        let (count, digest) = (settlements.len() as u32, digest(&settlements));
        let by_shard = split(group, settlements)?;
        let partitions = self.authorized_partitions(context, &by_shard)?;
        if count == 0 {
            return Ok(Vec::new());
        }
        let register =
            RegisterSettlements { holder: holder.clone(), digest, group: group.clone(), count, partitions };
        self.transactions.call_for(context, register.clone()).await?;
        let failures = match self.stage_all(context, &register, by_shard).await {
            Ok(failures) => failures,
            Err(error) if error.describe().reason == Reason::InvalidProducerEpoch => {
                // The transaction has ended since the registration, and only the coordinator knows why.
                self.transactions.call_for(context, register).await?;
                return Err(error);
            }
            // Other partitions may have accepted their settlements.
            Err(error) if error.is_redirect() => return Err(error.with_outcome_unknown()),
            Err(error) => return Err(error),
        };
        if failures.iter().all(Option::is_none) {
            let confirm = ConfirmSettlements { holder: holder.clone(), digest };
            self.transactions
                .call_for(context, confirm)
                .await
                .map_err(|error| if error.is_redirect() { error.with_outcome_unknown() } else { error })?;
        }
        Ok(failures)
    }

    /// Looks up the partitions, and checks that the caller may read their topics.
    fn authorized_partitions(
        &self,
        context: &Context,
        by_shard: &ByShard,
    ) -> Result<Vec<(ShardId, TopicId, PartitionId)>, Error> {
        let routes = self.serving_routes()?;
        let mut partitions = Vec::with_capacity(by_shard.len());
        for &shard in by_shard.keys() {
            if let Some((topic, partition, _)) = routes.of_shard(shard) {
                self.permit(context, [(Permission::Read, Resource::topic(topic.name.as_str()))])?;
                partitions.push((shard, topic.id, partition));
            } else if shard < routes.next_shard {
                partitions.push((shard, DELETED_TOPIC, PartitionId(0)));
            } else {
                return Err(Error::Unavailable(format!(
                    "shard {shard} holds no partition known to this node"
                )));
            }
        }
        Ok(partitions)
    }

    /// Returns the final result of each settlement, or an error if a partition has none.
    async fn stage_all(
        &self,
        context: &Context,
        registered: &RegisterSettlements,
        by_shard: ByShard,
    ) -> Result<Vec<Option<Failure>>, Error> {
        let (mut positions, mut calls) = (Vec::new(), Vec::new());
        for (shard, (of_shard, settlements)) in by_shard {
            let (holder, group) = (registered.holder.clone(), registered.group.clone());
            positions.push(of_shard);
            calls.push(self.call_for(context, StageSettlements { holder, group, shard, settlements }));
        }
        let responses = join_all(calls).await;
        let mut failures = vec![None; registered.count as usize];
        for (positions, response) in positions.into_iter().zip(responses) {
            let results = match response {
                Ok(results) if results.len() == positions.len() => results,
                Ok(_) => return Err(Error::unexpected("a settlement")),
                Err(error) if error.describe().reason == Reason::UnknownTopicOrPartition => {
                    vec![Some(RemoteFailure(error.describe())); positions.len()]
                }
                Err(error) => return Err(error),
            };
            for (position, result) in positions.into_iter().zip(results) {
                failures[position] = result.map(|failure| failure.0.action(Action::AbortTransaction));
            }
        }
        Ok(failures)
    }
}

/// Validates the settlements and groups them by partition.
fn split(group: &GroupId, mut settlements: Vec<Settlement>) -> Result<ByShard, Error> {
    for settlement in &mut settlements {
        match settlement.outcome {
            Outcome::Extend => {
                let expected =
                    "ACK, RELEASE, RETRY or REJECT in a transaction; extend leases with Queue.Settle";
                return Err(Error::invalid("settlement.outcome", "EXTEND", expected));
            }
            Outcome::Release | Outcome::Retry => _ = delay_ms(settlement.delay)?,
            Outcome::Acknowledge | Outcome::Reject => {}
        }
        settlement.reason = settlement.short_reason();
    }
    let (by_shard, invalid) = group_by_shard(group, settlements);
    invalid.into_iter().next().map_or(Ok(by_shard), |(_, error)| Err(error))
}

/// Identifies a request by its deliveries and outcomes, in any order. All releases must compute the same value.
fn digest(settlements: &[Settlement]) -> u128 {
    let sorted: BTreeSet<_> = settlements.iter().map(|one| (&one.id[..], one.outcome.name())).collect();
    let mut hash = Xxh3::new();
    for (id, outcome) in sorted {
        hash.update(id);
        hash.update(outcome.as_bytes());
    }
    hash.digest128()
}
