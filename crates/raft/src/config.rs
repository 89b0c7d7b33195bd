//! Settings of consensus: few, in units people use, the rest derived from them.

use crate::error::Error;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The largest [`Config::message_max_bytes`]. Nodes take packets of at most 128 MiB, and lose the connection
/// over larger ones. One entry of the largest size may be added to a message.
const MESSAGE_MOST_BYTES: usize = 32 << 20;

/// Settings of every shard of a node. All nodes of a cluster should have the same timeouts.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// How often a leader checks whether its followers need a heartbeat or the commit index, in milliseconds. Default 300.
    pub heartbeat_ms: u64,
    /// Shortest time a follower waits beyond the leader's lease before it campaigns. Default 1000.
    pub election_min_ms: u64,
    /// Longest such time; also the leader's lease. Default 1500: shards of a silent node have new leaders
    /// soon after one lease and one heartbeat.
    pub election_max_ms: u64,
    /// A shard without writes is quiesced after this long. Default 5000: longer than pauses between bursts,
    /// short against the life of an idle partition. 0 = never.
    pub rest_after_ms: u64,
    /// How often each pair of nodes exchanges a liveness frame. Default 300, as heartbeats.
    pub liveness_ms: u64,
    /// A peer that was silent for this long does not work. Data connections and request threads get four times as long.
    /// Default 1200.
    pub liveness_timeout_ms: u64,
    /// Most bytes of entries in one message or one read. Default 1 MiB: larger messages would delay other
    /// shards on the same connection. At most 32 MiB.
    pub message_max_bytes: usize,
    /// Most append messages in flight to one replica of one shard. Default 32.
    pub pipeline_max_messages: usize,
    /// Most bytes of entries in flight to one replica of one shard. Default 8 MiB.
    pub pipeline_max_bytes: usize,
    /// How fast the replicas of partitions that this node leads catch up, all together, while records are
    /// written. Also the default of the rate at which a node receives new replicas. Default 64 MiB. 0 = no limit.
    pub catch_up_bytes_per_second: u64,
    /// Recent entries kept in memory per shard, in bytes. Default 4 MiB, or eight batches where those are larger.
    pub cache_shard_bytes: usize,
    /// The same for the whole node. Default 128 MiB. Entries that are not synced yet are kept beyond it.
    /// Applied entries are kept by leaders only, and take at most half of it.
    pub cache_node_bytes: usize,
    /// Most commands of one shard that wait for its consensus core. Default 4096.
    pub proposals_max: usize,
    /// Longest wait for the answer to a vote request or a leadership transfer. Default 1000.
    pub call_timeout_ms: u64,
    /// Longest time for sending and installing one snapshot. Default 60000: a shard's state is megabytes at
    /// most.
    pub snapshot_timeout_ms: u64,
    /// Longest time for transferring leadership at shutdown. Default 5000.
    pub handover_timeout_ms: u64,
    /// Small batches are gathered for this long even on an idle node. Not a setting: simulations raise it, so that a few
    /// producers share entries.
    #[serde(skip)]
    pub gathering_min: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            heartbeat_ms: 300,

            election_min_ms: 1000,
            election_max_ms: 1500,
            rest_after_ms: 5000,
            liveness_ms: 300,
            liveness_timeout_ms: 1200,
            message_max_bytes: 1 << 20,
            pipeline_max_messages: 32,
            pipeline_max_bytes: 8 << 20,
            catch_up_bytes_per_second: 64 << 20,
            cache_shard_bytes: 4 << 20,
            cache_node_bytes: 128 << 20,
            proposals_max: 4096,
            call_timeout_ms: 1000,
            snapshot_timeout_ms: 60_000,
            handover_timeout_ms: 5000,
            gathering_min: Duration::ZERO,
        }
    }
}

impl Config {
    /// Refuses settings that cannot work, with the reason.
    pub fn check(&self) -> Result<(), Error> {
        let bad = |why: String| Err(Error::Config { why });
        if self.heartbeat_ms == 0 || self.liveness_ms == 0 {
            return bad("heartbeat_ms and liveness_ms must be at least 1".into());
        }
        if self.election_min_ms < 3 * self.heartbeat_ms {
            return bad(format!(
                "election_min_ms {} must be at least 3 x heartbeat_ms {}",
                self.election_min_ms, self.heartbeat_ms
            ));
        }
        if self.election_max_ms <= self.election_min_ms {
            return bad(format!(
                "election_max_ms {} must be above election_min_ms {}",
                self.election_max_ms, self.election_min_ms
            ));
        }
        if self.liveness_timeout_ms < 2 * self.liveness_ms {
            return bad(format!(
                "liveness_timeout_ms {} must be at least 2 x liveness_ms {}",
                self.liveness_timeout_ms, self.liveness_ms
            ));
        }
        let counts = [
            ("message_max_bytes", self.message_max_bytes),
            ("pipeline_max_messages", self.pipeline_max_messages),
            ("pipeline_max_bytes", self.pipeline_max_bytes),
            ("proposals_max", self.proposals_max),
        ];
        if let Some((key, _)) = counts.into_iter().find(|(_, value)| *value == 0) {
            return bad(format!("{key} must be at least 1"));
        }
        if self.message_max_bytes > MESSAGE_MOST_BYTES {
            return bad(format!(
                "message_max_bytes {} must be at most {MESSAGE_MOST_BYTES}",
                self.message_max_bytes
            ));
        }
        Ok(())
    }

    /// The consensus library's settings, the same for every shard.
    pub(crate) fn openraft(&self) -> Result<openraft::Config, Error> {
        self.check()?;
        openraft::Config {
            cluster_name: "flotilla".into(),
            heartbeat_interval: self.heartbeat_ms,
            // A replicated entry counts as a heartbeat. This limit is below the heartbeat interval, or each
            // heartbeat would suppress the next one.
            heartbeat_min_interval: Some(self.heartbeat_ms * 9 / 10),
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            enable_pre_vote: Some(true),
            // The host's ticker sends the heartbeats.
            enable_tick: false,
            // A restarted leader has usually been replaced, so it waits for its election timer.
            enable_leader_restore: Some(false),
            max_payload_entries: 256,
            max_append_entries: Some(4096),
            api_channel_size: Some(self.proposals_max as u64),
            // The notification channel keeps the library's size, 65,536. A core that waits for the disk reads
            // no notifications while ticks go on; if the channel were full, the core would wait for itself.
            // The store ends the process long before that.
            // A snapshot is a checkpoint that retention chose; the log is purged up to it at once.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: 0,
            purge_batch_size: 1,
            install_snapshot_timeout: self.snapshot_timeout_ms,
            replication_lag_threshold: u64::MAX,
            ..Default::default()
        }
        .validate()
        .map_err(|error| Error::Config { why: error.to_string() })
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    pub(crate) fn election_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    pub(crate) fn election_min(&self) -> Duration {
        Duration::from_millis(self.election_min_ms)
    }

    /// How long an acknowledgement proves leadership. The margin covers clocks that run at different rates.
    pub(crate) fn read_lease(&self) -> Duration {
        self.election_min() * 9 / 10
    }

    pub(crate) fn quiesce_after(&self) -> Option<Duration> {
        (self.rest_after_ms > 0).then(|| Duration::from_millis(self.rest_after_ms))
    }

    pub(crate) fn liveness(&self) -> Duration {
        Duration::from_millis(self.liveness_ms)
    }

    pub(crate) fn liveness_timeout(&self) -> Duration {
        Duration::from_millis(self.liveness_timeout_ms)
    }

    /// Longer than the liveness timeout, because a single large frame or request can take a while.
    pub(crate) fn stall_timeout(&self) -> Duration {
        4 * self.liveness_timeout()
    }

    pub(crate) fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.call_timeout_ms)
    }

    pub(crate) fn snapshot_timeout(&self) -> Duration {
        Duration::from_millis(self.snapshot_timeout_ms)
    }

    pub(crate) fn handover_timeout(&self) -> Duration {
        Duration::from_millis(self.handover_timeout_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_no_node_takes_are_refused_at_the_start() {
        let check = |message_max_bytes| Config { message_max_bytes, ..Config::default() }.check();
        assert_eq!(check(32 << 20), Ok(()));
        let refused = check(100 << 20).unwrap_err().to_string();
        assert!(refused.contains("message_max_bytes 104857600 must be at most 33554432"), "{refused}");
    }
}
