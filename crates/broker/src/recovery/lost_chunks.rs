//! Finds the chunks that a forced replica lacks, and copies those that another survivor has.
//!
//! The list is checked in pages, so neither a message nor the duration of a request grows with the partition.

use super::{RecoveryManager, STEP_TIMEOUT};
use crate::core::control::Error;
use crate::forward::{Component, RequestError, Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_store::ChunkError;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use flotilla_types::{Chunk, ChunkId, NodeId, Offset, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Range;

const PAGE_MAX_CHUNKS: usize = 1024;
/// A survivor may have to read all files of a page.
const PAGE_MAX_BYTES: u64 = 4 * CHUNK_MAX_BYTES;

declare_request! {
    /// Returns a page of the chunks that end after `from`, with the replica's whole log applied.
    struct ListChunks { shard: ShardId, from: Offset }
    wire: Wire::new("ListChunks", "ChunkPage"),
    handle: |request, recovery: &RecoveryManager| -> Vec<Chunk> {
        let state = recovery.replay(&*recovery.running_shard(request.shard)?)?.state;
        Ok(state.partition().map(|partition| page(partition.chunks().local_from(request.from))).unwrap_or_default())
    }
}

declare_request! {
    /// Returns those of `chunks` that are missing or damaged on the node.
    struct CheckChunks { shard: ShardId, chunks: Vec<Chunk> }
    wire: Wire::new("CheckChunks", "ChunkPage"),
    handle: |request, recovery: &RecoveryManager| -> Vec<Chunk> { recovery.unusable_chunks(request).await }
}

declare_request! {
    /// Copies a chunk from another survivor, whose replica the recovery may remove. Returns its size.
    struct CollectChunk { shard: ShardId, chunk: Chunk, from: NodeId }
    wire: Wire::new("CollectChunk", "CollectedChunk"),
    handle: |request, recovery: &RecoveryManager| -> u64 {
        let CollectChunk { shard, chunk, from } = request;
        crate::compaction::chunks::pull(&recovery.core, shard, &chunk, &[from]).await.map_err(|why| {
            Error::Refused(format!("node {} cannot copy chunk {} of shard {shard}: {why}", recovery.core.info.id, chunk.id))
        })?;
        Ok(chunk.bytes)
    }
}

fn page<'a>(chunks: impl Iterator<Item = &'a Chunk>) -> Vec<Chunk> {
    let mut bytes = 0;
    let fits = |chunk: &Chunk| {
        bytes += chunk.bytes.min(PAGE_MAX_BYTES);
        bytes <= PAGE_MAX_BYTES
    };
    chunks.copied().take(PAGE_MAX_CHUNKS).take_while(fits).collect()
}

/// Appends a range, and merges it with an adjacent one.
fn push_range(ranges: &mut Vec<Range<Offset>>, range: Range<Offset>) {
    match ranges.last_mut() {
        _ if range.is_empty() => {}
        Some(last) if last.end == range.start => last.end = range.end,
        _ => ranges.push(range),
    }
}

/// The offsets that a replica cannot read from its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SealedExtent {
    pub log_start: Offset,
    #[serde(rename = "entries_start")]
    pub sealed_to: Offset,
    /// Records from `sealed_to` to here are neither in its log nor in a chunk that it lists.
    pub first_logged: Offset,
}

impl SealedExtent {
    /// `None` if the log has all records.
    pub(super) fn of(shard: &Shard, state: &flotilla_machine::Shard) -> Option<Self> {
        let partition = state.partition()?;
        let (log_start, sealed_to) = (partition.log_start(), partition.sealed_to());
        let first_logged = shard.first_logged_offset(partition);
        (first_logged > log_start).then_some(Self { log_start, sealed_to, first_logged })
    }
}

impl RecoveryManager {
    /// The ranges that are lost if the shard continues from `source`. Adds the missing chunks that one of `others`
    /// has to `copies`.
    pub(super) async fn find_lost_ranges(
        &self,
        shard: ShardId,
        extent: SealedExtent,
        source: NodeId,
        others: &[NodeId],
        copies: &mut Vec<(NodeId, CollectChunk)>,
    ) -> Result<Vec<Range<Offset>>, Error> {
        let (mut lost, mut from) = (Vec::new(), extent.log_start);
        let nodes = [&[source][..], others].concat();
        while from < extent.sealed_to {
            let mut chunks = self.send_within(source, ListChunks { shard, from }, STEP_TIMEOUT).await?;
            from = chunks.last().map_or(extent.sealed_to, |last| last.end);
            for node in &nodes {
                if chunks.is_empty() {
                    break;
                }
                let request = CheckChunks { shard, chunks: chunks.clone() };
                let unusable = self.send_within(*node, request, STEP_TIMEOUT).await?;
                if *node != source {
                    let usable = chunks.iter().filter(|chunk| !unusable.contains(chunk));
                    copies.extend(usable.map(|&chunk| (source, CollectChunk { shard, chunk, from: *node })));
                }
                chunks = unusable;
            }
            for chunk in chunks {
                push_range(&mut lost, chunk.start.max(extent.log_start)..chunk.end);
            }
        }
        push_range(&mut lost, extent.sealed_to..extent.first_logged);
        Ok(lost)
    }

    async fn unusable_chunks(&self, request: CheckChunks) -> Result<Vec<Chunk>, Error> {
        let CheckChunks { shard, chunks } = request;
        let suspects: BTreeSet<ChunkId> =
            self.running_shard(shard)?.missing_chunks().iter().map(|chunk| chunk.id).collect();
        let files = self.core.serving().map_err(Error::quarantined)?.store.chunks();
        let mut unusable = Vec::new();
        for chunk in chunks {
            // Reading every file would extend the outage by hours on a large node.
            let (files, is_suspect) = (files.clone(), suspects.contains(&chunk.id));
            let check =
                move || if is_suspect { files.verify(shard, &chunk) } else { files.check(shard, &chunk) };
            match self.core.pool.run(check).await.map_err(|full| Error::Unavailable(full.to_string()))? {
                Ok(()) => {}
                Err(ChunkError::Missing { .. } | ChunkError::Damaged { .. }) => unusable.push(chunk),
                // An I/O error may be transient, so it must not cause a loss.
                Err(error) => return Err(Error::Refused(format!("node {}: {error}", self.core.info.id))),
            }
        }
        Ok(unusable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_limited_by_count_and_size_and_never_empty() {
        for (bytes, expected) in [(1, PAGE_MAX_CHUNKS), (CHUNK_MAX_BYTES, 4), (u64::MAX, 1)] {
            assert_eq!(page(std::iter::repeat(&Chunk { bytes, ..Chunk::default() })).len(), expected);
        }
    }
}
