//! Records the position of every shard at one instant.
//!
//! All nodes stop applying entries. Only when all have confirmed that, each notes its positions and continues.
//!
//! Independent backups of shards could have an effect without its cause, such as a committed offset without the output that
//! preceded it. Clocks cannot order such events, and clients create dependencies that the cluster does not see.
//!
//! The replica that has applied the most uploads each shard, even if it is a follower. A shard counts only if a majority of
//! its voters has no higher term than its leader; otherwise an absent node could have acknowledged more.
//!
//! A node ends a hold itself after four times the last hold's latency, and at least 100 ms, so a failed coordinator cannot
//! stop the cluster. If a shard needs a node that was too slow, the attempt is repeated with twice the limit, up to 2 s. It
//! is also repeated while the replicas of a new topic are starting. Any other shard without a valid position makes the point
//! partial. Until a node has read its entries, it neither purges logs nor removes the replicas of deleted topics.

use super::point::{PointTopic, ShardBackup};
use super::state::TopicRestore;
use super::{Archiver, Error};
use crate::core::control;
use crate::forward::{RequestError, Wire, declare_request};
use flotilla_raft::cut::{Position, PurgePin};
use flotilla_types::{LogId, Monotonic, Mutant, NodeId, ReplicaId, ShardId, Term, TopicId, planted};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::time::Duration;

/// A node ends a hold itself after this time. It doubles with each attempt.
const HOLD_LIMIT_MIN: Duration = Duration::from_millis(100);
const HOLD_LIMIT_MAX: Duration = Duration::from_secs(2);
/// The first limit of a cut is this multiple of the time that the last hold took to confirm.
const LATENCIES_PER_LIMIT: u32 = 4;
/// How long a node keeps its part of a cut if no upload follows.
const UPLOAD_START_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's part of a cut.
pub(super) struct Round {
    pub token: NonZeroU64,
    held_at: Monotonic,
    pub positions: Vec<Position>,
    pub pin: PurgePin,
}

/// What a node reports of a [`Position`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reported {
    pub shard: ShardId,
    pub replica: ReplicaId,
    pub term: Term,
    pub applied: LogId,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voter_sets: Vec<BTreeSet<ReplicaId>>,
}

declare_request! {
    /// Stops the node's appliers for at most `limit_ms`.
    struct HoldApplies { token: NonZeroU64, limit_ms: u64 }
    wire: Wire::new("HoldApplies", "Held"),
    handle: |request, archiver: &Archiver| -> bool {
        let (core, HoldApplies { token, limit_ms }) = (&archiver.core, request);
        let host = &core.serving().map_err(control::Error::quarantined)?.host;
        let pin = host.hold_applies(token, Duration::from_millis(limit_ms).min(HOLD_LIMIT_MAX));
        let round = Round { token, held_at: core.clock.monotonic(), positions: Vec::new(), pin };
        let replaced = archiver.round.lock().replace(round);
        drop(replaced);
        Ok(true)
    }
}

declare_request! {
    /// Ends a hold. Returns the node's positions, or `None` if the hold has expired.
    struct ReleaseApplies { token: NonZeroU64 }
    wire: Wire::new("ReleaseApplies", "Positions"),
    handle: |request, archiver: &Archiver| -> Option<Vec<Reported>> { Ok(archiver.release(request.token)) }
}

/// The shards of a cluster at one instant.
pub(super) struct Cut {
    pub token: NonZeroU64,
    pub topics: Vec<PointTopic>,
    pub coordinators: Vec<ShardId>,
    /// The node that uploads each archived shard, or why none can.
    pub sources: BTreeMap<ShardId, Result<NodeId, String>>,
    pub nodes: BTreeSet<NodeId>,
}

impl Archiver {
    pub(super) async fn cut(&self) -> Result<Cut, Error> {
        let mut limit =
            (*self.hold_latency.lock() * LATENCIES_PER_LIMIT).clamp(HOLD_LIMIT_MIN, HOLD_LIMIT_MAX);
        loop {
            if let Some(cut) = self.attempt_cut(limit).await? {
                return Ok(cut);
            }
            if limit >= HOLD_LIMIT_MAX {
                return Err(Error::Failed(format!("the nodes did not all pause within {HOLD_LIMIT_MAX:?}")));
            }
            // Lets the appliers catch up.
            tokio::time::sleep(limit).await;
            limit = HOLD_LIMIT_MAX.min(2 * limit);
        }
    }

    /// Returns `None` if a later attempt may succeed. Slow nodes count as offline if no shard needs them, or with the longest
    /// limit.
    async fn attempt_cut(&self, limit: Duration) -> Result<Option<Cut>, Error> {
        let (core, token) = (&self.core, NonZeroU64::MIN.saturating_add(self.core.random.bits()));
        let hold = HoldApplies { token, limit_ms: limit.as_millis() as u64 };
        let started = core.clock.monotonic();
        let (held, slow) = core.gather_all(self, limit / 2, hold.clone()).await.partial();
        let latency = core.clock.monotonic().since(started);
        *self.hold_latency.lock() =
            if slow.is_empty() || latency < limit / 2 { latency } else { Duration::ZERO };
        let inventory = core.shard(ShardId::CONTROLLER).and_then(|shard| shard.read(inventory));
        let mut releases = Vec::new();
        for node in held.keys() {
            releases.push((*node, ReleaseApplies { token }));
        }
        if planted(Mutant::CutWithoutHold) {
            return self.unheld_cut(hold, held.into_keys().collect(), inventory).await;
        }
        let (released, _) = core.gather(self, HOLD_LIMIT_MAX, releases).await.partial();
        let positions: BTreeMap<NodeId, Vec<Reported>> =
            released.into_iter().filter_map(|(node, positions)| Some((node, positions?))).collect();
        let Some(mut cut) = inventory.and_then(|known| Cut::new(token, known, &positions)) else {
            return Ok(None);
        };
        // The request to upload ends a slow node's part of the round.
        cut.nodes.extend(held.keys().chain(slow.keys().filter(|node| self.is_responsive(**node))));
        let needs_slow_node = cut.nodes.len() > positions.len() && cut.sources.values().any(Result::is_err);
        Ok((limit >= HOLD_LIMIT_MAX || !(needs_slow_node || self.lacks_new_partition(&cut))).then_some(cut))
    }

    /// Whether a partition has no position because its replicas are still starting.
    fn lacks_new_partition(&self, cut: &Cut) -> bool {
        let (routes, now) = (self.core.routes(), self.core.clock.wall());
        let lacks_position = |shard: &ShardId| cut.sources.get(shard).is_some_and(Result::is_err);
        cut.topics.iter().filter(|topic| topic.partitions.iter().any(lacks_position)).any(|topic| {
            // The routes follow the controller's state with a short delay.
            routes.topics.get(&topic.name).filter(|route| route.id == topic.id).is_none_or(|route| {
                !route.is_restoring
                    && Duration::from_millis(now.abs_diff(route.created_at)) < self.core.config.create_wait
            })
        })
    }

    /// A planted bug: the nodes report one after the other.
    async fn unheld_cut(
        &self,
        hold: HoldApplies,
        nodes: Vec<NodeId>,
        inventory: Option<Inventory>,
    ) -> Result<Option<Cut>, Error> {
        use crate::forward::Component;
        let (token, mut positions) = (hold.token, BTreeMap::new());
        for node in &nodes {
            self.send(*node, ReleaseApplies { token }).await?;
        }
        for node in nodes {
            tokio::time::sleep(HOLD_LIMIT_MAX / 4).await;
            self.send(node, hold.clone()).await?;
            positions
                .extend(self.send(node, ReleaseApplies { token }).await?.map(|reported| (node, reported)));
        }
        Ok(inventory.and_then(|known| Cut::new(token, known, &positions)))
    }

    /// A frozen or quarantined node would otherwise cause the longest hold in every round.
    pub(super) fn is_responsive(&self, node: NodeId) -> bool {
        let contact = self.core.serving().ok().and_then(|serving| serving.host.last_contact(node));
        self.core.is_online(node) && contact.is_some_and(|silence| silence < HOLD_LIMIT_MAX)
    }

    fn release(&self, token: NonZeroU64) -> Option<Vec<Reported>> {
        let positions = self.core.serving().ok()?.host.release_applies(token);
        let mut current = self.round.lock();
        let round = current.as_mut().filter(|round| round.token == token)?;
        self.core.metrics.archive_hold_seconds.note(self.core.clock.monotonic().since(round.held_at), None);
        round.positions = positions?;
        let reported = round.positions.iter().map(|position| Reported {
            shard: position.shard,
            replica: position.replica,
            term: position.term,
            applied: position.applied,
            voter_sets: position.voter_sets.clone(),
        });
        Some(reported.collect())
    }

    /// Ends this node's part of a round whose coordinator has failed.
    pub(super) fn drop_abandoned_round(&self) {
        let now = self.core.clock.monotonic();
        let abandoned = self.round.lock().take_if(|round| now.since(round.held_at) >= UPLOAD_START_TIMEOUT);
        drop(abandoned);
    }
}

/// The shards in the controller's state, as of its applied entry.
struct Inventory {
    applied: LogId,
    topics: Vec<PointTopic>,
    coordinators: Vec<ShardId>,
}

fn inventory(state: &flotilla_machine::Shard) -> Option<Inventory> {
    let controller = state.controller()?;
    let topics = controller.topics().iter().map(|(name, topic)| PointTopic {
        name: name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().map(|placed| placed.shard).collect(),
        is_archived: topic.config.resolved().archive,
    });
    let coordinators = controller.coordinators().iter().map(|placed| placed.shard).collect();
    Some(Inventory { applied: state.applied()?, topics: topics.collect(), coordinators })
}

impl Cut {
    /// Omits the restored topics that are still loading. Their records are in the point from which they load.
    pub fn exclude_loading(
        &mut self,
        restores: &BTreeMap<TopicId, TopicRestore>,
        earlier: &BTreeMap<ShardId, ShardBackup>,
    ) {
        for topic in self.topics.iter_mut().filter(|topic| restores.contains_key(&topic.id)) {
            let is_loading =
                |shard| self.sources.get(shard).is_some_and(Result::is_err) && !earlier.contains_key(shard);
            if topic.partitions.iter().any(is_loading) {
                topic.is_archived = false;
                for shard in &topic.partitions {
                    self.sources.remove(shard);
                }
            }
        }
    }

    /// `None` unless the inventory is that of the controller's position.
    fn new(
        token: NonZeroU64,
        inventory: Inventory,
        positions: &BTreeMap<NodeId, Vec<Reported>>,
    ) -> Option<Self> {
        let Inventory { applied, topics, coordinators } = inventory;
        let mut replicas: BTreeMap<ShardId, Vec<&Reported>> = BTreeMap::new();
        for reported in positions.values().flatten() {
            replicas.entry(reported.shard).or_default().push(reported);
        }
        let source =
            |shard: ShardId| select_source(replicas.get(&shard).map(Vec::as_slice).unwrap_or_default());
        source(ShardId::CONTROLLER).ok().filter(|controller| controller.applied == applied)?;
        let partitions = topics.iter().filter(|topic| topic.is_archived).flat_map(|topic| &topic.partitions);
        let shards = [ShardId::CONTROLLER].iter().chain(&coordinators).chain(partitions);
        let sources =
            shards.map(|shard| (*shard, source(*shard).map(|from| from.replica.node).map_err(str::to_owned)));
        Some(Self {
            token,
            sources: sources.collect(),
            nodes: positions.keys().copied().collect(),
            topics,
            coordinators,
        })
    }
}

/// The replica that has applied the most, provided that no absent replica can have a later leader.
fn select_source<'a>(replicas: &[&'a Reported]) -> Result<&'a Reported, &'static str> {
    let leaders = replicas.iter().filter(|replica| !replica.voter_sets.is_empty());
    let leader = *leaders.max_by_key(|replica| replica.term).ok_or("it has no leader")?;
    let is_current = |voter: &&ReplicaId| {
        replicas.iter().any(|other| other.replica == **voter && other.term <= leader.term)
    };
    if !leader.voter_sets.iter().all(|voters| 2 * voters.iter().filter(is_current).count() > voters.len()) {
        return Err("its leader has no majority");
    }
    if planted(Mutant::CutWithoutHold) {
        // The replicas of the last node would hide the bug.
        return Ok(leader);
    }
    // A follower can apply an entry before its leader does, and every node acts on its replica of the controller.
    let ahead = replicas
        .iter()
        .filter(|other| other.applied.index > leader.applied.index && other.term <= leader.term);
    Ok(ahead.max_by_key(|other| other.applied.index).copied().unwrap_or(leader))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::LogIndex;

    #[test]
    fn a_source_needs_a_leader_whose_majority_has_no_higher_term() {
        // The term and the applied index of nodes 1, 2 and so on. The first leads the voters 1 to 3 if `leads` is true.
        for (case, leads, replicas, expected) in [
            ("all replicas", true, vec![(5, 9), (5, 9), (5, 8)], Ok(1)),
            ("a majority", true, vec![(5, 9), (4, 2)], Ok(1)),
            ("a follower is ahead", true, vec![(5, 9), (5, 10), (5, 9)], Ok(2)),
            ("only the leader", true, vec![(5, 9)], Err("its leader has no majority")),
            ("a deposed leader", true, vec![(5, 9), (6, 9)], Err("its leader has no majority")),
            ("no leader", false, vec![(5, 9), (5, 9), (5, 9)], Err("it has no leader")),
        ] {
            let voters: BTreeSet<_> = (1..=3).map(|node| ReplicaId::first(NodeId(node))).collect();
            let reported: Vec<Reported> = (1..)
                .zip(replicas)
                .map(|(node, (term, index))| Reported {
                    shard: ShardId(1024),
                    replica: ReplicaId::first(NodeId(node)),
                    term: Term(term),
                    applied: LogId { term: Term(term), index: LogIndex(index) },
                    voter_sets: if leads && node == 1 { vec![voters.clone()] } else { Vec::new() },
                })
                .collect();
            let source = select_source(&reported.iter().collect::<Vec<_>>());
            assert_eq!(source.map(|source| source.replica.node.get()), expected, "{case}");
        }
    }
}
