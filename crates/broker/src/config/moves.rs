//! The `[broker.balancer]` and `[broker.moves]` tables.

use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.balancer]` table. The values of the controller's leader apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BalancerConfig {
    /// Whether the balancer runs, until an operator switches it on or off for the cluster. Default true.
    pub enabled: bool,
    /// The replicas of a node that has been unreachable for this long are replaced. Default 15m: longer than a reboot.
    #[serde(with = "flotilla_types::duration")]
    pub node_down_after: Duration,
    /// Replicas move away from a disk that is fuller than this. Default 80: produce stops at 90.
    pub disk_percent: u8,
    /// How often disk usage and partition sizes are checked. Default 1m.
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
    /// No move starts while this many shards move, except away from a node that is down. Default 64, which leaves most
    /// of `moves.shards_max` to drains.
    pub moves_max: u32,
    /// No move starts for this long after one of the balancer's moves was cancelled, except away from a node that is
    /// down. Default 10m.
    #[serde(with = "flotilla_types::duration")]
    pub pause_after_cancel: Duration,
}

/// The `[broker.moves]` table: limits for all moves, and for healing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MovesConfig {
    /// No further shard starts to move for a drain or a node that is down while this many do. Default 256.
    pub shards_max: u32,
    /// Membership changes that this node has in flight as a leader. Default 16: each one syncs on all replicas, and
    /// produce requests wait behind those syncs.
    pub steps_max: u32,
    /// A replica of at least this size is large. Default 16MiB.
    pub large_replica_bytes: ByteSize,
    /// Large replicas that this node receives at once. Default 4.
    pub large_copies_max: u32,
}

impl Default for BalancerConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            node_down_after: Duration::from_secs(15 * 60),
            disk_percent: 80,
            interval: Duration::from_secs(60),
            moves_max: 64,
            pause_after_cancel: Duration::from_secs(10 * 60),
        }
    }
}

impl Default for MovesConfig {
    fn default() -> Self {
        Self { shards_max: 256, steps_max: 16, large_replica_bytes: ByteSize(16 << 20), large_copies_max: 4 }
    }
}
