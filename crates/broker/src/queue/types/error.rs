//! Why a call about a queue group failed.

use crate::access::Denied;
use crate::forward::{self, PeerError, RequestError};
use crate::routes::RouteError;
use crate::{admin, fetch, groups, transactions};
use flotilla_machine::queue::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, Offset, Reason, TopicName};
use std::time::Duration;

/// Why a call about a queue group failed. Nothing was done, unless its outcome is marked as unknown.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// An error that any request can fail with.
    #[error(transparent)]
    Request(#[from] forward::Error),
    /// No such partition, or it is led elsewhere.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// The partition could not be read.
    #[error(transparent)]
    Read(#[from] fetch::Error),
    /// The group's rules refused.
    #[error("{0}")]
    Rules(Box<Refusal>),
    /// This node led the partition when the call began.
    #[error("node is no longer the leader of the partition")]
    Moved,
    /// The worker has opened another stream for the partition since.
    #[error("worker has a newer stream for the partition")]
    Replaced,
    /// The partition's leader cannot be reached, or takes no commands now.
    #[error("partition is not available now: {0}")]
    Unavailable(String),
    /// A bound is reached.
    #[error("too many {what}, the limit is {limit}")]
    Full {
        /// Of what, and where.
        what: &'static str,
        /// Its value.
        limit: usize,
    },
    /// It is the name of a consumer group.
    #[error("group {0} is a consumer group, not a queue group")]
    OtherType(GroupId),
    /// A worker requested a filter that is not the group's.
    #[error(
        "queue group {group} has {}, but the worker requested `{requested}`; omit the filter to use the group's, or \
         change it with `{}`",
        describe_filter(.current.as_deref()),
        flotilla_types::shell::command("group update", &[.group.as_str()], &[])
    )]
    FilterMismatch {
        group: GroupId,
        /// The group's filter.
        current: Option<String>,
        /// The worker's filter.
        requested: String,
    },
    /// The topic is compacted.
    #[error(
        "topic {0} is compacted, so it cannot store dead letters or have queue groups that hold its retention; \
         set hold_retention=false, or use a consumer group or a topic with the cleanup policy delete"
    )]
    Compacted(TopicName),
    /// A record without a key was republished to a compacted topic.
    #[error("record has no key, but topic {0} is compacted; produce it with a key instead")]
    MissingKey(TopicName),
    /// The topic was compacted earlier.
    #[error(
        "partition {topic}/{partition} has compacted records before offset {end}, so the topic cannot have queue \
         groups or store dead letters; trim these records, or use another topic"
    )]
    HasChunks {
        topic: TopicName,
        partition: usize,
        /// The end of the compacted records.
        end: Offset,
    },
    /// The group is in use.
    #[error(
        "queue group {group} is in use: {} connected, {} in flight", count_with_verb(*.workers, "worker"), count_with_verb(*.records, "record")
    )]
    InUse {
        group: GroupId,
        /// How many workers wait for records or have some.
        workers: u64,
        /// How many records workers have.
        records: u64,
    },
}

fn count_with_verb(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun} is") } else { format!("{count} {noun}s are") }
}

fn describe_filter(filter: Option<&str>) -> String {
    filter.map_or_else(|| "no filter".to_owned(), |filter| format!("the filter `{filter}`"))
}

impl Error {
    pub(in crate::queue) const fn lacks_memory(&self) -> bool {
        matches!(self, Self::Read(fetch::Error::Memory(_)))
    }

    /// A value that cannot work, named as the contract names it.
    pub fn invalid(field: &'static str, value: impl std::fmt::Debug, expected: impl Into<String>) -> Self {
        let value: String = format!("{value:?}").chars().take(80).collect();
        let expected: String = expected.into();
        forward::Error::Invalid { field, value, expected: format!("expected {expected}") }.into()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Rules(Box::new(refusal))
    }
}

impl From<admin::Error> for Error {
    fn from(error: admin::Error) -> Self {
        Self::remote(error.describe())
    }
}

impl From<groups::Error> for Error {
    fn from(error: groups::Error) -> Self {
        Self::remote(error.describe())
    }
}

impl From<transactions::Error> for Error {
    fn from(error: transactions::Error) -> Self {
        Self::remote(error.describe())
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
            Self::Request(error) => error.describe(),
            Self::Route(error) => error.describe(),
            Self::Read(error) => error.describe(),
            Self::Rules(refusal) => refusal.describe(),
            Self::Moved | Self::Unavailable(_) => {
                Failure::new(Reason::LeaderNotAvailable, message).retry_after(Duration::from_millis(50))
            }
            Self::Replaced => Failure::new(Reason::FencedMemberEpoch, message),
            Self::Full { limit, .. } => Failure::new(Reason::Overloaded, message)
                .with("limit", limit)
                .retry_after(Duration::from_millis(500)),
            Self::OtherType(group) => {
                Failure::new(Reason::GroupTypeMismatch, message).with("group_id", group)
            }
            Self::FilterMismatch { group, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("field", "filter").with("group_id", group)
            }
            Self::Compacted(topic) | Self::MissingKey(topic) | Self::HasChunks { topic, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("topic", topic)
            }
            Self::InUse { group, .. } => Failure::new(Reason::NonEmptyGroup, message)
                .with("resource", "queue group")
                .with("group_id", group),
        }
    }
}
