//! A look at a queue consumer from anywhere, also while it runs handlers. Cheap to clone.

use super::breaker::BreakerState;
use super::counts::SettlementCounts;
use super::notice::Notice;
use super::shared::Shared;
use crate::error::Error;
use flotilla_types::{PartitionId, TopicName};
use std::sync::Arc;

/// A queue consumer, from anywhere. See [`super::QueueConsumer::handle`].
#[derive(Clone, Debug)]
pub struct QueueHandle {
    pub(super) shared: Arc<Shared>,
}

impl QueueHandle {
    /// The group.
    pub fn group_id(&self) -> &str {
        &self.shared.group
    }

    /// This worker, as leaders know it.
    pub fn member_id(&self) -> &str {
        &self.shared.member_id
    }

    /// Records that the application works on.
    pub fn in_work(&self) -> usize {
        self.shared.look(|inside| inside.leases.counts().0)
    }

    /// Records that wait here for a place.
    pub fn waiting(&self) -> usize {
        self.shared.look(|inside| inside.leases.counts().1)
    }

    /// Whether handlers are given records, or a rest because they keep failing.
    pub fn breaker(&self) -> BreakerState {
        self.shared.look(|inside| inside.breaker)
    }

    /// What the cluster has done with the settlements so far, including those of handlers.
    pub fn settlements(&self) -> SettlementCounts {
        *self.shared.settlements.lock()
    }

    /// The notices since the last call, oldest first, at most 100. They are also logged as warnings.
    pub fn take_notices(&self) -> Vec<Notice> {
        self.shared.look(|inside| inside.notices.drain(..).collect())
    }

    /// Partitions from which nothing comes at the moment, and why. They are tried again all the time.
    pub fn trouble(&self) -> Vec<(TopicName, PartitionId, Error)> {
        self.shared.look(|inside| {
            let of = |((topic, partition), error): (&super::Key, &Error)| {
                (topic.clone(), *partition, error.clone())
            };
            inside.trouble.iter().map(of).collect()
        })
    }
}
