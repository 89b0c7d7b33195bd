//! The `[broker.balancer]` and `[broker.moves]` tables.

use flotilla_macros::Settings;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.balancer]` table. The values of the controller's leader apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct BalancerConfig {
    /// Whether the balancer runs, until `flotilla cluster balance on` or `off` is used. Set the same value on all
    /// nodes.
    #[setting(default = true)]
    pub enabled: bool,
    /// The replicas of a node that has been unreachable for this long are replaced on other nodes. Should be longer
    /// than a reboot.
    #[setting(default = "15m")]
    #[serde(with = "flotilla_types::duration")]
    pub node_down_after: Duration,
    /// Replicas move away from a disk that is fuller than this, and onto a disk only up to 5 points below it. Producing
    /// stops at 90 by default.
    #[setting(default = 80)]
    pub disk_percent: u8,
    /// How often disk usage and partition sizes are checked. Changes of nodes and topics are handled immediately.
    #[setting(default = "1m", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
    /// The balancer starts no move while this many shards are moving, except to replace a node that is down.
    #[setting(default = 64, advanced)]
    pub moves_max: u32,
    /// How long the balancer starts no move after one of its moves was cancelled, except to replace a node that is
    /// down.
    #[setting(default = "10m", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub pause_after_cancel: Duration,
}

/// The `[broker.moves]` table: limits for all moves, and for healing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct MovesConfig {
    /// No further shard starts to move for a drain or a node that is down while this many are moving.
    #[setting(default = 256)]
    pub shards_max: u32,
    /// Maximum membership changes that this node has in flight as a leader. Higher values move and heal many small
    /// partitions faster, at the cost of produce latency.
    #[setting(default = 16, advanced)]
    pub steps_max: u32,
    /// A replica of at least this size is large.
    #[setting(default = "16MiB", advanced)]
    pub large_replica_bytes: ByteSize,
    /// Maximum large replicas that this node receives at once.
    #[setting(default = 4, advanced)]
    pub large_copies_max: u32,
}
