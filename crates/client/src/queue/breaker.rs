//! The worker's side of the circuit breaker. The nodes decide which jobs it receives, so it only passes them its options,
//! and protects the jobs that it has prefetched.

use super::Key;
use super::notice::Notice;
use super::shared::Shared;
use flotilla_proto::convert::{duration_from_wire, duration_to_wire};
use flotilla_proto::v1::receive_request::TenantBreaker;
use flotilla_proto::v1::receive_response::Breaker;
use std::time::Duration;

/// The API's limit on a pause.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// Options of the circuit breaker. After consecutive failures, a node delivers one job at a time until one succeeds.
///
/// With the defaults, the worker uses the breaker of its queue, unless the queue's setting `circuit_breaker` is false.
/// With other values, it has its own at each node. In a group with [`fair_by`](super::admin::QueueChanges::fair_by), a
/// failing tenant is paused without the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerOptions {
    /// The number of consecutive failures that opens the breaker. With zero, no breaker applies to the worker. Default 10.
    pub failures: u32,
    /// The pause before the first probe. It doubles after each failed probe. Default 1 s.
    pub pause: Duration,
    /// The upper limit for that pause, at most 1 h. Default 10 s.
    pub pause_max: Duration,
}

impl Default for BreakerOptions {
    fn default() -> Self {
        Self { failures: 10, pause: Duration::from_secs(1), pause_max: Duration::from_secs(10) }
    }
}

impl BreakerOptions {
    pub(crate) const fn is_enabled(self) -> bool {
        self.failures > 0
    }

    /// `None` unless the worker has its own breaker.
    pub(crate) fn to_wire(self) -> Option<TenantBreaker> {
        (self.is_enabled() && self != Self::default()).then(|| TenantBreaker {
            failures: i32::try_from(self.failures).unwrap_or(i32::MAX),
            pause: Some(duration_to_wire(self.pause.min(PAUSE_MAX))),
            pause_max: Some(duration_to_wire(self.pause_max.min(PAUSE_MAX))),
        })
    }
}

/// The state of the circuit breaker, as the nodes have last reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BreakerState {
    /// Records are delivered normally.
    #[default]
    Closed,
    /// The worker waits for the next probe.
    Open,
    /// The breaker is open, and a record is being processed. Its success closes the breaker.
    HalfOpen,
}

/// Follows the report of a partition's leader. The leaders of the other partitions usually repeat it.
pub(super) fn update(shared: &Shared, key: &Key, report: &Breaker) {
    let now = shared.now();
    let opened = shared.change(|inside| {
        inside.leases.release_prefetched(key, now);
        let has_opened = report.open && !std::mem::replace(&mut inside.is_breaker_open, true);
        has_opened.then(|| inside.leases.last_error().to_owned())
    });
    if let Some(reason) = opened {
        let pause =
            report.pause.and_then(|pause| duration_from_wire("pause", pause).ok()).unwrap_or_default();
        shared.notify(Notice::Paused { failures: report.failures.unsigned_abs(), pause, reason });
    } else if !report.open && shared.look(|inside| std::mem::take(&mut inside.is_breaker_open)) {
        shared.notify(Notice::Resumed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_receive_other_options_than_the_defaults_within_their_limits() {
        let options = BreakerOptions { failures: u32::MAX, pause: Duration::MAX, pause_max: Duration::MAX };
        let hour = Some(duration_to_wire(PAUSE_MAX));
        assert_eq!(
            options.to_wire(),
            Some(TenantBreaker { failures: i32::MAX, pause: hour, pause_max: hour })
        );
        assert_eq!(BreakerOptions { failures: 0, ..options }.to_wire(), None);
        assert_eq!(BreakerOptions::default().to_wire(), None);
    }
}
