//! The workload around a forced recovery: producers, transactions and offset commits, and the reads that verify them.

use super::history::{History, Partition, Scan, Sent};
use crate::audit;
use crate::batches::{request, transactional};
use crate::calls::{Caller, PATIENCE, Unanswered, context};
use crate::cluster::Cluster;
use crate::transactors::Fate;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::groups::{CommitOffsets, FetchOffsets, OffsetCommit};
use flotilla_broker::transactions::{Holder, InitProducer, TransactionOffsets};
use flotilla_types::error::{Action, Describe};
use flotilla_types::{GroupId, NodeId, ProducerStamp, Reason, Sequence, TransactionalId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// One client uses each of them.
pub const TRANSACTIONAL_IDS: [&str; 3] = ["copier-0", "copier-1", "copier-2"];
const PLAIN_GROUP: &str = "billing";
const TRANSACTIONAL_GROUP: &str = "copiers";
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Duration = Duration::from_millis(200);
/// Attempts of a request that must succeed. Together they outlast a transaction's timeout.
const ATTEMPTS: u32 = 200;
/// Attempts of a batch with a sequence number.
const BATCH_ATTEMPTS: u32 = 4;

/// One client. Its `run_` methods continue until their task is aborted.
pub struct Client {
    /// Its connections and its source of randomness.
    pub caller: Caller,
    /// Shared by all clients.
    pub history: Arc<Mutex<History>>,
    /// The partitions of the workload.
    pub partitions: Vec<Partition>,
}

/// Repeats a request until it succeeds, and reports a violation if it does not.
pub async fn retry<T, F>(cluster: &Cluster, what: &str, attempt: impl Fn() -> F) -> Option<T>
where
    F: Future<Output = Result<T, Unanswered>>,
{
    let mut last = Unanswered::Unreachable;
    for _ in 0..ATTEMPTS {
        match attempt().await {
            Ok(response) => return Some(response),
            // Most nodes may be lost, and their silence explains nothing.
            Err(Unanswered::Unreachable) => {}
            Err(why) => last = why,
        }
        tokio::time::sleep(BACKOFF).await;
    }
    cluster.find(format!("liveness: {what} keeps failing after the recovery: {last}"));
    None
}

impl Client {
    /// Writes to one partition. Half of the producers are idempotent, and get a new id after each failure.
    pub async fn run_producer(self, partition: Partition) {
        let is_idempotent = self.caller.below(2) == 0;
        let mut stamp: Option<ProducerStamp> = None;
        loop {
            self.caller.pause(Duration::from_millis(300)).await;
            if is_idempotent && stamp.is_none() {
                stamp = self.init_producer(self.caller.any()).await.ok();
            } else {
                let is_acknowledged = self.send(&partition, stamp, None).await.is_ok();
                stamp = stamp
                    .filter(|_| is_acknowledged)
                    .map(|stamp| ProducerStamp { base_sequence: stamp.base_sequence.next(), ..stamp });
            }
        }
    }

    /// Commits or aborts one transaction after another.
    pub async fn run_transactions(self, id: &'static str) {
        let mut holder: Option<Holder> = None;
        loop {
            self.caller.pause(Duration::from_millis(100)).await;
            let next = match holder.take() {
                Some(current) => self.transact(current, self.caller.below(4) > 0).await,
                None => self.init_transactional(id).await,
            };
            holder = next.ok();
        }
    }

    /// Commits the latest acknowledged offsets, as a group without lag does.
    pub async fn run_commits(self) {
        loop {
            self.caller.pause(Duration::from_millis(200)).await;
            let (position, commit) = self.latest_offset(PLAIN_GROUP);
            let is_first = self.history.lock().commits_in_doubt.insert(position.clone());
            let committed = self.caller.ask_any(|broker| async move {
                broker.commit_offsets(&context(), commit).await.map_err(|error| error.describe())
            });
            let is_in_doubt = committed.await.is_err_and(|why| why.is_outcome_unknown());
            if is_first && !is_in_doubt {
                self.history.lock().commits_in_doubt.remove(&position);
            }
        }
    }

    /// Every partition must accept a record.
    pub async fn write_to_all(&self) {
        for partition in &self.partitions {
            let what = format!("a write to {}/{}", partition.0, partition.1);
            retry(&self.caller.cluster, &what, || self.send(partition, None, None)).await;
        }
    }

    /// Every node must issue a producer id, and old and new transactional ids must commit.
    pub async fn start_new_producers(&self) {
        let cluster = &self.caller.cluster;
        for node in cluster.ids() {
            retry(cluster, "an idempotent write", || self.write_idempotently(node)).await;
        }
        for id in TRANSACTIONAL_IDS.into_iter().chain(["copier-new"]) {
            retry(cluster, &format!("a transaction of {id}"), || self.commit_one(id)).await;
        }
    }

    /// Reads all partitions and groups, and checks them against the history. Returns whether all partitions are readable.
    pub async fn audit(&self) -> bool {
        let cluster = &self.caller.cluster;
        let mut scans = BTreeMap::new();
        for partition in &self.partitions {
            match self.scan(partition).await {
                Ok(scan) => scans.insert(partition.clone(), scan),
                Err(why) => {
                    cluster.find(format!("recovery: {why}"));
                    return false;
                }
            };
        }
        let (violations, missing) = self.history.lock().check(&scans);
        violations.into_iter().for_each(|violation| cluster.find(violation));
        cluster.trace.sometimes("a recovery lost acknowledged records", u64::from(missing > 0));
        for group in [PLAIN_GROUP, TRANSACTIONAL_GROUP] {
            let what = format!("a fetch of the stable offsets of group {group}");
            let commits = retry(cluster, &what, || self.stable_offsets(group)).await.unwrap_or_default();
            for (of, scan) in &scans {
                let (topic, partition) = of;
                let is_here = |commit: &&OffsetCommit| {
                    commit.topic == topic.as_str() && commit.partition == partition.get() as i32
                };
                let offset = commits.iter().find(is_here).map_or(0, |commit| commit.offset as u64);
                let limit = self.history.lock().offset_limit(of, offset, scan.end);
                if offset > limit {
                    cluster.find(format!(
                        "recovery: group {group} has offset {offset} in {topic}/{partition}, beyond {limit}"
                    ));
                }
            }
        }
        true
    }

    /// Fails if a transaction stays open.
    async fn scan(&self, (topic, partition): &Partition) -> Result<Scan, String> {
        let (_, end, visible) =
            audit::scan(&self.caller, topic, *partition, Isolation::ReadCommitted).await?;
        let (_, _, stored) = audit::scan(&self.caller, topic, *partition, Isolation::ReadUncommitted).await?;
        Ok(Scan { end, stored, visible })
    }

    /// Fails while a transaction has pending offsets in the group.
    async fn stable_offsets(&self, group: &str) -> Result<Vec<OffsetCommit>, Unanswered> {
        let group = GroupId::new(group).expect("the name is valid");
        let fetch = FetchOffsets { group, partitions: Vec::new(), member_epoch: None, require_stable: true };
        let fetched = self.caller.ask_any(|broker| async move {
            match broker.fetch_offsets(&context(), fetch).await.map_err(|error| error.describe()) {
                Ok(mut fetched) => {
                    fetched.errors.pop().map_or(Ok(fetched.offsets), |error| Err(error.failure))
                }
                Err(failure) if failure.reason == Reason::NotFound => Ok(Vec::new()),
                Err(failure) => Err(failure),
            }
        });
        fetched.await
    }

    fn any_partition(&self) -> &Partition {
        &self.partitions[self.caller.below(self.partitions.len() as u64) as usize]
    }

    /// A random partition with its latest acknowledged offset, and the request that commits it.
    fn latest_offset(&self, group: &str) -> ((Partition, u64), CommitOffsets) {
        let partition = self.any_partition().clone();
        let offset = self.history.lock().next_offset(&partition);
        let offsets = vec![OffsetCommit {
            topic: partition.0.to_string(),
            partition: partition.1.get() as i32,
            offset: offset as i64,
            leader_epoch: None,
            metadata: String::new(),
            topic_id: None,
        }];
        let group = GroupId::new(group).expect("the name is valid");
        ((partition, offset), CommitOffsets { group, member: None, number: 0, transaction: None, offsets })
    }

    /// Sends one new record. Only a batch with a sequence number is retried, so no record may be stored twice.
    async fn send(
        &self,
        partition: &Partition,
        stamp: Option<ProducerStamp>,
        transaction: Option<usize>,
    ) -> Result<(), Unanswered> {
        let (value, id) = {
            let mut history = self.history.lock();
            let is_after_loss = history.is_after_loss;
            history.records.push(Sent {
                partition: partition.clone(),
                offset: None,
                transaction,
                is_after_loss,
            });
            (history.records.len() - 1, transaction.map(|index| history.transactions[index].0.id.clone()))
        };
        let mut batch = request(&partition.0, partition.1, &[value as u64], stamp, 0);
        if let Some(id) = &id {
            batch = transactional(batch, id);
        }
        let mut attempts = if stamp.is_some() { BATCH_ATTEMPTS } else { 1 };
        loop {
            attempts -= 1;
            match self.caller.produce(batch.clone()).await {
                Ok(response) => {
                    self.history.lock().records[value].offset = Some(response.base_offset.get());
                    return Ok(());
                }
                Err(why) => {
                    if attempts == 0 || !matches!(why.action(), Action::Retry | Action::RefreshMetadata) {
                        return Err(why);
                    }
                }
            }
            self.caller.pause(BACKOFF).await;
        }
    }

    async fn init_producer(&self, node: NodeId) -> Result<ProducerStamp, Unanswered> {
        let initialized = self.caller.ask(node, PATIENCE, |broker| async move {
            broker.init_producer(&context(), None).await.map_err(|error| error.describe())
        });
        let (id, epoch) = initialized.await?;
        self.history.lock().producers.push((id, None));
        Ok(ProducerStamp { id, epoch, base_sequence: Sequence(0) })
    }

    async fn write_idempotently(&self, node: NodeId) -> Result<(), Unanswered> {
        let stamp = self.init_producer(node).await?;
        self.send(self.any_partition(), Some(stamp), None).await
    }

    /// Aborts the id's open transaction.
    async fn init_transactional(&self, id: &str) -> Result<Holder, Unanswered> {
        let id = TransactionalId::new(id).expect("the name is valid");
        let init = InitProducer {
            id: id.clone(),
            timeout: Some(TRANSACTION_TIMEOUT),
            claim: None,
            request: u128::from(self.caller.below(u64::MAX)) + 1,
        };
        let initialized = self.caller.ask_any(|broker| async move {
            broker.init_transactional(&context(), init).await.map_err(|error| error.describe())
        });
        let (producer, epoch) = initialized.await?;
        self.history.lock().producers.push((producer, Some(id.clone())));
        Ok(Holder { id, producer, epoch })
    }

    async fn commit_one(&self, id: &str) -> Result<Holder, Unanswered> {
        let holder = self.init_transactional(id).await?;
        self.transact(holder, true).await
    }

    /// Runs one transaction, and returns the producer for the next one. After an error the transaction may still be open.
    async fn transact(&self, holder: Holder, commit: bool) -> Result<Holder, Unanswered> {
        let (index, is_after_loss) = {
            let mut history = self.history.lock();
            // It cannot commit before a commit is requested.
            history.transactions.push((holder.clone(), Fate::Aborted));
            (history.transactions.len() - 1, history.is_after_loss)
        };
        let mut sequences: BTreeMap<&Partition, Sequence> = BTreeMap::new();
        for _ in 0..2 + self.caller.below(3) {
            let partition = self.any_partition();
            let base_sequence = sequences.get(partition).copied().unwrap_or_default();
            sequences.insert(partition, base_sequence.next());
            let stamp = ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence };
            self.send(partition, Some(stamp), Some(index)).await?;
            self.caller.pause(Duration::from_millis(100)).await;
        }
        if !is_after_loss && self.caller.below(2) == 0 {
            let offsets = self.latest_offset(TRANSACTIONAL_GROUP).1;
            let add = TransactionOffsets { holder: holder.clone(), offsets };
            let added = self.caller.ask_any(|broker| async move {
                broker.add_offsets(&context(), add).await.map_err(|error| error.describe())
            });
            added.await?;
        }
        if commit {
            self.history.lock().transactions[index].1 = Fate::Unknown;
        }
        let ending = holder.clone();
        let ended = self.caller.ask_any(move |broker| async move {
            broker.end_transaction(&context(), ending, commit).await.map_err(|error| error.describe())
        });
        let (producer, epoch) = ended.await?;
        if commit {
            self.history.lock().transactions[index].1 = Fate::Committed;
        }
        Ok(Holder { producer, epoch, ..holder })
    }
}
