//! The state of an upgrade, and the rules that derive the next feature level from it.

use crate::core::control::Error;
use crate::forward::RequestError;
pub use flotilla_types::api::UpgradeState;
use flotilla_types::{FeatureLevel, LevelTooLow, NodeId, NodeSupport, duration};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The feature level of the cluster and the levels that its nodes support.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Features {
    /// The level of the cluster.
    pub level: FeatureLevel,
    /// Whether the level rises only on request.
    pub held: bool,
    /// Time until the level rises automatically, if that is scheduled.
    pub finalize_in: Option<Duration>,
    /// All nodes, by id.
    pub nodes: Vec<NodeSupport>,
}

/// A request to change how the level rises.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeatureUpdate {
    /// Keep the current level until the next `Finalize`.
    Hold,
    /// Raise the level now, and end a hold.
    Finalize {
        /// Offline nodes that are not waited for.
        without: Vec<NodeId>,
    },
}

impl fmt::Display for FeatureUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Finalize { without } = self else { return f.write_str("hold") };
        f.write_str("finalize")?;
        // The list is not validated yet, and goes to the audit log.
        without.iter().take(20).try_for_each(|node| write!(f, " without={node}"))
    }
}

impl Features {
    /// The progress of the upgrade.
    pub fn state(&self) -> UpgradeState {
        match self.finalize_in {
            _ if self.held => UpgradeState::Held,
            Some(_) => UpgradeState::Scheduled,
            None if self.target_level() > self.level => UpgradeState::Waiting,
            None => UpgradeState::Finalized,
        }
    }

    /// The highest level that any connected node supports.
    pub fn target_level(&self) -> FeatureLevel {
        self.online_levels().fold(self.level, Ord::max)
    }

    /// The state in one line.
    pub fn detail(&self) -> String {
        let (level, target) = (self.level, self.target_level());
        let state = match (self.state(), self.finalize_in) {
            (UpgradeState::Held, _) => ", held until `flotilla cluster upgrade finalize`".to_owned(),
            (_, Some(left)) => {
                let unit = if left.as_secs() >= 60 { 60 } else { 1 };
                let left = duration::format(Duration::from_secs(left.as_secs().div_ceil(unit).max(1) * unit));
                format!(", rises to {} in {left}", self.common_level().unwrap_or(target))
            }
            (UpgradeState::Waiting, _) => {
                format!(", cannot rise yet: {}", self.too_low(&[]).reasons())
            }
            _ => String::new(),
        };
        let outdated = self.outdated().map(|node| format!("; node {node} is refused until it is upgraded"));
        format!("feature level {level}{state}{}", outdated.collect::<Vec<_>>().concat())
    }

    /// Nodes that were last seen with a build that does not support the cluster's level.
    pub fn outdated(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|node| node.lacks(self.level)).map(|node| node.node)
    }

    /// The highest level that all nodes support; `None` unless all are connected.
    pub(super) fn common_level(&self) -> Option<FeatureLevel> {
        let is_complete = self.nodes.iter().all(|node| node.supports(FeatureLevel::OLDEST));
        self.online_levels().min().filter(|_| is_complete)
    }

    /// The level of a new cluster: the highest one of all nodes that have completed a handshake, even if they have stopped.
    pub(super) fn initial_level(&self) -> FeatureLevel {
        self.nodes.iter().filter_map(|node| Some(node.levels?.max)).min().unwrap_or_default()
    }

    /// The level after a request to finalize without these nodes.
    pub fn finalize_level(&self, without: &[NodeId]) -> Result<FeatureLevel, Error> {
        if let Some(unknown) = without.iter().find(|id| self.nodes.iter().all(|node| node.node != **id)) {
            return Err(Error::NotFound { what: "node", name: unknown.to_string() });
        }
        let error = self.too_low(without);
        if self.target_level() == self.level || error.blockers.is_empty() {
            return Ok(self.online_levels().min().unwrap_or_default().max(self.level));
        }
        let remedy = if error.blockers.iter().any(|node| node.online) {
            "upgrade every running node first"
        } else {
            "start the offline nodes, or exclude them with --without; an excluded node can return only with a newer build"
        };
        let message =
            format!("cannot raise the feature level to {}: {}; {remedy}", error.required, error.reasons());
        Err(Error::remote(error.failure(message)))
    }

    /// What keeps the level from rising. A running node always counts, because the cluster would cut it off.
    fn too_low(&self, without: &[NodeId]) -> LevelTooLow {
        let counted = self.nodes.iter().filter(|node| node.online || !without.contains(&node.node));
        LevelTooLow::new(self.level.next(), self.level, counted.copied())
    }

    fn online_levels(&self) -> impl Iterator<Item = FeatureLevel> {
        self.nodes.iter().filter(|node| node.online).filter_map(|node| Some(node.levels?.max))
    }
}
