//! Space returns after a trim, also on followers whose disks are full, and a restarted node is ready only once it is in sync.

use crate::admin::{CreateTopic, Trim};
use crate::core::disk::DiskState;
use crate::testing::{Cluster, batch, context, create};
use crate::{Broker, produce};
use flotilla_store::Store;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::{LevelRange, NodeId, Offset, PartitionId, Reason, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const MIB: u64 = 1 << 20;
const BATCH_BYTES: u64 = 256 << 10;
const HARD_LIMIT: u64 = 64 * MIB;
const LEADER: NodeId = NodeId(1);

fn topic() -> TopicName {
    TopicName::new("t").unwrap()
}

/// Three nodes with one partition of `batches`, which node 1 leads.
async fn start(batches: u64) -> Cluster {
    let cluster = Cluster::start(3, |config| {
        (config.disk.soft_free_bytes, config.disk.hard_free_bytes) =
            (ByteSize(HARD_LIMIT), ByteSize(HARD_LIMIT));
        (config.disk.soft_free_percent, config.disk.hard_free_percent, config.balance_moves) = (0, 0, 0);
    })
    .await;
    let leader = cluster.broker(LEADER);
    leader.create_topic(&context(), CreateTopic { replication_factor: 3, ..create("t") }).await.unwrap();
    leader.transfer_leadership(&context(), &topic(), PartitionId(0), Some(LEADER)).await.unwrap();
    for _ in 0..batches {
        append(leader).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    cluster
}

async fn append(leader: &Broker) -> Result<produce::Answer, produce::Error> {
    let request = batch(&topic(), &[&"x".repeat(BATCH_BYTES as usize)], None);
    let request = produce::Request { timeout: Duration::from_secs(2), ..request };
    let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
    leader.produce(&context(), request, permit).await.await
}

async fn trim(leader: &Broker, before: Option<u64>) {
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: before.map(Offset) };
    assert!(leader.trim(&context(), vec![trim]).await.unwrap().is_empty());
}

fn used(cluster: &Cluster, node: NodeId) -> u64 {
    cluster.store(node).disk().unwrap().used
}

#[tokio::test(start_paused = true)]
async fn a_trim_frees_its_space_and_the_size_is_that_of_the_retained_records() {
    const BATCHES: u64 = 160;
    let cluster = start(BATCHES).await;
    let leader = cluster.broker(LEADER);
    for before in [101, 158, BATCHES] {
        trim(leader, Some(before)).await;
        sleep(Duration::from_secs(1)).await;
        let retained = (BATCHES - before) * BATCH_BYTES;
        let tolerated = if retained == 0 { MIB / 8 } else { before * BATCH_BYTES / 20 + MIB / 2 };
        for node in cluster.ids() {
            assert!(used(&cluster, node) <= retained + tolerated, "{} after {before}", used(&cluster, node));
        }
        let routes = leader.routes();
        let size = leader.admin.states(&routes, routes.partitions().collect()).await[0].size_bytes;
        assert!((retained..=retained + retained / 100).contains(&size), "{size} after {before}");
    }
}

#[tokio::test(start_paused = true)]
async fn full_followers_reach_a_trim() {
    for full in [vec![NodeId(2)], vec![NodeId(2), NodeId(3)]] {
        let cluster = start(80).await;
        let leader = cluster.broker(LEADER);
        let states_are = |state| {
            let full = full.clone();
            move |cluster: &Cluster| full.iter().all(|node| cluster.broker(*node).core.disk.state() == state)
        };
        for node in &full {
            cluster.store(*node).set_disk_bytes(used(&cluster, *node) + HARD_LIMIT - MIB);
        }
        cluster.until("full disks", states_are(DiskState::Full)).await;
        assert_eq!(append(leader).await.is_ok(), full.len() == 1);
        if full.len() == 2 {
            assert_eq!(append(leader).await.unwrap_err().describe().reason, Reason::DiskFull);
        }
        let before = used(&cluster, full[0]);
        sleep(Duration::from_secs(10)).await;
        assert!(used(&cluster, full[0]) < before + BATCH_BYTES, "without a trim, the limit holds");

        // The leader keeps the record that the followers lack, so it sends no snapshot.
        trim(leader, Some(60)).await;
        cluster.until("free space", states_are(DiskState::Normal)).await;
        sleep(Duration::from_secs(5)).await;
        append(leader).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_has_caught_up_once_another_node_can_stop() {
    let mut cluster = start(1).await;
    cluster.silence(NodeId(3));
    for _ in 0..200 {
        append(cluster.broker(LEADER)).await.unwrap();
    }
    cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    cluster.end_silence();
    cluster.until("the catch-up", |cluster| cluster.broker(NodeId(3)).catching_up() == Some(0)).await;
    let check =
        cluster.broker(LEADER).membership.check_stop(&context(), &BTreeSet::from([NodeId(2)])).await.unwrap();
    assert_eq!(check.reasons, [""; 0]);

    for node in cluster.ids() {
        cluster.restart(node, LevelRange::SUPPORTED).await;
    }
    cluster
        .until("all nodes", |cluster| cluster.brokers().all(|broker| broker.catching_up() == Some(0)))
        .await;
}
