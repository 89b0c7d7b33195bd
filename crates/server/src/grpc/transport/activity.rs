//! What the requests of one connection are doing. The idle timeout, keepalive pings and receive windows depend on it.

use flotilla_types::{Clock, Monotonic};
use h2::{FlowControl, StreamId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Written by the tasks of a connection's requests, and read by the connection's task.
#[derive(Debug)]
pub(super) struct Activity {
    clock: Arc<dyn Clock>,
    /// The bytes that handlers have read from all request bodies.
    read_bytes: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    in_flight: u32,
    /// When the last request ended.
    ended_at: Monotonic,
    /// When a request last started, or a handler last read from one.
    read_at: Monotonic,
    /// The request bodies that have not been dropped.
    bodies: BTreeMap<u32, FlowControl>,
}

impl Activity {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let now = clock.monotonic();
        let state = State { in_flight: 0, ended_at: now, read_at: now, bodies: BTreeMap::new() };
        Self { clock, read_bytes: AtomicU64::new(0), state: Mutex::new(state) }
    }

    pub fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    /// How long the connection has had no request in flight.
    pub fn idle(&self) -> Duration {
        let state = self.state.lock();
        if state.in_flight > 0 { Duration::ZERO } else { self.now().since(state.ended_at) }
    }

    /// How long the client has sent no request and no data.
    pub fn silence(&self) -> Duration {
        self.now().since(self.state.lock().read_at)
    }

    pub fn read_bytes(&self) -> u64 {
        self.read_bytes.load(Ordering::Relaxed)
    }

    /// The bytes that have been received and that no handler has read.
    pub fn unread_bytes(&self) -> u64 {
        self.state.lock().bodies.values().map(|body| body.used_capacity() as u64).sum()
    }

    pub fn add_body(&self, id: StreamId, body: FlowControl) {
        let now = self.now();
        let mut state = self.state.lock();
        state.read_at = now;
        state.bodies.insert(id.as_u32(), body);
    }

    pub fn record_read(&self, bytes: usize) {
        self.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.state.lock().read_at = self.now();
    }

    pub fn remove_body(&self, id: StreamId) {
        self.state.lock().bodies.remove(&id.as_u32());
    }
}

/// Counts a request until its response is sent or the client cancels it.
#[derive(Debug)]
pub(super) struct InFlight(Arc<Activity>);

impl InFlight {
    pub fn new(activity: &Arc<Activity>) -> Self {
        activity.state.lock().in_flight += 1;
        Self(Arc::clone(activity))
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.in_flight -= 1;
        state.ended_at = self.0.now();
    }
}
