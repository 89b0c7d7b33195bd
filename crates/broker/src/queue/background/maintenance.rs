//! Periodic maintenance of the queue groups that a node serves: lease expiry, dead-lettering and depth metrics.

use crate::core::{ForcedTrim, of_queues};
use crate::queue::QueueManager;
use crate::queue::depth::Gauges;
use crate::queue::partition::QueuePartition;
use crate::queue::state::MAINTENANCE_INTERVAL;
use crate::queue::state::decisions::released;
use crate::queue::types::names::{LABEL, LETTERS_GROUP};
use crate::telemetry::metrics::{GroupPartitionLabels, QueueDepthLabels};
use flotilla_machine::controller::Controller;
use flotilla_types::{LogIndex, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between rounds, so that leases with similar deadlines expire in one batch.
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The maximum number of pairs of group and partition that get their own metric series.
const REPORTED_MAX: usize = 1_000;

impl QueueManager {
    /// Runs the loops concurrently, so that a slow read or request does not delay lease expiry.
    pub(crate) async fn run_maintenance(self: Arc<Self>) {
        tokio::join!(
            Arc::clone(&self).maintain_served(),
            self.run_queue_metrics(),
            self.run_sweeps(),
            self.run_sync(),
            self.run_registry(),
            self.run_resolutions(),
            self.run_restore_wakeups()
        );
    }

    async fn maintain_served(self: Arc<Self>) {
        let (mut measured, mut canaries) = (None, BTreeSet::new());
        loop {
            for request in std::mem::take(&mut *self.local.unsent.lock()) {
                self.background.spawn(Arc::clone(&self).release_unsent(request));
            }

            for queue in self.local.all() {
                if queue.is_current() {
                    self.maintain(&queue);
                } else {
                    self.forget_queue(&queue).await;
                }
            }
            let now = self.clock.monotonic();
            if measured.is_none_or(|at| now.since(at) >= MAINTENANCE_INTERVAL) {
                for queue in self.local.all() {
                    self.adopt_level(&queue.shard);
                    let missed = queue.lock().missed();
                    if let Some(missed) = missed {
                        self.background.spawn(async move { queue.recover_missed(missed).await });
                    }
                }
                self.metrics.queue_memory_bytes.set(self.local.budget.used() as i64);
                self.update_canary_series(&mut canaries);
                self.maintain_breakers();
                self.local.counters.remove_unused(&self.metrics);
                self.local.pull_lines.remove_unused();
                self.local.comparisons.remove_unused();
                self.local.buckets.lock().retain(|_, bucket| !bucket.is_idle(now));
                measured = Some(now);
            }
            let next = self.local.all().iter().filter_map(|queue| queue.table().next_expiry()).min();
            let wait = next.map_or(MAINTENANCE_INTERVAL, |at| {
                at.since(self.clock.monotonic()).min(MAINTENANCE_INTERVAL)
            });
            tokio::select! {
                () = self.local.maintenance.notified() => tokio::time::sleep(INTERVAL_MIN).await,
                () = tokio::time::sleep(wait.max(INTERVAL_MIN)) => {}
            }
        }
    }

    fn maintain(self: &Arc<Self>, queue: &Arc<QueuePartition>) {
        if queue.lock().take_clock_set_back() {
            let queue = Arc::clone(queue);
            self.background.spawn(async move { queue.adopt().await });
        }
        queue.lock().refresh();
        if queue.read_state(|state| state.dead().next().is_some()).unwrap_or(false) {
            self.spawn_dead_lettering((queue.id(), queue.group.clone()));
        }
        if queue.group.as_str() == LETTERS_GROUP && !queue.is_read_only() {
            self.trim_handled(queue);
        }
        let (is_read_only, mut state) = (queue.is_read_only(), queue.lock());
        let (leases, settlements): (Vec<_>, Vec<_>) = state.expire_leases().into_iter().unzip();
        if !leases.is_empty() && !is_read_only {
            // An extension has either changed the table by now, or follows the expiry in the log and is refused.
            let (responses, queue) = (queue.enqueue(&mut state, settlements), Arc::clone(queue));
            self.background.spawn(async move {
                let (ended, result) = queue.report_lost(leases, responses).await;
                if let Err(error) = result {
                    tracing::debug!(group = %queue.group, %error, "cannot expire leases yet");
                }
                queue.core.metrics.queue_leases_expired.inc_by(ended);
                queue.count("lease_expired", ended);
            });
        }
    }

    /// Removes replayed and purged dead letters from the start of a topic that the cluster created for them. A topic
    /// that a user created follows its own retention.
    fn trim_handled(&self, queue: &QueuePartition) {
        let routes = self.routes();
        let is_own =
            routes.topics.get(&queue.place.topic).is_some_and(|topic| topic.labels.contains_key(LABEL));
        if is_own && let Ok(handled) = queue.read_state(|state| state.start()) {
            self.propose_trim(&queue.shard, handled, ForcedTrim::default(), self.clock.wall());
        }
    }

    async fn run_queue_metrics(self: &Arc<Self>) {
        loop {
            self.update_queue_metrics().await;
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        }
    }

    /// Updates the depth metrics, including those of groups without workers, and resumes the dead-lettering that an
    /// earlier leader left unfinished.
    async fn update_queue_metrics(self: &Arc<Self>) {
        let routes = self.routes();
        let mut queues = Vec::new();
        for (topic, partition, placed) in routes.partitions() {
            let Some(shard) = self.led(placed.shard) else { continue };
            let end = shard.progress().high_watermark;
            let states = of_queues(&shard, |queue| {
                let (has_dead, has_leases) =
                    (queue.dead().next().is_some(), queue.leases(Offset(0)).next().is_some());
                Some((has_dead, has_leases, end.get().saturating_sub(queue.start().get())))
            });
            for (group, (has_dead, has_leases, lag)) in states {
                // Inherited leases expire without a worker too.
                if has_leases && self.local.current(placed.shard, &group).is_none() {
                    let (manager, shard, group) = (Arc::clone(self), placed.shard, group.clone());
                    self.background.spawn(async move { manager.serve(shard, &group).await.is_ok() });
                }

                if has_dead {
                    self.spawn_dead_lettering((placed.shard, group.clone()));
                }
                queues.push(((topic.name.clone(), partition, shard.clone(), group), lag as i64));
            }
        }
        let (mut depths, mut ages, mut gauges) = (Vec::new(), Vec::new(), Gauges::default());
        let mut backlogs: BTreeMap<_, (u64, Duration)> = BTreeMap::new();
        for ((topic, partition, shard, group), _) in
            self.metrics.highest("flotilla_queue_depth_records", queues, REPORTED_MAX)
        {
            let Some(depth) = self.depth_here(&shard, &group).await else { continue };
            gauges.add(self, &shard, &group, &depth);
            if let Some(route) = routes.topics.get(&topic)
                && let Some(age) = depth.oldest_age.filter(|_| group.as_str() != LETTERS_GROUP)
            {
                let (waiting, wait) = backlogs.entry((group.clone(), route.id)).or_default();
                *waiting += depth.available + depth.blocked;
                *wait = age.max(*wait);
            }
            let (topic, partition) = (topic.to_string(), partition.get());
            for (state, records) in depth.by_state() {
                let (group, topic) = (group.to_string(), topic.clone());
                depths.push((QueueDepthLabels { group, topic, partition, state }, records as i64));
            }
            // An age that could not be read is absent, not 0.
            let age = depth.oldest_age.or((depth.total() == 0).then_some(Duration::ZERO));
            let labels = GroupPartitionLabels { group: group.to_string(), topic, partition };
            ages.extend(age.map(|age| (labels, age.as_secs_f64())));
        }
        gauges.show(self);
        self.metrics.queue_depth.show(depths);
        self.metrics.queue_oldest_age_seconds.show(ages);
        let (results, now) = (&self.local.results, self.clock.wall());
        for ((group, topic), (waiting, wait)) in backlogs {
            results.of(&group, topic).lock().record_backlog(now, waiting, wait);
        }
        results.expire(now, |group, topic| {
            let find = |state: &Controller| {
                state.queue_groups().all().get(group).is_some_and(|record| record.topics.contains_key(&topic))
            };
            self.read_controller(find).unwrap_or(true)
        });
    }
}

impl QueuePartition {
    /// Makes an unsettled record that the scan has passed deliverable again. The record gets a new delivery id, because
    /// a worker may still hold it.
    async fn recover_missed(self: Arc<Self>, missed: (Offset, LogIndex)) {
        tracing::debug!(group = %self.group, offset = %missed.0, "an unsettled record was skipped");
        if self.settle_all(vec![released(missed)]).await.is_err() {
            return;
        }
        if missed.0 < self.shard.progress().log_start {
            // Retention has passed it, so no scan would find it.
            self.adopt().await.ok();
        } else {
            self.table().rescan(missed.0);
            self.notify();
        }
    }
}
