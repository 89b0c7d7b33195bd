//! Becoming a worker: which group, which topics, and how.

use super::breaker::BreakerOptions;
use super::config::QueueOptions;
use super::consumer::QueueConsumer;
use super::group::GroupView;
use crate::client::Inner;
use crate::error::{Error, Result};
use flotilla_filter::Filter;
use flotilla_types::{TopicName, duration, name};
use std::sync::Arc;
use std::time::Duration;

/// A builder for a [`QueueConsumer`]. Created by [`crate::Client::queue`].
#[derive(Clone, Debug)]
pub struct QueueBuilder {
    client: Arc<Inner>,
    group: String,
    /// `None` if they follow from the name.
    topics: Option<Vec<String>>,
    options: QueueOptions,
    handler_timeout: Option<Duration>,
    view: GroupView,
}

impl QueueBuilder {
    /// Sets the topics to consume. By default, the worker consumes the topics of its queue, including those that are
    /// added later, or else the topic of that name. If neither exists, it reports [`Notice::QueueMissing`](super::Notice)
    /// and waits.
    pub fn topics<T: Into<String>>(mut self, topics: impl IntoIterator<Item = T>) -> Self {
        self.topics = Some(topics.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the filter that the group gets if this worker creates it. If the group exists with a different filter or
    /// without one, the worker fails with `INVALID_ARGUMENT`. By default, and once it is running, the worker uses the
    /// group's current filter.
    pub fn filter(mut self, filter: Filter) -> Self {
        crate::admin::warnings::log(&filter.warnings());
        self.view.request_filter(&filter);
        self
    }

    /// Makes this a canary worker, which receives only the group's [canary share](super::admin::QueueChanges::canary)
    /// and is idle while the group has none. Default false.
    pub fn canary(mut self, is_canary: bool) -> Self {
        self.view.is_canary = is_canary;
        self
    }

    /// Enables [`QueueHandle::is_idle`](super::QueueHandle::is_idle), which costs a message from a leader whenever it
    /// runs out of records for this worker. Default false.
    pub fn track_idle(mut self, is_enabled: bool) -> Self {
        self.view.tracks_idle = is_enabled;
        self
    }

    /// Requests records only during [`QueueHandle::receive_batch`](super::QueueHandle::receive_batch), regardless of the
    /// concurrency and the prefetch limit.
    pub fn on_demand(mut self) -> Self {
        self.view.is_on_demand = true;
        self
    }

    /// Whether leases are extended until their records are settled. Default true.
    pub fn auto_extend(mut self, is_enabled: bool) -> Self {
        self.view.extends_manually = !is_enabled;
        self
    }

    /// Replaces all options.
    pub fn options(mut self, options: QueueOptions) -> Self {
        self.options = options;
        self
    }

    /// See [`QueueOptions::concurrency`].
    pub fn concurrency(mut self, records: usize) -> Self {
        self.options.concurrency = records;
        self
    }

    /// See [`QueueOptions::prefetch`].
    pub fn prefetch(mut self, records: usize) -> Self {
        self.options.prefetch = records;
        self
    }

    /// See [`QueueOptions::lease`].
    pub fn lease(mut self, lease: Duration) -> Self {
        self.options.lease = lease;
        self
    }

    /// See [`QueueOptions::close_timeout`].
    pub fn close_timeout(mut self, timeout: Duration) -> Self {
        self.options.close_timeout = timeout;
        self
    }

    /// See [`QueueOptions::breaker`].
    pub fn breaker(mut self, breaker: BreakerOptions) -> Self {
        self.options.breaker = breaker;
        self
    }

    /// Limits how long a [handler](QueueConsumer::run) may run. A handler that exceeds the limit is cancelled
    /// at its next `.await`, and its attempt fails with a reason such as `timed out after 30s`. Default: no
    /// limit. [`start`](Self::start) rejects a value outside [`QueueOptions::HANDLER_TIMEOUT`].
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.handler_timeout = Some(timeout);
        self
    }

    /// Validates the configuration and starts receiving records.
    ///
    /// Must be called inside a tokio runtime.
    pub fn start(self) -> Result<QueueConsumer> {
        name::check_id(&self.group).map_err(|error| Error::invalid(format!("group id: {error}")))?;
        let mut topics = Vec::new();
        for topic in self.topics.iter().flatten() {
            let topic = TopicName::new(topic).map_err(|error| Error::invalid(format!("topic: {error}")))?;
            // Two streams to one partition would be two workers that take each other for one.
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }
        if topics.is_empty() && self.topics.is_some() {
            return Err(Error::invalid("no topics were given"));
        }
        let range = QueueOptions::HANDLER_TIMEOUT;
        if let Some(timeout) = self.handler_timeout.filter(|timeout| !range.contains(timeout)) {
            let [timeout, min, max] = [timeout, *range.start(), *range.end()].map(duration::format);
            return Err(Error::invalid(format!("handler_timeout is {timeout}, expected {min} to {max}")));
        }
        Ok(QueueConsumer::start(
            self.client,
            self.group,
            topics,
            self.options,
            self.handler_timeout,
            self.view,
        ))
    }
}

impl crate::Client {
    /// Returns a builder for a worker of a queue group. Each record is delivered to one of the group's
    /// workers, and is redelivered until it is processed or dead-lettered. A worker creates a missing group when it
    /// starts, and fails with `NOT_FOUND` if the group is deleted later.
    ///
    /// ```no_run
    /// # async fn example(client: flotilla_client::Client) -> flotilla_client::Result<()> {
    /// let mut worker = client.queue("billing").topics(["orders"]).concurrency(8).start()?;
    /// let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    /// worker
    ///     .run_until(interrupted, |order| async move {
    ///         println!("order at {}: attempt {}", order.offset, order.attempt());
    ///         Ok(()) // acknowledges the record; an error would retry it
    ///     })
    ///     .await?;
    /// worker.close().await
    /// # }
    /// ```
    pub fn queue(&self, group: impl Into<String>) -> QueueBuilder {
        let group = group.into();
        QueueBuilder {
            client: self.inner(),
            topics: None,
            group,
            options: QueueOptions::default(),
            handler_timeout: None,
            view: GroupView::default(),
        }
    }
}
