//! Selects the jobs to list, cancel or reschedule.

use crate::error::{Error, Result};
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId};

/// Selects jobs of a topic. Except for positions, the leaders scan the topic to find them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum JobSelector {
    /// Those with this key, in any partition.
    Key(Bytes),
    /// Those that match a filter.
    Filter(Filter),
    /// Those at these positions, at most 10,000.
    Offsets(Vec<(PartitionId, Offset)>),
    /// Those with this message ID.
    MessageId(String),
}

impl JobSelector {
    pub(super) fn to_wire(&self) -> Result<v1::JobSelector> {
        let mut wire = v1::JobSelector::default();
        match self {
            Self::Key(key) => wire.key = Some(key.clone()),
            Self::Filter(filter) => wire.filter = Some(filter_to_wire(filter)),
            Self::Offsets(offsets) => {
                wire.positions = offsets.iter().copied().map(position_to_wire).collect();
            }
            Self::MessageId(id) => wire.message_id.clone_from(id),
        }
        // An empty message would list all jobs.
        if wire == v1::JobSelector::default() {
            return Err(Error::invalid(
                "the job selector is empty, expected a message ID or at least one position",
            ));
        }
        Ok(wire)
    }
}

pub(super) fn position_to_wire((partition, offset): (PartitionId, Offset)) -> v1::cancel_request::Position {
    v1::cancel_request::Position {
        partition: i32::try_from(partition.get()).unwrap_or(i32::MAX),
        offset: i64::try_from(offset.get()).unwrap_or(i64::MAX),
    }
}

/// Options for cancelling or rescheduling jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeOptions {
    /// Only count the jobs.
    pub dry_run: bool,
    /// Also change the leased jobs, which lose their leases without using an attempt. Their handlers may still be running
    /// when the next job of a key is delivered.
    pub revoke_leases: bool,
}
