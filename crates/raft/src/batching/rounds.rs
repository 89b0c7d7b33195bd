//! Decides how long a shard holds its next round, from the latency of earlier ones.
//!
//! The lowest latency is what the network and the disks take. The rest is time in queues for a CPU or a log writer, on any
//! replica, and only that time is a reason to wait: larger rounds shorten those queues. So a saturated cluster has one
//! round in flight per shard, and an idle one with a long round trip has many.

use flotilla_types::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;

/// With fewer proposals in flight, nothing is held.
const BUSY_PROPOSALS: usize = 4;
/// The interval between rounds, as a multiple of the queueing delay.
const INTERVAL_FACTOR: u32 = 2;
const INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_millis(100);
/// A sample has this share in an average.
const SMOOTHING: u32 = 8;

/// The entries that a leader has in flight, and their latency.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    in_flight: VecDeque<Round>,
    /// The sum over `in_flight`.
    proposals: usize,
    last_submitted: Option<Monotonic>,
    lowest_latency: Option<Duration>,
    mean_latency: Duration,
}

#[derive(Debug)]
struct Round {
    number: u64,
    proposals: usize,
    submitted: Monotonic,
    /// It had one proposal, and nothing else was in flight.
    is_alone: bool,
}

impl Rounds {
    pub fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub fn submit(&mut self, number: u64, proposals: usize, now: Monotonic) {
        self.proposals += proposals;
        self.in_flight.push_back(Round { number, proposals, submitted: now, is_alone: self.proposals == 1 });
        self.last_submitted = Some(now);
    }

    /// Removes the rounds up to `number`. `applied` is `None` if that one was rejected.
    pub fn complete(&mut self, number: u64, applied: Option<Monotonic>) {
        while let Some(round) = self.in_flight.pop_front_if(|round| round.number <= number) {
            self.proposals -= round.proposals;
            if let Some(applied) = applied.filter(|_| round.number == number) {
                self.record(applied.since(round.submitted), round.is_alone && self.proposals == 0);
            }
        }
    }

    fn record(&mut self, latency: Duration, is_unloaded: bool) {
        let average = |mean: Duration| (mean * (SMOOTHING - 1) + latency) / SMOOTHING;
        self.mean_latency = if self.lowest_latency.is_some() { average(self.mean_latency) } else { latency };
        self.lowest_latency = Some(match self.lowest_latency {
            // Only an unloaded shard can distinguish a longer round trip from queueing.
            Some(lowest) if lowest < latency && is_unloaded => average(lowest),
            Some(lowest) => lowest.min(latency),
            None => latency,
        });
    }

    /// How much longer the next round waits, if at all. Rounds are at least `interval_min` apart.
    pub fn hold(&self, now: Monotonic, interval_min: Duration) -> Option<Duration> {
        let interval = match self.in_flight.front().filter(|_| self.proposals >= BUSY_PROPOSALS) {
            Some(oldest) => {
                let latency = self.mean_latency.max(now.since(oldest.submitted));
                let queueing = latency.saturating_sub(self.lowest_latency.unwrap_or_default());
                (queueing * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)
            }
            None => Duration::ZERO,
        };
        let remaining = interval.max(interval_min).saturating_sub(now.since(self.last_submitted?));
        (!remaining.is_zero()).then_some(remaining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hold_follows_the_queueing_delay_and_not_the_round_trip() {
        let at = |ms| Monotonic(Duration::from_millis(ms));
        // The latency and size of the rounds after a first one of 20 ms, then the proposals in flight, their age, and the hold.
        for (case, (latency, size), in_flight, age, hold) in [
            ("few proposals", (60, 8), 3, 0, None),
            ("a long round trip", (20, 8), 8, 0, Some(1)),
            ("a long round trip, later", (20, 8), 8, 1, None),
            ("queueing", (30, 8), 8, 5, Some(15)),
            ("heavy queueing", (500, 8), 8, 0, Some(100)),
            ("an overdue round", (20, 8), 8, 45, Some(5)),
            ("a round that never commits", (20, 8), 8, 100, None),
            ("a round trip that became longer", (60, 1), 8, 1, None),
            ("a round trip that became shorter", (2, 8), 8, 1, None),
        ] {
            let (mut rounds, mut now) = (Rounds::default(), 0);
            for number in 0..200 {
                rounds.submit(number, size, at(now));
                now += if number == 0 { 20 } else { latency };
                rounds.complete(number, Some(at(now)));
            }
            rounds.submit(200, in_flight, at(now));
            let held = rounds.hold(at(now + age), Duration::ZERO);
            assert_eq!(held.map(|held| held.as_micros().div_ceil(1000)), hold, "{case}");
        }
    }
}
