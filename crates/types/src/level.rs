//! Feature levels: which commands, rows, frames and disk format a cluster may use.
//!
//! A cluster has one level, which never falls. Each build supports a range of levels. To add a level, see "Add a
//! feature level" in `docs/CONTRIBUTING.md`.

use crate::error::{Describe, Failure, Reason};
use crate::id::{NodeId, number};
use std::fmt;

number! {
    /// A feature level of the cluster.
    FeatureLevel(u32)
}

impl FeatureLevel {
    /// Everything in builds from before feature levels.
    pub const BASE: Self = Self(0);
    /// Nodes enforce feature levels, and the disk format follows the level.
    pub const ENFORCED: Self = Self(1);
    /// Log time can be reset, and queue groups count the records that were removed before they were settled.
    pub const RETENTION: Self = Self(2);
    /// Replicas have generations, so they can be moved and rebuilt.
    pub const GENERATIONS: Self = Self(3);
    /// Nodes can join, drain and be removed, and the controller records why each shard moves.
    pub const NODES: Self = Self(4);
    /// Queue groups can be paused and moved to another offset.
    pub const QUEUE_CONTROL: Self = Self(5);
    /// Consumer groups and queue groups can have a filter.
    pub const FILTERS: Self = Self(6);
    /// Topics can limit the backlog of their groups, and queue groups can have a rate limit and a canary.
    pub const ROLLOUT: Self = Self(7);
    /// The controller stores schemas, topics can require them, and ACLs can apply to subjects.
    pub const SCHEMAS: Self = Self(8);
    /// Queue settlements can be part of a transaction.
    pub const SETTLEMENTS: Self = Self(9);
    /// Partitions store Kafka batches and index record timestamps, and nodes register a Kafka address.
    pub const KAFKA: Self = Self(10);
    /// Consumer groups can use Kafka's classic protocol, and their ids can contain any printable character.
    pub const KAFKA_GROUPS: Self = Self(11);
    /// Kafka producers can use transactions.
    pub const KAFKA_TRANSACTIONS: Self = Self(12);
    /// Kafka consumers can use server-side assignment (KIP-848).
    pub const KAFKA_ASSIGNMENT: Self = Self(13);
    /// Topics can be compacted by key, and partitions store old records in chunks.
    pub const COMPACTION: Self = Self(14);
    /// The additions of release 0.2.0.
    pub const V0_2: Self = Self(15);
    /// The additions of release 0.3.0.
    pub const V0_3: Self = Self(16);
    /// The additions of release 0.4.0.
    pub const V0_4: Self = Self(17);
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
    /// A build from before feature levels, which reports no range.
    pub const BASE: Self = Self::up_to(FeatureLevel::BASE);

    /// All levels up to `max`.
    pub const fn up_to(max: FeatureLevel) -> Self {
        Self { min: FeatureLevel::BASE, max }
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
        let (old, new) = (Some(LevelRange::BASE), Some(LevelRange::up_to(FeatureLevel(1))));
        let nodes = [node(1, new, true), node(2, old, true), node(3, new, false), node(4, None, false)];
        let failure = LevelTooLow::new(FeatureLevel(1), FeatureLevel(0), nodes).describe();
        assert_eq!(
            failure.message,
            "feature level 1 is required, but the cluster is at level 0: node 2 supports only level 0, \
             node 3 is offline (last seen with levels 0 to 1), node 4 is offline; \
             upgrade and start all nodes, then run `flotilla cluster upgrade finalize`"
        );
        assert!(failure.metadata.contains(&("nodes", "2,3,4".to_owned())), "{failure:?}");
        assert_eq!(
            LevelTooLow::new(FeatureLevel(1), FeatureLevel(0), [nodes[0]]).to_string(),
            "feature level 1 is required, but the cluster is at level 0; run `flotilla cluster upgrade finalize`"
        );
    }
}
