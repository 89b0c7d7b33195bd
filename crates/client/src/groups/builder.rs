//! Becoming a member: which group, what to read, and how.

use super::config::{GroupOptions, OffsetReset};
use super::consumer::GroupConsumer;
use super::event::{Listener, NoListener};
use super::member::Subscription;
use crate::client::Inner;
use crate::error::{Error, Result};
use flotilla_filter::Filter;
use flotilla_types::limits::TOPIC_PATTERN_MAX_LEN;
use flotilla_types::{TopicName, name};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Longest assignor, rack and client id, in bytes.
const TEXT_MAX: usize = flotilla_types::limits::NAME_MAX_LEN;

/// A builder for a [`GroupConsumer`]. Created by [`crate::Client::group`].
pub struct GroupBuilder {
    client: Arc<Inner>,
    group: String,
    subscription: Subscription,
    filter: Option<Filter>,
    options: GroupOptions,
    listener: Arc<dyn Listener>,
}

impl fmt::Debug for GroupBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupBuilder")
            .field("group", &self.group)
            .field("subscription", &self.subscription)
            .field("filter", &self.filter)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl GroupBuilder {
    pub(crate) fn new(client: Arc<Inner>, group: String) -> Self {
        let (subscription, options) = (Subscription::default(), GroupOptions::default());
        Self { client, group, subscription, filter: None, options, listener: Arc::new(NoListener) }
    }

    /// Subscribes to these topics. A topic that does not exist yet is consumed once it is created.
    pub fn topics<T: Into<String>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        self.subscription.topics = topics.into_iter().map(Into::into).collect();
        self
    }

    /// Subscribes to all current and future topics whose entire name matches this regular expression.
    pub fn pattern(mut self, pattern: impl Into<String>) -> Self {
        self.subscription.pattern = pattern.into();
        self
    }

    /// Requires the group to have this filter. It becomes the filter of a new group. If an existing group has a
    /// different filter or none, `poll` fails with `INVALID_ARGUMENT`.
    ///
    /// Without this call, the member uses the group's filter. In both cases it follows later changes by
    /// [`crate::Admin::set_group_filter`].
    pub fn filter(mut self, filter: Filter) -> Self {
        crate::admin::warnings::log(&filter.warnings());
        self.filter = Some(filter);
        self
    }

    /// Replaces all options.
    pub fn options(mut self, options: GroupOptions) -> Self {
        self.options = options;
        self
    }

    /// See [`GroupOptions::assignor`].
    pub fn assignor(mut self, assignor: impl Into<String>) -> Self {
        self.options.assignor = assignor.into();
        self
    }

    /// See [`GroupOptions::instance_id`].
    pub fn instance_id(mut self, instance: impl Into<String>) -> Self {
        self.options.instance_id = Some(instance.into());
        self
    }

    /// See [`GroupOptions::rack_id`].
    pub fn rack_id(mut self, rack: impl Into<String>) -> Self {
        self.options.rack_id = rack.into();
        self
    }

    /// See [`GroupOptions::offset_reset`].
    pub fn offset_reset(mut self, reset: OffsetReset) -> Self {
        self.options.offset_reset = reset;
        self
    }

    /// See [`GroupOptions::auto_commit`].
    pub fn auto_commit(mut self, every: Option<Duration>) -> Self {
        self.options.auto_commit = every;
        self
    }

    /// See [`GroupOptions::transactional`].
    pub fn transactional(mut self) -> Self {
        self.options.transactional = true;
        self
    }

    /// See [`GroupOptions::rebalance_timeout`].
    pub fn rebalance_timeout(mut self, timeout: Duration) -> Self {
        self.options.rebalance_timeout = timeout;
        self
    }

    /// See [`GroupOptions::max_poll_interval`].
    pub fn max_poll_interval(mut self, interval: Duration) -> Self {
        self.options.max_poll_interval = interval;
        self
    }

    /// Sets the rebalance listener.
    pub fn listener(mut self, listener: Arc<dyn Listener>) -> Self {
        self.listener = listener;
        self
    }

    /// Validates the configuration and starts joining the group. Use [`GroupConsumer::poll`] to receive
    /// records.
    ///
    /// Must be called inside a tokio runtime.
    pub fn start(mut self) -> Result<GroupConsumer> {
        if self.options.rack_id.is_empty() {
            self.options.rack_id = self.options.consumer.rack.clone().unwrap_or_default();
        }
        let invalid = |what: &str, error: &dyn fmt::Display| Error::invalid(format!("{what}: {error}"));
        name::check_id(&self.group).map_err(|error| invalid("group id", &error))?;
        check(&self.subscription)?;
        if let Some(instance) = &self.options.instance_id {
            flotilla_types::InstanceId::new(instance).map_err(|error| invalid("instance id", &error))?;
        }
        let texts = [&self.options.assignor, &self.options.rack_id, &self.options.client_id];
        if let Some(text) = texts.into_iter().find(|text| text.len() > TEXT_MAX) {
            let message =
                format!("assignor, rack id or client id has {} bytes, limit {TEXT_MAX}", text.len());
            return Err(Error::invalid(message));
        }
        Ok(GroupConsumer::start(
            self.client,
            self.group,
            self.subscription,
            self.filter,
            self.options,
            self.listener,
        ))
    }
}

/// Refuses subscriptions that no coordinator accepts.
pub(crate) fn check(subscription: &Subscription) -> Result<()> {
    let Subscription { topics, pattern } = subscription;
    if topics.is_empty() && pattern.is_empty() {
        return Err(Error::invalid("no topics or topic pattern were given"));
    }
    for topic in topics {
        TopicName::new(topic).map_err(|error| Error::invalid(format!("topic: {error}")))?;
    }
    if pattern.len() > TOPIC_PATTERN_MAX_LEN {
        let message = format!("pattern has {} bytes, limit {TOPIC_PATTERN_MAX_LEN}", pattern.len());
        return Err(Error::invalid(message));
    }
    Ok(())
}
