//! Producers and readers that go on whatever happens, and remember what they were told.

use crate::cluster::Cluster;
use crate::history::{Event, History, Operation, Stage};
use crate::wire::Wire;
use bytes::Bytes;
use flotilla_client::{
    Client, ConsumerOptions, Delivery, Options, Position, Producer, ProducerOptions, Record,
};
use flotilla_testkit::until;
use flotilla_types::PartitionId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// What is written.
#[derive(Clone, Debug)]
pub struct Load {
    /// Where to.
    pub topic: String,
    /// To each of them in turn.
    pub partitions: u32,
    /// Each with an identity of its own.
    pub producers: u32,
    /// Readers of all partitions from the start.
    pub readers: u32,
    /// Size of each value.
    pub value_bytes: usize,
    /// Records of one producer that wait for their answer.
    pub in_flight: usize,
    /// Between two records of one producer.
    pub pause: Duration,
}

impl Load {
    /// Two producers and a reader at full speed.
    pub fn to(topic: &str, partitions: u32) -> Self {
        Self {
            topic: topic.to_owned(),
            partitions,
            producers: 2,
            readers: 1,
            value_bytes: 100,
            in_flight: 256,
            pause: Duration::ZERO,
        }
    }
}

/// A load that is under way.
#[derive(Debug)]
pub struct Running {
    /// What its clients were told so far.
    pub history: Arc<History>,
    load: Load,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

/// A client of the whole cluster.
pub async fn client(cluster: &Cluster) -> Client {
    Client::connect(cluster.endpoints(), Options::default()).await.expect("a node answers")
}

/// How long a producer tries before it gives a record up. Longer than any fault of a test.
const DELIVERY_LIMIT: Duration = Duration::from_secs(60);

impl Running {
    /// Starts the load; the topic must be there.
    pub async fn start(cluster: &Cluster, load: Load) -> Self {
        Self::with_client(&client(cluster).await, load)
    }

    /// Starts the load on a given client.
    pub fn with_client(client: &Client, load: Load) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut running = Self { history: Arc::default(), load, stop, tasks: JoinSet::new() };
        for process in 0..running.load.producers {
            let producer = client.producer(ProducerOptions {
                delivery_timeout: DELIVERY_LIMIT,
                request_timeout: Duration::from_secs(5),
                ..ProducerOptions::default()
            });
            let (load, history) = (running.load.clone(), Arc::clone(&running.history));
            running.tasks.spawn(produce(producer, load, process, history, stopped.clone()));
        }
        for reader in 0..running.load.readers {
            let (load, history) = (running.load.clone(), Arc::clone(&running.history));
            running.tasks.spawn(read(client.clone(), load, READERS + reader, history, stopped.clone()));
        }
        running
    }

    /// Waits until this many more records have been acknowledged; panics if that takes longer than `limit`.
    pub async fn acknowledges(&self, more: usize, limit: Duration) {
        const LOOK: Duration = Duration::from_millis(5);
        let before = self.history.acknowledged();
        for _ in 0..limit.as_millis() / LOOK.as_millis() {
            if self.history.acknowledged() >= before + more {
                return;
            }
            tokio::time::sleep(LOOK).await;
        }
        panic!(
            "{} of {more} records were acknowledged within {limit:?}",
            self.history.acknowledged() - before
        );
    }

    /// Ends the load: nothing new is sent, and everything sent has had its answer.
    pub async fn stop(mut self) -> Arc<History> {
        self.stop.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("producers and readers do not panic");
        }
        self.history
    }
}

/// Process numbers from here on are readers.
const READERS: u32 = 1000;

async fn produce(
    producer: Producer,
    load: Load,
    process: u32,
    history: Arc<History>,
    stopped: watch::Receiver<bool>,
) {
    let mut orders = vec![0u64; load.partitions as usize];
    let mut waiting = FuturesUnordered::new();
    // Spread, so that no partition waits while all of them are at others.
    let mut count = u64::from(process) * u64::from(load.partitions) / u64::from(load.producers.max(1));
    while !*stopped.borrow() {
        let partition = (count % u64::from(load.partitions)) as u32;
        let order = orders[partition as usize];
        orders[partition as usize] += 1;
        count += 1;
        let value = (u64::from(process) << 40) | count;
        let send = |offset| Operation::Send { partition, value, order, offset };
        history.add(process, Stage::Invoke, send(None));
        let record = Record::new(encode(value, load.value_bytes));
        match producer.send_to(&load.topic, PartitionId(partition), record).await {
            Ok(delivery) => waiting.push(outcome(delivery, partition, value, order)),
            Err(error) => {
                eprintln!("process {process}: value {value} was not taken: {error}");
                history.add(process, Stage::Fail, send(None));
            }
        }
        while waiting.len() >= load.in_flight {
            if let Some((stage, operation)) = waiting.next().await {
                history.add(process, stage, operation);
            }
        }
        if !load.pause.is_zero() {
            let pause = tokio::time::sleep(load.pause);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    Some((stage, operation)) = waiting.next() => history.add(process, stage, operation),
                }
            }
        }
    }
    while let Some((stage, operation)) = waiting.next().await {
        history.add(process, stage, operation);
    }
}

async fn outcome(delivery: Delivery, partition: u32, value: u64, order: u64) -> (Stage, Operation) {
    let (stage, offset) = match delivery.await {
        Ok(stored) => (Stage::Ok, Some(stored.offset.get())),
        Err(error) => {
            eprintln!("value {value} for partition {partition}: {error}");
            (if error.is_outcome_unknown() { Stage::Unknown } else { Stage::Fail }, None)
        }
    };
    (stage, Operation::Send { partition, value, order, offset })
}

async fn read(
    client: Client,
    load: Load,
    process: u32,
    history: Arc<History>,
    stopped: watch::Receiver<bool>,
) {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for partition in 0..load.partitions {
        consumer.assign(&load.topic, PartitionId(partition), Position::Start).expect("a valid name");
    }
    while !*stopped.borrow() {
        let Ok(records) = consumer.poll(Duration::from_millis(200)).await else { continue };
        if let Some(first) = records.first() {
            let partition = first.partition.get();
            let seen = records.iter().map(|r| (r.offset.get(), r.value.as_deref().map_or(0, decode)));
            history.add(process, Stage::Ok, Operation::Poll { partition, records: seen.collect() });
        }
    }
}

/// A value of `bytes` bytes: its number, then text that compresses about as text does.
pub fn encode(value: u64, bytes: usize) -> Bytes {
    let mut text = format!("{value:016x}").into_bytes();
    let mut state = value;
    while text.len() < bytes {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        text.extend_from_slice(format!(" {:04x} record", state >> 48).as_bytes());
    }
    text.truncate(bytes.max(16));
    Bytes::from(text)
}

/// The number of a value; 0 for what [`encode`] did not make.
pub fn decode(text: &[u8]) -> u64 {
    let digits = text.get(..16).and_then(|digits| std::str::from_utf8(digits).ok());
    digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// Reads every partition from start to end at its leader, into the history.
pub async fn scan(cluster: &Cluster, topic: &str, partitions: u32, history: &History) {
    for partition in 0..partitions {
        let operation = scan_again(cluster, topic, partition, None).await;
        history.add(u32::MAX, Stage::Ok, operation);
    }
}

/// Reads every partition at each of these nodes, which lead it for that while.
pub async fn scan_replicas(
    cluster: &Cluster,
    topic: &str,
    partitions: u32,
    nodes: &[u32],
    history: &History,
) {
    for partition in 0..partitions {
        for node in nodes {
            let operation = scan_again(cluster, topic, partition, Some(*node)).await;
            history.add_at_node(u32::MAX, Stage::Ok, Some(*node), operation);
        }
    }
}

/// Reads a partition until nothing comes between: leaders change, and retention moves the log's start while it is
/// read.
async fn scan_again(cluster: &Cluster, topic: &str, partition: u32, at: Option<u32>) -> Operation {
    until("a scan", async || {
        let mut wire = Wire::to(&cluster.endpoints()[0]);
        let node = match at {
            Some(node) => {
                wire.transfer(topic, partition as i32, node).await;
                node
            }
            None => wire.leader(topic, partition as i32).await,
        };
        scan_at(cluster, topic, partition, node).await
    })
    .await
}

async fn scan_at(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    node: u32,
) -> Result<Operation, tonic::Status> {
    let mut wire = Wire::to(&cluster.nodes[node as usize - 1].client());
    let (start, end) = wire.bounds(topic, partition as i32).await?;
    let records = wire.read(topic, partition as i32, start, end).await?;
    let records = records.into_iter().map(|(offset, value)| (offset, decode(&value))).collect();
    Ok(Operation::Scan { partition, start, end, records })
}

/// Checks a history; a bad one is written beside the nodes' logs first.
pub fn judge(cluster: &Cluster, history: &History) {
    judge_with(cluster, history, crate::checkers::check_all);
}

/// Like [`judge`], with a custom check.
pub fn judge_with(cluster: &Cluster, history: &History, check: fn(&[Event]) -> Vec<String>) {
    let found = check(&history.events());
    if !found.is_empty() {
        let path = cluster.path().join("history.jsonl");
        let file = std::fs::File::create(&path).expect("the cluster's directory can be written");
        history.write_to(&mut std::io::BufWriter::new(file)).expect("the history can be written");
        panic!("{} findings in {}:\n  {}", found.len(), path.display(), found.join("\n  "));
    }
}

/// A silence that has not ended.
pub const NEVER: Duration = Duration::MAX;

/// The longest time without an acknowledgement from each of the partitions `0..partitions`, from `since`
/// (nanoseconds of the history) on; [`NEVER`] if it was not heard again.
pub fn silences(events: &[Event], partitions: u32, since: u64) -> Vec<Duration> {
    // The silence that began with `since` counts too.
    let mut heard = vec![since; partitions as usize];
    let mut longest = vec![0; partitions as usize];
    for event in events.iter().filter(|event| event.stage == Stage::Ok && event.at > since) {
        let Operation::Send { partition, .. } = event.operation else { continue };
        let Some(last) = heard.get_mut(partition as usize) else { continue };
        longest[partition as usize] = longest[partition as usize].max(event.at - *last);
        *last = event.at;
    }
    let told = |(heard, longest)| if heard == since { NEVER } else { Duration::from_nanos(longest) };
    heard.into_iter().zip(longest).map(told).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_can_be_read_again() {
        for bytes in [0, 16, 100] {
            assert_eq!(decode(&encode(0x0123_4567_89ab_cdef, bytes)), 0x0123_4567_89ab_cdef);
        }
        assert_eq!(decode(b"not one of ours at all"), 0);
    }

    #[test]
    fn the_longest_silence_is_between_acknowledgements() {
        let of = |partition, at| Event {
            at,
            process: 0,
            stage: Stage::Ok,
            node: None,
            operation: Operation::Send { partition, value: at, order: at, offset: Some(at) },
        };
        let ok = |at| of(0, at);
        let ns = Duration::from_nanos;
        assert_eq!(silences(&[ok(0), ok(5), ok(25), ok(26)], 1, 0), [ns(20)]);
        assert_eq!(silences(&[ok(0), ok(25), ok(26)], 1, 20), [ns(5)]);
        let two = [ok(1), of(1, 2), ok(3), ok(5), ok(7), of(1, 9)];
        assert_eq!(silences(&two, 2, 0), [ns(2), ns(7)], "one partition hides another's silence");
        assert_eq!(silences(&[ok(1), ok(2)], 2, 0), [ns(1), NEVER], "a partition that was not heard again");
        assert_eq!(silences(&[], 1, 0), [NEVER]);
    }
}
