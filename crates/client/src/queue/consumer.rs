//! The application's side of a queue: records one by one, or handlers that are given them.

use super::config::QueueOptions;
use super::group::GroupView;
use super::handle::QueueHandle;
use super::record::LeasedRecord;
use super::shared::Shared;
use super::{named, topic};
use crate::client::Inner;
use crate::error::{Error, Result};
use crate::task::Owned;
use flotilla_types::{PartitionId, TopicName};
use futures::Stream;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// A worker of a queue group. Created by [`crate::Client::queue`]. All methods of [`QueueHandle`] are
/// available on it.
///
/// Close it with [`QueueConsumer::close`]. If it is dropped without closing, its records are redelivered only
/// when their leases expire, which counts as a failed attempt.
#[derive(Debug)]
pub struct QueueConsumer {
    handle: QueueHandle,
    pub(super) handler_timeout: Option<Duration>,
    tasks: Vec<Owned>,
}

impl Drop for QueueConsumer {
    fn drop(&mut self) {
        // Before the tasks are aborted, which would fail the same settlements asynchronously.
        self.handle.shared.abandon();
        self.tasks.clear();
    }
}

impl Deref for QueueConsumer {
    type Target = QueueHandle;

    fn deref(&self) -> &QueueHandle {
        &self.handle
    }
}

impl QueueConsumer {
    pub(super) fn start(
        client: Arc<Inner>,
        group: String,
        topics: Vec<TopicName>,
        options: QueueOptions,
        handler_timeout: Option<Duration>,
        view: GroupView,
    ) -> Self {
        let shared = Arc::new(Shared::new(client, group, topics.clone(), options, view));
        // The first partition represents a topic until its metadata arrives.
        for topic in &topics {
            shared.set_idle(&(topic.clone(), PartitionId(0)), false);
        }
        let mut tasks = vec![Owned::spawn(keep(Arc::clone(&shared)))];
        tasks.extend(topics.is_empty().then(|| Owned::spawn(named::run(Arc::clone(&shared)))));
        tasks.extend(topics.into_iter().map(|topic| Owned::spawn(topic::run(Arc::clone(&shared), topic))));
        Self { handle: QueueHandle { shared }, handler_timeout, tasks }
    }

    /// Returns a handle for inspecting this worker from other tasks.
    pub fn handle(&self) -> QueueHandle {
        self.handle.clone()
    }

    /// Waits until a record is available and fewer than [`QueueOptions::concurrency`] records are in flight,
    /// then returns the record. This method is cancel safe.
    ///
    /// An error means that one topic or partition is no longer consumed. The others continue.
    pub async fn receive(&mut self) -> Result<LeasedRecord> {
        loop {
            if let Some(record) = self.begun(1).await?.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns up to `most` records that are available together, or no records if `timeout` expires first.
    /// The number is also limited by [`QueueOptions::concurrency`].
    pub async fn receive_up_to(&mut self, most: usize, timeout: Duration) -> Result<Vec<LeasedRecord>> {
        let begun = self.begun(most.max(1));
        tokio::time::timeout(timeout, begun).await.unwrap_or_else(|_| Ok(Vec::new()))
    }

    /// Returns the records as a stream. An error item applies to one partition, and the others continue.
    pub fn records(&mut self) -> impl Stream<Item = Result<LeasedRecord>> + '_ {
        futures::stream::unfold(self, |consumer| async move { Some((consumer.receive().await, consumer)) })
    }

    /// Waits for records that may be begun.
    async fn begun(&self, most: usize) -> Result<Vec<LeasedRecord>> {
        let shared = &self.handle.shared;
        let mut versions = shared.watch();
        loop {
            versions.borrow_and_update();
            let begun = shared.begin(most)?;
            if !begun.is_empty() {
                return Ok(begun.into_iter().map(|begun| LeasedRecord::new(begun, shared)).collect());
            }
            let _ = versions.changed().await; // the sender lives in `shared`
        }
    }

    /// Shuts down gracefully. Releases prefetched records immediately, and waits up to
    /// [`QueueOptions::close_timeout`] for in-flight records to be settled. An error means that some were not
    /// settled. They are redelivered when their leases expire.
    pub async fn close(self) -> Result<()> {
        let shared = &self.handle.shared;
        self.stop_receiving();
        let within = shared.options.close_timeout;
        let over = async {
            shared.until(|inside| inside.leases.held() == 0).await;
            shared.end();
            shared.until(|inside| !inside.leases.reads(None)).await;
        };
        let _ = tokio::time::timeout(within, over).await;
        match shared.look(|inside| inside.leases.held()) {
            0 => Ok(()),
            left => {
                let group = &shared.group;
                let (records, were) = if left == 1 { ("record", "was") } else { ("records", "were") };
                let message =
                    format!("{left} {records} of group {group} {were} not settled within {within:?}");
                Err(Error::outcome_unknown(message))
            }
        }
    }
}

/// Extends leases, and lets nothing wait for too long.
async fn keep(shared: Arc<Shared>) {
    let mut versions = shared.watch();
    loop {
        versions.borrow_and_update();
        if !shared.look(|inside| inside.leases.needs_checks()) {
            if versions.changed().await.is_err() {
                return;
            }
            continue;
        }
        tokio::time::sleep(shared.look(|inside| inside.leases.check_interval())).await;
        let now = shared.now();
        let over = shared.look(|inside| inside.leases.look(now));
        if !over.is_empty() {
            shared.change(|_| ());
            shared.finish(over);
        }
    }
}
