//! Restores a point into a cluster of one node, and checks that it is a state that the source had.

use super::{EXPIRED, FLUSHED, Flush, REMOTE, RESTORED, SETTLED, Scans, TOPICS, pipeline};
use crate::batches::records_from;
use crate::calls::context;
use crate::run::name;
use crate::trace::Trace;
use crate::transactors::{Fate, Transaction, judge};
use flotilla_broker::archive::Error;
use flotilla_broker::archive::restore::cluster::RestoreCluster;
use flotilla_broker::queue::ListLetters;
use flotilla_broker::testing::{Node, config, fetch_request, restore_store};
use flotilla_raft::Shard;
use flotilla_store::MemoryBucket;
use flotilla_types::{Offset, ShardId, TimestampMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Attempts of each step of a node without faults.
const ATTEMPTS: usize = 300;
const BACKOFF: Duration = Duration::from_millis(200);
/// The id of every restored cluster.
const CLUSTER: u128 = 8;

/// What is known of the source cluster.
pub(super) struct Source<'a> {
    trace: &'a Trace,
    scans: &'a Scans,
    /// A point may precede the commit of any of them.
    transactions: Vec<Transaction>,
    flushes: &'a [Flush],
}

/// A restored node whose shards have their leader.
struct Restored {
    node: Node,
    shards: BTreeMap<ShardId, Arc<Shard>>,
}

impl<'a> Source<'a> {
    pub fn new(
        trace: &'a Trace,
        scans: &'a Scans,
        transactions: &[Transaction],
        flushes: &'a [Flush],
    ) -> Self {
        let undecided = |transaction: &Transaction| Transaction {
            writes: transaction.writes.clone(),
            fate: if transaction.fate == Fate::Aborted { Fate::Aborted } else { Fate::Unknown },
        };
        Self { trace, scans, transactions: transactions.iter().map(undecided).collect(), flushes }
    }

    /// Returns the violations of the last complete point at or before `at`, if there is one.
    pub async fn check(&self, bucket: &MemoryBucket, at: Option<TimestampMs>) -> Vec<String> {
        let has_expired = bucket.with_objects(|objects| {
            !objects.keys().any(|key| key.contains("/points/") && key.ends_with("00000001"))
        });
        let request = RestoreCluster { at, ..RestoreCluster::default() };
        let (number, store) = match restore_store(bucket, request, CLUSTER).await {
            Ok((plan, store)) => (plan.point.number, store),
            Err(Error::NoPoint(_)) => return Vec::new(),
            Err(error) => return vec![format!("restore: {error}")],
        };
        let node = Node::start_archiving(config(), store, Arc::new(bucket.clone())).await;
        let broker = node.broker.clone();
        let found = self.check_node(node, number).await.unwrap_or_else(|why| vec![why]);
        broker.shutdown().await;
        self.trace.sometimes(RESTORED, 1);
        self.trace.sometimes(EXPIRED, u64::from(has_expired));
        found.into_iter().map(|what| format!("restore of point {number}: {what}")).collect()
    }

    async fn check_node(&self, node: Node, number: u64) -> Result<Vec<String>, String> {
        let restored = Restored::await_leaders(node).await?;
        let routes = restored.node.broker.routes();
        let flushes: Vec<&Flush> = self.flushes.iter().filter(|flush| flush.number <= number).collect();
        self.trace.sometimes(FLUSHED, u64::from(!flushes.is_empty()));
        let (mut found, mut scans) = (Vec::new(), Scans::new());
        for (topic, partitions) in self.scans {
            // The first points can precede the topics.
            let Some(route) = routes.topics.get(&name(topic)) else { continue };
            for (&partition, last) in partitions {
                let shard = &restored.shards[&route.partitions[partition as usize].shard];
                let has_remote =
                    shard.read(|state| state.partition().is_some_and(|of| of.chunks().has_remote()));
                self.trace.sometimes(REMOTE, u64::from(has_remote));
                let (records, end) = restored.scan(topic, partition).await?;
                let mut report = |what: String| found.push(format!("{topic}/{partition} {what}"));
                if let Some(record) = records.iter().find(|(offset, value)| last.get(offset) != Some(value)) {
                    report(format!("has {record:?}, which the source has not committed"));
                }
                let ends = flushes.iter().filter_map(|flush| flush.ends.get(&shard.id()));
                let (stable, high) = ends
                    .fold((0, 0), |(stable, high), ends| (ends.0.get().max(stable), ends.1.get().max(high)));
                if end < high {
                    report(format!("ends at {end}, but the source had reached {high} before a flush"));
                }
                // Without transactions, every record below the end is committed.
                let required = if TOPICS[1..].contains(topic) { stable } else { end };
                if let Some(record) = last.range(..required).find(|(offset, _)| !records.contains_key(offset))
                {
                    report(format!("lacks {record:?}"));
                }
                scans.entry(*topic).or_default().insert(partition, records);
            }
        }
        found.extend(restored.offsets_beyond_ends());
        if scans.len() == TOPICS.len() {
            found.extend(judge(&self.transactions, &scans["tx"]));
            found.extend(self.check_jobs(&restored, &scans).await?);
        }
        Ok(found)
    }

    /// A settled job has one result or dead letter. Another job has no result, but its dead letter is stored first.
    async fn check_jobs(&self, restored: &Restored, scans: &Scans) -> Result<Vec<String>, String> {
        let (pipeline, routes) = (pipeline(), restored.node.broker.routes());
        let (letters, mut found) = (restored.dead_letters().await?, Vec::new());
        for (&partition, jobs) in &scans["log"] {
            let shard =
                &restored.shards[&routes.topics[&pipeline.input].partitions[partition as usize].shard];
            // The value of a result is the offset of its job.
            let results: Vec<u64> = scans["results"][&partition].values().copied().collect();
            for &job in jobs.keys() {
                let is_settled =
                    crate::audit::is_settled(&restored.node.store, shard, &pipeline.group, Offset(job));
                self.trace.sometimes(SETTLED, u64::from(is_settled));
                let own_results = results.iter().filter(|result| **result == job).count();
                let own_letters = letters.iter().filter(|letter| **letter == (partition, job)).count();
                if !(if is_settled { own_results + own_letters == 1 } else { own_results == 0 }) {
                    found.push(format!(
                        "job {partition}/{job} (settled: {is_settled}) has {own_results} results and {own_letters} dead letters"
                    ));
                }
            }
            let dead = letters.iter().filter(|(of, _)| *of == partition).map(|(_, job)| job);
            let absent = results.iter().chain(dead).filter(|job| !jobs.contains_key(job));
            found.extend(
                absent.map(|job| format!("job {partition}/{job} has an outcome, but is not in the input")),
            );
        }
        Ok(found)
    }
}

impl Restored {
    async fn await_leaders(node: Node) -> Result<Self, String> {
        for _ in 0..ATTEMPTS {
            let shards: BTreeMap<_, _> = node.shards().into_iter().map(|shard| (shard.id(), shard)).collect();
            let routes = node.broker.routes();
            let serves = |id: ShardId| shards.get(&id).is_some_and(|shard| shard.leadership().can_serve());
            if routes.placed().all(|placed| placed.leader.is_some() && serves(placed.shard)) {
                return Ok(Self { node, shards });
            }
            tokio::time::sleep(BACKOFF).await;
        }
        Err("liveness: not every shard has a leader".to_owned())
    }

    /// The committed value at each offset, and the high watermark.
    async fn scan(&self, topic: &str, partition: u32) -> Result<(BTreeMap<u64, u64>, u64), String> {
        let (topic, mut records, mut next) = (name(topic), BTreeMap::new(), 0);
        let failed = |why: &dyn std::fmt::Display| format!("{topic}/{partition} cannot be read: {why}");
        loop {
            let fetched =
                self.node.broker.fetch(&context(), fetch_request(&[(&topic, partition, next)])).await;
            let fetched = fetched.map_err(|error| failed(&error))?.partitions.remove(0);
            if let Some(failure) = &fetched.error {
                return Err(failed(failure));
            }
            records.extend(records_from(&fetched.batches, next));
            if fetched.next_offset >= fetched.high_watermark {
                return Ok((records, fetched.high_watermark.get()));
            }
            if fetched.next_offset.get() <= next {
                return Err(failed(&format!("a transaction is open at {next}")));
            }
            next = fetched.next_offset.get();
        }
    }

    fn offsets_beyond_ends(&self) -> Vec<String> {
        let (routes, mut ends, mut found) = (self.node.broker.routes(), BTreeMap::new(), Vec::new());
        for (topic, partition, placed) in routes.partitions() {
            ends.insert((topic.id, partition), self.shards[&placed.shard].progress().high_watermark);
        }
        for shard in self.shards.values() {
            shard.read(|state| {
                for (id, group) in state.coordinator().into_iter().flat_map(|of| of.groups().iter()) {
                    for (place, committed) in group.offsets() {
                        let (offset, end) = (committed.offset, ends.get(place).copied().unwrap_or_default());
                        if offset > end {
                            found.push(format!(
                                "group {id} has offset {offset} in {place:?}, which ends at {end}"
                            ));
                        }
                    }
                }
            });
        }
        found
    }

    /// The partition and the offset of each dead letter's job.
    async fn dead_letters(&self) -> Result<Vec<(u32, u64)>, String> {
        let (pipeline, mut letters, mut next) = (pipeline(), Vec::new(), Some(Offset(0)));
        while let Some(from) = next {
            let list = ListLetters { from, ..ListLetters::default() };
            let page =
                self.node.broker.list_dead_letters(&context(), &pipeline.group, &pipeline.input, list).await;
            let page = page.map_err(|error| format!("the dead letters cannot be listed: {error}"))?;
            letters.extend(page.letters.iter().map(|letter| (letter.partition.get(), letter.offset.get())));
            next = page.next;
        }
        Ok(letters)
    }
}
