//! The 24 hours after a heal in which another quarantine requires `flotilla node heal`.
//!
//! The file `heal-cooldown` has the remaining time. Only uptime outside quarantine counts, measured by the monotonic
//! clock, so a wrong wall clock has no effect.

use crate::identity::files::{self, Checked};
use crate::node::blocking::blocking;
use crate::shutdown::{Phase, Phases};
use flotilla_types::Clock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = "heal-cooldown";
const PERIOD: Duration = Duration::from_secs(24 * 60 * 60);
/// A crash extends the cooldown by at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(10 * 60);

pub(super) fn start(data_dir: &Path) -> Result<(), String> {
    files::write_checked(&data_dir.join(FILE), &PERIOD)
}

pub(super) fn is_active(data_dir: &Path) -> bool {
    remaining(data_dir).is_some()
}

/// Counts down while the node serves.
pub(in crate::node) async fn run(data_dir: PathBuf, clock: Arc<dyn Clock>, phases: Phases) {
    let (mut since, mut is_last) = (clock.monotonic(), false);
    while !is_last && is_active(&data_dir) {
        is_last = tokio::time::timeout(SAVE_INTERVAL, phases.reached(Phase::Closing)).await.is_ok();
        let (now, data_dir) = (clock.monotonic(), data_dir.clone());
        let elapsed = now.since(since);
        match blocking(move || advance(&data_dir, elapsed)).await {
            Ok(()) => since = now,
            Err(error) => tracing::warn!("{error}"),
        }
    }
}

fn remaining(data_dir: &Path) -> Option<Duration> {
    match files::read_checked(&data_dir.join(FILE)) {
        Ok(Checked::Missing) => None,
        Ok(Checked::Valid(remaining)) => Some(remaining),
        // Another sign of a failing disk.
        Ok(Checked::Damaged) | Err(_) => Some(PERIOD),
    }
}

fn advance(data_dir: &Path, elapsed: Duration) -> Result<(), String> {
    let (path, left) = (data_dir.join(FILE), remaining(data_dir).unwrap_or_default().saturating_sub(elapsed));
    if left.is_zero() { files::remove(&path) } else { files::write_checked(&path, &left) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cooldown_ends_after_24_hours_of_uptime() {
        let home = tempfile::tempdir().unwrap();
        let hours = |hours: u64| Duration::from_secs(hours * 3600);
        assert!(!is_active(home.path()));
        start(home.path()).unwrap();
        for (elapsed, left) in [(10, Some(14)), (13, Some(1)), (1, None), (1, None)] {
            advance(home.path(), hours(elapsed)).unwrap();
            assert_eq!(remaining(home.path()), left.map(hours));
        }
        std::fs::write(home.path().join(FILE), "0").unwrap();
        assert_eq!(remaining(home.path()), Some(PERIOD), "a damaged file");
    }
}
