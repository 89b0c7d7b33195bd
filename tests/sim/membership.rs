//! Memberships as they are written to disk. The simulation has its own decoder, so that its checks do not depend on what
//! a replica reports.

use bytes::Buf;
use flotilla_types::{Generation, LogId, LogIndex, NodeId, ReplicaId, Term};
use std::collections::BTreeSet;

/// Set in a node id that is followed by a generation.
const HAS_GENERATION: u32 = 1 << 31;

/// A membership entry of a shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The id of the entry.
    pub entry: LogId,
    /// One set of voters, or the old and the new set in a joint membership.
    pub configs: Vec<BTreeSet<ReplicaId>>,
    /// Voters and learners.
    pub replicas: BTreeSet<ReplicaId>,
}

impl Membership {
    /// Decodes the header of a membership entry.
    pub fn from_header(entry: LogId, mut bytes: &[u8]) -> Self {
        skip_version(&mut bytes);
        Self::decode(entry, &mut bytes)
    }

    /// Decodes the membership that is stored with a shard's state.
    pub fn from_state(mut bytes: &[u8]) -> Option<Self> {
        skip_version(&mut bytes);
        if bytes.get_u8() == 0 {
            return None;
        }
        let entry = LogId { term: Term(bytes.get_u64_le()), index: LogIndex(bytes.get_u64_le()) };
        Some(Self::decode(entry, &mut bytes))
    }

    fn decode(entry: LogId, bytes: &mut &[u8]) -> Self {
        let count = bytes.get_u32_le();
        let configs = (0..count).map(|_| decode_replicas(bytes)).collect();
        Self { entry, configs, replicas: decode_replicas(bytes) }
    }

    /// Whether a change of voters is in progress.
    pub fn is_joint(&self) -> bool {
        self.configs.len() > 1
    }

    /// Whether the replica is in any set of voters.
    pub fn is_voter(&self, replica: ReplicaId) -> bool {
        self.configs.iter().any(|voters| voters.contains(&replica))
    }

    /// The replicas that do not vote.
    pub fn learners(&self) -> impl Iterator<Item = ReplicaId> {
        self.replicas.iter().copied().filter(move |replica| !self.is_voter(*replica))
    }
}

fn skip_version(bytes: &mut &[u8]) {
    assert_eq!(bytes.get_u8(), 1, "the simulation knows the format of memberships");
}

fn decode_replicas(bytes: &mut &[u8]) -> BTreeSet<ReplicaId> {
    let count = bytes.get_u32_le();
    let replicas = (0..count).map(|_| {
        let node = bytes.get_u32_le();
        let generation = if node & HAS_GENERATION == 0 { 0 } else { bytes.get_u32_le() };
        ReplicaId { node: NodeId(node & !HAS_GENERATION), generation: Generation(generation) }
    });
    replicas.collect()
}

/// Formats replicas as `1,2,4#1`.
pub fn list(replicas: &BTreeSet<ReplicaId>) -> String {
    replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
