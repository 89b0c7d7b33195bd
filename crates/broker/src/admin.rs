//! Topics: make, describe, change, delete, trim; tokens, access rules and quotas. Any node answers; the controller's
//! leader decides.

mod access;
mod ask;
mod clocks;
mod controller;
mod error;
pub(crate) mod log_time;
mod mask;
pub mod partitions;
pub(crate) mod placement;
pub(crate) mod reports;
mod request;
mod upgrade;
mod validate;
mod wire;

pub use access::{AccessPage, ListAccess, NewToken, Rule, TokenInfo};
pub use error::Error;
pub use log_time::LogTimeReset;
pub use request::{CreateTopic, ListTopics, Topic, TopicPage, Trim, TrimFailed, UpdateTopic};
pub use upgrade::{FeatureUpdate, Features, UpgradeState};

pub(crate) use wire::{Answer, Call};

use crate::context::Context;
use crate::core::Core;
use crate::metrics;
use crate::routes::{Routes, TopicRoute};
use flotilla_types::error::Describe;
use flotilla_types::{LogIndex, Offset, Operation, ProducerEpoch, ProducerId, Resource, TopicId, TopicName};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Mutex;

/// Producer ids taken from the controller at once.
const PRODUCER_ID_BLOCK: u32 = 1000;
/// Topics of a page where the request says nothing, and at most.
const PAGE_DEFAULT: u32 = 100;
const PAGE_MAX: u32 = 1000;
/// How long a description waits to be fresh before it is refused.
const FRESH_WAIT: Duration = Duration::from_secs(2);
/// Pause before a node that has just started asks the controller again.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// Topics, partitions and their leaders, as administrators ask about them and change them.
pub(crate) struct Admin {
    core: Arc<Core>,
    /// Producer ids from the controller that were not given out yet.
    producer_ids: Mutex<(ProducerId, u32)>,
    upgrade: upgrade::Upgrade,
}

impl Deref for Admin {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl Admin {
    pub fn new(core: Arc<Core>) -> Self {
        Self { core, producer_ids: Mutex::default(), upgrade: upgrade::Upgrade::default() }
    }

    pub async fn create_topic(&self, context: &Context, create: CreateTopic) -> Result<Topic, Error> {
        self.counted(self.try_create(context, create).await)
    }

    async fn try_create(&self, context: &Context, create: CreateTopic) -> Result<Topic, Error> {
        validate::create(&create)?;
        // The same for every try of this call, so that a lost answer cannot turn into ALREADY_EXISTS.
        let request = (u128::from(self.random.bits()) << 64) | u128::from(self.random.bits()) | 1;
        let (topic, _) = self.ask_topic(Call::create(&create, request)).await?;
        if !create.validate_only {
            tracing::info!(topic = %topic.name, id = %topic.id.to_wire(), partitions = topic.partition_count,
                replicas = topic.replication_factor, client = %context.client, "topic created");
            self.await_leaders(context, &topic.name, topic.id).await;
        }
        Ok(topic)
    }

    pub async fn get_topic(&self, _context: &Context, name: &TopicName) -> Result<Topic, Error> {
        self.counted(self.try_get(name).await)
    }

    async fn try_get(&self, name: &TopicName) -> Result<Topic, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let route = find(&routes, name)?;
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
        let size = if list.page_size == 0 { PAGE_DEFAULT } else { list.page_size.min(PAGE_MAX) } as usize;
        let routes = self.routes();
        let mut matching = routes.topics.iter().filter(|(name, _)| {
            name.as_str().starts_with(prefix)
                && name.as_str() > list.page_token.as_str()
                && self.may(context, Operation::Describe, &Resource::topic(name.as_str()))
        });
        let topics: Vec<Topic> = matching.by_ref().take(size).map(|(_, route)| described(route)).collect();
        let more = matching.next().is_some();
        let last = topics.last().filter(|_| more).map(|topic| topic.name.to_string());
        Ok(TopicPage { topics, next_page_token: last.unwrap_or_default() })
    }

    pub async fn update_topic(&self, context: &Context, update: UpdateTopic) -> Result<Topic, Error> {
        self.counted(self.try_update(context, update).await)
    }

    async fn try_update(&self, context: &Context, update: UpdateTopic) -> Result<Topic, Error> {
        mask::check(&update.fields)?;
        let (topic, version) = self.ask_topic(Call::update(&update)).await?;
        if !update.validate_only {
            tracing::info!(topic = %topic.name, client = %context.client, "topic updated");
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
            None if self.freshen().await.is_ok() => Some(find(&self.routes(), name)?.id),
            id => id,
        };
        let call = Call::DeleteTopic { name: name.clone(), id };
        if let Answer::Done { version } = self.ask_controller(call).await? {
            tracing::info!(topic = %name, client = %context.client, "topic deleted");
            self.await_version(version, self.config.create_wait).await;
        }
        Ok(())
    }

    pub async fn trim(&self, context: &Context, trims: Vec<Trim>) -> Result<Vec<TrimFailed>, Error> {
        let mut failed = Vec::new();
        for trim in trims {
            let (topic, partition) = (trim.topic.clone(), trim.partition);
            match self.counted(self.trim_one(&trim).await) {
                Ok(log_start) => tracing::info!(topic = %topic, partition = %partition, %log_start,
                    client = %context.client, "log trimmed"),
                Err(error) => failed.push(TrimFailed { topic, partition, failure: error.describe() }),
            }
        }
        Ok(failed)
    }

    async fn trim_one(&self, trim: &Trim) -> Result<Offset, Error> {
        self.serving().map_err(Error::Quarantined)?;
        let begun = self.clock.monotonic();
        let mut may_be_applied = false;
        loop {
            let routes = self.routes();
            let (_, placed) = routes
                .find(&trim.topic, trim.partition, None)
                .map_err(|error| Error::NotFound { what: "partition", name: error.to_string() })?;
            let answer = match placed.leader {
                Some((node, _)) => {
                    self.ask(node, Call::Trim { shard: placed.shard, before: trim.before }).await
                }
                None => Err(Error::NoLeader("a leader election is in progress".to_owned())),
            };
            may_be_applied |= matches!(answer, Err(Error::OutcomeUnknown(_)));
            match answer {
                Ok(Answer::Trimmed { log_start }) => return Ok(log_start),
                Ok(other) => {
                    return Err(Error::OutcomeUnknown(format!(
                        "unexpected response from the leader: {other:?}"
                    )));
                }
                // A trim repeated is a trim: trying again is always safe.
                Err(
                    Error::NoLeader(_)
                    | Error::NotController(_)
                    | Error::ControllerAway(_)
                    | Error::OutcomeUnknown(_),
                ) if self.clock.monotonic().since(begun) < self.config.forward_timeout => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(error) if may_be_applied => return Err(error.with_outcome_unknown()),
                Err(error) => return Err(error),
            }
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
            match self
                .counted(self.ask_controller(Call::AllocateProducerIds { count: PRODUCER_ID_BLOCK }).await)?
            {
                Answer::ProducerIds { first, count } if count > 0 => *block = (first, count),
                other => {
                    return Err(Error::OutcomeUnknown(format!(
                        "unexpected response from the controller: {other:?}"
                    )));
                }
            }
        }
        let (id, left) = *block;
        *block = (id.next(), left - 1);
        Ok(id)
    }

    async fn ask_topic(&self, call: Call) -> Result<(Topic, LogIndex), Error> {
        match self.ask_controller(call).await? {
            Answer::Topic { topic, version } => Ok((topic, version)),
            other => {
                Err(Error::OutcomeUnknown(format!("unexpected response from the controller: {other:?}")))
            }
        }
    }

    /// Waits until this node knows what the controller knew when it was asked. What it knew before may be
    /// long out of date, after a restart or behind a network partition, without any sign of it.
    pub(crate) async fn freshen(&self) -> Result<(), Error> {
        self.serving().map_err(Error::Quarantined)?;
        let asked = tokio::time::timeout(FRESH_WAIT, self.ask_controller(Call::Version)).await;
        let version = match asked {
            Ok(Ok(Answer::Version { version })) => version,
            Ok(Ok(other)) => {
                return Err(Error::OutcomeUnknown(format!(
                    "unexpected response from the controller: {other:?}"
                )));
            }
            Ok(Err(error)) => return Err(error),
            Err(_) => return Err(Error::ControllerAway(format!("no response within {FRESH_WAIT:?}"))),
        };
        if self.await_version(version, FRESH_WAIT).await {
            self.has_caught_up.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let here = self.routes().version;
        Err(Error::ControllerAway(format!(
            "this node has applied the controller's log up to {here} of {version}: try another node"
        )))
    }

    /// Asks the controller once somebody was refused for what may only be missing here.
    pub(crate) async fn catch_up(self: Arc<Self>) {
        self.must_catch_up.notified().await;
        while self.freshen().await.is_err() {
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
    }

    /// Whether this node came to know `version` in time.
    async fn await_version(&self, version: LogIndex, wait: Duration) -> bool {
        let mut routes = self.watch_routes();
        let known = tokio::time::timeout(wait, routes.wait_for(|routes| routes.version >= version)).await;
        matches!(known, Ok(Ok(_)))
    }

    async fn await_leaders(&self, context: &Context, name: &TopicName, id: TopicId) {
        let wait = context.remaining(self.clock.monotonic(), self.config.create_wait);
        let led = |routes: &Arc<Routes>| {
            routes.topics.get(name).is_some_and(|topic| {
                topic.id == id && topic.partitions.iter().all(|partition| partition.leader.is_some())
            })
        };
        let mut routes = self.watch_routes();
        if tokio::time::timeout(wait, routes.wait_for(led)).await.is_err() {
            tracing::warn!(topic = %name, "not all partitions have a leader yet");
        }
    }

    pub(crate) fn counted<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &answer {
            metrics::count(&self.metrics.admin_errors, error.describe().reason);
        }
        answer
    }
}

pub(crate) fn find<'a>(routes: &'a Routes, name: &TopicName) -> Result<&'a Arc<TopicRoute>, Error> {
    let route = routes.topics.get(name);
    route.ok_or_else(|| Error::NotFound { what: "topic", name: name.to_string() })
}

/// Without its partitions' states.
fn described(route: &TopicRoute) -> Topic {
    Topic {
        name: route.name.clone(),
        id: route.id,
        partition_count: route.partitions.len() as u32,
        replication_factor: route.partitions.first().map_or(0, |partition| partition.replicas.len() as u32),
        config: route.config.clone(),
        labels: route.labels.clone(),
        created_at: route.created_at,
        partitions: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
