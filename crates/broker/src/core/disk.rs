//! The state of the disk according to its free space.
//!
//! The soft limit stops produce requests and topic creation, and the hard limit stops all appends. Reads, deletions and
//! retention continue. A restriction is lifted only when the free space exceeds its limit by a margin.

use crate::config::DiskConfig;
use crate::telemetry::metrics::Metrics;
use flotilla_store::DiskUsage;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU8, Ordering};

/// Advice for the operator of a disk that hangs.
pub(crate) const STALL_REMEDY: &str =
    "check it with `iostat -x 1` and in the kernel's log, and replace it if it is failing";

/// Which limit the disk has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[repr(u8)]
pub enum DiskState {
    /// Above both limits. Between nodes it is called `Room`.
    #[serde(rename = "Room")]
    Normal = 0,
    /// Below the soft limit: no produce, no new topics.
    NearlyFull = 1,
    /// Below the hard limit: no appends at all.
    Full = 2,
}

/// The last measurement of a disk.
#[derive(Debug)]
pub(crate) struct Disk {
    config: DiskConfig,
    state: AtomicU8,
    usage: Mutex<DiskUsage>,
    /// Why the last measurement failed. State and usage are then those of the last one that succeeded.
    error: Mutex<Option<String>>,
    metrics: Metrics,
}

impl Disk {
    pub fn new(config: DiskConfig, metrics: Metrics) -> Self {
        Self { config, state: AtomicU8::new(0), usage: Mutex::default(), error: Mutex::default(), metrics }
    }

    pub fn state(&self) -> DiskState {
        match self.state.load(Ordering::Relaxed) {
            0 => DiskState::Normal,
            1 => DiskState::NearlyFull,
            _ => DiskState::Full,
        }
    }

    pub fn usage(&self) -> DiskUsage {
        *self.usage.lock()
    }

    pub fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    /// Records whether a measurement failed. Returns whether that differs from the last one.
    pub fn set_error(&self, error: Option<String>) -> bool {
        let failed = error.is_some();
        self.metrics.disk_measurement_failed.set(i64::from(failed));
        std::mem::replace(&mut *self.error.lock(), error).is_some() != failed
    }

    /// Bytes that must be free for produce.
    pub fn soft_limit(&self) -> u64 {
        self.config.soft(self.usage().total)
    }

    /// Records a measurement. Returns the state, and whether it has changed.
    pub fn observe(&self, usage: DiskUsage) -> (DiskState, bool) {
        let before = self.state();
        let now = self.config.judge(usage, before);
        *self.usage.lock() = usage;
        self.state.store(now as u8, Ordering::Relaxed);
        self.metrics.disk_state.set(now as i64);
        self.metrics.disk_free_bytes.set(usage.free as i64);
        self.metrics.disk_size_bytes.set(usage.total as i64);
        self.metrics.disk_used_bytes.set(usage.used as i64);
        (now, now != before)
    }
}

/// Advice for the operator. `resume_free` is the free space from which writes are accepted again.
pub(crate) const fn remedy(resume_free: u64, total: u64) -> &'static str {
    if resume_free > total / 2 {
        "the limits are too high for this volume, so lower broker.disk.soft_free_bytes and hard_free_bytes, or enlarge it"
    } else {
        "delete topics or lower their retention"
    }
}

impl DiskConfig {
    /// Bytes that must be free for produce and topic creation.
    pub(crate) fn soft(&self, total: u64) -> u64 {
        (total / 100 * u64::from(self.soft_free_percent)).max(self.soft_free_bytes.0)
    }

    /// Bytes that must be free for any append.
    pub(crate) fn hard(&self, total: u64) -> u64 {
        (total / 100 * u64::from(self.hard_free_percent)).max(self.hard_free_bytes.0)
    }

    /// The part of the hard limit that a follower does not use for the records that a commit or a trim needs.
    pub(crate) fn reserve(&self, total: u64) -> u64 {
        self.hard(total) / 4
    }

    /// Bytes that must be free for produce requests to resume.
    pub(crate) fn resume_free(&self, total: u64) -> u64 {
        self.soft(total).saturating_add(self.margin(total))
    }

    fn margin(&self, total: u64) -> u64 {
        total / 100 * u64::from(self.hysteresis_percent)
    }

    fn judge(&self, usage: DiskUsage, before: DiskState) -> DiskState {
        if usage.total == 0 {
            return DiskState::Normal;
        }
        let margin = self.margin(usage.total);
        let below = |limit: u64, state: DiskState| {
            usage.free < limit || (before >= state && usage.free < limit.saturating_add(margin))
        };
        if below(self.hard(usage.total), DiskState::Full) {
            DiskState::Full
        } else if below(self.soft(usage.total), DiskState::NearlyFull) {
            DiskState::NearlyFull
        } else {
            DiskState::Normal
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::bytesize::ByteSize;

    const GIB: u64 = 1 << 30;

    fn usage(free: u64) -> DiskUsage {
        DiskUsage { total: 100 * GIB, free, used: 0, reserved: 0 }
    }

    #[test]
    fn limits_are_entered_at_once_and_left_with_a_margin() {
        let disk = Disk::new(DiskConfig::default(), Metrics::default());
        assert_eq!(disk.observe(usage(11 * GIB)), (DiskState::Normal, false));
        assert_eq!(disk.observe(usage(10 * GIB - 1)), (DiskState::NearlyFull, true));
        assert_eq!(disk.observe(usage(11 * GIB)), (DiskState::NearlyFull, false), "within the margin");
        assert_eq!(disk.observe(usage(4 * GIB)), (DiskState::Full, true));
        assert_eq!(disk.observe(usage(6 * GIB)), (DiskState::Full, false));
        assert_eq!(disk.observe(usage(8 * GIB)), (DiskState::NearlyFull, true));
        assert_eq!(disk.observe(usage(13 * GIB)), (DiskState::Normal, true));
    }

    #[test]
    fn on_a_small_disk_the_bytes_decide() {
        let config = DiskConfig { soft_free_bytes: ByteSize(3 * GIB), ..DiskConfig::default() };
        assert_eq!(config.soft(10 * GIB), 3 * GIB);
        assert_eq!(config.soft(1000 * GIB), 100 * GIB);
        assert_eq!(config.hard(1000 * GIB), 50 * GIB);
    }
}
