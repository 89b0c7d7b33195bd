//! Reports the outcomes of stable and canary workers. `table/split` assigns the records.

use crate::queue::QueueManager;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::outcomes::{OUTCOMES, SideStats};
use crate::queue::table::Table;
use crate::queue::types::request::Side;
use crate::telemetry::metrics::CanaryLabels;
use flotilla_machine::queue::{Refusal, Settled, Settlement};
use flotilla_types::{GroupId, TimestampMs};
use std::collections::BTreeSet;

impl QueueManager {
    /// Creates the metric series of the groups that have a canary, and removes those of the other `reported` groups.
    pub(in crate::queue) fn update_canary_series(&self, reported: &mut BTreeSet<GroupId>) {
        let queues =
            self.local.all().into_iter().filter(|queue| queue.table.lock().settings().canary.is_some());
        let current: BTreeSet<GroupId> = queues.map(|queue| queue.group.clone()).collect();
        let family = &self.metrics.queue_canary_outcomes;
        for group in current.symmetric_difference(reported) {
            for labels in
                Side::BOTH.into_iter().flat_map(|side| OUTCOMES.map(|outcome| labels(group, side, outcome)))
            {
                if current.contains(group) {
                    drop(family.get_or_create(&labels));
                } else {
                    family.remove(&labels);
                }
            }
        }
        *reported = current;
    }
}

impl QueuePartition {
    /// Counts applied settlements for the side of their lease. Call it before the leases are removed.
    pub(in crate::queue) fn count_outcomes(
        &self,
        table: &Table,
        settlements: &[Settlement],
        results: &[Result<Settled, Refusal>],
        now: TimestampMs,
    ) {
        if table.settings().canary.is_none() {
            return;
        }
        let mut sides = self.outcomes.lock();
        for pair in settlements.iter().zip(results) {
            let (Settlement::End { offset, since, how }, Ok(_)) = pair else { continue };
            let Some((lease, _)) = table.lease(*offset).filter(|(_, current)| current == since) else {
                continue;
            };
            let elapsed_ms = now.saturating_sub(lease.delivered_at).max(0).unsigned_abs();
            if let Some(side) = lease.side
                && let Some(outcome) = sides[side as usize].count(how, elapsed_ms)
            {
                self.env
                    .core
                    .metrics
                    .queue_canary_outcomes
                    .get_or_create(&labels(&self.group, side, outcome))
                    .inc();
            }
        }
    }

    /// The statistics of both sides, if the group has a canary share or canary workers.
    pub(in crate::queue) fn side_stats(&self) -> Option<[SideStats; 2]> {
        let table = self.table.lock();
        let sides = *self.outcomes.lock();
        let of_side =
            |side: Side| SideStats { workers: table.workers_of(side) as u64, ..sides[side as usize] };
        (table.settings().canary.is_some() || table.workers_of(Side::Canary) > 0)
            .then(|| Side::BOTH.map(of_side))
    }
}

fn labels(group: &GroupId, side: Side, outcome: &'static str) -> CanaryLabels {
    CanaryLabels { group: group.to_string(), side: side.name(), outcome }
}
