//! Reports the outcomes of stable and canary workers. `table/split` assigns the records.

use crate::queue::QueueManager;
use crate::queue::partition::counters::canary_labels;
use crate::queue::state::outcomes::OUTCOMES;
use crate::queue::types::request::Side;
use flotilla_types::GroupId;
use std::collections::BTreeSet;

impl QueueManager {
    /// Creates the metric series of the groups that have a canary, and removes those of the other `reported` groups.
    pub(in crate::queue) fn update_canary_series(&self, reported: &mut BTreeSet<GroupId>) {
        let queues = self.local.all().into_iter().filter(|queue| queue.table().settings().canary.is_some());
        let current: BTreeSet<GroupId> = queues.map(|queue| queue.group.clone()).collect();
        let family = &self.metrics.queue_canary_outcomes;
        for group in current.symmetric_difference(reported) {
            for labels in Side::BOTH
                .into_iter()
                .flat_map(|side| OUTCOMES.map(|outcome| canary_labels(group, side, outcome)))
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
