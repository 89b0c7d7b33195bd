//! The Kafka transaction APIs. The epoch of a [`Holder`] is [`ProducerEpoch::from_kafka`] of the client's epoch.

use crate::broker::Broker;
use crate::broker::needs::{topic, transactional_id};
use crate::context::Context;
use crate::fetch::Isolation;
use crate::fetch::offsets::{Position, Query, Request};
use crate::groups::OffsetCommit;
use crate::groups::classic::{self, Identity};
use crate::groups::commit::find;
use crate::produce::KafkaSession;
use crate::routes::RouteError;
use crate::transactions::kafka::{ActiveProducer, Error};
use crate::transactions::lead::JoinTransaction;
use crate::transactions::{Holder, Transaction};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupId, PartitionId, Permission, ProducerEpoch, ProducerId, Reason, Resource, ShardId, TopicId,
    TopicName, TransactionalId,
};
use std::time::Duration;

/// How long a follower delays the description of its producers.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

#[crate::operations]
impl Broker {
    /// Assigns a transactional id to the caller, after aborting its open transaction. With a `claim`, fails unless that
    /// producer still holds the id (KIP-360).
    #[gate(needs = [transactional_id(Permission::Write, id)])]
    pub async fn init_kafka_transactional(
        &self,
        context: &Context,
        id: &TransactionalId,
        timeout_ms: i32,
        claim: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        Ok(self.transactions.init_kafka(id, timeout_ms, claim).await?)
    }

    /// Adds all of the partitions to the producer's transaction, or none.
    #[gate(needs = [transactional_id(Permission::Write, &holder.id)], each = "write on each topic")]
    pub async fn add_kafka_partitions(
        &self,
        context: &Context,
        session: &KafkaSession,
        holder: &Holder,
        partitions: &[(String, i32)],
    ) -> Result<(), Error> {
        if partitions.iter().any(|(name, partition)| self.is_unknown_partition(name, *partition)) {
            self.refresh_topics().await.map_err(Error::other)?;
        }
        let found: Vec<_> = partitions
            .iter()
            .map(|(name, partition)| self.writable_partition(context, name, *partition))
            .collect();
        if found.iter().any(Result::is_err) {
            // A node that has just started may lack an ACL, which must not be a fatal error.
            self.core.permit_list(context).map_err(Error::other)?;
            return Err(Error::Partitions(found.into_iter().map(Result::err).collect()));
        }
        let partitions = found.into_iter().flatten().collect();
        let join = JoinTransaction { holder: holder.clone(), partitions, groups: Vec::new() };
        self.transactions.join_kafka(session.connection, join).await
    }

    /// Adds a group to the producer's transaction.
    #[gate(needs = [transactional_id(Permission::Write, &holder.id)], each = "read on the group")]
    pub async fn add_kafka_group(
        &self,
        context: &Context,
        session: &KafkaSession,
        holder: &Holder,
        group: &GroupId,
    ) -> Result<(), Error> {
        self.permit_transaction_group(context, group)?;
        let join =
            JoinTransaction { holder: holder.clone(), partitions: Vec::new(), groups: vec![group.clone()] };
        self.transactions.join_kafka(session.connection, join).await
    }

    /// Stores offsets that take effect when the transaction commits. Returns a result for each, in request order. Only
    /// the leader of the group's coordinator serves this.
    #[gate(needs = [transactional_id(Permission::Write, &holder.id)],
        each = "read on the group and on each topic")]
    pub async fn commit_kafka_transaction_offsets(
        &self,
        context: &Context,
        session: &KafkaSession,
        holder: &Holder,
        group: &GroupId,
        identity: Identity,
        offsets: Vec<OffsetCommit>,
    ) -> Result<Vec<Result<(), classic::Error>>, Error> {
        self.permit_transaction_group(context, group)?;
        let may_read =
            |offset: &OffsetCommit| self.core.may(context, Permission::Read, &Resource::topic(&offset.topic));
        // As in Kafka, the denial takes precedence over the state of the transaction.
        if !offsets.is_empty() && !offsets.iter().any(may_read) {
            self.core.permit_list(context).map_err(Error::other)?;
            return Err(Error::Group(classic::Error::TopicAuthorizationFailed));
        }
        self.refresh_topics_of(&offsets).await;
        let transaction = self.transactions.verify_group(context, session.connection, holder, group).await?;
        let results = self.groups.commit_kafka(context, group, identity, Some(&transaction), offsets).await;
        results.map_err(|error| match error.describe().reason {
            Reason::InvalidProducerEpoch | Reason::ConcurrentTransactions => Error::other(error),
            _ => Error::Group(error),
        })
    }

    /// Commits or aborts the producer's transaction. Returns before the markers are written.
    #[gate(needs = [transactional_id(Permission::Write, &holder.id)])]
    pub async fn end_kafka_transaction(
        &self,
        context: &Context,
        session: &KafkaSession,
        holder: &Holder,
        commit: bool,
    ) -> Result<(), Error> {
        self.transactions.end_kafka(session.connection, holder, commit).await
    }

    /// Describes a transaction of either API, without the topics that the caller may not describe.
    #[gate(needs = [transactional_id(Permission::Describe, id)])]
    pub async fn describe_kafka_transaction(
        &self,
        context: &Context,
        id: &TransactionalId,
    ) -> Result<Transaction, Error> {
        let mut found = self.transactions.describe_here(id).await?;
        found.partitions.retain(|(name, _)| {
            self.core.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        });
        Ok(found)
    }

    /// Lists the transactional ids that this node coordinates and that the caller may describe.
    #[gate(list)]
    pub async fn list_kafka_transactions(&self, context: &Context) -> Result<Vec<Transaction>, Error> {
        let mut listed = self.transactions.list_led().await?;
        listed.retain(|found| {
            self.core.may(context, Permission::Describe, &Resource::transactional_id(found.id.as_str()))
        });
        Ok(listed)
    }

    /// Lists the producers of a partition, as this node's replica has them.
    #[gate(needs = [topic(Permission::Read, name)])]
    pub async fn describe_kafka_producers(
        &self,
        context: &Context,
        name: &TopicName,
        partition: PartitionId,
    ) -> Result<Vec<ActiveProducer>, Failure> {
        let routes = self.core.routes();
        let located = self.core.locate_soon(&routes, name, partition, None).await;
        let shard = match located {
            Ok(located) => located.shard,
            Err(error @ RouteError::NotLeader { .. }) => {
                let placed = routes.find(name, partition, None).ok();
                let replica = placed.and_then(|(_, placed)| self.core.shard(placed.shard));
                let replica = replica.ok_or_else(|| error.describe())?;
                // A replica that lags or has no leader reports what it has, as in Kafka.
                _ = tokio::time::timeout(CATCH_UP_TIME, self.catch_up(&replica, name, partition)).await;
                replica
            }
            Err(error) => return Err(error.describe()),
        };
        Ok(shard.read(|state| state.partition().map(ActiveProducer::list)).unwrap_or_default())
    }

    /// Waits until a follower has applied the batches that the leader has acknowledged.
    async fn catch_up(&self, replica: &Shard, topic: &TopicName, partition: PartitionId) {
        let queries = vec![Query { topic: topic.clone(), partition, position: Position::Latest }];
        let found =
            self.gateway.list_offsets(&Request { queries, isolation: Isolation::ReadUncommitted }).await;
        if let Some(end) = found.first().and_then(|found| found.offset) {
            _ = replica.watch_progress().wait_for(|progress| progress.high_watermark >= end).await;
        }
    }

    /// A denial of the group has its own error code.
    fn permit_transaction_group(&self, context: &Context, id: &GroupId) -> Result<(), classic::Error> {
        Ok(self.authorize(context, Permission::Read, Resource::group(id.as_str()))?)
    }

    fn writable_partition(
        &self,
        context: &Context,
        name: &str,
        partition: i32,
    ) -> Result<(ShardId, TopicId, PartitionId), Failure> {
        self.authorize(context, Permission::Write, Resource::topic(name))
            .map_err(|denied| denied.describe())?;
        let target = find(&self.core.routes(), name, partition, None)
            .map_err(|failure| Failure::new(Reason::UnknownTopicOrPartition, failure.message))?;
        Ok((target.shard, target.topic, target.partition))
    }
}
