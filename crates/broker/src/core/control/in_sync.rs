//! The in-sync replicas of partitions, on any node.
//!
//! Only a leader knows the lag of its followers. A node queries the leaders when a client needs the result, and caches their
//! responses. A follower without a recent confirmation is not in sync.

use crate::core::Core;
use crate::core::followers::is_in_sync;
use crate::forward::{Wire, declare_request};
use crate::routes::PartitionRoute;
use flotilla_raft::ReplicaStatus;
use flotilla_types::{Monotonic, NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A response is used without another query for this long.
const REFRESH_AFTER: Duration = Duration::from_millis(500);
/// A response is used for this long while its successor is late.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Clients wait for a query only during this time after its start.
const WAIT_MAX: Duration = Duration::from_millis(250);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The lag in time of a node that has returned more recently may not have been measured yet.
const MEASURED_AFTER: Duration = Duration::from_secs(3);

/// The in-sync followers of each shard that a node leads.
type Followers = Vec<(ShardId, Vec<NodeId>)>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GetInSync;

declare_request! {
    type GetInSync;
    wire: Wire::new("InSync", "InSync"),
    handle: |_, core: &Core| -> Followers { Ok(core.in_sync_followers()) }
}

/// The last response of each leader.
#[derive(Debug, Default)]
pub(crate) struct InSyncCache(Mutex<BTreeMap<NodeId, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    followers: BTreeMap<ShardId, Vec<NodeId>>,
    /// The start of the query that returned `followers`.
    queried: Option<Monotonic>,
    running: Option<Query>,
}

#[derive(Clone, Debug)]
struct Query {
    started: Monotonic,
    /// Closed when the query ends.
    ended: watch::Receiver<()>,
}

impl Entry {
    /// A shard's followers, and the age of that information.
    fn get(&self, shard: ShardId, now: Monotonic) -> Option<(&[NodeId], Duration)> {
        Some((self.followers.get(&shard)?.as_slice(), now.since(self.queried?)))
    }
}

impl Core {
    /// The in-sync replicas of the partitions that have a leader, including the leader.
    pub(crate) async fn in_sync_replicas(
        self: &Arc<Self>,
        partitions: &[&PartitionRoute],
    ) -> BTreeMap<ShardId, Vec<NodeId>> {
        for mut query in self.refresh_in_sync(partitions).into_values() {
            let left = WAIT_MAX.saturating_sub(self.clock.monotonic().since(query.started));
            tokio::time::timeout(left, query.ended.changed()).await.ok();
        }
        let (routes, uptimes) = (self.routes(), self.uptimes());
        let (cache, now) = (self.in_sync.0.lock(), self.clock.monotonic());
        let replicas = partitions.iter().filter_map(|placed| {
            let (leader, _) = placed.leader?;
            let cached = cache.get(&leader).and_then(|entry| entry.get(placed.shard, now));
            let (followers, age) = cached.filter(|(_, age)| *age <= AGE_MAX).unwrap_or_default();
            let healing = routes.healing.get(&placed.shard);
            // A response from before a node's last fault does not apply to it.
            let confirmed = followers.iter().copied().filter(|node| {
                uptimes.get(node).is_some_and(|uptime| *uptime >= age)
                    && healing.is_none_or(|healing| !healing.lost.contains(node))
            });
            Some((placed.shard, confirmed.chain([leader]).collect()))
        });
        replicas.collect()
    }

    /// Returns the queries that the partitions need. At most one runs for each leader.
    fn refresh_in_sync(self: &Arc<Self>, partitions: &[&PartitionRoute]) -> BTreeMap<NodeId, Query> {
        let (mut cache, now) = (self.in_sync.0.lock(), self.clock.monotonic());
        let mut queries = BTreeMap::new();
        for placed in partitions {
            let Some((leader, _)) = placed.leader else { continue };
            let entry = cache.entry(leader).or_default();
            if entry.get(placed.shard, now).is_none_or(|(_, age)| age >= REFRESH_AFTER) {
                let query = entry.running.get_or_insert_with(|| self.start_in_sync_query(leader, now));
                queries.entry(leader).or_insert_with(|| query.clone());
            }
        }
        queries
    }

    fn start_in_sync_query(self: &Arc<Self>, leader: NodeId, started: Monotonic) -> Query {
        let (core, (running, ended)) = (Arc::clone(self), watch::channel(()));
        self.background.spawn(async move {
            let response = core.query_in_sync(leader).await;
            let mut cache = core.in_sync.0.lock();
            let entry = cache.entry(leader).or_default();
            if let Some(followers) = response {
                (entry.followers, entry.queried) = (followers.into_iter().collect(), Some(started));
            }
            entry.running = None;
            drop(running);
        });
        Query { started, ended }
    }

    async fn query_in_sync(&self, leader: NodeId) -> Option<Followers> {
        self.gather(self, QUERY_TIMEOUT, [(leader, GetInSync)]).await.partial().0.remove(&leader)
    }

    fn in_sync_followers(&self) -> Followers {
        let (uptimes, now) = (self.uptimes(), self.clock.monotonic());
        let shards = self.serving().map(|serving| serving.host.shards()).unwrap_or_default();
        let led = shards.iter().filter(|shard| shard.leadership().can_serve()).map(|shard| {
            let replicas = shard.replicas();
            let lags = self.lags.note(shard.id(), &replicas, now);
            let followers = replicas.iter().zip(lags).filter(|(replica, lag)| {
                replica.node != self.info.id
                    && uptimes.get(&replica.node).is_some_and(|uptime| is_confirmed(replica, *lag, *uptime))
            });
            (shard.id(), followers.map(|(replica, _)| replica.node).collect())
        });
        led.collect()
    }

    /// The working nodes, each with the time since its last fault.
    pub(super) fn uptimes(&self) -> BTreeMap<NodeId, Duration> {
        let (Ok(serving), routes) = (self.serving(), self.routes()) else { return BTreeMap::new() };
        let peers =
            routes.nodes.keys().filter(|node| **node != self.info.id && serving.host.is_working(**node));
        peers
            .map(|node| (*node, serving.host.working_for(*node)))
            .chain([(self.info.id, Duration::MAX)])
            .collect()
    }
}

fn is_confirmed(replica: &ReplicaStatus, lag: Duration, uptime: Duration) -> bool {
    replica.voter && is_in_sync(lag, replica.lag) && (replica.lag == 0 || uptime >= MEASURED_AFTER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::CreateTopic;
    use crate::testing::{Cluster, Script, create, create_on};

    #[test]
    fn a_node_that_has_just_returned_needs_every_entry() {
        for (voter, entries, lag_seconds, uptime_seconds, expected) in [
            (true, 0, 0, 0, true),
            (true, 5, 0, 1, false),
            (true, 5, 0, 60, true),
            (true, 5, 2, 60, false),
            (true, 5000, 0, 60, false),
            (false, 0, 0, 60, false),
        ] {
            let replica = ReplicaStatus { node: NodeId(2), matched: None, lag: entries, voter };
            let (lag, uptime) = (Duration::from_secs(lag_seconds), Duration::from_secs(uptime_seconds));
            assert_eq!(is_confirmed(&replica, lag, uptime), expected, "{replica:?} {lag:?} {uptime:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_leader_is_queried_once_and_only_on_demand() {
        let cluster = Cluster::start(3, |_| {}).await;
        let topic = CreateTopic { replication_factor: 3, ..create("orders") };
        create_on(cluster.broker(NodeId(1)), topic, cluster.ids()).await;
        tokio::time::sleep(MEASURED_AFTER).await;
        let placed = cluster.broker(NodeId(1)).routes().topics["orders"].partitions[0].clone();
        let from = NodeId(placed.leader.unwrap().0.get() % 3 + 1);
        let script = Script { from, name: "InSync".to_owned(), replies: vec![None], attempts: 0 };
        cluster.replace_script(Some(script));
        for _ in 0..20 {
            let found = cluster.broker(from).core.in_sync_replicas(&[&placed]).await;
            assert_eq!(found[&placed.shard].len(), 1);
        }
        tokio::time::sleep(AGE_MAX).await;
        assert_eq!(cluster.replace_script(None).unwrap().attempts, 1);
    }
}
