//! Proof of leadership for responses that are served from memory, without a log entry.

use super::Core;
use flotilla_raft::Shard;
use flotilla_types::ShardId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a leader may take to apply an entry that a follower has applied.
const APPLY_WAIT: Duration = Duration::from_secs(1);

impl Core {
    /// The shards among `ids` whose leadership this node has confirmed, concurrently. Their applied state includes
    /// everything that was acknowledged, or read from a follower, before the call.
    pub(crate) async fn confirmed_shards(&self, ids: Vec<ShardId>) -> BTreeMap<ShardId, Arc<Shard>> {
        let mut pending = Vec::with_capacity(ids.len());
        for id in ids {
            pending.push(self.confirmed_shard(id));
        }
        join_all(pending).await.into_iter().flatten().map(|shard| (shard.id(), shard)).collect()
    }

    /// The same for one shard.
    pub(crate) async fn confirmed_shard(&self, id: ShardId) -> Option<Arc<Shard>> {
        let shard = self.led(id)?;
        shard.confirm_leadership().await.ok()?;
        if let Some(exposed) = shard.exposed_index().filter(|index| !shard.has_applied(*index)) {
            tokio::time::timeout(APPLY_WAIT, shard.await_applied(exposed)).await.ok()?;
        }
        Some(shard)
    }
}
