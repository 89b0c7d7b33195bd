//! Probes for stale reads: clients that stay with one node, leader or not, and keep requesting the end of a partition.

use crate::calls::{Caller, PATIENCE, context};
use crate::record::Record;
use flotilla_broker::Broker;
use flotilla_broker::fetch::offsets::{self, Position, Query};
use flotilla_broker::fetch::{self, FetchPartition, Isolation};
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::{NodeId, Offset, PartitionId, Reason, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The partition whose leader the nemesis targets.
const PARTITION: PartitionId = PartitionId(0);
/// Longest interval between two requests.
const INTERVAL: Duration = Duration::from_millis(400);

/// One client of one node.
pub struct Probe {
    /// How it reaches the node.
    pub caller: Caller,
    /// The history.
    pub record: Arc<Record>,
    /// The topic that it reads.
    pub topic: TopicName,
    /// The only node that it sends requests to.
    pub node: NodeId,
}

impl Probe {
    /// Sends requests until it is stopped.
    pub async fn run(self, stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            // A removed node is probed for as long as it runs.
            if !self.caller.cluster.roster.contains(self.node)
                && self.caller.cluster.running(self.node).is_none()
            {
                tokio::time::sleep(INTERVAL).await;
                continue;
            }
            self.add(Stage::Invoke, None);
            let (topic, kind) = (self.topic.clone(), self.caller.below(3));
            let response = self.caller.ask(self.node, PATIENCE, move |broker| async move {
                Ok(match kind {
                    0 => latest_offset(&broker, topic).await,
                    // Served under the lease.
                    1 => fetch_end(&broker, topic, PARTITION, Offset(0)).await,
                    // Out of range, which takes a read barrier.
                    _ => fetch_end(&broker, topic, PARTITION, Offset(1 << 40)).await,
                })
            });
            match response.await.ok().flatten() {
                Some(end) => self.add(Stage::Ok, Some(end.get())),
                None => self.add(Stage::Fail, None),
            }
            self.caller.pause(INTERVAL).await;
        }
    }

    fn add(&self, stage: Stage, offset: Option<u64>) {
        let end = Operation::End { partition: PARTITION.get(), offset };
        self.record.add_at_node(self.caller.process, stage, Some(self.node.get()), end);
    }
}

async fn latest_offset(broker: &Broker, topic: TopicName) -> Option<Offset> {
    let queries = vec![Query { topic, partition: PARTITION, position: Position::Latest }];
    let request = offsets::Request { queries, isolation: Isolation::ReadUncommitted };
    broker.list_offsets(&context(), request).await.ok()?.pop()?.offset
}

/// The high watermark that a fetch returns.
pub async fn fetch_end(
    broker: &Broker,
    topic: TopicName,
    partition: PartitionId,
    offset: Offset,
) -> Option<Offset> {
    let partition = FetchPartition {
        topic,
        partition,
        topic_id: None,
        offset,
        leader_epoch: None,
        last_fetched_epoch: None,
        max_bytes: 1,
    };
    let request = fetch::Request {
        max_records: None,
        local_nodes: Vec::new(),
        partitions: vec![partition],
        min_bytes: 1,
        max_bytes: 1,
        max_wait: Duration::ZERO,
        isolation: Isolation::ReadUncommitted,
        sparse: true,
        filter: None,
    };
    let fetched = broker.fetch(&context(), request).await.ok()?.partitions.pop()?;
    let has_end = fetched.error.is_none_or(|failure| failure.reason == Reason::OffsetOutOfRange);
    has_end.then_some(fetched.high_watermark)
}
