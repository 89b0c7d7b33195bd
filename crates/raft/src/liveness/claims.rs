//! The shards that each node claims to lead.
//!
//! Every node keeps a versioned table of the shards it leads. Each frame takes the receiver from its version
//! to a newer one. Lost news is sent again, because receivers report their version in their own frames. A
//! node that restarts has another incarnation, and its table starts anew.

use crate::status::KnownLeaders;
use crate::wire::liveness::{ClaimUpdate, LeaderClaim};
use flotilla_types::{NodeId, ShardId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// Most table entries in one frame; the others follow in the next.
const FRAME_MAX_ENTRIES: usize = 4096;

/// The shards that this node leads, and what it knows of its peers and of all leaders.
#[derive(Debug)]
pub(crate) struct Claims {
    node: NodeId,
    incarnation: u64,
    version: u64,
    /// The shards this node leads or led, each with the version of its last change.
    led: BTreeMap<ShardId, (LeaderClaim, u64)>,
    changes: BTreeMap<u64, ShardId>,
    /// Those of the changes that ended a leadership. Kept until all peers know.
    ended: BTreeMap<u64, ShardId>,
    peers: BTreeMap<NodeId, Peer>,
    known: KnownLeaders,
    /// The shards whose entry in `known` has changed since it was last published.
    unpublished: BTreeSet<ShardId>,
}

#[derive(Debug, Default)]
struct Peer {
    /// The peer's incarnation; 0 before its first frame.
    incarnation: u64,
    /// The version of the peer's table that this node has.
    have: u64,
    /// The version of this node's table that the peer has confirmed.
    has: u64,
    /// The version of this node's table that was sent last; the frame may be lost.
    sent: u64,
    is_removed: bool,
    /// The shards that this incarnation of the peer claims to lead.
    led: BTreeMap<ShardId, Term>,
}

/// What a frame from a peer means for this node's shards.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct News {
    /// The peer has restarted since its last frame.
    pub restarted: bool,
    /// News about the shards that the peer leads.
    pub led: Vec<LeaderClaim>,
}

impl Claims {
    pub fn new(node: NodeId, incarnation: u64) -> Self {
        Self {
            node,
            incarnation,
            version: 0,
            led: BTreeMap::new(),
            changes: BTreeMap::new(),
            ended: BTreeMap::new(),
            peers: BTreeMap::new(),
            known: KnownLeaders::new(),
            unpublished: BTreeSet::new(),
        }
    }

    pub fn is_claimed(&self, peer: NodeId, shard: ShardId, term: Term) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.led.get(&shard) == Some(&term))
    }

    /// Notes whether this node leads a shard. Returns true if that is news.
    pub fn lead(&mut self, led: LeaderClaim) -> bool {
        let before = self.led.get(&led.shard).copied();
        match before {
            Some((before, _)) if before == led => return false,
            None if !led.leads => return false,
            Some((_, version)) => {
                self.changes.remove(&version);
                self.ended.remove(&version);
            }
            None => {}
        }
        self.version += 1;
        if !led.leads {
            self.ended.insert(self.version, led.shard);
        }
        self.changes.insert(self.version, led.shard);
        self.led.insert(led.shard, (led, self.version));
        self.learn(self.node, led);
        true
    }

    /// Notes a leader that consensus reported on this node.
    pub fn observe(&mut self, shard: ShardId, leader: NodeId, term: Term) {
        if leader != self.node {
            self.learn(leader, LeaderClaim { shard, term, leads: true });
        }
    }

    fn learn(&mut self, leader: NodeId, led: LeaderClaim) {
        let LeaderClaim { shard, term, leads } = led;
        let known = self.known.get(&shard).copied();
        if leads {
            if known.is_none_or(|(_, known)| known < term) {
                self.known.insert(shard, (leader, term));
                self.unpublished.insert(shard);
            }
        } else if known == Some((leader, term)) {
            self.known.remove(&shard);
            self.unpublished.insert(shard);
        }
    }

    /// The leaders that have changed since the last call.
    pub fn take_changes(&mut self) -> Vec<(ShardId, Option<(NodeId, Term)>)> {
        let shards = std::mem::take(&mut self.unpublished);
        shards.into_iter().map(|shard| (shard, self.known.get(&shard).copied())).collect()
    }

    /// The next frame for `peer`. With `news_only`, it has only the changes that were not sent yet.
    pub fn frame(&mut self, peer: NodeId, news_only: bool) -> ClaimUpdate {
        let state = self.peers.entry(peer).or_default();
        // A regular frame repeats what was not confirmed; a news frame continues after what was sent.
        let from_version = if news_only { state.sent.max(state.has) } else { state.has };
        let mut to_version = self.version;
        let mut led = Vec::new();
        for (version, shard) in self.changes.range(from_version + 1..) {
            if led.len() == FRAME_MAX_ENTRIES {
                to_version = version - 1;
                break;
            }
            led.extend(self.led.get(shard).map(|(led, _)| *led));
        }
        state.sent = to_version;
        let seen = (state.incarnation, state.have);
        ClaimUpdate { incarnation: self.incarnation, seen, from_version, to_version, led }
    }

    /// Processes a frame from a peer.
    pub fn hear(&mut self, from: NodeId, frame: ClaimUpdate) -> News {
        let state = self.peers.entry(from).or_default();
        let mut news = News {
            restarted: state.incarnation != 0 && state.incarnation != frame.incarnation,
            led: Vec::new(),
        };
        if state.incarnation != frame.incarnation {
            (state.incarnation, state.have, state.has, state.sent) = (frame.incarnation, 0, 0, 0);
            state.led.clear();
        }
        if frame.seen.0 == self.incarnation {
            // It goes back if the peer has received a late frame from this node's previous run.
            state.has = frame.seen.1.min(self.version);
        }
        // A frame that skips versions shows only that the peer is alive; its next frame starts at this node's
        // version.
        if frame.from_version <= state.have && frame.to_version > state.have {
            state.have = frame.to_version;
            news.led = frame.led;
        }
        for led in &news.led {
            if led.leads {
                state.led.insert(led.shard, led.term);
            } else {
                state.led.remove(&led.shard);
            }
        }
        for led in &news.led {
            self.learn(from, *led);
        }
        self.forget_ended();
        news
    }

    /// Forgets the shards that this node led once, when all peers know. Otherwise the table would grow with
    /// every topic that is deleted, and a node that starts would get all of it before what is true now.
    fn forget_ended(&mut self) {
        let members = self.peers.values().filter(|peer| !peer.is_removed);
        let known_to_all = members.map(|peer| peer.has).min().unwrap_or_default();
        while let Some(first) = self.ended.first_entry()
            && *first.key() <= known_to_all
        {
            let (version, shard) = first.remove_entry();
            self.changes.remove(&version);
            self.led.remove(&shard);
        }
    }

    /// Stops waiting for peers that were removed from the cluster, which would never confirm another version. Their
    /// versions are kept, because a node that replays the controller's log can list such a peer again.
    pub fn set_members(&mut self, members: &[NodeId]) {
        for (id, peer) in &mut self.peers {
            peer.is_removed = !members.contains(id);
        }
    }

    /// The frames that the peer has not confirmed may be lost.
    pub fn resend(&mut self, peer: NodeId) {
        if let Some(state) = self.peers.get_mut(&peer) {
            state.sent = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn led(shard: u32, term: u64) -> LeaderClaim {
        LeaderClaim { shard: ShardId(shard), term: Term(term), leads: true }
    }

    /// One frame in each direction.
    fn exchange(a: &mut Claims, b: &mut Claims) -> (News, News) {
        let to_b = b.hear(A, a.frame(B, false));
        let to_a = a.hear(B, b.frame(A, false));
        (to_a, to_b)
    }

    #[test]
    fn leaders_travel_as_deltas() {
        let (mut a, mut b) = (Claims::new(A, 7), Claims::new(B, 8));
        a.lead(led(5, 1));
        a.lead(led(6, 1));
        let (_, news) = exchange(&mut a, &mut b);
        assert_eq!(news.led, [led(5, 1), led(6, 1)]);
        assert_eq!(b.known.get(&ShardId(5)), Some(&(A, Term(1))));
        // Once confirmed, an entry is not sent again unless it changes.
        assert!(!a.lead(led(5, 1)));
        a.lead(led(5, 2));
        assert_eq!(a.frame(B, true).led, [led(5, 2)]);
        assert_eq!(a.frame(B, true).led, []);
        // That frame was lost: the regular one repeats it.
        let (_, news) = exchange(&mut a, &mut b);
        assert_eq!(news.led, [led(5, 2)]);
        assert_eq!(exchange(&mut a, &mut b).1.led, []);
    }

    #[test]
    fn older_terms_do_not_come_back() {
        let mut b = Claims::new(B, 8);
        b.observe(ShardId(5), B, Term(3));
        b.lead(led(5, 3));
        let mut a = Claims::new(A, 7);
        a.lead(led(5, 2));
        exchange(&mut a, &mut b);
        assert_eq!(b.known.get(&ShardId(5)), Some(&(B, Term(3))));
        assert_eq!(a.known.get(&ShardId(5)), Some(&(B, Term(3))));
    }

    #[test]
    fn a_restart_is_noticed_and_its_table_told_anew() {
        let (mut a, mut b) = (Claims::new(A, 7), Claims::new(B, 8));
        b.lead(led(1, 1));
        exchange(&mut a, &mut b);
        exchange(&mut a, &mut b);
        let mut b = Claims::new(B, 9);
        b.lead(led(2, 1));
        let (news, _) = exchange(&mut a, &mut b);
        assert!(news.restarted && news.led == [led(2, 1)]);
        // The restarted node gets the whole table.
        a.lead(led(3, 1));
        let (_, news) = exchange(&mut a, &mut b);
        assert_eq!(news.led, [led(3, 1)]);
    }

    #[test]
    fn what_a_node_leads_no_more_is_forgotten_once_its_peers_know() {
        let (mut a, mut b) = (Claims::new(A, 7), Claims::new(B, 8));
        (0..10).for_each(|shard| assert!(a.lead(led(shard, 1))));
        exchange(&mut a, &mut b);
        (1..10).for_each(|shard| assert!(a.lead(LeaderClaim { leads: false, ..led(shard, 1) })));
        assert_eq!(a.led.len(), 10, "not told yet");
        exchange(&mut a, &mut b);
        assert_eq!((a.led.len(), a.changes.len(), a.ended.len()), (1, 1, 0));
        assert_eq!(b.known.keys().copied().collect::<Vec<_>>(), [ShardId(0)]);
        a.lead(led(5, 2));
        assert_eq!(exchange(&mut a, &mut b).1.led, [led(5, 2)]);
    }

    #[test]
    fn a_long_table_takes_several_frames() {
        let (mut a, mut b) = (Claims::new(A, 7), Claims::new(B, 8));
        for shard in 0..FRAME_MAX_ENTRIES as u32 + 10 {
            a.lead(led(shard, 1));
        }
        let (_, first) = exchange(&mut a, &mut b);
        let (_, second) = exchange(&mut a, &mut b);
        assert_eq!((first.led.len(), second.led.len()), (FRAME_MAX_ENTRIES, 10));
        assert_eq!(b.take_changes().len(), FRAME_MAX_ENTRIES + 10);
    }
}
