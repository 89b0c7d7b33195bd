//! How a queue consumer behaves, with defaults and bounds.

use super::breaker::BreakerOptions;
use flotilla_types::limits;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Settings of a [`super::QueueConsumer`].
#[derive(Clone, Copy, Debug)]
pub struct QueueOptions {
    /// The maximum number of records in flight: running handlers, or unsettled records returned by
    /// [`receive`](super::QueueConsumer::receive). Default 1.
    pub concurrency: usize,
    /// The maximum number of prefetched records. With slow handlers, the worker prefetches only as many as it
    /// can start within about 200 ms. With zero, it requests a record only when it can start one. Default 500.
    pub prefetch: usize,
    /// The lease duration. The worker extends the lease of an in-flight record until the record is settled.
    /// If the worker crashes, the record is redelivered after this time. Default: zero, which means the
    /// group's `lease_duration`. Other values are clamped to between 1 s and 12 h.
    pub lease: Duration,
    /// The maximum total time for which a record is leased, even if its handler is still running. Default 12
    /// h.
    pub lease_max: Duration,
    /// Timeout of a settlement, including all retries. After it, the settlement fails with an unknown
    /// outcome. Default 60 s.
    pub settle_timeout: Duration,
    /// How long to wait for running handlers when stopping, and for settlements when closing. Default 30 s.
    pub close_timeout: Duration,
    /// The circuit breaker options.
    pub breaker: BreakerOptions,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self {
            concurrency: 1,
            prefetch: 500,
            lease: Duration::ZERO,
            lease_max: Duration::from_secs(12 * 3_600),
            settle_timeout: Duration::from_secs(60),
            close_timeout: Duration::from_secs(30),
            breaker: BreakerOptions::default(),
        }
    }
}

/// Records that one consumer has at most.
const RECORDS_MAX: usize = 10_000;

impl QueueOptions {
    /// The valid range of an explicit [`lease`](Self::lease).
    pub const LEASE: RangeInclusive<Duration> = Duration::from_secs(1)..=limits::QUEUE_LEASE_MAX;
    /// The valid range of a [handler timeout](super::QueueBuilder::handler_timeout).
    pub const HANDLER_TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(1)..=limits::QUEUE_LEASE_MAX;

    /// The same, with every value inside its bounds.
    pub(crate) fn bounded(mut self) -> Self {
        self.concurrency = self.concurrency.clamp(1, RECORDS_MAX);
        self.prefetch = self.prefetch.min(RECORDS_MAX);
        if !self.lease.is_zero() {
            // Leaders reject a longer extension, which the worker would treat as a lost lease.
            self.lease = self.lease.clamp(*Self::LEASE.start(), *Self::LEASE.end());
        }
        self.lease_max = self.lease_max.max(self.lease);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_are_such_as_leaders_give() {
        let lease = |lease| QueueOptions { lease, ..QueueOptions::default() }.bounded().lease;
        assert_eq!(lease(Duration::from_secs(24 * 3_600)), limits::QUEUE_LEASE_MAX);
        let second = Duration::from_secs(1);
        assert_eq!((lease(second / 2), lease(2 * second)), (second, 2 * second));
        assert_eq!(lease(Duration::ZERO), Duration::ZERO, "the group's lease applies");
    }
}
