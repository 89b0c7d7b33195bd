//! Runs on the controller's leader: bootstraps the cluster, applies changes of its nodes, and balances replicas and leaders.

mod balance;
mod growth;
mod nodes;
mod racks;
mod replicas;

use super::MembershipManager;
use super::balancer::Observed;
use crate::placement::{self, NodeLayout, Spread};
use balance::LeaderBalancer;
use flotilla_machine::controller::Command;
use flotilla_types::{Monotonic, NodeId, ShardId};
use nodes::Fingerprint;
use racks::RackMonitor;
use replicas::ReplicaPlanner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The planner's interval until the cluster is bootstrapped.
const SETUP_INTERVAL: Duration = Duration::from_millis(50);

/// The planner's state while this node leads the controller.
#[derive(Debug, Default)]
struct Memory {
    online_since: BTreeMap<NodeId, Monotonic>,
    idle: Option<Fingerprint>,
    replicas: ReplicaPlanner,
    leaders: LeaderBalancer,
    racks: RackMonitor,
}

pub(crate) async fn run_planner(manager: Arc<MembershipManager>) {
    let mut memory = Memory::default();
    loop {
        let leads = manager.core.led(ShardId::CONTROLLER);
        let routes = manager.core.routes();
        if leads.is_none() {
            memory = Memory::default();
            *manager.observed.lock() = Observed::default();
            manager.core.metrics.balancer_enabled.set(0);
            // This node may become the leader, and then needs to know for how long others have been unreachable.
            manager.core.silences();
            nodes::record(&manager, None);
            manager.core.metrics.rack_dependent_shards.show([]);
        } else if routes.cluster.is_none() {
            set_up(&manager).await;
        } else if let Err(error) = manager.core.migrate_controller().await {
            tracing::warn!(%error, "cannot migrate the controller yet");
        } else {
            // The coordinators come last, so a leader that takes over an unfinished setup repeats both steps.
            if routes.coordinators.is_empty() && initialize_level(&manager).await {
                place_coordinators(&manager).await;
            }
            plan_once(&manager, &mut memory).await;
        }
        let routes = manager.core.routes();
        let is_set_up = routes.cluster.is_some() && !routes.coordinators.is_empty();
        let pause = if is_set_up { manager.core.config.plan_interval } else { SETUP_INTERVAL };
        tokio::time::sleep(pause).await;
    }
}

/// Proposes the first command of a cluster. Every initial node may do so, and the first proposal is applied.
async fn set_up(manager: &MembershipManager) {
    let command =
        Command::Bootstrap { cluster: manager.core.info.cluster, nodes: manager.core.info.initial.clone() };
    let bootstrap = async {
        manager.core.propose_to(&*manager.core.controller()?, command).await?;
        manager.core.migrate_controller().await
    };
    match bootstrap.await {
        Ok(()) => {
            tracing::info!(cluster = %manager.core.info.cluster, "cluster bootstrapped");
            initialize_level(manager).await;
        }
        Err(error) => tracing::warn!(%error, "cannot bootstrap the cluster yet"),
    }
}

async fn initialize_level(manager: &MembershipManager) -> bool {
    let initialized = manager.initialize_level().await;
    initialized.inspect_err(|error| tracing::warn!(%error, "feature level is not set yet")).is_ok()
}

/// Creates the coordinators, once per cluster. They are placed on all initial nodes, including unreachable ones.
async fn place_coordinators(manager: &MembershipManager) {
    let routes = manager.core.routes();
    let nodes = routes
        .nodes
        .iter()
        .map(|(id, node)| (*id, NodeLayout { rack: node.rack.clone(), ..NodeLayout::default() }));
    let replication = manager.core.config.groups.replication_factor.min(routes.nodes.len() as u32);
    let count = manager.core.config.groups.coordinators;
    let Ok(placement) = placement::place(&nodes.collect(), &Spread::default(), count, replication) else {
        return;
    };
    match manager.core.command(Command::PlaceCoordinators { placement, now: manager.core.clock.wall() }).await
    {
        Ok(_) => tracing::info!(count, replication, "coordinators assigned to nodes"),
        Err(error) => tracing::warn!(%error, "coordinators are not assigned to nodes yet"),
    }
}

async fn plan_once(manager: &MembershipManager, memory: &mut Memory) {
    let Memory { online_since, idle, replicas, leaders, racks } = memory;
    let now = manager.core.clock.monotonic();
    let routes = manager.core.routes();
    let Ok(serving) = manager.core.serving() else { return };
    for id in routes.nodes.keys() {
        if serving.host.is_working(*id) {
            let since = online_since.entry(*id).or_insert_with(|| {
                tracing::debug!(node = %id, "node is reachable");
                now
            });
            // A fault between two rounds also restarts the delay.
            if serving.host.working_for(*id) < now.since(*since) {
                *since = now;
            }
        } else if online_since.remove(id).is_some() {
            tracing::debug!(node = %id, "node cannot be reached");
        }
    }
    // These reports omit the partitions. They also keep the capacities current for the placement of new topics.
    let reports = manager.core.reports(online_since.keys().copied(), Some(&BTreeSet::new())).await;
    if let Err(error) = nodes::plan_nodes(manager, idle).await {
        tracing::warn!(%error, "cannot apply changes of the nodes yet");
    }
    let settled =
        online_since.iter().filter(|(_, since)| now.since(**since) >= manager.core.config.balance_delay);
    let settled: BTreeSet<NodeId> = settled.map(|(node, _)| *node).collect();
    if let Err(error) = growth::add_replicas(manager, &settled).await {
        tracing::warn!(%error, "cannot add the default replicas of topics yet");
    }
    if let Err(error) = replicas.plan(manager, settled.clone()).await {
        tracing::warn!(%error, "cannot balance the replicas yet");
    }
    racks.update(manager);
    leaders.balance(manager, &reports, &settled).await;
}

#[cfg(test)]
mod tests {
    use crate::admin::CreateTopic;
    use crate::routes::PartitionRoute;
    use crate::testing::{Cluster, context, create};
    use flotilla_store::DiskUsage;
    use flotilla_types::{NodeId, PartitionId, TopicName};
    use std::time::Duration;

    fn is_preferred(cluster: &Cluster) -> bool {
        let routes = cluster.broker(NodeId(1)).routes();
        routes.placed().all(|p| p.leader.map(|(node, _)| node) == p.replicas.first().copied())
    }

    /// Three nodes with a topic, all led where they are preferred.
    async fn balanced() -> (Cluster, TopicName) {
        let cluster = Cluster::start(3, |config| {
            config.plan_interval = Duration::from_millis(50);
            config.balance_delay = Duration::ZERO;
            // The tests set the disk usage.
            config.disk.interval = Duration::from_secs(3600);
        })
        .await;
        let wanted = CreateTopic { partition_count: 3, replication_factor: 3, ..create("orders") };
        let made = cluster.broker(NodeId(1)).create_topic(&context(), wanted).await.unwrap();
        cluster.until("every leader where it is preferred", is_preferred).await;
        (cluster, made.name)
    }

    /// The topic's first partition after many rounds.
    async fn later(cluster: &Cluster, topic: &TopicName) -> PartitionRoute {
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.broker(NodeId(1)).routes().topics[topic].partitions[0].clone()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_stays_where_an_administrator_sends_it() {
        let (cluster, topic) = balanced().await;
        let to = later(&cluster, &topic).await.replicas[2];
        let broker = cluster.broker(NodeId(1));
        broker.transfer_leadership(&context(), &topic, PartitionId(0), Some(to)).await.unwrap();
        let now = later(&cluster, &topic).await;
        assert_eq!((now.leader.map(|(node, _)| node), now.replicas[0]), (Some(to), to));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_does_not_come_back_to_a_damaged_replica() {
        let (cluster, topic) = balanced().await;
        let before = later(&cluster, &topic).await;
        let damaged = before.replicas[0];
        cluster.broker(damaged).core.suspect(before.shard, "a checksum does not match");
        let now = later(&cluster, &topic).await;
        assert!(now.leader.is_some_and(|(node, _)| node != damaged), "{now:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn leaders_leave_a_disk_that_gets_full_also_where_they_are_preferred() {
        let (cluster, _) = balanced().await;
        let full = NodeId(2);
        cluster.broker(full).core.disk.observe(DiskUsage {
            total: 100 << 30,
            free: 7 << 30,
            used: 0,
            reserved: 0,
        });
        let is_left = |cluster: &Cluster| {
            let routes = cluster.broker(NodeId(1)).routes();
            routes.placed().all(|p| p.leader.is_some_and(|(node, _)| node != full))
        };
        cluster.until("no leader on the full disk", is_left).await;
        cluster.broker(full).core.disk.observe(DiskUsage {
            total: 100 << 30,
            free: 70 << 30,
            used: 0,
            reserved: 0,
        });
        cluster.until("every leader where it is preferred again", is_preferred).await;
    }
}
