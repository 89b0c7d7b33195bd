//! Cluster time: the wall clock that a majority of the nodes agree on.
//!
//! Every node compares its system clock with those of its peers (`admin/clocks`) and anchors the agreed time to its
//! monotonic clock. It uses its system clock only while that is within the tolerance of the anchored time, so a jump
//! has no effect, even before the next comparison. A cluster of one node follows its system clock.

mod agreement;

pub(crate) use agreement::{Sample, agreed, best_guess};

use flotilla_types::{Clock, Monotonic, TimestampMs, duration};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// After the cluster time jumps ahead, deletion follows the old time for this long, in case the jump is reverted.
pub(crate) const JUMP_HOLD: Duration = Duration::from_secs(15 * 60);
/// The anchor before the first comparison.
const NO_ANCHOR: i64 = i64::MIN;

/// The clock of all parts of the broker. Its wall time is the cluster time.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    system: Arc<dyn Clock>,
    tolerance_ms: u64,
    /// Cluster time minus monotonic time, in milliseconds.
    anchor: AtomicI64,
    /// No other node reports its clock.
    is_alone: AtomicBool,
    /// The anchor comes from clocks that agreed, now or earlier.
    is_verified: AtomicBool,
    /// Becomes true once, with the first comparison.
    is_compared: AtomicBool,
    /// Wakes those who wait for it. Every request reads the flag, which takes no lock.
    compared: watch::Sender<bool>,
    deletion: Mutex<Option<Deletion>>,
}

/// The anchor that deletion follows.
#[derive(Clone, Copy, Debug)]
struct Deletion {
    anchor: i64,
    /// When the cluster time jumped ahead of it.
    jumped_at: Option<Monotonic>,
}

/// A node's response to a comparison.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// Its system clock.
    pub system: TimestampMs,
    /// Its cluster time, if verified.
    pub verified: Option<TimestampMs>,
}

/// The state of a node's clock, for health and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClockState {
    /// The system clock is within the tolerance of the cluster time.
    InSync,
    /// The system clock is ahead of the cluster time by this many milliseconds, or behind if negative.
    Offset(i64),
    /// The cluster time has jumped ahead by this many milliseconds, and deletion does not follow it yet.
    Jumped(i64),
    /// No majority of clocks has agreed since the node started.
    Unverified,
}

impl ClockState {
    /// The problem and its remedy, if there is one.
    pub fn problem(self) -> Option<String> {
        match self {
            Self::InSync => None,
            Self::Offset(ms) => Some(format!(
                "its clock is {} {} the cluster time and is ignored; synchronize it",
                approximately(ms),
                if ms > 0 { "ahead of" } else { "behind" }
            )),
            Self::Jumped(ms) => Some(format!(
                "the time jumped ahead by {}; retention follows {} after the jump, so correct the clock now if it is wrong",
                approximately(ms),
                duration::format(JUMP_HOLD)
            )),
            Self::Unverified => Some(
                "no majority of the clocks agrees, so it deletes nothing by time; synchronize the clocks and start all nodes"
                    .to_owned(),
            ),
        }
    }
}

/// The magnitude of a time difference, rounded to its largest unit.
pub(crate) fn approximately(ms: i64) -> String {
    let ms = ms.unsigned_abs();
    let unit = [86_400_000, 3_600_000, 60_000].into_iter().find(|unit| ms >= 2 * unit).unwrap_or(1_000);
    duration::format(Duration::from_millis(ms.saturating_add(unit / 2) / unit * unit))
}

impl ClusterClock {
    pub fn new(system: Arc<dyn Clock>, tolerance: Duration, is_alone: bool) -> Self {
        let clock = Self {
            system,
            tolerance_ms: tolerance.as_millis() as u64,
            anchor: AtomicI64::new(NO_ANCHOR),
            is_alone: AtomicBool::new(is_alone),
            is_verified: AtomicBool::new(is_alone),
            is_compared: AtomicBool::new(is_alone),
            compared: watch::Sender::new(is_alone),
            deletion: Mutex::default(),
        };
        // Sets the baseline for jumps.
        clock.deletion_time();
        clock
    }

    /// The largest difference between two clocks that agree, in milliseconds.
    pub const fn tolerance_ms(&self) -> u64 {
        self.tolerance_ms
    }

    /// Whether the first comparison is over. Before that the node does not act as a leader, because every command
    /// carries a time and log time does not go back.
    pub fn is_compared(&self) -> bool {
        self.is_compared.load(Ordering::Acquire)
    }

    /// Waits for the first comparison.
    pub async fn compared(&self) {
        // The sender is a field of `self`, so the wait cannot fail.
        let _ = self.compared.subscribe().wait_for(|compared| *compared).await;
    }

    /// The cluster time, if clocks have agreed on it.
    pub fn verified(&self) -> Option<TimestampMs> {
        self.is_verified.load(Ordering::Acquire).then(|| self.wall())
    }

    /// The time against which records, offsets and transactional ids expire. `None` = nothing may expire.
    pub fn deletion_time(&self) -> Option<TimestampMs> {
        let mut deletion = self.deletion.lock();
        let (now, at) = (self.verified()?, self.system.monotonic());
        let anchor = now.saturating_sub(millis(at));
        if let Some(before) = deletion.as_mut()
            && anchor > before.anchor.saturating_add_unsigned(2 * self.tolerance_ms)
            && at.since(*before.jumped_at.get_or_insert(at)) < JUMP_HOLD
        {
            return Some(before.anchor.saturating_add(millis(at)));
        }
        *deletion = Some(Deletion { anchor, jumped_at: None });
        Some(now)
    }

    /// System clock minus cluster time, in milliseconds.
    pub fn offset_ms(&self) -> i64 {
        self.anchored().map_or(0, |anchored| self.system.wall().saturating_sub(anchored))
    }

    pub fn state(&self) -> ClockState {
        let Some(deletion) = self.deletion_time() else { return ClockState::Unverified };
        let (offset, jump) = (self.offset_ms(), self.wall().saturating_sub(deletion));
        if offset.unsigned_abs() > self.tolerance_ms {
            ClockState::Offset(offset)
        } else if jump > 0 && jump.unsigned_abs() > self.tolerance_ms {
            ClockState::Jumped(jump)
        } else {
            ClockState::InSync
        }
    }

    pub fn reading(&self) -> Reading {
        Reading { system: self.system.wall(), verified: self.verified() }
    }

    /// Converts a reading that was requested at `sent` and has just arrived.
    pub fn sample(&self, reading: Reading, sent: Monotonic) -> Sample {
        let at = millis(sent).midpoint(millis(self.system.monotonic()));
        let anchor = |time: TimestampMs| time.saturating_sub(at);
        Sample { system: anchor(reading.system), verified: reading.verified.map(anchor) }
    }

    /// The anchor at which the cluster time would be `time` now.
    pub fn anchor_of(&self, time: TimestampMs) -> i64 {
        time.saturating_sub(millis(self.system.monotonic()))
    }

    /// Adopts the result of a comparison.
    pub fn set(&self, anchor: i64, is_verified: bool, is_alone: bool) {
        self.anchor.store(anchor, Ordering::Release);
        self.is_alone.store(is_alone, Ordering::Release);
        self.is_verified.store(is_verified, Ordering::Release);
        if !self.is_compared.swap(true, Ordering::AcqRel) {
            self.compared.send_replace(true);
        }
    }

    /// Lets deletion follow a jump at once.
    #[cfg(any(test, feature = "testing"))]
    pub fn accept_jump(&self) {
        *self.deletion.lock() = None;
    }

    fn anchored(&self) -> Option<TimestampMs> {
        let anchor = self.anchor.load(Ordering::Acquire);
        (anchor != NO_ANCHOR && !self.is_alone.load(Ordering::Acquire))
            .then(|| anchor.saturating_add(millis(self.system.monotonic())))
    }
}

impl Clock for ClusterClock {
    fn monotonic(&self) -> Monotonic {
        self.system.monotonic()
    }

    fn wall(&self) -> TimestampMs {
        let system = self.system.wall();
        self.anchored().filter(|anchored| anchored.abs_diff(system) > self.tolerance_ms).unwrap_or(system)
    }

    /// Spans keep the system clock, like those of the layers below.
    fn wall_nanos(&self) -> u64 {
        self.system.wall_nanos()
    }
}

/// The retention to put into a coordinator's command, which measures it from `log_time`, so that it ends at `now`.
pub(crate) fn retention_from_log_time(
    retention_ms: u64,
    log_time: Option<TimestampMs>,
    now: TimestampMs,
) -> u64 {
    retention_ms.saturating_add(log_time.map_or(0, |time| time.saturating_sub(now).max(0).unsigned_abs()))
}

fn millis(at: Monotonic) -> i64 {
    at.0.as_millis() as i64
}
