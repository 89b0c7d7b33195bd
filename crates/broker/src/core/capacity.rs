//! What each node has last reported about its disk and memory, so that a placement usually needs no request.

use super::Core;
use super::control::reports::{self, NodeReport};
use crate::placement::{NodeLayout, Nodes};
use flotilla_machine::controller::Controller;
use flotilla_types::{Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A younger report is not requested again. The planner's rounds keep the reports of the controller's leader younger.
const REFRESH_AFTER: Duration = Duration::from_secs(3);
/// An older report no longer describes the disk.
const AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
struct Capacity {
    reported_at: Monotonic,
    has_room: bool,
    disk_free: u64,
    disk_total: u64,
    replicas_max: Option<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct Capacities {
    reported: Mutex<BTreeMap<NodeId, Capacity>>,
    /// When each node was last queried, even if it did not respond.
    queried_at: Mutex<BTreeMap<NodeId, Monotonic>>,
}

impl Core {
    /// Records a round of reports, and forgets the nodes that were removed.
    pub(crate) fn note_capacities(&self, queried: &[NodeId], reports: &BTreeMap<NodeId, NodeReport>) {
        let (now, routes) = (self.clock.monotonic(), self.routes());
        let mut queried_at = self.capacities.queried_at.lock();
        queried_at.extend(queried.iter().map(|node| (*node, now)));
        queried_at.retain(|node, _| routes.nodes.contains_key(node));
        let mut reported = self.capacities.reported.lock();
        for report in reports.values() {
            let has_room = reports::has_room(report.disk, report.quarantine.as_deref());
            let NodeReport { node, disk_free, disk_total, replicas_max, .. } = *report;
            reported
                .insert(node, Capacity { reported_at: now, has_room, disk_free, disk_total, replicas_max });
        }
        reported.retain(|node, _| routes.nodes.contains_key(node));
    }

    /// Queries the other online nodes that were not queried recently.
    pub(crate) async fn refresh_capacities(&self) {
        let (now, routes) = (self.clock.monotonic(), self.routes());
        let is_due = |node: &NodeId| {
            let queried_at = self.capacities.queried_at.lock().get(node).copied();
            *node != self.info.id
                && self.is_online(*node)
                && queried_at.is_none_or(|at| now.since(at) >= REFRESH_AFTER)
        };
        let due: Vec<NodeId> = routes.nodes.keys().copied().filter(is_due).collect();
        if !due.is_empty() {
            self.reports(due, Some(&BTreeSet::new())).await;
        }
    }

    /// A node without its rack, state and load. If it has not reported its limit, it is assumed to have this node's.
    pub(super) fn node_capacity(&self, node: NodeId) -> NodeLayout {
        let now = self.clock.monotonic();
        let capacity = if node == self.info.id {
            let (usage, has_room) =
                (self.disk.usage(), reports::has_room(self.disk.state(), self.quarantined()));
            Some(Capacity {
                reported_at: now,
                has_room,
                disk_free: usage.free,
                disk_total: usage.total,
                replicas_max: None,
            })
        } else {
            self.capacities.reported.lock().get(&node).copied()
        };
        let disk = capacity.filter(|capacity| now.since(capacity.reported_at) <= AGE_MAX);
        let free_percent_min = u128::from(100_u32.saturating_sub(self.config.balancer.disk_percent.into()));
        NodeLayout {
            silence: (!self.is_online(node)).then_some(Duration::ZERO),
            has_room: disk.is_none_or(|disk| disk.has_room),
            is_filled: disk.is_some_and(|disk| {
                u128::from(disk.disk_free) * 100 < u128::from(disk.disk_total) * free_percent_min
            }),
            replicas_max: capacity
                .and_then(|capacity| capacity.replicas_max)
                .unwrap_or(self.config.replicas_max),
            ..NodeLayout::default()
        }
    }

    /// The members as the ranking sees them. The cost does not grow with the partitions.
    pub(crate) fn node_layouts(&self, controller: &Controller) -> Nodes {
        let silences = self.silences();
        let members = controller.nodes().iter().filter(|(_, node)| !node.retired);
        let nodes = members.map(|(id, node)| {
            let capacity = self.node_capacity(*id);
            let node = NodeLayout {
                rack: node.rack.clone().unwrap_or_default(),
                state: controller.node_state(*id).unwrap_or_default(),
                // The routing table, and therefore `silences`, may not list a node that has just joined.
                silence: capacity.silence.map(|_| silences.get(id).copied().unwrap_or_default()),
                partitions: controller.counts_on(*id),
                ..capacity
            };
            (*id, node)
        });
        nodes.collect()
    }
}
