//! Explains why a queue group is not making progress, from the statistics of its partitions.

use super::groups::QueueGroup;
use super::stats::{OpenTransaction, PartitionStats, QueueSummary};
use crate::core::clock::approximately;
use crate::groups::explain::records_are;
use crate::groups::status::GroupStatus;
use crate::groups::{Finding, cause};
use crate::queue::types::obstacle::{Obstacle, OpenBreakers};
use flotilla_types::plural::counted;
use flotilla_types::{Share, TimestampMs};

/// A cause, its description, and when it started.
type Reason = (&'static str, String, Option<TimestampMs>);

impl QueueGroup {
    /// The findings about the whole group, followed by those of each partition.
    pub(crate) fn findings(&self, now: TimestampMs) -> Vec<Finding> {
        let paused = |until: TimestampMs| {
            (cause::PAUSED, format!("paused for another {}", approximately((until - now).max(0))), None)
        };
        let has_workers = self.summaries().any(has_worker);
        let is_all_paused =
            self.summaries().all(|summary| !summary.is_there || summary.paused_until.is_some());
        let mut whole: Vec<Reason> = Vec::new();
        if let Some(until) = self.paused_until().filter(|_| is_all_paused) {
            whole.push(paused(until));
        }
        let restoring =
            self.partitions.iter().find(|stats| stats.summary.as_ref().is_ok_and(|of| of.is_restoring));
        if let Some(PartitionStats { topic, .. }) = restoring {
            let detail = format!(
                "topic {topic} is read-only until `flotilla archive finish` ends its restore, or because the cluster is retired"
            );
            whole.push((cause::RESTORING, detail, None));
        }
        if !has_workers {
            whole.push((cause::NO_MEMBERS, "the group has no workers".to_owned(), None));
        }
        whole.extend(self.of_rate().into_iter().chain(self.of_canary()).chain(self.of_failures(now)));
        whole.extend(self.of_breakers());
        let mut findings: Vec<Finding> = whole.into_iter().map(|reason| finding(None, reason)).collect();
        for stats in &self.partitions {
            let reasons = match &stats.summary {
                Ok(summary) => {
                    let pause = summary.paused_until.filter(|_| !is_all_paused).map(paused);
                    pause
                        .into_iter()
                        .chain(self.of_workers(summary, has_workers))
                        .chain(self.of_obstacle(summary))
                        .chain(of_records(summary, self.policy.order_by_key))
                        .collect()
                }
                Err(failure) => vec![(cause::NO_LEADER, failure.message.clone(), None)],
            };
            findings.extend(reasons.into_iter().map(|reason| finding(Some(stats), reason)));
        }
        findings
    }

    /// The status according to the partitions whose leaders responded.
    pub fn status(&self) -> GroupStatus {
        let of = |summary: &QueueSummary| {
            let is_paused = summary.paused_until.is_some();
            GroupStatus::of_queue(summary.workers, has_worker(summary), is_paused, summary.streak)
        };
        self.summaries().map(of).fold(GroupStatus::default(), GroupStatus::merge)
    }

    fn summaries(&self) -> impl Iterator<Item = &QueueSummary> {
        self.partitions.iter().filter_map(|stats| stats.summary.as_ref().ok())
    }

    fn of_failures(&self, now: TimestampMs) -> Option<Reason> {
        let streak = Some(self.status().streak).filter(|streak| streak.is_failing(now))?;
        let last = self.summaries().max_by_key(|summary| summary.streak.failed_at())?;
        let error = if last.last_error.is_empty() {
            String::new()
        } else {
            format!("; last error: {}", last.last_error)
        };
        let detail =
            format!("{} failed, and none has succeeded since{error}", counted(streak.failures, "attempt"));
        Some((cause::FAILING, detail, Some(streak.since)))
    }

    /// Reports the open circuit breakers of the partitions that have jobs.
    fn of_breakers(&self) -> Option<Reason> {
        let with_jobs = self.summaries().filter(|summary| summary.depth.total() > 0);
        let whose = match with_jobs.map(|summary| summary.breakers).reduce(OpenBreakers::merge)? {
            OpenBreakers { queue: true, .. } => "the queue".to_owned(),
            OpenBreakers { canary: true, .. } => "the canary workers".to_owned(),
            OpenBreakers { workers: 0, .. } => return None,
            OpenBreakers { workers, .. } => counted(workers, "worker"),
        };
        let detail = format!(
            "the circuit breaker is open for {whose} after consecutive failures; one job at a time is delivered until one succeeds"
        );
        Some((cause::BREAKER_OPEN, detail, None))
    }

    fn of_rate(&self) -> Option<Reason> {
        let rate = self.settings.max_rate.filter(|_| self.summaries().any(|summary| summary.is_throttled))?;
        let available: u64 = self.summaries().map(|summary| summary.depth.available).sum();
        let detail = match self.summaries().find_map(|summary| summary.limiter_error.as_ref()) {
            Some(error) => {
                format!("deliveries wait because the max_rate of {rate} cannot be enforced: {error}")
            }
            None => format!("{} available, but the group's max_rate is {rate}", records_are(available)),
        };
        (available > 0).then_some((cause::THROTTLED, detail, None))
    }

    /// Reports available records while only one side has connected workers.
    fn of_canary(&self) -> Option<Reason> {
        let share = self.settings.canary.unwrap_or(Share::ZERO);
        let mut waiting = self.summaries().filter(|summary| summary.depth.available > 0);
        let missing = waiting.find_map(|summary| match summary.sides?.map(|side| side.workers > 0) {
            [false, true] if share.percent() < 100.0 => {
                Some("stable worker is connected to receive the rest")
            }
            [true, false] if share != Share::ZERO => {
                Some("canary worker is connected; the others take over after a lease duration")
            }
            _ => None,
        })?;
        Some((cause::CANARY, format!("the canary share is {share}, but no {missing}"), None))
    }

    fn of_obstacle(&self, summary: &QueueSummary) -> Option<Reason> {
        // Without per-key order, blocked jobs wait for their tenant's limit.
        let ready =
            summary.depth.available + if self.policy.order_by_key { 0 } else { summary.depth.blocked };
        let available = records_are(ready);
        let (cause, detail) = match summary.obstacle.filter(|_| ready > 0)? {
            Obstacle::TenantLimit => {
                let limit = self.settings.max_in_flight_per_tenant?;
                let detail = format!(
                    "{available} ready, but each waiting tenant has {limit} leased, which is the group's max_in_flight_per_tenant"
                );
                (cause::TENANT_LIMIT, detail)
            }
            Obstacle::FailingTenants { tenants } => (cause::TENANT_FAILING, format!("{available} ready, but the circuit breaker has paused {tenants} of the tenants after consecutive failures")),
            Obstacle::Isolation => (cause::ISOLATED, "a job that crashed, expired or was released with others is delivered alone, to a worker without other jobs".to_owned()),
            Obstacle::Ranges => return None,
        };
        Some((cause, detail, None))
    }

    /// Why the available records of a partition are not delivered, although the group has workers.
    fn of_workers(&self, summary: &QueueSummary, has_workers: bool) -> Option<Reason> {
        let (available, acquired) = (summary.depth.available, summary.depth.acquired);
        if available == 0 || !has_workers || summary.paused_until.is_some() || summary.is_restoring {
            return None;
        }
        let (cause, why) = if acquired >= u64::from(self.policy.max_in_flight) {
            let leased = records_are(acquired);
            (cause::MAX_IN_FLIGHT, format!("{leased} leased, which is the group's max_in_flight"))
        } else if !has_worker(summary) {
            (cause::NOT_SUBSCRIBED, "no worker receives from this partition".to_owned())
        } else if acquired == 0 && !summary.is_polled {
            (cause::NO_CREDIT, "the connected workers request none".to_owned())
        } else {
            return None;
        };
        Some((cause, format!("{} available, but {why}", records_are(available)), None))
    }
}

/// Why the other records of a partition are not available.
fn of_records(summary: &QueueSummary, by_key: bool) -> Vec<Reason> {
    let (depth, mut reasons) = (summary.depth, Vec::new());
    if let Some(OpenTransaction { id, since }) = &summary.transaction {
        let detail =
            format!("transaction {id} is open: {} blocked until it ends", records_are(depth.in_transaction));
        reasons.push((cause::OPEN_TRANSACTION, detail, Some(*since)));
    }
    let mut waiting = |cause, records, is_shown: bool, what: &str, since| {
        if is_shown && records > 0 {
            reasons.push((cause, format!("{} waiting {what}", records_are(records)), since));
        }
    };
    if let Some((records, OpenTransaction { id, since })) = &summary.pending_commit {
        let what = format!("for a settlement to commit, starting with transaction {id}");
        waiting(cause::OPEN_TRANSACTION, *records, true, &what, Some(*since));
    }
    let what =
        format!("for an earlier record with the same key; the oldest unsettled offset is {}", summary.start);
    waiting(cause::KEY_BLOCKED, depth.blocked, by_key && depth.available == 0, &what, None);
    let what = "for a retry or for their scheduled delivery time";
    waiting(cause::DELAYED, depth.delayed, depth.available == 0, what, None);
    waiting(cause::ARCHIVING, depth.archiving, true, "to be stored in the dead-letter topic", None);
    reasons
}

fn has_worker(summary: &QueueSummary) -> bool {
    summary.workers > 0 || summary.is_polled || summary.depth.acquired > 0
}

fn finding(stats: Option<&PartitionStats>, (cause, detail, since): Reason) -> Finding {
    let partition = stats.map(|stats| (stats.topic.clone(), stats.partition));
    Finding { partition, cause: cause.to_owned(), detail, since }
}
