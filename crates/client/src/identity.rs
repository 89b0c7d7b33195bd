//! A producer's identity at a partition: id, epoch and the next sequence.
//!
//! Retries are safe because a batch keeps its stamp. When stamps can no longer be trusted (a batch was
//! given up with its outcome unknown), the epoch is bumped and counting starts again at 0: the partition
//! then refuses every late copy under the older epoch, so what was given up cannot appear after what
//! follows it.

use crate::client::Inner;
use crate::error::Result;
use crate::transactions::wire;
use flotilla_types::{ProducerEpoch, ProducerId, ProducerStamp, Random, Sequence};
use std::time::Duration;

/// Records flow without the control plane: a cluster that gives no id within this is not waited for.
const ID_WAIT: Duration = Duration::from_secs(3);

/// One producer's identity at one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    id: ProducerId,
    epoch: ProducerEpoch,
    next: Sequence,
}

impl Identity {
    /// An id of 63 random bits, for clusters that give none out at the moment, or not yet. A partition takes
    /// an id it does not know, starting at sequence 0, for a new producer; two producers draw the same id
    /// with probability 2⁻⁶³.
    fn draw(random: &dyn Random) -> Self {
        Self::new(ProducerId(random.bits() >> 1), ProducerEpoch(0))
    }

    /// Before the cluster gave one.
    pub(crate) fn unset() -> Self {
        Self::new(ProducerId(0), ProducerEpoch(0))
    }

    /// As the cluster gave it.
    pub(crate) fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self { id, epoch, next: Sequence(0) }
    }

    /// The stamp of the next `records` records.
    pub(crate) fn stamp(&mut self, records: u32) -> ProducerStamp {
        let stamp = ProducerStamp { id: self.id, epoch: self.epoch, base_sequence: self.next };
        self.next = Sequence(self.next.get() + u64::from(records));
        stamp
    }

    /// Fences all that was stamped before and starts counting again.
    pub(crate) fn bump(&mut self) {
        self.epoch = self.epoch.next();
        self.next = Sequence(0);
    }

    /// Goes back to `sequence`, because nothing from there on was stored or will be.
    pub(crate) fn rewind(&mut self, sequence: Sequence) {
        self.next = sequence;
    }
}

/// One producer's id for all its partitions, asked of the cluster with the first record.
#[derive(Debug, Default)]
pub(crate) struct Identities(tokio::sync::Mutex<Option<Identity>>);

impl Identities {
    /// The producer's id, as each partition begins with it.
    pub(crate) async fn current(&self, client: &Inner) -> Identity {
        let mut current = self.0.lock().await;
        match *current {
            Some(known) => known,
            None => *current.insert(ask(client).await),
        }
    }

    /// Another id, because a partition does not know this one any more. Other partitions keep theirs.
    pub(crate) async fn instead_of(&self, client: &Inner, forgotten: Identity) -> Identity {
        let mut current = self.0.lock().await;
        match *current {
            Some(known) if known.id != forgotten.id => known,
            _ => *current.insert(ask(client).await),
        }
    }
}

async fn ask(client: &Inner) -> Identity {
    let asked: Result<Identity> = tokio::time::timeout(ID_WAIT, wire::new_identity(client))
        .await
        .unwrap_or_else(|_| Err(crate::Error::outcome_unknown(format!("no producer id within {ID_WAIT:?}"))));
    asked.unwrap_or_else(|error| {
        tracing::debug!(%error, "failed to obtain a producer id from the cluster; generating a random one");
        Identity::draw(&*client.options.random)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::random::Seeded;

    #[test]
    fn sequences_count_records_and_a_bump_starts_again() {
        let mut identity = Identity::draw(&Seeded::new(1));
        assert!(identity.id.get() < 1 << 63, "fits the contract's int64");
        assert_eq!(identity.stamp(3).base_sequence, Sequence(0));
        assert_eq!(identity.stamp(2).base_sequence, Sequence(3));
        identity.rewind(Sequence(3));
        assert_eq!(identity.stamp(1).base_sequence, Sequence(3));
        let before = identity.stamp(1);
        identity.bump();
        let after = identity.stamp(1);
        assert_eq!((after.base_sequence, after.epoch), (Sequence(0), before.epoch.next()));
        assert_eq!(after.id, before.id);
    }
}
