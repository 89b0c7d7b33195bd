//! A partition: ascending offsets, a start that only moves up, and checkpoints to purge the log to.
//!
//! An append is decided in this order: is it the producer's next batch ([`crate::producers`]), are its
//! transaction open or confirmed (`transactions`), are its message ids new ([`crate::message_ids`]), would it
//! get the expected offset. A repeat by sequence or by ids is answered with the first copy's offset, whatever
//! was expected.

mod checkpoints;
mod chunks;
mod history;
mod refusal;
mod seal;
mod settings;
mod settlements;
mod space;
mod time_resets;
mod timestamps;
mod transactions;

pub use checkpoints::Checkpoint;
pub use chunks::Chunks;
pub use refusal::{KnownMessageId, Refusal};
pub use seal::{Seal, SealRefusal};
pub use settings::Settings;
pub use time_resets::TimeResets;
pub use transactions::{Aborted, Fate, Marker, Open, TRANSACTIONS_MAX, Transactions};

use crate::command::{Append, Command};
use crate::encoding::fields;
use crate::message_ids::{self, MessageIds};
use crate::outcome::{Broken, Outcome, PurgeTo};
use crate::producers::{self, Producers};
use crate::queue::{self, Queues};
use crate::row::{self, Row, RowKind};
use crate::shard::Ruled;
use bytes::Bytes;
use checkpoints::Checkpoints;
use chunks::Tier;
use flotilla_types::{
    FeatureLevel, IndexRow, LogId, Mutant, Offset, ProducerEpoch, TimestampMs, WriteSet, planted,
};
use history::History;
use timestamps::MaxTimestamp;

/// Most expired batches of message ids that an append removes: more than it adds, and few enough that the end
/// of a busy window causes no pause.
const UPKEEP_PER_APPEND: usize = 8;
/// The same for the rare commands, which come when there is no append for a while.
const UPKEEP_PER_COMMAND: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    head: Head,
    settings: Settings,
    checkpoints: Checkpoints,
    producers: Producers,
    message_ids: MessageIds,
    transactions: Transactions,
    queues: Queues,
    time_resets: TimeResets,
    max_timestamp: MaxTimestamp,
    chunks: Chunks,
    history: History,
    /// The feature level that the shard has adopted.
    level: FeatureLevel,
}

/// The part that every timed command changes.
#[derive(Clone, Debug, Default, PartialEq)]
struct Head {
    /// Of the next record.
    next_offset: Offset,
    /// Of the first record kept.
    log_start: Offset,
    /// The latest time of any command. This state has no other clock.
    log_time: TimestampMs,
    /// Of the newest batch.
    last_append_time: TimestampMs,
    /// Bodies of all entries ever, in bytes. Refused batches and parked jobs count, because they fill the log too.
    bytes_logged: u64,
    /// Producers forgotten for idleness.
    producers_expired: u64,
}

fields!(Head { next_offset, log_start, log_time, last_append_time, bytes_logged, producers_expired });

/// The decision on an append, before anything changes.
enum Verdict {
    /// It gets the next offset.
    Fresh,
    /// The producer sent it before, under this sequence.
    Repeated { base_offset: Offset, append_time: TimestampMs },
    /// Its records are in the log, from another batch. The producer's sequence advances nevertheless.
    KnownIds { base_offset: Offset, append_time: TimestampMs },
}

impl Partition {
    /// Offset of the next record: the end of the log.
    pub fn next_offset(&self) -> Offset {
        self.head.next_offset
    }

    /// Offset of the first record kept.
    pub fn log_start(&self) -> Offset {
        self.head.log_start
    }

    /// The first undecided offset: the start of the oldest open transaction, or the log's end. Never below
    /// the log's start.
    pub fn last_stable_offset(&self) -> Offset {
        if planted(Mutant::LsoIgnored) {
            return self.head.next_offset;
        }
        let first = self.transactions.first_offset().map(|first| self.skipped().normalize(first));
        first.map_or(self.head.next_offset, |first| first.max(self.head.log_start))
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Its queue groups.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// What a read-committed consumer gets of a batch. To be asked after the row was read: what has left the
    /// log since is [`Fate::Gone`] or [`Fate::Sealed`], because its transaction may be forgotten.
    pub fn fate(&self, row: &IndexRow) -> Fate {
        match row.producer {
            _ if row.end_offset() <= self.head.log_start => Fate::Gone,
            _ if row.base_offset.max(self.head.log_start) < self.entries_start() => Fate::Sealed,
            Some((id, epoch)) if row.transactional && self.transactions.is_aborted(id, epoch) => {
                if planted(Mutant::AbortedShown) {
                    return Fate::Kept;
                }
                Fate::Aborted
            }
            Some((id, epoch)) if row.transactional && self.transactions.is_open(id, epoch) => Fate::Open,
            _ => Fate::Kept,
        }
    }

    /// When the newest batch was appended; 0 if none was.
    pub fn last_append_time(&self) -> TimestampMs {
        self.head.last_append_time
    }

    /// The latest time of any command. Propose nothing earlier.
    pub fn log_time(&self) -> TimestampMs {
        self.head.log_time
    }

    /// Corrections of append times that lie in the future.
    pub fn time_resets(&self) -> &TimeResets {
        &self.time_resets
    }

    /// The size of the log and the local chunks.
    pub fn bytes(&self) -> u64 {
        self.log_bytes().saturating_add(self.chunks.local_bytes())
    }

    /// Bytes of bodies in the log from the last purge point on, refused and repeated ones included.
    pub fn log_bytes(&self) -> u64 {
        self.head.bytes_logged.saturating_sub(self.checkpoints.purged().map_or(0, |purged| purged.bytes))
    }

    /// Bytes of bodies ever written to the log; what [`Checkpoint::bytes`] counts.
    pub fn bytes_logged(&self) -> u64 {
        self.head.bytes_logged
    }

    /// Checkpoints that still exist, oldest first; the first may be the one the log is purged to.
    pub fn checkpoints(&self) -> impl DoubleEndedIterator<Item = &Checkpoint> {
        self.checkpoints.iter()
    }

    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Producers forgotten because they were idle for too long, or idle when the room was needed.
    pub fn producers_expired(&self) -> u64 {
        self.head.producers_expired
    }

    pub fn message_ids(&self) -> &MessageIds {
        &self.message_ids
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether this batch is already stored, by its sequence or its message ids.
    pub fn is_duplicate(&self, append: &Append) -> bool {
        matches!(self.judge(append), Ok(Verdict::Repeated { .. } | Verdict::KnownIds { .. }))
    }

    /// How far the log may be purged.
    pub fn purge_to(&self) -> Option<PurgeTo> {
        self.checkpoints.purged().map(Checkpoint::purge_to)
    }

    pub(crate) fn set_level(&mut self, level: FeatureLevel) {
        self.level = level;
    }

    pub(crate) fn apply(&mut self, at: LogId, command: &Command) -> Result<Ruled, Broken> {
        match command {
            Command::Append(append) => self.append(at, append),
            Command::AppendRound(appends) => self.append_round(at, appends),
            Command::Trim { log_start, now } => Ok(self.trim(*log_start, *now, false, false)),
            Command::Discard { log_start, now } => Ok(self.discard(*log_start, *now, false)),
            Command::TrimKeepingIds { log_start, now } => Ok(self.discard(*log_start, *now, true)),
            Command::TrimKeepingJobs { log_start, now } => Ok(self.trim_keeping_jobs(*log_start, *now)),
            Command::ResetTime { now } => Ok(self.reset_time(*now)),
            Command::Checkpoint { now } => Ok(self.checkpoint(at, *now)),
            Command::StartHistory { empty_since } => Ok(self.start_history(*empty_since)),
            Command::Configure(settings) => Ok(self.configure(settings)),
            Command::EndTransaction(marker) => Ok(self.end_transaction(at, marker)),
            Command::Seal(seal) => Ok(self.seal(at.term, seal, Tier::Local)),
            Command::SealRemote(seal) => Ok(self.seal(at.term, seal, Tier::Remote)),
            Command::DropChunks { ranges, now } => Ok(self.drop_chunks(ranges, *now)),
            Command::Queue(command) => Ok(self.apply_to_queues(at, command)),
            Command::Audit { .. }
            | Command::AdoptLevel(_)
            | Command::Controller(_)
            | Command::Group(_)
            | Command::Transaction(_) => Ok(Ruled::unchanged(Outcome::Misdirected)),
        }
    }

    fn append(&mut self, at: LogId, append: &Append) -> Result<Ruled, Broken> {
        let mut changes = WriteSet::default();
        let outcome = self.append_batch(at, 0, append, &mut changes)?;
        Ok(self.finish_appends(at, outcome, changes))
    }

    fn append_round(&mut self, at: LogId, appends: &[Append]) -> Result<Ruled, Broken> {
        let mut changes = WriteSet::default();
        changes.index.reserve(appends.len());
        let mut outcomes = Vec::with_capacity(appends.len());
        for (position, append) in (0..).zip(appends) {
            outcomes.push(self.append_batch(at, position, append, &mut changes)?);
        }
        Ok(self.finish_appends(at, Outcome::Round(outcomes), changes))
    }

    fn append_batch(
        &mut self,
        at: LogId,
        position: u16,
        append: &Append,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Broken> {
        self.pass_time(append.append_time, changes);
        let bytes = self.head.bytes_logged.checked_add(u64::from(append.body_bytes));
        self.head.bytes_logged =
            bytes.ok_or_else(|| Broken::new(format!("bytes ever logged overflow at entry {at}")))?;
        let outcome = match self.judge(append) {
            Err(refusal) => Outcome::AppendRefused(refusal),
            Ok(Verdict::Repeated { base_offset, append_time }) => {
                self.appended(base_offset, append_time, true)
            }
            Ok(Verdict::KnownIds { base_offset, append_time }) => {
                self.enter_transaction(append, None, changes);
                self.record_producer(append, base_offset, append_time, changes);
                self.appended(base_offset, append_time, true)
            }
            Ok(Verdict::Fresh) => self.append_fresh(at, position, append, changes),
        };
        self.message_ids.expire(self.head.log_time, self.head.log_start, UPKEEP_PER_APPEND, changes);
        self.transactions.expire(self.entries_start(), UPKEEP_PER_APPEND, changes);
        Ok(outcome)
    }

    /// A checkpoint is the state after a whole entry, so a purge never splits one.
    fn finish_appends(&mut self, at: LogId, outcome: Outcome, changes: WriteSet) -> Ruled {
        let mut ruled = Ruled { changes, ..Ruled::unchanged(outcome) };
        if self.checkpoints.due(self.head.bytes_logged, self.settings.checkpoint_bytes) {
            self.make_checkpoint(at, &mut ruled);
        }
        self.finish(&mut ruled);
        ruled
    }

    /// Decides without changing anything.
    fn judge(&self, append: &Append) -> Result<Verdict, Refusal> {
        let count = append.batch.record_count;
        if count == 0 {
            return Err(Refusal::Malformed { why: "a batch without records" });
        }
        let end = self.head.next_offset.get().checked_add(u64::from(count));
        if end.is_none() {
            return Err(Refusal::Malformed { why: "more records than offsets" });
        }
        let transactional = append.batch.transactional;
        if append.batch.producer.is_none() && transactional {
            return Err(Refusal::Malformed { why: "a transaction without a producer" });
        }
        if let Some(stamp) = append.batch.producer {
            let now = self.head.log_time;
            match self.producers.judge(stamp, append, now, &self.settings)? {
                producers::Verdict::Next => {}
                producers::Verdict::Repeated { base_offset, append_time } => {
                    return Ok(Verdict::Repeated { base_offset, append_time });
                }
            }
            self.transactions.judge(stamp, transactional, append.joins.is_some())?;
        }
        if append.dedup_window_ms.is_some() {
            match self.message_ids.judge(append, self.head.log_time, self.head.log_start)? {
                message_ids::Verdict::New => {}
                message_ids::Verdict::Repeated { base_offset, append_time } => {
                    return Ok(Verdict::KnownIds { base_offset, append_time });
                }
            }
        }
        match append.expected_offset {
            Some(expected) if expected != self.head.next_offset => {
                Err(Refusal::OffsetConflict { expected, actual: self.head.next_offset })
            }
            _ => Ok(Verdict::Fresh),
        }
    }

    fn append_fresh(&mut self, at: LogId, position: u16, append: &Append, changes: &mut WriteSet) -> Outcome {
        let previous = (self.head.next_offset > Offset(0)).then_some(self.head.last_append_time);
        self.skip_lost_offsets(changes);
        let row = IndexRow {
            base_offset: self.head.next_offset,
            log_index: at.index,
            position,
            record_count: append.batch.record_count,
            body_bytes: append.body_bytes,
            append_time: self.head.log_time,
            term: at.term,
            producer: append.batch.producer.map(|stamp| (stamp.id, stamp.epoch)),
            transactional: append.batch.transactional,
            max_timestamp: self.max_timestamp.advance(append, self.head.log_time, previous, changes),
        };
        changes.index.push(row);
        self.enter_transaction(append, Some(row.base_offset), changes);
        self.record_producer(append, row.base_offset, row.append_time, changes);
        if let Some(window_ms) = append.dedup_window_ms {
            self.message_ids.remember(append, window_ms, row.base_offset, row.append_time, changes);
        }
        self.head.next_offset = row.end_offset();
        self.head.last_append_time = row.append_time;
        self.appended(row.base_offset, row.append_time, false)
    }

    fn enter_transaction(&mut self, append: &Append, offset: Option<Offset>, changes: &mut WriteSet) {
        if let Some(stamp) = append.batch.producer.filter(|_| append.batch.transactional) {
            self.transactions.enter(stamp, append.joins.as_ref(), offset, self.head.log_time, changes);
        }
    }

    fn end_transaction(&mut self, at: LogId, marker: &Marker) -> Ruled {
        let Some(next) = marker.epoch.get().checked_add(1) else {
            let why = "no epoch after the transaction's";
            return Ruled::unchanged(Outcome::EndRefused(Refusal::Malformed { why }));
        };
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        self.pass_time(marker.now, &mut ruled.changes);
        let known = self.producers.get(marker.producer).map(|known| known.epoch);
        ruled.outcome = match self.transactions.open_epoch(marker.producer) {
            Some(open) if open < marker.epoch => Outcome::EndRefused(Refusal::OlderTransactionOpen {
                producer: marker.producer,
                given: marker.epoch,
                open,
            }),
            // This transaction ended before: if one is open, it is a later one.
            _ if known.is_some_and(|known| known > marker.epoch) && !planted(Mutant::LateMarkerApplied) => {
                self.ended(false, Vec::new())
            }
            _ => {
                let was_open = self.end_open(marker, ProducerEpoch(next), &mut ruled.changes);
                let resolved = self.resolve_settlements(at, marker, &mut ruled.changes);
                self.ended(was_open, resolved)
            }
        };
        self.finish_command(&mut ruled);
        ruled
    }

    fn end_open(&mut self, marker: &Marker, next: ProducerEpoch, changes: &mut WriteSet) -> bool {
        let Head { log_start, next_offset, log_time: now, .. } = self.head;
        let was_open = self.transactions.end(marker, (log_start, next_offset), changes);
        self.message_ids.decide(marker.producer, marker.commit, changes);
        let forgotten =
            self.producers.advance(marker.producer, next, marker.commit, now, &self.settings, changes);
        self.head.producers_expired = self.head.producers_expired.saturating_add(forgotten);
        was_open
    }

    fn ended(&self, was_open: bool, resolved: Vec<queue::Resolved>) -> Outcome {
        Outcome::TransactionEnded { was_open, last_stable_offset: self.last_stable_offset(), resolved }
    }

    fn record_producer(
        &mut self,
        append: &Append,
        base_offset: Offset,
        append_time: TimestampMs,
        changes: &mut WriteSet,
    ) {
        if let Some(stamp) = append.batch.producer {
            let batch = producers::Remembered {
                base_sequence: stamp.base_sequence,
                record_count: append.batch.record_count,
                base_offset,
                append_time,
            };
            let now = self.head.log_time;
            let held = self.transactions.is_open(stamp.id, stamp.epoch);
            let forgotten =
                self.producers.record(stamp, (batch, &append.batch), held, now, &self.settings, changes);
            self.head.producers_expired = self.head.producers_expired.saturating_add(forgotten);
        }
    }

    fn appended(&self, base_offset: Offset, append_time: TimestampMs, duplicate: bool) -> Outcome {
        Outcome::Appended { base_offset, append_time, log_start: self.head.log_start, duplicate }
    }

    fn apply_to_queues(&mut self, at: LogId, command: &queue::Command) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        self.pass_time(command.now(), &mut ruled.changes);
        let mut step = self.queue_step(at, &mut ruled.changes);
        let outcome = if let queue::Command::Stage(stage) = command
            && let Err(refusal) = self.open_for_settlements(stage, step.changes)
        {
            queue::Outcome::Refused(queue::Refusal::Transaction(Box::new(refusal)))
        } else {
            self.queues.apply(&mut step, command)
        };
        // A new or rewound group has the skipped offsets open.
        if matches!(outcome, queue::Outcome::Configured { .. } | queue::Outcome::Moved { .. }) {
            self.queues.close_skipped(&self.history.skipped, &mut ruled.changes);
        }
        if let queue::Command::Park(park) = command {
            self.head.bytes_logged = self.head.bytes_logged.saturating_add(park.bytes());
            let before = |offset| self.checkpoints.newest(offset, None).map(|checkpoint| checkpoint.index);
            self.queues.advance_written_after(&park.group, before, &mut ruled.changes);
        }
        ruled.outcome = Outcome::Queue(Box::new(outcome));
        self.finish_command(&mut ruled);
        ruled
    }

    fn queue_step<'a>(&self, at: LogId, changes: &'a mut WriteSet) -> queue::Step<'a> {
        let Head { log_time: now, log_start, next_offset, .. } = self.head;
        let is_compacted = self.compacted_end() > log_start;
        let level = self.level;
        queue::Step { at: at.index, term: at.term, now, log_start, next_offset, is_compacted, level, changes }
    }

    fn trim(&mut self, log_start: Offset, now: TimestampMs, keeps_ids: bool, is_counted: bool) -> Ruled {
        if log_start > self.head.next_offset {
            return Ruled::unchanged(Outcome::TrimRefused { next_offset: self.head.next_offset });
        }
        let mut changes = WriteSet::default();
        self.queues.delete_below(log_start, is_counted, &mut changes);
        self.move_log_start(log_start, now, keeps_ids, changes)
    }

    fn trim_keeping_jobs(&mut self, wanted: Offset, now: TimestampMs) -> Ruled {
        let Head { log_start, next_offset, .. } = self.head;
        let mut changes = WriteSet::default();
        let is_counted = self.level >= flotilla_types::FeatureLevel::V0_5;
        let log_start =
            self.queues.pass_below((log_start, wanted.min(next_offset)), is_counted, &mut changes);
        self.move_log_start(log_start, now, !self.message_ids.is_empty(), changes)
    }

    fn move_log_start(
        &mut self,
        log_start: Offset,
        now: TimestampMs,
        keeps_ids: bool,
        changes: WriteSet,
    ) -> Ruled {
        let mut ruled = Ruled { changes, ..Ruled::unchanged(Outcome::Noop) };
        self.pass_time(now, &mut ruled.changes);
        self.message_ids.before_trim(self.head.log_start, keeps_ids, &mut ruled.changes);
        let log_start = self.skipped().normalize(log_start);
        self.head.log_start = self.head.log_start.max(log_start);
        self.history.trim(log_start, &mut ruled.changes);
        self.chunks.remove_range(Offset(0), log_start, &mut ruled.changes);
        ruled.outcome = Outcome::Trimmed { log_start: self.head.log_start };
        self.finish_command(&mut ruled);
        ruled
    }

    fn discard(&mut self, log_start: Offset, now: TimestampMs, keeps_ids: bool) -> Ruled {
        let mut counts = WriteSet::default();
        if log_start <= self.head.next_offset {
            self.queues.count_dropped(log_start, &mut counts);
        }
        let mut ruled = self.trim(log_start, now, keeps_ids, true);
        ruled.changes.state.append(&mut counts.state);
        ruled
    }

    /// Moves the log time back, and with it every time from which an expiry or a delay is counted.
    fn reset_time(&mut self, now: TimestampMs) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        let Head { log_time, log_start, next_offset, last_append_time, .. } = self.head;
        if log_time <= now {
            return ruled;
        }
        let changes = &mut ruled.changes;
        if last_append_time > now {
            self.head.last_append_time = now;
            self.time_resets.add(log_start, next_offset, now, changes);
        }
        self.head.log_time = now;
        self.checkpoints.reset_time(now, changes);
        self.producers.reset_time(now, changes);
        self.message_ids.reset_time(now, changes);
        self.queues.reset_time(log_time.saturating_sub(now), now, changes);
        if self.head == Head::default() {
            row::delete(changes, RowKind::Partition, &[]);
        }
        self.put_head(changes);
        ruled
    }

    fn checkpoint(&mut self, at: LogId, now: TimestampMs) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        self.pass_time(now, &mut ruled.changes);
        self.make_checkpoint(at, &mut ruled);
        self.finish_command(&mut ruled);
        ruled
    }

    fn configure(&mut self, settings: &Settings) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        if self.settings != *settings {
            self.settings = settings.clone();
            if self.settings == Settings::default() {
                row::delete(&mut ruled.changes, RowKind::PartitionSettings, &[]);
            } else {
                row::put(&mut ruled.changes, RowKind::PartitionSettings, &[], settings);
            }
        }
        ruled
    }

    /// Completes a timed command other than an append.
    fn finish_command(&mut self, ruled: &mut Ruled) {
        let Head { log_time, log_start, .. } = self.head;
        self.message_ids.expire(log_time, log_start, UPKEEP_PER_COMMAND, &mut ruled.changes);
        self.transactions.expire(self.entries_start(), UPKEEP_PER_COMMAND, &mut ruled.changes);
        self.queues.trim(log_start, self.level, UPKEEP_PER_COMMAND, &mut ruled.changes);
        self.finish(ruled);
    }

    /// Completes every timed command: chooses the purge point, and writes the head.
    fn finish(&mut self, ruled: &mut Ruled) {
        ruled.purge_to = self.checkpoints.purge_below(
            self.entries_start(),
            || self.queues.written_after(),
            &mut ruled.changes,
        );
        self.put_head(&mut ruled.changes);
    }

    fn make_checkpoint(&mut self, at: LogId, ruled: &mut Ruled) {
        ruled.checkpoint = true;
        let checkpoint = Checkpoint {
            index: at.index,
            next_offset: self.head.next_offset,
            time: self.head.log_time,
            bytes: self.head.bytes_logged,
        };
        // The rows of parked jobs may need the entries after the previous one.
        let replaces = self.queues.written_after().is_none();
        self.checkpoints.add(checkpoint, replaces, &mut ruled.changes);
    }

    /// Only a reset of the log time can return this row to its default, and deletes it then.
    fn put_head(&self, changes: &mut WriteSet) {
        if self.head != Head::default() {
            row::put(changes, RowKind::Partition, &[], &self.head);
        }
    }

    /// Advances log time, and forgets producers that have expired.
    fn pass_time(&mut self, now: TimestampMs, changes: &mut WriteSet) {
        self.head.log_time = self.head.log_time.max(now);
        let forgotten = self.producers.expire(self.head.log_time, &self.settings, changes);
        self.head.producers_expired = self.head.producers_expired.saturating_add(forgotten);
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if self.head != Head::default() {
            out.push(row::row(RowKind::Partition, &[], &self.head));
        }
        if self.settings != Settings::default() {
            out.push(row::row(RowKind::PartitionSettings, &[], &self.settings));
        }
        self.checkpoints.rows(out);
        self.producers.rows(out);
        self.message_ids.rows(out);
        self.transactions.rows(out);
        self.message_ids.undecided_rows(out);
        self.queues.rows(out);
        self.time_resets.rows(out);
        self.queues.pause_rows(out);
        self.queues.settings_rows(out);
        self.queues.pending_rows(out);
        self.max_timestamp.rows(out);
        self.producers.continuous_rows(out);
        self.chunks.rows(out);
        self.message_ids.start_row(out);
        self.chunks.remote_rows(out);
        self.queues.tracked_rows(out);
        self.queues.parking_rows(out);
        self.history.rows(out);
        self.queues.attempts_rows(out);
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        match row.kind {
            RowKind::Partition => row.id_none().and_then(|()| row.value().map(|head| self.head = head)),
            RowKind::PartitionSettings => {
                row.id_none().and_then(|()| row.value().map(|settings| self.settings = settings))
            }
            RowKind::Checkpoint => self.checkpoints.load(row),
            RowKind::Producer => self.producers.load(row),
            RowKind::ContinuousProducer => self.producers.load_continuous(row),
            RowKind::MessageIds => self.message_ids.load(row),
            RowKind::MessageIdsStart => self.message_ids.load_start(row),
            RowKind::OpenTransaction => self.transactions.load_open(row),
            RowKind::AbortedTransaction => self.transactions.load_aborted(row),
            RowKind::UndecidedIds => self.message_ids.load_undecided(row),
            RowKind::Queue
            | RowKind::QueuePolicy
            | RowKind::QueueSettled
            | RowKind::QueueRecord
            | RowKind::QueueDropped
            | RowKind::QueuePause
            | RowKind::QueuePending
            | RowKind::QueueTracking
            | RowKind::QueueLease
            | RowKind::QueueFate
            | RowKind::QueueParking
            | RowKind::QueueResident
            | RowKind::QueueKey
            | RowKind::QueueAttempts
            | RowKind::QueueSettings => self.queues.load(row),
            RowKind::History => self.history.load(row),
            RowKind::TimeResets => self.time_resets.load(row),
            RowKind::MaxTimestamp => self.max_timestamp.load(row),
            RowKind::SealPosition | RowKind::Chunk | RowKind::RemoteChunk => self.chunks.load(row),
            _ => Err(row.misplaced()),
        }
    }

    pub(crate) fn check_loaded(&mut self) -> Result<(), Broken> {
        if self.head.log_start > self.head.next_offset {
            return Err(Broken::new(format!(
                "the log starts at {} beyond its end {}",
                self.head.log_start, self.head.next_offset
            )));
        }
        let epoch = |id| self.producers.get(id).map(|known| known.epoch);
        self.transactions.check_loaded(self.head.next_offset, epoch)?;
        for (id, _) in self.transactions.open() {
            self.producers.hold(id);
        }
        self.queues.check_loaded(self.head.next_offset)?;
        self.chunks.check_loaded(self.head.next_offset)?;
        self.checkpoints.check_loaded(self.head.next_offset)
    }
}
