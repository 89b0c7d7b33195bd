//! Connects a partition's transactions with the pending settlements of its queue groups.

use super::{Marker, Partition, Refusal};
use crate::queue::{Resolved, Stage};
use flotilla_types::{LogId, ProducerStamp, Sequence, WriteSet};

impl Partition {
    /// Opens the transaction without a first offset, so that it does not hold back the last stable offset. Fails if its
    /// marker has already arrived.
    pub(super) fn open_for_settlements(
        &mut self,
        stage: &Stage,
        changes: &mut WriteSet,
    ) -> Result<(), Refusal> {
        let (producer, epoch, now) = (stage.producer, stage.epoch, self.head.log_time);
        let known = self.producers.get(producer).map(|known| known.epoch);
        if let Some(current) = known.filter(|current| *current > epoch) {
            return Err(Refusal::InvalidProducerEpoch {
                producer,
                given: epoch,
                current,
                transactional: true,
            });
        }
        let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
        self.transactions.judge(stamp, true, true)?;
        if known != Some(epoch) {
            let forgotten = self.producers.advance(producer, epoch, false, now, &self.settings, changes);
            self.head.producers_expired = self.head.producers_expired.saturating_add(forgotten);
        }
        self.producers.hold(producer);
        self.transactions.enter(stamp, Some(&stage.id), None, now, changes);
        Ok(())
    }

    pub(super) fn resolve_settlements(
        &mut self,
        at: LogId,
        marker: &Marker,
        changes: &mut WriteSet,
    ) -> Vec<Resolved> {
        let mut step = self.queue_step(at, changes);
        self.queues.resolve(&mut step, marker.producer, marker.commit)
    }
}
