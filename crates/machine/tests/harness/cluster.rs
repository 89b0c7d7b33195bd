//! A controller with nodes and shards, for tests of moves and of changes of the nodes.

use super::Checked;
use flotilla_machine::controller::{
    CLUSTER_FEATURE, Command as C, Controller, MembershipReport, NodeSpec, Outcome as O, ReplicaSet,
};
use flotilla_machine::{Command, Kind, Outcome, Shard};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{ClusterId, Generation, LogIndex, NodeId, ReplicaId, ShardId, StoreId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

pub const PARTITION: ShardId = ShardId::FIRST_PARTITION;
pub const COORDINATOR: ShardId = ShardId(1);

pub fn nodes(ids: &[u32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

pub fn store(number: u128) -> StoreId {
    StoreId::from_number(number)
}

pub fn spec(id: NodeId) -> NodeSpec {
    NodeSpec { id, peer: format!("n{id}:7501"), client: format!("n{id}:7401"), rack: None }
}

/// Parses `1,2,4#1`.
pub fn ids(text: &str) -> BTreeSet<ReplicaId> {
    let id = |id: &str| {
        let (node, generation) = id.split_once('#').unwrap_or((id, "0"));
        ReplicaId { node: NodeId(node.parse().unwrap()), generation: Generation(generation.parse().unwrap()) }
    };
    text.split_terminator(',').map(id).collect()
}

/// Five nodes, with a coordinator and a partition on the first three.
pub struct Cluster(Checked);

impl Cluster {
    pub fn new() -> Self {
        let mut cluster = Self(Checked::new(Kind::Controller));
        let specs = nodes(&[1, 2, 3, 4, 5]).into_iter().map(spec).collect();
        cluster.apply(C::Bootstrap { cluster: ClusterId::from_number(1), nodes: specs });
        cluster.apply(C::SetFeature {
            name: CLUSTER_FEATURE.to_owned(),
            level: flotilla_machine::level::GENERATIONS.get(),
        });
        cluster.apply(C::RegisterNode { node: spec(NodeId(2)), store: store(1) });
        cluster.apply(C::PlaceCoordinators { placement: vec![nodes(&[1, 2, 3])], now: 0 });
        cluster.apply(C::CreateTopic {
            name: TopicName::new("orders").unwrap(),
            config: TopicSettings::default(),
            labels: BTreeMap::new(),
            placement: vec![nodes(&[1, 2, 3])],
            now: 0,
            request: 1,
        });
        cluster
    }

    /// Also checks that the command and the resulting state survive their encoding.
    pub fn apply(&mut self, command: C) -> O {
        let command = Command::Controller(command);
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        let Outcome::Controller(outcome) = self.0.apply(&command).unwrap().outcome else {
            panic!("no outcome")
        };
        let loaded = Shard::load(Kind::Controller, &self.0.shard.rows()).unwrap();
        assert_eq!(loaded.controller(), Some(self.controller()));
        outcome
    }

    /// The reason why the command is refused. It must change nothing.
    #[track_caller]
    pub fn refusal(&mut self, command: C) -> String {
        let version = self.controller().version();
        let outcome = self.apply(command);
        let O::Refused(refusal) = &outcome else { panic!("not refused: {outcome:?}") };
        assert_eq!(self.controller().version(), version);
        refusal.to_string()
    }

    /// Applies a command and then its retry, which must have the same outcome and change nothing.
    #[track_caller]
    pub fn apply_twice(&mut self, command: C) -> O {
        let outcome = self.apply(command.clone());
        assert!(!matches!(outcome, O::Refused(_)), "{outcome:?}");
        let version = self.controller().version();
        assert_eq!(self.apply(command), outcome);
        assert_eq!(self.controller().version(), version);
        outcome
    }

    /// The same cluster at the feature level at which nodes can change.
    pub fn with_node_changes() -> Self {
        let mut cluster = Self::new();
        cluster.apply(C::SetFeature {
            name: CLUSTER_FEATURE.to_owned(),
            level: flotilla_machine::level::NODES.get(),
        });
        cluster
    }

    pub fn controller(&self) -> &Controller {
        self.0.shard.controller().unwrap()
    }

    pub fn set(&self, shard: ShardId) -> &ReplicaSet {
        &self.controller().replica_sets()[&shard]
    }

    pub fn move_to(&mut self, shard: ShardId, to: &[u32]) {
        let from = self.controller().placement(shard).unwrap();
        assert_eq!(self.apply(C::MoveReplicas { shard, from, to: nodes(to) }), O::ReplicasPlaced { shard });
        assert_eq!(self.controller().placement(shard), Some(nodes(to)));
    }

    pub fn report_at(&mut self, shard: ShardId, version: LogIndex, voters: &str, learners: &str) {
        let reports = vec![MembershipReport { shard, version, voters: ids(voters), learners: ids(learners) }];
        self.apply(C::ReportMembership { reports });
    }

    pub fn report(&mut self, shard: ShardId, voters: &str, learners: &str) {
        self.report_at(shard, self.set(shard).version, voters, learners);
    }

    /// Gives node 2 another store. The one that it replaces had synced batch 100.
    pub fn replace(&mut self, number: u128, last_batch: Option<u64>) -> O {
        self.apply(C::ReplaceStore { node: NodeId(2), store: store(number), last_batch, replaced_batch: 100 })
    }

    /// Forces the controller to continue on node 1, and returns its new index. Node 2 gets the placeholder store 902.
    pub fn recover(&mut self, lost: &[u32]) -> LogIndex {
        let lost = lost
            .iter()
            .map(|node| {
                (NodeId(*node), flotilla_machine::controller::placeholder_store(900 + u64::from(*node)))
            })
            .collect();
        self.0.recover_controller(NodeId(1), &lost).unwrap().index
    }

    pub fn has_removed(&self, shard: ShardId, id: &str) -> bool {
        self.set(shard).has_removed(ids(id).pop_first().unwrap())
    }
}
