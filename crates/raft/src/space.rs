//! Replication to and from nodes whose disks are full.
//!
//! An entry in the leader's log must commit before any later one can, so a lack of space must stop a batch before it is
//! proposed. Each node therefore reports a full disk in its liveness frames, and the leader decides:
//!
//! - It admits a batch only if a majority has space (see [`Shard::full_voter`]).
//! - It sends records to a full follower only while no majority exists without that follower. Those are the batches that were
//!   in flight, or a backlog that the follower must have before it can replace a lost voter.
//!
//! A follower refuses records only when its reserve is exhausted too.

use crate::host::Host;
use crate::links::Links;
use crate::shard::Shard;
use flotilla_types::{Monotonic, NodeId, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After a peer has refused records, no shard sends it any for this long.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(1);
/// How long a refusal, and an exemption from it, are valid.
const REFUSAL_TTL: Duration = Duration::from_secs(3);

/// The space for records on a node's disk. In every state, the node accepts votes, shards without records, entries without a
/// batch, such as trims, and snapshots, which free more space than they take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    #[default]
    Available,
    /// Leaders send only the records that their commits need.
    Full,
    /// The node refuses those too.
    Exhausted,
}

/// What a node knows about its own space and that of its peers.
#[derive(Debug, Default)]
pub(crate) struct Spaces {
    pub own: Space,
    /// The peers whose last liveness frame has reported a full disk.
    reported: BTreeSet<NodeId>,
    /// When each peer last refused records.
    refused: BTreeMap<NodeId, Monotonic>,
    /// By peer: the shards whose records are replicated to or from it despite a full disk, and since when.
    exempt: BTreeMap<NodeId, (BTreeSet<ShardId>, Monotonic)>,
}

/// The full followers without which a shard's leader has no majority.
#[derive(Debug, Default)]
pub(crate) struct RequiredFollowers(Mutex<BTreeSet<NodeId>>);

impl Spaces {
    pub fn record_report(&mut self, peer: NodeId, is_full: bool) {
        if is_full {
            self.reported.insert(peer);
        } else {
            self.reported.remove(&peer);
        }
    }

    pub fn set_members(&mut self, peers: &[NodeId]) {
        self.reported.retain(|peer| peers.contains(peer));
        self.refused.retain(|peer, _| peers.contains(peer));
    }

    pub fn record_refusal(&mut self, peer: NodeId, now: Monotonic) {
        self.refused.insert(peer, now);
    }

    fn has_refused(&self, peer: NodeId, now: Monotonic, within: Duration) -> bool {
        self.refused.get(&peer).is_some_and(|at| now.since(*at) < within)
    }

    fn is_exempt(&self, peer: NodeId, shard: ShardId, now: Monotonic) -> bool {
        let exempt = self.exempt.get(&peer);
        exempt.is_some_and(|(shards, since)| shards.contains(&shard) && now.since(*since) < REFUSAL_TTL)
    }
}

impl Links {
    /// The peers without space.
    fn full_peers(&self) -> BTreeMap<NodeId, Space> {
        let spaces = self.spaces.lock();
        let refused =
            spaces.refused.keys().filter(|peer| spaces.has_refused(**peer, self.now(), REFUSAL_TTL));
        let reported = spaces.reported.iter().map(|peer| (*peer, Space::Full));
        reported.chain(refused.map(|peer| (*peer, Space::Exhausted))).collect()
    }

    /// Whether the leader of a partition keeps its records from a follower.
    pub fn withholds_records(&self, peer: NodeId, shard: ShardId, required: &RequiredFollowers) -> bool {
        let (now, spaces) = (self.now(), self.spaces.lock());
        let is_spared = spaces.reported.contains(&peer) && !required.0.lock().contains(&peer);
        (is_spared || spaces.has_refused(peer, now, REFUSAL_BACKOFF)) && !spaces.is_exempt(peer, shard, now)
    }

    /// Whether this node refuses the records of a partition from its leader.
    pub fn refuses_records(&self, leader: NodeId, shard: ShardId) -> bool {
        let spaces = self.spaces.lock();
        spaces.own >= Space::Exhausted && !spaces.is_exempt(leader, shard, self.now())
    }
}

impl Host {
    /// Sets the space of this node as a follower. The caller decides for the partitions that it leads.
    pub fn set_space(&self, space: Space) {
        let links = &self.links;
        if std::mem::replace(&mut links.spaces.lock().own, space) != space {
            links.metrics.full.set(i64::from(space != Space::Available));
            tracing::warn!(is_full = space != Space::Available, ?space, "disk-full state changed");
            links.transport.peers().into_iter().for_each(|peer| links.support.send_soon(peer));
        }
    }

    /// For a few seconds, replicates the records of these shards between this node and `peer`, although the follower's disk
    /// is full. Both nodes must call it. Replaces the peer's earlier exemptions.
    pub fn exempt_from_full(&self, peer: NodeId, shards: BTreeSet<ShardId>) {
        self.links.spaces.lock().exempt.insert(peer, (shards, self.links.now()));
    }
}

impl Shard {
    /// Leader only: a voter whose disk is full, if the reachable voters with space are no majority.
    pub fn full_voter(&self) -> Option<NodeId> {
        let full = self.links.full_peers();
        if full.is_empty() || self.has_majority_without(&full) {
            return None;
        }
        let mut voters = self.membership().voters.into_iter().map(|voter| voter.node);
        voters.find(|node| full.contains_key(node) && self.links.is_reachable(*node))
    }

    fn has_majority_without(&self, full: &BTreeMap<NodeId, Space>) -> bool {
        self.is_majority(|replica| !full.contains_key(&replica.node) && self.is_running(replica))
    }

    /// Leader only: completes the majority with the full followers that lack the fewest entries.
    pub(crate) fn update_required_followers(&self) {
        let (mut full, mut required) = (self.links.full_peers(), BTreeSet::new());
        if !full.is_empty() {
            let mut voters = self.replicas();
            voters.retain(|voter| voter.voter && self.links.is_reachable(voter.node));
            voters.sort_by_key(|voter| (full.get(&voter.node).copied(), voter.lag));
            for voter in voters {
                if !self.has_majority_without(&full) && full.remove(&voter.node).is_some() {
                    required.insert(voter.node);
                }
            }
        }
        *self.acknowledgements.required.0.lock() = required;
    }
}
