//! Makes the review of a change and its write atomic: the write names the state that was reviewed, and the controller's leader
//! refuses it if that has changed.

use super::Core;
use super::control::Error;
use crate::consent::Basis;
use crate::context::Context;
use crate::forward::RequestError;
use crate::routes::{DEFAULT_PREFIX, KafkaConfigs};
use flotilla_machine::controller::{Controller, GroupRecord};
use flotilla_types::error::Describe;
use flotilla_types::topic::{ResolvedSettings, TopicSettings};
use flotilla_types::{Failure, GroupId, LogIndex, Reason, TopicId, TopicName};
use futures::future::{BoxFuture, Either};
use std::collections::BTreeMap;
use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};

/// Each conflict means that another change succeeded, so this many concurrent changes all complete.
const ATTEMPTS_MAX: usize = 64;
/// The `resource` of the failure for an outdated basis.
const OUTDATED: &str = "reviewed state";

type Labels = BTreeMap<String, String>;

/// Excludes the writes that could invalidate a basis.
pub(crate) type ChangeGuard<'a> = Either<RwLockReadGuard<'a, ()>, RwLockWriteGuard<'a, ()>>;

/// A topic with everything that depends on it, as of one entry of the controller.
#[derive(Clone, Debug)]
pub(crate) struct TopicState {
    pub name: TopicName,
    pub id: TopicId,
    pub config: TopicSettings,
    pub labels: Labels,
    /// The cluster's defaults of Kafka's configs.
    pub defaults: Labels,
    /// The ID of the request that created it.
    pub request: u128,
    pub groups: BTreeMap<GroupId, GroupRecord>,
    /// Each with the entry that created it.
    pub schedules: Vec<(String, LogIndex)>,
}

impl TopicState {
    pub fn of(state: &Controller, name: &TopicName) -> Option<Self> {
        let topic = state.topics().get(name)?;
        let default = |(name, value): (&String, &String)| {
            Some((name.strip_prefix(DEFAULT_PREFIX)?.to_owned(), value.clone()))
        };
        let groups = state
            .queue_groups()
            .of_topic(topic.id)
            .filter(|(_, record)| record.topics.contains_key(&topic.id));
        let schedules =
            state.schedules().iter().filter(|(_, schedule)| schedule.definition.topic == topic.id);
        Some(Self {
            name: name.clone(),
            id: topic.id,
            config: topic.config.clone(),
            labels: topic.labels.clone(),
            defaults: state.settings().iter().filter_map(default).collect(),
            request: topic.request,
            groups: groups.map(|(group, record)| (group.clone(), record.clone())).collect(),
            schedules: schedules.map(|(name, schedule)| (name.clone(), schedule.created)).collect(),
        })
    }

    /// The settings that apply, without a default size limit, which deletes no job.
    pub fn resolved(&self) -> ResolvedSettings {
        let mut resolved =
            KafkaConfigs::new(&self.config, &self.labels, &self.defaults).effective(&self.config).resolved();
        resolved.retention_bytes = resolved.retention_bytes.and(self.config.retention_bytes);
        resolved
    }

    pub fn basis(&self) -> Basis {
        let own = self.config.entries().into_iter();
        let own = own.filter_map(|(setting, value)| Some((setting.name.to_owned(), value?.to_string())));
        Basis {
            topic: self.id,
            settings: own.chain(self.defaults.clone()).collect(),
            labels: self.labels.clone(),
            groups: self.groups.iter().map(|(group, record)| (group.clone(), record.revision)).collect(),
            schedules: self.schedules.iter().map(|(_, created)| *created).collect(),
        }
    }
}

impl Core {
    /// Reads this node's replica of the controller.
    pub(crate) fn topic_state(&self, name: &TopicName) -> Result<TopicState, Error> {
        let state = self.read_controller(|state| TopicState::of(state, name))?;
        state.ok_or_else(|| Error::NotFound { what: "topic", name: name.to_string() })
    }

    /// On the controller's leader, checks the bases of a write. Hold the result until the write is applied. Writes without a
    /// basis share the lock, so they are still committed together. A deleted topic is left for the write to report.
    #[crate::boxed]
    pub(crate) async fn guard_change<'a>(&'a self, bases: &'a [Basis]) -> Result<ChangeGuard<'a>, Error> {
        if bases.is_empty() {
            return Ok(Either::Left(self.change_lock.read().await));
        }
        let guard = self.change_lock.write().await;
        self.confirmed_controller().await?;
        let changed = self.read_controller(|state| {
            bases.iter().find_map(|basis| {
                let current = TopicState::of(state, state.topic_by_id(basis.topic)?.0)?;
                (current.basis() != *basis).then_some(current.name)
            })
        })?;
        let Some(name) = changed else { return Ok(Either::Right(guard)) };
        let message = format!("topic {name} or its queues were changed concurrently; retry the request");
        Err(Error::remote(Failure::new(Reason::Overloaded, message).with("resource", OUTDATED)))
    }
}

/// Whether a write was refused because of its basis.
pub(crate) fn is_outdated(error: &impl Describe) -> bool {
    error.describe().metadata.iter().any(|(key, value)| *key == "resource" && value == OUTDATED)
}

/// Repeats a review and its write while the basis is outdated. Both must be idempotent. If the context already has a basis, the
/// caller that reviewed it repeats them instead.
pub(crate) async fn until_current<'a, T, E: Describe>(
    context: &Context,
    attempt: impl Fn() -> BoxFuture<'a, Result<T, E>>,
) -> Result<T, E> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(error) if is_outdated(&error) && context.consent.bases().is_empty() => {}
            result => return result,
        }
    }
    attempt().await
}
