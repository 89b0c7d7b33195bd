//! Producers of transactions, some of which share an identity and take it from each other.

use crate::batches::{request, transactional};
use crate::calls::{Caller, Unanswered, context};
use flotilla_broker::produce::Request;
use flotilla_broker::transactions::{Holder, InitProducer};
pub use flotilla_tests::compaction::Fate;
use flotilla_types::error::{Action, Describe};
use flotilla_types::{PartitionId, ProducerStamp, Reason, Sequence, TopicName, TransactionalId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A batch or an end is given up after this.
const PATIENT: Duration = Duration::from_secs(12);
/// How long a transaction may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One transaction: what was written where, and its end.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// Partition and value.
    pub writes: Vec<(u32, u64)>,
    /// Its end.
    pub fate: Fate,
}

/// One producer of transactions.
pub struct Transactor {
    /// How it reaches nodes.
    pub caller: Arc<Caller>,
    /// Its transactional id.
    pub id: TransactionalId,
    /// Where it writes.
    pub topic: TopicName,
    /// To how many partitions.
    pub partitions: u32,
}

impl Transactor {
    /// One transaction after the other until it is told to stop.
    pub async fn run(self, stopped: watch::Receiver<bool>) -> Vec<Transaction> {
        let mut done = Vec::new();
        let mut holder = None;
        let mut number = 0;
        while !*stopped.borrow() {
            let Some(held) = holder.take() else {
                holder = self.hold().await;
                continue;
            };
            let (transaction, next) = self.transact(held, &mut number).await;
            self.caller.cluster.trace.note(format_args!("process {}: {transaction:?}", self.caller.process));
            done.push(transaction);
            holder = next;
            self.caller.pause(Duration::from_millis(300)).await;
        }
        done
    }

    /// Initializes the transactional id, which aborts its open transaction.
    pub async fn hold(&self) -> Option<Holder> {
        let number = (u128::from(self.caller.process) << 64) | u128::from(self.caller.below(u64::MAX)) | 1;
        let init = InitProducer { id: self.id.clone(), timeout: Some(TIMEOUT), claim: None, request: number };
        let held = self.caller.ask_any(|broker| async move {
            broker.init_transactional(&context(), init).await.map_err(|error| error.describe())
        });
        match held.await {
            Ok((producer, epoch)) => Some(Holder { id: self.id.clone(), producer, epoch }),
            Err(_) => {
                self.caller.pause(Duration::from_millis(500)).await;
                None
            }
        }
    }

    async fn transact(&self, holder: Holder, number: &mut u64) -> (Transaction, Option<Holder>) {
        let mut writes = Vec::new();
        let mut sequences: BTreeMap<u32, u64> = BTreeMap::new();
        let leaderships = self.caller.cluster.leaderships();
        let mut failed = None;
        for _ in 0..=self.caller.below(4) {
            let partition = self.caller.below(u64::from(self.partitions)) as u32;
            let count = 1 + self.caller.below(2);
            let values: Vec<u64> =
                (0..count).map(|n| (u64::from(self.caller.process) << 40) | (*number + n)).collect();
            *number += count;
            let sequence = sequences.entry(partition).or_default();
            let stamp = ProducerStamp {
                id: holder.producer,
                epoch: holder.epoch,
                base_sequence: Sequence(*sequence),
            };
            *sequence += count;
            writes.extend(values.iter().map(|value| (partition, *value)));
            let batch = request(&self.topic, PartitionId(partition), &values, Some(stamp), 0);
            if let Err(why) = self.deliver(transactional(batch, &self.id)).await {
                failed = Some(why);
                break;
            }
            self.caller.pause(Duration::from_millis(200)).await;
        }
        if self.caller.cluster.leaderships() > leaderships {
            self.caller.cluster.trace.sometimes("a leader changed while a transaction was open", 1);
        }
        let commits = failed.is_none() && self.caller.below(4) > 0;
        if !commits && failed.is_none() {
            self.caller.cluster.trace.sometimes("a transaction was aborted by its producer", 1);
        }
        let (ended, next) = self.end(&holder, commits).await;
        // A transaction without a request to commit is aborted for certain.
        let fate = if commits { ended } else { Fate::Aborted };
        (Transaction { writes, fate }, next)
    }

    /// Sends a batch, with retries. Returns its first offset.
    pub async fn deliver(&self, batch: Request) -> Result<u64, Unanswered> {
        let repeats = self.caller.below(100) < self.caller.cluster.params.repeats_percent;
        if repeats {
            self.again(batch.clone());
        }
        let begun = crate::clock::now();
        loop {
            let why = match self.caller.produce(batch.clone()).await {
                Ok(response) => return Ok(response.base_offset.get()),
                Err(why) => why,
            };
            let again = matches!(why.action(), Action::Retry | Action::RefreshMetadata);
            if !again || crate::clock::now() - begun > PATIENT {
                self.caller.cluster.trace.note(format_args!("process {}: {why}", self.caller.process));
                return Err(why);
            }
            self.caller.pause(Duration::from_millis(200)).await;
        }
    }

    /// The batch comes again some time, perhaps when its transaction is over.
    #[expect(clippy::disallowed_methods, reason = "nobody waits for what comes again")]
    fn again(&self, batch: Request) {
        let late = Self {
            caller: self.caller.clone(),
            id: self.id.clone(),
            topic: self.topic.clone(),
            partitions: self.partitions,
        };
        tokio::spawn(async move {
            late.caller.pause(Duration::from_secs(5)).await;
            let _ = late.caller.produce(batch).await;
        });
    }

    /// Ends a transaction. Returns what is known of it, and the holder for the next.
    pub async fn end(&self, holder: &Holder, commit: bool) -> (Fate, Option<Holder>) {
        let wanted = if commit { Fate::Committed } else { Fate::Aborted };
        let begun = crate::clock::now();
        let mut outcome_unknown = false;
        loop {
            let asked = holder.clone();
            let ended = self.caller.ask_any(move |broker| async move {
                broker.end_transaction(&context(), asked, commit).await.map_err(|error| error.describe())
            });
            let why = match ended.await {
                Ok((producer, epoch)) => return (wanted, Some(Holder { producer, epoch, ..holder.clone() })),
                Err(why) => why,
            };
            self.caller.cluster.trace.note(format_args!("process {}: end: {why}", self.caller.process));
            if let Unanswered::Refused(failure) = &why
                && matches!(
                    failure.reason,
                    Reason::ProducerFenced | Reason::InvalidProducerEpoch | Reason::TransactionTimedOut
                )
            {
                self.caller.cluster.trace.sometimes("a transaction was fenced or timed out", 1);
            }
            outcome_unknown |= why.is_outcome_unknown();
            let again = matches!(why.action(), Action::Retry | Action::RefreshMetadata);
            if !again || crate::clock::now() - begun > PATIENT {
                return (if outcome_unknown { Fate::Unknown } else { Fate::Aborted }, None);
            }
            if outcome_unknown {
                self.caller.cluster.trace.sometimes("a transaction's end was asked twice", 1);
            }
            self.caller.pause(Duration::from_millis(300)).await;
        }
    }
}

/// Compares what was read at the end with what became of each transaction.
pub fn judge(transactions: &[Transaction], scans: &BTreeMap<u32, BTreeMap<u64, u64>>) -> Vec<String> {
    let mut places: BTreeMap<(u32, u64), Vec<u64>> = BTreeMap::new();
    for (partition, records) in scans {
        for (offset, value) in records {
            places.entry((*partition, *value)).or_default().push(*offset);
        }
    }
    let mut found = Vec::new();
    for transaction in transactions {
        let seen = transaction.writes.iter().filter(|write| places.contains_key(*write)).count();
        let all = transaction.writes.len();
        let right = match transaction.fate {
            Fate::Committed => seen == all,
            Fate::Aborted => seen == 0,
            Fate::Unknown => seen == 0 || seen == all,
        };
        if !right {
            found.push(format!("transaction: {seen} of {all} records are seen of {transaction:?}"));
        }
    }
    let known: std::collections::BTreeSet<_> = transactions.iter().flat_map(|t| &t.writes).collect();
    for (write, offsets) in &places {
        if offsets.len() > 1 {
            found.push(format!(
                "transaction: value {} of partition {} stands at {offsets:?}",
                write.1, write.0
            ));
        }
        if !known.contains(write) {
            found.push(format!("transaction: value {} of partition {} was never sent", write.1, write.0));
        }
    }
    found
}
