//! What a partition knows of its idempotent producers: whether a batch is the next one, a repeat or wrong.
//!
//! This is replicated state: it is in checkpoints and snapshots, and retention does not touch it. Only log
//! time counts: a producer that has appended nothing for a long time is forgotten, and if there are too many,
//! the longest idle one is. A producer with an open transaction stays.

use crate::command::Append;
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::partitions::{Refusal, Settings};
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::limits::{PRODUCER_REMEMBERED_BATCHES, PRODUCER_REPEAT_MAX};
use flotilla_types::{
    BatchHeader, Mutant, Offset, ProducerEpoch, ProducerId, ProducerStamp, Sequence, TimestampMs, WriteSet,
    planted,
};
use std::collections::{BTreeMap, BTreeSet};

/// A producer that has appended nothing for this long, by log time, may make room for another. In
/// milliseconds. A minute more than [`PRODUCER_REPEAT_MAX`], so that a batch that is sent again finds the first.
pub const IDLE_MS: i64 = 5 * 60 * 1000;

const _: () = assert!(IDLE_MS >= PRODUCER_REPEAT_MAX.as_millis() as i64 + 60_000);

/// Kafka's sequences are non-negative 32-bit integers that wrap to 0.
const KAFKA_SEQUENCES: u64 = 1 << 31;

/// The producers that a partition remembers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Producers {
    by_id: BTreeMap<ProducerId, Producer>,
    /// The longest idle first; without producers that have an open transaction.
    by_last_append: BTreeSet<(TimestampMs, ProducerId)>,
    /// Transactional Kafka producers. Their sequence continues across markers until their Kafka epoch changes.
    continuous: BTreeSet<ProducerId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The newest known.
    pub epoch: ProducerEpoch,
    /// The sequence with which its next batch must start; 0 in a new epoch, unless the producer is continuous.
    pub next_sequence: Sequence,
    /// Log time of its last batch, in milliseconds since 1970.
    pub last_append: TimestampMs,
    /// Its last batches since its sequence started, oldest first, at most [`PRODUCER_REMEMBERED_BATCHES`].
    pub batches: Vec<Remembered>,
}

fields!(Producer { epoch, next_sequence, last_append, batches });

/// A batch that a producer may repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Sequence of its first record.
    pub base_sequence: Sequence,
    pub record_count: u32,
    /// Where the first copy is.
    pub base_offset: Offset,
    /// When the first copy was appended.
    pub append_time: TimestampMs,
}

fields!(Remembered { base_sequence, record_count, base_offset, append_time });

/// How a batch relates to its producer's earlier ones.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Next,
    Repeated { base_offset: Offset, append_time: TimestampMs },
}

impl Producers {
    pub fn get(&self, id: ProducerId) -> Option<&Producer> {
        self.by_id.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.by_id.iter().map(|(id, producer)| (*id, producer))
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of producers that cannot be forgotten at `now`: they are not idle, or have an open transaction.
    pub fn active(&self, now: TimestampMs) -> usize {
        let recent =
            self.by_last_append.iter().rev().take_while(|(last_append, _)| !is_idle(*last_append, now));
        self.len() - self.by_last_append.len() + recent.count()
    }

    pub(crate) fn judge(
        &self,
        stamp: ProducerStamp,
        append: &Append,
        now: TimestampMs,
        settings: &Settings,
    ) -> Result<Verdict, Refusal> {
        let ProducerStamp { id: producer, epoch, base_sequence: given } = stamp;
        let BatchHeader { record_count, transactional, .. } = append.batch;
        if given.get().checked_add(u64::from(record_count)).is_none() {
            return Err(Refusal::Malformed { why: "more records than sequences" });
        }
        let Some(known) = self.get(producer) else {
            if given != Sequence(0) && !append.any_sequence {
                if append.batch.is_kafka() {
                    // An earlier batch was rejected. On this error, Kafka clients retry both in order.
                    return Err(Refusal::OutOfOrderSequence { producer, given, expected: Sequence(0) });
                }
                return Err(Refusal::ProducerStateExpired { producer, given });
            }
            return self.check_room(now, settings).map(|()| Verdict::Next);
        };
        if epoch < known.epoch && !planted(Mutant::EpochCheckOff) {
            let current = known.epoch;
            return Err(Refusal::InvalidProducerEpoch { producer, given: epoch, current, transactional });
        }
        let continues = self.continues(producer, known, epoch);
        let expected = if epoch > known.epoch && !continues { Sequence(0) } else { known.next_sequence };
        // A producer that only a transaction marker has added has no sequence yet.
        let is_new = known.batches.is_empty() && !self.continuous.contains(&producer);
        if given == expected || (append.any_sequence && is_new) {
            return Ok(Verdict::Next);
        }
        let repeated =
            |batch: &&Remembered| batch.base_sequence == given && batch.record_count == record_count;
        match known.batches.iter().find(repeated) {
            Some(first) if planted(Mutant::AckBeforeApplyDedup) && known.batches.last() == Some(first) => {
                Ok(Verdict::Next)
            }
            Some(first) if continues => {
                Ok(Verdict::Repeated { base_offset: first.base_offset, append_time: first.append_time })
            }
            _ => Err(Refusal::OutOfOrderSequence { producer, given, expected }),
        }
    }

    /// Whether the producer's sequence continues in `epoch`.
    fn continues(&self, id: ProducerId, known: &Producer, epoch: ProducerEpoch) -> bool {
        known.epoch == epoch || (self.continuous.contains(&id) && known.epoch.to_kafka() == epoch.to_kafka())
    }

    fn set_continuous(&mut self, id: ProducerId, is_continuous: bool, changes: &mut WriteSet) {
        let key = id.get().to_be_bytes();
        if is_continuous && self.continuous.insert(id) {
            row::put(changes, RowKind::ContinuousProducer, &key, &());
        } else if !is_continuous && self.continuous.remove(&id) {
            row::delete(changes, RowKind::ContinuousProducer, &key);
        }
    }

    /// Refuses a new producer if the limit is reached and no known one is idle.
    fn check_room(&self, now: TimestampMs, settings: &Settings) -> Result<(), Refusal> {
        let limit = settings.producers_max.max(1);
        let idle = || self.by_last_append.first().is_some_and(|(last_append, _)| is_idle(*last_append, now));
        if self.len() < limit as usize || idle() { Ok(()) } else { Err(Refusal::TooManyProducers { limit }) }
    }

    /// Records a batch that [`Producers::judge`] found to be the next. Returns the number of producers
    /// forgotten for it. A producer that is `held` by an open transaction is not forgotten.
    pub(crate) fn record(
        &mut self,
        stamp: ProducerStamp,
        (batch, header): (Remembered, &BatchHeader),
        held: bool,
        now: TimestampMs,
        settings: &Settings,
        changes: &mut WriteSet,
    ) -> u64 {
        let mut forgotten = 0;
        let mut producer = match self.by_id.remove(&stamp.id) {
            Some(known) => {
                self.by_last_append.remove(&(known.last_append, stamp.id));
                if self.continues(stamp.id, &known, stamp.epoch) {
                    Producer { epoch: stamp.epoch, ..known }
                } else {
                    Producer::new(stamp.epoch)
                }
            }
            None => {
                forgotten = self.make_room(now, settings, changes);
                Producer::new(stamp.epoch)
            }
        };
        self.set_continuous(stamp.id, header.is_kafka() && header.transactional, changes);
        producer.next_sequence = next_sequence(stamp.base_sequence, header);
        producer.last_append = now;
        if producer.batches.len() >= PRODUCER_REMEMBERED_BATCHES {
            producer.batches.remove(0);
        }
        producer.batches.push(batch);
        row::put(changes, RowKind::Producer, &stamp.id.get().to_be_bytes(), &producer);
        if !held {
            self.by_last_append.insert((now, stamp.id));
        }
        self.by_id.insert(stamp.id, producer);
        forgotten
    }

    /// Moves a producer to an epoch in which it has sent nothing. Returns the number of producers forgotten
    /// to make room for an unknown one, which is added even if there is no room.
    ///
    /// A continuous producer keeps its batches only after a commit. Otherwise, a new batch that reuses the sequence of an
    /// aborted one would be acknowledged as its duplicate, and lost.
    pub(crate) fn advance(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        has_committed: bool,
        now: TimestampMs,
        settings: &Settings,
        changes: &mut WriteSet,
    ) -> u64 {
        let mut producer = Producer { last_append: now, ..Producer::new(epoch) };
        let forgotten = match self.by_id.remove(&id) {
            Some(known) => {
                self.by_last_append.remove(&(known.last_append, id));
                if self.continuous.contains(&id) && self.continues(id, &known, epoch) {
                    producer.next_sequence = known.next_sequence;
                    if has_committed {
                        producer.batches = known.batches;
                    }
                } else {
                    self.set_continuous(id, false, changes);
                }
                0
            }
            None => self.make_room(now, settings, changes),
        };
        row::put(changes, RowKind::Producer, &id.get().to_be_bytes(), &producer);
        self.by_last_append.insert((now, id));
        self.by_id.insert(id, producer);
        forgotten
    }

    /// Marks a producer as having an open transaction.
    pub(crate) fn hold(&mut self, id: ProducerId) {
        if let Some(known) = self.by_id.get(&id) {
            self.by_last_append.remove(&(known.last_append, id));
        }
    }

    /// Forgets the longest idle producers until there is room for one more, or none is idle. After the limit
    /// was lowered, there may be more for a while.
    fn make_room(&mut self, now: TimestampMs, settings: &Settings, changes: &mut WriteSet) -> u64 {
        let limit = settings.producers_max.max(1) as usize;
        let excess = (self.len() + 1).saturating_sub(limit);
        self.forget(excess, |last_append| is_idle(last_append, now), changes)
    }

    /// Forgets expired producers and returns their number. To be called before a batch is judged. Each is
    /// forgotten once, so this costs no more than the appends did.
    pub(crate) fn expire(&mut self, now: TimestampMs, settings: &Settings, changes: &mut WriteSet) -> u64 {
        let oldest = now.saturating_sub_unsigned(settings.producer_expiry_ms);
        self.forget(self.len(), |last_append| last_append < oldest, changes)
    }

    /// Forgets at most `most` producers that `may` be forgotten, the longest idle first, and returns their
    /// number.
    fn forget(&mut self, most: usize, may: impl Fn(TimestampMs) -> bool, changes: &mut WriteSet) -> u64 {
        let mut forgotten = 0;
        while forgotten < most as u64
            && let Some((last_append, id)) = self.by_last_append.first().copied()
            && may(last_append)
        {
            self.by_last_append.pop_first();
            self.by_id.remove(&id);
            row::delete(changes, RowKind::Producer, &id.get().to_be_bytes());
            self.set_continuous(id, false, changes);
            forgotten += 1;
        }
        forgotten
    }

    /// Moves times that are later than `now` back to it.
    pub(crate) fn reset_time(&mut self, now: TimestampMs, changes: &mut WriteSet) {
        for (id, producer) in self.by_id.iter_mut().filter(|(_, producer)| producer.last_append > now) {
            if self.by_last_append.remove(&(producer.last_append, *id)) {
                self.by_last_append.insert((now, *id));
            }
            producer.last_append = now;
            row::put(changes, RowKind::Producer, &id.get().to_be_bytes(), &*producer);
        }
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if planted(Mutant::DedupNotInSnapshot) {
            return;
        }
        let row =
            |(id, producer): (&ProducerId, _)| row::row(RowKind::Producer, &id.get().to_be_bytes(), producer);
        out.extend(self.by_id.iter().map(row));
    }

    pub(crate) fn continuous_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let ids = self.continuous.iter();
        out.extend(ids.map(|id| row::row(RowKind::ContinuousProducer, &id.get().to_be_bytes(), &())));
    }

    pub(crate) fn load_continuous(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.continuous.insert(ProducerId(row.id_u64()?));
        row.value()
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let id = ProducerId(row.id_u64()?);
        let producer: Producer = row.value()?;
        if producer.batches.len() > PRODUCER_REMEMBERED_BATCHES {
            return Err(Broken::new(format!("producer {id} remembers {} batches", producer.batches.len())));
        }
        self.by_last_append.insert((producer.last_append, id));
        self.by_id.insert(id, producer);
        Ok(())
    }
}

impl Producer {
    fn new(epoch: ProducerEpoch) -> Self {
        let batches = Vec::with_capacity(PRODUCER_REMEMBERED_BATCHES);
        Self { epoch, next_sequence: Sequence(0), last_append: 0, batches }
    }
}

/// The sequence that follows a batch that starts at `base`.
pub fn next_sequence(base: Sequence, batch: &BatchHeader) -> Sequence {
    let next = base.get().saturating_add(u64::from(batch.record_count));
    Sequence(if batch.is_kafka() { next % KAFKA_SEQUENCES } else { next })
}

fn is_idle(last_append: TimestampMs, now: TimestampMs) -> bool {
    now.saturating_sub(last_append) >= IDLE_MS
}
