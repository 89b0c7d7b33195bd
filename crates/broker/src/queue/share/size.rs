//! Bounds the partitions of a node's share sessions by memory. Every member is assigned all partitions, so a limit per
//! session could not be avoided with more members.

use crate::Config;
use crate::queue::QueueManager;
use flotilla_types::{Failure, GroupId, Reason};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The memory of one partition in a session that waits for records.
const PARTITION_BYTES: usize = 1 << 10;
/// The sessions may use this fraction of `read_bytes`, in addition to it.
const SHARE: usize = 4;
/// A session of up to this size is counted, but never refused, so that large sessions cannot lock out the others.
const GUARANTEED_PARTITIONS: usize = 1_024;

/// The limit on the partitions of all sessions of a node.
pub(crate) fn partitions_max(config: &Config) -> usize {
    config.read_bytes.get() / SHARE / PARTITION_BYTES
}

/// The number of a session's partitions, as a part of the node's total.
#[derive(Debug)]
pub(super) struct Size {
    manager: Arc<QueueManager>,
    partitions: usize,
}

impl Size {
    pub fn new(manager: &Arc<QueueManager>) -> Self {
        Self { manager: Arc::clone(manager), partitions: 0 }
    }

    pub fn grow(&mut self, added: usize, group: &GroupId) -> Result<(), Failure> {
        let (size, max) = (self.partitions + added, partitions_max(&self.manager.config));
        let is_exempt = added == 0 || size <= GUARANTEED_PARTITIONS;
        let admit = |used: usize| Some(used + added).filter(|total| is_exempt || *total <= max);
        if let Err(used) =
            self.manager.notices.share_partitions.fetch_update(Ordering::Relaxed, Ordering::Relaxed, admit)
        {
            let message = format!(
                "a share session of {size} partitions does not fit: the sessions of this node have {used} of {max}; \
                 use fewer consumers, or raise broker.read_bytes"
            );
            tracing::warn!(%group, "refused a share consumer: {message}");
            self.manager.notices.refused_share_partitions.fetch_max(size, Ordering::Relaxed);
            return Err(Failure::new(Reason::QuotaExceeded, message));
        }
        self.partitions = size;
        Ok(())
    }

    pub fn shrink_to(&mut self, partitions: usize) {
        let removed = std::mem::replace(&mut self.partitions, partitions) - partitions;
        self.manager.notices.share_partitions.fetch_sub(removed, Ordering::Relaxed);
    }
}

impl Drop for Size {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
