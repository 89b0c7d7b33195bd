//! A transaction's batches: the first to a partition waits until the coordinator has let the partition in, later
//! ones of the same producer wait behind it. Other producers do not wait.

use super::pending::InFlight;
use super::stages::Timed;
use super::{Error, Pending, Writer};
use crate::context::Context;
use crate::core::admission::{PartitionPermit, Permit};
use crate::telemetry::metrics;
use crate::transactions::lead::JoinTransaction;
use crate::transactions::{self, Holder, Joins, LedPartition, open_here};
use bytes::Bytes;
use flotilla_machine::{Append, Command};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::trace::Journey;
use flotilla_types::{Failure, Monotonic, Reason};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A batch that is checked and has its place in the partition's gate.
pub(super) struct Prepared {
    pub shard: Arc<Shard>,
    pub append: Append,
    pub body: Bytes,
    pub held: (Permit, PartitionPermit),
    pub begun: Monotonic,
    pub journey: Arc<Journey>,
    /// Identifies the batch's transaction, if it has one.
    pub join: Option<JoinTransaction>,
}

impl Prepared {
    /// The transaction of a batch from `sender`. For a Kafka batch, it applies only if it is open or confirmed.
    fn transaction(&self, joins: &Joins, sender: &Holder) -> Holder {
        let epoch =
            if self.append.batch.is_kafka() { joins.latest_epoch(&self.shard, sender) } else { sender.epoch };
        Holder { epoch, ..sender.clone() }
    }

    /// Assigns the batch to a transaction. A Kafka batch gets that transaction's epoch in its native header.
    fn assign(&mut self, holder: &Holder, led: &LedPartition, is_open: bool) {
        self.join = Some(led.join(holder));
        self.append.joins = (!is_open).then(|| holder.id.clone());
        let header = &mut self.append.batch;
        if let Some(stamp) = header.producer.as_mut().filter(|stamp| stamp.epoch != holder.epoch) {
            stamp.epoch = holder.epoch;
            *header = header.with_checksum(&self.body);
        }
    }

    pub fn propose(self, writer: &Arc<Writer>, patience: Duration) -> InFlight {
        let Self { shard, append, body, held, begun: _, journey, join } = self;
        let size = (append.batch.record_count, body.len());
        let proposal = shard.propose_on(Arc::clone(&journey), Command::Append(append), body);
        InFlight::new(writer.clone(), (shard, proposal), held, size, journey, patience, join)
    }
}

impl Writer {
    pub(super) fn propose_in_transaction(
        self: &Arc<Self>,
        mut prepared: Prepared,
        sender: Holder,
        led: LedPartition,
        left: Duration,
    ) -> Result<Pending, Error> {
        let now = self.clock.monotonic();
        let joins = &self.transactions.local.joins;
        let holder = prepared.transaction(joins, &sender);
        let open = open_here(&prepared.shard, holder.producer, holder.epoch);
        if open.as_ref().is_some_and(|open| *open != holder.id) {
            // Whose it is, the caller may not know.
            let Holder { id, producer, .. } = &holder;
            let message = format!(
                "producer {producer} has an open transaction in this partition that does not belong to {id}"
            );
            return Err(Error::Transaction(Box::new(Failure::new(Reason::InvalidTxnState, message))));
        }
        let Some(mut turn) = joins.enter(led.shard, &holder, led.term, open.is_some(), now) else {
            prepared.assign(&holder, &led, open.is_some());
            return Ok(Pending::waiting(prepared.propose(self, left)));
        };
        let (answer, proposed) = oneshot::channel();
        let writer = self.clone();
        self.background.spawn(async move {
            let context = Context { deadline: Some(now.plus(left)), ..Context::internal() };
            let joined = async {
                turn.comes().await;
                let joins = &writer.transactions.local.joins;
                let holder = prepared.transaction(joins, &sender);
                let is_open = open_here(&prepared.shard, holder.producer, holder.epoch)
                    .is_some_and(|id| id == holder.id);
                let now = writer.clock.monotonic();
                if is_open || joins.is_confirmed(led.shard, &holder, led.term, now) {
                    prepared.assign(&holder, &led, is_open);
                    return Ok(());
                }
                let is_kafka = prepared.append.batch.is_kafka();
                let holder = writer.transactions.join_transaction(&context, &sender, &led, is_kafka).await?;
                prepared.assign(&holder, &led, false);
                let exemplar = prepared.journey.place().map(|place| writer.exemplar(place.context.trace));
                writer.record_stage(Timed::Join, writer.clock.monotonic().since(now), exemplar);
                Ok::<(), transactions::Error>(())
            };
            let joined = tokio::time::timeout(left, joined).await;
            let proposed: Result<Box<InFlight>, Error> =
                writer.transactions.local.joins.leave(led.shard, sender.producer, || {
                    joined.map_err(|_| Error::TooLate)?.map_err(refused)?;
                    let now = writer.clock.monotonic();
                    prepared.append.append_time = writer.clock.wall();
                    let left = left.saturating_sub(now.since(prepared.begun));
                    Ok(Box::new(prepared.propose(&writer, left)))
                });
            drop(turn);
            if let Err(error) = &proposed {
                metrics::count(&writer.metrics.produce_errors, error.describe().reason);
            }
            let _ = answer.send(proposed);
        });
        Ok(Pending::queued(proposed))
    }
}

/// Whatever became of the question, the batch was not proposed.
fn refused(error: transactions::Error) -> Error {
    let mut failure = error.describe();
    if failure.outcome_unknown || failure.reason == Reason::NotCoordinator {
        failure =
            Failure::new(Reason::CoordinatorLoading, failure.message).retry_after(Duration::from_millis(100));
    }
    Error::Transaction(Box::new(failure))
}
