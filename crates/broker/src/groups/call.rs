//! What is asked of the leader of a group's coordinator, by whichever node was asked first.

use super::heartbeat::Disconnected;
use super::{
    CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, Finding, Group, Heartbeat, HeartbeatAnswer,
    PartitionFailure, Seek, Seeked, UpdateGroup,
};
use flotilla_types::{GroupId, ProducerEpoch, ProducerId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What is asked of the leader of a group's coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Heartbeat(Heartbeat),
    Commit(CommitOffsets),
    Fetch(FetchOffsets),
    /// The groups of one coordinator after a name, by name.
    List {
        coordinator: u32,
        after: Option<GroupId>,
        limit: u32,
        filter: String,
    },
    Get {
        group: GroupId,
    },
    Update(UpdateGroup),
    Delete {
        group: GroupId,
        force: bool,
    },
    DeleteOffsets(DeleteOffsets),
    Seek(Seek),
    Explain {
        group: GroupId,
    },
    /// A client did not wait for the answer to its member's heartbeat.
    Disconnected(Disconnected),
    /// What a transaction stored here counts, or does not.
    EndTransaction {
        group: GroupId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        commit: bool,
    },
}

/// What it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Heartbeat(HeartbeatAnswer),
    Committed(Vec<PartitionFailure>),
    Fetched(FetchedOffsets),
    /// Groups that pass the filter, and whether there are more.
    Listed {
        groups: Vec<Group>,
        more: bool,
    },
    Group(Box<Group>),
    Deleted,
    /// How many there were.
    OffsetsDeleted(u32),
    Sought(Seeked),
    Explained(Vec<Finding>),
    TransactionEnded,
    Noted,
}

impl Call {
    /// How long the answer may be held on purpose.
    pub fn hold(&self) -> Duration {
        match self {
            Self::Heartbeat(heartbeat) => heartbeat.max_wait,
            _ => Duration::ZERO,
        }
    }

    /// Whether it says nothing and only waits for news. Its caller repeats it with what it knows by then, so that
    /// whatever goes wrong is told at once.
    pub fn only_waits(&self) -> bool {
        match self {
            Self::Heartbeat(beat) => {
                beat.member_epoch > 0
                    && !beat.max_wait.is_zero()
                    && beat.leave.is_none()
                    && beat.subscription.is_none()
                    && beat.owned.is_none()
            }
            _ => false,
        }
    }

    /// Whether a node may retry the call after an unknown outcome, and report a failure as if nothing was applied.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Heartbeat(_)
            | Self::Fetch(_)
            | Self::List { .. }
            | Self::Get { .. }
            | Self::Explain { .. }
            | Self::Disconnected(_)
            | Self::EndTransaction { .. } => true,
            Self::Seek(seek) => seek.validate_only,
            Self::Commit(_) | Self::Update(_) | Self::Delete { .. } | Self::DeleteOffsets(_) => false,
        }
    }
}
