//! Why a call about a group failed.

use crate::access::Denied;
use crate::forward::{self, RequestError};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, LeaderHint, Reason};
use std::time::Duration;

/// Why a call about a group failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// An error that any request can fail with.
    #[error(transparent)]
    Request(#[from] forward::Error),
    /// No such group.
    #[error("group {0} does not exist")]
    NotFound(GroupId),
    /// It is the name of a queue group. The text names the equivalent operation.
    #[error("group {0} is a queue group, not a consumer group: {1}")]
    OtherType(GroupId, &'static str),
    /// The coordinator's leader is another node. Nothing was done.
    #[error("group {group} is coordinated by another node")]
    NotCoordinator {
        group: GroupId,
        /// The leader, if known.
        leader: Option<LeaderHint>,
    },
    /// The group has no coordinator now. Nothing was done.
    #[error("coordinator of group {group} is unavailable: {why}")]
    Loading {
        group: GroupId,
        /// For people.
        why: String,
    },
    /// The group's rules refused. Nothing was done.
    #[error("{0}")]
    Rules(Box<flotilla_machine::groups::Refusal>),
    /// A bound is reached.
    #[error("{0}")]
    Overloaded(String),
}

/// What to use for a queue group instead of each request that only consumer groups support.
pub(crate) mod instead {
    pub const OF_JOIN: &str = "receive its records with `flotilla queue receive`, or use another group id";
    pub const OF_COMMIT: &str = "workers settle its records, and `flotilla group seek` moves it";
    pub const OF_FETCH: &str = "`flotilla group lag` shows its first unsettled offsets";
    pub const OF_DELETE: &str = "detach it from the whole topic, or move it with `flotilla group seek`";
    pub const OF_CREATE: &str = "set its filter without creating it, or use another group id";
    pub const OF_SEEK: &str = "repeat `flotilla group seek` when its partitions have leaders";
}

/// How long a caller pauses before it looks for a coordinator again.
const COORDINATOR_PAUSE: Duration = Duration::from_millis(100);

impl Error {
    /// A value that cannot work, named as the contract names it.
    pub fn invalid(field: &'static str, value: &str, expected: impl Into<String>) -> Self {
        let shown: String = value.chars().take(80).collect();
        forward::Error::Invalid { field, value: format!("{shown:?}"), expected: expected.into() }.into()
    }
}

impl RequestError for Error {
    const REDIRECTS: [Reason; 2] = [Reason::NotCoordinator, Reason::CoordinatorLoading];
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::Request(error) => error.describe(),
            Self::NotFound(_) => Failure::new(Reason::NotFound, message).with("resource", "group"),
            Self::OtherType(group, _) => {
                Failure::new(Reason::GroupTypeMismatch, message).with("group_id", group)
            }
            Self::NotCoordinator { leader, .. } => {
                Failure::new(Reason::NotCoordinator, message).leader(leader.clone())
            }
            Self::Loading { .. } => {
                Failure::new(Reason::CoordinatorLoading, message).retry_after(COORDINATOR_PAUSE)
            }
            Self::Rules(refusal) => refusal.describe(),
            Self::Overloaded(_) => {
                Failure::new(Reason::Overloaded, message).retry_after(Duration::from_millis(500))
            }
        }
    }
}
