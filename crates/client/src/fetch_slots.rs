//! Spreads long polls and work streams over connections, so that none waits for a free HTTP/2 stream.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

/// The lowest limit of concurrent streams that HTTP/2 recommends, and the default of many proxies.
const CALLS_PER_CONNECTION: u32 = 100;
/// About this many fetches of idle partitions are sent to a node per `max_wait`.
const IDLE_FETCHES: u32 = 16;
const IDLE_WAIT_MAX: Duration = Duration::from_secs(10);

/// For each endpoint with open calls, their number on each connection.
#[derive(Debug, Default)]
pub(crate) struct FetchSlots(Mutex<HashMap<String, Vec<u32>>>);

/// One open call.
#[derive(Debug)]
pub(crate) struct FetchSlot<'a> {
    slots: &'a FetchSlots,
    endpoint: &'a str,
    pub(crate) connection: usize,
    /// The calls to the endpoint when this one began.
    open: u32,
}

impl FetchSlots {
    pub(crate) fn take<'a>(&'a self, endpoint: &'a str) -> FetchSlot<'a> {
        let mut endpoints = self.0.lock();
        let calls = endpoints.entry(endpoint.to_owned()).or_default();
        let connection = calls.iter().position(|open| *open < CALLS_PER_CONNECTION).unwrap_or(calls.len());
        calls.resize(calls.len().max(connection + 1), 0);
        calls[connection] += 1;
        FetchSlot { slots: self, endpoint, connection, open: calls.iter().sum() }
    }
}

impl FetchSlot<'_> {
    /// The longest wait for an idle partition. A record still ends it at once.
    pub(crate) fn idle_wait(&self, max_wait: Duration) -> Duration {
        max_wait.saturating_mul(self.open / IDLE_FETCHES).min(IDLE_WAIT_MAX).max(max_wait)
    }
}

impl Drop for FetchSlot<'_> {
    fn drop(&mut self) {
        let mut endpoints = self.slots.0.lock();
        let Some(calls) = endpoints.get_mut(self.endpoint) else { return };
        calls[self.connection] -= 1;
        if calls.iter().all(|open| *open == 0) {
            endpoints.remove(self.endpoint);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_calls_use_more_connections_and_wait_longer() {
        let slots = FetchSlots::default();
        let mut open: Vec<_> = (0..1000).map(|_| slots.take("a")).collect();
        for (index, expected) in
            [(0, (0, 500)), (30, (0, 500)), (99, (0, 3000)), (100, (1, 3000)), (999, (9, 10_000))]
        {
            let slot = &open[index];
            assert_eq!((slot.connection, slot.idle_wait(Duration::from_millis(500)).as_millis()), expected);
        }
        open.remove(250);
        assert_eq!((slots.take("a").connection, slots.take("b").connection), (2, 0));
        drop(open);
        assert!(slots.0.lock().is_empty());
    }
}
