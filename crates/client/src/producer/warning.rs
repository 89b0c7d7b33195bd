//! Warnings about record fields that the cluster accepts although they do not have their usual effect.

use crate::admin::warnings;
use crate::client::Inner;
use crate::record::{Encodable, RecordTimes};
use flotilla_types::{Clock, TopicName, shell};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// Reports that a field of a queued record does not have its usual effect. The record is sent regardless. See
/// [`Producer::take_warnings`](super::Producer::take_warnings).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    /// The record's topic.
    pub topic: TopicName,
    /// The condition that is not met.
    pub kind: WarningKind,
}

/// The cause of a [`Warning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WarningKind {
    /// The record has a message ID, but the topic has no deduplication window.
    NoDedupWindow,
    /// The record has a message ID, but its key or the caller selects one of several partitions. Each
    /// partition deduplicates separately.
    DedupPerPartition,
    /// The record's expiry time has passed, or is not after its delivery time.
    ExpiresBeforeDelivery,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = &self.topic;
        match self.kind {
            WarningKind::NoDedupWindow => write!(
                f,
                "message ids are not deduplicated, because topic {topic} has no deduplication window; set one \
                 with `{}`",
                shell::command("topic update", &[topic.as_str()], &[("--dedup-window", Some("10m"))])
            ),
            WarningKind::DedupPerPartition => write!(
                f,
                "message ids are deduplicated per partition of topic {topic}: a duplicate is detected only if it \
                 has the same key or explicit partition as the original"
            ),
            WarningKind::ExpiresBeforeDelivery => write!(
                f,
                "a record for topic {topic} expires before it can be delivered, so queue groups will dead-letter it"
            ),
        }
    }
}

/// Where a record is sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Destination {
    /// Whether the topic has a deduplication window, if that is known.
    pub deduplicates: Option<bool>,
    pub partitions: u32,
    /// Whether the caller selected the partition.
    pub is_explicit: bool,
}

/// The warnings that apply to a record.
pub(super) fn kinds(
    record: &Encodable,
    to: Destination,
    clock: &dyn Clock,
) -> impl Iterator<Item = WarningKind> + use<> {
    let of_id = record.message_id().and_then(|id| {
        let is_routed_by_id = !to.is_explicit && record.routing_key() == Some(id.as_bytes());
        if to.deduplicates? {
            (to.partitions > 1 && !is_routed_by_id).then_some(WarningKind::DedupPerPartition)
        } else {
            Some(WarningKind::NoDedupWindow)
        }
    });
    let RecordTimes { deliver_at, expire_at } = record.times();
    let is_late = expire_at.is_some_and(|expiry| expiry <= clock.wall() || Some(expiry) <= deliver_at);
    of_id.into_iter().chain(is_late.then_some(WarningKind::ExpiresBeforeDelivery))
}

/// For a topic's first record with a delivery or expiry time: a task that logs the warnings of a node.
pub(super) fn check_times(
    client: &Arc<Inner>,
    topic: &TopicName,
    warned: &AtomicU8,
    record: &Encodable,
) -> Option<impl Future<Output = ()> + use<>> {
    const CHECKED: u8 = 1 << 7;
    const TIMEOUT: Duration = Duration::from_secs(2);
    let RecordTimes { deliver_at, expire_at } = record.times();
    if deliver_at.or(expire_at).is_none() || warned.fetch_or(CHECKED, Ordering::Relaxed) & CHECKED != 0 {
        return None;
    }
    let delay_ms =
        deliver_at.map_or(0, |at| at.saturating_sub(client.options.clock.wall()).max(0).unsigned_abs());
    let (client, topic, delay) =
        (Arc::clone(client), topic.clone(), Duration::from_secs(delay_ms.div_ceil(1000)));
    Some(async move {
        let check = warnings::of_record_times(&client, topic.as_str(), delay);
        if let Ok(Ok(found)) = tokio::time::timeout(TIMEOUT, check).await {
            warnings::log(&found);
        }
    })
}

/// The warnings that the application has not taken: at most one per topic and kind.
#[derive(Debug, Default)]
pub(super) struct Warnings(Mutex<Vec<Warning>>);

impl Warnings {
    /// Logs and stores a warning, unless its bit in the topic's `warned` is already set.
    pub(super) fn raise(&self, topic: &TopicName, warned: &AtomicU8, kind: WarningKind) {
        let bit = 1_u8 << (kind as u8);
        if warned.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
            let warning = Warning { topic: topic.clone(), kind };
            tracing::warn!(%topic, "{warning}");
            self.0.lock().push(warning);
        }
    }

    pub(super) fn take(&self) -> Vec<Warning> {
        std::mem::take(&mut *self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::WarningKind::{DedupPerPartition, ExpiresBeforeDelivery, NoDedupWindow};
    use super::*;
    use crate::record::{Record, TimedRecord};
    use flotilla_types::time::SystemClock;

    #[test]
    fn each_unmet_condition_has_a_warning() {
        let to =
            |deduplicates, partitions, is_explicit| Destination { deduplicates, partitions, is_explicit };
        let with_id = || Record::new("v").message_id("id");
        let (on, off, never) = (Some(true), Some(false), i64::MAX);
        let cases: [(TimedRecord, Destination, &[WarningKind]); 14] = [
            (Record::new("v").key("k").into(), to(off, 6, true), &[]),
            (with_id().into(), to(off, 1, false), &[NoDedupWindow]),
            (with_id().key("k").into(), to(off, 6, false), &[NoDedupWindow]),
            (with_id().key("k").into(), to(None, 6, false), &[]),
            (with_id().into(), to(on, 6, false), &[]),
            (with_id().key("id").into(), to(on, 6, false), &[]),
            (with_id().key("k").into(), to(on, 6, false), &[DedupPerPartition]),
            (with_id().into(), to(on, 6, true), &[DedupPerPartition]),
            (with_id().key("k").into(), to(on, 1, true), &[]),
            (Record::new("v").deliver_at(never), to(off, 1, false), &[]),
            (Record::new("v").expire_at(never), to(off, 1, false), &[]),
            (Record::new("v").deliver_at(never - 1).expire_at(never), to(off, 1, false), &[]),
            (
                Record::new("v").deliver_at(never).expire_at(never),
                to(off, 1, false),
                &[ExpiresBeforeDelivery],
            ),
            (with_id().expire_at(1), to(off, 1, false), &[NoDedupWindow, ExpiresBeforeDelivery]),
        ];
        for (record, destination, expected) in cases {
            let encodable = Encodable::new(record.clone(), 1, false).unwrap();
            let found: Vec<WarningKind> = kinds(&encodable, destination, &SystemClock::new()).collect();
            assert_eq!(found, expected, "{record:?} to {destination:?}");
        }
    }

    #[test]
    fn a_warning_is_raised_once_per_topic() {
        let (warnings, topic, warned) = (Warnings::default(), TopicName::new("t").unwrap(), AtomicU8::new(0));
        let raise = |raised: [WarningKind; 2]| {
            raised.into_iter().for_each(|kind| warnings.raise(&topic, &warned, kind));
            warnings.take().into_iter().map(|warning| warning.kind).collect::<Vec<_>>()
        };
        assert_eq!(raise([NoDedupWindow, NoDedupWindow]), [NoDedupWindow]);
        assert_eq!(raise([NoDedupWindow, ExpiresBeforeDelivery]), [ExpiresBeforeDelivery]);
    }
}
