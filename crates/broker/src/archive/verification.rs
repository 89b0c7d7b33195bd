//! Verifies the newest complete point regularly, on the controller's leader, and removes the findings that were repaired.

use super::damage::{Damaged, Finding, Verification};
use super::findings::RecordFindings;
use super::point::Point;
use super::state::{self, VERIFICATION};
use super::verify::{Checked, Depth, SHARDS_AT_ONCE};
use super::{Archiver, Error, PointSummary};
use flotilla_types::ShardId;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a verification retries a failed read.
const RETRY_TIME: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The next verification is due after the number of points that keeps the average cost within these rates.
const READS_PER_POINT: u64 = 50;
const BYTES_PER_POINT: u64 = 16 << 20;
/// The limits on that number: ten minutes and a day at the default interval.
const POINTS_MIN: u64 = 10;
const POINTS_MAX: u64 = 1440;

impl Archiver {
    pub(super) async fn run_verification(&self) {
        // The last point that was considered, and the first at which unchanged findings are checked again.
        let (mut considered, mut recheck_at) = (0, 0);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.core.led(ShardId::CONTROLLER).is_none() {
                continue;
            }
            let read =
                self.core.read_controller(|of| (state::progress(of).last_complete, state::verification(of)));
            let Ok((Some(PointSummary { number, .. }), known)) = read else { continue };
            let is_ready = |found: &Finding| found.point < number;
            let is_whole = number >= known.due
                || known.findings.iter().any(|found| found.is_log() && is_ready(found))
                || (known.findings.is_empty() && (known.is_incomplete || known.error.is_some()));
            if number <= considered
                || !(is_whole || (number >= recheck_at && known.findings.iter().any(is_ready)))
            {
                continue;
            }
            considered = number;
            self.verifying.store(number, Ordering::SeqCst);
            let result = Box::pin(self.verify_point(number, &known, is_whole)).await;
            self.verifying.store(0, Ordering::SeqCst);
            match result {
                Ok(cost) => recheck_at = if is_whole { 0 } else { number + cost },
                Err(error) => {
                    tracing::warn!(point = number, %error, "cannot verify a restore point");
                    self.core.metrics.archive_errors.inc();
                    self.report_unreadable(number, &error).await;
                    self.update(&VERIFICATION, |of: &mut Verification| of.error = Some(error.to_string()))
                        .await
                        .ok();
                }
            }
        }
    }

    /// Checks all shards, or those with findings. Returns the cost as a number of points.
    async fn verify_point(&self, number: u64, known: &Verification, is_whole: bool) -> Result<u64, Error> {
        let objects = self.confirmed_objects().await?.retrying_for(RETRY_TIME);
        let (point, suspects) = (Point::load(&objects, number).await?, known.chunks());
        let is_full = is_whole && known.is_incomplete && suspects.is_empty();
        let depth = if is_full {
            Depth::Full
        } else {
            Depth::Sample { choice: self.core.random.bits(), suspects: &suspects }
        };
        let is_selected = |shard: &ShardId| is_whole || suspects.iter().any(|(of, _)| of == shard);
        let shards: Vec<ShardId> = point.shards.keys().copied().filter(is_selected).collect();
        let mut total = Checked::default();
        for step in shards.chunks(SHARDS_AT_ONCE) {
            self.core.controller()?;
            for checked in self.archive(&objects).at(&point).check_shards(step, depth).await? {
                total.add(checked);
            }
        }
        self.confirmed_objects().await?;
        let cost = (total.reads / READS_PER_POINT).max(total.bytes / BYTES_PER_POINT).min(POINTS_MAX);
        let damaged: BTreeSet<Damaged> = total.findings.iter().map(|found| found.object).collect();
        // A lost log hides the chunks of its shard.
        let has_lost_log = total.findings.iter().any(Finding::is_log);
        let is_repaired = |found: &Finding| {
            let is_checked =
                known.findings.contains(found) && if found.is_log() { is_whole } else { !has_lost_log };
            is_checked && found.point < number && !damaged.contains(&found.object)
        };
        let prepare = |verification: &mut Verification| {
            verification.findings.retain(|found| !is_repaired(found));
            verification.is_incomplete &= !(is_full && verification.findings.is_empty());
            verification.error = None;
            if is_whole {
                verification.due = number + cost.max(POINTS_MIN);
            }
        };
        let verified = is_whole.then(|| point.summary());
        self.store_findings(RecordFindings { findings: total.findings, is_full, verified }, prepare).await?;
        Ok(cost)
    }
}
