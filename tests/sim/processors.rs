//! Queue workers that write a result for each record and settle the record in the same transaction.

use crate::batches::{request, transactional, value};
use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::filters;
use crate::params::Params;
use crate::streams::Stream;
use crate::transactors::{Fate, Transactor};
use crate::workers::{LEASE, is_all_settled};
use flotilla_broker::queue::{
    Delivery, Event, Open, Outcome, Pull, Setting, Settlement, Side, StreamOptions,
};
use flotilla_broker::transactions::Holder;
use flotilla_types::error::{Action, Describe};
use flotilla_types::{GroupId, MemberId, PartitionId, ProducerStamp, Sequence, TopicName, TransactionalId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Attempts to add the same settlements.
const ATTEMPTS: usize = 8;
/// The longest time until a crashed processor restarts. It exceeds the transaction timeout.
const RESTART: Duration = Duration::from_secs(14);
const BACKOFF: Duration = Duration::from_millis(300);

/// What the processors share.
#[derive(Clone)]
pub struct Pipeline {
    /// Their queue group.
    pub group: GroupId,
    /// The topic that they consume.
    pub input: TopicName,
    /// Receives the offset of each acknowledged record, in the partition with the same number.
    pub output: TopicName,
}

/// One worker with its transactional producer.
pub struct Processor {
    caller: Arc<Caller>,
    pipeline: Pipeline,
    producer: Transactor,
    side: Side,
    /// A stream from partition 0. Without one, it pulls from all partitions.
    stream: Option<Stream>,
}

/// The result of adding settlements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Added {
    All,
    /// At least one was rejected, so the coordinator must refuse a commit.
    Rejected,
    /// The request failed, and may not have reached the coordinator.
    Failed,
}

impl Processor {
    /// Processor 1 may be a canary, and processor 2 has a stream.
    pub fn new(cluster: &Arc<Cluster>, pipeline: Pipeline, number: u32) -> Self {
        let caller = Arc::new(Caller::new(cluster, 400 + number));
        let producer = Transactor {
            caller: caller.clone(),
            id: TransactionalId::new(&format!("processor-{number}")).expect("a name"),
            topic: pipeline.output.clone(),
            partitions: cluster.params.partitions,
        };
        let side = if cluster.params.has_canary && number == 1 { Side::Canary } else { Side::Stable };
        Self { caller, pipeline, producer, side, stream: (number == 2).then(Stream::default) }
    }

    /// Runs until it is stopped and every record is settled.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) {
        let mut current = None;
        loop {
            let is_stopped = *stopped.borrow();
            let Some(holder) = &current else {
                current = self.producer.hold().await;
                continue;
            };
            if self.side == Side::Canary && !is_stopped && self.caller.below(20) == 0 {
                self.change_share().await;
            }
            let records = self.receive().await;
            if !records.is_empty() {
                current = self.process(holder, &records, !is_stopped).await;
            } else if is_stopped
                && is_all_settled(&self.caller, &self.pipeline.group, &self.pipeline.input).await
            {
                return;
            }
            self.caller.pause(BACKOFF).await;
        }
    }

    async fn change_share(&self) {
        let (group, changes) = (self.pipeline.group.clone(), vec![canary(self.caller.below(5) * 25)]);
        let updated = self.caller.ask_any(|broker| async move {
            broker.change_queue_settings(&context(), &group, changes).await.map_err(|error| error.describe())
        });
        // The audit holds with any share.
        let _ = updated.await;
    }

    async fn receive(&mut self) -> Vec<Delivery> {
        let (group, topic) = (self.pipeline.group.clone(), self.pipeline.input.clone());
        if let Some(stream) = &mut self.stream {
            let open = Open {
                group,
                member: MemberId::new("processor").ok(),
                partitions: vec![(topic.clone(), PartitionId(0))],
                held: Vec::new(),
                filter: None,
                options: StreamOptions::default(),
            };
            return match stream.next(&self.caller, (&topic, PartitionId(0)), open).await {
                Some(Event::Records(records)) => records,
                _ => Vec::new(),
            };
        }
        let pull = Pull { group, topic, max_records: 20, max_wait: BACKOFF, side: self.side, lease: None };
        let pulled = self.caller.ask_any(|broker| async move {
            broker.pull(&context(), pull).await.map_err(|error| error.describe())
        });
        pulled.await.unwrap_or_default()
    }

    /// Runs one transaction. Returns the identity for the next, or `None` if the producer must be initialized again.
    async fn process(&self, holder: &Holder, records: &[Delivery], has_faults: bool) -> Option<Holder> {
        let cluster = &self.caller.cluster;
        let one_in = |times| has_faults && self.caller.below(times) == 0;
        cluster.trace.sometimes("a canary received records", u64::from(self.side == Side::Canary));
        if one_in(25) {
            self.caller.pause(2 * LEASE).await;
        }
        let settlements: Vec<Settlement> = records.iter().map(|record| self.settlement(record)).collect();
        let (is_written, added) =
            futures::join!(self.write(holder, records, &settlements), self.add(holder, &settlements));
        let leaderships = cluster.leaderships();
        if one_in(40) {
            cluster
                .trace
                .sometimes("a processor crashed with pending settlements", u64::from(added == Added::All));
            self.caller.pause(RESTART).await;
            return None;
        }
        self.caller.pause(if one_in(25) { 2 * LEASE } else { BACKOFF }).await;
        let commits = is_written && added != Added::Failed && !one_in(10);
        let (fate, next) = self.producer.end(holder, commits).await;
        let places: Vec<_> =
            records.iter().map(|record| (record.partition.get(), record.offset.get())).collect();
        cluster.trace.note(format_args!("process {}: {places:?} {added:?} {fate:?}", self.caller.process));
        if added == Added::Rejected {
            cluster.trace.sometimes("a commit with a rejected settlement was attempted", u64::from(commits));
            if fate == Fate::Committed {
                cluster.find(format!("exactly once: {places:?} committed with a rejected settlement"));
            }
        } else if added == Added::All && cluster.leaderships() > leaderships {
            cluster.trace.sometimes("a leader changed while a settlement was pending", 1);
        }
        next
    }

    fn settlement(&self, record: &Delivery) -> Settlement {
        let outcome = match self.caller.below(25) {
            _ if is_poison(value(&record.record)) => Outcome::Reject,
            0 => Outcome::Release,
            1 => Outcome::Retry,
            _ => Outcome::Acknowledge,
        };
        Settlement { id: record.id.clone(), outcome, delay: None, reason: String::new(), unprocessed: false }
    }

    /// Writes the results of the acknowledged records. Returns whether all are stored.
    async fn write(&self, holder: &Holder, records: &[Delivery], settlements: &[Settlement]) -> bool {
        let mut results: BTreeMap<PartitionId, Vec<u64>> = BTreeMap::new();
        for (record, settlement) in records.iter().zip(settlements) {
            if settlement.outcome == Outcome::Acknowledge {
                results.entry(record.partition).or_default().push(record.offset.get());
            }
        }
        for (partition, offsets) in results {
            let stamp =
                ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
            let batch = request(&self.pipeline.output, partition, &offsets, Some(stamp), 0);
            if self.producer.deliver(transactional(batch, &holder.id)).await.is_err() {
                return false;
            }
        }
        true
    }

    async fn add(&self, holder: &Holder, settlements: &[Settlement]) -> Added {
        for _ in 0..ATTEMPTS {
            let (holder, group, settlements) =
                (holder.clone(), self.pipeline.group.clone(), settlements.to_vec());
            let response = self.caller.ask_any(|broker| async move {
                broker
                    .add_settlements(&context(), &holder, &group, settlements)
                    .await
                    .map_err(|error| error.describe())
            });
            match response.await {
                Ok(failures) if failures.iter().any(Option::is_some) => return Added::Rejected,
                // As if the response were lost.
                Ok(_) if self.caller.below(100) < self.caller.cluster.params.repeats_percent => {}
                Ok(_) => return Added::All,
                Err(why) if matches!(why.action(), Action::Retry | Action::RefreshMetadata) => {}
                Err(_) => break,
            }
            self.caller.pause(BACKOFF).await;
        }
        Added::Failed
    }
}

/// The initial settings of the processors' group.
pub fn settings(params: &Params) -> Vec<Setting> {
    let filter = params.has_filter.then(|| Setting::Filter(Some(filters::filter().to_string())));
    filter.into_iter().chain(params.has_canary.then(|| canary(50))).collect()
}

/// Whether processors reject the record of this value.
pub const fn is_poison(value: u64) -> bool {
    value % 34 == 3
}

fn canary(percent: u64) -> Setting {
    Setting::Canary(Some(format!("{percent}%").parse().expect("a percentage")))
}
