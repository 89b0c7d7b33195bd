//! The metric series with the outcomes of each queue group. They exist while this node serves the group.

use crate::queue::LETTERS_GROUP;
use crate::queue::types::request::Side;
use crate::telemetry::metrics::{CanaryLabels, GroupOutcomeLabels, Metrics};
use flotilla_types::GroupId;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(in crate::queue) const OUTCOMES: [&str; 9] = [
    "ack",
    "retry",
    "reject",
    "release",
    "lease_expired",
    "dead_letter",
    "discarded",
    "cancelled",
    "duplicate",
];
/// Further groups share the series whose label is empty.
const GROUPS_MAX: usize = 1_000;

/// One counter for each of [`OUTCOMES`].
pub(in crate::queue) type GroupCounters = Arc<[Counter; OUTCOMES.len()]>;

#[derive(Debug, Default)]
pub(in crate::queue) struct Counters(Mutex<BTreeMap<String, GroupCounters>>);

impl Counters {
    pub fn of(&self, group: &GroupId, metrics: &Metrics) -> GroupCounters {
        let mut all = self.0.lock();
        let name = match group.as_str() {
            LETTERS_GROUP => return GroupCounters::default(),
            name if all.len() < GROUPS_MAX || all.contains_key(name) => name,
            _ => "",
        };
        let create = || {
            Arc::new(labels(name).map(|labels| metrics.queue_group_outcomes.get_or_create(&labels).clone()))
        };
        Arc::clone(all.entry(name.to_owned()).or_insert_with(create))
    }

    pub fn remove_unused(&self, metrics: &Metrics) {
        for (name, _) in self.0.lock().extract_if(.., |_, counters| Arc::strong_count(counters) == 1) {
            for labels in labels(&name) {
                metrics.queue_group_outcomes.remove(&labels);
            }
        }
    }
}

fn labels(group: &str) -> [GroupOutcomeLabels; OUTCOMES.len()] {
    OUTCOMES.map(|outcome| GroupOutcomeLabels { group: group.to_owned(), outcome })
}

pub(in crate::queue) fn canary_labels(group: &GroupId, side: Side, outcome: &'static str) -> CanaryLabels {
    CanaryLabels { group: group.to_string(), side: side.name(), outcome }
}
