//! A look at a queue consumer from anywhere, also while it runs handlers. Cheap to clone.

use super::breaker::BreakerState;
use super::counts::SettlementCounts;
use super::ending::Ending;
use super::notice::Notice;
use super::shared::{Inside, Shared};
use crate::error::{Error, Result};
use bytes::Bytes;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::{Offset, PartitionId, TopicName};
use std::fmt;
use std::sync::Arc;

/// A handle for inspecting a queue worker from any task. See [`super::QueueConsumer::handle`].
#[derive(Clone, Debug)]
pub struct QueueHandle {
    pub(super) shared: Arc<Shared>,
}

/// The result of a settlement. See [`QueueHandle::on_settled`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Settled<'a> {
    /// Identifies the delivery.
    pub delivery_id: &'a Bytes,
    /// The record's topic.
    pub topic: &'a TopicName,
    /// The record's partition.
    pub partition: PartitionId,
    /// The record's offset.
    pub offset: Offset,
    /// `None` if the settlement took effect.
    pub error: Option<&'a Error>,
}

pub(crate) struct Observer(pub(crate) Box<dyn Fn(Settled) + Send + Sync>);

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observer")
    }
}

impl QueueHandle {
    /// Calls `observe` with the result of each of the application's settlements, including those in transactions. It
    /// must not block. Only the first call has an effect.
    pub fn on_settled(&self, observe: impl Fn(Settled) + Send + Sync + 'static) {
        let _ = self.shared.observer.set(Observer(Box::new(observe)));
    }

    /// Waits until the group exists in all of the worker's topics, or fails with the first error of one. Fails with
    /// `NOT_FOUND` while the worker waits for the creation of its queue.
    pub async fn opened(&self) -> Result<()> {
        let is_open = |inside: &Inside| {
            let names = &inside.topics.names;
            !names.is_empty() && names.iter().all(|topic| inside.group.opened.contains(topic))
        };
        let error = |inside: &Inside| {
            inside.errors.front().or(inside.topics.missing.as_ref().filter(|_| !is_open(inside))).cloned()
        };
        self.shared.until(|inside| is_open(inside) || error(inside).is_some()).await;
        self.shared.look(|inside| error(inside)).map_or(Ok(()), Err)
    }

    /// Starts no further record, and releases the prefetched ones.
    pub fn stop_receiving(&self) {
        let now = self.shared.now();
        self.shared.change(|inside| inside.leases.close(now));
    }

    /// Releases the records that the application has not settled. Their leases count as lost.
    pub fn release_all(&self) {
        for lease in self.shared.look(|inside| inside.leases.running()) {
            if !lease.is_settled() {
                drop(self.shared.settle(&lease, Ending::new(Outcome::Release)));
                lease.lost.raise();
            }
        }
    }

    /// Returns the group ID.
    pub fn group_id(&self) -> &str {
        &self.shared.group
    }

    /// Returns the member ID that identifies this worker to the leaders.
    pub fn member_id(&self) -> &str {
        &self.shared.member_id
    }

    /// Returns the number of records that the application is processing.
    pub fn in_work(&self) -> usize {
        self.shared.look(|inside| inside.leases.counts().0)
    }

    /// Returns the number of prefetched records that are waiting to be processed.
    pub fn waiting(&self) -> usize {
        self.shared.look(|inside| inside.leases.counts().1)
    }

    /// Whether the worker has received all records that it can get now: every partition has none left for it, has an
    /// [error](Self::trouble), or is paused by the circuit breaker. It is false while a leader scans a backlog for records
    /// that match the filter.
    ///
    /// Always false without [`QueueBuilder::track_idle`](super::QueueBuilder::track_idle).
    pub fn is_idle(&self) -> bool {
        self.shared.is_idle()
    }

    /// Returns the state of the circuit breaker.
    pub fn breaker(&self) -> BreakerState {
        self.shared.look(|inside| match (inside.is_breaker_open, inside.leases.counts().0) {
            (false, _) => BreakerState::Closed,
            (true, 0) => BreakerState::Open,
            (true, _) => BreakerState::HalfOpen,
        })
    }

    /// Returns the results of all settlements so far, including those of handlers.
    pub fn settlements(&self) -> SettlementCounts {
        *self.shared.settlements.lock()
    }

    /// Returns the error of the first settlement that was rejected or received no response. Settlements that
    /// are only [unconfirmed](Error::is_settlement_unconfirmed) are not errors in this sense.
    pub fn settlement_error(&self) -> Option<Error> {
        self.shared.settlement_error.get().cloned()
    }

    /// Returns up to 100 notices since the last call, oldest first. Notices are also logged as warnings.
    pub fn take_notices(&self) -> Vec<Notice> {
        self.shared.look(|inside| inside.notices.drain(..).collect())
    }

    /// Returns the partitions that currently cannot be consumed, with their errors. The worker keeps retrying
    /// them.
    pub fn trouble(&self) -> Vec<(TopicName, PartitionId, Error)> {
        self.shared.look(|inside| {
            let of = |((topic, partition), error): (&super::Key, &Error)| {
                (topic.clone(), *partition, error.clone())
            };
            inside.trouble.iter().map(of).collect()
        })
    }
}
