//! What the clients sent and the plans printed, and the check that nothing else is missing.

use crate::transactors::Fate;
use flotilla_broker::recovery::{PartitionLoss, RecoveryPlan};
use flotilla_broker::transactions::Holder;
use flotilla_types::{PartitionId, ProducerId, ShardId, TopicName, TransactionalId};
use std::collections::{BTreeMap, BTreeSet};

/// A topic and a partition number.
pub type Partition = (TopicName, PartitionId);

/// Requests are added before they are sent, because a client may be stopped at any time.
#[derive(Debug, Default)]
pub struct History {
    /// The value of a record is its index.
    pub records: Vec<Sent>,
    /// Each transaction's producer and outcome.
    pub transactions: Vec<(Holder, Fate)>,
    /// Every producer id that was issued, with its transactional id.
    pub producers: Vec<(ProducerId, Option<TransactionalId>)>,
    /// Offset commits without a response, which may take effect after the recovery.
    pub commits_in_doubt: BTreeSet<(Partition, u64)>,
    /// The plans that were applied, completely or in part.
    pub plans: Vec<RecoveryPlan>,
    /// All lost nodes have stopped.
    pub is_after_loss: bool,
}

/// One record.
#[derive(Debug)]
pub struct Sent {
    /// Its destination.
    pub partition: Partition,
    /// `None` unless it was acknowledged.
    pub offset: Option<u64>,
    /// An index into [`History::transactions`].
    pub transaction: Option<usize>,
    /// Only survivors can have acknowledged it, so no plan permits its loss.
    pub is_after_loss: bool,
}

/// The contents of a partition.
#[derive(Debug)]
pub struct Scan {
    /// The high watermark, which is also the last stable offset.
    pub end: u64,
    /// The value at each offset, including aborted records.
    pub stored: BTreeMap<u64, u64>,
    /// The same without aborted records.
    pub visible: BTreeMap<u64, u64>,
}

impl History {
    /// The offset after the record that was sent last among the acknowledged ones.
    pub fn next_offset(&self, partition: &Partition) -> u64 {
        let mut records = self.records.iter().rev().filter(|sent| sent.partition == *partition);
        records.find_map(|sent| sent.offset).map_or(0, |offset| offset + 1)
    }

    /// Whether a plan names the shard.
    pub fn has_forced(&self, shard: ShardId) -> bool {
        self.plans.iter().flat_map(|plan| &plan.shards).any(|forced| forced.shard == shard)
    }

    fn losses(&self, (topic, partition): &Partition) -> Vec<&PartitionLoss> {
        let shards = self.plans.iter().flat_map(|plan| &plan.shards);
        let losses = shards.filter_map(|forced| forced.partition.as_ref());
        losses.filter(|loss| loss.topic == *topic && loss.partition == *partition).collect()
    }

    fn is_uncertain(&self, holder: &Holder) -> bool {
        let mut ended = self.plans.iter().flat_map(|plan| &plan.transactions);
        ended.any(|of| of.is_uncertain && of.producer == holder.producer && of.epoch == holder.epoch)
    }

    /// The highest offset that a group may have in a partition that ends at `end`. No commit is sent after the loss, so
    /// an offset beyond the recovered end would skip new records.
    pub fn offset_limit(&self, partition: &Partition, offset: u64, end: u64) -> u64 {
        if self.commits_in_doubt.contains(&(partition.clone(), offset)) {
            return end;
        }
        self.losses(partition).iter().map(|loss| loss.end_offset.get()).max().unwrap_or(end).min(end)
    }

    /// Compares the contents of all partitions with the history. Returns the violations, and the number of acknowledged
    /// records that are missing as planned.
    pub fn check(&self, scans: &BTreeMap<Partition, Scan>) -> (Vec<String>, u64) {
        let (mut found, mut missing) = (self.reused_producer_ids(), 0);
        let locations = self.locate(scans, &mut found);
        let mut outcomes: BTreeMap<usize, BTreeSet<bool>> = BTreeMap::new();
        for (value, sent) in (0_u64..).zip(&self.records) {
            let (topic, partition) = &sent.partition;
            let record = format!("recovery: value {value} of {topic}/{partition}");
            let location = locations.get(&value).copied();
            if let Some(offset) = sent.offset
                && location.is_none_or(|(actual, _)| actual != offset)
            {
                let first_missing =
                    self.losses(&sent.partition).iter().map(|loss| loss.first_missing_offset.get()).min();
                if sent.is_after_loss {
                    found.push(format!("{record} was sent after the loss, and is not at offset {offset}"));
                } else if first_missing.is_none_or(|first| offset < first) {
                    found.push(format!("{record} is not at offset {offset}, whose loss no plan has printed"));
                } else {
                    missing += 1;
                }
            }
            let Some((offset, is_visible)) = location else { continue };
            let expected = match sent.transaction.map(|index| &self.transactions[index]) {
                None => Some(true),
                Some((_, Fate::Aborted)) => Some(false),
                Some((holder, Fate::Committed)) if !self.is_uncertain(holder) => Some(true),
                Some(_) => None,
            };
            if expected == Some(!is_visible) {
                let state = if is_visible { "aborted, but visible" } else { "committed, but not visible" };
                found.push(format!("{record} at offset {offset} is {state}"));
            }
            if let Some(index) = sent.transaction {
                outcomes.entry(index).or_default().insert(is_visible);
            }
        }
        for (index, _) in outcomes.iter().filter(|(_, outcomes)| outcomes.len() > 1) {
            let (Holder { id, producer, epoch }, _) = &self.transactions[*index];
            found.push(format!(
                "recovery: the transaction of {id} with producer {producer} and epoch {epoch} is partly aborted"
            ));
        }
        (found, missing)
    }

    /// The offset of each stored value, and whether it is visible. Reports duplicates and values that were never sent.
    fn locate(
        &self,
        scans: &BTreeMap<Partition, Scan>,
        found: &mut Vec<String>,
    ) -> BTreeMap<u64, (u64, bool)> {
        let mut locations = BTreeMap::new();
        for (of, scan) in scans {
            let (topic, partition) = of;
            for (&offset, &value) in scan.stored.range(..scan.end) {
                let is_visible = scan.visible.get(&offset) == Some(&value);
                if self.records.get(value as usize).is_none_or(|sent| sent.partition != *of) {
                    found.push(format!("recovery: value {value} was never sent to {topic}/{partition}"));
                } else if let Some((first, _)) = locations.insert(value, (offset, is_visible)) {
                    found.push(format!(
                        "recovery: value {value} of {topic}/{partition} is at offsets {first} and {offset}"
                    ));
                }
            }
        }
        locations
    }

    /// Only a transactional id keeps its producer id.
    fn reused_producer_ids(&self) -> Vec<String> {
        let (mut owners, mut found) = (BTreeMap::new(), Vec::new());
        for (producer, owner) in &self.producers {
            if owners.insert(producer, owner).is_some_and(|previous| owner.is_none() || previous != owner) {
                found.push(format!("recovery: producer id {producer} was issued twice"));
            }
        }
        found
    }

    /// A line of the report.
    pub fn summary(&self) -> String {
        let acknowledged = self.records.iter().filter(|sent| sent.offset.is_some()).count();
        let committed = self.transactions.iter().filter(|(_, fate)| *fate == Fate::Committed).count();
        format!(
            "records: {acknowledged} acknowledged; transactions: {committed} committed; {} recovery plans",
            self.plans.len()
        )
    }
}
