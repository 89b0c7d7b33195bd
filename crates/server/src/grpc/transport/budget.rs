//! `limits.receive_bytes`: the memory from which the connections of a listener take their HTTP/2 receive windows.
//!
//! [`MIN_WINDOW`] is reserved for every allowed connection, so that each can always make progress. The rest is shared
//! by dynamic thresholds (Choudhury and Hahne, 1998): a connection's limit is proportional to the free bytes. Busy
//! connections then converge on similar shares, and some bytes stay free for the next one.

use super::settings::Settings;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The minimum receive window of a connection, which covers HTTP/2's initial window.
pub const MIN_WINDOW: u32 = 64 << 10;
const RESERVED: u64 = MIN_WINDOW as u64;

#[derive(Debug)]
pub(super) struct Budget {
    /// The bytes beyond the reserved ones.
    shared: u64,
    /// The part of `shared` that no connection holds.
    free: AtomicU64,
    /// With fewer free bytes, a window grows only if it limits its client, and unused windows shrink.
    low: u64,
    granted: Gauge,
}

impl Budget {
    /// `granted` tracks the sum of all grants.
    pub fn new(settings: &Settings, granted: Gauge) -> Self {
        let reserved = u64::from(settings.listener.connections) * RESERVED;
        let shared = settings.receive_bytes.unwrap_or(u64::MAX).saturating_sub(reserved);
        let low = (2 * u64::from(settings.connection_window)).clamp(shared / 2, shared - shared / 4);
        Self { shared, free: AtomicU64::new(shared), low, granted }
    }

    /// Grants a new connection its reserved bytes.
    pub fn open(&self) -> Grant<'_> {
        self.granted.inc_by(i64::from(MIN_WINDOW));
        Grant { budget: self, bytes: RESERVED }
    }

    /// Whether `bytes` can be granted to a connection that may never use them.
    pub fn can_spare(&self, bytes: u64) -> bool {
        self.shared - self.free.load(Relaxed) + bytes <= self.shared / 4
    }

    pub fn is_low(&self) -> bool {
        self.free.load(Relaxed) < self.low
    }

    /// The size to which a grant may grow now.
    pub fn limit(&self) -> u64 {
        RESERVED + self.free.load(Relaxed) / 2
    }
}

/// The bytes that one connection holds. Dropping it returns them.
#[derive(Debug)]
pub(super) struct Grant<'a> {
    budget: &'a Budget,
    bytes: u64,
}

impl Grant<'_> {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn is_minimal(&self) -> bool {
        self.bytes == RESERVED
    }

    /// Returns false, and changes nothing, if too few bytes are free.
    pub fn resize(&mut self, bytes: u64) -> bool {
        let bytes = bytes.max(RESERVED);
        let (old, new) = (self.bytes - RESERVED, bytes - RESERVED);
        if self.budget.free.fetch_update(Relaxed, Relaxed, |free| (free + old).checked_sub(new)).is_err() {
            return false;
        }
        self.budget.granted.inc_by(bytes as i64 - self.bytes as i64);
        self.bytes = bytes;
        true
    }
}

impl Drop for Grant<'_> {
    fn drop(&mut self) {
        self.resize(RESERVED);
        self.budget.granted.dec_by(i64::from(MIN_WINDOW));
    }
}
