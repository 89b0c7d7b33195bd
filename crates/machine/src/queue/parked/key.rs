//! The keys of the rows of parked jobs. Each has the ID of the group's rows, an index, a number and an offset, in big-endian
//! order.

use bytes::Bytes;
use flotilla_types::{Offset, TimestampMs};

/// A kind of row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// One row with the group's [`super::Totals`].
    Totals,
    /// Each [`super::Job`].
    Jobs,
    /// Copies of records, in a form that only the leader reads. A copy remains until its job is settled.
    Copies,
    /// Delayed jobs, by the end of their delay.
    Timers,
    /// Ready and blocked jobs, by their expiry time.
    Expiries,
    /// Jobs by their due time, unless they have a timer for it.
    Ages,
    /// Jobs that can still be delivered, by the hash of their key. The value is empty unless the job is blocked.
    Keys,
    /// The same by the hash of their message ID.
    MessageIds,
    Expired,
    Dead,
    /// The ready jobs of one priority, by tenant.
    Line(u8),
}

/// The number of the index with the lowest priority.
const FIRST_LINE: u8 = 16;

impl Index {
    const NUMBERED: [Self; 10] = [
        Self::Totals,
        Self::Jobs,
        Self::Copies,
        Self::Timers,
        Self::Expiries,
        Self::Ages,
        Self::Keys,
        Self::MessageIds,
        Self::Expired,
        Self::Dead,
    ];

    fn number(self) -> u8 {
        match self {
            Self::Line(priority) => FIRST_LINE.saturating_add(priority),
            index => Self::NUMBERED.iter().take_while(|other| **other != index).count() as u8,
        }
    }
}

/// The key of a row within its group. Keys sort like their encodings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub index: Index,
    /// A time or a hash. 0 in an index by offset.
    pub number: u64,
    pub offset: Offset,
}

/// Makes negative times sort first.
const SIGN: u64 = 1 << 63;

impl Key {
    pub const fn new(index: Index, number: u64, offset: Offset) -> Self {
        Self { index, number, offset }
    }

    pub const fn timed(index: Index, time: TimestampMs, offset: Offset) -> Self {
        Self::new(index, time as u64 ^ SIGN, offset)
    }

    pub const fn first(index: Index) -> Self {
        Self::new(index, 0, Offset(0))
    }

    /// A key after all rows of an index.
    pub const fn end(index: Index) -> Self {
        Self::new(index, u64::MAX, Offset(u64::MAX))
    }

    /// The time of a key from [`Key::timed`].
    pub const fn time(self) -> TimestampMs {
        (self.number ^ SIGN) as i64
    }

    pub fn encode(self, id: u64) -> Bytes {
        let (number, offset) = (self.number.to_be_bytes(), self.offset.get().to_be_bytes());
        [&id.to_be_bytes()[..], &[self.index.number()], &number, &offset].concat().into()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (index, rest) = bytes.split_first_chunk::<8>()?.1.split_first()?;
        let (number, offset) = rest.split_first_chunk::<8>()?;
        let index = match index.checked_sub(FIRST_LINE) {
            Some(priority) => Index::Line(priority),
            None => *Index::NUMBERED.get(usize::from(*index))?,
        };
        Some(Self::new(
            index,
            u64::from_be_bytes(*number),
            Offset(u64::from_be_bytes(offset.try_into().ok()?)),
        ))
    }

    /// The encoded range of all rows with the IDs from `first` to `last`.
    pub fn all(first: u64, last: u64) -> (Bytes, Bytes) {
        (Self::first(Index::Totals).encode(first), Self::end(Index::Line(u8::MAX)).encode(last))
    }
}
