//! The results of classic group requests.

use super::request::{Ticket, Timeout};
use bytes::Bytes;
use flotilla_types::{GroupId, InstanceId, MemberId, Reason};

/// What the coordinator's leader must do after a membership command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effects {
    pub group: GroupId,
    /// Responses to this request and to earlier ones that were waiting.
    pub responses: Vec<(Ticket, Response)>,
    /// The result for each member of a leave request.
    pub left: Vec<Result<(), Error>>,
    /// Timers to start, with their durations in milliseconds.
    pub started: Vec<(Timeout, u32)>,
    /// Timers to cancel.
    pub stopped: Vec<Timeout>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Joined(Joined),
    Synced(Synced),
    /// The client must join again with this id.
    MemberIdRequired(MemberId),
    Failed(Error),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    pub leader: MemberId,
    pub member: MemberId,
    /// The leader must not compute an assignment, because the current one remains valid.
    pub skip_assignment: bool,
    /// Empty unless the member is the leader.
    pub members: Vec<JoinedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub id: MemberId,
    pub instance: Option<InstanceId>,
    /// The metadata for the elected protocol.
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: String,
    pub protocol: String,
    pub assignment: Bytes,
}

/// Each variant is Kafka's error code of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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
    #[error("the group has the maximum number of members")]
    GroupMaxSizeReached,
    #[error("the member epoch is stale; retry with the epoch of the next heartbeat response")]
    StaleMemberEpoch,
}

impl Error {
    /// The closest reason of the gRPC API.
    pub(crate) const fn reason(self) -> Reason {
        match self {
            Self::UnknownMemberId => Reason::UnknownMemberId,
            Self::IllegalGeneration | Self::FencedInstanceId => Reason::FencedMemberEpoch,
            Self::RebalanceInProgress | Self::StaleMemberEpoch => Reason::StaleMemberEpoch,
            Self::InconsistentGroupProtocol => Reason::UnsupportedAssignor,
            Self::GroupMaxSizeReached => Reason::GroupMaxSizeReached,
        }
    }
}
