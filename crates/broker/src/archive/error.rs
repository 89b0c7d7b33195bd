//! Why an operation on the archive failed.

use super::{piece, point};
use crate::core::control;
use crate::core::objects::TransferError;
use crate::fetch;
use crate::forward::RequestError;
use flotilla_store::bucket::Cause;
use flotilla_store::{BucketError, ReadError};
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, FeatureLevel, NodeId, Reason};
use std::time::Duration;

/// Why an operation on the archive failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The node has no bucket.
    #[error("node {0} has no archive; set archive.url on every node")]
    NotConfigured(NodeId),
    /// The node's bucket is not the cluster's.
    #[error(
        "node {node} has archive.url {own}, but the cluster {}; set the same URL on every node",
        .recorded.as_ref().map_or("has not recorded one yet".to_owned(), |url| format!("uses {url}"))
    )]
    OtherUrl {
        node: NodeId,
        /// Its URL.
        own: String,
        /// The controller's.
        recorded: Option<String>,
    },
    /// The node's bucket has the cluster's URL, but not its objects.
    #[error(
        "{url} lacks the objects that the cluster wrote last, so nothing is uploaded, released or deleted there; mount the shared \
         volume or correct archive.endpoint, or run `flotilla archive adopt` if the objects are lost"
    )]
    OtherBucket {
        /// The node's URL.
        url: String,
    },
    /// A copy of the cluster writes to the same directory.
    #[error(
        "another cluster with the same id, such as one started from a disk snapshot, has used {url}; stop it, and run \
         `flotilla archive adopt` on the cluster that keeps the archive"
    )]
    OtherCluster {
        /// The node's URL.
        url: String,
    },
    /// A request to the bucket failed, or an object is corrupt.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The object with a part of a shard's history or records cannot be used.
    #[error("{what}: {error}")]
    Part {
        /// The shard, and the offsets or entries.
        what: String,
        /// Names the object.
        error: BucketError,
    },
    /// The entries of an earlier restore are not those of the point, as after a forced recovery of the source.
    #[error("the stored entries have another history than the restore point")]
    Diverged,
    /// A later build wrote the restore point.
    #[error(
        "restore point {point} requires feature level {level}, but this build supports {}; use a newer build",
        FeatureLevel::LATEST
    )]
    LevelTooHigh { point: u64, level: FeatureLevel },
    /// No restore point matches.
    #[error("{0}")]
    NoPoint(String),
    /// The request cannot succeed as it is.
    #[error("{0}")]
    Refused(String),
    /// A local step failed. A retry may succeed.
    #[error("{0}")]
    Failed(String),
    /// A request to a shard or to another node failed.
    #[error(transparent)]
    Control(#[from] control::Error),
}

impl From<TransferError> for Error {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::Bucket(error) => Self::Bucket(error),
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<fetch::Error> for Error {
    fn from(error: fetch::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<crate::core::pool::PoolFull> for Error {
    fn from(full: crate::core::pool::PoolFull) -> Self {
        Self::Failed(full.to_string())
    }
}

impl From<Error> for control::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Control(error) => error,
            other => Self::remote(other.describe()),
        }
    }
}

impl Error {
    /// Whether the archive is reachable, but lacks an object or has a corrupt one.
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Bucket(error) | Self::Part { error, .. } if error.is_loss())
    }

    /// If a point or a pack is lost, the number of the point for which it was written.
    pub(super) fn damaged_point(&self) -> Option<u64> {
        let (Self::Bucket(error) | Self::Part { error, .. }) = self else { return None };
        let directory = error.url.rsplit('/').nth(1)?;
        point::number_in(&error.url)
            .filter(|_| error.is_loss() && [point::DIRECTORY, piece::DIRECTORY].contains(&directory))
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Control(error) => error.describe(),
            Self::NotConfigured(_)
            | Self::OtherUrl { .. }
            | Self::OtherBucket { .. }
            | Self::OtherCluster { .. }
            | Self::Refused(_) => Failure::new(Reason::InvalidArgument, message),
            Self::NoPoint(_) => Failure::new(Reason::NotFound, message).with("resource", "restore_point"),
            Self::LevelTooHigh { .. } => Failure::new(Reason::UnsupportedVersion, message),
            Self::Bucket(error) | Self::Part { error, .. } => {
                let failure = Failure::new(Reason::StorageFailure, message).with("object", &error.url);
                match error.cause {
                    Cause::Unavailable(_) => failure.retry_after(Duration::from_secs(1)),
                    _ => failure.action(Action::Fail),
                }
            }
            Self::Failed(_) | Self::Diverged => {
                Failure::new(Reason::StorageFailure, message).retry_after(Duration::from_secs(1))
            }
        }
    }
}
