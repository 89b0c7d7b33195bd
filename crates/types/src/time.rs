//! Time comes from a clock that is passed in: real in a server, simulated in tests.

use std::time::Duration;

/// Milliseconds since the Unix epoch, by some node's wall clock. Never used for replication.
pub type TimestampMs = i64;

/// Monotonic time since an arbitrary start. For timers and durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(pub Duration);

impl Monotonic {
    /// Time from `earlier` to here; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// This instant plus `later`, saturating at the maximum.
    #[must_use]
    pub fn plus(self, later: Duration) -> Self {
        Self(self.0.saturating_add(later))
    }
}

/// A source of time. To sleep, use tokio, whose clock tests can pause.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// For timers and durations.
    fn monotonic(&self) -> Monotonic;
    /// For display and for append times.
    fn wall(&self) -> TimestampMs;

    /// The wall clock in nanoseconds since the Unix epoch, at the clock's full resolution. For spans.
    fn wall_nanos(&self) -> u64 {
        u64::try_from(self.wall()).unwrap_or(0).saturating_mul(1_000_000)
    }
}

/// The system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: std::time::Instant,
}

impl SystemClock {
    /// Starts counting now.
    #[expect(clippy::disallowed_methods, clippy::new_without_default, reason = "the seam itself")]
    pub fn new() -> Self {
        Self { start: std::time::Instant::now() }
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.start.elapsed())
    }

    fn wall(&self) -> TimestampMs {
        TimestampMs::try_from(self.wall_nanos() / 1_000_000).unwrap_or(TimestampMs::MAX)
    }

    #[expect(clippy::disallowed_methods, reason = "the seam itself")]
    fn wall_nanos(&self) -> u64 {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        now.saturating_add_signed(wrong::nanos())
    }
}

/// Wall clocks that are wrong on purpose, in builds that have planted bugs.
#[cfg(feature = "mutants")]
mod wrong {
    use std::path::PathBuf;
    use std::sync::LazyLock;

    /// The environment variable that names a file with the seconds by which the wall clock is off. The file
    /// is read each time, so that the clock jumps when it is written.
    const VARIABLE: &str = "FLOTILLA_FAULT_CLOCK";

    pub(super) fn nanos() -> i64 {
        static FILE: LazyLock<Option<PathBuf>> =
            LazyLock::new(|| std::env::var_os(VARIABLE).map(PathBuf::from));
        let Some(file) = &*FILE else { return 0 };
        let seconds = std::fs::read_to_string(file).ok().and_then(|text| text.trim().parse::<i64>().ok());
        seconds.unwrap_or(0).saturating_mul(1_000_000_000)
    }
}

#[cfg(not(feature = "mutants"))]
mod wrong {
    pub(super) const fn nanos() -> i64 {
        0
    }
}
