//! Limits the records that wait at a subscriber to about one second of its work, because a rebalance waits for them.
//!
//! Records before the latest acknowledged one are in progress, so they do not count. A subscriber that acknowledges nothing
//! may be collecting a batch or running many slow handlers, so its window grows until it does.

use flotilla_types::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;

pub(super) const MIN_RECORDS: u64 = 16;
const BACKLOG_TIME: Duration = Duration::from_secs(1);
/// The shortest time without an acknowledgement after which a full window doubles.
const GROWTH_INTERVAL: Duration = Duration::from_millis(500);
/// The window reaches its limit within this many intervals, which must fit the timeout of an acknowledgement.
const GROWTH_STEPS: u32 = 16;

/// Records are identified by their consecutive IDs.
pub(super) struct Window {
    size: u64,
    limit: u64,
    /// The highest acknowledged ID.
    highest: u64,
    /// The recent advances of `highest`, each with its previous value.
    advances: VecDeque<(Monotonic, u64)>,
    /// The shortest time from a delivery to its acknowledgement.
    latency: Duration,
    /// How long the subscriber took for its latest acknowledgement.
    gap: Duration,
    active_at: Monotonic,
    ack_timeout: Duration,
}

impl Window {
    pub fn new(last_id: u64, limit: usize, ack_timeout: Duration) -> Self {
        let (advances, gap, active_at) = (VecDeque::new(), Duration::ZERO, Monotonic(Duration::ZERO));
        Self {
            size: MIN_RECORDS,
            limit: limit as u64,
            highest: last_id,
            advances,
            latency: ack_timeout,
            gap,
            active_at,
            ack_timeout,
        }
    }

    pub fn size(&self) -> usize {
        self.size.min(self.limit) as usize
    }

    /// The number of records that may follow `last_id`.
    pub fn capacity(&self, last_id: u64) -> usize {
        (self.highest + self.size).saturating_sub(last_id) as usize
    }

    pub fn on_delivery(&mut self, now: Monotonic) {
        self.active_at = now;
    }

    /// No record up to this ID will be acknowledged, because its partition was released.
    pub fn skip_to(&mut self, id: u64) {
        self.highest = self.highest.max(id);
    }

    pub fn on_ack(&mut self, id: u64, delivered_at: Monotonic, now: Monotonic) {
        if id <= self.highest {
            return;
        }
        let previous = self.advances.back().map_or(delivered_at, |(at, _)| delivered_at.max(*at));
        (self.gap, self.latency) = (now.since(previous), self.latency.min(now.since(delivered_at)));
        self.advances.push_back((now, std::mem::replace(&mut self.highest, id)));
        while self.advances.len() as u64 > self.limit
            || now.since(self.advances[0].0) > self.latency + BACKLOG_TIME
        {
            self.advances.pop_front();
        }
        (self.size, self.active_at) = (MIN_RECORDS + id - self.advances[0].1, now);
    }

    /// Doubles a full window if that is due, and otherwise returns when it is.
    pub fn grow(&mut self, last_id: u64, now: Monotonic) -> Option<Monotonic> {
        while self.capacity(last_id) == 0 && self.size < self.limit {
            let due =
                self.active_at.plus((2 * self.gap).max(GROWTH_INTERVAL).min(self.ack_timeout / GROWTH_STEPS));
            if now < due {
                return Some(due);
            }
            (self.size, self.active_at) = (2 * self.size, now);
        }
        None
    }
}
