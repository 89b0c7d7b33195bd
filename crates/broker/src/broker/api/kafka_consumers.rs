//! Kafka's server-side assignment protocol (KIP-848). Only the leader of a group's coordinator serves it.

use crate::broker::Broker;
use crate::broker::needs::group;
use crate::context::Context;
use crate::groups::classic::{Error, Identity};
use crate::groups::kafka::{Description, Heartbeat, HeartbeatResponse, Intent};
use flotilla_types::{GroupId, Permission, Resource, TopicName};

#[crate::operations]
impl Broker {
    /// Handles a member's heartbeat. Requires `read` on the group, and `describe` on the topics that it names.
    #[gate(needs = [group(Permission::Read, &request.group)], each = "describe on each topic")]
    pub async fn kafka_heartbeat(
        &self,
        context: &Context,
        request: Heartbeat,
    ) -> Result<HeartbeatResponse, Error> {
        if !matches!(request.intent, Intent::Leave(_)) {
            self.permit_group_topics(context, request.topics.iter().flatten())?;
        }
        self.groups.kafka_heartbeat(context, request).await
    }

    /// Describes a group with server-side assignment. Requires `describe` on it and on its assigned topics.
    #[gate(needs = [group(Permission::Describe, id)], each = "describe on each topic")]
    pub async fn describe_kafka_consumers(
        &self,
        context: &Context,
        id: &GroupId,
    ) -> Result<Description, Error> {
        let description = self.groups.describe_kafka_consumers(id).await?;
        let topics =
            description.members.iter().flat_map(|member| member.assigned.iter().chain(&member.target));
        self.permit_group_topics(context, topics.map(|topic| &topic.name))?;
        Ok(description)
    }

    /// Checks the id and the epoch with which a member fetches offsets.
    #[gate(needs = [group(Permission::Describe, id)])]
    pub async fn check_kafka_member(
        &self,
        context: &Context,
        id: &GroupId,
        identity: &Identity,
    ) -> Result<(), Error> {
        self.groups.check_kafka_member(id, identity).await
    }

    fn permit_group_topics<'a>(
        &self,
        context: &Context,
        mut topics: impl Iterator<Item = &'a TopicName>,
    ) -> Result<(), Error> {
        if topics.all(|topic| self.core.may(context, Permission::Describe, &Resource::topic(topic.as_str())))
        {
            return Ok(());
        }
        // A node that has just started may lack the ACL, which must not be a fatal error.
        self.core.permit_list(context)?;
        Err(Error::TopicAuthorizationFailed)
    }
}
