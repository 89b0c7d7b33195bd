//! Confirms a topic's settings with the controller before records are deleted.
//!
//! A node can lead a partition while it is cut off from the controller's leader. Its copy of the settings then lacks
//! changes that were acknowledged, without any local sign of it.

use crate::core::Core;
use crate::core::notices::Unconfirmed;
use crate::routes::TopicRoute;
use flotilla_types::{Monotonic, ShardId};
use std::time::Duration;

/// One confirmation covers the partitions that follow within this time.
const MAX_AGE: Duration = Duration::from_millis(500);

/// The confirmations of one round. Create it after the round has determined what is due.
pub(super) struct Confirmation<'a> {
    core: &'a Core,
    confirmed_at: Option<Monotonic>,
    /// After a failure, the rest of the round waits without further requests.
    unconfirmed: Option<Unconfirmed>,
}

impl<'a> Confirmation<'a> {
    pub const fn new(core: &'a Core) -> Self {
        Self { core, confirmed_at: None, unconfirmed: None }
    }

    /// Whether the controller has the settings of `topic`, which the caller is about to apply to `shard`.
    pub async fn confirm(&mut self, topic: &TopicRoute, shard: ShardId) -> bool {
        let clock = &self.core.clock;
        let is_recent = self.confirmed_at.is_some_and(|at| clock.monotonic().since(at) < MAX_AGE);
        if !is_recent && self.unconfirmed.is_none() {
            match self.core.freshen().await {
                Ok(()) => self.confirmed_at = Some(clock.monotonic()),
                Err(error) => {
                    self.unconfirmed = Some(Unconfirmed { shards: Vec::new(), why: error.to_string() });
                }
            }
        }
        if let Some(unconfirmed) = &mut self.unconfirmed {
            unconfirmed.shards.push(shard);
            return false;
        }
        let routes = self.core.routes();
        routes
            .topics
            .get(&topic.name)
            .is_some_and(|current| current.id == topic.id && current.resolved == topic.resolved)
    }

    /// Publishes the partitions that wait, for the health check and the metric.
    pub fn report(self) {
        let waiting = self.unconfirmed.as_ref().map_or(0, |unconfirmed| unconfirmed.shards.len());
        self.core.metrics.retention_waiting_partitions.set(waiting as i64);
        let mut published = self.core.notices.unconfirmed_retention.lock();
        match (&*published, &self.unconfirmed) {
            (None, Some(Unconfirmed { why, .. })) => {
                tracing::warn!(
                    partitions = waiting,
                    why,
                    "retention waits for the controller to confirm the settings"
                );
            }
            (Some(_), None) => tracing::info!("retention no longer waits for the controller"),
            _ => {}
        }
        *published = self.unconfirmed;
    }
}
