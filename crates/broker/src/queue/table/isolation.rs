//! Keeps a bad record from using up the attempts of the records that are delivered with it.
//!
//! A crash fails all records of its worker, and a share consumer commonly releases a whole poll for one of its records.
//! After either, a record's last attempt is delivered alone: to a worker without other records after a crash, and in a poll
//! without other records after a release.

use super::{Entry, Holder, State, Table};
use crate::queue::types::request::Side;
use flotilla_types::{Offset, TimestampMs};

/// The default of `isolate_after`.
const ISOLATE_AFTER: u32 = 3;

/// The counts at which the deliveries of a record change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The failures after which it is dead-lettered.
    pub attempts: u32,
    /// The crashes after which it is delivered alone, or 0 if it never is.
    crashes: u32,
    /// The failures after which the batches of share consumers get smaller. It is Kafka's number.
    full_batches: u32,
}

impl Limits {
    /// Whether the group protects records from the failures of others.
    pub const fn isolates(self) -> bool {
        self.crashes > 0
    }
}

impl Table {
    pub(super) fn limits(&self) -> Limits {
        Limits {
            attempts: self.settings.max_attempts(self.policy.max_deliveries),
            crashes: self.settings.isolate_after.unwrap_or(ISOLATE_AFTER),
            full_batches: self.policy.max_deliveries.div_ceil(2).max(2),
        }
    }

    /// Like `holdings`. With a time, the records that were delivered before it do not count, unless a crash has isolated them.
    pub fn holdings_since(&self, holder: Holder, time: Option<TimestampMs>) -> (usize, bool) {
        let Some(time) = time else { return self.holdings(holder) };
        let held = self.held.get(&holder).into_iter().flatten().filter_map(|offset| self.entries.get(offset));
        held.fold((0, false), |(count, has_alone), entry| {
            let is_alone = entry.goes_alone(self.limits());
            let is_recent = matches!(entry.state, State::Leased(lease) if lease.delivered_at >= time);
            if is_recent || (is_alone && entry.crashes > 0) {
                (count + 1, has_alone || is_alone)
            } else {
                (count, has_alone)
            }
        })
    }

    /// Whether a record that has crashed waits to be delivered alone.
    pub fn has_crashed_record(&self, side: Side) -> bool {
        self.lane(side)
            .alone
            .iter()
            .any(|offset| self.entries.get(offset).is_some_and(|entry| entry.crashes > 0))
    }

    /// Whether a failure of another record of its worker would dead-letter this one, which was not delivered alone.
    pub fn may_be_bystander(&self, offset: Offset) -> bool {
        self.entries.get(&offset).is_some_and(|entry| {
            self.limits().isolates()
                && entry.is_last_retry(self.limits())
                && !entry.is_suspect()
                && matches!(entry.state, State::Leased(lease) if self.crowded.contains(&lease.holder))
        })
    }
}

impl Entry {
    pub(super) const fn goes_alone(&self, limits: Limits) -> bool {
        limits.isolates()
            && (self.crashes >= limits.crashes || (self.is_suspect() && self.failures + 1 >= limits.attempts))
    }

    /// The most records of a delivery that includes this one. As in Kafka, each further release halves it, so that few
    /// healthy records reach their last attempt. `requested` replaces the size of a batch that is not known.
    pub(super) fn batch_limit(&self, limits: Limits, requested: usize) -> Option<usize> {
        let halvings =
            self.failures.checked_sub(limits.full_batches).filter(|_| self.was_released_in_batch)?;
        let batch = self.batch.map_or(requested, |batch| batch.get().into());
        Some(batch.checked_shr(halvings + 1).unwrap_or(0).max(1))
    }

    /// Whether another record may have caused a failure of this one.
    const fn is_suspect(&self) -> bool {
        self.crashes > 0 || self.was_released_in_batch
    }

    const fn is_last_retry(&self, limits: Limits) -> bool {
        self.failures > 0 && self.failures + 1 >= limits.attempts
    }
}
