//! Processes that end, stand still, are restarted in order, or lead no longer.

use super::{Arena, Fault};
use crate::dice::Dice;
use crate::history::History;
use crate::wire::Wire;
use flotilla_proto::v1::TransferLeadershipRequest;
use flotilla_testkit::PROGRESS;
use std::time::Duration;

/// An orderly stop takes no longer.
const STOP_LIMIT: Duration = Duration::from_secs(30);

impl Arena {
    pub(super) async fn kills(
        &mut self,
        fault: Fault,
        node: u32,
        hold: Duration,
        dice: &mut Dice,
        history: &History,
    ) {
        let dead: Vec<u32> = match fault {
            Fault::KillAll => (1..=self.count()).collect(),
            Fault::KillLeader => vec![self.leader(dice).await],
            _ => vec![node],
        };
        history.fault(format!("nodes {dead:?} killed"));
        for id in dead {
            self.cluster.node(id).kill();
        }
        tokio::time::sleep(hold).await;
    }

    pub(super) async fn pauses(&mut self, fault: Fault, node: u32, dice: &mut Dice, history: &History) {
        let (node, ms) = match fault {
            Fault::PauseLeader => (self.leader(dice).await, dice.between(2500, 5000)),
            _ => (node, dice.between(50, 4000)),
        };
        history.fault(format!("node {node} stands still for {ms} ms"));
        self.cluster.node(node).pause();
        tokio::time::sleep(Duration::from_millis(ms)).await;
        self.cluster.node(node).resume();
    }

    pub(super) async fn rolls(&mut self, history: &History) {
        history.fault("nodes are restarted in order");
        for id in 1..=self.count() {
            let node = self.cluster.node(id);
            node.terminate();
            let status = node.wait_exit(STOP_LIMIT).await;
            assert!(status.is_some_and(|s| s.success()), "node {id} did not stop in order: {status:?}");
            node.start();
            node.wait_ready(PROGRESS).await;
        }
    }

    pub(super) async fn transfers(&mut self, dice: &mut Dice, history: &History) {
        let times = dice.between(5, 20);
        history.fault(format!("leadership is moved {times} times"));
        for _ in 0..times {
            let partition = dice.below(u64::from(self.partitions)) as i32;
            let to = dice.between(1, u64::from(self.count())) as i32;
            let topic = self.topic.clone();
            let ask = dice.between(1, u64::from(self.count())) as u32;
            let request = TransferLeadershipRequest { topic, partition, to_node_id: Some(to) };
            let mut wire = Wire::to(&self.cluster.node(ask).client());
            // It may be under way already, or be refused for that.
            wire.cluster.transfer_leadership(request).await.ok();
            tokio::time::sleep(Duration::from_millis(dice.between(0, 150))).await;
        }
    }
}
