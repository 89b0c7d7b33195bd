//! A partition's leader asks the coordinator before it takes a transaction's first batch.
//!
//! While it asks, that producer's later batches to the partition queue behind, in their order; other producers do
//! not wait. What was confirmed is remembered until the batch is applied: from then on the partition's own state
//! says so, to this leader and to the next.

use super::kafka::Participant;
use super::lead::JoinTransaction;
use super::{Error, Holder, TransactionCoordinator};
use crate::context::Context;
use crate::forward::Component;
use flotilla_types::{
    Monotonic, PartitionId, ProducerEpoch, ProducerId, ShardId, Term, TopicId, TransactionalId,
};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::oneshot;

/// For so long a confirmed join counts without being asked for again.
const CONFIRMED_FOR: Duration = Duration::from_secs(30);
/// Confirmed joins that are remembered; the old ones go when there are more.
const CONFIRMED_MAX: usize = 16 * 1024;

/// A partition that this node leads, as it joins a transaction.
#[derive(Clone, Debug)]
pub(crate) struct LedPartition {
    pub shard: ShardId,
    pub term: Term,
    pub topic: TopicId,
    pub partition: PartitionId,
}

impl LedPartition {
    /// The request that adds the partition to a transaction.
    pub fn join(&self, holder: &Holder) -> JoinTransaction {
        let partitions = vec![(self.shard, self.topic, self.partition)];
        JoinTransaction { holder: holder.clone(), partitions, groups: Vec::new() }
    }
}

/// Of producers' batches that wait for their coordinator's word.
#[derive(Debug, Default)]
pub(crate) struct Joins(Mutex<HashMap<(ShardId, ProducerId), Joining>>);

/// One producer in one partition.
#[derive(Debug, Default)]
struct Joining {
    /// The batch that came last is over, one way or the other. `None` = no batch waits.
    last: Option<oneshot::Receiver<()>>,
    /// How many wait.
    waiting: usize,
    confirmed: Option<Confirmed>,
}

#[derive(Clone, Debug)]
struct Confirmed {
    id: TransactionalId,
    epoch: ProducerEpoch,
    term: Term,
    at: Monotonic,
}

/// A batch's place among those of its producer that wait: it is free when the one before is over, and is given
/// up when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    before: Option<oneshot::Receiver<()>>,
    /// Dropped with it, which is what the next one waits for.
    _over: oneshot::Sender<()>,
}

impl Turn {
    pub async fn comes(&mut self) {
        if let Some(before) = self.before.take() {
            let _ = before.await;
        }
    }
}

impl Joins {
    /// `None` = the batch may be proposed at once: none waits before it, and the join is confirmed. Else its
    /// turn.
    pub fn enter(
        &self,
        shard: ShardId,
        holder: &Holder,
        term: Term,
        is_open: bool,
        now: Monotonic,
    ) -> Option<Turn> {
        let mut all = self.0.lock();
        if let Some(joining) = all.get(&(shard, holder.producer))
            && joining.waiting == 0
            && (is_open || joining.is_confirmed(holder, term, now))
        {
            if is_open {
                all.remove(&(shard, holder.producer));
            }
            return None;
        }
        if is_open && !all.contains_key(&(shard, holder.producer)) {
            return None;
        }
        if all.len() >= CONFIRMED_MAX {
            all.retain(|_, joining| {
                joining.waiting > 0
                    || joining.confirmed.as_ref().is_some_and(|c| now.since(c.at) < CONFIRMED_FOR)
            });
        }
        let joining = all.entry((shard, holder.producer)).or_default();
        let (over, last) = oneshot::channel();
        joining.waiting += 1;
        Some(Turn { before: joining.last.replace(last), _over: over })
    }

    /// Whether this very transaction's join was confirmed a moment ago.
    pub fn is_confirmed(&self, shard: ShardId, holder: &Holder, term: Term, now: Monotonic) -> bool {
        let all = self.0.lock();
        all.get(&(shard, holder.producer)).is_some_and(|joining| joining.is_confirmed(holder, term, now))
    }

    /// The stored epoch of a Kafka producer's latest transaction in a partition, as far as this node knows. That
    /// transaction is the current one if it is open or confirmed, because the next one starts only after its marker.
    pub fn latest_epoch(&self, shard: &flotilla_raft::Shard, holder: &Holder) -> ProducerEpoch {
        let key = (shard.id(), holder.producer);
        let confirmed = self
            .0
            .lock()
            .get(&key)
            .and_then(|joining| joining.confirmed.as_ref())
            .map(|confirmed| confirmed.epoch);
        let stored = shard.read(|state| Some(state.partition()?.producers().get(holder.producer)?.epoch));
        let known = confirmed.into_iter().chain(stored);
        known.filter(|epoch| epoch.to_kafka() == holder.epoch.to_kafka()).max().unwrap_or(holder.epoch)
    }

    pub fn confirm(&self, shard: ShardId, holder: &Holder, term: Term, now: Monotonic) {
        if let Some(joining) = self.0.lock().get_mut(&(shard, holder.producer)) {
            joining.confirmed = Some(Confirmed { id: holder.id.clone(), epoch: holder.epoch, term, at: now });
        }
    }

    /// A batch had its turn: `propose` puts it into the partition's order before anything that comes later.
    pub fn leave<T>(&self, shard: ShardId, producer: ProducerId, propose: impl FnOnce() -> T) -> T {
        let mut all = self.0.lock();
        let proposed = propose();
        if let Some(joining) = all.get_mut(&(shard, producer)) {
            joining.waiting = joining.waiting.saturating_sub(1);
            if joining.waiting == 0 {
                joining.last = None;
                if joining.confirmed.is_none() {
                    all.remove(&(shard, producer));
                }
            }
        }
        proposed
    }
}

impl Joining {
    fn is_confirmed(&self, holder: &Holder, term: Term, now: Monotonic) -> bool {
        self.confirmed.as_ref().is_some_and(|confirmed| {
            confirmed.id == holder.id
                && confirmed.epoch == holder.epoch
                && confirmed.term == term
                && now.since(confirmed.at) < CONFIRMED_FOR
        })
    }
}

/// Whether a producer's transaction is open in a partition, and by which name.
pub(crate) fn open_here(
    shard: &flotilla_raft::Shard,
    producer: ProducerId,
    epoch: ProducerEpoch,
) -> Option<TransactionalId> {
    shard.read(|state| {
        let open = state.partition()?.transactions().get(producer)?;
        (open.epoch == epoch).then(|| open.id.clone())
    })
}

impl TransactionCoordinator {
    /// Asks the coordinator to let a partition into a transaction, and returns that transaction. A Kafka producer adds
    /// its partitions itself, which is only verified.
    pub(crate) async fn join_transaction(
        &self,
        context: &Context,
        holder: &Holder,
        led: &LedPartition,
        is_kafka: bool,
    ) -> Result<Holder, Error> {
        let joined = if is_kafka {
            self.verify(context, holder, Participant::Partition(led.shard)).await?
        } else {
            self.counted_transaction(self.call_for(context, led.join(holder)).await)?;
            holder.clone()
        };
        self.local.joins.confirm(led.shard, &joined, led.term, self.clock.monotonic());
        Ok(joined)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(epoch: u64) -> Holder {
        let id = TransactionalId::new("t").unwrap();
        Holder { id, producer: ProducerId(7), epoch: ProducerEpoch(epoch) }
    }

    fn at(seconds: u64) -> Monotonic {
        Monotonic(Duration::from_secs(seconds))
    }

    #[tokio::test]
    async fn batches_wait_in_their_order_and_what_is_confirmed_waits_no_more() {
        let (joins, shard, term) = (Joins::default(), ShardId(1024), Term(3));
        let enter = |epoch, term, is_open, now| joins.enter(shard, &holder(epoch), term, is_open, at(now));
        let mut first = enter(0, term, false, 0).expect("nobody has asked yet");
        let mut second = enter(0, term, false, 0).expect("the first waits");
        first.comes().await;
        let early = tokio::time::timeout(Duration::from_millis(5), second.comes()).await;
        assert!(early.is_err(), "the first is not over");
        joins.confirm(shard, &holder(0), term, at(0));
        assert!(enter(0, term, true, 0).is_some(), "one that came later does not overtake");
        joins.leave(shard, ProducerId(7), || drop(first));
        joins.leave(shard, ProducerId(7), || drop(second));
        joins.leave(shard, ProducerId(7), || ());
        assert!(enter(0, term, false, 1).is_none(), "it is confirmed");
        for (epoch, term, now) in [(1, term, 1), (0, Term(4), 1), (0, term, 31)] {
            assert!(enter(epoch, term, false, now).is_some(), "another transaction, leadership or time");
            joins.leave(shard, ProducerId(7), || ());
        }
        assert!(enter(0, term, true, 90).is_none(), "the partition says so itself");
        assert!(joins.0.lock().is_empty());
    }
}
