//! A look at a queue consumer from anywhere, also while it runs handlers. Cheap to clone.

use super::breaker::BreakerState;
use super::counts::SettlementCounts;
use super::notice::Notice;
use super::shared::Shared;
use crate::error::Error;
use flotilla_types::{PartitionId, TopicName};
use std::sync::Arc;

/// A handle for inspecting a queue worker from any task. See [`super::QueueConsumer::handle`].
#[derive(Clone, Debug)]
pub struct QueueHandle {
    pub(super) shared: Arc<Shared>,
}

impl QueueHandle {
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

    /// Whether the worker has received all records that it can get now: every partition has none left for it or has an
    /// [error](Self::trouble), or the circuit breaker is open. It is false while a leader scans a backlog for records
    /// that match the filter, except that older nodes do not report this.
    ///
    /// Always false without [`QueueBuilder::track_idle`](super::QueueBuilder::track_idle).
    pub fn is_idle(&self) -> bool {
        self.shared.is_idle()
    }

    /// Returns the state of the circuit breaker.
    pub fn breaker(&self) -> BreakerState {
        self.shared.look(|inside| inside.breaker)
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
