//! Stores the damage that any check finds in the controller, and verifies the newest complete point regularly.
//!
//! A finding degrades health and causes the repair: rounds restart the affected chains, and leaders upload the chunks again.
//! Only the verification of a later point removes it.
//!
//! A lost pack restarts every chain that spans its point, which avoids a list of packs per shard. Points stay complete while
//! a chunk is permanently lost, because nothing would expire otherwise. The controller stores 40 findings each for packs and
//! chunks; after more, it reads all chunks once those are repaired.

use super::point::{Point, ShardBackup};
use super::setting::Setting;
use super::verify::{Checked, Depth, SHARDS_AT_ONCE};
use super::{Archiver, Error, PointSummary, state};
use crate::core::control::{self, ControllerLeader};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::Controller;
use flotilla_types::{ChunkId, LogIndex, Mutant, ShardId, planted};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) const VERIFICATION: Setting<Verification> = Setting::new("archive.verification");
/// The stored findings of each kind, and the length of their messages. Together they fit in a setting.
const FINDINGS_MAX: usize = 40;
const MESSAGE_MAX_BYTES: usize = 600;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_TIME: Duration = Duration::from_secs(10);
/// The next verification is due after the number of points that keeps the average cost within these rates.
const READS_PER_POINT: u64 = 50;
const BYTES_PER_POINT: u64 = 16 << 20;
/// The limits on that number: ten minutes and a day at the default interval.
const POINTS_MIN: u64 = 10;
const POINTS_MAX: u64 = 1440;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Damaged {
    /// The point with this number, or a pack that was written for it.
    Log(u64),
    Chunk(ShardId, ChunkId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub object: Damaged,
    pub why: String,
    /// The last point that may have been cut before the finding was stored.
    pub point: u64,
}

/// The results of all verifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    pub findings: Vec<Finding>,
    /// Whether every chunk must be read after the repairs, because findings were dropped or a lost log has hidden chunks.
    pub is_incomplete: bool,
    /// The newest complete point in which no damage was found.
    pub last: Option<PointSummary>,
    /// Why the last regular verification did not finish.
    pub error: Option<String>,
    /// The number of the point at which the next one is due.
    due: u64,
}

declare_request! {
    /// Stores the result of a check. `verified` is the point whose last shard it has reached.
    struct RecordFindings { findings: Vec<Finding>, is_full: bool, verified: Option<PointSummary> }
    wire: Wire::new("RecordFindings", "RecordedFindings"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> LogIndex {
        archiver.core.confirmed_controller().await?;
        archiver.store_findings(request, |_| {}).await?;
        Ok(archiver.core.version())
    }
}

impl Finding {
    pub fn new(object: Damaged, error: &Error) -> Self {
        Self { object, why: error.to_string(), point: 0 }
    }

    pub const fn is_log(&self) -> bool {
        matches!(self.object, Damaged::Log(_))
    }
}

impl Verification {
    pub fn of(controller: &Controller) -> Self {
        VERIFICATION.get_or_default(controller)
    }

    /// Whether a chain may have a damaged piece.
    pub(super) fn affects(&self, backup: &ShardBackup) -> bool {
        self.findings.iter().any(|found| matches!(found.object, Damaged::Log(point) if backup.spans(point)))
    }

    pub(super) fn chunks(&self) -> BTreeSet<(ShardId, ChunkId)> {
        let chunk = |found: &Finding| match found.object {
            Damaged::Chunk(shard, id) => Some((shard, id)),
            Damaged::Log(_) => None,
        };
        self.findings.iter().filter_map(chunk).collect()
    }

    /// Nothing has been verified in a bucket that was just adopted.
    pub(super) fn restart(&mut self) {
        (self.last, self.due) = (None, 0);
    }

    /// Returns the number of new findings.
    fn add(&mut self, result: RecordFindings, point: u64) -> usize {
        let before = self.findings.len();
        let is_intact = result.findings.is_empty() && before == 0 && !self.is_incomplete;
        for mut found in result.findings.into_iter().filter(|_| !planted(Mutant::FindingsIgnored)) {
            self.is_incomplete |= result.is_full && found.is_log();
            if self.findings.iter().any(|known| known.object == found.object) {
                continue;
            }
            if self.findings.iter().filter(|known| known.is_log() == found.is_log()).count() >= FINDINGS_MAX {
                self.is_incomplete = true;
                continue;
            }
            tracing::warn!(why = found.why, "the archive has a missing or corrupt object");
            found.why.truncate(found.why.floor_char_boundary(MESSAGE_MAX_BYTES));
            self.findings.push(Finding { point, ..found });
        }
        let number = |point: &Option<PointSummary>| point.as_ref().map(|point| point.number);
        if is_intact && number(&result.verified) > number(&self.last) {
            self.last = result.verified;
        }
        self.findings.len() - before
    }
}

impl Archiver {
    /// Sends a result to the controller's leader, provided that it is about the cluster's archive.
    pub(super) async fn report(&self, result: RecordFindings) -> Result<(), Error> {
        if result.findings.is_empty() && result.verified.is_none() {
            return Ok(());
        }
        self.confirmed_objects().await?;
        let version = self.call(result.clone()).await.inspect_err(|_| {
            self.change_unstored(|unstored| {
                unstored.extend(result.findings);
                unstored.sort_by_key(|found| found.object);
                unstored.dedup_by_key(|found| found.object);
                // More than the controller stores, so that it notices the overflow.
                unstored.truncate(2 * FINDINGS_MAX + 1);
            });
        })?;
        self.core.spread(version).await;
        Ok(())
    }

    /// Repeats the reports that have failed.
    pub(super) async fn run_reports(&self) {
        loop {
            tokio::time::sleep(RETRY_TIME).await;
            let findings = self.unstored.lock().clone();
            if self
                .report(RecordFindings { findings: findings.clone(), is_full: false, verified: None })
                .await
                .is_ok()
            {
                self.change_unstored(|unstored| unstored.retain(|found| !findings.contains(found)));
            }
        }
    }

    fn change_unstored(&self, change: impl FnOnce(&mut Vec<Finding>)) {
        let mut unstored = self.unstored.lock();
        change(&mut unstored);
        *self.core.notices.unstored_finding.lock() = unstored.first().map(|found| {
            format!("{}; the repair waits until the controller's leader is available and upgraded", found.why)
        });
    }

    /// Reports the loss of the last complete point's own object. An earlier one may have expired.
    pub(super) async fn report_unreadable(&self, number: u64, error: &Error) {
        let last = self.core.read_controller(state::progress).unwrap_or_default().last_complete;
        if (error.is_loss() || matches!(error, Error::NoPoint(_)))
            && last.is_some_and(|last| last.number == number)
        {
            let findings = vec![Finding::new(Damaged::Log(number), error)];
            self.report(RecordFindings { findings, is_full: false, verified: None }).await.ok();
        }
    }

    async fn store_findings(
        &self,
        result: RecordFindings,
        prepare: impl FnOnce(&mut Verification),
    ) -> Result<(), control::Error> {
        let point =
            self.core.read_controller(state::progress)?.number().max(self.writing.load(Ordering::SeqCst));
        let mut added = 0;
        let update = |verification: &mut Verification| {
            prepare(verification);
            added = verification.add(result, point);
        };
        self.update(&VERIFICATION, update).await?;
        if added > 0 {
            self.core.metrics.archive_errors.inc_by(added as u64);
            self.point_requested.notify_one();
        }
        Ok(())
    }

    pub(super) async fn run_verification(&self) {
        // The last point that was considered, and the first at which unchanged findings are checked again.
        let (mut considered, mut recheck_at) = (0, 0);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.core.led(ShardId::CONTROLLER).is_none() {
                continue;
            }
            let read =
                self.core.read_controller(|of| (state::progress(of).last_complete, Verification::of(of)));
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
