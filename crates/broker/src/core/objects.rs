//! The objects of one cluster in a bucket: their keys, and the transfer of chunks.

use super::pool::{Pool, WhenFull};
use bytes::Bytes;
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, BucketError, ChunkError, Chunks, PutMode};
use flotilla_types::chunk::Index;
use flotilla_types::{Chunk, ChunkId, ClusterId, ShardId, Term};
use std::ops::Range;
use std::sync::Arc;

/// The bytes of one request that reads part of a chunk.
pub(crate) const RANGE_BYTES: u64 = 4 << 20;

/// All keys are relative to the cluster's directory, so a cluster can neither write nor delete the objects of another.
#[derive(Clone, Debug)]
pub(crate) struct Objects {
    bucket: Arc<dyn Bucket>,
    cluster: ClusterId,
}

/// Why a chunk was not transferred between the bucket and the disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TransferError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Disk(#[from] ChunkError),
    #[error("the node is stopping")]
    Stopping,
}

pub(crate) fn chunk_key(shard: ShardId, id: ChunkId) -> String {
    format!("chunks/{shard}/{id}")
}

/// The inverse of [`chunk_key`].
pub(crate) fn parse_chunk_key(key: &str) -> Option<(ShardId, ChunkId)> {
    let (shard, id) = key.strip_prefix("chunks/")?.split_once('/')?;
    let (term, number) = id.split_once('-')?;
    Some((
        ShardId(shard.parse().ok()?),
        ChunkId { term: Term(term.parse().ok()?), number: number.parse().ok()? },
    ))
}

impl Objects {
    pub fn new(bucket: Arc<dyn Bucket>, cluster: ClusterId) -> Self {
        Self { bucket, cluster }
    }

    /// The URL of the bucket, without the cluster's directory.
    pub fn url(&self) -> &str {
        self.bucket.url()
    }

    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub async fn put(&self, key: &str, parts: Vec<Bytes>, mode: PutMode) -> Result<(), BucketError> {
        self.bucket.put(&self.absolute(key), parts, mode).await
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        self.bucket.get(&self.absolute(key), range).await
    }

    pub async fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<String>, BucketError> {
        let after = after.map(|key| self.absolute(key));
        let keys = self.bucket.list(&self.absolute(directory), after.as_deref()).await?;
        let prefix = self.absolute("");
        Ok(keys.iter().filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned).collect())
    }

    pub async fn delete(&self, keys: &[String]) -> Result<(), BucketError> {
        if keys.is_empty() {
            return Ok(());
        }
        self.bucket.delete(keys.iter().map(|key| self.absolute(key)).collect()).await
    }

    pub fn corrupt(&self, key: &str, why: &dyn std::fmt::Display) -> BucketError {
        BucketError::new(&*self.bucket, &self.absolute(key), Cause::Corrupt(why.to_string()))
    }

    /// Reads a chunk's index, which proves that the object exists and is this chunk.
    pub async fn chunk_index(&self, shard: ShardId, chunk: &Chunk) -> Result<Index, BucketError> {
        let key = chunk_key(shard, chunk.id);
        let tail = self.get(&key, Some(Index::locate(chunk))).await?;
        Index::decode(chunk, &tail).map_err(|why| self.corrupt(&key, &why))
    }

    /// Reads and verifies every byte of a chunk.
    pub async fn verify_chunk(&self, shard: ShardId, chunk: &Chunk) -> Result<(), BucketError> {
        let (key, index) = (chunk_key(shard, chunk.id), self.chunk_index(shard, chunk).await?);
        for blocks in
            index.blocks().chunk_by(|a, b| a.bytes.start / RANGE_BYTES == b.bytes.start / RANGE_BYTES)
        {
            let range = blocks[0].bytes.start..blocks[blocks.len() - 1].bytes.end;
            let mut content = self.get(&key, Some(range)).await?;
            for block in blocks {
                let content = content.split_to((block.bytes.end - block.bytes.start) as usize);
                block.verify(&content).map_err(|why| self.corrupt(&key, &why))?;
            }
        }
        Ok(())
    }

    /// Copies a chunk of another shard or cluster, on the server if possible, and checks the index of the copy.
    pub async fn copy_chunk(
        &self,
        (source, from): (&Self, ShardId),
        to: ShardId,
        chunk: &Chunk,
        in_memory: &tokio::sync::Semaphore,
    ) -> Result<(), BucketError> {
        let (from_key, to_key) = (chunk_key(from, chunk.id), chunk_key(to, chunk.id));
        if !self.bucket.copy(&*source.bucket, &source.absolute(&from_key), &self.absolute(&to_key)).await? {
            let _permit = in_memory.acquire().await;
            let content = source.get(&from_key, Some(0..chunk.bytes)).await?;
            self.put(&to_key, vec![content], PutMode::Overwrite).await?;
        }
        let Err(error) = self.chunk_index(to, chunk).await else { return Ok(()) };
        // Names the original if that is the cause.
        source.chunk_index(from, chunk).await.and(Err(error))
    }

    /// Uploads a chunk that this node stores.
    pub async fn upload_chunk(
        &self,
        (pool, files): (&Pool, &Chunks),
        shard: ShardId,
        chunk: Chunk,
    ) -> Result<(), TransferError> {
        let mut parts = Vec::new();
        for position in (0..chunk.bytes).step_by(RANGE_BYTES as usize) {
            let files = files.clone();
            parts.push(
                on_disk(pool, move || files.read_bytes(shard, &chunk, position, RANGE_BYTES as usize))
                    .await?,
            );
        }
        Ok(self.put(&chunk_key(shard, chunk.id), parts, PutMode::Overwrite).await?)
    }

    /// Downloads a chunk of the shard `from`, verifies it, and stores it as a chunk of `to`.
    pub async fn download_chunk(
        &self,
        (pool, files): (&Pool, &Chunks),
        (from, to): (ShardId, ShardId),
        chunk: Chunk,
    ) -> Result<(), TransferError> {
        let (key, files) = (chunk_key(from, chunk.id), files.clone());
        let mut copy = on_disk(pool, move || files.receive(to, &chunk)).await?;
        while copy.position() < chunk.bytes {
            let range = copy.position()..chunk.bytes.min(copy.position() + RANGE_BYTES);
            let content = self.get(&key, Some(range)).await?;
            copy = on_disk(pool, move || copy.append(&content).map(|()| copy)).await?;
        }
        match on_disk(pool, move || copy.finish()).await {
            Err(TransferError::Disk(ChunkError::Damaged { why, .. })) => Err(self.corrupt(&key, &why).into()),
            result => result,
        }
    }

    fn absolute(&self, key: &str) -> String {
        format!("{}/{key}", self.cluster)
    }
}

async fn on_disk<T: Send + 'static>(
    pool: &Pool,
    work: impl FnOnce() -> Result<T, ChunkError> + Send + 'static,
) -> Result<T, TransferError> {
    Ok(pool.run_or(WhenFull::Wait, work).await.map_err(|_| TransferError::Stopping)??)
}
