//! Inspects chunk lists and chunk files: probes during the run, and the check of all disks at its end.

use super::TIMEOUT;
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::placement;
use flotilla_store::Store;
use flotilla_types::chunk::Seek;
use flotilla_types::{BatchFormat, Chunk, ChunkId, NodeId, Offset, ShardId, StoreId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(50);

/// The leader's chunk list, if there is a leader.
pub fn listed(cluster: &Cluster, shard: ShardId) -> Option<Vec<Chunk>> {
    placement::leader(cluster, shard)?
        .read(|machine| Some(machine.partition()?.chunks().iter().copied().collect()))
}

/// The chunk files on a disk, in ascending order.
pub fn files(disk: &Disk, shard: ShardId) -> Vec<ChunkId> {
    disk.rows().chunks().list(shard).unwrap_or_default()
}

/// Counts rewritten and copied chunks until it is aborted.
pub async fn observe(cluster: Arc<Cluster>, shard: ShardId) {
    // Each chunk that was ever listed, and the stores that had a replica at that time or have copied it since.
    let mut known: BTreeMap<ChunkId, (Chunk, BTreeMap<NodeId, StoreId>)> = BTreeMap::new();
    loop {
        tokio::time::sleep(TICK).await;
        let replicas = replicas(&cluster, shard);
        for chunk in listed(&cluster, shard).unwrap_or_default() {
            if let Some((first, _)) = known.get(&chunk.id) {
                assert_eq!(*first, chunk, "a chunk id is used once");
                continue;
            }
            let replaces_older =
                known.values().any(|(old, _)| old.id.term < chunk.id.term && old.end > chunk.start);
            cluster
                .trace
                .sometimes("compaction: a chunk was rewritten by a later leader", u64::from(replaces_older));
            cluster.trace.note(format_args!("shard {shard} lists {chunk:?}"));
            count_thinned(&cluster, shard, &chunk);
            known.insert(
                chunk.id,
                (chunk, replicas.iter().map(|(node, disk)| (*node, disk.store_id())).collect()),
            );
        }
        for (node, disk) in replicas {
            for id in files(&disk, shard) {
                let Some((_, stores)) = known.get_mut(&id) else { continue };
                match stores.insert(node, disk.store_id()) {
                    None => cluster.trace.sometimes("compaction: a moved replica copied a chunk", 1),
                    Some(store) => cluster.trace.sometimes(
                        "compaction: a new disk copied a chunk",
                        u64::from(store != disk.store_id()),
                    ),
                }
            }
        }
    }
}

/// The disks that have a replica of the shard.
fn replicas(cluster: &Cluster, shard: ShardId) -> Vec<(NodeId, Arc<Disk>)> {
    let disks = cluster.ids().into_iter().map(|node| (node, cluster.disk(node)));
    disks.filter(|(_, disk)| disk.replicas().iter().any(|(id, _)| *id == shard)).collect()
}

fn count_thinned(cluster: &Cluster, shard: ShardId, chunk: &Chunk) {
    let read =
        |node: NodeId| cluster.disk(node).rows().chunks().read(shard, chunk, Seek::Offset(chunk.start)).ok();
    let Some(batches) = cluster.ids().into_iter().find_map(read) else { return };
    for sealed in batches.map_while(Result::ok).filter(|sealed| sealed.batch.last_offset_delta.is_some()) {
        let probe = match sealed.batch.header.format() {
            BatchFormat::Native => "compaction: a native batch was thinned",
            BatchFormat::Kafka => "compaction: a Kafka batch was thinned",
        };
        cluster.trace.sometimes(probe, 1);
    }
}

/// After the last pass and a scrub, each replica stores exactly the listed chunks, and no log contains a record.
pub async fn audit(cluster: &Cluster, shard: ShardId) {
    if !cluster.until(TIMEOUT, || deviations(cluster, shard).is_empty()).await {
        for deviation in deviations(cluster, shard) {
            cluster.find(format!("chunks: {deviation}"));
        }
    }
}

fn deviations(cluster: &Cluster, shard: ShardId) -> Vec<String> {
    let Some(listed) = listed(cluster, shard) else { return vec![format!("shard {shard} has no leader")] };
    let replicas = replicas(cluster, shard);
    let mut found = Vec::new();
    for node in cluster.ids() {
        let disk = cluster.disk(node);
        let expected: &[Chunk] = if replicas.iter().any(|(id, _)| *id == node) { &listed } else { &[] };
        let errors = expected.iter().filter_map(|chunk| disk.rows().chunks().verify(shard, chunk).err());
        found.extend(errors.map(|error| format!("node {node}: {error}")));
        let unlisted =
            files(&disk, shard).into_iter().filter(|id| expected.iter().all(|chunk| chunk.id != *id));
        found.extend(unlisted.map(|id| format!("node {node} keeps the unlisted chunk {id}")));
        if let Some(row) = disk.rows().index_range(shard, Offset(0), 1).unwrap_or_default().first() {
            found.push(format!("node {node} has not purged offset {} from its log", row.base_offset));
        }
    }
    found
}
