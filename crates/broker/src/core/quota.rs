//! Charges callers' quotas, and throttles the callers that exceed them.

use super::Core;
use crate::access::quotas::Used;
use crate::context::Context;
use crate::telemetry::metrics::BoundLabel;
use flotilla_types::{Failure, Principal, Reason};
use std::time::Duration;

/// How often a throttled caller checks whether its quota has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Core {
    /// Adds to the caller's usage, and returns the throttle time of its next request.
    pub fn charge(&self, caller: &Context, used: Used, amount: u64) -> Duration {
        let principal = match &caller.principal {
            Principal::Administrator => return Duration::ZERO,
            Principal::Named(name) => Some(name),
            Principal::Anonymous => None,
        };
        let routes = self.routes.load();
        if routes.access.quotas().is_empty() {
            return Duration::ZERO;
        }
        let limit = routes.access.quotas().find(
            principal.map(|name| flotilla_types::principal::rule_name(name)),
            caller.client_id.as_deref(),
            |limits| used.limit(limits),
        );
        limit.map_or(Duration::ZERO, |limit| {
            self.quotas.charge(
                (principal, caller.client_id.as_ref()),
                limit,
                (used, amount),
                self.clock.monotonic(),
            )
        })
    }

    /// Waits until a caller may use more.
    pub async fn await_quota(&self, caller: &Context, used: Used) {
        self.await_quota_for(caller, used, Duration::MAX).await;
    }

    /// The same, but no longer than `limit`. Returns the remaining throttle time.
    pub async fn await_quota_for(&self, caller: &Context, used: Used, limit: Duration) -> Duration {
        let mut throttle = self.charge(caller, used, 0);
        if throttle.is_zero() {
            return throttle;
        }
        let begun = self.clock.monotonic();
        self.metrics.quota_waits.get_or_create(&BoundLabel { bound: used.name() }).inc();
        while !throttle.is_zero() {
            let left = limit.saturating_sub(self.clock.monotonic().since(begun));
            if left.is_zero() {
                break;
            }
            tokio::time::sleep(throttle.min(left).min(POLL_INTERVAL)).await;
            throttle = self.charge(caller, used, 0);
        }
        throttle
    }

    /// Like [`Core::await_quota_for`], but fails if the caller is still throttled after `limit`.
    pub async fn require_quota(&self, caller: &Context, used: Used, limit: Duration) -> Result<(), Failure> {
        let left = self.await_quota_for(caller, used, limit).await;
        if left.is_zero() {
            return Ok(());
        }
        let message = format!(
            "the {} quota of {} is exceeded; retry in {}s",
            used.name(),
            caller.principal,
            left.as_secs() + 1
        );
        Err(Failure::new(Reason::QuotaExceeded, message).retry_after(left))
    }
}
