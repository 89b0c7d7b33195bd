//! Keeps each replica's chunk files in line with the list in its applied state.
//!
//! | module | task |
//! | --- | --- |
//! | `transfer` | copies one file from other nodes |
//! | `stage` | stores new chunks on a majority before their `Seal` is proposed |
//! | `worker` | verifies a replica's files, and copies those that are missing |
//! | `obsolete` | deletes files that can never be listed again |
//! | `survey` | finds the replicas that store all chunks |
//!
//! Files are served from the store alone, so a replica that has stopped or has left the membership is still a source. A
//! partition without chunks has no task and causes no requests.

mod obsolete;
pub(crate) mod stage;
pub(crate) mod survey;
pub(crate) mod transfer;
mod worker;

pub(crate) use survey::{complete_nodes, is_listed, listed, missing_on};
pub(crate) use transfer::pull;

use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::core::damage::Change;
use crate::core::pool::WhenFull;
use crate::forward::Handler;
use flotilla_raft::Shard;
use flotilla_store::{ChunkError, Chunks};
use flotilla_types::ShardId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{AbortHandle, JoinSet};
use worker::Worker;

/// Interval between checks without a notification. They find files that have vanished, and replicas that were deleted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Most missing chunks that a node copies at a time.
const COPIES_MAX: usize = 4;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<ChunkReplicator>] = &[
    Handler::of::<transfer::ReadChunk>(),
    Handler::of::<stage::PullChunks>(),
    Handler::of::<stage::DiscardChunks>(),
    Handler::of::<survey::GetMissingChunks>(),
];

pub(crate) struct ChunkReplicator {
    core: Arc<Core>,
    /// The last request of each shard's leader for new chunks.
    jobs: Mutex<BTreeMap<ShardId, stage::Job>>,
    copies: Semaphore,
    /// Held by a worker that checks or deletes files, so that thousands of replicas cannot fill the pool's queue.
    disk_turn: tokio::sync::Mutex<()>,
}

impl ControlComponent for ChunkReplicator {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl ChunkReplicator {
    pub fn new(core: Arc<Core>) -> Self {
        let disk_turn = tokio::sync::Mutex::new(());
        Self { core, jobs: Mutex::default(), copies: Semaphore::new(COPIES_MAX), disk_turn }
    }

    /// Runs a worker for each replica with chunks. Never returns.
    pub async fn run(self: Arc<Self>) {
        futures::future::join(self.run_workers(), self.run_sweeps()).await;
    }

    async fn run_workers(self: &Arc<Self>) {
        let mut tasks = JoinSet::new();
        let mut workers: BTreeMap<ShardId, (Arc<Notify>, AbortHandle)> = BTreeMap::new();
        loop {
            let changes = self.core.notices.chunks.take_changes().await;
            while tasks.try_join_next().is_some() {}
            for (id, change) in changes {
                let Some(shard) = self.core.shard(id) else {
                    if let Some((_, task)) = workers.remove(&id) {
                        task.abort();
                    }
                    self.jobs.lock().remove(&id);
                    self.core.notices.chunks.forget(id);
                    continue;
                };
                if change == Change::Files || workers.contains_key(&id) || has_sealed(&shard) {
                    let (wake, _) = workers.entry(id).or_insert_with(|| {
                        let wake = Arc::new(Notify::new());
                        (wake.clone(), tasks.spawn(Worker::new(self.clone(), id).run(wake)))
                    });
                    wake.notify_one();
                }
            }
        }
    }

    /// Finds replicas that have started with chunks, and thus without a notification.
    async fn run_sweeps(&self) {
        let Ok(serving) = self.core.serving() else { return };
        let notices = &self.core.notices.chunks;
        // A restart may have interrupted a partition's first pass, which leaves files without a list.
        let mut shards: Vec<ShardId> = serving.host.shards().iter().map(|shard| shard.id()).collect();
        let found = with_files(&self.core, move |files| {
            shards.retain(|shard| files.list(*shard).is_ok_and(|ids| !ids.is_empty()));
            Ok(shards)
        });
        for shard in found.await.unwrap_or_default() {
            notices.notify(shard, Change::Files);
        }
        loop {
            for shard in serving.host.shards() {
                if !shard.missing_chunks().is_empty() {
                    notices.notify(shard.id(), Change::State);
                }
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }
}

fn has_sealed(shard: &Shard) -> bool {
    shard.read(|state| state.partition().is_some_and(|partition| partition.chunks().local().next().is_some()))
}

/// Accesses chunk files on the pool. It waits if the queue is full, because an error would discard a partial copy.
async fn with_files<T: Send + 'static>(
    core: &Core,
    work: impl FnOnce(&Chunks) -> Result<T, ChunkError> + Send + 'static,
) -> Result<T, String> {
    let files = core.serving()?.store.chunks();
    let result = core.pool.run_or(WhenFull::Wait, move || work(&files)).await;
    result.map_err(|full| full.to_string())?.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
