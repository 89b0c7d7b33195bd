//! The coordinator's part in adding queue settlements to a transaction. `queue/delivery/transactional` sends these requests.

use super::routing::Coordinator;
use super::{Error, Holder, TransactionCoordinator};
use crate::forward::{Retry, Wire, declare_request};
use flotilla_machine::transactions::{Command, Participant, Registration};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, PartitionId, ShardId, TopicId};
use std::sync::Arc;

declare_request! {
    /// Adds partitions to a transaction, and blocks its commit until `digest` is confirmed.
    struct RegisterSettlements {
        holder: Holder,
        digest: u128,
        group: GroupId,
        count: u32,
        partitions: Vec<(ShardId, TopicId, PartitionId)>,
    }
    wire: Wire::transaction("RegisterSettlements", "Joined"),
    leader: Coordinator = |request| Coordinator::of(&request.holder.id),
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator, time_left| -> () {
        let register = |shard| transactions.register_once(shard, &request);
        transactions.after_previous(&request.holder.id, time_left, register).await
    }
}

declare_request! {
    /// Reports that the partitions have accepted all settlements of a registered request.
    struct ConfirmSettlements { holder: Holder, digest: u128 }
    wire: Wire::transaction("ConfirmSettlements", "Confirmed"),
    leader: Coordinator = |request| Coordinator::of(&request.holder.id),
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator| -> () {
        let ConfirmSettlements { holder: Holder { id, producer, epoch }, digest } = request;
        let shard = transactions.transaction_coordinator(&id)?;
        let now = transactions.clock.wall();
        let command = Command::ConfirmSettlements { id: id.clone(), producer, epoch, digest, now };
        transactions.rule(&id, &shard, command).await.map(|_| ())
    }
}

impl TransactionCoordinator {
    async fn register_once(&self, shard: Arc<Shard>, request: &RegisterSettlements) -> Result<(), Error> {
        let RegisterSettlements { holder, digest, group, count, partitions } = request.clone();
        let Holder { id, producer, epoch } = holder;
        let participant = |(shard, topic, partition)| Participant { shard, topic, partition };
        let (partitions, now) = (partitions.into_iter().map(participant).collect(), self.clock.wall());
        let registration = Registration { id, producer, epoch, digest, group, count, partitions, now };
        let command = Command::RegisterSettlements(Box::new(registration));
        self.rule(&request.holder.id, &shard, command).await.map(|_| ())
    }
}
