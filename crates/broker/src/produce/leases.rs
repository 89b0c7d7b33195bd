//! Lets queue groups propose the leases of a batch in the batch's own round.

use super::Writer;
use super::join::Prepared;
use super::pending::InFlight;
use flotilla_types::ShardId;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The queue groups of this node, which depend on the writer.
pub(crate) trait LeaseAhead: Send + Sync {
    /// Whether a stream waits for this many records of a partition.
    fn awaits(&self, shard: ShardId, records: usize) -> bool;

    /// Proposes the leases of the partition's next records, for the streams that will receive them.
    fn lease_ahead(&self, shard: ShardId, records: usize);
}

impl Writer {
    /// The offsets of a batch are only known if no other batch is in flight.
    pub(super) fn propose_with_leases(self: &Arc<Self>, prepared: Prepared, timeout: Duration) -> InFlight {
        let (id, records) = (prepared.shard.id(), prepared.append.batch.record_count as usize);
        let queues = self.queues.get().filter(|_| prepared.held.1.is_alone()).and_then(Weak::upgrade);
        let Some(queues) = queues.filter(|queues| queues.awaits(id, records)) else {
            return prepared.propose(self, timeout);
        };
        let shard = Arc::clone(&prepared.shard);
        let _round = shard.same_round();
        let in_flight = prepared.propose(self, timeout);
        queues.lease_ahead(id, records);
        in_flight
    }
}
