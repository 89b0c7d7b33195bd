//! Consumer groups, and the requests that cover both group types.
//!
//! Both types share one namespace. A name is looked up as a consumer group first, and then as a queue group.

mod list;
pub(super) mod operate;

pub use list::{GroupList, GroupType, ListedGroup};

use super::visibility::end_page;
use crate::access::Obstacle;
use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::{group, of_commit, of_heartbeat, of_partitions, pattern_prefix, topic};
use crate::consent::Reach;
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{
    CommitOffsets, Error, FetchOffsets, FetchedOffsets, Group, GroupPage, Heartbeat, HeartbeatAnswer,
    ListGroups, PartitionFailure, instead,
};
use crate::queue::QueueGroup;
use flotilla_machine::groups::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Permission, Reason, Resource};
use std::collections::BTreeSet;

/// The description of a group of either type.
#[derive(Clone, Debug, PartialEq)]
pub enum AnyGroup {
    /// A consumer group.
    Consumer(Group),
    /// A queue group.
    Queue(QueueGroup),
}

#[crate::operations]
impl Broker {
    /// Describes a group of either type.
    #[gate(needs = [group(Permission::Describe, &id)])]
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
    #[gate(list)]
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
    #[gate(needs = [group(Permission::Delete, &id)], audit, new = Fields::new().with("force", force))]
    pub async fn delete_group(&self, context: &Context, id: GroupId, force: bool) -> Result<(), Error> {
        let not_found = match self.delete_consumer_group(context, &id, force).await {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        let deleted = self.delete_queue_group(context, &id, force).await;
        deleted
            .map_err(|error| if is_not_found(&error) { not_found } else { Error::remote(error.describe()) })
    }

    #[crate::boxed]
    async fn delete_consumer_group(&self, context: &Context, id: &GroupId, force: bool) -> Result<(), Error> {
        if context.consent.concerns(Reach::Named) {
            let (found, mut effects) = (self.groups.get_group(context, id.clone()).await?, Vec::new());
            let topics: BTreeSet<_> = found.positions.iter().map(|position| &position.topic).collect();
            for state in
                topics.into_iter().filter_map(|name| self.core.topic_state(name).ok()).collect::<Vec<_>>()
            {
                if self.sees_offsets(context, id, state.name.as_str()) {
                    effects
                        .extend(self.queues.offsets_effect(context, (id, &state), &[], Reach::Named).await);
                }
            }
            context.review(effects, false).map_err(Error::remote)?;
            if context.consent.is_dry_run() {
                let refusal = Refusal::NotEmpty { group: id.clone(), members: found.member_count as usize };
                return if force || found.member_count == 0 {
                    Ok(())
                } else {
                    Err(Error::Rules(Box::new(refusal)))
                };
            }
        }
        self.groups.delete_group(context, id.clone(), force).await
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

    /// Handles a member's heartbeat. Requires `read` on the group and on every topic that the member subscribes to.
    #[gate(needs = of_heartbeat(&heartbeat, pattern_prefix(&heartbeat).as_deref()), recheck = response)]
    pub async fn heartbeat(&self, context: &Context, heartbeat: Heartbeat) -> Result<HeartbeatAnswer, Error> {
        let mut response = self.groups.heartbeat(context, heartbeat).await?;
        // A pattern can match the dead letters of a source that the caller may not read. As in a pause, the member owns
        // those partitions without reading them, so that another group's dead letter does not stop it.
        if let Some(assignment) = &mut response.assignment {
            assignment.entries.retain(|entry| {
                let (read, resource) = topic(Permission::Read, &entry.topic);
                self.core.may(context, read, &resource)
                    || self.core.obstacle(context, read, resource) != Obstacle::Source
            });
        }
        Ok(response)
    }

    /// Reports that the client connection from `address` was closed.
    #[exempt("it reports a connection, not a request")]
    pub fn client_closed(&self, address: &str) {
        self.groups.client_closed(address);
    }

    /// Commits offsets. Returns the partitions that failed.
    #[gate(needs = of_commit(&commit))]
    pub async fn commit_offsets(
        &self,
        context: &Context,
        commit: CommitOffsets,
    ) -> Result<Vec<PartitionFailure>, Error> {
        self.groups.commit_offsets(context, commit).await
    }

    /// Describes a consumer group.
    #[gate(needs = [group(Permission::Describe, &id)])]
    pub async fn get_group(&self, context: &Context, id: GroupId) -> Result<Group, Error> {
        let mut found = self.groups.get_group(context, id).await?;
        found.positions.retain(|of| self.sees_offsets(context, &found.id, of.topic.as_str()));
        Ok(found)
    }

    /// Lists consumer groups.
    #[gate(list)]
    pub async fn list_groups(&self, context: &Context, mut list: ListGroups) -> Result<GroupPage, Error> {
        loop {
            let mut page = self.groups.list_groups(context, list.clone()).await?;
            page.groups.retain_mut(|item| {
                self.core.may(context, Permission::Describe, &Resource::group(item.id.as_str()))
                    || self.reduce_to_owned_consumer(context, item)
            });
            let last = page.groups.last().map(|item| item.id.as_str());
            if self.core.sees_all(context) || end_page(&mut page.next_page_token, last) {
                return Ok(page);
            }
            list.page_token = page.next_page_token;
        }
    }

    /// Reads committed offsets.
    #[gate(needs = of_partitions(&fetch.partitions).chain([group(Permission::Describe, &fetch.group)]))]
    pub async fn fetch_offsets(
        &self,
        context: &Context,
        fetch: FetchOffsets,
    ) -> Result<FetchedOffsets, Error> {
        let id = fetch.group.clone();
        let mut fetched = self.groups.fetch_offsets(context, fetch).await;
        if let Ok(fetched) = &mut fetched {
            fetched.offsets.retain(|of| self.sees_offsets(context, &id, &of.topic));
        }
        self.check_group_type(id, fetched, instead::OF_FETCH).await
    }
}

pub(super) fn is_not_found(error: &impl Describe) -> bool {
    error.describe().reason == Reason::NotFound
}
