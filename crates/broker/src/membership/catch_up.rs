//! Observes the lag of followers, and determines when this node has caught up after its start.
//!
//! Readiness waits for shards that another reachable node leads, and briefly for those that can elect a leader. Waiting for
//! the others could block a restart of the whole cluster. Readiness is not lost again by a later lag.

use super::MembershipManager;
use crate::core::disk::DiskState;
use crate::routes::PartitionRoute;
use flotilla_types::{LogIndex, NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);
/// A shard that elects no leader within this time has another fault, which health reports.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
const OBSERVE_INTERVAL: Duration = Duration::from_secs(1);
/// A report on all shards of a large node could exceed its timeout every time.
const SHARDS_PER_REPORT: usize = 1024;

/// The end of each leader's log when it first responded. `None` once the replica has reached it and is in sync.
type Goals = BTreeMap<ShardId, Option<LogIndex>>;

impl MembershipManager {
    /// Keeps the lag in time accurate between reports.
    pub(crate) async fn observe_followers(self: Arc<Self>) {
        let Ok(serving) = self.core.serving() else { return };
        loop {
            tokio::time::sleep(OBSERVE_INTERVAL).await;
            for shard in serving.host.active_shards() {
                self.core.lags.note(shard.id(), &shard.replicas(), self.core.clock.monotonic());
            }
            self.core.lags.retain(|shard| self.core.led(shard).is_some());
        }
    }

    pub(crate) async fn await_catch_up(self: Arc<Self>) {
        let mut goals = Goals::new();
        let mut ready_at = None;
        loop {
            if self.core.is_ready() {
                let now = self.core.clock.monotonic();
                let awaits_elections = now.since(*ready_at.get_or_insert(now)) < ELECTION_WAIT;
                let electing = if awaits_elections { self.electing_shards() } else { 0 };
                let mut waiting = self.followed_shards();
                waiting.retain(|shard, _| goals.get(shard) != Some(&None));
                let waiting: Vec<(ShardId, NodeId)> = waiting.into_iter().collect();
                for shards in waiting.chunks(SHARDS_PER_REPORT) {
                    self.update_goals(shards, &mut goals).await;
                }
                let is_behind = |(shard, _): &&(ShardId, NodeId)| goals.get(shard) != Some(&None);
                let behind = electing + waiting.iter().filter(is_behind).count();
                *self.core.notices.catching_up.lock() = Some(behind);
                if behind == 0 {
                    return;
                }
            }
            tokio::time::sleep(CATCH_UP_INTERVAL).await;
        }
    }

    /// Asks the leaders of these shards how far this node's replicas are.
    async fn update_goals(&self, shards: &[(ShardId, NodeId)], goals: &mut Goals) {
        let (shards, leaders): (BTreeSet<ShardId>, BTreeSet<NodeId>) = shards.iter().copied().unzip();
        let reports = self.core.reports(leaders, Some(&shards)).await;
        for state in reports.values().flat_map(|report| report.controller.iter().chain(&report.led)) {
            let Some(own) = state.replicas.iter().find(|replica| replica.node == self.core.info.id) else {
                goals.insert(state.shard, None);
                continue;
            };
            let goal =
                goals.entry(state.shard).or_insert(Some(LogIndex(own.matched.get() + own.lag_entries)));
            goal.take_if(|goal| own.is_in_sync() && (own.lag_entries == 0 || own.matched >= *goal));
        }
    }

    /// The number of this node's shards that have no leader, although a majority of their replicas is running.
    fn electing_shards(&self) -> usize {
        let (routes, own) = (self.core.routes(), self.core.info.id);
        let is_running = |node: &NodeId| self.core.is_online(*node);
        let is_electing = |placed: &&PartitionRoute| {
            let has_leader = placed.leader.is_some_and(|(node, _)| {
                if node == own { self.core.led(placed.shard).is_some() } else { is_running(&node) }
            });
            let running = placed.replicas.iter().filter(|node| is_running(node)).count();
            placed.replicas.contains(&own) && !has_leader && 2 * running > placed.replicas.len()
        };
        routes.placed().filter(is_electing).count()
    }

    /// The shards in which this node votes and can catch up, with their leaders. Health reports those that cannot.
    fn followed_shards(&self) -> BTreeMap<ShardId, NodeId> {
        let (routes, own, is_full) =
            (self.core.routes(), self.core.info.id, self.core.disk.state() == DiskState::Full);
        let placed = routes.placed().filter(|placed| placed.replicas.contains(&own));
        let leaders = placed
            .map(|placed| (placed.shard, placed.leader))
            .chain([(ShardId::CONTROLLER, routes.controller)]);
        let followed = leaders.filter_map(|(shard, leader)| {
            let (leader, _) = leader.filter(|(node, _)| *node != own && self.core.is_online(*node))?;
            let can_append = self.core.shard(shard)?.broken().is_none() && !(is_full && shard.is_partition());
            can_append.then_some((shard, leader))
        });
        followed.collect()
    }
}
