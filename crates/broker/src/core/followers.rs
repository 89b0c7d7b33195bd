//! The lag of the followers of the shards that this node leads, and its metrics.

use crate::telemetry::metrics::{Metrics, PeerLabel};
use flotilla_raft::ReplicaStatus;
use flotilla_types::{Monotonic, NodeId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica that has lagged for longer would delay commits noticeably if the majority needed it.
pub const LAG_MAX: Duration = Duration::from_secs(1);
/// The same in entries. The time alone is zero for a replica that has not been observed before.
const LAG_MAX_ENTRIES: u64 = 1024;

/// The definition of "in sync" for health, metrics, readiness and `can-stop`, and for all kinds of shards.
pub(crate) fn is_in_sync(lag: Duration, lag_entries: u64) -> bool {
    lag <= LAG_MAX && lag_entries <= LAG_MAX_ENTRIES
}

/// The result of one round over all partitions.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    /// The most entries and the longest time that any replica on a node is behind.
    peers: BTreeMap<NodeId, (u64, Duration)>,
    under_replicated: i64,
}

impl Followers {
    /// Adds one partition: its replication factor, the nodes whose replica is lost, and each replica with its lag.
    pub fn note<'a>(
        &mut self,
        me: NodeId,
        replication_factor: usize,
        lost: &[NodeId],
        replicas: impl Iterator<Item = (&'a ReplicaStatus, Duration)>,
    ) {
        let (mut voters, mut is_lagging) = (0, false);
        for (replica, behind) in replicas {
            if replica.node == me {
                voters += usize::from(replica.voter);
                continue;
            }
            let most = self.peers.entry(replica.node).or_default();
            *most = (most.0.max(replica.lag), most.1.max(behind));
            if replica.voter && !lost.contains(&replica.node) {
                voters += 1;
                is_lagging |= !is_in_sync(behind, replica.lag);
            }
        }
        // A shard that has just lost its leadership reports no replicas.
        self.under_replicated += i64::from(is_lagging || (1..replication_factor).contains(&voters));
    }

    /// Replaces the values of the metrics.
    pub fn show(self, metrics: &Metrics) {
        metrics.under_replicated_partitions.set(self.under_replicated);
        let peers = || self.peers.iter().map(|(node, lag)| (PeerLabel { peer: node.get() }, lag));
        metrics.follower_lag_entries.show(peers().map(|(peer, (entries, _))| (peer, *entries as i64)));
        metrics.follower_lag_seconds.show(peers().map(|(peer, (_, behind))| (peer, behind.as_secs_f64())));
    }
}

/// Measures how long each replica has lagged.
///
/// A replica that trails by a few entries does not lag as long as it keeps reaching a recent end of the log. The clock
/// therefore stores the end of the log, and restarts whenever the replica reaches it.
#[derive(Debug, Default)]
pub(crate) struct LagClock(Mutex<BTreeMap<(ShardId, NodeId), (u64, Monotonic)>>);

impl LagClock {
    /// How long each replica has lagged.
    pub fn note(&self, shard: ShardId, replicas: &[ReplicaStatus], now: Monotonic) -> Vec<Duration> {
        let mut behind = self.0.lock();
        let lag = |replica: &ReplicaStatus| {
            let key = (shard, replica.node);
            let matched = replica.matched.map_or(0, flotilla_types::LogIndex::get);
            if replica.lag == 0 {
                behind.remove(&key);
                return Duration::ZERO;
            }
            let goal = matched + replica.lag;
            let (target, since) = *behind.entry(key).or_insert((goal, now));
            if matched >= target {
                behind.insert(key, (goal, now));
                return Duration::ZERO;
            }
            now.since(since)
        };
        replicas.iter().map(lag).collect()
    }

    /// Forgets the shards that this node no longer leads.
    pub fn retain(&self, is_led: impl Fn(ShardId) -> bool) {
        self.0.lock().retain(|(shard, _), _| is_led(*shard));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::LogIndex;

    #[test]
    fn the_worst_replica_of_each_node_counts_and_learners_leave_nothing_under_replicated() {
        let replica = |node, lag, voter| ReplicaStatus { node: NodeId(node), matched: None, lag, voter };
        let metrics = Metrics::default();
        let mut followers = Followers::default();
        let seconds = Duration::from_secs;
        let (one, two) =
            ([replica(1, 0, true), replica(2, 7, true), replica(3, 5, true)], replica(3, 90, false));
        followers.note(NodeId(1), 3, &[], one.iter().zip([seconds(60), seconds(2), seconds(11)]));
        followers.note(NodeId(1), 1, &[], [(&one[0], seconds(0)), (&two, seconds(30))].into_iter());
        followers.show(&metrics);
        assert_eq!(metrics.under_replicated_partitions.get(), 1);
        let entries = |peer| metrics.follower_lag_entries.get_or_create(&PeerLabel { peer }).get();
        assert_eq!((entries(2), entries(3)), (7, 90));
        let behind = metrics.follower_lag_seconds.get_or_create(&PeerLabel { peer: 3 }).get();
        assert!((behind - 30.0).abs() < 1e-9, "{behind}");
        Followers::default().show(&metrics);
        assert_eq!(metrics.under_replicated_partitions.get(), 0);
        assert!(metrics.follower_lag_entries.get(&PeerLabel { peer: 3 }).is_none(), "nobody is there");
    }

    #[test]
    fn a_partition_with_fewer_voters_than_its_factor_is_under_replicated() {
        // Which replicas vote, from node 1 on; the nodes with a lost replica; the metric at replication factor 3.
        let cases = [
            (vec![true, true, true], vec![], 0),
            (vec![true, true, true, false], vec![], 0),
            (vec![], vec![], 0),
            (vec![true, true, true], vec![NodeId(3)], 1),
            (vec![true, true], vec![], 1),
            (vec![true, true, false], vec![], 1),
        ];
        for (votes, lost, expected) in cases {
            let status = |(node, voter)| ReplicaStatus { node: NodeId(node), matched: None, lag: 0, voter };
            let replicas: Vec<ReplicaStatus> = (1..).zip(votes).map(status).collect();
            let mut followers = Followers::default();
            followers.note(NodeId(1), 3, &lost, replicas.iter().map(|replica| (replica, Duration::ZERO)));
            assert_eq!(followers.under_replicated, expected, "{replicas:?}, lost {lost:?}");
        }
    }

    #[test]
    fn a_replica_lags_only_while_it_does_not_reach_where_the_log_was() {
        let clock = LagClock::default();
        let at = |seconds| Monotonic(Duration::from_secs(seconds));
        let note = |matched, lag, now| {
            let status =
                ReplicaStatus { node: NodeId(2), matched: Some(LogIndex(matched)), lag, voter: true };
            clock.note(ShardId(1024), &[status], at(now))[0].as_secs()
        };
        assert_eq!(note(10, 5, 0), 0);
        assert_eq!(note(14, 5, 1), 1, "entry 15 is not reached");
        assert_eq!(note(16, 5, 2), 0, "it trails, but it moves");
        assert_eq!(note(16, 50, 12), 10);
        assert_eq!(note(66, 0, 13), 0);
    }
}
