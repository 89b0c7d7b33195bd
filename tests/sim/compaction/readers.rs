//! Readers that read the partition from its start to its end, repeatedly and in small fetches.

use super::{BACKOFF, PARTITION, chunks, topic};
use crate::cluster::Cluster;
use crate::kafka::client::Client;
use crate::kafka::consumer;
use crate::readers::fetch;
use bytes::Bytes;
use flotilla_broker::fetch::{FetchedBatch, Isolation};
use flotilla_tests::compaction::{ID_HEADER, Read, Update};
use flotilla_types::record::{find_header, find_key, find_value, locate};
use flotilla_types::{ShardId, compression};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The longest delay between the fetches of a read. With the last one, some reads outlast a tombstone.
const DELAYS_MS: [u64; 4] = [0, 0, 200, 1500];
/// The size of a Kafka fetch. Native fetches get the node's default.
const FETCH_BYTES: i32 = 2000;

/// How a reader fetches.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    /// Through the broker's API.
    Native(Isolation),
    /// As a `read_committed` Kafka consumer.
    Kafka,
}

/// One client.
pub struct Reader {
    client: Client,
    shard: ShardId,
    protocol: Protocol,
}

impl Reader {
    /// A reader without connections.
    pub fn new(cluster: &Arc<Cluster>, shard: ShardId, process: u32, protocol: Protocol) -> Self {
        Self { client: Client::new(cluster, process), shard, protocol }
    }

    /// Repeats full reads until it is stopped.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) -> Vec<Read> {
        let mut reads: Vec<Read> = Vec::new();
        while !*stopped.borrow() {
            let delay = DELAYS_MS[self.client.caller.below(DELAYS_MS.len() as u64) as usize];
            let read = self.read(Duration::from_millis(delay)).await;
            let has_faults =
                Duration::from_nanos(read.finished) < self.client.caller.cluster.params.unsafe_for;
            let lacks_key = reads.last().is_some_and(|previous| !keys(previous).is_subset(&keys(&read)));
            self.client.count("compaction: a tombstone expired during the faults", has_faults && lacks_key);
            reads.push(read);
            self.client.caller.pause(5 * BACKOFF).await;
        }
        reads
    }

    /// Reads to the end, and waits for up to `delay` between fetches.
    pub async fn read(&mut self, delay: Duration) -> Read {
        let cluster = self.client.caller.cluster.clone();
        let mut read = Read { started: cluster.trace.at(), ..Read::default() };
        let listed = chunks::listed(&cluster, self.shard).unwrap_or_default();
        let mut target = 0;
        // Half of the reads continue in a rack, once the leader has reported the end.
        let neighbor = (self.client.caller.below(2) == 0).then(|| self.client.caller.any());
        self.client.caller.neighbor = None;
        loop {
            let position = read.end;
            let last_stable = match self.protocol {
                Protocol::Native(isolation) => self.fetch_native(&mut read, isolation).await,
                Protocol::Kafka => self.fetch_kafka(&mut read).await,
            };
            target = target.max(last_stable.unwrap_or(0));
            if last_stable.is_some() {
                self.client.caller.neighbor = neighbor;
            }
            if last_stable.is_some() && read.end >= target {
                break;
            }
            self.client.caller.pause(if read.end > position { delay } else { BACKOFF }).await;
        }
        read.finished = cluster.trace.at();
        let is_replaced = chunks::listed(&cluster, self.shard).is_some_and(|now| !now.starts_with(&listed));
        self.client.count("compaction: a chunk was replaced during a read", is_replaced);
        let offsets: Vec<u64> = read.records.iter().map(|(offset, _)| *offset).collect();
        cluster.trace.note(format_args!(
            "{:?} read from {} ns to offset {}: {offsets:?}",
            self.protocol, read.started, read.end
        ));
        read
    }

    /// Continues a read with one fetch. Returns the last stable offset, or `None` after an error.
    async fn fetch_native(&mut self, read: &mut Read, isolation: Isolation) -> Option<u64> {
        let (caller, position) = (&self.client.caller, read.end);
        let fetched = fetch(caller, &topic(), PARTITION, position, Duration::ZERO, isolation).await.ok()?;
        let mut records: Vec<(u64, Update)> =
            fetched.batches.iter().flat_map(decode).filter(|(offset, _)| *offset >= position).collect();
        read.end = fetched.next_offset.get();
        // Discards the rest of a long response, so that the next fetch starts within a batch or in a gap.
        let limit = 1 + caller.below(80) as usize;
        if records.len() > limit {
            records.truncate(limit);
            read.end = records[limit - 1].0 + 1;
        }
        read.records.extend(records);
        Some(fetched.last_stable.get())
    }

    async fn fetch_kafka(&mut self, read: &mut Read) -> Option<u64> {
        let (records, last_stable) =
            consumer::fetch(&mut self.client, &topic(), PARTITION.get(), &mut read.end, FETCH_BYTES)
                .await
                .ok()?;
        for record in records {
            let header = record.headers.iter().find(|(name, _)| name.as_str() == ID_HEADER);
            let id = header.and_then(|(_, id)| id.as_deref());
            read.records.push((record.offset as u64, Update::from_fields(id, record.key, record.value)));
        }
        Some(last_stable)
    }
}

fn keys(read: &Read) -> BTreeSet<&[u8]> {
    read.records.iter().map(|(_, update)| &update.key[..]).collect()
}

fn decode(batch: &FetchedBatch) -> Vec<(u64, Update)> {
    assert!(
        batch.header.verify(&batch.body),
        "the batch at offset {} has a valid checksum",
        batch.base_offset
    );
    let mut body = Vec::new();
    compression::decompress(batch.header.compression, &batch.body, &mut body).expect("a valid body");
    let mut updates = Vec::new();
    for located in locate(&body, batch.base_offset, batch.last_offset_delta).expect("a valid body") {
        let record = &body[located.bytes];
        let [id, key, value] = [find_header(record, ID_HEADER), find_key(record), find_value(record)]
            .map(|field| field.expect("a valid record"));
        let update =
            Update::from_fields(id, key.map(Bytes::copy_from_slice), value.map(Bytes::copy_from_slice));
        updates.push((located.offset.get(), update));
    }
    assert_eq!(updates.len(), batch.header.record_count as usize, "the header counts the remaining records");
    updates
}
