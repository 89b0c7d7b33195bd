//! Checks the feature level that a call requires.

use super::Core;
use flotilla_machine::Command;
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, FeatureLevel, Reason, ShardId};
use std::time::Duration;

/// The backoff of a call that waits for the first level of a new cluster.
const BACKOFF: Duration = Duration::from_millis(100);

impl Core {
    /// Refuses a call that requires a higher feature level than the cluster has, and names the nodes that keep the
    /// level from rising. Commands are checked when they are proposed; call this before forwarding a new kind of call.
    ///
    /// The failure is retriable while a new cluster has not set its first level.
    pub fn require_level(&self, required: FeatureLevel) -> Result<(), Failure> {
        let quarantined = |why| Failure::new(Reason::StorageFailure, format!("node is quarantined: {why}"));
        let host = &self.serving().map_err(quarantined)?.host;
        // Read first, because the level rises before the bootstrap ends.
        let is_new = host.level() == FeatureLevel::OLDEST && self.is_bootstrapping();
        host.require_level(required).map_err(|error| {
            if !is_new || error.blockers.iter().any(|node| node.lacks(required)) {
                return error.describe();
            }
            let failure = error.failure("the new cluster has not set its feature level yet".to_owned());
            failure.action(Action::Retry).retry_after(BACKOFF)
        })
    }

    /// Whether commands of this level may be proposed.
    pub(crate) fn has_level(&self, level: FeatureLevel) -> bool {
        self.serving.as_ref().is_ok_and(|serving| serving.host.level() >= level)
    }

    /// Makes a shard that this node leads apply the next proposals with the rules of the cluster's level. A shard
    /// starts without a level. If this proposal fails, so do those.
    pub(crate) fn adopt_level(&self, shard: &Shard) {
        let level = self.serving.as_ref().map_or(FeatureLevel::OLDEST, |serving| serving.host.level());
        if shard.read(flotilla_machine::Shard::level) < level {
            drop(shard.propose(Command::AdoptLevel(level), bytes::Bytes::new()));
        }
    }

    /// Whether a new cluster is about to set its first level: it has none, and no node prevents it.
    pub fn is_initializing_level(&self) -> bool {
        self.require_level(FeatureLevel::LATEST).is_err_and(|failure| failure.action == Action::Retry)
    }

    fn is_bootstrapping(&self) -> bool {
        let Some(shard) = self.shard(ShardId::CONTROLLER) else { return false };
        shard.read(|state| state.controller().is_some_and(|controller| controller.coordinators().is_empty()))
    }
}
