//! Transactions of Kafka producers.
//!
//! Their requests do not identify a transaction. The coordinator's leader looks up the stored epoch of the current one,
//! checks that the request is not from an abandoned connection, and continues as for a gRPC producer with that epoch.
//!
//! The lookup uses the read lease, and takes a read barrier only without one. The state machine still validates the command
//! that follows. It cannot assign the epoch itself, because readers identify aborted batches by the checksummed header in the
//! log.
//!
//! The newest connection of each producer (see `connections`) is not replicated, because connections to different nodes have
//! no order. A new leader rejects connections from before its term, except for an epoch's first transaction and its first
//! offsets in a group. The cost is up to one reconnect per connection and leader change.
//!
//! - An abort before the first transaction succeeds, because a client cannot know whether a failed request opened one. After
//!   a commit, it gets `INVALID_PRODUCER_ID_MAPPING`, because a success could mean that the committed transaction was
//!   aborted. librdkafka then requests a new epoch, which also fences the failed request.
//! - An offset commit without a member is accepted even if the group has members, because several clients send none. A
//!   negative offset is rejected, because a deletion cannot be pending.
//!
//! Kafka has the remaining limits too, with transaction version 1:
//!
//! - If a client aborts with an unacknowledged request and keeps its epoch, that request can arrive in its next transaction.
//! - A delayed request is applied if the node has seen no newer connection of that producer for the same coordinator.
//! - A delayed `InitProducerId` without a producer id fences the current producer.

mod connections;
mod error;
mod producers;

pub use error::Error;
pub use producers::ActiveProducer;

pub(crate) use connections::{Connection, Connections};

use super::lead::{JoinTransaction, check_timeout, look};
use super::routing::Coordinator;
use super::{Holder, TransactionCoordinator};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::groups::classic;
use flotilla_machine::transactions::{Answer, Command, Init, Refusal, State, Transactions};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::limits::TRANSACTION_TIMEOUT_MIN_MS;
use flotilla_types::{GroupId, ProducerEpoch, ProducerId, Reason, ShardId, Term, TransactionalId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Participant {
    Partition(ShardId),
    Group(GroupId),
}

declare_request! {
    /// Returns the stored epoch of a Kafka producer's open transaction, if the producer has added the participant.
    struct VerifyParticipant { holder: Holder, participant: Participant }
    wire: Wire::transaction("Verify", "Verified"),
    leader: Coordinator = |request| Coordinator::of(&request.holder.id),
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator| -> ProducerEpoch {
        transactions.verify_here(&request.holder, &request.participant).await
    }
}

impl TransactionCoordinator {
    pub(crate) async fn init_kafka(
        &self,
        id: &TransactionalId,
        timeout_ms: i32,
        claim: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), super::Error> {
        if timeout_ms <= 0 {
            return Err(super::Error::invalid(
                "transaction_timeout",
                &timeout_ms.to_string(),
                "expected at least 1 ms",
            ));
        }
        // Kafka has no minimum, and its admin client fences producers with a timeout of 1 ms.
        let rounded_ms = timeout_ms.unsigned_abs().max(TRANSACTION_TIMEOUT_MIN_MS);
        let timeout_ms = check_timeout(Some(Duration::from_millis(u64::from(rounded_ms))), &self.config)?;
        let attempt = |shard: Arc<Shard>| async move {
            self.admit_id(&shard, id, claim.is_some()).await?;
            let needs_id =
                look(&shard, |all| all.get(id).is_none_or(|found| found.has_exhausted_kafka_epochs()))?;
            let fresh = if needs_id { Some(self.admin.next_producer_id().await?) } else { None };
            let init = Init { id: id.clone(), timeout_ms, claim, request: 0, fresh, now: self.clock.wall() };
            match self.rule(id, &shard, Command::InitKafka(Box::new(init))).await? {
                Answer::Producer { producer, epoch } => Ok((producer, epoch)),
                _ => Err(super::Error::unexpected("initializing a producer")),
            }
        };
        self.counted_transaction(self.after_previous(id, self.config.forward_timeout, attempt).await)
    }

    pub(crate) async fn join_kafka(
        &self,
        connection: Connection,
        join: JoinTransaction,
    ) -> Result<(), Error> {
        let attempt = |shard| self.join_kafka_once(shard, connection, &join);
        let joined = self.after_previous(&join.holder.id, self.config.forward_timeout, attempt).await;
        if self.counted_transaction(joined)? { Ok(()) } else { Err(Error::StaleConnection) }
    }

    /// Returns false if the connection is stale.
    async fn join_kafka_once(
        &self,
        shard: Arc<Shard>,
        connection: Connection,
        join: &JoinTransaction,
    ) -> Result<bool, super::Error> {
        let holder = &join.holder;
        self.confirm_lease(&holder.id, &shard).await?;
        let epoch = resolve(&shard, |all| all.kafka_transaction(sender(holder)).map(|found| found.epoch()))?;
        if !self.local.connections.admit(leadership(&shard), holder, None, connection, epoch == holder.epoch)
        {
            return Ok(false);
        }
        let join = JoinTransaction { holder: Holder { epoch, ..holder.clone() }, ..join.clone() };
        self.join_once(shard, &join).await.map(|()| true).map_err(retry_if_overtaken)
    }

    pub(crate) async fn end_kafka(
        &self,
        connection: Connection,
        holder: &Holder,
        commit: bool,
    ) -> Result<(), Error> {
        let started = self.clock.monotonic();
        let shard = self.transaction_coordinator(&holder.id)?;
        self.confirm_lease(&holder.id, &shard).await?;
        let open = resolve(&shard, |all| all.kafka_epoch_to_end(sender(holder), commit));
        let open = self.counted_transaction(open).map_err(|error| match error.describe().reason {
            Reason::InvalidTxnState if !commit => Error::NothingToAbort,
            _ => Error::from(error),
        })?;
        // After the lookup: the request that opened this transaction has registered its connection by now.
        let is_first = open == Some(holder.epoch);
        let is_current = self.local.connections.admit(leadership(&shard), holder, None, connection, is_first);
        let Some(epoch) = open else { return Ok(()) };
        if !is_current {
            return Err(Error::StaleConnection);
        }
        let ended = match self.end_here(Holder { epoch, ..holder.clone() }, commit).await {
            Err(error) if commit || error.describe().reason != Reason::TransactionTimedOut => {
                Err(retry_if_overtaken(error))
            }
            _ => Ok(()),
        };
        self.metrics.transaction_end_seconds.note(self.clock.monotonic().since(started), None);
        Ok(self.counted_transaction(ended)?)
    }

    /// On the leader of a group's coordinator, returns the transaction that the producer's offsets belong to.
    pub(crate) async fn verify_group(
        &self,
        context: &Context,
        connection: Connection,
        holder: &Holder,
        group: &GroupId,
    ) -> Result<Holder, Error> {
        let shard = self.groups.coordinator(group).map_err(classic::Error::from)?;
        let verified = self.verify(context, holder, Participant::Group(group.clone())).await?;
        // A retry that another leader has accepted, even in this transaction, has left its epoch in the group.
        let latest = shard.read(|state| state.coordinator()?.groups().producer_epoch(group, holder.producer));
        let is_first = latest.is_none_or(|epoch| epoch < holder.epoch);
        let is_current =
            self.local.connections.admit(leadership(&shard), holder, Some(group), connection, is_first);
        if is_current { Ok(verified) } else { Err(Error::StaleConnection) }
    }

    /// Returns the holder with the stored epoch of its open transaction.
    pub(super) async fn verify(
        &self,
        context: &Context,
        holder: &Holder,
        participant: Participant,
    ) -> Result<Holder, super::Error> {
        let request = VerifyParticipant { holder: holder.clone(), participant };
        let epoch = self.counted_transaction(self.call_for(context, request).await)?;
        Ok(Holder { epoch, ..holder.clone() })
    }

    async fn verify_here(
        &self,
        holder: &Holder,
        participant: &Participant,
    ) -> Result<ProducerEpoch, super::Error> {
        let shard = self.transaction_coordinator(&holder.id)?;
        self.confirm_lease(&holder.id, &shard).await?;
        resolve(&shard, |all| {
            let found = all.kafka_transaction(sender(holder))?;
            let (what, is_added) = match participant {
                Participant::Partition(shard) => ("partition", found.partitions().contains_key(shard)),
                Participant::Group(group) => ("group", found.groups().contains(group)),
            };
            if is_added && found.state() == State::Ongoing {
                Ok(found.epoch())
            } else {
                Err(Refusal::NotAdded { id: holder.id.clone(), what })
            }
        })
    }
}

fn leadership(shard: &Shard) -> (ShardId, Term) {
    (shard.id(), shard.leadership().term)
}

fn sender(holder: &Holder) -> (&TransactionalId, ProducerId, ProducerEpoch) {
    (&holder.id, holder.producer, holder.epoch)
}

fn resolve<T>(
    shard: &Shard,
    query: impl FnOnce(&Transactions) -> Result<T, Refusal>,
) -> Result<T, super::Error> {
    look(shard, query)?.map_err(|refusal| super::Error::Rules(Box::new(refusal)))
}

/// The transaction may end between the lookup of its epoch and the command. That does not fence the producer.
fn retry_if_overtaken(error: super::Error) -> super::Error {
    if let super::Error::Rules(refusal) = &error
        && let Refusal::WrongEpoch { id, .. } = &**refusal
    {
        return super::Error::Loading {
            id: id.clone(),
            why: "a concurrent request ended the transaction".to_owned(),
        };
    }
    error
}
