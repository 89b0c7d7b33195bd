//! The list of queues, with their depth, rates and last error, from one round of requests. It is not cached, so it shows a
//! job that was just sent.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::groups::status::GroupStatus;
use crate::queue::dead_letters::owner::letter_count;
use crate::queue::{JobCounts, STEP, StepResults, dead_letter_topic, step_of};
use crate::routes::TopicRoute;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, TimestampMs, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Rates cover the current step and this many before it.
const RATE_STEPS: i64 = 2;

/// A page of queues.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueOverviews {
    /// Ordered by name.
    pub queues: Vec<QueueOverview>,
    /// The name after which the next page starts.
    pub next: Option<GroupId>,
    /// When they were reported.
    pub now: TimestampMs,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// A queue group in the topics that the caller may describe.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueOverview {
    pub group: GroupId,
    pub topics: Vec<TopicName>,
    /// Its activity, workers and latest results.
    pub status: GroupStatus,
    /// The end of its pause.
    pub paused_until: Option<TimestampMs>,
    /// Its unsettled jobs.
    pub jobs: JobCounts,
    /// Its dead letters. An upper bound while the leader of a shared dead-letter topic has not read all of them.
    pub dead: u64,
    /// The longest time for which an unsettled job has been due.
    pub oldest_age: Option<Duration>,
    /// Acknowledged attempts.
    pub completed_per_minute: f64,
    /// Failed attempts.
    pub failed_per_minute: f64,
    /// The latest error of the last hour in the topics that the caller may read, or empty.
    pub last_error: String,
    /// Whether a partition was not reported, so that the counts are lower bounds.
    pub is_partial: bool,
}

/// A group, and its topics. Each has a flag that shows whether the caller may read it.
pub(crate) type Selected = (GroupId, Vec<(Arc<TopicRoute>, bool)>);

declare_request! {
    /// Reports on the partitions that the node leads, and on its results from step `first` on.
    struct GetQueueOverviews { queues: Vec<(GroupId, TopicId)>, letter_topics: BTreeSet<TopicName>, first: i64 }
    wire: Wire::new("QueueOverviews", "QueueOverviews"),
    handle: |request, monitor: &Monitor| -> OverviewReport { Ok(monitor.overview_report(request).await) }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OverviewReport {
    /// By their index in the request. A queue is absent if the node knows nothing about it.
    queues: Vec<(usize, Part)>,
    letters: BTreeMap<TopicName, u64>,
}

/// A group in one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Part {
    partitions: usize,
    status: GroupStatus,
    jobs: JobCounts,
    oldest_age: Option<Duration>,
    recent: StepResults,
    last_error: Option<(TimestampMs, String)>,
}

impl Part {
    fn add(&mut self, other: Self) {
        self.partitions += other.partitions;
        self.status = self.status.merge(other.status);
        self.jobs.add(other.jobs);
        self.oldest_age = self.oldest_age.max(other.oldest_age);
        self.recent.add(other.recent);
        self.last_error = self.last_error.take().max(other.last_error);
    }
}

impl Monitor {
    pub(crate) async fn queue_overviews(&self, selected: Vec<Selected>) -> QueueOverviews {
        let (routes, now) = (self.routes(), self.clock.wall());
        let definitions: Vec<_> =
            selected.iter().map(|(group, _)| self.queue_record(group).definition).collect();
        let stores: Vec<Vec<(TopicName, TopicName)>> = (selected.iter().zip(&definitions))
            .map(|((group, topics), definition)| {
                let names = topics.iter().map(|(topic, _)| {
                    (topic.name.clone(), dead_letter_topic(&definition.policy, &topic.name, group))
                });
                names.filter(|(_, name)| routes.topics.contains_key(name)).collect()
            })
            .collect();
        let pairs = selected
            .iter()
            .flat_map(|(group, topics)| topics.iter().map(|(topic, _)| (group.clone(), topic.id)));
        let request = GetQueueOverviews {
            queues: pairs.collect(),
            letter_topics: stores.iter().flatten().map(|(_, name)| name.clone()).collect(),
            first: step_of(now) - RATE_STEPS,
        };
        let minutes = (now - request.first * STEP.as_millis() as i64) as f64 / 60_000.0;
        let (mut parts, mut letters) = (vec![Part::default(); request.queues.len()], BTreeMap::new());
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        for report in reports.into_values() {
            for (index, part) in report.queues {
                if let Some(sum) = parts.get_mut(index) {
                    sum.add(part);
                }
            }
            letters.extend(report.letters);
        }
        let letters = self.letters_by_queue(letters).await;
        let (mut parts, mut queues) = (parts.into_iter(), Vec::with_capacity(selected.len()));
        for (((group, topics), definition), stores) in selected.into_iter().zip(definitions).zip(stores) {
            let dead: Vec<_> =
                stores.iter().map(|(source, name)| letters.count(name, &group, source)).collect();
            let (mut all, mut is_partial) = (Part::default(), dead.contains(&None));
            for ((topic, may_read), part) in topics.iter().zip(&mut parts) {
                is_partial |= part.partitions < topic.partitions.len();
                all.add(Part { last_error: part.last_error.filter(|_| *may_read), ..part });
            }
            queues.push(QueueOverview {
                group,
                topics: topics.iter().map(|(topic, _)| topic.name.clone()).collect(),
                status: all.status,
                paused_until: definition.paused_until.filter(|until| *until > now),
                jobs: all.jobs,
                dead: dead.into_iter().flatten().sum(),
                oldest_age: all.oldest_age,
                completed_per_minute: all.recent.completed as f64 / minutes,
                failed_per_minute: all.recent.failed as f64 / minutes,
                last_error: all.last_error.map(|(_, error)| error).unwrap_or_default(),
                is_partial,
            });
        }
        QueueOverviews { queues, next: None, now, missing }
    }

    async fn overview_report(&self, request: GetQueueOverviews) -> OverviewReport {
        let (routes, mut report) = (self.routes(), OverviewReport::default());
        let now = self.clock.wall();
        for (index, (group, id)) in request.queues.iter().enumerate() {
            let mut part = Part::default();
            for shard in routes.topics.by_id(*id).map(|topic| self.led_partitions(topic)).unwrap_or_default()
            {
                let (jobs, depth) = self.queues.jobs_here(&shard, group).await;
                let status = self.queues.status_here(&shard, group, &depth);
                let last_error = (status.streak.has_failed(now))
                    .then(|| (status.streak.failed_at(), self.queues.attempts_here(&shard, group).1));
                let oldest_age = depth.oldest_age;
                part.add(Part { partitions: 1, status, jobs, oldest_age, last_error, ..Part::default() });
            }
            if let Some(results) = self.queues.local.results.find(group, *id) {
                let results = results.lock();
                results.steps(request.first).for_each(|(_, step)| part.recent.add(step));
                let last = results.errors().map(|(last, _)| last).max_by_key(|last| last.at);
                part.last_error = last.map(|last| (last.at, last.error.clone())).max(part.last_error);
            }
            if part != Part::default() {
                report.queues.push((index, part));
            }
        }
        for name in request.letter_topics {
            let first = routes.topics.get(&name).and_then(|topic| self.led(topic.partitions.first()?.shard));
            let Some(shard) = first else { continue };
            let count = letter_count(&shard, &name, shard.progress().last_stable);
            report.letters.insert(name, count.unwrap_or(0));
        }
        report
    }

    /// Without the partitions whose leader has been replaced, which two nodes would report.
    fn led_partitions(&self, topic: &TopicRoute) -> Vec<Arc<Shard>> {
        let own = topic.partitions.iter().filter(|placed| self.who_leads(placed) == Some(self.info.id));
        own.filter_map(|placed| self.led(placed.shard)).collect()
    }
}
