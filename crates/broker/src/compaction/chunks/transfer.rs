//! Copies a chunk file from other nodes, range by range.
//!
//! A source verifies each range, and all replicas have the same bytes, so a copy continues from the next source where the
//! last one failed. The store verifies the whole copy against the listed hash before it replaces a file.

use super::{ChunkReplicator, with_files};
use crate::core::damage::Change;
use crate::core::disk::DiskState;
use crate::core::{Core, control};
use crate::forward::{PeerError, Wire, declare_request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_types::{Chunk, NodeId, ShardId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Bytes of a file in one response.
const RANGE_BYTES: usize = 512 << 10;
/// Bounds the time until a raised rate limit takes effect.
const THROTTLE_MAX: Duration = Duration::from_secs(30);

declare_request! {
    /// Returns the bytes of a chunk file from `position`, and charges them to the catch-up rate of `charge_to`.
    struct ReadChunk { shard: ShardId, chunk: Chunk, position: u64, charge_to: Option<NodeId> }
    wire: Wire::new("ReadChunk", "ChunkRange"),
    handle: |request, replicator: &ChunkReplicator| -> ChunkRange {
        serve(&replicator.core, request).await.map_err(control::Error::Unavailable)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ChunkRange {
    /// Base64.
    bytes: String,
    /// How long the receiver waits before its next request.
    throttle_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rate {
    CatchUp,
    Unlimited,
}

/// Copies a chunk at full speed, and syncs it.
pub(crate) async fn pull(
    core: &Core,
    shard: ShardId,
    chunk: &Chunk,
    sources: &[NodeId],
) -> Result<(), String> {
    pull_at(core, shard, *chunk, sources, Rate::Unlimited, |_| {}).await
}

/// Like [`pull`]. Calls `on_range` with the size of each range that it has received.
pub(super) async fn pull_at(
    core: &Core,
    shard: ShardId,
    chunk: Chunk,
    sources: &[NodeId],
    rate: Rate,
    on_range: impl Fn(u64) + Send + Sync,
) -> Result<(), String> {
    let charge_to = (rate == Rate::CatchUp).then_some(core.info.id);
    let mut copy = with_files(core, move |files| files.receive(shard, &chunk)).await?;
    let mut errors: Vec<String> = Vec::new();
    while copy.position() < chunk.bytes {
        if core.disk.state() == DiskState::Full {
            return Err("the disk is full".to_owned());
        }
        let Some(&source) = sources.get(errors.len()) else {
            return Err(if errors.is_empty() {
                "no other replica is online".to_owned()
            } else {
                errors.join(", ")
            });
        };
        let request = ReadChunk { shard, chunk, position: copy.position(), charge_to };
        match read_range(core, source, &request).await {
            Ok(bytes) => {
                core.metrics.chunk_copied_bytes.inc_by(bytes.len() as u64);
                on_range(bytes.len() as u64);
                copy = with_files(core, move |_| copy.append(&bytes).map(|()| copy)).await?;
            }
            Err(why) => errors.push(format!("node {source}: {why}")),
        }
    }
    with_files(core, move |_| copy.finish()).await?;
    core.notices.chunks.resolve(shard, chunk.id);
    core.notices.chunks.notify(shard, Change::Files);
    Ok(())
}

/// Copies a chunk from the archive, which is the last source. Returns whether that succeeded.
pub(super) async fn download(core: &Core, shard: ShardId, chunk: Chunk) -> bool {
    let (Some(objects), Ok(serving)) = (&core.objects, core.serving()) else { return false };
    if core.disk.state() == DiskState::Full {
        return false;
    }
    let files = serving.store.chunks();
    if let Err(error) = objects.download_chunk((&core.pool, &files), (shard, shard), chunk).await {
        tracing::debug!(%shard, %error, "cannot copy a chunk from the archive");
        return false;
    }
    core.notices.chunks.resolve(shard, chunk.id);
    core.notices.chunks.notify(shard, Change::Files);
    true
}

/// Returns at least one byte, after the throttle time.
async fn read_range(core: &Core, source: NodeId, request: &ReadChunk) -> Result<Vec<u8>, String> {
    let timeout = core.peers.timeout;
    let range = core.peers.exchange(source, request, timeout, timeout).await.map_err(describe)?;
    let bytes = STANDARD.decode(&range.bytes).map_err(|error| error.to_string())?;
    if bytes.is_empty() {
        return Err(format!("no data at byte {} of {}", request.position, request.chunk.bytes));
    }
    if range.throttle_ms > 0 {
        tokio::time::sleep(Duration::from_millis(range.throttle_ms).min(THROTTLE_MAX)).await;
    }
    Ok(bytes)
}

pub(super) fn describe(error: PeerError) -> String {
    match error {
        PeerError::Unreachable(why) => why,
        PeerError::Failed(error) => error.to_string(),
    }
}

async fn serve(core: &Core, request: ReadChunk) -> Result<ChunkRange, String> {
    let ReadChunk { shard, chunk, position, charge_to } = request;
    let host = &core.serving()?.host;
    let read = with_files(core, move |files| {
        let bytes = files.read_bytes(shard, &chunk, position, RANGE_BYTES)?;
        Ok((bytes.len() as u64, STANDARD.encode(&bytes)))
    });
    let (size, bytes) = read.await.inspect_err(|_| core.notices.chunks.report(shard, chunk.id))?;
    let throttle = charge_to.map_or(Duration::ZERO, |node| host.charge_copy(node, size));
    Ok(ChunkRange { bytes, throttle_ms: throttle.as_millis() as u64 })
}
