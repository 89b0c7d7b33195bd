//! Readers: from the start, in order, of everything that is committed.

use crate::batches::records_from;
use crate::calls::{Caller, PATIENCE, Unanswered, context};
use crate::record::Record;
use flotilla_broker::fetch::{FetchPartition, FetchedPartition, Isolation, Request, nodes_in_rack};
use flotilla_filter::Filter;
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::error::Describe;
use flotilla_types::{Offset, PartitionId, Reason, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A reader that had to skip what was removed goes on as another: so many numbers further.
const LIVES: u32 = 100_000;

/// A follower's watermarks can be behind the leader's, so a reader with a rack is another process at each node.
const PER_NODE: u32 = 10_000;

/// The timeout of a long poll.
const MAX_WAIT: Duration = Duration::from_millis(300);

/// How long a slow reader stands still, at most.
const SLOW: Duration = Duration::from_secs(6);

/// One reader of one partition.
pub struct Reader {
    /// How it reaches nodes.
    pub caller: Caller,
    /// What it was told.
    pub record: Arc<Record>,
    /// What it reads.
    pub topic: TopicName,
    /// What it reads.
    pub partition: PartitionId,
    /// The partition's number in the history.
    pub place: u32,
    /// Whether each record goes into the history, and not only the ends that came with it.
    pub is_told: bool,
}

/// What was read: offset and value.
pub type Read = BTreeMap<u64, u64>;

impl Reader {
    /// Reads until it is told to stop. What it read.
    pub async fn run(self, mut stopped: watch::Receiver<bool>) -> (Read, Vec<String>) {
        let mut process = self.caller.process;
        let mut next = 0;
        let (mut read, mut found) = (Read::new(), Vec::new());
        while !*stopped.borrow() {
            let fetched = tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => break,
                fetched = fetch(&self.caller, &self.topic, self.partition, next, MAX_WAIT, Isolation::ReadCommitted) => fetched,
            };
            match fetched {
                Ok(fetched) if fetched.preferred_replica.is_some() => {}
                Ok(fetched) => {
                    // Now and then a reader is slow, and records are removed before it comes to them.
                    if self.caller.below(80) == 0 {
                        self.caller.pause(SLOW).await;
                    }
                    let records = records_from(&fetched.batches, next);
                    let ends = Operation::Bounds {
                        partition: self.place,
                        high_watermark: fetched.high_watermark.get(),
                        last_stable: fetched.last_stable.get(),
                        last_committed: records.last().map(|(offset, _)| *offset),
                    };
                    let node = self.caller.leader(&self.topic, self.partition).await;
                    let observer = process + self.caller.neighbor.map_or(0, |_| PER_NODE * node.get());
                    self.record.add(observer, Stage::Ok, ends);
                    next =
                        fetched.next_offset.get().max(records.last().map_or(next, |(offset, _)| offset + 1));
                    for (offset, value) in &records {
                        if let Some(other) = read.insert(*offset, *value).filter(|other| other != value) {
                            found
                                .push(format!("offset {offset} of {} was {other}, then {value}", self.topic));
                        }
                    }
                    if self.is_told && !records.is_empty() {
                        let told = Operation::Poll { partition: self.place, records };
                        self.record.add(process, Stage::Ok, told);
                    }
                }
                Err(Unanswered::Refused(failure)) if failure.reason == Reason::OffsetOutOfRange => {
                    // Removed, or not there yet where a new leader is not as far.
                    let start = start_of(&failure).filter(|start| *start > next);
                    if start.is_none() && self.caller.neighbor.is_some() {
                        found
                            .push(format!("a reader of {} with a rack got the error: {failure}", self.topic));
                    }
                    if let Some(start) = start {
                        self.caller.cluster.trace.sometimes("records were removed while they were read", 1);
                        (next, process) = (start, process + LIVES);
                    }
                    self.caller.pause(Duration::from_millis(200)).await;
                }
                Err(_) => self.caller.pause(Duration::from_millis(200)).await,
            }
        }
        (read, found)
    }
}

fn start_of(failure: &flotilla_types::Failure) -> Option<u64> {
    let start = failure.metadata.iter().find(|(key, _)| *key == "log_start_offset");
    start.and_then(|(_, start)| start.parse().ok())
}

/// Reads from an offset, at the leader or at the replica to which the caller was redirected.
pub async fn fetch(
    caller: &Caller,
    topic: &TopicName,
    partition: PartitionId,
    offset: u64,
    max_wait: Duration,
    isolation: Isolation,
) -> Result<FetchedPartition, Unanswered> {
    fetch_matching(caller, topic, partition, offset, max_wait, isolation, None).await
}

/// Like [`fetch`], with an optional filter.
pub async fn fetch_matching(
    caller: &Caller,
    topic: &TopicName,
    partition: PartitionId,
    offset: u64,
    max_wait: Duration,
    isolation: Isolation,
    filter: Option<Filter>,
) -> Result<FetchedPartition, Unanswered> {
    let leader = caller.leader(topic, partition).await;
    let (of, rack, trace) = (topic.clone(), caller.rack(), caller.cluster.trace.clone());
    let fetched = caller
        .ask(leader, PATIENCE, move |broker| async move {
            let wanted = FetchPartition {
                topic: of,
                partition,
                topic_id: None,
                offset: Offset(offset),
                leader_epoch: None,
                last_fetched_epoch: None,
                max_bytes: 0,
            };
            let request = Request {
                max_records: None,
                local_nodes: nodes_in_rack(&broker.routes(), &rack),
                partitions: vec![wanted],
                min_bytes: 1,
                max_bytes: 0,
                max_wait,
                isolation,
                sparse: true,
                filter,
            };
            let served_before = broker.metrics().fetch_follower_bytes.get();
            let mut fetched = broker.fetch(&context(), request).await.map_err(|error| error.describe())?;
            let fetched = fetched.partitions.remove(0);
            let has_served = broker.metrics().fetch_follower_bytes.get() > served_before;
            trace.sometimes("a follower served records", u64::from(has_served));
            match fetched.error.clone() {
                Some(failure) => Err(failure),
                None => Ok(fetched),
            }
        })
        .await;
    match &fetched {
        Ok(FetchedPartition { preferred_replica: Some(to), .. }) => {
            caller.redirect(topic, partition, to.node);
        }
        Ok(_) => {}
        Err(why) => caller.forget(topic, partition, why),
    }
    fetched
}
