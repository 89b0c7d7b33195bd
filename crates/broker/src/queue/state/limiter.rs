//! The state of a group's rate limit: one token bucket for the whole group, and the permits of each partition.
//!
//! Permits are granted only when they are due and only for ready records, so an idle partition holds none. Partitions
//! that have to wait are served in the order of their first request.

use crate::queue::types::request::Side;
use flotilla_types::{Monotonic, Rate, ShardId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One grant covers the deliveries of this time, and at least one record.
const SLICE: Duration = Duration::from_millis(50);
/// A partition that returns this late keeps its turn, and the group loses no throughput.
const TOLERANCE: Duration = Duration::from_millis(200);
/// A waiting partition repeats its request at least this often, which shows that it still has a worker.
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The result of a request for permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Grant {
    Permits(u32),
    RetryAfter(Duration),
}

#[derive(Debug)]
struct Waiter {
    id: (ShardId, Side),
    records: u32,
    expires: Monotonic,
}

#[derive(Debug, Default)]
pub(in crate::queue) struct Bucket {
    /// The rate of the latest request.
    rate: Option<Rate>,
    /// The unused time at `updated`. Each record costs its part of the rate's period.
    balance: Duration,
    updated: Monotonic,
    waiters: Vec<Waiter>,
}

impl Bucket {
    pub fn acquire(&mut self, id: (ShardId, Side), rate: Rate, wanted: u32, now: Monotonic) -> Grant {
        let is_new = self.rate.replace(rate).is_none();
        let refilled =
            if is_new { rate.time_for(slice(rate)) } else { self.balance + now.since(self.updated) };
        (self.balance, self.updated) = (refilled.min(capacity(rate)), now);
        self.waiters.retain(|waiter| waiter.expires > now);

        let records = wanted.min(slice(rate));
        let position = self.waiters.iter().take_while(|waiter| waiter.id != id).count();
        if position < self.waiters.len() {
            self.waiters.remove(position);
        }
        let needed =
            self.waiters[..position].iter().map(|waiter| waiter.records).fold(records, u32::saturating_add);
        let wait = rate.time_for(needed).saturating_sub(self.balance).min(RETRY_MAX);
        if wait.is_zero() {
            self.balance = self.balance.saturating_sub(rate.time_for(records));
            return Grant::Permits(records);
        }
        self.waiters.insert(position, Waiter { id, records, expires: now.plus(wait + TOLERANCE) });
        Grant::RetryAfter(wait)
    }

    /// Whether the bucket is full and has no waiters, so that it can be dropped.
    pub fn is_idle(&self, now: Monotonic) -> bool {
        self.rate.is_none_or(|rate| now.since(self.updated) > capacity(rate) + RETRY_MAX)
    }
}

fn slice(rate: Rate) -> u32 {
    rate.records_in(SLICE).max(1)
}

fn capacity(rate: Rate) -> Duration {
    rate.time_for(slice(rate)) + TOLERANCE
}

/// The permits of one side of a partition.
#[derive(Debug, Default)]
pub(in crate::queue) struct Permits {
    /// Permits that a delivery did not use, because of its size limit or because it was cancelled.
    unused: usize,
    expires: Monotonic,
    /// The end of the latest wait.
    pub retry_at: Option<Monotonic>,
    /// Whether a worker has been woken since the end of that wait.
    is_woken: bool,
    /// Why the latest request failed.
    pub error: Option<String>,
}

impl Permits {
    pub fn available(&self, now: Monotonic) -> usize {
        if now < self.expires { self.unused } else { 0 }
    }

    pub fn spend(&mut self, records: usize) {
        self.unused = self.unused.saturating_sub(records);
    }

    /// Takes back the permit of a delivery of this age, if it would still be valid.
    pub fn refund(&mut self, age: Duration, now: Monotonic) {
        if age < TOLERANCE {
            self.unused = self.available(now) + 1;
            (self.expires, self.retry_at) = (now.plus(TOLERANCE), None);
        }
    }

    /// Whether the rate limit has delayed a delivery recently.
    pub fn is_limiting(&self, now: Monotonic) -> bool {
        self.retry_at.is_some_and(|at| now < at.plus(2 * RETRY_MAX))
    }

    /// Applies the result of a request. A failure stops deliveries, so that the limit is never exceeded.
    pub fn update(&mut self, result: Result<Grant, String>, now: Monotonic) {
        match result {
            Ok(Grant::Permits(records)) => {
                (self.unused, self.expires) = (records as usize, now.plus(TOLERANCE));
            }
            Ok(Grant::RetryAfter(wait)) => self.retry_at = Some(now.plus(wait)),
            Err(_) => self.retry_at = Some(now.plus(TOLERANCE)),
        }
        self.is_woken = matches!(result, Ok(Grant::Permits(_)));
        self.error = result.err();
    }

    /// When to wake the first waiting worker. A time that has already passed is returned once.
    pub fn take_wakeup(&mut self, now: Monotonic) -> Option<Monotonic> {
        let at = self.retry_at.filter(|_| !self.is_woken)?;
        self.is_woken = at <= now;
        Some(at)
    }
}
