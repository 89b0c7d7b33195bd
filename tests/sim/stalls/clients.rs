//! Writers of batches that exceed one packet, and readers that compare each node's end offsets with the acknowledgements.

use super::RECOVERY;
use crate::calls::{Caller, PATIENCE, context};
use crate::clock::now;
use crate::cluster::Cluster;
use crate::probes::fetch_end;
use crate::run::{create, name};
use crate::{audit, batches};
use flotilla_broker::fetch::Isolation;
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, Offset, PartitionId, ShardId, TopicName};
use futures::future::{join, join_all, try_join_all};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The records of a batch, which then has more than 1,500 bytes.
const RECORDS: u64 = 36;
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
const BACKOFF: Duration = Duration::from_millis(200);
/// The longest interval between two requests of a client.
const INTERVAL: Duration = Duration::from_millis(1200);

pub struct Clients {
    pub caller: Caller,
    topic: TopicName,
    /// This many partitions are written continuously. The others are idle between the checks.
    busy: u32,
    next_value: AtomicU64,
    acknowledged: Mutex<Vec<Batch>>,
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    partition: PartitionId,
    offset: u64,
    first_value: u64,
}

impl Clients {
    /// Creates the topic.
    pub async fn new(cluster: &Arc<Cluster>) -> Self {
        let (caller, topic) = (Caller::new(cluster, 1), name("log"));
        let replicas = if caller.below(2) == 0 { 3 } else { cluster.params.nodes };
        create(&caller, &topic, cluster.params.partitions, replicas, None).await;
        let busy = caller.below(3) as u32;
        Self { caller, topic, busy, next_value: AtomicU64::new(0), acknowledged: Mutex::default() }
    }

    pub fn choose<T: Copy>(&self, items: &[T]) -> T {
        items[self.caller.below(items.len() as u64) as usize]
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        (0..self.caller.cluster.params.partitions).map(PartitionId).collect()
    }

    /// A partition's shard and its latest leader.
    pub fn locate(&self, partition: PartitionId) -> Result<(ShardId, NodeId), String> {
        let cluster = &self.caller.cluster;
        let found = cluster.ids().into_iter().find_map(|id| {
            let routes = cluster.running(id)?.0.routes();
            let shard = routes.find(&self.topic, partition, None).ok()?.1.shard;
            Some((shard, cluster.latest_leaders().get(&shard)?.0))
        });
        found.ok_or_else(|| format!("partition {partition} has never had a leader"))
    }

    /// Writes to the busy partitions and reads from every node. Never returns.
    pub async fn run(&self) {
        let writers = (0..self.busy).map(|partition| self.run_writer(PartitionId(partition)));
        let readers = self.caller.cluster.ids().into_iter().map(|node| self.run_reader(node));
        join(join_all(writers), join_all(readers)).await;
    }

    async fn run_writer(&self, partition: PartitionId) {
        loop {
            self.write(partition).await;
            self.caller.pause(INTERVAL).await;
        }
    }

    async fn run_reader(&self, node: NodeId) {
        loop {
            self.read(node, self.choose(&self.partitions())).await;
            self.caller.pause(INTERVAL).await;
        }
    }

    /// Every partition must acknowledge a batch within [`RECOVERY`].
    pub async fn commit_all(&self, when: &str) -> Result<(), String> {
        let deadline = now() + RECOVERY;
        let commits = self.partitions().into_iter().map(|partition| self.commit(partition, deadline, when));
        try_join_all(commits).await.map(drop)
    }

    /// Retries until the partition acknowledges a batch.
    pub async fn commit(&self, partition: PartitionId, deadline: Instant, when: &str) -> Result<(), String> {
        let retries = async {
            while self.write(partition).await.is_none() {
                sleep(BACKOFF).await;
            }
        };
        timeout_at(deadline, retries)
            .await
            .map_err(|_| format!("{when}, partition {partition} did not commit in time"))
    }

    /// Sends a batch to the newest leader in the nodes' routing tables.
    pub async fn write(&self, partition: PartitionId) -> Option<()> {
        let cluster = &self.caller.cluster;
        let leaders = cluster.ids().into_iter().filter_map(|id| {
            let routes = cluster.running(id)?.0.routes();
            routes.find(&self.topic, partition, None).ok()?.1.leader
        });
        let (leader, _) = leaders.max_by_key(|(_, term)| *term)?;
        let first_value = self.next_value.fetch_add(RECORDS, Ordering::Relaxed);
        let values: Vec<u64> = (first_value..first_value + RECORDS).collect();
        let batch = batches::request(&self.topic, partition, &values, None, 0);
        assert!(batch.body.len() > super::progress::MTU_BYTES, "a batch exceeds one packet");
        let response = self.caller.ask(leader, WRITE_TIMEOUT, move |broker| async move {
            let permit =
                broker.admit(batch.body.len(), Duration::ZERO).await.map_err(|error| error.describe())?;
            broker.produce(&context(), batch, permit).await.await.map_err(|error| error.describe())
        });
        let offset = response.await.map(|response| response.base_offset.get()).map_err(|why| why.to_string());
        cluster.trace.note(format_args!("write to partition {partition} on node {leader}: {offset:?}"));
        self.acknowledged.lock().push(Batch { partition, offset: offset.ok()?, first_value });
        Some(())
    }

    /// Fetches under the node's lease. The end offset must include every batch that was acknowledged before.
    pub async fn read(&self, node: NodeId, partition: PartitionId) {
        let expected = self.batches(partition).iter().map(|batch| batch.offset + RECORDS).max().unwrap_or(0);
        let topic = self.topic.clone();
        let response = self.caller.ask(node, PATIENCE, move |broker| async move {
            Ok(fetch_end(&broker, topic, partition, Offset(0)).await)
        });
        if let Ok(Some(end)) = response.await
            && end.get() < expected
        {
            self.caller.cluster.find(format!(
                "stale read: partition {partition} ended at {end} on node {node}, after {expected} was acknowledged"
            ));
        }
    }

    /// Every acknowledged record must be at its offset.
    pub async fn audit(&self) {
        println!("records: {} acknowledged", self.acknowledged.lock().len() as u64 * RECORDS);
        for partition in self.partitions() {
            if let Err(what) = self.audit_partition(partition).await {
                self.caller.cluster.find(what);
            }
        }
    }

    async fn audit_partition(&self, partition: PartitionId) -> Result<(), String> {
        let (_, _, records) =
            audit::scan(&self.caller, &self.topic, partition, Isolation::ReadCommitted).await?;
        let is_lost = |batch: &Batch| {
            (0..RECORDS)
                .any(|index| records.get(&(batch.offset + index)) != Some(&(batch.first_value + index)))
        };
        self.batches(partition)
            .into_iter()
            .find(is_lost)
            .map_or(Ok(()), |batch| Err(format!("lost: {batch:?}")))
    }

    fn batches(&self, partition: PartitionId) -> Vec<Batch> {
        self.acknowledged.lock().iter().copied().filter(|batch| batch.partition == partition).collect()
    }
}
