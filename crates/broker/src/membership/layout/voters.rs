//! Selects the controller's voters: up to three, or five from five nodes on, spread over racks.
//!
//! More voters would enlarge the quorum for little benefit, so the other replicas are permanent learners, called observers. A
//! demoted voter leaves the membership and is added again as a learner, with its generation, log and vote. That needs no
//! second kind of voter change, but the node receives no controller entries between the two changes.

use super::Layout;
use crate::placement::{self, Choice, Duty};
use flotilla_machine::controller::NodeCounts;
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
            let racks = placement::racks(&self.nodes, &voters);
            let (best, _) = candidates.iter().enumerate().min_by_key(|(_, (id, node))| {
                let (is_incumbent, topic) = (current.contains(id), NodeCounts::default());
                (node.rank(Choice { duty: Duty::Voter, racks: &racks, is_incumbent, topic }), **id != leader)
            })?;
            voters.push(*candidates.remove(best).0);
        }
        // Three voters in three racks survive the loss of a rack, and five in uneven racks may not.
        let survives = |voters: &[NodeId]| {
            placement::critical_racks(&self.nodes, voters.iter(), voters.len() / 2 + 1).is_empty()
        };
        if count == VOTERS_MANY && !survives(&voters) && survives(&voters[..VOTERS_FEW]) {
            voters.truncate(VOTERS_FEW);
        }
        voters.sort_unstable();
        let is_unchanged = voters.len() == current.len() && voters.iter().all(|node| current.contains(node));
        (!is_unchanged && !voters.is_empty()).then_some(voters)
    }
}
