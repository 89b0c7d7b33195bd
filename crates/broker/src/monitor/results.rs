//! The results of one queue in the last hour: the sum of what the nodes have kept.

use super::overview::Selected;
use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::queue::{FailedAttempt, STEP, STEPS, StepResults, step_of};
use flotilla_types::{GroupId, TimestampMs, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const ERRORS_MAX: usize = 10;

/// The last hour of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueResults {
    /// Oldest first. The last one is the current step.
    pub steps: Vec<StepResults>,
    /// The start of the current step.
    pub end: TimestampMs,
    /// The most frequent first, in the topics that the caller may read.
    pub errors: Vec<FrequentError>,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// Errors that differ only in numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrequentError {
    /// The number of failed attempts.
    pub count: u64,
    /// The topic of the last one.
    pub topic: TopicName,
    /// The last one.
    pub last: FailedAttempt,
}

declare_request! {
    /// Returns the steps of a group in all of `topics`, and its errors in the `readable` ones.
    struct GetQueueResults { group: GroupId, topics: Vec<TopicId>, readable: Vec<TopicId> }
    wire: Wire::new("QueueResults", "QueueResults"),
    handle: |request, monitor: &Monitor| -> ResultReport { Ok(monitor.result_report(&request)) }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ResultReport {
    steps: Vec<(i64, StepResults)>,
    errors: Vec<(TopicId, FailedAttempt, u64)>,
}

impl Monitor {
    pub(crate) async fn queue_results(&self, (group, topics): Selected) -> QueueResults {
        let request = GetQueueResults {
            group,
            topics: topics.iter().map(|(topic, _)| topic.id).collect(),
            readable: topics.iter().filter(|(_, may_read)| *may_read).map(|(topic, _)| topic.id).collect(),
        };
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let current = step_of(self.clock.wall());
        let mut steps = vec![StepResults::default(); STEPS as usize + 1];
        let mut kinds: BTreeMap<String, FrequentError> = BTreeMap::new();
        for report in reports.into_values() {
            for (number, step) in report.steps {
                // Another node's clock may be ahead.
                if let Ok(index) = usize::try_from(STEPS - (current - number).max(0)) {
                    steps[index].add(step);
                }
            }
            for (id, last, count) in report.errors {
                let Some((topic, _)) = topics.iter().find(|(topic, _)| topic.id == id) else { continue };
                let new = FrequentError { count: 0, topic: topic.name.clone(), last };
                let known = kinds.entry(new.last.kind()).or_insert_with(|| new.clone());
                if new.last.at > known.last.at {
                    *known = FrequentError { count: known.count, ..new };
                }
                known.count += count;
            }
        }
        let mut errors: Vec<FrequentError> = kinds.into_values().collect();
        errors.sort_by_key(|error| Reverse((error.count, error.last.at)));
        errors.truncate(ERRORS_MAX);
        QueueResults { steps, end: current * STEP.as_millis() as i64, errors, missing }
    }

    fn result_report(&self, request: &GetQueueResults) -> ResultReport {
        let (mut steps, mut errors) = (BTreeMap::<i64, StepResults>::new(), Vec::new());
        for topic in &request.topics {
            let Some(results) = self.queues.local.results.find(&request.group, *topic) else { continue };
            let results = results.lock();
            results.steps(0).for_each(|(number, step)| steps.entry(number).or_default().add(step));
            if request.readable.contains(topic) {
                errors.extend(results.errors().map(|(last, count)| (*topic, last.clone(), count)));
            }
        }
        errors.sort_by_key(|(_, _, count)| Reverse(*count));
        errors.truncate(10 * ERRORS_MAX);
        ResultReport { steps: steps.into_iter().collect(), errors }
    }
}
