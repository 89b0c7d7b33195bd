//! The error of a control request.

use crate::access::Denied;
use crate::forward::{self, PeerError, RequestError};
use flotilla_types::error::Describe;
use flotilla_types::topic::InvalidConfig;
use flotilla_types::{Failure, LeaderHint, Reason, ShardId};
use std::time::Duration;

/// The metadata key that names the operation that blocks a request on the leader.
pub(crate) const BLOCKED_BY: &str = "blocked_by";

/// The error of a control request.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller is not authenticated or not authorized.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// An error that any request can fail with.
    #[error(transparent)]
    Request(#[from] forward::Error),
    /// A topic setting is invalid.
    #[error(transparent)]
    Config(#[from] InvalidConfig),
    /// The resource does not exist.
    #[error("{what} {name} does not exist")]
    NotFound {
        /// `topic`, `partition`, `node`, `token`.
        what: &'static str,
        name: String,
    },
    /// A topic with this name exists.
    #[error("topic {0} already exists")]
    Exists(String),
    /// The topic was deleted and created again.
    #[error("topic {name} has id {found}, not {asked}")]
    OtherTopic {
        /// The topic's name.
        name: String,
        /// The id it has now.
        found: String,
        /// The id in the request.
        asked: String,
    },
    /// The replication factor exceeds the number of nodes.
    #[error("replication factor {wanted} exceeds the number of active nodes, {nodes}")]
    NotEnoughNodes {
        /// The replication factor.
        wanted: u32,
        /// Nodes that are not draining.
        nodes: u32,
    },
    /// Too few nodes are online for a majority of the replicas.
    #[error("replication factor {wanted} requires {} active nodes to be online, but only {online} can be reached", wanted / 2 + 1)]
    NotEnoughOnline {
        /// The replication factor.
        wanted: u32,
        /// Active nodes that are online.
        online: u32,
    },
    /// The node must be approved before it joins.
    #[error("{0}")]
    NotApproved(String),
    /// The disk of this node is full.
    #[error("disk is nearly full on node {0}")]
    DiskFull(u32),
    /// The partition has no reachable leader.
    #[error("partition has no reachable leader: {0}")]
    NoLeader(String),
    /// A trim waited too long for a replay of dead letters.
    #[error(
        "dead letters are being replayed into the partition; retry when the replay has finished \
         and no open transaction settles a replayed record"
    )]
    Replaying,
    /// The controller has no reachable leader. Nothing was applied.
    #[error("controller cannot be reached: {0}")]
    ControllerAway(String),
    /// A node or a coordinator is unavailable. Nothing was applied.
    #[error("{0}")]
    Unavailable(String),
    /// The controller has another leader. Nothing was applied.
    #[error("controller is led by another node")]
    NotController(Option<LeaderHint>),
    /// The offset is not in the partition.
    #[error("offset {asked} is beyond the end offset {end}")]
    OffsetOutOfRange {
        /// The requested offset.
        asked: u64,
        /// The high watermark.
        end: u64,
    },
    /// The replica cannot lead.
    #[error("cannot transfer leadership to node {node}: {why}")]
    NotTransferable {
        /// The requested node.
        node: u32,
        /// The reason.
        why: String,
    },
    /// The replica is too far behind to lead. Nothing was applied.
    #[error("node {node} is {entries} entries behind, too far to become the partition's leader now")]
    Lagging {
        /// The requested node.
        node: u32,
        /// Entries that it lacks.
        entries: u64,
    },
    /// The controller's state machine refused the command.
    #[error("{0}")]
    Rules(Box<flotilla_machine::controller::Refusal>),
    /// The request is not possible in the current state.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// An invalid value. `field` is its name in the API.
    pub fn invalid(field: &'static str, value: impl std::fmt::Debug, expected: impl Into<String>) -> Self {
        forward::Error::Invalid { field, value: format!("{value:?}"), expected: expected.into() }.into()
    }

    /// The error for a shard of any kind that cannot serve a request now.
    pub(crate) fn shard_unavailable(shard: ShardId, why: impl Into<String>) -> Self {
        let why = why.into();
        if shard == ShardId::CONTROLLER {
            Self::ControllerAway(why)
        } else if shard < ShardId::FIRST_PARTITION {
            Self::Unavailable(format!("coordinator {shard} is unavailable: {why}"))
        } else {
            Self::NoLeader(why)
        }
    }
}

impl RequestError for Error {
    const REDIRECTS: [Reason; 2] = [Reason::NotLeader, Reason::LeaderNotAvailable];

    fn from_peer(error: PeerError) -> Self {
        match error {
            PeerError::Unreachable(why) => Self::Unavailable(why),
            PeerError::Failed(error) => error.into(),
        }
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Denied(denied) => denied.describe(),
            // Without the retry hint that the coordinators give.
            Self::Request(forward::Error::Quarantined(_)) => Failure::new(Reason::StorageFailure, message),
            Self::Request(error) => error.describe(),
            Self::Config(error) => Failure::new(Reason::InvalidArgument, message)
                .with("field", format!("config.{}", error.field)),
            Self::NotFound { what, .. } => Failure::new(Reason::NotFound, message).with("resource", what),
            Self::OtherTopic { found, .. } => {
                Failure::new(Reason::NotFound, message).with("resource", "topic").with("topic_id", found)
            }
            Self::Exists(_) => Failure::new(Reason::AlreadyExists, message).with("resource", "topic"),
            Self::NotApproved(_) => Failure::new(Reason::PermissionDenied, message),
            Self::NotEnoughNodes { .. } | Self::NotEnoughOnline { .. } => {
                Failure::new(Reason::NotEnoughReplicas, message).retry_after(Duration::from_secs(1))
            }
            Self::DiskFull(_) => Failure::new(Reason::DiskFull, message).retry_after(Duration::from_secs(5)),
            Self::NoLeader(_) | Self::ControllerAway(_) | Self::Unavailable(_) => {
                Failure::new(Reason::LeaderNotAvailable, message).retry_after(Duration::from_millis(200))
            }
            Self::Replaying => Failure::new(Reason::LeaderNotAvailable, message)
                .retry_after(Duration::from_millis(200))
                .with(BLOCKED_BY, "dead_letter_replay"),
            Self::Lagging { entries, .. } => Failure::new(Reason::LeaderNotAvailable, message)
                .retry_after(Duration::from_secs(1))
                .with("lag_entries", entries),
            Self::NotController(hint) => Failure::new(Reason::NotLeader, message).leader(hint.clone()),
            Self::OffsetOutOfRange { end, .. } => {
                Failure::new(Reason::OffsetOutOfRange, message).with("high_watermark", end)
            }
            Self::NotTransferable { .. } | Self::Refused(_) => Failure::new(Reason::InvalidArgument, message),
            Self::Rules(refusal) => refusal.describe(),
        }
    }
}
