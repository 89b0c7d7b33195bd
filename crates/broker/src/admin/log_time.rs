//! Finds shards whose log time is ahead of the cluster time, and resets it on request.
//!
//! A reset is never automatic: if the clocks were behind instead, it would age every record.

use super::{Admin, Error};
use crate::context::Context;
use crate::forward::{Wire, declare_request};
use flotilla_machine::Command;
use flotilla_types::{NodeId, ShardId, TimestampMs};
use futures::future::join_all;
use std::time::Duration;

/// Resets that a node proposes concurrently.
const CONCURRENCY: usize = 64;

/// The result of a reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogTimeReset {
    /// The cluster time, to which the logs were reset.
    pub cluster_time: TimestampMs,
    /// The name of each log that was ahead, and by how much.
    pub logs: Vec<(String, Duration)>,
    /// The nodes that are offline. The logs that they lead were not checked.
    pub missing_nodes: Vec<NodeId>,
}

declare_request! {
    /// Resets the log time of the shards that a node leads.
    struct ResetLogTime { validate_only: bool }
    wire: Wire::new("ResetLogTime", "LogsAhead"),
    handle: |request, admin: &Admin| -> Vec<(ShardId, i64)> {
        admin.reset_log_time_here(request.validate_only).await
    }
}

impl Admin {
    pub async fn reset_log_time(
        &self,
        _context: &Context,
        validate_only: bool,
    ) -> Result<LogTimeReset, Error> {
        self.counted(self.reset_all(validate_only).await)
    }

    async fn reset_all(&self, validate_only: bool) -> Result<LogTimeReset, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let (online, missing_nodes): (Vec<NodeId>, _) =
            routes.nodes.keys().partition(|node| self.is_online(**node));
        let requests: Vec<_> =
            online.into_iter().map(|node| (node, ResetLogTime { validate_only })).collect();
        let mut logs = self.gather(self, self.config.forward_timeout, requests).await.complete()?.concat();
        logs.sort_unstable();
        let named =
            |(shard, ms): (ShardId, i64)| (routes.log_name(shard), Duration::from_millis(ms.unsigned_abs()));
        Ok(LogTimeReset {
            cluster_time: self.clock.wall(),
            logs: logs.into_iter().map(named).collect(),
            missing_nodes,
        })
    }

    /// Resets the shards that this node leads.
    async fn reset_log_time_here(&self, validate_only: bool) -> Result<Vec<(ShardId, i64)>, Error> {
        if self.cluster_clock.verified().is_none() {
            return Err(Error::Refused(format!(
                "node {} has no verified time, because no majority of the clocks agrees: synchronize them first",
                self.info.id
            )));
        }
        let ahead = self.logs_ahead();
        for chunk in ahead.chunks(CONCURRENCY).filter(|_| !validate_only) {
            let mut resets = Vec::with_capacity(chunk.len());
            for (shard, ms) in chunk {
                resets.push(self.reset_shard(*shard, *ms));
            }
            join_all(resets).await.into_iter().collect::<Result<(), Error>>()?;
        }
        Ok(ahead)
    }

    async fn reset_shard(&self, id: ShardId, ahead_ms: i64) -> Result<(), Error> {
        let shard = self.led(id).ok_or_else(|| Error::shard_unavailable(id, "leadership moved"))?;
        self.outcome(&shard, Command::ResetTime { now: self.clock.wall() }).await?;
        tracing::info!(shard = %id, ahead_ms, "log time reset");
        Ok(())
    }
}
