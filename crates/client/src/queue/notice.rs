//! Events of a queue worker that are not errors but that its operator should know of.

use flotilla_types::{Share, TopicName};
use std::fmt;
use std::time::Duration;

/// A notable event in a worker. See [`QueueHandle::take_notices`](super::QueueHandle::take_notices).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The group did not exist, and this worker created it with the default policy.
    GroupCreated {
        /// The topic that it was created in.
        topic: TopicName,
    },
    /// The group's filter was changed, and the worker now receives the records that match the new one.
    FilterChanged {
        /// The new filter, or `None` if it was removed.
        filter: Option<String>,
    },
    /// Reported to a canary worker when it starts, and when the group's canary share changes.
    CanaryShare {
        /// The share, or `None` if the group has none.
        share: Option<Share>,
    },
    /// The circuit breaker opened. The worker receives only probes until a record succeeds.
    Paused {
        /// Consecutive failures.
        failures: u32,
        /// Time until the next probe.
        pause: Duration,
        /// The reason of this worker's last failure. It is empty if only other workers have failed.
        reason: String,
    },
    /// A record succeeded, and the breaker closed.
    Resumed,
    /// Follows [`Notice::GroupCreated`] if the new group has a filter.
    FilterSet {
        /// The filter.
        filter: String,
    },
    /// The worker's queue does not exist. The worker starts once it is created.
    QueueMissing {
        /// The node's message, with the remedy.
        reason: String,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::GroupCreated { topic } => write!(f, "created in topic {topic} with the default policy"),
            Self::Paused { failures, pause, reason } => {
                write!(f, "pausing for {pause:?} after {failures} consecutive failures")?;
                if reason.is_empty() { Ok(()) } else { write!(f, " (last: {reason})") }
            }
            Self::FilterChanged { filter: Some(filter) } => write!(f, "the filter is now `{filter}`"),
            Self::FilterChanged { filter: None } => f.write_str("the filter was removed"),
            Self::FilterSet { filter } => write!(f, "the filter `{filter}` applies to all its workers"),
            Self::CanaryShare { share: Some(share) } => {
                write!(f, "canary workers receive {share} of the records")
            }
            Self::CanaryShare { share: None } => f.write_str(
                "no canary share is set, so this worker is idle; set one with \
                 `flotilla group update --canary`",
            ),
            Self::QueueMissing { reason } => write!(f, "waiting for its creation: {reason}"),
            Self::Resumed => f.write_str("a record succeeded, resuming"),
        }
    }
}
