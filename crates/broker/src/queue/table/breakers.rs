//! The state of a worker's circuit breakers, by tenant.

use crate::queue::types::request::TenantBreaker;
use flotilla_types::TimestampMs;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Breakers(pub BTreeMap<u64, Breaker>);

#[derive(Debug, Default)]
pub(super) struct Breaker {
    pub failures: u32,
    pub is_open: bool,
    /// The time of the last failure or probe.
    pub since: TimestampMs,
    /// Deliveries that started until then have no effect.
    pub opened_at: TimestampMs,
    pub failed_probes: u32,
    pub failed_fresh_probes: u32,
}

impl Breaker {
    pub fn is_due(&self, options: TenantBreaker, failed_probes: u32, now: TimestampMs) -> bool {
        let pause = options.pause.saturating_mul(1 << failed_probes.min(16)).min(options.pause_max);
        u128::from(now.abs_diff(self.since)) >= pause.as_millis()
    }
}
