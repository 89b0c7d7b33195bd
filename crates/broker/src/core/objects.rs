//! The objects of one cluster in a bucket: their keys, and the transfer of chunks.

use super::pool::{Pool, WhenFull};
use bytes::Bytes;
use flotilla_store::bucket::{Cause, Response};
use flotilla_store::{Bucket, BucketError, ChunkError, Chunks, PutMode};
use flotilla_types::chunk::{Block, Index};
use flotilla_types::{Chunk, ChunkId, ClusterId, ShardId, Term};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The bytes of one request that reads part of a chunk.
pub(crate) const RANGE_BYTES: u64 = 4 << 20;
/// A chunk up to this size is read with one request, instead of its index first.
pub(crate) const SMALL_CHUNK_BYTES: u64 = 256 << 10;
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// All keys are relative to the cluster's directory, so a cluster can neither write nor delete the objects of another.
#[derive(Clone, Debug)]
pub(crate) struct Objects {
    bucket: Arc<dyn Bucket>,
    cluster: ClusterId,
    /// The limit on the total backoff of a request after transient errors.
    retry_time: Duration,
    /// Shared by all clones.
    downloaded_bytes: Arc<AtomicU64>,
}

/// Limits the downloaded bytes that verifications and restores have in memory.
#[derive(Debug)]
pub(crate) struct Budget {
    free: Semaphore,
    bytes: u32,
}

impl Budget {
    pub fn new(bytes: u64) -> Self {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Self { free: Semaphore::new(bytes as usize), bytes }
    }

    /// A request above the limit takes the whole budget. Never call this while holding a permit.
    pub async fn reserve(&self, bytes: u64) -> SemaphorePermit<'_> {
        let permits = bytes.min(self.bytes.into()) as u32;
        self.free.acquire_many(permits).await.expect("the semaphore is never closed")
    }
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

/// The clusters that have a directory in a bucket.
pub(crate) async fn clusters_in(bucket: &dyn Bucket) -> Result<Vec<ClusterId>, BucketError> {
    Ok(bucket.list_directories().await?.iter().filter_map(|name| name.parse().ok().map(ClusterId)).collect())
}

impl Objects {
    pub fn new(bucket: Arc<dyn Bucket>, cluster: ClusterId) -> Self {
        Self { bucket, cluster, retry_time: Duration::ZERO, downloaded_bytes: Arc::default() }
    }

    /// The same objects, with requests that are repeated after transient errors.
    pub fn retrying_for(&self, retry_time: Duration) -> Self {
        Self { retry_time, ..self.clone() }
    }

    /// The objects of another cluster in the same bucket.
    pub fn of_cluster(&self, cluster: ClusterId) -> Self {
        Self { cluster, ..self.clone() }
    }

    pub fn bucket(&self) -> &dyn Bucket {
        &*self.bucket
    }

    /// The URL of the bucket, without the cluster's directory.
    pub fn url(&self) -> &str {
        self.bucket.url()
    }

    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub async fn put(&self, key: &str, parts: Vec<Bytes>, mode: PutMode) -> Result<(), BucketError> {
        let key = self.absolute(key);
        self.send(&|| self.bucket.put(&key, parts.clone(), mode)).await
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let key = self.absolute(key);
        let content = self.send(&|| self.bucket.get(&key, range.clone())).await?;
        self.downloaded_bytes.fetch_add(content.len() as u64, Ordering::Relaxed);
        Ok(content)
    }

    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.load(Ordering::Relaxed)
    }

    /// Whether the object exists and is not empty.
    pub async fn exists(&self, key: &str) -> Result<bool, BucketError> {
        match self.get(key, Some(0..1)).await {
            Err(error) if error.is_loss() => Ok(false),
            result => result.map(|_| true),
        }
    }

    pub async fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<String>, BucketError> {
        let (directory, after) = (self.absolute(directory), after.map(|key| self.absolute(key)));
        let keys = self.send(&|| self.bucket.list(&directory, after.as_deref())).await?;
        let prefix = self.absolute("");
        Ok(keys.iter().filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned).collect())
    }

    pub async fn list_chunks(&self, shard: ShardId) -> Result<BTreeSet<ChunkId>, BucketError> {
        let keys = self.list(&format!("chunks/{shard}"), None).await?;
        Ok(keys.iter().filter_map(|key| Some(parse_chunk_key(key)?.1)).collect())
    }

    pub async fn delete(&self, keys: &[String]) -> Result<(), BucketError> {
        if keys.is_empty() {
            return Ok(());
        }
        self.send(&|| self.bucket.delete(keys.iter().map(|key| self.absolute(key)).collect())).await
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
    pub async fn verify_chunk(
        &self,
        shard: ShardId,
        chunk: &Chunk,
        budget: &Budget,
    ) -> Result<(), BucketError> {
        let key = chunk_key(shard, chunk.id);
        if chunk.bytes <= RANGE_BYTES {
            let _permit = budget.reserve(chunk.bytes).await;
            return self.get_chunk(&key, chunk).await.map(drop);
        }
        let index = self.chunk_index(shard, chunk).await?;
        let (key, mut ranges) = (&key, Vec::new());
        for blocks in
            index.blocks().chunk_by(|a, b| a.bytes.start / RANGE_BYTES == b.bytes.start / RANGE_BYTES)
        {
            ranges.push(async move {
                let range = blocks[0].bytes.start..blocks[blocks.len() - 1].bytes.end;
                let _permit = budget.reserve(range.end - range.start).await;
                self.verify_blocks(key, blocks, self.get(key, Some(range)).await?).await
            });
        }
        futures::future::try_join_all(ranges).await.map(drop)
    }

    /// Copies a chunk of another shard or cluster, on the server if possible. Only an intact chunk is copied.
    pub async fn copy_chunk(
        &self,
        (source, from): (&Self, ShardId),
        to: ShardId,
        chunk: &Chunk,
        budget: &Budget,
    ) -> Result<(), BucketError> {
        let (from_key, to_key) = (chunk_key(from, chunk.id), chunk_key(to, chunk.id));
        source.verify_chunk(from, chunk, budget).await?;
        let (original, copy) = (source.absolute(&from_key), self.absolute(&to_key));
        if self.send(&|| self.bucket.copy(&*source.bucket, &original, &copy)).await? {
            return Ok(());
        }
        let _permit = budget.reserve(chunk.bytes).await;
        self.put(&to_key, vec![source.get_chunk(&from_key, chunk).await?], PutMode::Overwrite).await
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

    /// Returns the verified content of a chunk.
    async fn get_chunk(&self, key: &str, chunk: &Chunk) -> Result<Bytes, BucketError> {
        let content = self.get(key, Some(0..chunk.bytes)).await?;
        let index = Index::decode(chunk, &content).map_err(|why| self.corrupt(key, &why))?;
        self.verify_blocks(key, index.blocks(), content.clone()).await.map(|()| content)
    }

    /// `content` starts with the first block.
    async fn verify_blocks(
        &self,
        key: &str,
        blocks: &[Block],
        mut content: Bytes,
    ) -> Result<(), BucketError> {
        for block in blocks {
            let content = content.split_to((block.bytes.end - block.bytes.start) as usize);
            block.verify(&content).map_err(|why| self.corrupt(key, &why))?;
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn send<'a, T>(&self, request: &(impl Fn() -> Response<'a, T> + Sync)) -> Result<T, BucketError> {
        let (mut backoff, mut waited) = (BACKOFF_MIN, Duration::ZERO);
        loop {
            match request().await {
                Err(BucketError { cause: Cause::Unavailable(_), .. }) if waited < self.retry_time => {}
                result => return result,
            }
            tokio::time::sleep(backoff).await;
            (waited, backoff) = (waited + backoff, BACKOFF_MAX.min(2 * backoff));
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
