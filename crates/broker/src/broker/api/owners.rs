//! What `alter` on a topic allows for the groups that read it. Any reader can create a group that delays the topic's
//! retention or throttles its producers, so the owner can list and detach groups without an ACL for them.

use super::groups::is_not_found;
use crate::broker::Broker;
use crate::broker::audit::values;
use crate::broker::needs::{Need, group, manage_topic, topic};
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{DeleteOffsets, Error, Group, instead};
use crate::queue::ListedQueue;
use flotilla_machine::groups::Refusal;
use flotilla_types::Permission;
use flotilla_types::error::Describe;

#[crate::operations]
impl Broker {
    /// Detaches a group of either type from a topic that it no longer reads. Returns the number of partitions.
    #[gate(needs = self.needs_to_detach(context, &delete),
        audit, new = values::partitions(&delete.partitions))]
    pub async fn delete_offsets(&self, context: &Context, delete: DeleteOffsets) -> Result<u32, Error> {
        audit.set_resources(&[
            group(Permission::Delete, &delete.group),
            topic(Permission::Describe, &delete.topic),
        ]);
        let not_found = match self.delete_consumer_offsets(context, &delete).await {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        if !self.is_queue_group(&delete.group).await {
            return Err(not_found);
        }
        if !delete.partitions.is_empty() {
            return Err(Error::OtherType(delete.group.clone(), instead::OF_DELETE));
        }
        self.queues
            .detach_queue_group(context, &delete)
            .await
            .map_err(|error| Error::remote(error.describe()))
    }

    #[crate::boxed]
    async fn delete_consumer_offsets(&self, context: &Context, delete: &DeleteOffsets) -> Result<u32, Error> {
        if context.consent.concerns(Reach::Named) {
            let found = self.groups.get_group(context, delete.group.clone()).await?;
            self.core.refresh_queue_records().await;
            let state =
                self.core.topic_state(&delete.topic).map_err(|error| Error::remote(error.describe()))?;
            let effect = self
                .queues
                .offsets_effect(context, (&delete.group, &state), &delete.partitions, Reach::Named)
                .await;
            let count = effect.as_ref().map_or(0, Planned::number);
            context.review(effect.into_iter().collect(), false).map_err(Error::remote)?;
            if context.consent.is_dry_run() {
                let refusal =
                    Refusal::Subscribed { group: delete.group.clone(), topic: delete.topic.clone() };
                let is_subscribed = found.topics.contains(&delete.topic);
                return if is_subscribed { Err(Error::Rules(Box::new(refusal))) } else { Ok(count as u32) };
            }
        }
        self.groups.delete_offsets(context, delete.clone()).await
    }

    fn needs_to_detach<'a>(&self, context: &Context, delete: &'a DeleteOffsets) -> [Need<'a>; 2] {
        let (on_group, read) =
            (group(Permission::Delete, &delete.group), topic(Permission::Read, &delete.topic));
        if self.core.owns_reader(context, Permission::Delete, &delete.group, &delete.topic) {
            manage_topic(&delete.topic)
        } else if self.core.may(context, read.0, &read.1) || self.core.is_denied(context, read.0, &read.1) {
            [on_group, read]
        } else {
            // The native `describe` is sufficient, but Kafka's is not.
            [on_group, topic(Permission::DescribeConfigs, &delete.topic)]
        }
    }

    /// Removes what concerns the topics of other owners. Returns whether a topic remains.
    pub(super) fn reduce_to_owned_consumer(&self, context: &Context, listed: &mut Group) -> bool {
        listed.topics.append(&mut listed.committed_topics);
        listed.topics.sort();
        listed.topics.dedup();
        let count = listed.topics.len();
        listed.topics.retain(|name| self.core.owns_reader(context, Permission::Describe, &listed.id, name));
        listed.lag = listed.lag.filter(|_| listed.topics.len() == count);
        listed.filter = None;
        !listed.topics.is_empty()
    }

    /// The same for a queue group.
    pub(super) fn reduce_to_owned_queue(&self, context: &Context, listed: &mut ListedQueue) -> bool {
        let count = listed.topics.len();
        listed
            .topics
            .retain(|name| self.core.owns_reader(context, Permission::Describe, &listed.group, name));
        listed.lag = listed.lag.filter(|_| listed.topics.len() == count);
        (listed.policy, listed.warnings) = (None, Vec::new());
        !listed.topics.is_empty()
    }
}
