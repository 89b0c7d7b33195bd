//! Consumer groups, and the requests that cover both group types.
//!
//! Both types share one namespace. A name is looked up as a consumer group first, and then as a queue group.

mod list;
mod operate;

pub use list::{GroupList, GroupType, ListedGroup};

use crate::broker::Broker;
use crate::broker::needs::{group, of_commit, of_partitions, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{
    CommitOffsets, Error, FetchOffsets, FetchedOffsets, Group, GroupPage, Heartbeat, HeartbeatAnswer,
    ListGroups, PartitionFailure, instead, prefix_of,
};
use crate::queue::QueueGroup;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, InstanceId, Operation, Reason, Resource};

/// The description of a group of either type.
#[derive(Clone, Debug, PartialEq)]
pub enum AnyGroup {
    /// A consumer group.
    Consumer(Group),
    /// A queue group.
    Queue(QueueGroup),
}

/// Both group types.
impl Broker {
    /// Describes a group of either type.
    #[crate::boxed]
    pub async fn describe_group(&self, context: &Context, id: GroupId) -> Result<AnyGroup, Error> {
        let not_found = match self.get_group(context, id.clone()).await {
            Err(error) if is_not_found(&error) => error,
            result => return result.map(AnyGroup::Consumer),
        };
        let found =
            self.get_queue_group(context, &id).await.map_err(|error| Error::remote(error.describe()))?;
        found.map(AnyGroup::Queue).ok_or(not_found)
    }

    /// Lists the groups of the given types, ordered by name.
    #[crate::boxed]
    pub async fn list_groups_by_type(
        &self,
        context: &Context,
        types: &[GroupType],
        list: ListGroups,
    ) -> Result<GroupList, Error> {
        let (mut pages, size, mut is_partial) = (Vec::new(), list.size() as usize, false);
        if types.contains(&GroupType::Consumer) {
            let page = self.list_groups(context, list.clone()).await?;
            let groups = page.groups.into_iter().map(ListedGroup::Consumer).collect();
            pages.push(GroupList { groups, next_page_token: page.next_page_token, is_partial });
        }
        if types.contains(&GroupType::Queue) {
            let page = self
                .list_queue_groups(context, list)
                .await
                .map_err(|error| Error::remote(error.describe()))?;
            is_partial = !page.unchecked.is_empty();
            let groups = page.groups.into_iter().map(ListedGroup::Queue).collect();
            pages.push(GroupList { groups, next_page_token: page.next_page_token, is_partial });
        }
        Ok(GroupList::merge(pages, size))
    }

    /// Deletes a group of either type. With `force`, it succeeds even if the group has members, which are fenced, or
    /// records in flight.
    #[crate::boxed]
    pub async fn delete_group(&self, context: &Context, id: GroupId, force: bool) -> Result<(), Error> {
        let name = id.clone();
        let deleted =
            audited!(self, groups, delete_group(context, name, force), needs[group(Operation::Delete, &id)]);
        let not_found = match deleted {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        let deleted = self.delete_queue_group(context, &id, force).await;
        deleted
            .map_err(|error| if is_not_found(&error) { not_found } else { Error::remote(error.describe()) })
    }

    /// Whether a queue group has this name.
    pub(crate) async fn is_queue_group(&self, id: &GroupId) -> bool {
        self.groups.has_queue(id).await == Ok(true)
    }

    /// For requests that only consumer groups support: replaces `NOT_FOUND` with a type mismatch if `id` is a queue group.
    async fn check_group_type<T>(
        &self,
        id: GroupId,
        result: Result<T, Error>,
        instead: &'static str,
    ) -> Result<T, Error> {
        let is_unknown = result.as_ref().is_err_and(is_not_found);
        if is_unknown && self.is_queue_group(&id).await {
            return Err(Error::OtherType(id, instead));
        }
        result
    }
}

/// Consumer groups.
impl Broker {
    /// Handles a member's heartbeat. Requires `read` on the group and on every topic that the member subscribes to.
    #[crate::boxed]
    pub async fn heartbeat(&self, context: &Context, heartbeat: Heartbeat) -> Result<HeartbeatAnswer, Error> {
        self.core.permit(context, [group(Operation::Read, &heartbeat.group)])?;
        if let Some(subscription) = &heartbeat.subscription {
            self.core.permit(context, subscription.topics.iter().map(|name| topic(Operation::Read, name)))?;
            if !subscription.pattern.is_empty() {
                // The pattern also matches topics that are created later, so every possible match must be allowed.
                let prefix = prefix_of(&subscription.pattern);
                self.core.permit(context, [(Operation::Read, Resource::topics(&prefix))])?;
            }
        }
        self.core.require_id_levels([heartbeat.member.level()])?;
        self.core.require_id_levels(heartbeat.instance.as_ref().map(InstanceId::level))?;
        let id = heartbeat.group.clone();
        let response = self.groups.heartbeat(context, heartbeat).await?;
        // The permission may have been revoked during a long poll.
        self.core.permit(context, [group(Operation::Read, &id)])?;
        Ok(response)
    }

    /// Reports that the client connection from `address` was closed.
    pub fn client_closed(&self, address: &str) {
        self.groups.client_closed(address);
    }

    handled_by! { groups:
        /// Commits offsets. Returns the partitions that failed.
        commit_offsets(commit: CommitOffsets) -> Result<Vec<PartitionFailure>, Error>, needs of_commit(&commit);
        /// Describes a consumer group.
        get_group(id: GroupId) -> Result<Group, Error>, needs [group(Operation::Describe, &id)];
    }

    listed_by! { groups:
        /// Lists consumer groups.
        list_groups(ListGroups) -> Result<GroupPage, Error>, groups by id as group, or reduce_to_owned_consumer;
    }

    /// Reads committed offsets.
    #[crate::boxed]
    pub async fn fetch_offsets(
        &self,
        context: &Context,
        fetch: FetchOffsets,
    ) -> Result<FetchedOffsets, Error> {
        let id = fetch.group.clone();
        self.core
            .permit(context, of_partitions(&fetch.partitions).chain([group(Operation::Describe, &id)]))?;
        let fetched = self.groups.fetch_offsets(context, fetch).await;
        self.check_group_type(id, fetched, instead::OF_FETCH).await
    }
}

pub(super) fn is_not_found(error: &impl Describe) -> bool {
    error.describe().reason == Reason::NotFound
}
