//! The faults of a conformance run. Each lasts until the clients have made progress despite it, if they can.

use super::fleet::{Fleet, TOPIC};
use super::progress::Kind;
use crate::cluster::Cluster;
use crate::node::Node;
use crate::wire::Wire;
use crate::{settings, strikes};
use flotilla_testkit::PROGRESS;
use serde::Deserialize;
use std::time::Duration;

const CONSUMERS: [Kind; 2] = [Kind::Member, Kind::Worker];
/// Long enough for several sends, and shorter than an election timeout.
const REPLICATION_STALL: Duration = Duration::from_millis(150);

/// A fault of nodes or of driver processes.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// SIGKILL to a leader that has requests in flight.
    KillNode,
    /// SIGSTOP to a leader. Its connections stay open.
    PauseNode,
    /// SIGTERM to a leader.
    StopNode,
    /// SIGKILL to all nodes.
    KillCluster,
    /// SIGKILL to a member and a worker, which are then replaced.
    KillConsumers,
    /// SIGSTOP to a member and a worker, until the member's session has expired.
    PauseConsumers,
    /// SIGTERM to a member and a worker, which are then replaced while a node is down.
    StopConsumers,
}

impl Fault {
    pub(super) fn from_environment() -> Option<Vec<Self>> {
        const VARIABLE: &str = "FLOTILLA_TEST_FAULTS";
        let parse = |name: &str| -> Self {
            serde_json::from_value(name.trim().into()).unwrap_or_else(|error| panic!("{VARIABLE}: {error}"))
        };
        settings::text(VARIABLE).map(|names| names.split(',').map(parse).collect())
    }

    /// Injects the fault, ends it, and waits until every process is active again.
    pub(super) async fn inject(self, node: u32, cluster: &mut Cluster, fleet: &mut Fleet) {
        let mut name = format!("{self:?}");
        if matches!(self, Self::KillNode | Self::PauseNode | Self::StopNode) {
            name += &format!(" {node}");
            // After earlier faults, the node may lead no partition.
            Wire::to(&cluster.node(node).client()).transfer(TOPIC, node as i32 - 1, node).await;
            fleet.progress(&format!("before {name}")).await;
        }
        fleet.history.fault(name.as_str());
        let during = format!("during {name}");
        match self {
            Self::KillNode => {
                kill_before_responses(cluster, node).await;
                fleet.progress(&during).await;
            }
            Self::PauseNode => {
                cluster.node(node).pause();
                fleet.progress(&during).await;
                cluster.node(node).resume();
            }
            Self::StopNode => {
                cluster.node(node).terminate();
                let status = cluster.node(node).wait_exit(PROGRESS).await;
                assert!(status.is_some_and(|status| status.success()), "node {node} ended with {status:?}");
                fleet.progress(&during).await;
            }
            Self::KillCluster => cluster.nodes.iter_mut().for_each(Node::kill),
            Self::KillConsumers => {
                for kind in CONSUMERS {
                    fleet.take(kind).kill();
                }
                fleet.progress(&during).await;
                fleet.join(&CONSUMERS).await;
            }
            Self::PauseConsumers => {
                for kind in CONSUMERS {
                    fleet.oldest(kind).pause();
                }
                fleet.progress(&during).await;
                for kind in CONSUMERS {
                    fleet.oldest(kind).resume();
                }
            }
            Self::StopConsumers => {
                strikes::kill(cluster, &[node]);
                for kind in CONSUMERS {
                    fleet.stop(kind).await;
                }
                fleet.join(&CONSUMERS).await;
                fleet.progress(&during).await;
            }
        }
        cluster.start_all().await;
        fleet.progress(&format!("after {name}")).await;
        fleet.all_active().await;
    }
}

/// Kills a leader while its latest entries wait in the sockets of its paused followers. The next leader commits them,
/// so clients retry requests that have already taken effect.
async fn kill_before_responses(cluster: &mut Cluster, leader: u32) {
    cluster.members().filter(|node| node.id != leader).for_each(Node::pause);
    tokio::time::sleep(REPLICATION_STALL).await;
    strikes::kill(cluster, &[leader]);
    cluster.members().filter(|node| node.id != leader).for_each(Node::resume);
}
