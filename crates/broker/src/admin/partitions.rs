//! How a partition stands: leader, replicas, offsets. Asked of leaders, gathered over the cluster.

pub use crate::core::control::shard_state::Role;

use super::{Admin, Compacted, Error};
use crate::context::Context;
use crate::core::control::reports::NodeReport;
use crate::core::control::shard_state::StateDto;
use crate::forward::{Component, RequestError};
use crate::membership::leaders::{PreferLeader, TransferLeadership};
use crate::routes::{Healing, PartitionRoute, Routes, TopicRoute};
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{LogIndex, NodeId, Offset, PartitionId, Permission, Resource, ShardId, Term, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// How a partition stands.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionState {
    pub topic: TopicName,
    pub partition: PartitionId,
    pub shard: ShardId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// That leadership.
    pub term: Term,
    /// Every replica that intent names or the leader has.
    pub replicas: Vec<Replica>,
    /// The number of nodes in its placement. During a move, this is the size of the target.
    pub replication_factor: usize,
    /// First offset that is kept.
    pub log_start: Offset,
    /// First offset that is not decided.
    pub last_stable: Offset,
    /// First offset that is not committed.
    pub high_watermark: Offset,
    /// Bytes of bodies that are kept.
    pub size_bytes: u64,
    /// The compacted range, if there is one.
    pub compaction: Option<Compacted>,
    /// The offset after the last record that is only in the archive.
    pub remote_end: Option<Offset>,
    /// The offsets that it has skipped after a restore or a forced recovery.
    pub skipped: SkippedOffsets,
    /// Whether the leader (or a replica) answered; if not, offsets and lags are 0.
    pub known: bool,
}

/// One replica.
#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    pub node: NodeId,
    /// What it does.
    pub role: Role,
    /// Its log matches the leader's up to here.
    pub matched: LogIndex,
    /// Entries it is behind the leader.
    pub lag_entries: u64,
    /// Since when it has not been caught up, roughly; zero if it is.
    pub lag: Duration,
    /// Whether its node is reachable.
    pub online: bool,
}

/// Which partitions are asked for: all conditions must hold. Written `leaderless`, `under_replicated`,
/// `node=2`, `topic=orders`, with spaces or commas between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// It has no leader, or its leader cannot be reached.
    pub leaderless: bool,
    /// See [`PartitionState::is_under_replicated`].
    pub under_replicated: bool,
    /// A replica is on this node.
    pub node: Option<NodeId>,
    pub topic: Option<TopicName>,
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut filter = Self::default();
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let known = match word.split_once('=') {
                None if word == "leaderless" => {
                    filter.leaderless = true;
                    true
                }
                None if word == "under_replicated" => {
                    filter.under_replicated = true;
                    true
                }
                Some(("node", number)) => {
                    filter.node = number.parse().ok().map(NodeId);
                    filter.node.is_some()
                }
                Some(("topic", name)) => {
                    filter.topic = TopicName::new(name).ok();
                    filter.topic.is_some()
                }
                _ => false,
            };
            if !known {
                let word: String = word.chars().take(80).collect();
                let expected = "expected leaderless, under_replicated, node=<id>, topic=<name>";
                return Err(Error::invalid("filter", word, expected));
            }
        }
        Ok(filter)
    }
}

/// A page of partitions.
#[derive(Clone, Debug, Default)]
pub struct ListPartitions {
    pub filter: Filter,
    /// At most this many; 0 = 500, never more than 1000.
    pub page_size: u32,
    /// From an earlier page's answer; empty = from the beginning.
    pub page_token: String,
}

/// One page.
#[derive(Clone, Debug)]
pub struct PartitionPage {
    /// By topic and number.
    pub partitions: Vec<PartitionState>,
    /// For the next page; empty = this was the last.
    pub next_page_token: String,
}

pub use crate::core::followers::LAG_MAX;

impl Replica {
    /// Whether it keeps up with its leader.
    pub fn is_in_sync(&self) -> bool {
        crate::core::followers::is_in_sync(self.lag, self.lag_entries)
    }
}

impl PartitionState {
    /// Whether it has fewer voters than its replication factor, or a voter that is unreachable or far behind. The new
    /// replicas of a move do not count until they vote.
    pub fn is_under_replicated(&self) -> bool {
        let voters = || self.replicas.iter().filter(|r| matches!(r.role, Role::Leader | Role::Follower));
        voters().count() < self.replication_factor || voters().any(|r| !r.online || !r.is_in_sync())
    }

    /// Whether it has no leader that can be reached.
    pub fn is_leaderless(&self) -> bool {
        !self.leader.is_some_and(|leader| self.replicas.iter().any(|r| r.node == leader && r.online))
    }
}

/// A partition of the table.
pub(crate) type Placed<'a> = (&'a Arc<TopicRoute>, PartitionId, &'a PartitionRoute);

impl Admin {
    pub async fn list_partitions(
        &self,
        context: &Context,
        list: ListPartitions,
    ) -> Result<PartitionPage, Error> {
        self.serving().map_err(Error::quarantined)?;
        self.permit_list(context)?;
        let after = page_token(&list.page_token)?;
        let size = if list.page_size == 0 { 500 } else { list.page_size.min(1000) } as usize;
        let routes = self.routes();
        let filter = &list.filter;
        let candidates: Vec<Placed<'_>> = routes
            .partitions()
            .filter(|(topic, number, _)| {
                after.as_ref().is_none_or(|after| (&topic.name, *number) > (&after.0, after.1))
            })
            .filter(|(topic, _, _)| filter.topic.as_ref().is_none_or(|name| *name == topic.name))
            .filter(|(topic, _, _)| {
                self.may(context, Permission::Describe, &Resource::topic(topic.name.as_str()))
            })
            .filter(|(_, _, placed)| filter.node.is_none_or(|node| placed.replicas.contains(&node)))
            .filter(|(_, _, placed)| !filter.leaderless || self.is_leaderless(placed))
            .collect();
        // Only leaders know which replicas lag: all of them must be asked before a page can be cut.
        let asked = if filter.under_replicated { candidates.len() } else { candidates.len().min(size + 1) };
        let mut states = self.states(&routes, candidates[..asked].to_vec()).await;
        states.retain(|state| !filter.under_replicated || state.is_under_replicated());
        let more = states.len() > size;
        states.truncate(size);
        let last = states.last().filter(|_| more);
        let next_page_token =
            last.map(|last| format!("{}/{}", last.topic, last.partition)).unwrap_or_default();
        Ok(PartitionPage { partitions: states, next_page_token })
    }

    pub async fn transfer_leadership(
        &self,
        context: &Context,
        topic: &TopicName,
        partition: PartitionId,
        to: Option<NodeId>,
    ) -> Result<PartitionState, Error> {
        self.counted(self.try_transfer(context, topic, partition, to).await)
    }

    async fn try_transfer(
        &self,
        context: &Context,
        topic: &TopicName,
        partition: PartitionId,
        to: Option<NodeId>,
    ) -> Result<PartitionState, Error> {
        self.serving().map_err(Error::quarantined)?;
        let routes = self.routes();
        let placed = find_partition(&routes, topic, partition)?;
        let Some((leader, _)) = placed.leader else {
            return Err(Error::NoLeader(format!("{topic} partition {partition}")));
        };
        if to != Some(leader) {
            self.membership.send(leader, TransferLeadership { shard: placed.shard, to }).await?;
            tracing::info!(%topic, %partition, from = %leader, to = to.map(NodeId::get), client = %context.client, "leadership moved");
            let moved = |routes: &Routes| {
                let found = routes.find(topic, partition, None).ok();
                found.is_none_or(|(_, placed)| placed.leader.is_some_and(|(node, _)| node != leader))
            };
            self.await_routes(self.config.forward_timeout, moved).await;
        }
        // Else balancing would move it back.
        if let Some(leader) = to.filter(|to| placed.replicas.first() != Some(to))
            && let Err(error) = self.membership.call(PreferLeader { shard: placed.shard, leader }).await
        {
            tracing::warn!(%topic, %partition, %leader, %error, "leadership moved and may move back");
        }
        let routes = self.routes();
        let unknown = || Error::NotFound { what: "partition", name: format!("{topic}/{partition}") };
        let (route, placed) = routes.find(topic, partition, None).map_err(|_| unknown())?;
        let states = self.states(&routes, vec![(route, partition, placed)]).await;
        states.into_iter().next().ok_or_else(unknown)
    }

    /// How these stand, in their order, as their leaders say, or else as far as this node knows.
    pub(crate) async fn states(&self, routes: &Routes, wanted: Vec<Placed<'_>>) -> Vec<PartitionState> {
        let shards: BTreeSet<ShardId> = wanted.iter().map(|(_, _, placed)| placed.shard).collect();
        let leaders: BTreeSet<NodeId> = wanted
            .iter()
            .filter_map(|(_, _, placed)| placed.leader.map(|(node, _)| node))
            .filter(|node| self.is_online(*node))
            .collect();
        let reports = self.reports(leaders, Some(&shards)).await;
        states_from_reports(routes, wanted, &reports)
    }

    /// Whether it has no leader that can be reached.
    pub(crate) fn is_leaderless(&self, placed: &PartitionRoute) -> bool {
        !placed.leader.is_some_and(|(node, _)| self.is_online(node))
    }
}

/// The states of partitions. One that is in no report is described from the routing table.
pub(crate) fn states_from_reports(
    routes: &Routes,
    wanted: Vec<Placed<'_>>,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<PartitionState> {
    let known: BTreeMap<ShardId, _> =
        reports.values().flat_map(|report| &report.led).map(|state| (state.shard, state)).collect();
    let online = |node| routes.nodes.get(&node).is_some_and(|node| node.online);
    let state = |(topic, partition, placed): Placed<'_>| {
        let mut state = match known.get(&placed.shard) {
            Some(state) => state.state(&topic.name, partition, placed.replicas.len(), online),
            None => unknown_state(&topic.name, partition, placed),
        };
        let missing = placed.replicas.iter().filter(|n| !state.replicas.iter().any(|r| r.node == **n));
        let missing: Vec<_> = missing.map(|node| replica(*node, Role::Missing, online(*node))).collect();
        if state.known {
            state.replicas.extend(missing);
        } else {
            let role = |node| {
                if placed.leader.is_some_and(|(leader, _)| leader == node) {
                    Role::Leader
                } else {
                    Role::Follower
                }
            };
            state.replicas = placed.replicas.iter().map(|n| replica(*n, role(*n), online(*n))).collect();
        }
        if let Some(healing) = routes.healing.get(&placed.shard) {
            mark_lost(&mut state, healing);
        }
        state
    };
    wanted.into_iter().map(state).collect()
}

/// The error names the topic or the partition, whichever is missing.
pub(crate) fn find_partition<'a>(
    routes: &'a Routes,
    topic: &TopicName,
    partition: PartitionId,
) -> Result<&'a PartitionRoute, Error> {
    match routes.find(topic, partition, None) {
        Ok((_, placed)) => Ok(placed),
        Err(_) if routes.topics.contains_key(topic) => {
            Err(Error::NotFound { what: "partition", name: format!("{topic}/{partition}") })
        }
        Err(_) => Err(Error::NotFound { what: "topic", name: topic.to_string() }),
    }
}

/// A lost voter appears to be in sync until the leader removes it, because its node is online with another store.
fn mark_lost(state: &mut PartitionState, healing: &Healing) {
    for replica in state.replicas.iter_mut().filter(|replica| replica.role == Role::Follower) {
        // Only the leader knows whether a rebuilt replica votes already.
        if healing.lost.contains(&replica.node)
            || (!state.known && healing.rebuilding.contains(&replica.node))
        {
            replica.role = Role::Missing;
        }
    }
}

fn replica(node: NodeId, role: Role, online: bool) -> Replica {
    Replica { node, role, matched: LogIndex(0), lag_entries: 0, lag: Duration::ZERO, online }
}

fn unknown_state(topic: &TopicName, partition: PartitionId, placed: &PartitionRoute) -> PartitionState {
    PartitionState {
        topic: topic.clone(),
        partition,
        shard: placed.shard,
        leader: placed.leader.map(|(node, _)| node),
        term: placed.leader.map_or(Term(0), |(_, term)| term),
        replicas: Vec::new(),
        replication_factor: placed.replicas.len(),
        log_start: Offset(0),
        last_stable: Offset(0),
        high_watermark: Offset(0),
        size_bytes: 0,
        compaction: None,
        remote_end: None,
        skipped: SkippedOffsets::default(),
        known: false,
    }
}

fn page_token(token: &str) -> Result<Option<(TopicName, PartitionId)>, Error> {
    if token.is_empty() {
        return Ok(None);
    }
    let read = token
        .rsplit_once('/')
        .and_then(|(name, number)| Some((TopicName::new(name).ok()?, PartitionId(number.parse().ok()?))));
    let shown: String = token.chars().take(80).collect();
    read.map(Some).ok_or_else(|| {
        Error::invalid("page_token", shown, "expected the next_page_token of a previous response")
    })
}

impl StateDto {
    /// The partition's state for people: the asking node adds the topic, and which replicas it can reach.
    pub fn state(
        &self,
        topic: &TopicName,
        partition: PartitionId,
        replication_factor: usize,
        online: impl Fn(NodeId) -> bool,
    ) -> PartitionState {
        let replicas = self.replicas.iter().map(|replica| Replica {
            node: replica.node,
            role: replica.role,
            matched: replica.matched,
            lag_entries: replica.lag_entries,
            lag: Duration::from_millis(replica.lag_ms),
            online: online(replica.node),
        });
        PartitionState {
            topic: topic.clone(),
            partition,
            shard: self.shard,
            leader: self.leader,
            term: self.term,
            replicas: replicas.collect(),
            replication_factor,
            log_start: self.log_start,
            last_stable: self.last_stable,
            high_watermark: self.high_watermark,
            size_bytes: self.size_bytes,
            compaction: self.compaction,
            remote_end: self.remote_end,
            skipped: self.skipped.clone(),
            known: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_read_as_they_are_documented() {
        let filter: Filter = "leaderless, node=2 topic=orders.v1".parse().unwrap();
        let topic = TopicName::new("orders.v1").ok();
        assert_eq!(
            filter,
            Filter { leaderless: true, under_replicated: false, node: Some(NodeId(2)), topic }
        );
        assert_eq!("".parse::<Filter>().unwrap(), Filter::default());
        for bad in ["nodes=2", "node=x", "topic=a/b", "leader"] {
            assert!(bad.parse::<Filter>().is_err(), "{bad}");
        }
    }

    #[test]
    fn page_tokens_come_back() {
        let name = TopicName::new("a.b").unwrap();
        assert_eq!(page_token("a.b/7").unwrap(), Some((name, PartitionId(7))));
        assert_eq!(page_token("").unwrap(), None);
        assert!(page_token("a.b").is_err());
    }

    #[test]
    fn lost_and_late_replicas_are_under_replicated() {
        let placed = PartitionRoute { shard: ShardId(1024), leader: None, replicas: vec![] };
        let mut state = unknown_state(&TopicName::new("t").unwrap(), PartitionId(0), &placed);
        assert!(state.is_leaderless());
        state.leader = Some(NodeId(1));
        state.replicas =
            vec![replica(NodeId(1), Role::Leader, true), replica(NodeId(2), Role::Follower, true)];
        assert!(!state.is_under_replicated() && !state.is_leaderless());
        state.replicas[1].lag = LAG_MAX * 2;
        assert!(state.is_under_replicated());
        state.replicas[1] = replica(NodeId(2), Role::Follower, false);
        assert!(state.is_under_replicated());
        state.replicas[0].online = false;
        assert!(state.is_leaderless());
    }

    #[test]
    fn a_rebuild_is_under_replicated_and_a_move_is_not() {
        use Role::{Follower, Leader, Learner, Missing};
        // The replication factor, the roles from node 1 on, the nodes with a lost replica, and the result.
        let cases = [
            (3, vec![Leader, Follower, Follower, Missing], vec![], false),
            (3, vec![Leader, Follower, Follower, Learner], vec![], false),
            (2, vec![Leader, Follower, Follower], vec![], false),
            (3, vec![Leader, Follower, Follower], vec![NodeId(3)], true),
            (3, vec![Leader, Follower, Missing], vec![], true),
            (3, vec![Leader, Follower, Learner], vec![], true),
            (3, vec![Leader, Follower, Follower, Learner], vec![NodeId(2)], true),
        ];
        for (factor, roles, lost, expected) in cases {
            let replicas = (1..=factor).map(NodeId).collect();
            let placed = PartitionRoute { shard: ShardId(1024), leader: None, replicas };
            let mut state = unknown_state(&TopicName::new("t").unwrap(), PartitionId(0), &placed);
            state.known = true;
            // A replica that does not vote may be offline.
            let member =
                |(node, role): (u32, Role)| replica(NodeId(node), role, matches!(role, Leader | Follower));
            state.replicas = (1..).zip(roles).map(member).collect();
            mark_lost(&mut state, &Healing { rebuilding: lost.clone(), lost, is_lost: false });
            assert_eq!(state.is_under_replicated(), expected, "{state:?}");
        }
    }
}
