//! Three producers that update the same keys: an idempotent one, a transactional one, and a transactional Kafka client.

use super::{BACKOFF, PARTITION, topic};
use crate::batches::transactional;
use crate::calls::Caller;
use crate::cluster::Cluster;
use crate::kafka::client::Client;
use crate::kafka::producer::{Content, Producer};
use crate::producers::init_producer;
use crate::transactors::Transactor;
use flotilla_broker::produce::Request;
use flotilla_broker::testing::{batch_of, body};
use flotilla_tests::compaction::{Fate, ID_HEADER, Update, Write};
use flotilla_tests::dice::Dice;
use flotilla_types::record::{add_bytes, add_header, field};
use flotilla_types::{Compression, ProducerStamp, Sequence, TransactionalId};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Starts the producers. Each returns its writes after it is stopped.
pub fn start(cluster: &Arc<Cluster>, stopped: &watch::Receiver<bool>) -> JoinSet<Vec<Write>> {
    let writer = |process: u32| Writer {
        caller: Arc::new(Caller::new(cluster, process)),
        dice: Dice::new(cluster.params.seed ^ (u64::from(process) << 44)),
        next_id: u64::from(process) * 1_000_000,
        writes: Vec::new(),
        stopped: stopped.clone(),
    };
    let mut tasks = JoinSet::new();
    tasks.spawn(writer(10).run_idempotent());
    tasks.spawn(writer(11).run_transactional());
    tasks.spawn(writer(12).run_kafka());
    tasks
}

struct Writer {
    caller: Arc<Caller>,
    dice: Dice,
    next_id: u64,
    writes: Vec<Write>,
    stopped: watch::Receiver<bool>,
}

impl Writer {
    /// Retries each batch until it is acknowledged, even if compaction has removed its first copy meanwhile.
    async fn run_idempotent(mut self) -> Vec<Write> {
        let mut stamp = loop {
            if let Some((id, epoch)) = init_producer(&self.caller).await {
                break ProducerStamp { id, epoch, base_sequence: Sequence(0) };
            }
        };
        while let Some(mut write) = self.begin() {
            let updates = self.updates();
            let batch = self.batch(&updates, &mut stamp);
            let base = loop {
                match self.caller.produce(batch.clone()).await {
                    Ok(response) => break response.base_offset.get(),
                    Err(why) => {
                        self.caller
                            .cluster
                            .trace
                            .note(format_args!("process {}: {why}", self.caller.process));
                    }
                }
                self.caller.pause(BACKOFF).await;
            };
            add(&mut write, updates, Some(base));
            self.finish(write, Fate::Committed).await;
        }
        self.writes
    }

    async fn run_transactional(mut self) -> Vec<Write> {
        let id = TransactionalId::new("native").expect("a valid id");
        let transactor = Transactor { caller: self.caller.clone(), id, topic: topic(), partitions: 1 };
        let mut next_holder = transactor.hold().await;
        while let Some(mut write) = self.begin() {
            let Some(holder) = next_holder.take() else {
                next_holder = transactor.hold().await;
                continue;
            };
            let mut stamp =
                ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
            let mut commits = self.dice.below(3) > 0;
            for _ in 0..self.dice.between(1, 3) {
                let updates = self.updates();
                let batch = transactional(self.batch(&updates, &mut stamp), &holder.id);
                let base = transactor.deliver(batch).await.ok();
                add(&mut write, updates, base);
                if base.is_none() {
                    commits = false;
                    break;
                }
                self.caller.pause(3 * BACKOFF).await;
            }
            let (fate, holder) = transactor.end(&holder, commits).await;
            next_holder = holder;
            self.finish(write, if commits { fate } else { Fate::Aborted }).await;
        }
        self.writes
    }

    async fn run_kafka(mut self) -> Vec<Write> {
        let mut producer =
            Producer::new(Client::new(&self.caller.cluster, self.caller.process), "kafka", topic());
        while let Some(mut write) = self.begin() {
            if producer.begin().await.is_err() {
                continue;
            }
            let updates = self.updates();
            let content = |update: &Update| Content {
                key: Some(update.key.clone()),
                value: update.value.clone(),
                header: Some((ID_HEADER, update.id_header())),
            };
            let batch: Vec<Content> = updates.iter().map(content).collect();
            let base = producer.send_batches(PARTITION.get(), vec![batch]).await.ok().flatten();
            add(&mut write, updates, base);
            let fate = producer.end(base.is_some()).await;
            self.finish(write, fate).await;
        }
        self.writes
    }

    /// An empty write, or `None` if the writer is stopped.
    fn begin(&self) -> Option<Write> {
        let started = self.caller.cluster.trace.at();
        (!*self.stopped.borrow()).then_some(Write { started, records: Vec::new(), fate: Fate::Unknown })
    }

    async fn finish(&mut self, mut write: Write, fate: Fate) {
        write.fate = fate;
        self.caller.cluster.trace.note(format_args!("process {}: {write:?}", self.caller.process));
        self.writes.push(write);
        self.caller.pause(3 * BACKOFF).await;
    }

    fn updates(&mut self) -> Vec<Update> {
        let first = self.next_id;
        self.next_id += self.dice.between(1, 5);
        (first..self.next_id).map(|id| Update::random(id, &mut self.dice)).collect()
    }

    /// Encodes a native batch with a random codec, and advances the sequence.
    fn batch(&mut self, updates: &[Update], stamp: &mut ProducerStamp) -> Request {
        let records: Vec<Vec<u8>> = updates.iter().map(encode).collect();
        let codec = self.dice.one_of(&[Compression::None, Compression::Lz4, Compression::Zstd]);
        let batch = batch_of(&topic(), &body(&records), records.len() as u32, codec, Some(*stamp));
        stamp.base_sequence = Sequence(stamp.base_sequence.get() + records.len() as u64);
        batch
    }
}

fn encode(update: &Update) -> Vec<u8> {
    let mut record = Vec::new();
    add_bytes(&mut record, field::KEY, &update.key);
    if let Some(value) = &update.value {
        add_bytes(&mut record, field::VALUE, value);
    }
    add_header(&mut record, ID_HEADER, &update.id_header());
    record
}

/// Adds a batch to a write. `base` is its first offset, if it was acknowledged.
fn add(write: &mut Write, updates: Vec<Update>, base: Option<u64>) {
    write
        .records
        .extend((0_u64..).zip(updates).map(|(delta, update)| (base.map(|base| base + delta), update)));
}
