//! The Kafka config `min.insync.replicas`, where it requires more replicas than Raft's majority.
//!
//! Raft's commit rule is unchanged. Only the acknowledgement is delayed, so consumers may read a record before its producer
//! receives a response.

use super::Error;
use crate::core::followers::is_in_sync;
use crate::routes::Routes;
use flotilla_raft::Shard;
use std::sync::Arc;
use std::time::Duration;

/// Replication has no notification beyond the majority.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The replicas that must have a batch before it is acknowledged.
#[derive(Debug)]
pub(super) struct Required {
    shard: Arc<Shard>,
    count: usize,
    timeout: Duration,
}

impl Required {
    /// `None` if a majority is enough. Fails if too few replicas are in sync. As in Kafka, the number of replicas caps
    /// `configured`.
    pub fn new(
        routes: &Routes,
        shard: &Arc<Shard>,
        configured: usize,
        voters: usize,
        timeout: Duration,
    ) -> Result<Option<Self>, Error> {
        let count = configured.min(voters);
        if count <= voters / 2 + 1 {
            return Ok(None);
        }
        let mut replicas = shard.replicas();
        // The proposal reports a loss of leadership.
        let leads = !replicas.is_empty();
        replicas.retain(|replica| {
            let is_online = replica.node == shard.replica_id().node
                || routes.nodes.get(&replica.node).is_some_and(|node| node.online);
            replica.voter && is_online && is_in_sync(Duration::ZERO, replica.lag)
        });
        if leads && replicas.len() < count {
            return Err(Error::NotInSync { in_sync: replicas.len(), required: count });
        }
        Ok(Some(Self { shard: Arc::clone(shard), count, timeout }))
    }

    /// Waits until enough replicas have all entries that the leader has now. `elapsed` is the time since the proposal.
    pub async fn replicated(self, elapsed: Duration) -> Result<(), Error> {
        tokio::time::timeout(self.timeout.saturating_sub(elapsed), self.poll())
            .await
            .map_err(|_| Error::TimedOut(self.timeout))?
    }

    async fn poll(&self) -> Result<(), Error> {
        let target = self.shard.replicas().iter().map(|replica| replica.matched).max().flatten();
        loop {
            let replicas = self.shard.replicas();
            if replicas.is_empty() || target.is_none() {
                return Err(Error::outcome_unknown(
                    "the leader changed before min.insync.replicas was reached".to_owned(),
                ));
            }
            if replicas.iter().filter(|replica| replica.voter && replica.matched >= target).count()
                >= self.count
            {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
