//! The settlements with which the records of share consumers end.

use crate::queue::QueueManager;
use crate::queue::delivery::settle::SETTLEMENTS_MAX;
use crate::queue::partition::QueuePartition;
use crate::queue::types::request::{Outcome, Settlement};
use bytes::Bytes;
use flotilla_machine::queue::{CONSUMER_CLOSED, CONSUMER_RELEASED};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, Reason};
use std::time::Duration;

/// Kafka's acknowledgements have no reason. That of a retry records that it may be meant for another record.
pub(super) fn acknowledgement(id: Bytes, outcome: Outcome) -> Settlement {
    let reason = if outcome == Outcome::Retry { CONSUMER_RELEASED.to_owned() } else { String::new() };
    Settlement { reason, ..Settlement::new(id, outcome) }
}

pub(super) fn on_close(queue: &QueuePartition, id: Bytes) -> Settlement {
    let uses_attempt = queue.table().settings().close_uses_attempt == Some(true);
    if uses_attempt { crash(id, CONSUMER_CLOSED) } else { acknowledgement(id, Outcome::Release) }
}

pub(super) fn crash(id: Bytes, reason: &str) -> Settlement {
    Settlement {
        delay: Some(Duration::ZERO),
        reason: reason.to_owned(),
        ..Settlement::new(id, Outcome::Retry)
    }
}

/// Returns the failure of each settlement.
pub(super) async fn settle(
    manager: &QueueManager,
    group: &GroupId,
    settlements: Vec<Settlement>,
) -> Vec<Option<Failure>> {
    let mut failures = Vec::with_capacity(settlements.len());
    for chunk in settlements.chunks(SETTLEMENTS_MAX) {
        let settled = manager.settle(None, group, chunk.to_vec()).await;
        failures.extend(settled.unwrap_or_else(|error| vec![Some(error.describe()); chunk.len()]));
    }
    failures
}

/// Whether the consumer may still hold a record after its settlement has failed.
pub(super) fn may_be_held(failure: &Failure) -> bool {
    use Reason::{InvalidRecordState, LeaseExpired, OffsetOutOfRange, UnknownTopicOrPartition};
    failure.outcome_unknown
        || !matches!(
            failure.reason,
            LeaseExpired | InvalidRecordState | OffsetOutOfRange | UnknownTopicOrPartition
        )
}
