//! Producers of jobs with random keys, tenants, priorities and delays.

use super::history::Position;
use super::topic;
use crate::batches::transactional;
use crate::calls::Caller;
use crate::clock::BEGUN_AT;
use crate::cluster::Cluster;
use crate::transactors::{Fate, Transactor};
use flotilla_broker::produce::Request;
use flotilla_broker::testing::{batch_of, body};
use flotilla_broker::transactions::Holder;
use flotilla_types::record::{add_bytes, add_header, add_number, field};
use flotilla_types::{
    Compression, Offset, PartitionId, ProducerEpoch, ProducerId, ProducerStamp, Sequence, TransactionalId,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The jobs whose batches were acknowledged. The topic may have others, and duplicates.
pub type Jobs = Arc<Mutex<Vec<Job>>>;

#[derive(Debug)]
pub struct Job {
    pub position: Position,
    pub key: u8,
    /// A job outside a transaction counts as committed.
    pub fate: Fate,
}

pub fn transactor(caller: Caller) -> Transactor {
    let id = TransactionalId::new(&format!("jobs-{}", caller.process)).expect("a name");
    Transactor { partitions: caller.cluster.params.partitions, caller: Arc::new(caller), id, topic: topic() }
}

pub async fn run(cluster: Arc<Cluster>, is_transactional: bool, jobs: Jobs, stopped: watch::Receiver<bool>) {
    let producer = transactor(Caller::new(&cluster, 200 + u32::from(is_transactional)));
    let mut current: Option<Holder> = None;
    // A producer without an identity may have left a transaction open.
    while !*stopped.borrow() || (is_transactional && current.is_none()) {
        producer.caller.pause(cluster.params.pause).await;
        if !is_transactional {
            send(&producer, None, &jobs).await;
        } else if let Some(holder) = current.take() {
            let sent = send(&producer, Some(&holder), &jobs).await;
            producer.caller.pause(cluster.params.pause).await;
            let commits = !sent.is_empty() && producer.caller.below(4) > 0;
            let (fate, next) = producer.end(&holder, commits).await;
            jobs.lock()[sent]
                .iter_mut()
                .for_each(|job| job.fate = if commits { fate } else { Fate::Aborted });
            current = next;
        } else {
            current = producer.hold().await;
        }
    }
}

/// Sends one batch, and returns its indexes in `jobs`.
async fn send(producer: &Transactor, holder: Option<&Holder>, jobs: &Jobs) -> std::ops::Range<usize> {
    let caller = &producer.caller;
    let partition = PartitionId(caller.below(u64::from(producer.partitions)) as u32);
    let keys: Vec<u8> =
        (0..=caller.below(3)).map(|_| caller.below(caller.cluster.params.keys) as u8).collect();
    let records: Vec<Vec<u8>> = keys.iter().map(|key| record(caller, *key)).collect();
    // Every other plain batch has a producer of its own, so that a repeat of it is a duplicate.
    let own =
        (caller.below(2) == 0).then(|| (ProducerId((1 << 50) + caller.below(1 << 50)), ProducerEpoch(0)));
    let identity = holder.map(|of| (of.producer, of.epoch)).or(own);
    let stamp = identity.map(|(id, epoch)| ProducerStamp { id, epoch, base_sequence: Sequence(0) });
    let batch = Request {
        partition,
        ..batch_of(&topic(), &body(&records), keys.len() as u32, Compression::None, stamp)
    };
    let (batch, fate) = match holder {
        Some(holder) => (transactional(batch, &holder.id), Fate::Unknown),
        None => (batch, Fate::Committed),
    };
    let Ok(first) = producer.deliver(batch.clone()).await else { return 0..0 };
    if holder.is_none() && caller.below(4) == 0 {
        send_in_vain(caller, batch).await;
    }
    let mut jobs = jobs.lock();
    let start = jobs.len();
    jobs.extend((first..).zip(keys).map(|(offset, key)| Job {
        position: (partition, Offset(offset)),
        key,
        fate,
    }));
    start..jobs.len()
}

/// Sends a batch that appends nothing, although leases may be proposed behind it.
async fn send_in_vain(caller: &Caller, stored: Request) {
    caller.pause(Duration::from_millis(400)).await;
    let trace = &caller.cluster.trace;
    if stored.header.producer.is_some() {
        let is_duplicate = caller.produce(stored).await.is_ok_and(|answer| answer.duplicate);
        trace.sometimes("jobs: a batch was a duplicate", u64::from(is_duplicate));
    } else {
        let result = caller.produce(Request { expected_offset: Some(Offset(1 << 40)), ..stored }).await;
        trace.sometimes(
            "jobs: a batch was refused",
            u64::from(result.is_err_and(|why| !why.is_outcome_unknown())),
        );
    }
}

fn record(caller: &Caller, key: u8) -> Vec<u8> {
    let mut record = Vec::new();
    add_bytes(&mut record, field::KEY, &[key]);
    add_bytes(&mut record, field::VALUE, b"job");
    add_header(&mut record, "tenant", &[b'a' + key % 3]);
    add_header(&mut record, "priority", caller.below(10).to_string().as_bytes());
    // Clocks that are set back would delay the job beyond the end of the run.
    if caller.below(5) == 0 && !caller.cluster.params.has_fault("clock jump") {
        let due = Duration::from_nanos(caller.cluster.trace.at()) + Duration::from_millis(caller.below(5000));
        add_number(&mut record, field::DELIVER_AT_MS, BEGUN_AT + due.as_millis() as i64);
    }
    record
}
