//! Producers and a reader of a compacted partition on real nodes.

use super::{Fate, History, ID_HEADER, Read, Update, Write};
use crate::dice::Dice;
use crate::history::machine_time;
use flotilla_client::{Client, ConsumerOptions, Delivery, Isolation, Position, ProducerOptions, Record};
use flotilla_testkit::{PROGRESS, until};
use flotilla_types::PartitionId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The topic, which has one partition.
pub const TOPIC: &str = "table";
const PARTITION: PartitionId = PartitionId(0);
/// The interval between the writes of a producer.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const READ_INTERVAL: Duration = Duration::from_millis(300);
const RECORDS_PER_WRITE: u64 = 5;

/// An idempotent producer, a transactional producer, and a reader that repeats full reads.
#[derive(Debug)]
pub struct Workload {
    history: Arc<Mutex<History>>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Workload {
    /// Starts the clients. The topic must exist.
    pub fn start(client: &Client, tombstone_retention: Duration) -> Self {
        let history = Arc::new(Mutex::new(History { tombstone_retention, ..History::default() }));
        let (stop, stopped) = watch::channel(false);
        let task = |number: u64| Task {
            client: client.clone(),
            history: history.clone(),
            stopped: stopped.clone(),
            next_id: number * 1_000_000,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(task(1).produce());
        tasks.spawn(task(2).transact());
        tasks.spawn(task(3).consume());
        Self { history, stop, tasks }
    }

    /// Waits until a read shows that compaction has removed a committed record that was written after this call.
    pub async fn await_removal(&self) {
        let since = machine_time();
        until("the removal of a new record", async || {
            let history = self.history.lock();
            let read = history.reads.last().ok_or("no read has finished")?;
            let writes =
                history.writes.iter().filter(|write| write.started > since && write.fate == Fate::Committed);
            let mut offsets = writes.flat_map(|write| &write.records).filter_map(|(offset, _)| *offset);
            let is_removed =
                |offset: u64| offset < read.end && read.records.iter().all(|(kept, _)| *kept != offset);
            if offsets.any(is_removed) { Ok(()) } else { Err("the last read has no new gap") }
        })
        .await;
    }

    /// Stops the clients, and returns the history without final reads.
    pub async fn stop(self) -> History {
        self.stop.send_replace(true);
        self.tasks.join_all().await;
        self.history.lock().clone()
    }
}

/// Reads the partition from offset 0 to its end, in small fetches.
pub async fn read(client: &Client, isolation: Isolation) -> Read {
    let mut read = Read { started: machine_time(), ..Read::default() };
    let mut consumer =
        client.consumer(ConsumerOptions { isolation, partition_bytes: 4096, ..ConsumerOptions::default() });
    consumer.assign(TOPIC, PARTITION, Position::Start).expect("a valid name");
    loop {
        let polled = consumer.poll_progress(PROGRESS).await.expect("faults cause only retriable errors");
        let records = polled.unwrap_or_else(|| panic!("the read is stuck: {:?}", consumer.trouble()));
        for record in records {
            let id = record.last_header(ID_HEADER).cloned();
            read.records.push((
                record.offset.get(),
                Update::from_fields(id.as_deref(), record.key.clone(), record.value.clone()),
            ));
        }
        if let Some((position, end)) = consumer.position(TOPIC, PARTITION).zip(consumer.end(TOPIC, PARTITION))
            && position >= end
        {
            return Read { finished: machine_time(), end: position.get(), ..read };
        }
    }
}

struct Task {
    client: Client,
    history: Arc<Mutex<History>>,
    stopped: watch::Receiver<bool>,
    next_id: u64,
}

impl Task {
    async fn produce(mut self) {
        let producer = self.client.producer(ProducerOptions::default());
        while let Some((started, updates)) = self.next_write().await {
            let mut sent = Vec::new();
            for update in updates {
                sent.push((producer.send_to(TOPIC, PARTITION, record(&update)).await.ok(), update));
            }
            // The records can be in different batches, so each has its own result.
            for (offset, update) in offsets(sent).await {
                let fate = if offset.is_some() { Fate::Committed } else { Fate::Unknown };
                self.history.lock().writes.push(Write { started, records: vec![(offset, update)], fate });
            }
        }
    }

    /// Aborts a third of its transactions. After an error, a new producer ends the open one.
    async fn transact(mut self) {
        loop {
            let Ok(mut producer) = self.client.transactional_producer("updater").start().await else {
                tokio::time::sleep(WRITE_INTERVAL).await;
                continue;
            };
            loop {
                let Some((started, updates)) = self.next_write().await else { return };
                let Ok(transaction) = producer.begin().await else { break };
                let mut sent = Vec::new();
                for update in updates {
                    sent.push((transaction.send_to(TOPIC, PARTITION, record(&update)).await.ok(), update));
                }
                let records = offsets(sent).await;
                let commits =
                    !self.next_id.is_multiple_of(3) && records.iter().all(|(offset, _)| offset.is_some());
                let result = if commits { transaction.commit().await } else { transaction.abort().await };
                let fate = match (commits, result.is_ok()) {
                    (true, true) => Fate::Committed,
                    (true, false) => Fate::Unknown,
                    (false, _) => Fate::Aborted,
                };
                self.history.lock().writes.push(Write { started, records, fate });
                if result.is_err() {
                    break;
                }
            }
        }
    }

    async fn consume(self) {
        while !*self.stopped.borrow() {
            let read = read(&self.client, Isolation::ReadCommitted).await;
            self.history.lock().reads.push(read);
            tokio::time::sleep(READ_INTERVAL).await;
        }
    }

    /// Waits for the next write. Returns its start time and its records, or `None` if the workload is stopped.
    async fn next_write(&mut self) -> Option<(u64, Vec<Update>)> {
        tokio::time::sleep(WRITE_INTERVAL).await;
        let first = self.next_id;
        self.next_id += RECORDS_PER_WRITE;
        let updates = (first..self.next_id).map(|id| Update::random(id, &mut Dice::new(id)));
        (!*self.stopped.borrow()).then(|| (machine_time(), updates.collect()))
    }
}

fn record(update: &Update) -> Record {
    let key = update.key.clone();
    let record = match &update.value {
        Some(value) => Record::new(value.clone()).key(key),
        None => Record::tombstone(key),
    };
    record.header(ID_HEADER, update.id_header())
}

/// Waits for the result of each record that the producer has accepted.
async fn offsets(sent: Vec<(Option<Delivery>, Update)>) -> Vec<(Option<u64>, Update)> {
    let mut records = Vec::new();
    for (delivery, update) in sent {
        let offset = match delivery {
            Some(delivery) => delivery.await.ok().map(|delivered| delivered.offset.get()),
            None => None,
        };
        records.push((offset, update));
    }
    records
}
