//! Topics, partitions, tokens, ACLs and quotas. Any node accepts a request, and the controller's leader decides it.

pub(crate) mod access;
pub(crate) mod assigned;
pub(crate) mod clocks;
pub(crate) mod compaction;
pub(crate) mod controller;
pub(crate) mod dead_letters;
pub(crate) mod defaults;
pub(crate) mod edit;
pub(crate) mod log_time;
mod mask;
pub mod partitions;
mod request;
mod validate;
mod wire;

pub use crate::core::AccessPage;
pub use crate::core::control::Error;
pub use crate::core::control::shard_state::Compacted;
pub use access::{ACL_CHANGES_MAX, ListAccess, NewToken, PasswordInfo, Rule, TokenInfo};
pub use log_time::LogTimeReset;
pub use request::{CreateTopic, ListTopics, Topic, TopicPage, Trim, TrimFailed, UpdateTopic};

use crate::context::Context;
use crate::core::control::{ControlComponent, find_topic};
use crate::core::{Core, page_size};
use crate::forward::{Component, Handler, RequestError};
use crate::membership::MembershipManager;
use crate::routes::{Routes, TopicRoute};
use crate::schemas::SchemaRegistry;
use controller::{
    AllocateProducerIds, Constraint, CreateTopicRequest, DeleteTopic, TopicResponse, TrimPartition,
    UpdateTopicRequest,
};
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    FeatureLevel, NodeId, Offset, Permission, ProducerEpoch, ProducerId, Resource, TopicId, TopicName,
};
use futures::future::join_all;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Producer ids taken from the controller at once.
const PRODUCER_ID_BLOCK: u32 = 1000;
/// The number of partitions that one request trims at a time.
const CONCURRENT_TRIMS: usize = 32;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Admin>] = &[
    Handler::of::<CreateTopicRequest>(),
    Handler::of::<UpdateTopicRequest>(),
    Handler::of::<edit::UpdateTopicIf>(),
    Handler::of::<defaults::SetTopicDefaults>(),
    Handler::of::<assigned::CreateTopicOn>(),
    Handler::of::<assigned::UpdateTopicOn>(),
    Handler::of::<DeleteTopic>(),
    Handler::of::<TrimPartition>(),
    Handler::of::<AllocateProducerIds>(),
    Handler::of::<access::Change>(),
    Handler::of::<clocks::ReadClock>(),
    Handler::of::<log_time::ResetLogTime>(),
];

/// Topics, partitions and their leaders, as administrators ask about them and change them.
pub(crate) struct Admin {
    core: Arc<Core>,
    /// Producer ids from the controller that were not given out yet.
    producer_ids: Mutex<(ProducerId, u32)>,
    pub membership: Arc<MembershipManager>,
    schemas: Arc<SchemaRegistry>,
}

impl Deref for Admin {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl ControlComponent for Admin {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Admin {
    pub fn new(core: Arc<Core>, membership: Arc<MembershipManager>, schemas: Arc<SchemaRegistry>) -> Self {
        Self { core, producer_ids: Mutex::default(), membership, schemas }
    }

    pub async fn create_topic(
        &self,
        context: &Context,
        create: CreateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, Error> {
        // The same for every try of this call, so that a lost answer cannot turn into ALREADY_EXISTS.
        let request = (u128::from(self.random.bits()) << 64) | u128::from(self.random.bits()) | 1;
        self.create_topic_as(context, create, assignment, request).await
    }

    /// Succeeds if a request with the same ID has created the topic.
    pub async fn create_topic_as(
        &self,
        context: &Context,
        create: CreateTopic,
        assignment: Option<&[Vec<NodeId>]>,
        request: u128,
    ) -> Result<Topic, Error> {
        self.counted(self.try_create(context, create, assignment, request).await)
    }

    async fn try_create(
        &self,
        context: &Context,
        mut create: CreateTopic,
        assignment: Option<&[Vec<NodeId>]>,
        request: u128,
    ) -> Result<Topic, Error> {
        validate::create(&self.core, &create)?;
        self.adapt_window(&mut create.config);
        let request = CreateTopicRequest::new(&create, request);
        let TopicResponse { topic, version } = match assignment {
            Some(nodes) => {
                self.call(assigned::CreateTopicOn { create: request, assignment: nodes.to_vec() }).await?
            }
            None => self.call(request).await?,
        };
        if !create.validate_only {
            tracing::info!(topic = %topic.name, id = %topic.id.to_wire(), partitions = topic.partition_count,
                replicas = topic.replication_factor, client = %context.client, "topic created");
            if topic.config.schema_subject.is_some() {
                self.spread(version).await;
            }
            self.await_leaders(context, &topic.name, topic.id).await;
        }
        Ok(topic)
    }

    /// Below feature level 18, deduplication is disabled by storing no window. A leader of release 0.4.0 refuses a window of 0.
    fn adapt_window(&self, config: &mut TopicSettings) {
        config.dedup_window.take_if(|window| window.is_zero() && !self.has_level(FeatureLevel::V0_5));
    }

    pub async fn get_topic(&self, _context: &Context, name: &TopicName) -> Result<Topic, Error> {
        self.counted(self.try_get(name).await)
    }

    async fn try_get(&self, name: &TopicName) -> Result<Topic, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let route = find_topic(&routes, name)?;
        let wanted: Vec<_> = (0..).map(flotilla_types::PartitionId).zip(&route.partitions).collect();
        let partitions = wanted.into_iter().map(|(number, placed)| (route, number, placed)).collect();
        let partitions = self.states(&routes, partitions).await;
        Ok(Topic { partitions, ..described(route) })
    }

    pub async fn list_topics(&self, context: &Context, list: ListTopics) -> Result<TopicPage, Error> {
        self.counted(self.try_list(context, list).await)
    }

    async fn try_list(&self, context: &Context, list: ListTopics) -> Result<TopicPage, Error> {
        let prefix = list.filter.strip_suffix('*').unwrap_or(&list.filter);
        validate::prefix(prefix)?;
        validate::page_token(&list.page_token)?;
        self.freshen().await?;
        let size = page_size(list.page_size) as usize;
        let routes = self.routes();
        let mut matching = routes.topics.iter().filter(|(name, _)| {
            name.as_str().starts_with(prefix)
                && name.as_str() > list.page_token.as_str()
                && self.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        });
        let topics: Vec<Topic> = matching.by_ref().take(size).map(|(_, route)| described(route)).collect();
        let more = matching.next().is_some();
        let last = topics.last().filter(|_| more).map(|topic| topic.name.to_string());
        Ok(TopicPage { topics, next_page_token: last.unwrap_or_default() })
    }

    pub async fn update_topic(
        &self,
        context: &Context,
        update: UpdateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, Error> {
        let constraint = assignment.map(Constraint::Assignment);
        if update.changes_labels() {
            return self.counted(self.replace_labels(context, &update, constraint).await);
        }
        self.counted(self.try_update(context, update, constraint).await)
    }

    async fn try_update(
        &self,
        context: &Context,
        mut update: UpdateTopic,
        constraint: Option<Constraint<'_>>,
    ) -> Result<Topic, Error> {
        validate::update(&self.core, &update)?;
        self.adapt_window(&mut update.config);
        self.recheck(context)?;
        let request =
            UpdateTopicRequest { bases: context.consent.bases(), ..UpdateTopicRequest::new(&update) };
        let TopicResponse { topic, version } = match constraint {
            Some(Constraint::Labels(labels)) => {
                self.call(edit::UpdateTopicIf { update: request, labels: labels.clone() }).await?
            }
            Some(Constraint::Assignment(nodes)) => {
                self.call(assigned::UpdateTopicOn { update: request, assignment: nodes.to_vec() }).await?
            }
            None => self.call(request).await?,
        };
        if !update.validate_only {
            tracing::info!(topic = %topic.name, client = %context.client, "topic updated");
            // Settings decide which records are accepted and deduplicated, so all leaders need them before the response.
            self.spread(version).await;
            self.await_version(version, self.config.create_wait).await;
            self.await_leaders(context, &topic.name, topic.id).await;
        }
        Ok(topic)
    }

    pub async fn delete_topic(
        &self,
        context: &Context,
        name: &TopicName,
        id: Option<TopicId>,
    ) -> Result<(), Error> {
        self.counted(self.try_delete(context, name, id).await)
    }

    async fn try_delete(
        &self,
        context: &Context,
        name: &TopicName,
        id: Option<TopicId>,
    ) -> Result<(), Error> {
        // With the id, a retry deletes no other topic, and "not found" means that an earlier attempt succeeded.
        let id = match id {
            None if self.freshen().await.is_ok() => Some(find_topic(&self.routes(), name)?.id),
            id => id,
        };
        self.recheck(context)?;
        let version =
            self.call(DeleteTopic { name: name.clone(), id, bases: context.consent.bases() }).await?.version;
        tracing::info!(topic = %name, client = %context.client, "topic deleted");
        self.await_version(version, self.config.create_wait).await;
        Ok(())
    }

    pub async fn trim(&self, context: &Context, trims: Vec<Trim>) -> Result<Vec<TrimFailed>, Error> {
        let mut failed = Vec::new();
        for trims in trims.chunks(CONCURRENT_TRIMS) {
            let pending: Vec<_> = trims.iter().map(|trim| self.trim_partition(context, trim)).collect();
            for (Trim { topic, partition, .. }, result) in trims.iter().cloned().zip(join_all(pending).await)
            {
                failed.extend(result.err().map(|error| TrimFailed {
                    topic,
                    partition,
                    failure: error.describe(),
                }));
            }
        }
        Ok(failed)
    }

    pub async fn trim_partition(&self, context: &Context, trim: &Trim) -> Result<Offset, Error> {
        self.recheck(context)?;
        let log_start = self.counted(self.trim_one(trim).await)?;
        tracing::info!(topic = %trim.topic, partition = %trim.partition, %log_start, client = %context.client,
            "log trimmed");
        Ok(log_start)
    }

    async fn trim_one(&self, trim: &Trim) -> Result<Offset, Error> {
        self.serving().map_err(Error::quarantined)?;
        let find_shard = || {
            partitions::find_partition(&self.routes(), &trim.topic, trim.partition).map(|placed| placed.shard)
        };
        match self.call(TrimPartition { shard: find_shard()?, before: trim.before }).await {
            Ok(trimmed) => Ok(trimmed.log_start),
            // The topic was deleted between two attempts. The lookup by name has the better message.
            Err(error @ Error::NotFound { .. }) => Err(find_shard().err().unwrap_or(error)),
            Err(error) => Err(error),
        }
    }

    pub async fn init_producer(
        &self,
        _context: &Context,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        if let Some((id, epoch)) = current
            && epoch.get() < i64::MAX as u64 - 1
        {
            return Ok((id, epoch.next()));
        }
        Ok((self.next_producer_id().await?, ProducerEpoch(0)))
    }

    /// An id that was never used.
    pub(crate) async fn next_producer_id(&self) -> Result<ProducerId, Error> {
        let mut block = self.producer_ids.lock().await;
        if block.1 == 0 {
            let ids = self.counted(self.call(AllocateProducerIds { count: PRODUCER_ID_BLOCK }).await)?;
            if ids.count == 0 {
                return Err(Error::outcome_unknown("the controller allocated no producer ids"));
            }
            *block = (ids.first, ids.count);
        }
        let (id, left) = *block;
        *block = (id.next(), left - 1);
        Ok(id)
    }

    async fn await_leaders(&self, context: &Context, name: &TopicName, id: TopicId) {
        let wait = context.remaining(self.clock.monotonic(), self.config.create_wait);
        let led = |routes: &Routes| {
            routes.topics.get(name).is_some_and(|topic| {
                topic.id == id && topic.partitions.iter().all(|partition| partition.leader.is_some())
            })
        };
        if !wait.is_zero() && !self.await_routes(wait, led).await && !self.is_draining() {
            tracing::warn!(topic = %name, "not all partitions have a leader yet");
        }
    }
}

/// Without its partitions' states.
pub(crate) fn described(route: &TopicRoute) -> Topic {
    Topic {
        name: route.name.clone(),
        id: route.id,
        partition_count: route.partitions.len() as u32,
        replication_factor: route.partitions.first().map_or(0, |partition| partition.replicas.len() as u32),
        awaits_replicas: route.awaits_replicas,
        config: route.kafka.effective(&route.config),
        labels: route.labels.clone(),
        created_at: route.created_at,
        partitions: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
