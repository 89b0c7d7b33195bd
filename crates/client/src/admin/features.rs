//! The cluster's feature level during a rolling upgrade. The calls are methods of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::convert::duration_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::features::State;
use flotilla_proto::v1::update_features_request::Action;
pub use flotilla_types::api::UpgradeState;
use flotilla_types::{FeatureLevel, LevelRange, NodeId, NodeSupport};
use std::time::Duration;

/// The feature level of the cluster and the levels that its nodes support.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Features {
    /// The cluster's feature level. It never decreases.
    pub level: FeatureLevel,
    /// The highest level that any connected node supports.
    pub target_level: FeatureLevel,
    /// The progress of the upgrade.
    pub state: UpgradeState,
    /// Time until the level rises automatically, if that is scheduled.
    pub finalize_in: Option<Duration>,
    /// The state in one human-readable line.
    pub detail: String,
    /// All nodes, as the responding node sees them.
    pub nodes: Vec<NodeSupport>,
}

impl Admin {
    /// Returns the feature level.
    pub async fn features(&self) -> Result<Features> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).get_features(v1::GetFeaturesRequest {}).await
        });
        Ok(Features::from_wire(response.await?))
    }

    /// Holds the current feature level until [`Admin::finalize_upgrade`], so that a rollback remains
    /// possible.
    pub async fn hold_upgrade(&self) -> Result<Features> {
        self.update_features(Action::Hold, &[]).await
    }

    /// Raises the feature level to the highest that all nodes support, and releases any hold. This cannot be
    /// undone. The upgrade proceeds without the offline nodes in `without`, which can then rejoin only with a
    /// build that supports the new level.
    pub async fn finalize_upgrade(&self, without: &[NodeId]) -> Result<Features> {
        self.update_features(Action::Finalize, without).await
    }

    async fn update_features(&self, action: Action, without: &[NodeId]) -> Result<Features> {
        let without_node_ids = without.iter().map(|node| node.get() as i32).collect();
        let request = v1::UpdateFeaturesRequest { action: action.into(), without_node_ids };
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { cluster(channel).update_features(request).await }
        });
        Ok(Features::from_wire(response.await?))
    }
}

impl Features {
    fn from_wire(wire: v1::Features) -> Self {
        let level = |number: i32| FeatureLevel(number as u32);
        let node = |node: &v1::features::NodeLevels| NodeSupport {
            node: NodeId(node.node_id as u32),
            levels: node
                .min_level
                .zip(node.max_level)
                .map(|(min, max)| LevelRange { min: level(min), max: level(max) }),
            online: node.online,
        };
        Self {
            level: level(wire.level),
            target_level: level(wire.target_level),
            state: match wire.state() {
                State::Finalized => UpgradeState::Finalized,
                State::Waiting => UpgradeState::Waiting,
                State::Scheduled => UpgradeState::Scheduled,
                State::Held => UpgradeState::Held,
                State::Unspecified => UpgradeState::Unknown,
            },
            finalize_in: wire.finalize_in.and_then(|left| duration_from_wire("finalize_in", left).ok()),
            nodes: wire.nodes.iter().map(node).collect(),
            detail: wire.detail,
        }
    }
}
