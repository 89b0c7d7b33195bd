//! What workers ask of queue groups, and what they get.

use crate::forward::as_text;
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_types::{GroupId, LogIndex, MemberId, Offset, PartitionId, ShardId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A worker asks for records of a topic, by way of any node.
#[derive(Clone, Debug)]
pub struct Pull {
    pub group: GroupId,
    pub topic: TopicName,
    /// At most this many; 0 = 1.
    pub max_records: u32,
    /// Waits at most this long for the first one.
    pub max_wait: Duration,
    /// How long the worker may hold them; absent = as the group's policy says.
    pub lease: Option<Duration>,
    /// The worker's side.
    pub side: Side,
}

/// Which workers of a group receive a record. It is also the index in arrays with a value for each side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Side {
    /// Ordinary workers.
    #[default]
    Stable,
    /// Workers that receive only the canary share.
    Canary,
}

impl Side {
    pub(in crate::queue) const BOTH: [Self; 2] = [Self::Stable, Self::Canary];

    pub(in crate::queue) const fn name(self) -> &'static str {
        match self {
            Self::Stable => "stable",
            Self::Canary => "canary",
        }
    }
}

/// A worker opens a stream with the leader of some partitions.
#[derive(Clone, Debug)]
pub struct Open {
    pub group: GroupId,
    /// The same in all streams of a worker. Without it, each stream is a worker of its own.
    pub member: Option<MemberId>,
    /// Of these partitions; this node must lead all of them.
    pub partitions: Vec<(TopicName, PartitionId)>,
    /// Delivery ids of records that the worker has not settled yet. Other records of these partitions that were handed
    /// to it go to other workers at once.
    pub held: Vec<Bytes>,
    /// The filter that the group must have, and that a new group gets. `None` accepts any.
    pub filter: Option<Filter>,
    /// Optional behaviour that the worker requests.
    pub options: StreamOptions,
}

/// Optional behaviour of a worker's stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamOptions {
    /// The worker honours [`Delivery::confirm_start`].
    pub confirms_start: bool,
    /// The stream reports the group's state first, and whenever its policy changes.
    pub report_group: bool,
    /// The stream reports whether the leader has run out of records for the worker.
    pub report_idle: bool,
    /// The stream fails instead of creating the group with the default policy.
    pub require_group: bool,
    /// The worker has a circuit breaker in its own process, which is testing whether an outage is over.
    pub probe: Option<Probe>,
    /// Gives the worker and its tenants circuit breakers with these options, instead of those of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_breaker: Option<TenantBreaker>,
    /// The worker's side.
    pub side: Side,
    /// Increases with each stream of the worker, unless it is 0. A stream is refused once a later one is known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sequence: u64,
    /// The worker moves its credit between its streams, so each reports when new credit finds no record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub credit_limits: bool,
    /// The stream reports the cancellation of leased jobs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub report_cancelled: bool,
    /// The stream reports the changes of its circuit breakers. With `credit_limits`, the group's apply only if it does.
    #[serde(default, skip_serializing_if = "is_default")]
    pub report_breaker: bool,
}

/// The options of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantBreaker {
    /// The number of consecutive failures that opens it.
    pub failures: u32,
    /// The first pause, which each failed probe doubles.
    pub pause: Duration,
    /// The longest pause.
    pub pause_max: Duration,
}

/// An open circuit breaker, as it is reported to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BreakerPause {
    /// The number of consecutive failures.
    pub failures: u32,
    /// The pause before a probe.
    pub pause: Duration,
}

/// Lets serde omit a field that has its default value.
pub(in crate::queue) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The highest priority.
pub(in crate::queue) const PRIORITY_MAX: u8 = 9;

/// Which records a probing worker accepts. A fresh record has no failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// Only fresh records.
    FreshOnly,
    /// Other records too, if no fresh one is ready.
    FreshFirst,
}

/// A record that is handed to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// Its place there.
    pub offset: Offset,
    /// What the worker settles it with.
    #[serde(with = "as_text")]
    pub id: Bytes,
    /// Failed attempts, if this one fails too.
    pub delivery_count: u32,
    /// How often it was handed out, this time included. After a change of leader it may be too low.
    pub acquire_count: u32,
    /// Until then it is the worker's alone, by the leader's clock.
    pub lease_expires: TimestampMs,
    /// The record's time.
    pub timestamp: TimestampMs,
    /// A serialised `flotilla.v1.Record`, as its producer sent it.
    #[serde(with = "as_text")]
    pub record: Bytes,
    /// The schema that its batch names.
    pub schema_id: Option<i32>,
    /// The worker must extend the lease before it processes the record. Until then, lease expiry counts no attempt.
    #[serde(default)]
    pub confirm_start: bool,
    /// Set if the group has priorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The hash of its tenant, if [`StreamOptions::tenant_breaker`] applies to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<u64>,
    /// When its first attempt started, if that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_delivery: Option<TimestampMs>,
}

/// What a worker says of a record that it was given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// [`Delivery::id`].
    #[serde(with = "as_text")]
    pub id: Bytes,
    /// What came of it.
    pub outcome: Outcome,
    /// Of a release or a retry: not before this has passed. Of an extension: the new lease, from now. Absent = as the
    /// group's policy says.
    pub delay: Option<Duration>,
    /// For the dead letter, with its stack. Cut after [`REASON_MAX`] bytes.
    pub reason: String,
    /// Of a release: the record was only prefetched or displayed, so the limit of releases does not apply.
    #[serde(default)]
    pub unprocessed: bool,
}

/// Releases the leases of a holder that never reached it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReleaseUnsent {
    pub group: GroupId,
    pub shard: ShardId,
    pub holder: u64,
    /// Only these deliveries, in log order, and only if they started at this time.
    pub only: Option<(TimestampMs, Vec<(Offset, LogIndex)>)>,
}

/// Longest reason that is kept, in bytes.
pub const REASON_MAX: usize = 1_024;

/// What came of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is processed.
    Acknowledge,
    /// Another worker is to have it. Not a failed attempt.
    Release,
    /// The attempt failed.
    Retry,
    /// It is poison: it becomes a dead letter now.
    Reject,
    /// The worker is not done yet.
    Extend,
}

impl Settlement {
    pub(in crate::queue) const fn new(id: Bytes, outcome: Outcome) -> Self {
        Self { id, outcome, delay: None, reason: String::new(), unprocessed: false }
    }

    /// Releases a record that has not reached its worker.
    pub(in crate::queue) fn unsent(id: Bytes) -> Self {
        Self { unprocessed: true, ..Self::new(id, Outcome::Release) }
    }

    pub(in crate::queue) fn is_unprocessed(&self) -> bool {
        self.unprocessed && self.outcome == Outcome::Release
    }

    /// The reason, cut between two characters.
    pub(in crate::queue) fn short_reason(&self) -> String {
        self.reason[..self.reason.floor_char_boundary(REASON_MAX)].to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_survive_a_call_between_nodes() {
        let settlement = Settlement {
            id: Bytes::from_static(b"\x00\xff"),
            outcome: Outcome::Retry,
            delay: Some(Duration::from_millis(1)),
            reason: String::new(),
            unprocessed: false,
        };
        let text = serde_json::to_string(&settlement).unwrap();
        assert_eq!(serde_json::from_str::<Settlement>(&text).unwrap(), settlement);
        assert!(serde_json::from_str::<Settlement>(&text.replace("AP8=", "?")).is_err(), "{text}");
        let long = Settlement { reason: "é".repeat(REASON_MAX), ..settlement };
        assert_eq!(long.short_reason().len(), REASON_MAX);
        assert_eq!(Settlement { reason: format!("a{}", long.reason), ..long }.short_reason().len(), 1_023);
    }
}
