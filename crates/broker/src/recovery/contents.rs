//! Reads what a recovery can make inconsistent: end offsets, open transactions and committed offsets.

use super::RecoveryManager;
use super::lost_chunks::SealedExtent;
use crate::core::control::Error;
use crate::forward::{RequestError, Wire, declare_request};
use crate::transactions::open::{Open, TransactionKey};
use flotilla_machine::coordinator::Coordinator;
use flotilla_machine::partitions::{Fate, Partition};
use flotilla_raft::{Replayed, Shard};
use flotilla_store::{ChunkError, Chunks, ReadError, Store};
use flotilla_types::chunk::Seek;
use flotilla_types::limits::TRANSACTION_TIMEOUT_MAX_MS;
use flotilla_types::{Chunk, GroupId, IndexRow, Offset, PartitionId, ShardId, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Index rows per read.
const SCAN_ROWS: usize = 4096;
/// Bytes of chunks that one request searches. An outcome without evidence is reported as uncertain.
const SCAN_CHUNKS_MAX_BYTES: u64 = 1 << 30;

/// The shards that a node reads, and whether each is forced. A forced shard is read with its whole log applied.
pub(crate) type Selection = BTreeMap<ShardId, bool>;
/// The end offset of each forced partition.
pub(crate) type Ends = BTreeMap<TopicId, BTreeMap<PartitionId, Offset>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contents {
    /// Of the forced partitions.
    pub extents: BTreeMap<ShardId, Extent>,
    pub open: Vec<Open>,
    pub ongoing: Vec<Ongoing>,
    /// The forced partitions with records that are not in the log.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sealed: BTreeMap<ShardId, SealedExtent>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extent {
    /// The high watermark that the replica has applied.
    pub committed: Offset,
    pub end: Offset,
    pub last_record_at: Option<TimestampMs>,
}

/// A transaction that its coordinator has not decided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ongoing {
    pub key: TransactionKey,
    pub partitions: BTreeSet<ShardId>,
    pub groups: BTreeSet<GroupId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// The transactions that have ended in a partition, and whether each was committed.
    pub outcomes: Vec<(TransactionKey, bool)>,
    /// The same according to their coordinators, whose last entries may never have been committed.
    pub decisions: Vec<(TransactionKey, bool)>,
    /// Committed offsets beyond the end of their partition.
    pub beyond: Vec<(GroupId, TopicId, PartitionId, Offset)>,
}

declare_request! {
    /// Reads the extents and the unfinished transactions of some of a node's replicas.
    struct ReadContents { shards: Selection }
    wire: Wire::new("ReadContents", "Contents"),
    handle: |request, recovery: &RecoveryManager| -> Contents {
        let mut contents = Contents::default();
        for (id, is_forced) in request.shards {
            let shard = recovery.running_shard(id)?;
            let committed = is_forced.then(|| shard.progress().high_watermark);
            recovery.inspect(&shard, is_forced, |state, _| {
                contents.add(id, state, committed);
                if is_forced {
                    contents.sealed.extend(SealedExtent::of(&shard, state).map(|extent| (id, extent)));
                }
            })?;
            tokio::task::yield_now().await;
        }
        Ok(contents)
    }
}

declare_request! {
    /// Searches some of a node's replicas for the outcomes of transactions, and for offsets beyond `ends`.
    struct FindEvidence { shards: Selection, transactions: Vec<(TransactionKey, TimestampMs)>, ends: Ends }
    wire: Wire::new("FindEvidence", "Evidence"),
    handle: |request, recovery: &RecoveryManager| -> Evidence { recovery.find_evidence(&request).await }
}

impl Contents {
    fn add(&mut self, shard: ShardId, state: &flotilla_machine::Shard, committed: Option<Offset>) {
        if let Some(partition) = state.partition() {
            let (end, last_append) = (partition.next_offset(), partition.last_append_time());
            let last_record_at = Some(last_append).filter(|at| *at != 0);
            self.extents
                .extend(committed.map(|committed| (shard, Extent { committed, end, last_record_at })));
        }
        self.open.extend(Open::list(shard, state));
        let Some(coordinator) = state.coordinator() else { return };
        self.ongoing.extend(coordinator.transactions().ongoing().map(|(id, transaction)| Ongoing {
            key: TransactionKey {
                id: id.clone(),
                producer: transaction.producer(),
                epoch: transaction.epoch(),
            },
            partitions: transaction.partitions().keys().copied().collect(),
            groups: transaction.groups().clone(),
        }));
    }
}

/// The committed offsets that are beyond the end of their partition, each with that end.
pub(super) fn offsets_beyond<'a>(
    coordinator: &'a Coordinator,
    ends: &'a Ends,
) -> impl Iterator<Item = (&'a GroupId, (TopicId, PartitionId), Offset, Offset)> {
    coordinator.groups().iter().flat_map(move |(id, group)| {
        group.offsets().iter().filter_map(move |(&(topic, partition), committed)| {
            let end = *ends.get(&topic)?.get(&partition)?;
            (committed.offset > end).then_some((id, (topic, partition), committed.offset, end))
        })
    })
}

/// A coordinator remembers the outcome of an id's last transaction only.
pub(crate) fn decision(coordinator: &Coordinator, key: &TransactionKey) -> Option<bool> {
    let known = coordinator.transactions().get(&key.id)?;
    known.state().decided().filter(|_| known.producer() == key.producer && known.epoch() == key.epoch.next())
}

/// Whether a marker of this transaction or of a later one has reached the partition.
fn has_ended(partition: &Partition, key: &TransactionKey) -> bool {
    partition.producers().get(key.producer).is_some_and(|known| known.epoch > key.epoch)
}

fn belongs_to(row: &IndexRow, key: &TransactionKey) -> bool {
    row.transactional && row.producer == Some((key.producer, key.epoch))
}

/// The maximum time between two batches of a transaction, with a margin for clock differences.
fn transaction_span_ms(config: &crate::Config) -> i64 {
    2 * (config.transactions.timeout_max.as_millis() as i64).max(TRANSACTION_TIMEOUT_MAX_MS.into())
}

/// The last batch of a transaction that started at `earliest` or later. Blocks.
fn find_batch(
    store: &dyn Store,
    shard: ShardId,
    key: &TransactionKey,
    earliest: TimestampMs,
) -> Result<Option<IndexRow>, ReadError> {
    let (mut next, mut found) = (store.index_at_time(shard, earliest)?.map(|row| row.base_offset), None);
    while let Some(from) = next {
        let rows = store.index_range(shard, from, SCAN_ROWS)?;
        found = rows.iter().rfind(|row| belongs_to(row, key)).copied().or(found);
        let is_later =
            |row: &IndexRow| row.producer.is_some_and(|(id, epoch)| id == key.producer && epoch > key.epoch);
        next = rows.last().filter(|_| !rows.iter().any(is_later)).map(IndexRow::end_offset);
    }
    Ok(found)
}

/// Whether a chunk has a batch of the transaction. Blocks.
fn contains_batch(
    files: &Chunks,
    shard: ShardId,
    chunk: &Chunk,
    key: &TransactionKey,
) -> Result<bool, ChunkError> {
    for sealed in files.read(shard, chunk, Seek::Offset(chunk.start))? {
        let header = sealed?.batch.header;
        if header.transactional
            && header.producer.is_some_and(|stamp| (stamp.id, stamp.epoch) == (key.producer, key.epoch))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

impl RecoveryManager {
    pub(super) fn running_shard(&self, shard: ShardId) -> Result<Arc<Shard>, Error> {
        let why = || format!("node {} does not run a replica of shard {shard}", self.core.info.id);
        self.core.shard(shard).ok_or_else(|| Error::Unavailable(why()))
    }

    pub(super) fn replay(&self, shard: &Shard) -> Result<Replayed, Error> {
        shard.replay().map_err(|error| Error::Refused(format!("node {}: {error}", self.core.info.id)))
    }

    /// Reads a replica's state, and the index rows that are not in the store.
    fn inspect<T>(
        &self,
        shard: &Shard,
        is_forced: bool,
        read: impl FnOnce(&flotilla_machine::Shard, &[IndexRow]) -> T,
    ) -> Result<T, Error> {
        if !is_forced {
            return Ok(shard.read(|state| read(state, &[])));
        }
        self.replay(shard).map(|replayed| read(&replayed.state, &replayed.index))
    }

    async fn find_evidence(&self, request: &FindEvidence) -> Result<Evidence, Error> {
        let (mut evidence, mut chunk_budget) = (Evidence::default(), SCAN_CHUNKS_MAX_BYTES);
        for (&id, &is_forced) in &request.shards {
            let shard = self.running_shard(id)?;
            let ended = self.inspect(&shard, is_forced, |state, unapplied| {
                if let Some(coordinator) = state.coordinator() {
                    let decided = request
                        .transactions
                        .iter()
                        .filter_map(|(key, _)| Some((key.clone(), decision(coordinator, key)?)));
                    evidence.decisions.extend(decided);
                    let beyond = offsets_beyond(coordinator, &request.ends);
                    evidence.beyond.extend(beyond.map(|(group, (topic, partition), offset, _)| {
                        (group.clone(), topic, partition, offset)
                    }));
                }
                let is_ended = |key: &TransactionKey| {
                    state.partition().is_some_and(|partition| has_ended(partition, key))
                };
                let ended = request.transactions.iter().filter(|(key, _)| is_ended(key));
                ended
                    .map(|(key, since)| {
                        (key.clone(), *since, unapplied.iter().rfind(|row| belongs_to(row, key)).copied())
                    })
                    .collect::<Vec<_>>()
            })?;
            for (key, since, unapplied) in ended {
                let row = match unapplied {
                    Some(row) => Some(row),
                    None => self.stored_batch(id, key.clone(), since).await?,
                };
                let fate =
                    self.inspect(&shard, is_forced, |state, _| Some(state.partition()?.fate(&row?)))?;
                if let Some(fate @ (Fate::Kept | Fate::Aborted)) = fate {
                    evidence.outcomes.push((key, fate == Fate::Kept));
                } else if self.has_sealed_batch(&shard, is_forced, &key, since, &mut chunk_budget).await? {
                    evidence.outcomes.push((key, true));
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(evidence)
    }

    /// Whether a chunk proves the commit of a transaction that was ongoing at `since`. Chunks have no aborted batches.
    async fn has_sealed_batch(
        &self,
        shard: &Shard,
        is_forced: bool,
        key: &TransactionKey,
        since: TimestampMs,
        budget_bytes: &mut u64,
    ) -> Result<bool, Error> {
        let span_ms = transaction_span_ms(&self.core.config);
        let is_near = |chunk: &Chunk| {
            chunk.first_append_time <= since.saturating_add(span_ms)
                && chunk.last_append_time >= since.saturating_sub(span_ms)
        };
        let mut chunks: Vec<Chunk> = self.inspect(shard, is_forced, |state, _| {
            state
                .partition()
                .into_iter()
                .flat_map(|partition| partition.chunks().local())
                .copied()
                .filter(is_near)
                .collect()
        })?;
        chunks.sort_by_key(|chunk| chunk.last_append_time < since);
        let (id, files) = (shard.id(), self.core.serving().map_err(Error::quarantined)?.store.chunks());
        for chunk in chunks {
            let Some(rest) = budget_bytes.checked_sub(chunk.bytes) else { break };
            *budget_bytes = rest;
            let (files, key) = (files.clone(), key.clone());
            let found = self.core.pool.run(move || contains_batch(&files, id, &chunk, &key)).await;
            match found.map_err(|full| Error::Unavailable(full.to_string()))? {
                Ok(true) => return Ok(true),
                Ok(false) | Err(ChunkError::Missing { .. } | ChunkError::Damaged { .. }) => {}
                Err(error) => return Err(Error::Refused(format!("node {}: {error}", self.core.info.id))),
            }
        }
        Ok(false)
    }

    async fn stored_batch(
        &self,
        shard: ShardId,
        key: TransactionKey,
        since: TimestampMs,
    ) -> Result<Option<IndexRow>, Error> {
        let store = self.core.serving().map_err(Error::quarantined)?.store.clone();
        let earliest = since.saturating_sub(transaction_span_ms(&self.core.config));
        let found = self.core.pool.run(move || find_batch(&*store, shard, &key, earliest)).await;
        found
            .map_err(|full| Error::Unavailable(full.to_string()))?
            .map_err(|error| Error::Refused(format!("node {}: {error}", self.core.info.id)))
    }
}
