//! Collects what the surviving nodes have: the position of every replica, and the newest metadata.

use super::{RecoveryManager, STEP_TIMEOUT};
use crate::core::control::Error;
use crate::forward::{RequestError, Wire, declare_request};
use crate::routes::log_name;
use flotilla_machine::controller::{Controller, NodeState, ReplicaSet};
use flotilla_raft::Shard;
use flotilla_store::ReplicaRecord;
use flotilla_types::{
    LogId, LogIndex, NodeId, PartitionId, ReplicaId, ShardId, StoreId, Term, TopicId, TopicName,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas and connections of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survey {
    /// The epoch of its store's registration.
    pub epoch: LogIndex,
    pub replicas: BTreeMap<ShardId, ReplicaLog>,
    /// Replicas that have stopped, with the reasons.
    pub broken: BTreeMap<ShardId, String>,
    /// Replicas that are stored and have not started yet.
    pub not_started: BTreeSet<ShardId>,
    pub peers: BTreeSet<NodeId>,
    pub connected: BTreeSet<NodeId>,
    /// The milliseconds since each peer was last heard.
    pub silent_ms: BTreeMap<NodeId, u64>,
}

/// The position of a running replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaLog {
    pub id: ReplicaId,
    pub term: Term,
    pub last: Option<LogId>,
    /// See [`Shard::voter_sets`].
    pub voters: Vec<BTreeSet<ReplicaId>>,
    /// See [`Shard::leads_majority`].
    pub is_serving: bool,
}

/// The part of the controller's state that a recovery needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topology {
    pub nodes: BTreeMap<NodeId, Member>,
    pub removed: BTreeSet<NodeId>,
    /// The coordinators and the partitions.
    pub shards: BTreeMap<ShardId, Placed>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub store: Option<StoreId>,
    pub epoch: LogIndex,
    pub is_active: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placed {
    /// The target nodes, the preferred leader first.
    pub nodes: Vec<NodeId>,
    /// The replicas that must run, including those that are leaving.
    pub replicas: BTreeSet<ReplicaId>,
    /// Whether a further replica is in a store that was replaced.
    pub has_lost: bool,
    /// `None` for a coordinator.
    pub partition: Option<(TopicName, TopicId, PartitionId)>,
}

/// Returns a node's survey.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SurveyReplicas;

declare_request! {
    type SurveyReplicas;
    wire: Wire::new("SurveyReplicas", "Survey"),
    handle: |_, recovery: &RecoveryManager| -> Survey { recovery.survey_here().await }
}

/// Returns the metadata in a node's whole log of the controller, committed or not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReadTopology;

declare_request! {
    type ReadTopology;
    wire: Wire::new("ReadTopology", "Topology"),
    handle: |_, recovery: &RecoveryManager| -> Topology {
        let replayed = recovery.replay(&*recovery.running_shard(ShardId::CONTROLLER)?)?;
        Ok(replayed.state.controller().map(Topology::of).unwrap_or_default())
    }
}

impl ReplicaLog {
    fn of(shard: &Shard) -> Self {
        Self {
            id: shard.replica_id(),
            term: shard.leadership().term,
            last: shard.last_entry(),
            voters: shard.voter_sets(),
            is_serving: shard.leads_majority(),
        }
    }
}

impl Topology {
    pub fn of(controller: &Controller) -> Self {
        let nodes = controller.nodes().iter().filter(|(_, node)| !node.retired).map(|(id, node)| {
            let is_active = controller.node_state(*id) == Some(NodeState::Active);
            (*id, Member { store: node.store, epoch: controller.store_epoch(*id), is_active })
        });
        let nodes: BTreeMap<NodeId, Member> = nodes.collect();
        let shards = controller.placements().map(|(shard, replicas)| {
            let nodes: Vec<NodeId> = replicas.iter().map(|replica| replica.node).collect();
            let set = controller.replica_sets().get(&shard).cloned();
            let members = set.unwrap_or_else(|| ReplicaSet::new(nodes.clone())).members;
            let replicas: BTreeSet<ReplicaId> =
                members.iter().filter(|member| !member.is_lost()).map(|member| member.id).collect();
            let partition = controller.partition_of(shard).and_then(|(name, number, _)| {
                Some((name.clone(), controller.topics().get(name)?.id, number))
            });
            (shard, Placed { nodes, has_lost: replicas.len() < members.len(), replicas, partition })
        });
        let removed = controller.removals().into_keys().filter(|node| !nodes.contains_key(node)).collect();
        Self { nodes, removed, shards: shards.collect() }
    }

    /// `orders/3`, `coordinator 2` or `controller`.
    pub fn log_name(&self, shard: ShardId) -> String {
        let partition = self.shards.get(&shard).and_then(|placed| placed.partition.as_ref());
        log_name(shard, partition.map(|(topic, _, number)| (topic, *number)))
    }

    pub fn coordinator_count(&self) -> u32 {
        self.shards.keys().take_while(|shard| shard.is_coordinator()).count() as u32
    }
}

impl RecoveryManager {
    /// Surveys all nodes that are not lost. Fails if one of them does not respond.
    pub(super) async fn survey(&self, lost: &BTreeSet<NodeId>) -> Result<BTreeMap<NodeId, Survey>, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        let own = self.core.info.id;
        if lost.contains(&own) {
            return Err(still_running(own, own));
        }
        let mut nodes: BTreeSet<NodeId> = self.core.transport.peers().into_iter().chain([own]).collect();
        nodes.retain(|node| !lost.contains(node) && self.core.is_connected(*node));
        let requests: Vec<_> = nodes.into_iter().map(|node| (node, SurveyReplicas)).collect();
        let mut surveys = BTreeMap::new();
        for (node, response) in self.core.gather(self, STEP_TIMEOUT, requests).await.results() {
            let survey = response.map_err(|error| {
                Error::Refused(format!("node {node} did not report its replicas: {error}"))
            })?;
            if let Some(running) = survey.connected.intersection(lost).next() {
                return Err(still_running(*running, node));
            }
            surveys.insert(node, survey);
        }
        Ok(surveys)
    }

    async fn survey_here(&self) -> Result<Survey, Error> {
        let serving = self.core.serving().map_err(Error::quarantined)?.clone();
        let (host, peers) = (serving.host.clone(), self.core.transport.peers());
        // One list for both purposes, so that a replica that restarts meanwhile is not missing from the survey.
        let running = host.shards();
        let started: BTreeSet<ShardId> = running.iter().map(|shard| shard.id()).collect();
        let stored = self.core.pool.run(move || {
            let is_waiting = |shard: &ShardId| {
                !started.contains(shard)
                    && !matches!(
                        serving.host.stored_replica(*shard),
                        Ok(None | Some(ReplicaRecord::Removed(_)))
                    )
            };
            serving
                .store
                .shards()
                .map(|shards| shards.into_iter().filter(is_waiting).collect::<BTreeSet<_>>())
        });
        let mut not_started = stored
            .await
            .map_err(|full| Error::Unavailable(full.to_string()))?
            .map_err(|error| Error::Unavailable(error.to_string()))?;
        let broken = self.core.notices.broken_by(|_| true);
        not_started.retain(|shard| !broken.contains_key(shard));
        let running = running.into_iter().filter(|shard| !broken.contains_key(&shard.id()));
        let silence = |node: &NodeId| Some((*node, host.last_contact(*node)?.as_millis() as u64));
        Ok(Survey {
            epoch: self.core.info.registration.epoch,
            replicas: running.map(|shard| (shard.id(), ReplicaLog::of(&shard))).collect(),
            broken,
            not_started,
            connected: peers.iter().copied().filter(|node| self.core.is_connected(*node)).collect(),
            silent_ms: peers.iter().filter_map(silence).collect(),
            peers: peers.into_iter().collect(),
        })
    }
}

fn still_running(node: NodeId, seen_by: NodeId) -> Error {
    let how = if node == seen_by {
        "has received this request".to_owned()
    } else {
        format!("is connected to node {seen_by}")
    };
    Error::Refused(format!("node {node} is not lost: it {how}; stop it, or do not list it as lost"))
}
