//! The Kafka group APIs. Only the leader of a group's coordinator serves them.

use crate::broker::Broker;
use crate::broker::needs::group;
use crate::context::Context;
use crate::groups::OffsetCommit;
use crate::groups::classic::{
    Description, Error, FetchedOffset, Identity, Join, Joined, Listed, SyncGroup, Synced,
};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, InstanceId, Permission, Reason, Resource};
use std::collections::BTreeSet;

#[crate::operations]
impl Broker {
    /// Joins a group, and waits for its next generation. The rebalance timeout bounds the wait.
    /// `reservation` accounts for the memory of the request, and is dropped before the wait for other members.
    #[gate(needs = [group(Permission::Read, &join.group)], recheck = response)]
    pub async fn join_classic_group(
        &self,
        context: &Context,
        join: Join,
        reservation: impl Send,
    ) -> Result<Joined, Error> {
        self.groups.join_classic(context, join, reservation).await
    }

    /// Waits for the member's assignment. The request of the group's leader contains all assignments.
    /// `reservation` accounts for the memory of the request, and is dropped before the wait for other members.
    #[gate(needs = [group(Permission::Read, &sync.group)], recheck = response)]
    pub async fn sync_classic_group(
        &self,
        context: &Context,
        sync: SyncGroup,
        reservation: impl Send,
    ) -> Result<Synced, Error> {
        self.groups.sync_classic(context, sync, reservation).await
    }

    /// Renews a member's session, also if it fails because the group is rebalancing.
    #[gate(needs = [group(Permission::Read, id)])]
    pub async fn classic_heartbeat(
        &self,
        context: &Context,
        id: &GroupId,
        identity: &Identity,
    ) -> Result<(), Error> {
        self.groups.classic_heartbeat(id, identity).await
    }

    /// Removes members by member id, by instance id, or by both. Returns a result for each, in request order.
    #[gate(needs = [group(Permission::Read, id)])]
    pub async fn leave_classic_group(
        &self,
        context: &Context,
        id: &GroupId,
        members: Vec<(String, Option<InstanceId>)>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        self.groups.remove_members(id, members).await
    }

    /// Commits offsets, and returns a result for each, in request order. Offset -2 stores the partition's start offset,
    /// and any other negative offset deletes the stored one.
    #[gate(needs = [group(Permission::Read, id)], each = "read on each topic")]
    pub async fn commit_kafka_offsets(
        &self,
        context: &Context,
        id: &GroupId,
        identity: Identity,
        offsets: Vec<OffsetCommit>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        self.refresh_topics_of(&offsets).await;
        self.groups.commit_kafka(context, id, identity, None, offsets).await
    }

    /// Reads committed offsets in request order, or all that the caller may describe if `partitions` is `None`.
    #[gate(needs = [group(Permission::Describe, id)], each = "describe on each topic")]
    pub async fn fetch_kafka_offsets(
        &self,
        context: &Context,
        id: &GroupId,
        partitions: Option<Vec<(String, i32)>>,
        require_stable: bool,
    ) -> Result<Vec<FetchedOffset>, Error> {
        if partitions.iter().flatten().any(|(topic, partition)| self.is_unknown_partition(topic, *partition))
        {
            // Stale metadata would hide a committed offset, and the consumer would reset its position.
            self.refresh_topics().await?;
        }
        self.groups.fetch_kafka(context, id, partitions, require_stable).await
    }

    /// Deletes offsets of topics that no member subscribes to. Returns a result for each, in request order.
    #[gate(needs = [group(Permission::Delete, id)], each = "read on each topic",
        audit = "delete_offsets",
        new = partitions.iter().map(|(topic, partition)| (format!("{topic}/{partition}"), "none")).collect())]
    pub async fn delete_kafka_offsets(
        &self,
        context: &Context,
        id: &GroupId,
        partitions: Vec<(String, i32)>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let routes = self.core.routes();
        let topics: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        let mut named = vec![group(Permission::Delete, id)];
        named.extend(
            topics
                .into_iter()
                .filter(|topic| routes.topics.contains_key(*topic))
                .map(|topic| (Permission::Read, Resource::topic(topic))),
        );
        audit.set_resources(&named);
        let results = self.groups.delete_kafka_offsets(context, id, &partitions).await?;
        if let Some(Err(error)) = results.first().filter(|_| results.iter().all(Result::is_err)) {
            audit.fail(error);
            return Ok(results);
        }
        let deleted = partitions.iter().zip(&results).filter(|(_, result)| result.is_ok());
        audit.set_new(
            deleted.map(|((topic, partition), _)| (format!("{topic}/{partition}"), "none")).collect(),
        );
        // Each denied topic gets its own line.
        for &(permission, resource) in &named[1..] {
            self.authorize_change(context, "delete_offsets", permission, resource).ok();
        }
        Ok(results)
    }

    /// Deletes an empty consumer group and its offsets, or a share group without workers.
    #[gate(needs = [group(Permission::Delete, id)], audit = "delete_group")]
    pub async fn delete_kafka_group(&self, context: &Context, id: &GroupId) -> Result<(), Error> {
        match self.groups.delete_kafka_group(context, id).await {
            Err(Error::GroupIdNotFound) => self.delete_share_group(context, id).await,
            result => result,
        }
    }

    /// Describes a consumer group of either protocol. Returns `None` if it does not exist.
    #[gate(needs = [group(Permission::Describe, id)])]
    pub async fn describe_kafka_group(
        &self,
        context: &Context,
        id: &GroupId,
    ) -> Result<Option<Description>, Error> {
        self.groups.describe_kafka(id).await
    }

    /// Lists the consumer groups that this node coordinates and that the caller may list.
    #[gate(list)]
    pub async fn list_kafka_groups(&self, context: &Context) -> Result<Vec<Listed>, Error> {
        let mut listed = self.groups.list_kafka().await?;
        listed.retain(|group| self.core.may_list(context, &Resource::group(group.id.as_str())));
        Ok(listed)
    }

    async fn delete_share_group(&self, context: &Context, id: &GroupId) -> Result<(), Error> {
        if !self.is_queue_group(id).await {
            return Err(Error::GroupIdNotFound);
        }
        let deleted = async {
            self.check_share_group_empty(context, id).await?;
            self.queues.delete_queue_group(context, id, false).await
        };
        deleted.await.map_err(|error| match error.describe() {
            failure if failure.reason == Reason::NonEmptyGroup => Error::NonEmptyGroup,
            failure if failure.reason == Reason::NotFound => Error::GroupIdNotFound,
            failure => Error::Other(failure),
        })
    }

    pub(super) fn is_unknown_partition(&self, topic: &str, partition: i32) -> bool {
        self.core.routes().topics.get(topic).is_none_or(|route| partition >= route.partitions.len() as i32)
    }

    /// Without the controller, only the unknown partitions fail.
    pub(super) async fn refresh_topics_of(&self, offsets: &[OffsetCommit]) {
        if offsets.iter().any(|offset| self.is_unknown_partition(&offset.topic, offset.partition)) {
            self.refresh_topics().await.ok();
        }
    }

    pub(super) async fn refresh_topics(&self) -> Result<(), Error> {
        self.core.freshen().await.map_err(|error| {
            Error::Other(Failure::new(Reason::CoordinatorLoading, format!("cannot look up topics: {error}")))
        })
    }
}
