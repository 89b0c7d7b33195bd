//! Slows down the detection of unresponsive nodes while the whole cluster is slow.
//!
//! To a fixed timeout, an overloaded cluster looks like a node that hangs. If a thousand clients then repeat their metadata
//! requests and reconnect, they add to the overload until it sustains itself. A single node that hangs is still detected
//! quickly, because the other nodes respond quickly.
//!
//! - A partition checks its leader after three times the latency of its last response, and `OVERLOADED` causes only such a
//!   check.
//! - If the watch stalls at two nodes within 10 s, it uses a control connection for 30 s, which is not pinged every second.
//!   During that time, a consumer can take 15 s to notice that the watched node hangs.

use super::LEADER_CHECK_EVERY;
use crate::connection::Lane;
use flotilla_types::Monotonic;
use std::time::Duration;

/// Bounds on the time after which a metadata request is also sent to the next node.
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(200);
const HEDGE_DELAY_MAX: Duration = Duration::from_secs(2);
/// Leader checks are apart by this multiple of the latency of metadata requests, up to the maximum.
const CHECK_LATENCIES: u32 = 8;
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// A watch that fails sooner was refused or reset, which does not indicate overload.
const STALL_MIN: Duration = Duration::from_secs(1);
/// Stalls at two nodes within this time indicate overload.
const STALL_WINDOW: Duration = Duration::from_secs(10);
/// How long the watch then shares the control connection, which is already open and has a longer ping timeout.
const SHARED_WATCH_TIME: Duration = Duration::from_secs(30);

/// How long a partition waits for a response before it checks the leader, if its last response took `latency`.
pub(crate) fn leader_check_delay(latency: Duration) -> Duration {
    latency.saturating_mul(3).clamp(LEADER_CHECK_EVERY, CHECK_INTERVAL_MAX)
}

#[derive(Debug)]
pub(super) struct Pacing {
    /// The latency of the last metadata request that succeeded or timed out.
    latency: Duration,
    leader_checked: Monotonic,
    /// The endpoint and the end of the last watch that stalled.
    last_stall: Option<(String, Monotonic)>,
    shares_until: Monotonic,
}

impl Pacing {
    pub fn new(now: Monotonic) -> Self {
        Self { latency: Duration::ZERO, leader_checked: now, last_stall: None, shares_until: now }
    }

    pub fn record_latency(&mut self, latency: Duration) {
        self.latency = latency;
    }

    pub fn hedge_delay(&self) -> Duration {
        self.latency.saturating_mul(2).clamp(HEDGE_DELAY_MIN, HEDGE_DELAY_MAX)
    }

    /// Returns whether a leader check is due, and if so, counts it.
    pub fn start_leader_check(&mut self, now: Monotonic) -> bool {
        let interval = self.latency.saturating_mul(CHECK_LATENCIES);
        let is_due =
            now.since(self.leader_checked) >= interval.clamp(LEADER_CHECK_EVERY / 2, CHECK_INTERVAL_MAX);
        if is_due {
            self.leader_checked = now;
        }
        is_due
    }

    /// Records that a watch, or the attempt to start one, has failed.
    pub fn record_watch_failure(&mut self, endpoint: &str, started: Monotonic, now: Monotonic) {
        if now.since(started) < STALL_MIN {
            return;
        }
        let previous = self.last_stall.replace((endpoint.to_owned(), now));
        if previous.is_some_and(|(other, at)| other != endpoint && now.since(at) <= STALL_WINDOW) {
            self.shares_until = now.plus(SHARED_WATCH_TIME);
        }
    }

    /// Returns the lane of the next watch, and the time after which that watch must end.
    pub fn watch_lane(&self, now: Monotonic) -> (Lane, Option<Duration>) {
        if now < self.shares_until {
            (Lane::Control, Some(self.shares_until.since(now)))
        } else {
            (Lane::Metadata, None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic(Duration::from_millis(ms))
    }

    #[test]
    fn requests_become_rarer_as_responses_become_slower() {
        // Latency, hedge delay, and leader checks in one minute. The last row shows the recovery.
        let mut pacing = Pacing::new(at(0));
        let rows = [(1, 200, 120), (250, 500, 30), (750, 1500, 10), (3000, 2000, 6), (1, 200, 120)];
        for ((latency, hedge_delay, checks), minute) in rows.into_iter().zip(0..) {
            pacing.record_latency(Duration::from_millis(latency));
            let due =
                (1..=600).filter(|tick| pacing.start_leader_check(at(minute * 60_000 + tick * 100))).count();
            assert_eq!((pacing.hedge_delay().as_millis(), due), (hedge_delay, checks), "{latency} ms");
        }
    }

    #[test]
    fn a_leader_is_checked_only_when_it_is_slower_than_before() {
        for (latency, delay) in [(0, 1_000), (333, 1_000), (2_000, 6_000), (30_000, 10_000)] {
            assert_eq!(leader_check_delay(Duration::from_millis(latency)).as_millis(), delay, "{latency} ms");
        }
    }

    #[test]
    fn the_watch_shares_a_connection_only_after_stalls_at_two_nodes() {
        // A watch at node `a` fails after 20 s. The next one's endpoint, start and failure follow.
        for (case, endpoint, started, failed, is_shared) in [
            ("another node stalls", "b", 20_000, 22_000, true),
            ("the same node still hangs", "a", 20_000, 22_000, false),
            ("another node refuses the connection", "b", 20_000, 20_005, false),
            ("another node fails much later", "b", 20_000, 31_000, false),
        ] {
            let mut pacing = Pacing::new(at(0));
            pacing.record_watch_failure("a", at(0), at(20_000));
            assert_eq!(pacing.watch_lane(at(20_000)), (Lane::Metadata, None), "{case}");
            pacing.record_watch_failure(endpoint, at(started), at(failed));
            let expected =
                if is_shared { (Lane::Control, Some(SHARED_WATCH_TIME)) } else { (Lane::Metadata, None) };
            assert_eq!(pacing.watch_lane(at(failed)), expected, "{case}");
            assert_eq!(
                pacing.watch_lane(at(failed).plus(SHARED_WATCH_TIME)),
                (Lane::Metadata, None),
                "{case}"
            );
        }
    }
}
