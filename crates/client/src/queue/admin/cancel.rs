//! Cancels records that no worker holds.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use crate::queue::wire::queue;
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId};

/// The records to cancel.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum CancelTarget {
    /// Those with this key, in any partition.
    Key(Bytes),
    /// Those that match a filter.
    Filter(Filter),
    /// Those at these positions, at most 10,000.
    Offsets(Vec<(PartitionId, Offset)>),
}

/// The unsettled records that a cancellation has matched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cancelled {
    /// These records are not delivered afterwards, unless a seek reopens them. The count omits records that were
    /// cancelled by an attempt whose response was lost.
    pub cancelled: u64,
    /// Not cancelled, because a worker holds them.
    pub leased: u64,
    /// Not cancelled, because an open transaction has a settlement for them.
    pub pending_commit: u64,
    /// Not cancelled, because they are replayed dead letters.
    pub replayed: u64,
    /// Not cancelled, because they wait to be stored as dead letters.
    pub archiving: u64,
}

impl Admin {
    /// Settles records for a queue group without a delivery and without a dead letter. Other groups are not affected.
    /// With `dry_run`, the records are only counted. `on_progress` receives the totals after each part of the backlog.
    pub async fn cancel_records(
        &self,
        group: &str,
        topic: &str,
        target: &CancelTarget,
        dry_run: bool,
        mut on_progress: impl FnMut(Cancelled),
    ) -> Result<Cancelled> {
        let mut request = v1::CancelRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            validate_only: dry_run,
            ..v1::CancelRequest::default()
        };
        match target {
            CancelTarget::Key(key) => request.key = Some(key.clone()),
            CancelTarget::Filter(filter) => request.filter = Some(filter_to_wire(filter)),
            CancelTarget::Offsets(offsets) => {
                request.positions = offsets.iter().map(position_to_wire).collect();
            }
        }
        let mut total = Cancelled::default();
        loop {
            let page = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
                let request = request.clone();
                async move { queue(channel).cancel(request).await }
            })
            .await?;
            total.cancelled += page.cancelled as u64;
            total.leased += page.leased as u64;
            total.pending_commit += page.pending_commit as u64;
            total.replayed += page.replayed as u64;
            total.archiving += page.archiving as u64;
            on_progress(total);
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            request.page_token = page.next_page_token;
        }
    }
}

fn position_to_wire((partition, offset): &(PartitionId, Offset)) -> v1::cancel_request::Position {
    v1::cancel_request::Position {
        partition: i32::try_from(partition.get()).unwrap_or(i32::MAX),
        offset: i64::try_from(offset.get()).unwrap_or(i64::MAX),
    }
}
