//! A partition's transactions: the open ones, and aborted ones with records that are still in the log.
//!
//! A transaction is identified by its producer and the producer's epoch: each epoch has one transaction. It
//! opens with its first batch, which its coordinator has confirmed, and ends with a marker ([`Marker`]) that
//! takes no offset and moves the producer to the next epoch. Batches that arrive later have an old epoch.
//!
//! An aborted transaction is listed until the log start reaches the log end at the time of the abort. The last stable offset
//! is never below the log start, because retention and trims do not wait for transactions. A delayed batch with a confirmed
//! join is rejected only while the end of its transaction is retained: `broker.producer_expiry`, but at least five minutes.

use super::Refusal;
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    Offset, ProducerEpoch, ProducerId, ProducerStamp, TimestampMs, TransactionalId, WriteSet,
};
use std::collections::{BTreeMap, BTreeSet};

/// Most transactions that are open, or aborted with records that are still in the log. At the limit, none
/// opens until some of those records leave the log: forgetting an aborted one early would make its records
/// visible.
pub const TRANSACTIONS_MAX: usize = 250_000;

/// Commits or aborts a producer's transaction. Its coordinator may send this several times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerId,
    /// The epoch of the transaction that ends; the producer is in the next one after it.
    pub epoch: ProducerEpoch,
    pub commit: bool,
    /// The leader's clock.
    pub now: TimestampMs,
}

fields!(Marker { producer, epoch, commit, now });

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Open {
    /// The transactional id, which determines the coordinator to ask about the outcome.
    pub id: TransactionalId,
    pub epoch: ProducerEpoch,
    /// Offset of its first record; absent while it has only duplicates or queue settlements here.
    pub first_offset: Option<Offset>,
    /// Log time of its first batch here.
    pub since: TimestampMs,
}

fields!(Open { id, epoch, first_offset, since });

/// An aborted transaction. Records of others may lie between its two offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    pub producer: ProducerId,
    /// The producer's epoch: all of its transactional batches in it are aborted.
    pub epoch: ProducerEpoch,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// The end of the log when it was aborted: all its records are below.
    pub end_offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Stored {
    epoch: ProducerEpoch,
    first_offset: Offset,
}

fields!(Stored { epoch, first_offset });

/// What a read-committed consumer gets of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The batch, because it belongs to no transaction or to a committed one.
    Kept,
    /// Nothing: its transaction was aborted.
    Aborted,
    /// Nothing yet: its transaction is open, so it is not below the last stable offset either.
    Open,
    /// Nothing: it is below the log's start, and its transaction may be forgotten.
    Gone,
    /// Unknown: it was sealed after it was read, and its transaction may be forgotten. Read it again from the chunks.
    Sealed,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    open: BTreeMap<ProducerId, Open>,
    /// The oldest first. Derived from the open ones.
    by_first: BTreeSet<(Offset, ProducerId)>,
    /// By end offset and producer.
    aborted: BTreeMap<(Offset, ProducerId), Stored>,
    /// The same, by producer and epoch.
    aborted_names: BTreeSet<(ProducerId, ProducerEpoch)>,
}

impl Transactions {
    pub fn open(&self) -> impl Iterator<Item = (ProducerId, &Open)> {
        self.open.iter().map(|(producer, open)| (*producer, open))
    }

    /// The producer's open transaction.
    pub fn get(&self, producer: ProducerId) -> Option<&Open> {
        self.open.get(&producer)
    }

    /// The open and aborted transactions, which count against [`TRANSACTIONS_MAX`].
    pub fn tracked_count(&self) -> usize {
        self.open.len().saturating_add(self.aborted.len())
    }

    /// Whether this transaction is open: its next batch needs no confirmation.
    pub fn is_open(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.open.get(&producer).is_some_and(|open| open.epoch == epoch)
    }

    /// The transaction that holds the last stable offset back.
    pub fn oldest(&self) -> Option<(ProducerId, &Open)> {
        let (_, producer) = self.by_first.first()?;
        self.open.get(producer).map(|open| (*producer, open))
    }

    /// First offset of the oldest.
    pub(super) fn first_offset(&self) -> Option<Offset> {
        self.by_first.first().map(|(first, _)| *first)
    }

    /// Whether this transaction was aborted and has records that may still be read.
    pub fn is_aborted(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.aborted_names.contains(&(producer, epoch))
    }

    /// Aborted transactions with records that may still be read, in order of their ends.
    pub fn aborted(&self) -> impl Iterator<Item = Aborted> {
        self.aborted.iter().map(aborted)
    }

    /// Aborted transactions that may have records from `from` on and before `to`. Walks all that end after
    /// `from`.
    pub fn aborted_between(&self, from: Offset, to: Offset) -> Vec<Aborted> {
        let after = (from.get().checked_add(1)).map(|end| (Offset(end), ProducerId(0)));
        let after = after.into_iter().flat_map(|after| self.aborted.range(after..));
        after.map(aborted).filter(|aborted| aborted.first_offset < to).collect()
    }

    /// Checks a batch that is its producer's next against the open transaction.
    pub(super) fn judge(
        &self,
        stamp: ProducerStamp,
        transactional: bool,
        joins: bool,
    ) -> Result<(), Refusal> {
        let ProducerStamp { id: producer, epoch, .. } = stamp;
        match self.open.get(&producer) {
            Some(open) if open.epoch != epoch => {
                Err(Refusal::OlderTransactionOpen { producer, given: epoch, open: open.epoch })
            }
            Some(open) if !transactional => Err(Refusal::TransactionOpen { producer, open: open.epoch }),
            Some(_) => Ok(()),
            None if !transactional => Ok(()),
            None if !joins => Err(Refusal::NotInTransaction { producer, epoch }),
            None if self.tracked_count() >= TRANSACTIONS_MAX => {
                Err(Refusal::TooManyTransactions { limit: TRANSACTIONS_MAX })
            }
            None => Ok(()),
        }
    }

    /// Adds a batch that [`Transactions::judge`] accepted, with its offset if it has records of its own.
    pub(super) fn enter(
        &mut self,
        stamp: ProducerStamp,
        joins: Option<&TransactionalId>,
        offset: Option<Offset>,
        now: TimestampMs,
        changes: &mut WriteSet,
    ) {
        let open = match (self.open.get(&stamp.id), joins) {
            (Some(open), _) if open.first_offset.is_some() || offset.is_none() => return,
            (Some(open), _) => Open { first_offset: offset, ..open.clone() },
            (None, Some(id)) => Open { id: id.clone(), epoch: stamp.epoch, first_offset: offset, since: now },
            (None, None) => return,
        };
        row::put(changes, RowKind::OpenTransaction, &stamp.id.get().to_be_bytes(), &open);
        self.insert(stamp.id, open);
    }

    fn insert(&mut self, producer: ProducerId, open: Open) {
        self.by_first.extend(open.first_offset.map(|first| (first, producer)));
        self.open.insert(producer, open);
    }

    /// The epoch of this producer's open transaction.
    pub(super) fn open_epoch(&self, producer: ProducerId) -> Option<ProducerEpoch> {
        self.open.get(&producer).map(|open| open.epoch)
    }

    /// Ends this producer's open transaction; false if there is none. An aborted one is remembered as long as
    /// it may have records in the log.
    pub(super) fn end(
        &mut self,
        marker: &Marker,
        (log_start, end): (Offset, Offset),
        changes: &mut WriteSet,
    ) -> bool {
        let producer = marker.producer;
        let Some(open) = self.open.remove(&producer) else { return false };
        row::delete(changes, RowKind::OpenTransaction, &producer.get().to_be_bytes());
        if let Some(first_offset) = open.first_offset {
            self.by_first.remove(&(first_offset, producer));
            if !marker.commit && end > log_start {
                let stored = Stored { epoch: open.epoch, first_offset };
                row::put(changes, RowKind::AbortedTransaction, &key(end, producer), &stored);
                self.aborted.insert((end, producer), stored);
                self.aborted_names.insert((producer, open.epoch));
            }
        }
        true
    }

    /// Forgets at most `rows` aborted transactions that have no record left in the log. Chunks omit their records.
    pub(super) fn expire(&mut self, entries_start: Offset, rows: usize, changes: &mut WriteSet) {
        for _ in 0..rows {
            let Some(first) = self.aborted.first_entry() else { return };
            let (end, producer) = *first.key();
            if end > entries_start {
                return;
            }
            self.aborted_names.remove(&(producer, first.remove().epoch));
            row::delete(changes, RowKind::AbortedTransaction, &key(end, producer));
        }
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.open.iter().map(|(producer, open)| {
                row::row(RowKind::OpenTransaction, &producer.get().to_be_bytes(), open)
            }),
        );
        out.extend(self.aborted.iter().map(|((end, producer), stored)| {
            row::row(RowKind::AbortedTransaction, &key(*end, *producer), stored)
        }));
    }

    pub(super) fn load_open(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let producer = ProducerId(row.id_u64()?);
        self.insert(producer, row.value()?);
        Ok(())
    }

    pub(super) fn load_aborted(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let (end, producer) = row.id.split_first_chunk::<8>().ok_or_else(|| row.bad_key())?;
        let producer: [u8; 8] = producer.try_into().map_err(|_| row.bad_key())?;
        let (end, producer) = (Offset(u64::from_be_bytes(*end)), ProducerId(u64::from_be_bytes(producer)));
        let stored: Stored = row.value()?;
        if !self.aborted_names.insert((producer, stored.epoch)) {
            return Err(Broken::new(format!("producer {producer} aborted epoch {} twice", stored.epoch)));
        }
        self.aborted.insert((end, producer), stored);
        Ok(())
    }

    /// Checks that every transaction lies in the log and belongs to its producer.
    pub(super) fn check_loaded(
        &self,
        end: Offset,
        epoch: impl Fn(ProducerId) -> Option<ProducerEpoch>,
    ) -> Result<(), Broken> {
        for (producer, open) in &self.open {
            if epoch(*producer) != Some(open.epoch) {
                return Err(Broken::new(format!(
                    "producer {producer} is not in epoch {} of its open transaction",
                    open.epoch
                )));
            }
            if open.first_offset.is_some_and(|first| first >= end) {
                return Err(Broken::new(format!(
                    "producer {producer} has a transaction beyond the end {end}"
                )));
            }
        }
        match self
            .aborted()
            .find(|aborted| aborted.first_offset >= aborted.end_offset || aborted.end_offset > end)
        {
            Some(aborted) => Err(Broken::new(format!("an aborted transaction beyond the end: {aborted:?}"))),
            None => Ok(()),
        }
    }
}

fn aborted((&(end_offset, producer), stored): (&(Offset, ProducerId), &Stored)) -> Aborted {
    Aborted { producer, epoch: stored.epoch, first_offset: stored.first_offset, end_offset }
}

fn key(end: Offset, producer: ProducerId) -> Vec<u8> {
    [end.get().to_be_bytes(), producer.get().to_be_bytes()].concat()
}
