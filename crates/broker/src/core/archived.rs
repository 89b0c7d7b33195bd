//! How far the archive has the records of this node's partitions, so that none is deleted before a restore point has it.

use super::Core;
use crate::routes::TopicRoute;
use flotilla_machine::controller::Controller;
use flotilla_types::{Offset, ShardId};
use std::collections::BTreeMap;

/// Retention no longer waits for the archive below this multiple of the free space at which producers are refused.
const SOFT_LIMITS_FREE: u64 = 2;

type Ends = BTreeMap<ShardId, Offset>;
/// Reads the number of the last complete point.
type LastComplete = fn(&Controller) -> Option<u64>;

/// The ends of this node's replicas when points were taken. A new process knows none until the next point.
#[derive(Debug, Default)]
pub(crate) struct ArchivedEnds {
    complete: Ends,
    /// With the number of its point, which may not be complete yet.
    latest: Option<(u64, Ends, LastComplete)>,
}

impl Core {
    pub(crate) fn record_cut(&self, point: u64, ends: Ends, last_complete: LastComplete) {
        self.archived_ends().latest = Some((point, ends, last_complete));
    }

    /// The offset below which a complete restore point has a partition's records. `None` if the topic is not archived.
    pub(crate) fn archived_end(&self, topic: &TopicRoute, shard: ShardId) -> Option<Offset> {
        let is_archived = self.objects.is_some() && topic.resolved.archive;
        is_archived.then(|| self.archived_ends().complete.get(&shard).copied().unwrap_or_default())
    }

    /// Like [`Self::archived_end`], unless the disk needs the space.
    pub(crate) fn retention_limit(&self, topic: &TopicRoute, shard: ShardId) -> Option<Offset> {
        let has_space = self.disk.usage().free > self.disk.soft_limit().saturating_mul(SOFT_LIMITS_FREE);
        self.archived_end(topic, shard).filter(|_| has_space)
    }

    fn archived_ends(&self) -> parking_lot::MutexGuard<'_, ArchivedEnds> {
        let read = self.notices.archived_ends.lock().latest.as_ref().map(|(.., read)| *read);
        let complete = read.and_then(|read| self.read_controller(read).ok()?);
        let mut ends = self.notices.archived_ends.lock();
        if let Some((_, latest, _)) = ends.latest.take_if(|(point, ..)| complete >= Some(*point)) {
            ends.complete = latest;
        }
        ends
    }
}
