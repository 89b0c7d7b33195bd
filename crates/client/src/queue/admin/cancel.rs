//! Cancels jobs.

use super::selector::{ChangeOptions, JobSelector};
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use crate::queue::wire::queue;
use flotilla_proto::v1;

/// The unsettled records that a cancellation has matched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cancelled {
    /// These records are not delivered afterwards, unless a seek reopens them. The count omits records that were
    /// cancelled by an attempt whose response was lost.
    pub cancelled: u64,
    /// A worker holds them, and may still acknowledge them. See `covers_leased`.
    pub leased: u64,
    /// Like `leased`, but an open transaction has a settlement for them.
    pub pending_commit: u64,
    /// Always 0, because replayed dead letters are cancelled like other records.
    pub replayed: u64,
    /// Not cancelled, because they wait to be stored as dead letters.
    pub archiving: u64,
    /// Always true: the records in `leased` and `pending_commit` are not delivered again. Any outcome but an
    /// acknowledgement cancels them.
    pub covers_leased: bool,
}

impl Admin {
    /// Prevents future deliveries of records to a queue group, without a dead letter. Other groups are not affected.
    /// With `dry_run`, the records are only counted. `on_progress` receives the totals after each part of the backlog.
    pub async fn cancel_records(
        &self,
        group: &str,
        topic: &str,
        target: &JobSelector,
        dry_run: bool,
        on_progress: impl FnMut(Cancelled),
    ) -> Result<Cancelled> {
        let options = ChangeOptions { dry_run, revoke_leases: false };
        self.cancel_records_with(group, topic, target, options, on_progress).await
    }

    /// Like [`Self::cancel_records`], with further options.
    pub async fn cancel_records_with(
        &self,
        group: &str,
        topic: &str,
        target: &JobSelector,
        ChangeOptions { dry_run, revoke_leases }: ChangeOptions,
        mut on_progress: impl FnMut(Cancelled),
    ) -> Result<Cancelled> {
        let v1::JobSelector { key, message_id, filter, positions } = target.to_wire()?;
        let mut request = v1::CancelRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            key,
            filter,
            positions,
            validate_only: dry_run,
            page_token: String::new(),
            message_id,
            revoke_leases,
        };
        let mut total = Cancelled { covers_leased: true, ..Cancelled::default() };
        loop {
            let page = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
                let request = request.clone();
                async move { queue(channel).cancel(request).await }
            })
            .await?;
            total.cancelled += page.cancelled as u64;
            total.leased += page.leased as u64;
            total.pending_commit += page.pending_commit as u64;
            total.archiving += page.archiving as u64;
            on_progress(total);
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            request.page_token = page.next_page_token;
        }
    }
}
