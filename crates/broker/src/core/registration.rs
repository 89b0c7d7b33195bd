//! Whether the controller's state applies to this node's store, and how far the store's replicas are rebuilt.
//!
//! A new store replays the controller's log from an earlier point. Until it reaches its own registration, the state
//! describes the replicas of a previous store, which must not be started empty.

use super::{Core, Serving};
use flotilla_machine::Kind;
use flotilla_machine::controller::Controller;
use flotilla_store::ReplicaRecord;
use flotilla_types::{FeatureLevel, Generation, LogIndex, Mutant, ShardId, planted};
use serde::{Deserialize, Serialize};

/// The controller's response to a store that joins or replaces another. A founder's first store has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The controller's log index of the registration. Of two stores of a node, the one with the higher epoch is valid.
    pub epoch: LogIndex,
    /// The generation of the node's replica of the controller.
    pub controller_generation: Generation,
    /// The cluster's feature level at that time.
    pub level: FeatureLevel,
}

impl Core {
    /// Starts this node's replica of the controller. A store that has returned may have an earlier generation, which the
    /// controller has removed in the meantime.
    pub(crate) async fn start_controller(&self, serving: &Serving) -> Result<(), flotilla_raft::Error> {
        let (shard, host) = (ShardId::CONTROLLER, &serving.host);
        let Registration { controller_generation: generation, level, .. } = self.info.registration;
        let raised = serving.store.level().raise(level);
        raised.map_err(|error| flotilla_raft::Error::Refused { shard, why: error.to_string() })?;
        if let Some(ReplicaRecord::Live(earlier)) = host.stored_replica(shard)?
            && earlier < generation
        {
            host.remove_replica(shard, earlier).await?;
        }
        let voters = self.info.initial.iter().map(|node| node.id).collect();
        host.start_replica(shard, Kind::Controller, generation, Some(voters)).await.map(drop)
    }

    /// Whether this state of the controller includes the registration of this store.
    pub(crate) fn includes_registration(&self, controller: &Controller) -> bool {
        controller.store_epoch(self.info.id) >= self.info.registration.epoch
    }

    /// Whether the replicas that this state of the controller places on this node belong to this store.
    pub(crate) fn owns_replicas(&self, controller: &Controller) -> bool {
        controller.store_epoch(self.info.id) == self.info.registration.epoch
            || planted(Mutant::RegistrationIgnored)
    }

    /// Whether this node knows the cluster's metadata. A new store does not until its controller replica has caught up.
    pub fn has_metadata(&self) -> bool {
        self.info.registration.epoch == LogIndex(0) || self.routes.load().cluster.is_some()
    }

    /// The number of this node's replicas that are being rebuilt. Shards that have lost their majority do not count,
    /// because they make no progress.
    pub fn rebuilding_replicas(&self) -> usize {
        let routes = self.routes.load();
        routes
            .healing
            .values()
            .filter(|shard| !shard.is_lost && shard.rebuilding.contains(&self.info.id))
            .count()
    }

    /// Whether all replicas of this node's earlier stores have been rebuilt, so that their files are no longer needed.
    pub fn is_healed(&self) -> bool {
        let (routes, own) = (self.routes.load(), &self.info.id);
        let is_pending =
            routes.healing.values().any(|shard| shard.rebuilding.contains(own) || shard.lost.contains(own));
        routes.cluster.is_some() && self.serving.is_ok() && !is_pending
    }
}
