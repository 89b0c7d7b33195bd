//! Stores the damage that any check finds in the controller.
//!
//! A finding degrades health and causes the repair: rounds restart the affected chains, and leaders upload the chunks again.
//! Only the verification of a later point removes it.

use super::damage::{Damaged, FINDINGS_MAX, Finding, Verification};
use super::state::{self, VERIFICATION};
use super::{Archiver, Error, PointSummary};
use crate::core::control::{self, ControllerLeader};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_types::LogIndex;
use std::sync::atomic::Ordering;
use std::time::Duration;

const RETRY_TIME: Duration = Duration::from_secs(10);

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
            format!("{}; the repair waits until the controller's leader is available", found.why)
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

    pub(super) async fn store_findings(
        &self,
        result: RecordFindings,
        prepare: impl FnOnce(&mut Verification),
    ) -> Result<(), control::Error> {
        let point =
            self.core.read_controller(state::progress)?.number().max(self.writing.load(Ordering::SeqCst));
        let mut added = 0;
        let update = |verification: &mut Verification| {
            prepare(verification);
            added = verification.add(result.findings, result.is_full, result.verified, point);
        };
        self.update(&VERIFICATION, update).await?;
        if added > 0 {
            self.core.metrics.archive_errors.inc_by(added as u64);
            self.point_requested.notify_one();
        }
        Ok(())
    }
}
