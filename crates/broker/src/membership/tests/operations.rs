//! The requests of an operator, and waits for their results.

use super::Fixture;
use crate::admin::{Topic, UpdateTopic};
use crate::core::control::Error;
use crate::membership::{ChangeNodes, MoveScope, NodeAction, NodePlan, NodeStatus};
use crate::testing::{Cluster, Script, context};
use crate::{Broker, health};
use flotilla_machine::controller::Controller;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const COORDINATOR: ShardId = ShardId(1);

pub(super) fn ids(nodes: &[u32]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

impl Fixture {
    /// Four nodes. The first three vote in the controller and have the coordinator.
    pub(super) async fn with_learner(replication_factor: u32) -> Self {
        let fixture = Self::start(4, replication_factor).await;
        fixture.await_controller(&[1, 2, 3], &[4]).await;
        fixture.produce().await;
        fixture
    }

    /// The running node with the lowest id.
    pub(super) fn broker(&self) -> &Broker {
        self.cluster.brokers().next().unwrap()
    }

    pub(super) fn placement(&self) -> Vec<NodeId> {
        self.broker().core.read_controller(|state| state.placement(self.shard)).unwrap().unwrap()
    }

    pub(super) async fn change(&self, action: NodeAction, nodes: &[u32]) -> Result<NodePlan, Error> {
        self.broker()
            .change_nodes(&context(), ChangeNodes { nodes: ids(nodes), action, validate_only: false })
            .await
    }

    pub(super) async fn set_factor(&self, replication_factor: u32) -> Result<Topic, Error> {
        let update = UpdateTopic {
            name: self.topic.clone(),
            id: None,
            fields: vec!["replication_factor".to_owned()],
            config: TopicSettings::default(),
            labels: BTreeMap::new(),
            partition_count: 0,
            replication_factor,
            validate_only: false,
        };
        self.broker().update_topic(&context(), update).await
    }

    /// The requests with this name that `from` sends to other nodes get no response.
    pub(super) fn drop_requests(&self, from: NodeId, name: &str) {
        self.cluster.replace_script(Some(Script {
            from,
            name: name.to_owned(),
            replies: vec![None],
            attempts: 0,
        }));
    }

    pub(super) async fn statuses(&self) -> Vec<NodeStatus> {
        self.broker().list_nodes(&context()).await.unwrap().iter().map(|node| node.status).collect()
    }

    pub(super) async fn moves_check(&self) -> (health::Status, String) {
        let checks = self.broker().health(&context()).await.unwrap().checks;
        let check = checks.into_iter().find(|check| check.name == "moves").unwrap();
        (check.status, check.detail)
    }

    /// Waits until another node reports that these nodes are drained or removed.
    pub(super) async fn await_drained(&self, nodes: &[u32]) {
        let broker = self.cluster.brokers().find(|broker| !nodes.contains(&broker.node().get())).unwrap();
        let (scope, mut last) = (MoveScope::Nodes(ids(nodes)), None);
        for _ in 0..600 {
            match broker.move_progress(&context(), &scope).await {
                Ok(progress) if progress.is_finished => return,
                other => last = Some(other),
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        panic!("nodes {nodes:?} are not drained: {last:?}");
    }

    /// Removes nodes, and then stops them.
    pub(super) async fn remove(&mut self, nodes: &[u32]) {
        self.change(NodeAction::Remove, nodes).await.unwrap();
        self.await_drained(nodes).await;
        ids(nodes).into_iter().for_each(|node| self.cluster.kill(node));
    }

    /// Waits until all running members have this membership of the controller, and have recorded it.
    pub(super) async fn await_controller(&self, voters: &[u32], learners: &[u32]) {
        let (voters, learners) = (ids(voters), ids(learners));
        let members = &voters | &learners;
        let is_settled = |cluster: &Cluster| {
            cluster.brokers().filter(|broker| members.contains(&broker.node())).all(|broker| {
                let leadership = broker.core.shard(ShardId::CONTROLLER).unwrap().leadership();
                let is_moving = broker.core.read_controller(Controller::controller_set).unwrap().is_moving;
                !is_moving && *leadership.voters == voters && *leadership.learners == learners
            })
        };
        self.cluster.until("the controller's membership", is_settled).await;
    }
}
