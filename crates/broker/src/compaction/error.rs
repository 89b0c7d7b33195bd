//! Why a pass ended early. The chunks that it has sealed remain valid.

use crate::core::control;
use crate::fetch;
use flotilla_machine::partitions::SealRefusal;
use flotilla_raft::ProposeError;
use flotilla_store::ChunkError;
use flotilla_types::stored::BatchError;
use flotilla_types::{Failure, NodeId, Reason};

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// Not a failure: the pass no longer applies.
    #[error("{0}")]
    Interrupted(&'static str),
    #[error("cannot confirm the topic's settings: {0}")]
    Settings(Box<control::Error>),
    #[error("the disk is full")]
    DiskFull,
    #[error("a chunk is missing or damaged, and has not been copied from another replica yet")]
    Incomplete,
    #[error("cannot read the log: {0}")]
    Log(Box<fetch::Error>),
    #[error("cannot read a batch: {0}")]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Chunk(#[from] ChunkError),
    #[error("{0}")]
    Replication(String),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error("a command was not committed in time")]
    Timeout,
    #[error(transparent)]
    Refused(#[from] SealRefusal),
}

impl From<fetch::Error> for Error {
    fn from(error: fetch::Error) -> Self {
        Self::Log(Box::new(error))
    }
}

impl Error {
    /// The failure that an operator receives.
    pub fn failure(&self, node: NodeId) -> Failure {
        let reason = match self {
            Self::Refused(SealRefusal::QueueGroups) => Reason::InvalidArgument,
            Self::DiskFull | Self::Chunk(ChunkError::Full { .. }) => Reason::DiskFull,
            Self::Incomplete | Self::Log(_) | Self::Batch(_) | Self::Chunk(_) | Self::Refused(_) => {
                Reason::StorageFailure
            }
            Self::Replication(_) => Reason::NotEnoughReplicas,
            Self::Interrupted(_) | Self::Settings(_) | Self::Propose(_) | Self::Timeout => {
                Reason::LeaderNotAvailable
            }
        };
        Failure::new(reason, format!("compaction failed on node {node}: {self}"))
    }
}
