//! Changes the due time of jobs.

use super::selector::{ChangeOptions, JobSelector};
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use crate::queue::wire::queue;
use flotilla_proto::convert::{duration_to_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::TimestampMs;
use std::time::Duration;

/// The new due time of jobs, at most 366 days ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Due {
    /// A time in Unix milliseconds. One in the past makes the jobs due now.
    At(TimestampMs),
    /// A delay from now, by the cluster's clock.
    After(Duration),
}

/// The unsettled jobs that [`Admin::reschedule_jobs`] has matched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rescheduled {
    /// These have the new due time.
    pub rescheduled: u64,
    /// Not changed, because a worker holds them.
    pub leased: u64,
}

impl Admin {
    /// Replaces the delivery time and any backoff of jobs that no worker holds, but not their expiry time. Other groups
    /// are not affected. With `dry_run`, the jobs are only counted. `on_progress` receives the totals after each part of
    /// the backlog.
    pub async fn reschedule_jobs(
        &self,
        group: &str,
        topic: &str,
        selector: &JobSelector,
        due: Due,
        dry_run: bool,
        on_progress: impl FnMut(Rescheduled),
    ) -> Result<Rescheduled> {
        let options = ChangeOptions { dry_run, revoke_leases: false };
        self.reschedule_jobs_with(group, topic, selector, due, options, on_progress).await
    }

    /// Like [`Self::reschedule_jobs`], with further options.
    pub async fn reschedule_jobs_with(
        &self,
        group: &str,
        topic: &str,
        selector: &JobSelector,
        due: Due,
        ChangeOptions { dry_run, revoke_leases }: ChangeOptions,
        mut on_progress: impl FnMut(Rescheduled),
    ) -> Result<Rescheduled> {
        let mut request = v1::RescheduleRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            selector: Some(selector.to_wire()?),
            validate_only: dry_run,
            revoke_leases,
            ..v1::RescheduleRequest::default()
        };
        match due {
            Due::At(time) => request.due = Some(timestamp_to_wire(time)),
            Due::After(delay) => request.delay = Some(duration_to_wire(delay)),
        }
        let mut total = Rescheduled::default();
        loop {
            let page = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
                let request = request.clone();
                async move { queue(channel).reschedule(request).await }
            })
            .await?;
            total.rescheduled += page.rescheduled as u64;
            total.leased += page.leased as u64;
            on_progress(total);
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            request.page_token = page.next_page_token;
        }
    }
}
