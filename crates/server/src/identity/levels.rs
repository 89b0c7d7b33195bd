//! The feature levels that peers report in their hellos, and which of those peers this node accepts.

use super::Refused;
use flotilla_broker::store::NodeLevel;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{FeatureLevel, LevelRange, NodeId};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;

/// This node's level, and the most recent range of each peer.
#[derive(Debug)]
pub struct PeerLevels {
    own: Arc<NodeLevel>,
    reported: RwLock<BTreeMap<NodeId, LevelRange>>,
}

impl PeerLevels {
    pub(super) fn new(own: Arc<NodeLevel>) -> Self {
        Self { own, reported: RwLock::default() }
    }

    /// This node's level.
    pub(crate) fn current(&self) -> FeatureLevel {
        self.own.current()
    }

    /// This node's part of a hello.
    pub(super) fn to_wire(&self) -> wire::FeatureLevels {
        let LevelRange { min, max } = self.own.supported();
        wire::FeatureLevels { min: min.get(), max: max.get(), current: self.own.current().get() }
    }

    /// Records a peer's range, and refuses the peer unless both builds support the higher of the two nodes' levels.
    pub(super) fn accept(&self, node: NodeId, theirs: Option<wire::FeatureLevels>) -> Result<(), Refused> {
        let wire::FeatureLevels { min, max, current } = theirs.unwrap_or_default();
        // An earlier release would adopt this node's level without migrating its older store.
        let max = if current < FeatureLevel::OLDEST.get() { current.max(min) } else { max };
        let levels = LevelRange { min: FeatureLevel(min), max: FeatureLevel(max) };
        self.reported.write().insert(node, levels);
        let (level, supported) = (self.own.current().max(FeatureLevel(current)), self.own.supported());
        if level > supported.max {
            return Err(Refused::OwnBuildTooOld { node, supported, level });
        }
        // A later release sends such a hello before it migrates its store.
        if levels.min > level {
            return Err(Refused::BuildTooNew { node, levels, level });
        }
        self.check(node)
    }

    /// The range in the peer's most recent hello.
    pub fn of(&self, node: NodeId) -> Option<LevelRange> {
        self.reported.read().get(&node).copied()
    }

    /// Refuses a peer that does not support this node's level, which may have risen since the hello.
    pub fn check(&self, node: NodeId) -> Result<(), Refused> {
        let level = self.own.current();
        match self.of(node) {
            Some(levels) if levels.max < level => Err(Refused::BuildTooOld { node, levels, level }),
            _ => Ok(()),
        }
    }

    /// Waits until this node's level is above the range that the peer has reported by now.
    pub async fn outdated(&self, node: NodeId) -> Refused {
        let Some(levels) = self.of(node) else { return std::future::pending().await };
        self.own.exceeds(levels.max).await;
        Refused::BuildTooOld { node, levels, level: self.own.current() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_builds_must_support_the_level_of_the_cluster() {
        let peer = |min, max, current| Some(wire::FeatureLevels { min, max, current });
        // This node supports levels 17 to 19. Its level, the peer's hello, and the start of the refusal.
        let cases = [
            (17, None, Some("node 2 supports only level 0, but the cluster is at feature level 17")),
            (17, peer(0, 17, 17), None),
            (
                17,
                peer(0, 17, 16),
                Some("node 2 supports only levels 0 to 16, but the cluster is at feature level 17: upgrade"),
            ),
            (19, peer(17, 18, 18), Some("node 2 supports only levels 17 to 18")),
            (17, peer(17, 19, 19), None),
            (
                19,
                peer(17, 20, 20),
                Some("node 2 is at feature level 20, but its peer supports only levels 17 to 19"),
            ),
            (18, peer(17, 20, 17), None),
            (18, peer(18, 20, 17), None),
            (17, peer(18, 20, 17), Some("node 2 supports only levels 18 to 20, but the cluster is still at")),
        ];
        for (own, hello, expected) in cases {
            let levels =
                PeerLevels::new(NodeLevel::in_memory(LevelRange::up_to(FeatureLevel(19)), FeatureLevel(own)));
            let refusal = levels.accept(NodeId(2), hello).err().map(|refused| refused.to_string());
            assert_eq!(refusal.is_some(), expected.is_some(), "{own} {hello:?}: {refusal:?}");
            assert!(refusal.as_deref().unwrap_or("").starts_with(expected.unwrap_or("")), "{refusal:?}");
            assert!(levels.of(NodeId(2)).is_some(), "health names a refused node too");
        }
    }
}
