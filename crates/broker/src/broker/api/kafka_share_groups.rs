//! Kafka's share groups (KIP-932), which are queue groups.

use crate::broker::Broker;
use crate::broker::audit::Entry;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::groups::classic::Listed;
use crate::groups::{ListGroups, OffsetCommit, Seek, SeekTo, Seeked};
use crate::queue::share::{
    GroupConfig, GroupConfigEdit, HeartbeatError, ShareHeartbeat, ShareHeartbeatResponse, ShareMember,
    ShareSession,
};
use crate::queue::{Error, QueueGroup};
use flotilla_machine::queue::Refusal;
use flotilla_types::{FeatureLevel, GroupId, MemberId, Operation, Resource, TopicName};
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

impl Broker {
    /// Handles a member's heartbeat. Requires `read` on the group, and `describe` on the topics that it names.
    #[crate::boxed]
    pub async fn share_heartbeat(
        &self,
        context: &Context,
        request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResponse, HeartbeatError> {
        let topics = request.topics.iter().flatten().map(|name| topic(Operation::Describe, name));
        self.core
            .permit(context, [group(Operation::Read, &request.group)].into_iter().chain(topics))
            .map_err(Error::from)?;
        self.shares.heartbeat(context, request).await
    }

    /// Opens a session without partitions. Each of its requests must pass [`Broker::permit_share_session`].
    pub fn open_share_session(&self, context: &Context, id: GroupId, member: &MemberId) -> ShareSession {
        ShareSession::new(&self.queues, context, id, member)
    }

    /// Requires `read` on the group. The session checks the permissions on its topics.
    pub fn permit_share_session(&self, context: &Context, id: &GroupId) -> Result<(), Error> {
        self.core.permit(context, [group(Operation::Read, id)])?;
        crate::queue::check_group(id)
    }

    /// Describes a group that this node coordinates. Requires `describe` on it and on the topics of its members.
    #[crate::boxed]
    pub async fn describe_share_group(&self, context: &Context, id: &GroupId) -> Result<ShareGroup, Error> {
        self.core.permit(context, [group(Operation::Describe, id)])?;
        let (epoch, members) = self.shares.members(id)?;
        let topics = members.iter().flat_map(|member| &member.topics);
        self.core.permit(context, topics.map(|name| topic(Operation::Describe, name)))?;
        let is_stable = !members.is_empty() || {
            let found = self.queues.get_queue_group(context, id).await?;
            workers(&found.ok_or_else(|| Refusal::UnknownGroup(id.clone()))?) > 0
        };
        Ok(ShareGroup { state: state(is_stable), epoch, members })
    }

    /// Lists the queue groups whose coordinator this node leads, and that the caller may describe.
    #[crate::boxed]
    pub async fn list_share_groups(&self, context: &Context) -> Result<Vec<Listed>, Error> {
        let (mut listed, mut list) = (Vec::new(), ListGroups { page_size: 1_000, ..ListGroups::default() });
        while self.core.has_level(FeatureLevel::V0_2) {
            let page = self.queues.list_queue_groups(context, list.clone()).await?;
            for queue in page.groups {
                if self.core.may(context, Operation::Describe, &Resource::group(queue.group.as_str()))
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
    #[crate::boxed]
    pub async fn alter_share_offsets(
        &self,
        context: &Context,
        id: &GroupId,
        offsets: Vec<OffsetCommit>,
    ) -> Result<Seeked, Error> {
        let names: BTreeSet<TopicName> =
            offsets.iter().filter_map(|offset| TopicName::new(&offset.topic).ok()).collect();
        let topics = names.iter().map(|name| topic(Operation::Read, name));
        self.core.permit(context, [group(Operation::Alter, id)].into_iter().chain(topics))?;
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
        Ok(self.seek_group(context, seek).await?)
    }

    /// Fails if the group has members or workers. The caller must have checked its permission on the group.
    #[crate::boxed]
    pub async fn check_share_group_empty(&self, context: &Context, id: &GroupId) -> Result<(), Error> {
        let members = self.shares.members(id)?.1.len() as u64;
        let found = self.queues.get_queue_group(context, id).await?;
        match members.max(found.as_ref().map_or(0, workers)) {
            0 => Ok(()),
            workers => Err(Error::InUse { group: id.clone(), workers, records: 0 }),
        }
    }

    handled_by! { queues:
        /// The Kafka configs of a share group, which need not exist.
        describe_group_configs(id: &GroupId) -> Result<Vec<GroupConfig>, Error>, needs [group(Operation::Describe, id)];
    }

    /// Changes Kafka configs of a share group. Selecting a dead-letter topic also requires `write` on it.
    #[crate::boxed]
    pub async fn edit_group_configs(&self, context: &Context, edit: &GroupConfigEdit) -> Result<(), Error> {
        let letters = edit.dead_letter_topic().map(|name| (Operation::Write, Resource::topic(name)));
        let permitted = self.core.permit_configs(context, Resource::group(edit.group.as_str()));
        let result = match permitted.and_then(|()| self.core.permit(context, letters)) {
            Ok(()) => self.queues.edit_group_configs(context, edit).await,
            Err(denied) => Err(denied.into()),
        };
        if let Some(entry) = Entry::new(context, "update_group", [group(Operation::Alter, &edit.group)]) {
            entry.dry_run(edit.validate_only).log(context, result.as_ref().err());
        }
        result
    }
}

fn workers(found: &QueueGroup) -> u64 {
    found.partitions.iter().filter_map(|stats| Some(stats.summary.as_ref().ok()?.workers)).max().unwrap_or(0)
}

const fn state(is_stable: bool) -> &'static str {
    if is_stable { "Stable" } else { "Empty" }
}
