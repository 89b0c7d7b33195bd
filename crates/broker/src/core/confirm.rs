//! Proof of leadership for responses that are served from memory, without a log entry.

use super::Core;
use flotilla_raft::Shard;
use flotilla_types::ShardId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Core {
    /// The shards among `ids` whose leadership this node has confirmed, concurrently. Their applied state includes
    /// everything that was acknowledged before the call.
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
        shard.confirm_leadership().await.ok().map(|()| shard)
    }
}
