//! What `alter` on a topic allows for the groups that read it. Any reader can create a group that delays the topic's
//! retention or throttles its producers, so the owner can list and detach groups without an ACL for them.

use super::groups::is_not_found;
use crate::broker::Broker;
use crate::broker::audit::Entry;
use crate::broker::needs::{Need, group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{DeleteOffsets, Error, Group, instead};
use crate::queue::ListedQueue;
use flotilla_types::error::Describe;
use flotilla_types::{Operation, Resource, TopicName};

impl Broker {
    /// Detaches a group of either type from a topic that it no longer reads. Returns the number of partitions.
    #[crate::boxed]
    pub async fn delete_offsets(&self, context: &Context, delete: DeleteOffsets) -> Result<u32, Error> {
        let needs = [group(Operation::Delete, &delete.group), topic(Operation::Describe, &delete.topic)];
        let entry = Entry::new(context, "delete_offsets", needs);
        let result = self.try_delete_offsets(context, &delete, &needs).await;
        if let Some(entry) = entry {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    async fn try_delete_offsets(
        &self,
        context: &Context,
        delete: &DeleteOffsets,
        needs: &[Need<'_>],
    ) -> Result<u32, Error> {
        if self.owns(context, &delete.topic) {
            self.core.require_id_levels([delete.group.level()])?;
        } else {
            self.core.permit(context, needs.iter().copied())?;
        }
        let not_found = match self.groups.delete_offsets(context, delete.clone()).await {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        if !self.is_queue_group(&delete.group).await {
            return Err(not_found);
        }
        if !delete.partitions.is_empty() {
            return Err(Error::OtherType(delete.group.clone(), instead::OF_DELETE));
        }
        self.queues.detach_queue_group(context, delete).await.map_err(|error| Error::remote(error.describe()))
    }

    /// Removes what concerns the topics of other owners. Returns whether a topic remains.
    pub(super) fn reduce_to_owned_consumer(&self, context: &Context, listed: &mut Group) -> bool {
        listed.topics.append(&mut listed.committed_topics);
        listed.topics.sort();
        listed.topics.dedup();
        let count = listed.topics.len();
        listed.topics.retain(|name| self.owns(context, name));
        listed.lag = listed.lag.filter(|_| listed.topics.len() == count);
        listed.filter = None;
        !listed.topics.is_empty()
    }

    /// The same for a queue group.
    pub(super) fn reduce_to_owned_queue(&self, context: &Context, listed: &mut ListedQueue) -> bool {
        let count = listed.topics.len();
        listed.topics.retain(|name| self.owns(context, name));
        listed.lag = listed.lag.filter(|_| listed.topics.len() == count);
        (listed.policy, listed.warnings) = (None, Vec::new());
        !listed.topics.is_empty()
    }

    fn owns(&self, context: &Context, name: &TopicName) -> bool {
        self.core.may(context, Operation::Alter, &Resource::topic(name.as_str()))
    }
}
