//! Exports how many shards depend on each rack.

use crate::membership::MembershipManager;
use crate::placement;
use crate::telemetry::metrics::RackLabel;
use flotilla_types::{LogIndex, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// Counting visits all shards.
const INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct RackMonitor {
    /// The controller's version at the last count, and the time.
    counted: Option<(LogIndex, Monotonic)>,
}

impl RackMonitor {
    pub fn update(&mut self, manager: &MembershipManager) {
        let (core, routes, now) = (&manager.core, manager.core.routes(), manager.core.clock.monotonic());
        if self.counted.is_some_and(|(version, at)| version == routes.version || now.since(at) < INTERVAL) {
            return;
        }
        self.counted = Some((routes.version, now));
        let has_racks = routes.nodes.values().any(|node| !node.rack.is_empty());
        let layout =
            (has_racks && core.config.require_rack_redundancy).then(|| manager.layout().ok()).flatten();
        let layout = layout.filter(|layout| placement::domain_count(&layout.nodes) > 1);
        let counts = layout.iter().flat_map(|layout| {
            let racks = placement::racks(&layout.nodes, layout.nodes.keys());
            let mut counts: BTreeMap<&str, usize> = racks.into_iter().map(|rack| (rack, 0)).collect();
            counts.extend(layout.rack_dependencies());
            counts
        });
        core.metrics
            .rack_dependent_shards
            .show(counts.map(|(rack, count)| (RackLabel { rack: rack.to_owned() }, count as i64)));
    }
}
