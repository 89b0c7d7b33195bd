//! Sends jobs to a queue by its name.
//!
//! A name is resolved once. The node checks each batch against the queue, so an outdated result stores nothing: the batch is
//! refused, and the next job resolves the name again.

use super::{Delivery, Producer};
use crate::admin::Admin;
use crate::error::{Error, Result};
use crate::record::ProducerRecord;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Reason, TopicName};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Where the jobs of a queue are stored. See [`Producer::queue_target`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QueueTarget {
    /// The queue's [default topic](crate::queue::admin::ResolvedQueue::default_topic).
    pub topic: TopicName,
    /// The topic's settings, or the defaults if no node has returned them in time. They are requested again after a job
    /// has failed the node's schema check.
    pub settings: TopicSettings,
}

/// Concurrent first jobs share one request, and also its failure.
type Lookup = OnceCell<Result<Arc<QueueTarget>>>;

/// The queues that a producer has sent to, by name.
#[derive(Debug, Default)]
pub(crate) struct Targets(RwLock<HashMap<String, Arc<Lookup>>>);

impl Targets {
    /// Notes why a node has refused a batch of jobs.
    pub(crate) fn note_refusal(&self, queue: &str, error: &Error) {
        if error.reason() == Some(Reason::NotFound) || error.is_schema_refusal() {
            self.0.write().remove(queue);
        }
    }
}

impl Producer {
    /// Like [`Self::send`], with the name of a queue instead of a topic. The job is stored in the queue's topic, where other
    /// queues receive it too. If this queue's filter would skip it, it fails with `INVALID_RECORD` instead.
    ///
    /// Use a producer [for jobs](Self::for_jobs), so that keys follow the topic's partitioner.
    pub async fn send_job(&self, queue: &str, record: impl Into<ProducerRecord>) -> Result<Delivery> {
        let record = record.into().queue(queue);
        let target = self.queue_target(queue).await?;
        self.send(target.topic.as_str(), record).await
    }

    /// Returns the topic to which [`Self::send_job`] sends the jobs of a queue. Only the first call makes requests.
    pub async fn queue_target(&self, queue: &str) -> Result<Arc<QueueTarget>> {
        let known = self.shared.targets.0.read().get(queue).and_then(|lookup| lookup.get()?.clone().ok());
        let routes = self.shared.client.metadata.routes();
        match known.filter(|target| routes.topic(target.topic.as_str()).is_some()) {
            Some(target) => Ok(target),
            // The box keeps this rare request out of the future of every send.
            None => Box::pin(self.load_target(queue)).await,
        }
    }

    async fn load_target(&self, queue: &str) -> Result<Arc<QueueTarget>> {
        let Targets(targets) = &self.shared.targets;
        let lookup = {
            let mut targets = targets.write();
            let lookup = targets.entry(queue.to_owned()).or_default();
            if lookup.initialized() {
                *lookup = Arc::default();
            }
            Arc::clone(lookup)
        };
        let result = lookup.get_or_init(|| self.request_target(queue)).await.clone();
        if result.is_err() {
            targets.write().retain(|_, other| !Arc::ptr_eq(other, &lookup));
        }
        result
    }

    async fn request_target(&self, queue: &str) -> Result<Arc<QueueTarget>> {
        let client = &self.shared.client;
        let resolved = Admin::new(Arc::clone(client)).resolve_queue(queue).await?;
        let topic =
            TopicName::new(resolved.default_topic()?).map_err(|error| Error::invalid(error.to_string()))?;
        client.metadata.topic(topic.as_str()).await?;
        let described = client.describe_topic(topic.as_str()).await;
        let settings = described.as_ref().map(|described| described.settings.clone()).unwrap_or_default();
        // The topic's first record needs the same description.
        if !self.topics.read().contains_key(&topic) {
            self.loading.lock().insert(topic.clone(), Arc::new(OnceCell::from(described)));
        }
        Ok(Arc::new(QueueTarget { topic, settings }))
    }
}
