//! Kafka's share groups (KIP-932), which are queue groups.

use crate::broker::Broker;
use crate::broker::audit::{Fields, values};
use crate::broker::needs::{Need, group, topic};
use crate::context::Context;
use crate::groups::classic::Listed;
use crate::groups::{ListGroups, OffsetCommit, Seek, SeekTo, Seeked};
use crate::monitor::NODE_TIMEOUT;
use crate::queue::share::{
    GroupConfig, GroupConfigEdit, HeartbeatError, ShareHeartbeat, ShareHeartbeatResponse, ShareMember,
    ShareSession,
};
use crate::queue::{Error, QueueGroup};
use flotilla_machine::queue::Refusal;
use flotilla_types::{GroupId, MemberId, Permission, Resource, TopicName};
use std::collections::BTreeSet;

/// The type and the protocol type of a share group.
const SHARE: &str = "share";

/// The description of a share group.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareGroup {
    /// Kafka's name of its state. gRPC workers also make it `Stable`.
    pub state: &'static str,
    /// Increases when a member's assignment changes.
    pub epoch: i32,
    /// Its Kafka members.
    pub members: Vec<ShareMember>,
}

#[crate::operations]
impl Broker {
    /// Handles a member's heartbeat. Requires `read` on the group, and `describe` on the topics that it names.
    #[gate(needs = [group(Permission::Read, &request.group)].into_iter()
        .chain(request.topics.iter().flatten().map(|name| topic(Permission::Describe, name))))]
    pub async fn share_heartbeat(
        &self,
        context: &Context,
        request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResponse, HeartbeatError> {
        self.shares.heartbeat(context, request).await
    }

    /// Opens a session without partitions. Each of its requests must pass [`Broker::permit_share_session`].
    #[gate(each = "read on the group and on each topic, in each fetch", recheck = each, quota = Fetched)]
    pub fn open_share_session(&self, context: &Context, id: GroupId, member: &MemberId) -> ShareSession {
        ShareSession::new(&self.queues, context, id, member)
    }

    /// Requires `read` on the group. The session checks the permissions on its topics.
    #[gate(needs = [group(Permission::Read, id)])]
    pub fn permit_share_session(&self, context: &Context, id: &GroupId) -> Result<(), Error> {
        crate::queue::check_group(id)
    }

    /// Describes a group that this node coordinates. Requires `describe` on it and on the topics of its members.
    #[gate(needs = [group(Permission::Describe, id)], each = "describe on each topic")]
    pub async fn describe_share_group(&self, context: &Context, id: &GroupId) -> Result<ShareGroup, Error> {
        let (epoch, members) = self.shares.members(id)?;
        let topics = members.iter().flat_map(|member| &member.topics);
        self.core.permit(context, topics.map(|name| topic(Permission::Describe, name)))?;
        let is_stable = !members.is_empty() || {
            let found = self.queues.get_queue_group(context, id).await?;
            workers(&found.ok_or_else(|| Refusal::UnknownGroup(id.clone()))?) > 0
        };
        Ok(ShareGroup { state: state(is_stable), epoch, members })
    }

    /// Lists the queue groups whose coordinator this node leads, and that the caller may list.
    #[gate(list)]
    pub async fn list_share_groups(&self, context: &Context) -> Result<Vec<Listed>, Error> {
        let (mut listed, mut list) = (Vec::new(), ListGroups { page_size: 1_000, ..ListGroups::default() });
        loop {
            let page = self.queues.list_queue_groups(context, list.clone()).await?;
            for queue in page.groups {
                if self.core.may_list(context, &Resource::group(queue.group.as_str()))
                    && let Ok((_, members)) = self.shares.members(&queue.group)
                {
                    let state = state(queue.is_used || !members.is_empty());
                    listed.push(Listed {
                        id: queue.group,
                        group_type: SHARE,
                        state,
                        protocol_type: SHARE.to_owned(),
                    });
                }
            }
            if page.next_page_token.is_empty() {
                break;
            }
            list.page_token = page.next_page_token;
        }
        Ok(listed)
    }

    /// Moves the first unsettled offsets of a group without workers. A missing group is created.
    #[gate(needs = self.needs_to_move_share_group(context, id).into_iter()
        .chain(offsets.iter().map(|offset| (Permission::Read, Resource::topic(&offset.topic)))),
        audit = "seek_group", new = values::offsets(&offsets))]
    pub async fn alter_share_offsets(
        &self,
        context: &Context,
        id: &GroupId,
        offsets: Vec<OffsetCommit>,
    ) -> Result<Seeked, Error> {
        let names: BTreeSet<TopicName> =
            offsets.iter().filter_map(|offset| TopicName::new(&offset.topic).ok()).collect();
        self.check_share_group_empty(context, id).await?;
        if offsets.is_empty() {
            return Ok(Seeked::default());
        }
        self.shares.ensure_exists(context, id, names.into_iter().collect(), None).await?;
        let seek = Seek {
            group: id.clone(),
            partitions: Vec::new(),
            to: SeekTo::Offsets(offsets),
            validate_only: false,
        };
        Ok(self.audited_seek(context, &audit, seek, true).await?)
    }

    /// `alter` and `kafka:read` imply the first permission. The second applies a deny of that operation.
    fn needs_to_move_share_group<'a>(&self, context: &Context, id: &'a GroupId) -> [Need<'a>; 2] {
        let implying =
            self.native_or_kafka(context, Permission::Alter, Permission::Read, Resource::group(id.as_str()));
        [group(Permission::AlterShareOffsets, id), group(implying, id)]
    }

    /// Fails if the group has members or workers, and returns whether it exists. The caller must have checked its
    /// permission on the group.
    #[exempt("it is a step of the changes of a share group")]
    pub async fn check_share_group_empty(&self, context: &Context, id: &GroupId) -> Result<bool, Error> {
        let members = self.shares.members(id)?.1.len() as u64;
        let found = self.queues.get_queue_group(context, id).await?;
        match members.max(found.as_ref().map_or(0, workers)) {
            0 => Ok(found.is_some()),
            workers => Err(Error::InUse { group: id.clone(), workers, records: 0 }),
        }
    }

    /// The Kafka configs of a share group, which need not exist.
    #[gate(needs = [group(Permission::DescribeConfigs, id)])]
    pub async fn describe_group_configs(
        &self,
        context: &Context,
        id: &GroupId,
    ) -> Result<Vec<GroupConfig>, Error> {
        self.queues.describe_group_configs(context, id).await
    }

    /// Changes Kafka configs of a share group. Selecting a dead-letter topic also requires `write` on it.
    #[gate(needs = [group(Permission::AlterConfigs, &edit.group)].into_iter()
        .chain(edit.dead_letter_topic().map(|name| (Permission::Write, Resource::topic(name)))),
        audit = "update_group", dry_run = edit.validate_only,
        old = self.replaced_group_configs(context, edit).await, new = values::configs(&edit.values))]
    pub async fn edit_group_configs(&self, context: &Context, edit: &GroupConfigEdit) -> Result<(), Error> {
        self.queues.edit_group_configs(context, edit).await
    }

    async fn replaced_group_configs(&self, context: &Context, edit: &GroupConfigEdit) -> Fields {
        let described =
            tokio::time::timeout(NODE_TIMEOUT, self.queues.describe_group_configs(context, &edit.group))
                .await;
        let mut configs = described.ok().and_then(Result::ok).unwrap_or_default();
        configs.retain(|of| edit.values.contains_key(of.name) || (edit.replaces_all && !of.is_default));
        configs.into_iter().map(|config| (config.name, config.value)).collect()
    }
}

fn workers(found: &QueueGroup) -> u64 {
    found.partitions.iter().filter_map(|stats| Some(stats.summary.as_ref().ok()?.workers)).max().unwrap_or(0)
}

const fn state(is_stable: bool) -> &'static str {
    if is_stable { "Stable" } else { "Empty" }
}
