//! The limit on returning a record to the queue without a failed attempt.
//!
//! A released record is the oldest ready one, so a worker that always releases it would never get another. Releases are
//! counted in the leader's memory: the replicated number of returns also includes those that no worker caused, such as
//! a change of leader.

use super::QueuePartition;
use super::history::TOO_MANY_RELEASES;
use flotilla_machine::queue::{End, Settlement};
use flotilla_types::{LogIndex, Offset};

/// The default of `immediate_releases`.
pub(in crate::queue) const IMMEDIATE_MAX: u32 = 3;
/// The default of `max_releases`.
pub(in crate::queue) const RELEASES_MAX: u32 = 20;

impl QueuePartition {
    /// Counts that a worker returns a record without a result, and decides how that delivery ends. `delay_ms` is the delay
    /// that the worker requests.
    pub(in crate::queue) fn release(&self, (offset, since): (Offset, LogIndex), delay_ms: u64) -> End {
        if delay_ms > 0 {
            return End::Released { delay_ms };
        }
        let mut table = self.table.lock();
        let releases = table.count_release(offset, since);
        let delay_ms =
            match releases.saturating_sub(table.settings().immediate_releases.unwrap_or(IMMEDIATE_MAX)) {
                0 => 0,
                further => table.policy().backoff.delay_ms(further, self.env.core.random.bits()),
            };
        if releases <= table.settings().max_releases.unwrap_or(RELEASES_MAX) {
            return End::Released { delay_ms };
        }
        let lease = table.lease(offset);
        let delivered_at = lease.map_or_else(|| self.env.clock.wall(), |(lease, _)| lease.delivered_at);
        End::Failed { delay_ms, reason: TOO_MANY_RELEASES.to_owned(), delivered_at }
    }
}

/// A settlement that makes a record available again without counting a failed attempt.
pub(crate) fn released((offset, since): (Offset, LogIndex)) -> Settlement {
    Settlement::End { offset, since, how: End::Released { delay_ms: 0 } }
}
