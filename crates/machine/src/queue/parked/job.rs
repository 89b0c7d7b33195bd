//! The stored form of a parked job.

use super::key::{Index, Key};
use crate::encoding::{Bad, Field, Reader, Variants, fields};
use crate::queue::Record;
use bytes::Bytes;
use flotilla_types::trace::{SpanId, TraceContext, TraceId};
use flotilla_types::{Offset, TimestampMs};

/// What the leader has derived from a job's record, so that it can order the job without reading the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The hashes of its key and its message ID.
    pub key: Option<u64>,
    pub message_id: Option<u64>,
    pub appended_at: TimestampMs,
    /// The earliest delivery time: its producer's, or the one to which it was snoozed or rescheduled.
    pub deliver_at: Option<TimestampMs>,
    pub expire_at: Option<TimestampMs>,
    /// The span in which it was produced, if that is sampled.
    pub trace: Option<TraceContext>,
    /// Both are 0 unless the group ranks its jobs.
    pub priority: u8,
    pub tenant: u64,
    /// Decides whether it is in a canary share.
    pub canary_hash: u64,
    /// The size of its record.
    pub size: u32,
    /// Identifies the group's settings when the fields were derived.
    pub layout: u32,
}

fields!(Fields {
    key,
    message_id,
    appended_at,
    deliver_at,
    expire_at,
    trace,
    priority,
    tenant,
    canary_hash,
    size,
    layout
});

impl Fields {
    /// When the job became or becomes due. A backoff does not change that.
    pub fn due(&self) -> TimestampMs {
        self.appended_at.max(self.deliver_at.unwrap_or(0))
    }
}

impl Field for TraceContext {
    fn put(&self, out: &mut Vec<u8>) {
        ((self.trace.get(), self.span.get()), self.sampled).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let ((trace, span), sampled) = Field::take(reader)?;
        let ids = TraceId::new(trace).zip(SpanId::new(span));
        ids.map(|(trace, span)| Self { trace, span, sampled }).ok_or(Bad("a trace or span ID of zero"))
    }
}

/// What a parked job waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Variants)]
pub enum Place {
    /// The end of its delay or backoff, in cluster time.
    #[kind(1)]
    Delayed(TimestampMs),
    /// A worker.
    #[kind(2)]
    Ready,
    /// An earlier job with the same key.
    #[kind(3)]
    Blocked,
    /// Capacity to become a dead letter.
    #[kind(4)]
    Expired,
    /// The write of its dead letter.
    #[kind(5)]
    Dead,
}

/// Describes the row with a copy of a job's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordCopy {
    /// The row's shares of the group's [`super::Totals`].
    pub bytes: u32,
    pub(super) hash: u64,
}

fields!(RecordCopy { bytes, hash });

/// A job in memory whose fields are replicated, so that a new leader need not read its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resident {
    pub fields: Fields,
    pub copy: Option<RecordCopy>,
}

fields!(Resident { fields, copy });

/// A parked job. All its other rows follow from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub offset: Offset,
    pub place: Place,
    pub fields: Fields,
    pub copy: Option<RecordCopy>,
    /// [`super::Parking::shift`] when it was parked.
    pub(super) shift: i64,
    pub(super) record: Option<Record>,
}

/// Ends the encoding, because a record cannot be followed by an arbitrary byte.
const END: u8 = 0;

impl Field for Job {
    fn put(&self, out: &mut Vec<u8>) {
        self.offset.put(out);
        self.place.put(out);
        self.fields.put(out);
        self.copy.put(out);
        self.shift.put(out);
        self.record.put(out);
        out.push(END);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let job = Self {
            offset: Field::take(reader)?,
            place: Field::take(reader)?,
            fields: Field::take(reader)?,
            copy: Field::take(reader)?,
            shift: Field::take(reader)?,
            record: Field::take(reader)?,
        };
        if reader.skip(END) { Ok(job) } else { Err(Bad("a parked job without its end marker")) }
    }
}

impl Job {
    /// Reads the value of a row of [`Index::Jobs`].
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(value);
        Self::take(&mut reader).ok().filter(|_| reader.end().is_ok())
    }

    /// Its attempts and times, after the resets of the log time up to `shift`. `None` if it has never returned.
    pub fn record(&self, shift: i64) -> Option<Record> {
        let mut record = self.record.clone()?;
        record.shift_back(shift.saturating_sub(self.shift));
        Some(record)
    }

    /// Its rows, except for the copy of its record.
    pub(super) fn rows(&self) -> impl Iterator<Item = (Key, Bytes)> + use<> {
        let Self { offset, place, fields, .. } = *self;
        let mut value = Vec::with_capacity(128);
        self.put(&mut value);
        let by_place = match place {
            Place::Delayed(until) => Some(Key::timed(Index::Timers, until, offset)),
            Place::Ready => Some(Key::new(Index::Line(fields.priority), fields.tenant, offset)),
            Place::Blocked => None,
            Place::Expired => Some(Key::new(Index::Expired, 0, offset)),
            Place::Dead => Some(Key::new(Index::Dead, 0, offset)),
        };
        // The timer of a delayed job is not later than its expiry.
        let expires = fields.expire_at.filter(|_| matches!(place, Place::Ready | Place::Blocked));
        let has_age = !matches!(place, Place::Delayed(until) if until <= fields.due());
        let is_deliverable = !matches!(place, Place::Expired | Place::Dead);
        let named =
            |index, hash: Option<u64>| Some(Key::new(index, hash.filter(|_| is_deliverable)?, offset));
        let is_blocked = Bytes::from_static(if place == Place::Blocked { &[1] } else { &[] });
        let keys = [
            by_place,
            expires.map(|at| Key::timed(Index::Expiries, at, offset)),
            has_age.then(|| Key::timed(Index::Ages, fields.due(), offset)),
            named(Index::MessageIds, fields.message_id),
        ];
        [(Key::new(Index::Jobs, 0, offset), Bytes::from(value))]
            .into_iter()
            .chain(named(Index::Keys, fields.key).map(|key| (key, is_blocked)))
            .chain(keys.into_iter().flatten().map(|key| (key, Bytes::new())))
    }
}
