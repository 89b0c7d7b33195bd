//! Settings of consensus: few, in units people use, the rest derived from them.

use crate::error::Error;
use flotilla_macros::Settings;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The largest [`Config::message_max_bytes`]. Nodes take packets of at most 128 MiB, and lose the connection
/// over larger ones. One entry of the largest size may be added to a message.
const MESSAGE_MOST_BYTES: usize = 32 << 20;
/// Timeout of a vote or leadership transfer request.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for sending and installing one snapshot. A snapshot holds only a shard's small state, megabytes at most.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Settings of every shard of a node. All nodes of a cluster should have the same timeouts.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Interval at which the leader of an active shard checks whether a follower needs a heartbeat or the commit index.
    #[setting(default = 300, advanced)]
    pub heartbeat_ms: u64,
    /// Minimum election timeout: how long a follower waits after the leader's lease has expired before it starts an
    /// election. A leader serves reads without a round trip for 90 % of this time after a majority's acknowledgement,
    /// so use the same value on all nodes.
    #[setting(default = 1000)]
    pub election_min_ms: u64,
    /// Maximum election timeout, and the duration of the leader's lease. With the default, the shards of an
    /// unresponsive node have new leaders within 2 s: this time plus heartbeat_ms.
    #[setting(default = 1500)]
    pub election_max_ms: u64,
    /// A shard without writes quiesces after this long: it releases its cache and has no timed work until the next
    /// write. Should be longer than the gaps between bursts. 0 disables quiescence.
    #[setting(default = 5000)]
    pub rest_after_ms: u64,
    /// Interval between liveness frames to each node. They renew read leases if this is at most a third of
    /// election_max_ms.
    #[setting(default = 300, advanced)]
    pub liveness_ms: u64,
    /// A peer that sends nothing for this long does not work. Its leaders are replaced once election_max_ms has also
    /// passed. Data connections and request threads count as stalled after four times as long.
    #[setting(default = 1200)]
    pub liveness_timeout_ms: u64,
    /// Maximum bytes of entries in one message or one read. More would only delay other traffic on the same connection.
    #[setting(default = 1048576, advanced)]
    pub message_max_bytes: usize,
    /// Maximum number of append messages in flight to one replica of one shard.
    #[setting(default = 32, advanced)]
    pub pipeline_max_messages: usize,
    /// Maximum bytes of entries in flight to one replica of one shard.
    #[setting(default = 8388608, advanced)]
    pub pipeline_max_bytes: usize,
    /// Total rate limit for replicas that are catching up on partitions led by this node, in addition to new records.
    /// Applies only while records are being written, and not to a replica that is needed for a majority. 0 means no
    /// limit. Also the rate at which each node receives new replicas, until `flotilla cluster balance --rate` is used.
    /// This default is raised so that a full disk is copied in six hours.
    #[setting(default = 67108864)]
    pub catch_up_bytes_per_second: u64,
    /// Size of the cache of recent entries per shard, in bytes. It holds eight batches if those are larger.
    #[setting(default = 4194304, advanced)]
    pub cache_shard_bytes: usize,
    /// Size of that cache for the whole node, not counting entries that are not synced yet. Only leaders cache applied
    /// entries, which use at most half of it.
    #[setting(default = 134217728)]
    pub cache_node_bytes: usize,
    /// Maximum number of commands queued for the Raft task of one shard.
    #[setting(default = 4096, advanced)]
    pub proposals_max: usize,
    /// Timeout for transferring leadership at shutdown.
    #[setting(default = 5000)]
    pub handover_timeout_ms: u64,
    /// Small batches are gathered for this long even on an idle node. Not a setting: simulations raise it, so that a few
    /// producers share entries.
    #[serde(skip)]
    pub gathering_min: Duration,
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
            install_snapshot_timeout: SNAPSHOT_TIMEOUT.as_millis() as u64,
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
