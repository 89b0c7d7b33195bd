//! What nodes ask each other: about a group that the asked node coordinates, or about partitions that it leads.

use super::blockers::Blocker;
use super::ends::{End, Want};
use super::{Answer, Call, Error, GroupCoordinator};
use flotilla_types::{GroupId, NodeId, ShardId, TimestampMs};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Partitions in one call to a node.
pub(super) const ASKED_AT_ONCE: usize = 4096;

/// What one node asks of another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PeerCall {
    Group(Box<Call>),
    /// Where partitions begin and end.
    Ends {
        asked: Vec<(ShardId, Want)>,
    },
    /// When the records at these offsets were appended.
    Times {
        asked: Vec<(ShardId, u64)>,
    },
    /// Which transactions hold partitions back.
    Blockers {
        shards: Vec<ShardId>,
    },
    /// Whether a partition that the node leads has a queue group of this name.
    QueueGroup {
        group: GroupId,
    },
}

/// What comes back. Partitions that the asked node cannot answer for are left out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PeerAnswer {
    Group(Box<Answer>),
    Ends(Vec<(ShardId, End)>),
    Times(Vec<(ShardId, u64, TimestampMs)>),
    Blockers(Vec<(ShardId, Blocker)>),
    /// A partition that has the queue group; `None` = the asked node leads none.
    QueueGroup(Option<ShardId>),
}

impl GroupCoordinator {
    /// Answers another node, or this one.
    pub(crate) async fn carry_out(&self, call: PeerCall) -> Result<PeerAnswer, Error> {
        Ok(match call {
            PeerCall::Group(call) => PeerAnswer::Group(Box::new(self.coordinate(*call).await?)),
            PeerCall::Ends { asked } => PeerAnswer::Ends(self.ends_here(asked).await),
            PeerCall::Times { asked } => PeerAnswer::Times(self.times_here(asked).await),
            PeerCall::Blockers { shards } => PeerAnswer::Blockers(self.blockers_here(&shards).await),
            PeerCall::QueueGroup { group } => PeerAnswer::QueueGroup(self.queue_here(&group)),
        })
    }

    /// Asks one node, this one included.
    pub(super) async fn ask(&self, node: NodeId, call: PeerCall) -> Result<PeerAnswer, Error> {
        if node == self.info.id {
            // Boxed, because a coordinator asks about partitions while it answers.
            return Box::pin(self.carry_out(call)).await;
        }
        Ok(self.peers.ask(node, &call).await?)
    }

    /// Asks the leaders of partitions, all at once: one call per node, whatever the number of partitions. Partitions
    /// without a leader, and nodes that do not answer, are left out.
    pub(super) async fn ask_leaders<T: Clone>(
        &self,
        wanted: Vec<(Option<NodeId>, T)>,
        call: impl Fn(Vec<T>) -> PeerCall,
    ) -> Vec<PeerAnswer> {
        let mut by_node: BTreeMap<NodeId, Vec<T>> = BTreeMap::new();
        for (leader, asked) in wanted {
            if let Some(leader) = leader {
                by_node.entry(leader).or_default().push(asked);
            }
        }
        let mut calls = Vec::new();
        for (node, asked) in by_node {
            calls.extend(asked.chunks(ASKED_AT_ONCE).map(|chunk| self.ask(node, call(chunk.to_vec()))));
        }
        join_all(calls).await.into_iter().flatten().collect()
    }
}
