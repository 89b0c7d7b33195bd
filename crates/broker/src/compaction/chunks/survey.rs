//! Finds the replicas that store all chunks of this node's list. A peer's own list proves nothing, because it may be older.

use super::{ChunkReplicator, with_files};
use crate::core::control::replicas::other_replicas;
use crate::core::{Core, control};
use crate::forward::{Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{Chunk, ChunkId, NodeId, ShardId};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

declare_request! {
    /// Returns those of `chunks` that a node does not store, or suspects to be damaged.
    struct GetMissingChunks { shard: ShardId, chunks: BTreeSet<ChunkId> }
    wire: Wire::new("MissingChunks", "MissingChunks"),
    handle: |request, replicator: &ChunkReplicator| -> BTreeSet<ChunkId> {
        missing_here(&replicator.core, request).await.map_err(control::Error::Unavailable)
    }
}

/// The local chunks in a replica's applied state, by offset.
pub(crate) fn listed(shard: &Shard) -> Vec<Chunk> {
    shard.read(|state| {
        state.partition().map_or_else(Vec::new, |partition| partition.chunks().local().copied().collect())
    })
}

pub(crate) fn is_listed(shard: &Shard, id: ChunkId) -> bool {
    shard.read(|state| state.partition().is_some_and(|partition| partition.chunks().get(id).is_some()))
}

/// The nodes that store all listed chunks, or `None` if the shard has no chunks. A chunk that is known to be lost on all
/// replicas is ignored, so that it does not block the moves that protect the other records.
pub(crate) async fn complete_nodes(core: &Core, shard: &Shard) -> Option<BTreeSet<NodeId>> {
    let chunks = listed(shard);
    if chunks.is_empty() {
        return None;
    }
    let mut nodes = other_replicas(core, shard.id());
    nodes.insert(core.info.id);
    let mut requests = Vec::new();
    for node in &nodes {
        requests.push(missing_on(core, *node, shard.id(), &chunks));
    }
    let responses = join_all(requests).await;
    let is_lost = |id: &ChunkId| {
        responses.iter().all(|response| response.as_ref().is_some_and(|missing| missing.contains(id)))
    };
    let complete = nodes
        .into_iter()
        .zip(&responses)
        .filter(|(_, response)| response.as_ref().is_some_and(|missing| missing.iter().all(is_lost)));
    Some(complete.map(|(node, _)| node).collect())
}

/// Those of `chunks` that a node lacks, or `None` if it does not respond.
pub(crate) async fn missing_on(
    core: &Core,
    node: NodeId,
    shard: ShardId,
    chunks: &[Chunk],
) -> Option<BTreeSet<ChunkId>> {
    let request = GetMissingChunks { shard, chunks: chunks.iter().map(|chunk| chunk.id).collect() };
    if chunks.is_empty() {
        Some(BTreeSet::new())
    } else if node == core.info.id {
        missing_here(core, request).await.ok()
    } else if core.is_online(node) {
        core.peers.exchange(node, &request, TIMEOUT, TIMEOUT).await.ok()
    } else {
        None
    }
}

async fn missing_here(core: &Core, request: GetMissingChunks) -> Result<BTreeSet<ChunkId>, String> {
    let GetMissingChunks { shard, mut chunks } = request;
    let stored = with_files(core, move |files| files.list(shard)).await?;
    let suspects = core.notices.chunks.suspects(shard);
    chunks.retain(|id| stored.binary_search(id).is_err() || suspects.contains_key(id));
    Ok(chunks)
}
