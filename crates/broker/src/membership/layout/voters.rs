//! Selects the controller's voters: up to three, or five from five nodes on, spread over racks.

use super::{Layout, REPLACE_AFTER};
use flotilla_types::NodeId;

const VOTERS_FEW: usize = 3;
const VOTERS_MANY: usize = 5;

impl Layout {
    /// The voters that the controller should have, if they differ from its target.
    pub fn controller_voters(&self, leader: NodeId) -> Option<Vec<NodeId>> {
        let current = &self.controller.target;
        // An offline node would not catch up, and the change of voters would wait for it.
        let candidates = self
            .nodes
            .iter()
            .filter(|(id, node)| node.is_active() && (node.is_online() || current.contains(id)));
        let mut candidates: Vec<_> = candidates.collect();
        let count =
            if candidates.len() >= VOTERS_MANY { VOTERS_MANY } else { candidates.len().min(VOTERS_FEW) };
        // A leaving voter stays until its replacement is online.
        if count < self.active_nodes().min(VOTERS_FEW).min(current.len()) {
            return None;
        }
        let mut voters = Vec::with_capacity(count);
        while voters.len() < count {
            let (best, _) = candidates.iter().enumerate().min_by_key(|(_, (id, node))| {
                let (has_failed, rack_peers) =
                    (node.is_silent_for(REPLACE_AFTER), self.rack_peers(**id, &voters));
                (has_failed, rack_peers, !current.contains(id), !node.is_online(), **id != leader, **id)
            })?;
            voters.push(*candidates.remove(best).0);
        }
        voters.sort_unstable();
        let is_unchanged = voters.len() == current.len() && voters.iter().all(|node| current.contains(node));
        (!is_unchanged && !voters.is_empty()).then_some(voters)
    }
}
