//! Errors of the Kafka group APIs, which distinguish more cases than the gRPC API.

use super::MembershipError;
use crate::access::Denied;
use crate::forward::RequestError;
use crate::groups;
use flotilla_machine::groups::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, MemberId, Reason};

/// Each variant except [`Error::Membership`] and [`Error::Other`] is Kafka's error code of the same name.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error("the session timeout must be between 6 seconds and 30 minutes")]
    InvalidSessionTimeout,
    #[error("join again with member id {0}")]
    MemberIdRequired(MemberId),
    #[error("the consumer group does not exist")]
    GroupIdNotFound,
    #[error("the group has members")]
    NonEmptyGroup,
    #[error("a member subscribes to the topic")]
    GroupSubscribedToTopic,
    #[error("the offset's metadata is too large")]
    OffsetMetadataTooLarge,
    #[error("the group has the maximum number of offsets")]
    InvalidCommitOffsetSize,
    #[error("an open transaction has a pending offset")]
    UnstableOffsetCommit,
    #[error("the partition does not exist")]
    UnknownTopicOrPartition,
    #[error("access to the topic is denied")]
    TopicAuthorizationFailed,
    #[error("{}", .0.message)]
    Other(Failure),
}

impl Error {
    /// For an outcome that does not belong to the proposed command.
    pub(super) fn unexpected() -> Self {
        groups::Error::unexpected("a classic group request").into()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Classic(error) => error.into(),
            Refusal::GroupUnknown { .. } => Self::GroupIdNotFound,
            Refusal::NotEmpty { .. } | Refusal::ClassicMembers { .. } => Self::NonEmptyGroup,
            Refusal::Subscribed { .. } => Self::GroupSubscribedToTopic,
            Refusal::OffsetsPending { .. } => Self::UnstableOffsetCommit,
            other => Self::Other(other.describe()),
        }
    }
}

impl From<groups::Error> for Error {
    fn from(error: groups::Error) -> Self {
        match error {
            groups::Error::Rules(refusal) => (*refusal).into(),
            groups::Error::NotFound(_) | groups::Error::OtherType(..) => Self::GroupIdNotFound,
            other => Self::Other(other.describe()),
        }
    }
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Self {
        Self::Other(denied.describe())
    }
}

/// The closest reason of the gRPC API, for logs.
impl Describe for Error {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::Membership(error) => Refusal::Classic(*error).describe().reason,
            Self::MemberIdRequired(_) => Reason::UnknownMemberId,
            Self::InvalidSessionTimeout | Self::OffsetMetadataTooLarge => Reason::InvalidArgument,
            Self::GroupIdNotFound => Reason::NotFound,
            Self::NonEmptyGroup | Self::GroupSubscribedToTopic => Reason::NonEmptyGroup,
            Self::InvalidCommitOffsetSize => Reason::QuotaExceeded,
            Self::UnstableOffsetCommit => Reason::UnstableOffsetCommit,
            Self::UnknownTopicOrPartition => Reason::UnknownTopicOrPartition,
            Self::TopicAuthorizationFailed => Reason::PermissionDenied,
            Self::Other(failure) => return failure.clone(),
        };
        Failure::new(reason, self.to_string())
    }
}
