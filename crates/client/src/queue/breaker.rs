//! The circuit breaker: handlers that fail one after the other are given a rest, so that what they depend on can
//! recover and records do not use up their attempts.
//!
//! | State | Records begin | Left when |
//! | --- | --- | --- |
//! | Closed | as there are places | so many handlers in a row have failed |
//! | Open | none; what waits here goes to other workers | its pause is over |
//! | Half open | one | it ends well (closed), or fails (open, for twice as long) |
//!
//! The probe is a fresh record, one without a failed attempt, if there is one: the failure of a record that failed before
//! does not distinguish an outage from a bad record. Such a failure therefore only delays the next probe of that kind.

use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1::receive_request::{Probe, TenantBreaker};
use flotilla_types::Monotonic;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The API's limit on the pauses of a tenant.
const TENANT_PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// The number of tenants whose failures are counted.
const TENANTS_MAX: usize = 256;

/// Options of the circuit breaker, which pauses handlers after consecutive failures.
///
/// In a group with [`fair_by`](super::admin::QueueChanges::fair_by), the leaders apply these options to each tenant, with
/// pauses of at most an hour. The worker's own breaker then counts each tenant only once in a series of failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BreakerOptions {
    /// The number of consecutive failures that opens the breaker. Zero disables it. Default 10.
    pub failures: u32,
    /// How long the breaker initially stays open. The time doubles after each failed probe. Default 1 s.
    pub pause: Duration,
    /// The upper limit for that time. Default 60 s.
    pub pause_max: Duration,
}

impl Default for BreakerOptions {
    fn default() -> Self {
        Self { failures: 10, pause: Duration::from_secs(1), pause_max: Duration::from_secs(60) }
    }
}

impl BreakerOptions {
    /// `None` if the breaker is disabled.
    pub(crate) fn to_wire(self) -> Option<TenantBreaker> {
        (self.failures > 0).then(|| TenantBreaker {
            failures: i32::try_from(self.failures).unwrap_or(i32::MAX),
            pause: Some(duration_to_wire(self.pause.min(TENANT_PAUSE_MAX))),
            pause_max: Some(duration_to_wire(self.pause_max.min(TENANT_PAUSE_MAX))),
        })
    }
}

/// The state of the circuit breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BreakerState {
    /// Records are passed to handlers normally.
    #[default]
    Closed,
    /// No records are passed to handlers until the pause ends.
    Open,
    /// A single record is passed to a handler as a probe.
    HalfOpen,
}

#[derive(Debug)]
pub(crate) struct Breaker {
    options: BreakerOptions,
    state: BreakerState,
    /// Since the last success.
    failures: u32,
    /// The tenants that were counted while it was closed; at most `options.failures`.
    tenants: BTreeSet<u64>,
    /// Probes in a row that have failed.
    tries: u32,
    /// Of these, the fresh records.
    fresh_tries: u32,
    /// The end of the pause for fresh records.
    until: Monotonic,
    /// The end of the pause for all other records; never before `until`.
    retries_until: Monotonic,
    probe: Probe,
}

impl Breaker {
    pub(crate) fn new(options: BreakerOptions) -> Self {
        Self {
            options,
            state: BreakerState::Closed,
            failures: 0,
            tenants: BTreeSet::new(),
            tries: 0,
            fresh_tries: 0,
            until: Monotonic::default(),
            retries_until: Monotonic::default(),
            probe: Probe::Unspecified,
        }
    }

    pub(crate) fn state(&self) -> BreakerState {
        self.state
    }

    /// Which records leaders are to deliver.
    pub(crate) fn probe(&self) -> Probe {
        self.probe
    }

    /// Failures since the last success.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// The time until [`Self::try_again`] is due; `None` if no pause is running.
    pub(crate) fn rest(&self, now: Monotonic) -> Option<Duration> {
        match self.state {
            BreakerState::Open => Some(self.until.since(now)),
            BreakerState::HalfOpen if self.probe == Probe::FreshOnly => Some(self.retries_until.since(now)),
            BreakerState::HalfOpen | BreakerState::Closed => None,
        }
    }

    /// The pause is over.
    pub(crate) fn try_again(&mut self) {
        if self.state != BreakerState::Closed {
            let is_early = self.state == BreakerState::Open && self.until < self.retries_until;
            self.probe = if is_early { Probe::FreshOnly } else { Probe::FreshFirst };
            self.state = BreakerState::HalfOpen;
        }
    }

    /// A handler ended well.
    pub(crate) fn succeeded(&mut self) {
        // One that was begun before the breaker opened says nothing about now.
        if self.state != BreakerState::Open {
            *self = Self::new(self.options);
        }
    }

    /// A handler failed on a record that is fresh, or has failed before.
    pub(crate) fn failed(&mut self, now: Monotonic, is_fresh: bool, tenant: Option<u64>) {
        // A failed probe always starts another pause, or an outage would use up the attempts of every tenant.
        if self.state == BreakerState::Closed && tenant.is_some_and(|tenant| !self.tenants.insert(tenant)) {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        let opens = match self.state {
            BreakerState::Closed => self.options.failures > 0 && self.failures >= self.options.failures,
            BreakerState::HalfOpen => true,
            BreakerState::Open => false,
        };
        if opens {
            if self.state == BreakerState::HalfOpen {
                self.tries = self.tries.saturating_add(1);
                self.fresh_tries = self.fresh_tries.saturating_add(u32::from(is_fresh));
            }
            let BreakerOptions { pause, pause_max, .. } = self.options;
            let end = |tries: u32| now.plus(pause.saturating_mul(1 << tries.min(16)).min(pause_max));
            (self.until, self.retries_until) = (end(self.fresh_tries), end(self.tries));
            self.state = BreakerState::Open;
        }
    }
}

/// The consecutive failures of each tenant, the most recent first. Leaders pause a failing tenant, but only the worker can
/// protect the records that it has prefetched.
#[derive(Debug, Default)]
pub(crate) struct TenantFailures(VecDeque<(u64, u32)>);

impl TenantFailures {
    /// Returns the tenant's consecutive failures after this result.
    pub(crate) fn record(&mut self, tenant: u64, has_failed: bool) -> u32 {
        let earlier = self.0.iter().position(|(of, _)| *of == tenant).and_then(|at| self.0.remove(at));
        if !has_failed {
            return 0;
        }
        let failures = earlier.map_or(1, |(_, failures)| failures.saturating_add(1));
        self.0.push_front((tenant, failures));
        self.0.truncate(TENANTS_MAX);
        failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn breaker(failures: u32) -> Breaker {
        Breaker::new(BreakerOptions { failures, pause: SECOND, pause_max: 3 * SECOND })
    }

    fn at(seconds: u64) -> Monotonic {
        Monotonic(Duration::from_secs(seconds))
    }

    #[test]
    fn only_failures_in_a_row_open_it() {
        let mut breaker = breaker(3);
        for failed in [true, true, false, true, true] {
            if failed {
                breaker.failed(at(0), true, None);
            } else {
                breaker.succeeded();
            }
            assert_eq!(breaker.state(), BreakerState::Closed);
        }
        breaker.failed(at(5), true, None);
        assert_eq!((breaker.state(), breaker.rest(at(5))), (BreakerState::Open, Some(SECOND)));
        breaker.succeeded();
        assert_eq!(breaker.state(), BreakerState::Open, "that handler was begun before");
    }

    #[test]
    fn a_failed_try_doubles_the_pause_up_to_its_bound_and_a_success_closes() {
        let mut breaker = breaker(1);
        breaker.failed(at(0), true, None);
        for pause in [2, 3, 3] {
            breaker.try_again();
            assert_eq!((breaker.state(), breaker.rest(at(0))), (BreakerState::HalfOpen, None));
            breaker.failed(at(10), true, None);
            assert_eq!(breaker.rest(at(10)), Some(pause * SECOND));
        }
        breaker.try_again();
        breaker.succeeded();
        assert_eq!(breaker.state(), BreakerState::Closed);
        breaker.failed(at(20), true, None);
        assert_eq!(breaker.rest(at(20)), Some(SECOND), "short at first again");
    }

    #[test]
    fn records_that_failed_before_do_not_delay_the_probe_of_a_fresh_one() {
        let mut breaker = breaker(1);
        breaker.failed(at(0), true, None);
        breaker.try_again();
        for pause in [2, 3, 3] {
            assert_eq!((breaker.probe(), breaker.rest(at(0))), (Probe::FreshFirst, None));
            breaker.failed(at(10), false, None);
            assert_eq!(breaker.rest(at(10)), Some(SECOND));
            breaker.try_again();
            assert_eq!((breaker.probe(), breaker.rest(at(10))), (Probe::FreshOnly, Some(pause * SECOND)));
            breaker.try_again();
        }
        breaker.succeeded();
        assert_eq!(breaker.probe(), Probe::Unspecified);
    }

    #[test]
    fn each_tenant_counts_once_in_a_series_of_failures() {
        use BreakerState::{Closed, Open};
        // A letter is a failure of that tenant, `-` one without a tenant, `+` a success, and `.` the end of a pause.
        for (events, expected) in [
            ("aaaabbab", Closed),
            ("aabbc", Open),
            ("aa--", Open),
            ("ab+cc", Closed),
            ("ab+abc", Open),
            ("abc.a", Open),
        ] {
            let mut breaker = breaker(3);
            for event in events.bytes() {
                match event {
                    b'+' => breaker.succeeded(),
                    b'.' => breaker.try_again(),
                    tenant => breaker.failed(at(0), true, (tenant != b'-').then_some(tenant.into())),
                }
            }
            assert_eq!(breaker.state(), expected, "{events}");
        }
    }

    #[test]
    fn only_its_own_success_resets_the_failures_of_a_tenant() {
        let mut tenants = TenantFailures::default();
        let results = [(1, true), (2, false), (1, true), (2, true), (1, false), (1, true)];
        assert_eq!(
            results.map(|(tenant, has_failed)| tenants.record(tenant, has_failed)),
            [1, 0, 2, 1, 0, 1]
        );
    }

    #[test]
    fn leaders_receive_options_within_their_limits() {
        let options = BreakerOptions { failures: u32::MAX, pause: Duration::MAX, pause_max: Duration::MAX };
        let hour = Some(duration_to_wire(TENANT_PAUSE_MAX));
        assert_eq!(
            options.to_wire(),
            Some(TenantBreaker { failures: i32::MAX, pause: hour, pause_max: hour })
        );
        assert_eq!(BreakerOptions { failures: 0, ..options }.to_wire(), None);
    }

    #[test]
    fn without_a_number_of_failures_it_never_opens() {
        let mut breaker = breaker(0);
        (0..1_000).for_each(|_| breaker.failed(at(0), true, None));
        assert_eq!(breaker.state(), BreakerState::Closed);
    }
}
