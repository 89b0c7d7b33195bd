//! Conversions that the group APIs share.

use crate::call::Call;
use crate::errors::{Code, Error, Scope};
use flotilla_broker::groups::classic::{self, Identity};
use flotilla_types::error::Describe;
use flotilla_types::limits::NAME_MAX_LEN;
use flotilla_types::{Action, Failure, GroupId, InstanceId, Reason};
use kafka_protocol::protocol::StrBytes;

/// The broker's result for each member or partition of a request, in request order.
pub(crate) type ItemResults = Vec<Result<(), classic::Error>>;

pub(crate) fn group_id(id: &str) -> Result<GroupId, Error> {
    GroupId::new(id).map_err(|error| Error::new(Code::InvalidGroupId, format!("group id: {error}")))
}

/// An empty instance id is absent.
pub(crate) fn instance_id(id: Option<&str>) -> Result<Option<InstanceId>, Error> {
    let parsed = id.filter(|id| !id.is_empty()).map(InstanceId::new).transpose();
    parsed.map_err(|error| Error::new(Code::InvalidRequest, format!("instance id: {error}")))
}

pub(crate) fn identity(member: &str, instance: Option<&str>, generation: i32) -> Result<Identity, Error> {
    Ok(Identity { member: member.to_owned(), instance: instance_id(instance)?, generation })
}

/// The name is copied for each partition, so an overlong one is replaced with another invalid name.
pub(crate) fn topic_name(name: &str) -> String {
    if name.len() > NAME_MAX_LEN { String::new() } else { name.to_owned() }
}

/// Converts the offsets of OffsetCommit or TxnOffsetCommit, whose generated types have the same fields.
macro_rules! offset_commits {
    ($request:expr) => {{
        let mut offsets = Vec::new();
        for topic in &$request.topics {
            offsets.extend(topic.partitions.iter().map(|partition| flotilla_broker::groups::OffsetCommit {
                topic: $crate::groups::topic_name(&topic.name),
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: u32::try_from(partition.committed_leader_epoch).ok().map(i64::from),
                metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
                topic_id: None,
            }));
        }
        offsets
    }};
}
pub(crate) use offset_commits;

pub(crate) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

pub(crate) fn code(call: &mut Call<'_>, result: Result<(), impl Into<Error>>) -> i16 {
    result.err().map_or(0, |error| call.report(error.into()))
}

/// The code of each of `count` items. An error of the whole request applies to all of them.
pub(crate) fn item_codes(call: &mut Call<'_>, results: Result<ItemResults, Error>, count: usize) -> Vec<i16> {
    match results {
        Ok(results) => results.into_iter().map(|result| code(call, result)).collect(),
        Err(error) => vec![call.report(error); count],
    }
}

/// Waits for the other members of a group. If the connection closes first, the client must look up the coordinator again.
pub(crate) async fn unless_closing<T>(
    call: &Call<'_>,
    wait: impl Future<Output = Result<T, classic::Error>>,
) -> Result<T, Error> {
    let result = tokio::select! {
        biased;
        result = wait => result,
        () = call.closing() => {
            Err(classic::Error::Other(Failure::new(Reason::NotCoordinator, "the connection is closing")))
        }
    };
    Ok(result?)
}

impl From<classic::Error> for Error {
    fn from(error: classic::Error) -> Self {
        use classic::{Error as E, MembershipError as M};
        let mut failure = error.describe();
        // The steps of a rebalance get a reason that is not sampled as a failed request.
        let is_routine = matches!(
            error,
            E::Membership(M::RebalanceInProgress | M::StaleMemberEpoch)
                | E::MemberIdRequired(_)
                | E::UnstableOffsetCommit
        );
        if is_routine {
            failure.reason = Reason::CoordinatorLoading;
        }
        let code = match error {
            E::Membership(M::UnknownMemberId) => Code::UnknownMemberId,
            E::Membership(M::IllegalGeneration) => Code::IllegalGeneration,
            E::Membership(M::RebalanceInProgress) => Code::RebalanceInProgress,
            E::Membership(M::FencedInstanceId) => Code::FencedInstanceId,
            E::Membership(M::InconsistentGroupProtocol) => Code::InconsistentGroupProtocol,
            E::InvalidSessionTimeout => Code::InvalidSessionTimeout,
            E::MemberIdRequired(_) => Code::MemberIdRequired,
            E::Membership(M::GroupMaxSizeReached) => Code::GroupMaxSizeReached,
            E::Membership(M::StaleMemberEpoch) => Code::StaleMemberEpoch,
            E::GroupIdNotFound => Code::GroupIdNotFound,
            E::NonEmptyGroup => Code::NonEmptyGroup,
            E::GroupSubscribedToTopic => Code::GroupSubscribedToTopic,
            E::OffsetMetadataTooLarge => Code::OffsetMetadataTooLarge,
            E::InvalidCommitOffsetSize => Code::InvalidCommitOffsetSize,
            E::UnstableOffsetCommit => Code::UnstableOffsetCommit,
            E::UnknownTopicOrPartition => Code::UnknownTopicOrPartition,
            E::TopicAuthorizationFailed => Code::TopicAuthorizationFailed,
            E::Other(_) => return coordinator_error(failure),
        };
        Self { code, failure: Box::new(failure) }
    }
}

pub(crate) fn coordinator_error(failure: Failure) -> Error {
    let error = Scope::Group.failure(failure);
    let code = match error.failure.reason {
        _ if error.failure.outcome_unknown => Code::CoordinatorNotAvailable,
        Reason::NotCoordinator | Reason::NotLeader => Code::NotCoordinator,
        Reason::CoordinatorLoading | Reason::Overloaded => Code::CoordinatorLoadInProgress,
        Reason::InvalidArgument => Code::InvalidRequest,
        // A limit on groups or offsets, which a retry would reach again.
        Reason::QuotaExceeded if error.failure.action == Action::Fail => Code::PolicyViolation,
        _ => error.code,
    };
    Error { code, ..error }
}

/// Replaces `COORDINATOR_LOAD_IN_PROGRESS`, which the Java client treats as fatal in Heartbeat and SyncGroup.
pub(crate) fn without_loading(mut error: Error) -> Error {
    if error.code == Code::CoordinatorLoadInProgress {
        error.code = Code::CoordinatorNotAvailable;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_a_coordinator_have_the_codes_that_clients_expect() {
        for (reason, expected, in_heartbeat) in [
            (Reason::NotCoordinator, 16, 16),
            (Reason::CoordinatorLoading, 14, 15),
            (Reason::Overloaded, 14, 15),
            (Reason::PermissionDenied, 30, 30),
            (Reason::InvalidArgument, 42, 42),
            (Reason::DiskFull, 15, 15),
        ] {
            let error = coordinator_error(Failure::new(reason, ""));
            assert_eq!(error.code.code(), expected, "{reason:?}");
            assert_eq!(without_loading(error).code.code(), in_heartbeat, "{reason:?}");
            assert_eq!(coordinator_error(Failure::new(reason, "").outcome_unknown()).code.code(), 15);
        }
        assert_eq!(
            coordinator_error(Failure::new(Reason::QuotaExceeded, "").action(Action::Fail)).code.code(),
            44
        );
    }
}
