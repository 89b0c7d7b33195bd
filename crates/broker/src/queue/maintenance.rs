//! What time brings for the queue groups that a node serves: leases end, dead letters are stored, depths are measured.

use super::delivery::released;
use super::history::LEASE_EXPIRED;
use super::names::{LABEL, LETTERS_GROUP};
use super::partition::{MEASURE_EVERY, QueuePartition};
use super::table::Lease;
use super::{QueueManager, stats};
use crate::core::{ForcedTrim, of_queues};
use crate::metrics::{GroupPartitionLabels, QueueDepthLabels};
use flotilla_machine::queue::{End, Settlement};
use flotilla_types::{LogIndex, Offset};
use std::sync::Arc;
use std::time::Duration;

/// Leases that end together are ended together.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A lease that could not be ended is looked at again after this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Leases that are ended in one go.
const TOGETHER_MAX: usize = 1_000;
/// Groups, by partition, that are shown by name.
const SHOWN_MAX: usize = 1_000;

impl QueueManager {
    pub(crate) async fn keep_queues(self: Arc<Self>) {
        let mut measured = None;
        loop {
            for queue in self.local.all() {
                if queue.is_current() {
                    self.look_after(&queue);
                } else {
                    self.forget_queue(&queue).await;
                }
            }
            let now = self.clock.monotonic();
            if measured.is_none_or(|at| now.since(at) >= MEASURE_EVERY) {
                for queue in self.local.all() {
                    if let Some(missed) = queue.missed() {
                        self.runtime.spawn(async move { queue.find(missed).await });
                    }
                }
                self.measure_queues().await;
                measured = Some(now);
            }
            let next = self.local.all().iter().filter_map(|queue| queue.table.lock().next_end()).min();
            let wait = next.map_or(MEASURE_EVERY, |at| at.since(self.clock.monotonic()).min(MEASURE_EVERY));
            tokio::select! {
                () = self.local.work.notified() => tokio::time::sleep(PAUSE_MIN).await,
                () = tokio::time::sleep(wait.max(PAUSE_MIN)) => {}
            }
        }
    }

    fn look_after(self: &Arc<Self>, queue: &Arc<QueuePartition>) {
        if let Ok(mut recent) = queue.turn.try_lock() {
            recent.rest();
        }
        if queue.take_clock_set_back() {
            let queue = Arc::clone(queue);
            self.runtime.spawn(async move { queue.adopt().await });
        }
        queue.forget_removed();
        if queue.look(|state| state.dead().next().is_some()).unwrap_or(false) {
            self.store_soon((queue.id(), queue.group.clone()));
        }
        if queue.group.as_str() == LETTERS_GROUP {
            self.trim_handled(queue);
        }
        let now = self.clock.monotonic();
        let overdue = queue.table.lock().overdue(now, now.plus(AGAIN_AFTER), TOGETHER_MAX);
        if !overdue.is_empty() {
            let queue = Arc::clone(queue);
            self.runtime.spawn(async move { queue.end_leases(overdue).await });
        }
    }

    /// Removes replayed and purged dead letters from the start of a topic that the cluster created for them. A topic
    /// that a user created follows its own retention.
    fn trim_handled(&self, queue: &QueuePartition) {
        let routes = self.routes();
        let is_own =
            routes.topics.get(&queue.place.topic).is_some_and(|topic| topic.labels.contains_key(LABEL));
        if is_own && let Ok(handled) = queue.look(|state| state.start()) {
            self.propose_trim(&queue.shard, handled, ForcedTrim::default(), self.clock.wall());
        }
    }

    /// Shows how deep the queues are, also those that no worker asks, and finds dead letters that an earlier leader left.
    async fn measure_queues(self: &Arc<Self>) {
        let routes = self.routes();
        let (mut depths, mut ages) = (Vec::new(), Vec::new());
        let placed: Vec<_> = routes.partitions().collect();
        for (topic, partition, placed) in placed {
            let Some(shard) = self.led(placed.shard) else { continue };
            for (group, has_dead) in of_queues(&shard, |queue| Some(queue.dead().next().is_some())) {
                if has_dead {
                    self.store_soon((placed.shard, group.clone()));
                }
                if ages.len() >= SHOWN_MAX {
                    continue;
                }
                let Some(depth) = self.depth_here(&shard, &group).await else { continue };
                let (topic, partition) = (topic.name.to_string(), partition.get());
                for (state, records) in stats::by_state(&depth) {
                    let (group, topic) = (group.to_string(), topic.clone());
                    depths.push((QueueDepthLabels { group, topic, partition, state }, records as i64));
                }
                // An age that could not be read is absent, not 0.
                let Some(age) = depth.oldest_age.or((depth.total() == 0).then_some(Duration::ZERO)) else {
                    continue;
                };
                let age = age.as_secs_f64();
                ages.push((GroupPartitionLabels { group: group.to_string(), topic, partition }, age));
            }
        }
        self.metrics.queue_depth.show(depths);
        self.metrics.queue_oldest_age_seconds.show(ages);
    }
}

impl QueuePartition {
    /// Lets the leader hand out an open record that it has passed by. The record gets a new delivery id, because a
    /// worker may still have it.
    async fn find(self: Arc<Self>, missed: (Offset, LogIndex)) {
        tracing::debug!(group = %self.group, offset = %missed.0, "an unsettled record was skipped");
        if self.settle_all(vec![released(missed)]).await.is_ok() {
            self.table.lock().look_again(missed.0);
            self.notify();
        }
    }

    /// Workers have not settled these in time: the attempts failed, and others get the records at once.
    async fn end_leases(self: Arc<Self>, overdue: Vec<(Offset, LogIndex, Lease)>) {
        let end = |(offset, since, lease): &(Offset, LogIndex, Lease)| {
            let how = if lease.is_unconfirmed {
                // The record only waited at its worker.
                self.release((*offset, *since), 0)
            } else {
                End::Failed {
                    delay_ms: 0,
                    reason: LEASE_EXPIRED.to_owned(),
                    delivered_at: lease.delivered_at,
                }
            };
            Settlement::End { offset: *offset, since: *since, how }
        };
        let answers = self.settle(overdue.iter().map(end).collect()).await;
        let mut ended = 0;
        let mut table = self.table.lock();
        for ((offset, since, lease), answer) in overdue.into_iter().zip(answers) {
            match answer {
                Ok(_) => {
                    ended += 1;
                    table.lose(lease.holder, offset, since);
                }
                Err(error) => {
                    tracing::debug!(group = %self.group, %offset, %error, "cannot expire a lease yet");
                }
            }
        }
        drop(table);
        self.env.metrics.queue_leases_expired.inc_by(ended);
        self.notify_all();
    }
}
