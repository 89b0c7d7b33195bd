//! Enums that clients and nodes share. Those with `Unknown` have it for the values of a newer node.

use crate::{TimestampMs, position};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// How a group shares partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// Each partition is assigned to one member, and progress is tracked by committed offsets.
    Consumer,
    /// Workers share partitions and lease individual records.
    Queue,
}

impl GroupType {
    /// Returns the API name, such as `QUEUE`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consumer => "CONSUMER",
            Self::Queue => "QUEUE",
        }
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HealthStatus {
    /// No problems were found.
    Healthy,
    /// The cluster is available, but with reduced redundancy.
    Degraded,
    /// Some data cannot be written or read, or the status is missing or unknown.
    Unhealthy,
}

impl HealthStatus {
    /// Returns the API name, such as `HEALTHY`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Healthy => "HEALTHY",
            Self::Degraded => "DEGRADED",
            Self::Unhealthy => "UNHEALTHY",
        }
    }
}

/// The destination of a replayed dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplayTo {
    /// Redeliver it only to the group that dead-lettered it.
    #[default]
    Group,
    /// Append it to the source topic, where every group receives it as a new record.
    Topic,
}

/// The first record that a new queue receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueStart {
    /// The oldest stored record. The default.
    #[default]
    Oldest,
    /// The first record that is stored after the queue's creation.
    End,
    /// The first record that was stored at or after this time.
    At(TimestampMs),
}

impl QueueStart {
    /// Parses `oldest`, `end` or a time. A relative time, such as `-1h`, counts from `now`.
    pub fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "end" => Ok(Self::End),
            _ if text.starts_with(char::is_alphabetic) => {
                Err("expected end, oldest, or a time such as 2026-11-01T10:00Z or -1h".to_owned())
            }
            _ => position::time(text, now).map(Self::At),
        }
    }
}

/// How far a reader sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the last stable offset, without aborted records. The default.
    #[default]
    ReadCommitted,
    /// Up to the high watermark.
    ReadUncommitted,
}

/// Why a shard moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MoveReason {
    /// A newer server reported a reason that this library does not know.
    Unknown,
    /// An operator chose the nodes.
    Manual,
    /// A node is draining or being removed.
    Drain,
    /// The number of replicas changes.
    ReplicationFactor,
    /// An earlier move is reverted.
    Cancel,
    /// A node has been unreachable for too long.
    NodeDown,
    /// The replicas can be spread over more racks.
    Racks,
    /// A node's disk is too full.
    DiskUsage,
    /// The nodes have uneven numbers of replicas, bytes or preferred leaders.
    Balance,
    /// A lost or damaged replica is rebuilt on its node.
    Healing,
}

impl MoveReason {
    /// Returns the name that the CLI prints, such as `node_down`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Manual => "manual",
            Self::Drain => "drain",
            Self::ReplicationFactor => "replication_factor",
            Self::Cancel => "cancel",
            Self::NodeDown => "node_down",
            Self::Racks => "racks",
            Self::DiskUsage => "disk_usage",
            Self::Balance => "balance",
            Self::Healing => "healing",
        }
    }
}

/// The membership state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeState {
    /// A newer server reported a state that this library does not know.
    Unknown,
    /// The node may join.
    Approved,
    /// The node may receive replicas.
    Active,
    /// The node is rebuilding replicas.
    Healing,
    /// The node's replicas are moving to other nodes.
    Draining,
    /// The node is a member without replicas.
    Drained,
    /// The node is draining and will then be removed.
    Removing,
    /// The node is no longer a member.
    Removed,
}

impl NodeState {
    /// Returns the name that the CLI prints, such as `draining`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Approved => "approved",
            Self::Active => "active",
            Self::Healing => "healing",
            Self::Draining => "draining",
            Self::Drained => "drained",
            Self::Removing => "removing",
            Self::Removed => "removed",
        }
    }
}

/// The Raft role of a node's controller replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ControllerRole {
    /// Leads the controller.
    Leader,
    /// Replicates the log and votes.
    Voter,
    /// Replicates the log but does not vote.
    Learner,
}

impl ControllerRole {
    /// Returns the name that the CLI prints, such as `voter`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
        }
    }
}

/// The progress of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradeState {
    /// No connected node supports a higher level.
    Finalized,
    /// Some nodes support a higher level; others are older or offline.
    Waiting,
    /// All nodes support a higher level, which takes effect after a delay.
    Scheduled,
    /// The level increases only on request.
    Held,
    /// A state that this library does not know.
    Unknown,
}

impl UpgradeState {
    /// The name in the API, without its prefix: `FINALIZED`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Finalized => "FINALIZED",
            Self::Waiting => "WAITING",
            Self::Scheduled => "SCHEDULED",
            Self::Held => "HELD",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// What a new version must guarantee.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compatibility {
    /// Every change is allowed.
    None,
    /// The new version can read values of the latest one.
    #[default]
    Backward,
    /// The new version can read values of all earlier ones.
    BackwardTransitive,
    /// The latest version can read values of the new one.
    Forward,
    /// All earlier versions can read values of the new one.
    ForwardTransitive,
    /// Both `Backward` and `Forward`.
    Full,
    /// Both `BackwardTransitive` and `ForwardTransitive`.
    FullTransitive,
}

impl Compatibility {
    /// Every level.
    pub const ALL: &[Self] = &[
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    /// Returns the name, such as `full-transitive`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Backward => "backward",
            Self::BackwardTransitive => "backward-transitive",
            Self::Forward => "forward",
            Self::ForwardTransitive => "forward-transitive",
            Self::Full => "full",
            Self::FullTransitive => "full-transitive",
        }
    }

    /// Whether the level covers all earlier versions instead of only the latest.
    pub const fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// Whether the new version must be able to read earlier values.
    pub const fn is_backward(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Whether earlier versions must be able to read new values.
    pub const fn is_forward(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }
}

impl FromStr for Compatibility {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.to_ascii_lowercase().replace('_', "-");
        Self::ALL.iter().copied().find(|level| level.name() == name).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|level| level.name()).collect();
            let shown: String = text.chars().take(40).collect();
            format!("{shown:?} is not a compatibility level; expected one of {}", names.join(", "))
        })
    }
}
