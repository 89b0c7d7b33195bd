//! Feature levels: which commands, rows, frames and disk format a cluster may use.
//!
//! A cluster has one level, which never falls. A build serves at the previous release's level and at its own, and
//! migrates older data. To add a level, see "Add a feature level" in `docs/CONTRIBUTING.md`.

use crate::error::{Describe, Failure, Reason};
use crate::id::{NodeId, number};
use std::fmt;

number! {
    /// A feature level of the cluster.
    FeatureLevel(u32)
}

impl FeatureLevel {
    /// The lowest level at which this build serves: that of release 0.4.0. It includes everything that earlier
    /// releases added.
    pub const OLDEST: Self = Self(17);
    /// The additions of release 0.5.0.
    pub const V0_5: Self = Self(18);
    /// The highest level of this build.
    pub const LATEST: Self = Self::V0_5;
    /// The level of a command or row that no table lists. No cluster reaches it.
    pub const UNASSIGNED: Self = Self(u32::MAX);
}

/// The levels that a build supports, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelRange {
    /// The lowest cluster level at which the build runs.
    pub min: FeatureLevel,
    /// The highest level that the build implements.
    pub max: FeatureLevel,
}

impl LevelRange {
    /// This build.
    pub const SUPPORTED: Self = Self::up_to(FeatureLevel::LATEST);

    /// The levels from [`FeatureLevel::OLDEST`] to `max`.
    pub const fn up_to(max: FeatureLevel) -> Self {
        Self { min: FeatureLevel::OLDEST, max }
    }
}

impl fmt::Display for LevelRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min, max } = self;
        if min == max { write!(f, "level {min}") } else { write!(f, "levels {min} to {max}") }
    }
}

/// The levels that one node supports, as seen from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSupport {
    /// The node.
    pub node: NodeId,
    /// From its most recent handshake; `None` if there was none since the observing node started.
    pub levels: Option<LevelRange>,
    /// Whether it is connected. If not, it may run another build by now.
    pub online: bool,
}

impl NodeSupport {
    /// Whether the node is connected and implements `level`.
    pub fn supports(&self, level: FeatureLevel) -> bool {
        self.online && self.levels.is_some_and(|levels| levels.max >= level)
    }

    /// Whether the node's most recent handshake showed a build that does not implement `level`.
    pub fn lacks(&self, level: FeatureLevel) -> bool {
        self.levels.is_some_and(|levels| levels.max < level)
    }
}

impl fmt::Display for NodeSupport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node;
        match (self.levels, self.online) {
            (Some(levels), true) => write!(f, "node {node} supports only {levels}"),
            (Some(levels), false) => write!(f, "node {node} is offline (last seen with {levels})"),
            (None, _) => write!(f, "node {node} is offline"),
        }
    }
}

/// An operation requires a higher level than the cluster has. It had no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelTooLow {
    /// The level of the operation.
    pub required: FeatureLevel,
    /// The level of the cluster.
    pub current: FeatureLevel,
    /// The nodes that are offline or do not implement the required level.
    pub blockers: Vec<NodeSupport>,
}

impl LevelTooLow {
    /// Selects the blockers from `nodes`.
    pub fn new(
        required: FeatureLevel,
        current: FeatureLevel,
        nodes: impl IntoIterator<Item = NodeSupport>,
    ) -> Self {
        Self { required, current, blockers: nodes.into_iter().filter(|n| !n.supports(required)).collect() }
    }

    /// The blockers in one line.
    pub fn reasons(&self) -> String {
        self.blockers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }

    /// A failure with this message, and the levels and blockers as metadata.
    pub fn failure(&self, message: String) -> Failure {
        let nodes: Vec<String> = self.blockers.iter().map(|blocker| blocker.node.to_string()).collect();
        Failure::new(Reason::UnsupportedVersion, message)
            .with("required_level", self.required)
            .with("feature_level", self.current)
            .with("nodes", nodes.join(","))
    }
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "feature level {} is required, but the cluster is at level {}",
            self.required, self.current
        )?;
        if !self.blockers.is_empty() {
            write!(f, ": {}", self.reasons())?;
        }
        let first = if self.blockers.is_empty() { "" } else { "upgrade and start all nodes, then " };
        write!(f, "; {first}run `flotilla cluster upgrade finalize`")
    }
}

impl std::error::Error for LevelTooLow {}

impl Describe for LevelTooLow {
    fn describe(&self) -> Failure {
        self.failure(self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_nodes_that_are_old_or_offline() {
        let node = |id, levels, online| NodeSupport { node: NodeId(id), levels, online };
        let (current, required) = (FeatureLevel::OLDEST, FeatureLevel::V0_5);
        let (old, new) = (Some(LevelRange::up_to(current)), Some(LevelRange::up_to(required)));
        let nodes = [node(1, new, true), node(2, old, true), node(3, new, false), node(4, None, false)];
        let failure = LevelTooLow::new(required, current, nodes).describe();
        assert_eq!(
            failure.message,
            "feature level 18 is required, but the cluster is at level 17: node 2 supports only level 17, \
             node 3 is offline (last seen with levels 17 to 18), node 4 is offline; \
             upgrade and start all nodes, then run `flotilla cluster upgrade finalize`"
        );
        assert!(failure.metadata.contains(&("nodes", "2,3,4".to_owned())), "{failure:?}");
        assert_eq!(
            LevelTooLow::new(required, current, [nodes[0]]).to_string(),
            "feature level 18 is required, but the cluster is at level 17; run `flotilla cluster upgrade finalize`"
        );
    }
}
