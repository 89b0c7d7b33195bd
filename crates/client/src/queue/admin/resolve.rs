//! Finds the topics of a queue from its name. The node decides, so that all interfaces agree.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::queue;
use flotilla_proto::v1;

/// The topics of a queue. See [`Admin::resolve_queue`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResolvedQueue {
    /// False if there is no such queue, and the name stands for the topic of that name.
    pub exists: bool,
    /// The topics that the caller may describe, ordered by name. There is at least one.
    pub topics: Vec<String>,
    pub(crate) default_topic: Result<String>,
}

impl ResolvedQueue {
    /// Returns the topic to which jobs are sent: the only one, or else the one of the queue's name. Fails if there is
    /// neither.
    pub fn default_topic(&self) -> Result<&str> {
        self.default_topic.as_deref().map_err(Error::clone)
    }
}

impl Admin {
    /// Returns the topics of a queue. Fails with `NOT_FOUND` if there is neither a queue nor a topic of this name.
    pub async fn resolve_queue(&self, name: &str) -> Result<ResolvedQueue> {
        let response = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = v1::ResolveQueueRequest { group_id: name.to_owned() };
            async move { queue(channel).resolve_queue(request).await }
        });
        match response.await {
            Ok(v1::ResolveQueueResponse { exists, topics, default_topic, default_topic_error }) => {
                let error = default_topic_error.map(Error::from_wire);
                Ok(ResolvedQueue { exists, topics, default_topic: error.map_or(Ok(default_topic), Err) })
            }
            Err(error) if error.is_unknown_call() => Ok(Box::pin(self.resolve_from_group(name)).await),
            Err(error) => Err(error),
        }
    }
}
