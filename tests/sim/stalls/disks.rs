//! Disks that hang, are slow or are full.

use super::clients::Clients;
use super::progress::hold;
use super::{RECOVERY, STABLE, heal, peers, start_fault};
use crate::calls::context;
use crate::clock::now;
use crate::run::{create, name};
use bytes::Bytes;
use flotilla_machine::Command;
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, PartitionId, TopicName};
use futures::future::{join_all, try_join_all};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const BANDWIDTH: u64 = 2 << 20;
/// The batches in flight would keep a disk busy for five seconds.
const PRODUCERS: u32 = 160;
const BATCH_BYTES: usize = 64 << 10;
const SMALL_WRITE: Duration = Duration::from_secs(2);

/// Consecutive seeds select consecutive faults.
pub async fn run(clients: &Clients) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    let (_, node) = clients.locate(clients.choose(&clients.partitions()))?;
    let kinds = ["overloaded disks", "hung disk", "full disks", "slow syncs", "hung disks"];
    let kind = kinds[cluster.params.seed as usize % kinds.len()];
    start_fault(cluster, kind, node);
    match kind {
        "hung disk" => hang(clients, node).await?,
        "full disks" => fill(clients, node).await?,
        _ => slow_all(clients, kind).await?,
    }
    heal(cluster);
    clients.commit_all(&format!("after {kind}")).await
}

async fn hang(clients: &Clients, node: NodeId) -> Result<(), String> {
    clients.caller.cluster.disk(node).hang();
    let when = format!("with a hung disk on node {node}");
    clients.commit_all(&when).await?;
    sleep(RECOVERY).await;
    let leaders = clients.partitions().into_iter().map(|partition| clients.locate(partition));
    if leaders.flatten().any(|(_, leader)| leader == node) {
        return Err(format!("{when}, it still leads a partition"));
    }
    hold(clients, node, &when).await?;
    clients.commit_all(&format!("still {when}")).await
}

/// Fills all disks except that of `spared`, while records are written.
async fn fill(clients: &Clients, spared: NodeId) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    for node in peers(cluster, spared) {
        cluster.disk(node).fill(Some(clients.choose(&[1, 4])));
    }
    let checks = clients.partitions().into_iter().map(async |partition| {
        let refused = async { while clients.write(partition).await.is_some() {} };
        timeout(RECOVERY, refused)
            .await
            .map_err(|_| format!("full disks accept records of partition {partition}"))?;
        let committed = async {
            loop {
                sleep(Duration::from_secs(1)).await;
                let (shard, leader) = clients.locate(partition)?;
                let shard = cluster.running(leader).and_then(|(_, host)| host.shard(shard));
                if let Some(shard) = shard
                    && shard.propose(Command::Checkpoint { now: 0 }, Bytes::new()).await.is_ok()
                {
                    return Ok(());
                }
            }
        };
        timeout(RECOVERY, committed)
            .await
            .map_err(|_| format!("with full disks, partition {partition} commits nothing"))?
    });
    try_join_all(checks).await.map(drop)
}

async fn slow_all(clients: &Clients, kind: &str) -> Result<(), String> {
    let cluster = &clients.caller.cluster;
    let before = cluster.latest_leaders();
    let topic = name("load");
    if kind == "overloaded disks" {
        create(&clients.caller, &topic, cluster.params.partitions, cluster.params.nodes, None).await;
    }
    for disk in cluster.ids().into_iter().map(|node| cluster.disk(node)) {
        match kind {
            "overloaded disks" => disk.throttle(BANDWIDTH),
            "slow syncs" => disk.slow(Duration::from_millis(200), 10 * RECOVERY),
            _ => disk.hang(),
        }
    }
    let producers =
        (0..PRODUCERS * u32::from(kind == "overloaded disks")).map(|number| produce(clients, &topic, number));
    let small_writes = async {
        join_all(clients.partitions().into_iter().map(|partition| clients.write(partition))).await;
        sleep(RECOVERY).await;
        for partition in clients.partitions().into_iter().filter(|_| kind != "hung disks") {
            clients.commit(partition, now() + SMALL_WRITE, &format!("with {kind}")).await?;
        }
        Ok::<(), String>(())
    };
    tokio::select! {
        biased;
        result = small_writes => result?,
        () = async { join_all(producers).await; std::future::pending().await } => {}
    }
    heal(cluster);
    sleep(STABLE).await;
    let after = cluster.latest_leaders();
    match before.iter().find(|(shard, leader)| after.get(shard) != Some(leader)) {
        Some((shard, _)) => Err(format!("with {kind}, shard {shard} changed its leader")),
        None => Ok(()),
    }
}

/// Keeps one batch in flight.
async fn produce(clients: &Clients, topic: &TopicName, number: u32) {
    let cluster = &clients.caller.cluster;
    let partition = PartitionId(number % cluster.params.partitions);
    let batch = flotilla_broker::testing::batch(topic, &[&"x".repeat(BATCH_BYTES)], None);
    loop {
        let routes =
            cluster.ids().into_iter().find_map(|id| cluster.running(id)).map(|(broker, _)| broker.routes());
        let leader = routes.and_then(|routes| routes.find(topic, partition, None).ok()?.1.leader);
        let request = flotilla_broker::produce::Request { partition, ..batch.clone() };
        let node = leader.map_or_else(|| clients.caller.any(), |(node, _)| node);
        let response = clients.caller.ask(node, 3 * RECOVERY, move |broker| async move {
            let permit =
                broker.admit(request.body.len(), Duration::ZERO).await.map_err(|error| error.describe())?;
            broker.produce(&context(), request, permit).await.await.map_err(|error| error.describe())
        });
        if response.await.is_err() {
            sleep(Duration::from_millis(200)).await;
        }
    }
}
