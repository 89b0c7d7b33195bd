//! Scrubs this node in the background: once per period, and after a restart the shards with known damage.

use super::Repairer;
use super::scrub::Cursor;
use flotilla_types::{ShardId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Leaves the disk to replicas that catch up after a restart.
pub(super) const START_DELAY: Duration = Duration::from_secs(5 * 60);
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(10);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Backoff after an I/O error has interrupted a recheck.
const RECHECK_BACKOFF: Duration = Duration::from_secs(60);

/// The state of the periodic scrub. The server saves it, so that a restart neither repeats nor postpones a scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubProgress {
    /// When the current or last scrub started.
    started_at: Option<TimestampMs>,
    /// `None` between two scrubs.
    next: Option<Cursor>,
}

impl Repairer {
    pub(super) async fn run_scrubs(&self) {
        let period = self.config.scrub.period;
        if period.is_zero() {
            return;
        }
        tokio::time::sleep(START_DELAY).await;
        loop {
            let (mut progress, now) = (*self.progress.lock(), self.clock.wall());
            // The difference is absolute, so that a clock that was far ahead cannot postpone the next scrub.
            let has_elapsed =
                progress.started_at.is_none_or(|at| Duration::from_millis(now.abs_diff(at)) >= period);
            self.metrics.scrub_overdue.set(i64::from(has_elapsed && progress.next.is_some()));
            if let Some(from) = progress.next {
                progress.next = self.scrub_slice(None, from).await.next;
                if progress.next.is_none() {
                    self.metrics.scrubs.inc();
                    tracing::info!("scrub completed");
                }
            } else if has_elapsed {
                progress = ScrubProgress { started_at: Some(now), next: Some(Cursor::default()) };
            } else {
                tokio::time::sleep(SCHEDULE_INTERVAL).await;
                continue;
            }
            *self.progress.lock() = progress;
        }
    }

    /// Scrubs the shards that were damaged before the start. Each is then either clean or reported with its current damage.
    pub(super) async fn run_rechecks(&self) {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let shards: Vec<ShardId> = self.notices.earlier_damage.lock().keys().copied().collect();
            for shard in shards {
                if !self.recheck(shard).await {
                    tokio::time::sleep(RECHECK_BACKOFF).await;
                }
            }
        }
    }

    /// Returns whether the shard's current state is known.
    async fn recheck(&self, shard: ShardId) -> bool {
        let (only, mut next) = (BTreeSet::from([shard]), Some(Cursor::default()));
        let mut is_clean = false;
        while let Some(from) = next {
            let slice = self.scrub_slice(Some(&only), from).await;
            // A shard that I/O errors prevent from starting has no result.
            is_clean = slice.shards.last().is_some_and(|scrubbed| scrubbed.damage.is_none());
            next = slice.next;
        }
        let is_reported = self.notices.damaged_entries.first(shard).is_some()
            || self.notices.chunks.unrepaired().contains_key(&shard)
            || self.suspects.lock().contains_key(&shard)
            || self.notices.broken.lock().contains_key(&shard);
        if is_clean || is_reported {
            self.notices.earlier_damage.lock().remove(&shard);
        }
        is_clean || is_reported
    }
}
