//! Enforces the feature level: every command and row of this node is checked here.
//!
//! 1. A node proposes commands and writes rows only up to its own level.
//! 2. Its level rises when it applies the controller's command, or when a frame arrives from a node with a higher
//!    level. The second rule covers a node whose controller replica lags: its disk format rises before a partition's
//!    entry of the new level reaches its log.

use crate::host::Host;
use crate::links::Links;
use crate::observer::Observer;
use crate::replica::Replica;
use crate::transport::PeerState;
use flotilla_machine::controller::Controller;
use flotilla_store::{NodeLevel, RaiseError};
use flotilla_types::{FeatureLevel, LevelTooLow, NodeId, NodeSupport, ShardId};

impl Links {
    /// Refuses an operation above this node's level, and names the nodes that keep the level from rising.
    pub fn require_level(&self, required: FeatureLevel) -> Result<(), LevelTooLow> {
        let current = self.level.current();
        if required <= current {
            return Ok(());
        }
        let mut nodes = self.transport.peers();
        nodes.push(self.node);
        nodes.sort();
        Err(LevelTooLow::new(required, current, nodes.into_iter().map(|node| self.support(node))))
    }

    fn support(&self, node: NodeId) -> NodeSupport {
        if node == self.node {
            return NodeSupport { node, levels: Some(self.level.supported()), online: true };
        }
        // In this order: the handshake is recorded before the connection is up, so the range is never older.
        let online = self.transport.state(node) == PeerState::Up;
        NodeSupport { node, levels: self.transport.levels(node), online }
    }
}

impl Host {
    /// The feature level of this node.
    pub fn level(&self) -> FeatureLevel {
        self.links.level.current()
    }

    /// Refuses an operation above this node's level, and names the nodes that keep the level from rising.
    pub fn require_level(&self, required: FeatureLevel) -> Result<(), LevelTooLow> {
        self.links.require_level(required)
    }

    /// The levels that a node supports, as seen from here.
    pub fn support(&self, node: NodeId) -> NodeSupport {
        self.links.support(node)
    }

    /// Adopts the level of a frame's sender. Returns false if the frame must be dropped.
    pub(crate) fn adopt_level(&self, level: FeatureLevel) -> bool {
        adopt(&self.links.level, level, &**self.observer())
    }
}

impl Replica {
    /// Adopts the level in the applied state, if this is the controller.
    pub fn adopt_level(&self) {
        if self.shard == ShardId::CONTROLLER {
            let level = self.machine.lock().controller().map(Controller::level);
            adopt(self.store.level(), level.unwrap_or_default(), &*self.observer);
        }
    }
}

/// Refuses to apply a command, or to write rows, above `current`.
pub(crate) fn check_applicable(what: &str, level: FeatureLevel, current: FeatureLevel) -> Result<(), String> {
    if level <= current {
        return Ok(());
    }
    Err(format!("{what} requires feature level {level}, but this node is at level {current}"))
}

fn adopt(own: &NodeLevel, level: FeatureLevel, observer: &dyn Observer) -> bool {
    let Err(error) = own.raise(level) else { return true };
    match error {
        RaiseError::Unsupported { .. } => tracing::error!("{error}"),
        // Like any other failed write.
        RaiseError::Failed { .. } => observer.fatal(ShardId::CONTROLLER, &error.to_string()),
    }
    false
}

#[cfg(test)]
mod tests;
