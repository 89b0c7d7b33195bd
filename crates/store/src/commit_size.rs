//! Limits the size of a commit by the time that it takes.
//!
//! Large commits amortize the latency of their syncs, but votes and small writes wait behind them. The limit therefore
//! starts at the configured maximum, and falls only while the disk's bandwidth makes commits slow.

use std::time::Duration;

/// The limit stays above this size. Smaller commits show the disk's latency and not its bandwidth.
const BYTES_MIN: usize = 1 << 20;
/// A sync of at most this many bytes measures the latency.
const LATENCY_SAMPLE_MAX_BYTES: usize = 256 << 10;
/// The syncs of a large commit: one for the segment and one for the log.
const SYNCS: u32 = 2;
/// The bytes of a commit may take this long, or [`LATENCY_FACTOR`] times the latency of its syncs if that is longer.
const TRANSFER_TIME: Duration = Duration::from_millis(50);
const LATENCY_FACTOR: u32 = 4;

/// The size of the next commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    pub bytes: usize,
    /// The limit has fallen to its minimum, so a full commit may take much longer than [`TRANSFER_TIME`].
    pub is_slow: bool,
}

#[derive(Debug)]
pub(crate) struct CommitSize {
    limit: usize,
    max: usize,
    /// The last commit would have lowered the limit by more than half.
    was_far_too_slow: bool,
    /// Follows the faster of the recent small syncs, because the slower ones may have waited for a busy disk or CPU.
    latency: Option<Duration>,
}

impl CommitSize {
    pub fn new(max: usize) -> Self {
        Self { limit: max, max, was_far_too_slow: false, latency: None }
    }

    pub fn limit(&self) -> Limit {
        Limit { bytes: self.limit, is_slow: self.lowered_limit() == Some(BYTES_MIN) }
    }

    /// The limit, while the disk's bandwidth keeps it below the maximum.
    pub fn lowered_limit(&self) -> Option<usize> {
        (self.limit < self.max).then_some(self.limit)
    }

    /// The latency of a small sync.
    pub fn latency(&self) -> Duration {
        self.latency.unwrap_or_default()
    }

    /// Records one write and sync of the log.
    pub fn record_sync(&mut self, bytes: usize, took: Duration) {
        if bytes <= LATENCY_SAMPLE_MAX_BYTES {
            self.latency = Some(self.latency.map_or(took, |latency| took.min((latency * 7 + took) / 8)));
        }
    }

    /// Records a whole commit, including its syncs.
    pub fn record_commit(&mut self, bytes: usize, took: Duration) {
        if bytes < BYTES_MIN / 2 {
            return;
        }
        let latency = self.latency() * SYNCS;
        let allowed = TRANSFER_TIME.max(latency * LATENCY_FACTOR);
        let transfer = took.saturating_sub(latency);
        let fitting = bytes as u128 * allowed.as_micros() / transfer.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        // One slow commit may be a stall, so it at most halves the limit. A second one in a row shows the bandwidth.
        let is_far_too_slow = transfer > allowed && fitting < self.limit / 2;
        let is_repeated = std::mem::replace(&mut self.was_far_too_slow, is_far_too_slow);
        let lowest = match (transfer > allowed, is_repeated) {
            (false, _) => self.limit,
            (true, false) => self.limit / 2,
            (true, true) => 0,
        };
        self.limit = fitting.max(lowest).max(BYTES_MIN).min(self.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_rises_only_if_no_sync_is_fast() {
        for (syncs_ms, expected_ms) in
            [([2, 82].repeat(20), 12), ([vec![2], vec![200; 60]].concat(), 199), (vec![200, 200, 2], 2)]
        {
            let mut size = CommitSize::new(BYTES_MIN);
            syncs_ms.iter().for_each(|ms| size.record_sync(100, Duration::from_millis(*ms)));
            assert_eq!(size.latency().as_millis(), expected_ms, "{syncs_ms:?}");
        }
    }

    /// Commits are (KiB, ms), and each is followed by the expected limit in KiB.
    #[test]
    fn only_slow_transfers_lower_the_limit() {
        for (case, max, sync_ms, commits) in [
            ("a fast disk", 16_384, 1, vec![(16_384, 20, 16_384)]),
            ("slow syncs", 16_384, 5, vec![(1024, 14, 16_384), (16_384, 60, 16_384)]),
            ("very slow syncs", 16_384, 100, vec![(16_384, 1000, 16_384), (16_384, 1800, 8192)]),
            ("a small commit stalls", 16_384, 1, vec![(100, 900, 16_384)]),
            ("a large commit stalls", 16_384, 1, vec![(16_384, 900, 8192), (8192, 12, 16_384)]),
            ("low bandwidth", 16_384, 1, vec![(16_384, 202, 8192), (8192, 102, 4096), (4096, 52, 4096)]),
            (
                "the bandwidth collapses",
                16_384,
                1,
                vec![(1024, 500, 8192), (8192, 4000, 1024), (1024, 3, 16_384)],
            ),
            ("very low bandwidth", 2048, 1, vec![(2048, 900, 1024), (1024, 450, 1024), (1000, 27, 2000)]),
            ("a maximum below the minimum", 64, 1, vec![(4096, 900, 64), (4096, 1, 64)]),
        ] {
            let mut size = CommitSize::new(max << 10);
            size.record_sync(100, Duration::from_millis(sync_ms));
            size.record_sync(1 << 20, Duration::from_secs(9));
            for (kib, ms, expected) in commits {
                size.record_commit(kib << 10, Duration::from_millis(ms));
                assert_eq!(size.limit().bytes, expected << 10, "{case}: {kib} KiB in {ms} ms");
            }
        }
    }
}
