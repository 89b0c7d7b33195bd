//! Errors of the Kafka group APIs, which distinguish more cases than the gRPC API.

use crate::access::Denied;
use crate::forward::RequestError;
use crate::groups;
use flotilla_machine::groups::{Refusal, classic};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, MemberId, Reason};

/// Each variant except [`Error::Other`] is Kafka's error code of the same name.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("the group has no such member")]
    UnknownMemberId,
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    #[error("another member has taken over the instance id")]
    FencedInstanceId,
    #[error("the member's protocols are incompatible with the group")]
    InconsistentGroupProtocol,
    #[error("the session timeout must be between 6 seconds and 30 minutes")]
    InvalidSessionTimeout,
    #[error("join again with member id {0}")]
    MemberIdRequired(MemberId),
    #[error("the group has the maximum number of members")]
    GroupMaxSizeReached,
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

impl From<classic::Error> for Error {
    fn from(error: classic::Error) -> Self {
        match error {
            classic::Error::UnknownMemberId => Self::UnknownMemberId,
            classic::Error::IllegalGeneration => Self::IllegalGeneration,
            classic::Error::RebalanceInProgress => Self::RebalanceInProgress,
            classic::Error::FencedInstanceId => Self::FencedInstanceId,
            classic::Error::InconsistentGroupProtocol => Self::InconsistentGroupProtocol,
            classic::Error::GroupMaxSizeReached => Self::GroupMaxSizeReached,
        }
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
            Self::UnknownMemberId | Self::MemberIdRequired(_) => Reason::UnknownMemberId,
            Self::IllegalGeneration | Self::FencedInstanceId => Reason::FencedMemberEpoch,
            Self::RebalanceInProgress => Reason::StaleMemberEpoch,
            Self::InconsistentGroupProtocol => Reason::UnsupportedAssignor,
            Self::InvalidSessionTimeout | Self::OffsetMetadataTooLarge => Reason::InvalidArgument,
            Self::GroupMaxSizeReached => Reason::GroupMaxSizeReached,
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
