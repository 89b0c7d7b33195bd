//! Plain bytes: fixed-width little-endian numbers, lengths before lists, and a reader that trusts no length.
//!
//! One value has one encoding, and only that one is read back: flags are 0 or 1, maps are in key order.
//! The hash chain relies on it, because it is taken over encoded commands.

use bytes::Bytes;
use flotilla_types::{
    BatchHeader, ClusterId, FeatureLevel, LogId, LogIndex, NodeId, Offset, Operations, PartitionId,
    ProducerEpoch, ProducerId, Quota, ResourcePattern, Sequence, ShardId, StoreId, Term, TokenHash, TopicId,
    TopicName,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Why bytes could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bad(pub &'static str);

/// The bytes still to read.
#[derive(Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    fn bytes(&mut self, len: usize) -> Result<&'a [u8], Bad> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Bad("truncated data"))?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Bad> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(Bad("truncated data"))?;
        self.rest = rest;
        Ok(*taken)
    }

    /// A list's length. Every element takes at least one byte, so a length beyond the remaining bytes is
    /// invalid.
    fn len(&mut self) -> Result<usize, Bad> {
        let len = u32::take(self)? as usize;
        if len <= self.rest.len() { Ok(len) } else { Err(Bad("a length that exceeds the data")) }
    }

    /// Consumes the next byte if it is `marker`, and returns whether it was.
    pub fn skip(&mut self, marker: u8) -> bool {
        self.rest.first() == Some(&marker) && self.bytes(1).is_ok()
    }

    pub fn end(&self) -> Result<(), Bad> {
        if self.rest.is_empty() { Ok(()) } else { Err(Bad("trailing bytes")) }
    }
}

/// A value that is written and read.
pub trait Field: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad>;
}

/// An enum that is written as a byte, its *kind*, and then its fields in the order of their declaration. The derive macro
/// also implements [`Field`].
///
/// | Attribute | Meaning |
/// | --- | --- |
/// | `#[kind(7)]`, or a discriminant | The variant's kind, which is never reused |
/// | `#[kind(7, V0_5)]` | Also the feature level that a command requires |
/// | `#[kind(8, V0_5, if function)]`, before the plain kind | The kind of the values that `function` selects |
/// | `#[flatten]` | The only field has its own kinds |
/// | `#[with(module)]`, on a field | The module has the field's `put` and `take` |
pub trait Variants: Sized {
    /// Reads the fields of a kind. `None` if the type has no such kind.
    fn take_variant(kind: u8, reader: &mut Reader<'_>) -> Result<Option<Self>, Bad>;
    /// `None` unless it is the kind of a command.
    fn level_of_kind(kind: u8) -> Option<FeatureLevel>;
}
pub(crate) use flotilla_macros::Variants;

/// Writes and reads a struct as its fields, in the order given here.
macro_rules! fields {
    ($name:ty { $($field:ident),* $(,)? }) => {
        impl $crate::encoding::Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::encoding::Field::put(&self.$field, out);)*
            }
            fn take(
                reader: &mut $crate::encoding::Reader<'_>,
            ) -> Result<Self, $crate::encoding::Bad> {
                Ok(Self { $($field: $crate::encoding::Field::take(reader)?),* })
            }
        }
    };
}
pub(crate) use fields;

macro_rules! plain {
    ($($number:ty),*) => {$(
        impl Field for $number {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }
            fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                Ok(Self::from_le_bytes(reader.array()?))
            }
        }
    )*};
}
plain!(u8, u16, u32, u64, i32, i64, u128);

macro_rules! wrapped {
    ($($name:path),*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.put(out);
            }
            fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                Ok(Self(Field::take(reader)?))
            }
        }
    )*};
}
wrapped!(flotilla_types::GroupEpoch, flotilla_types::TokenId, flotilla_types::Generation);
fields!(flotilla_types::ReplicaId { node, generation });
wrapped!(LogIndex, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, ShardId, Term, TopicId);
wrapped!(FeatureLevel, flotilla_types::SchemaId, flotilla_types::SchemaVersion);
fields!(LogId { term, index });
fields!(Quota { produce_bytes, fetch_bytes, requests });

macro_rules! uuids {
    ($($name:ident),*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.get().put(out);
            }
            fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                Field::take(reader).map(Self::from_number)
            }
        }
    )*};
}
uuids!(ClusterId, StoreId);

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Bad("a flag that is neither 0 nor 1")),
        }
    }
}

/// Encoded by its bits, so that every value survives unchanged.
impl Field for f64 {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_bits().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        u64::take(reader).map(Self::from_bits)
    }
}

impl Field for Duration {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_secs().put(out);
        self.subsec_nanos().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let (secs, nanos) = (u64::take(reader)?, u32::take(reader)?);
        if nanos < 1_000_000_000 {
            Ok(Self::new(secs, nanos))
        } else {
            Err(Bad("a nanosecond field of one second or more"))
        }
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(self, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        take_text(reader).map(str::to_owned)
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        out.extend_from_slice(self);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let len = reader.len()?;
        reader.bytes(len).map(Self::copy_from_slice)
    }
}

impl<T: Field> Field for Arc<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        T::take(reader).map(Self::new)
    }
}

impl<T: Field> Field for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        T::take(reader).map(Self::new)
    }
}

impl Field for TopicName {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(self.as_str(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::new(take_text(reader)?).map_err(|_| Bad("an invalid topic name"))
    }
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    (text.len() as u32).put(out);
    out.extend_from_slice(text.as_bytes());
}

fn take_text<'a>(reader: &mut Reader<'a>) -> Result<&'a str, Bad> {
    let len = reader.len()?;
    std::str::from_utf8(reader.bytes(len)?).map_err(|_| Bad("a string that is not UTF-8"))
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        if bool::take(reader)? { T::take(reader).map(Some) } else { Ok(None) }
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let len = reader.len()?;
        (0..len).map(|_| T::take(reader)).collect()
    }
}

/// The value of a row without fields. It takes no byte, so it must not be in a list.
impl Field for () {
    fn put(&self, _: &mut Vec<u8>) {}

    fn take(_: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(())
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok((A::take(reader)?, B::take(reader)?))
    }
}

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let len = reader.len()?;
        let mut map = Self::new();
        for _ in 0..len {
            let (key, value) = (K::take(reader)?, V::take(reader)?);
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(Bad("a map that is not in key order"));
            }
            map.insert(key, value);
        }
        Ok(map)
    }
}

impl Field for [u8; 32] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        reader.array()
    }
}

impl Field for TokenHash {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        reader.array().map(Self)
    }
}

impl Field for Operations {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.bits());
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::from_bits(u8::take(reader)?).ok_or(Bad("an operation unknown to this build"))
    }
}

/// Encoded as people write it.
impl Field for ResourcePattern {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(&self.to_string(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        take_text(reader)?.parse().map_err(|_| Bad("an invalid resource"))
    }
}

impl Field for BatchHeader {
    fn put(&self, out: &mut Vec<u8>) {
        self.encode(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let bytes = reader.bytes(Self::ENCODED_LEN)?;
        let header = Self::decode(bytes).ok_or(Bad("a batch header this build cannot read"))?;
        // Absent fields must be zero: one value, one encoding.
        let mut again = Vec::with_capacity(Self::ENCODED_LEN);
        header.encode(&mut again);
        if again == bytes { Ok(header) } else { Err(Bad("a batch header with trailing bytes")) }
    }
}

macro_rules! names {
    ($($name:path),*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.as_str().to_owned().put(out);
            }
            fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
                Self::new(&String::take(reader)?).map_err(|_| Bad("an invalid name"))
            }
        }
    )*};
}
names!(flotilla_types::GroupId, flotilla_types::MemberId, flotilla_types::InstanceId);
names!(flotilla_types::TransactionalId);

impl Field for flotilla_types::SubjectName {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(self.as_str(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::new(&String::take(reader)?).map_err(|_| Bad("an invalid name"))
    }
}

impl<T: Field + Ord> Field for std::collections::BTreeSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let len = reader.len()?;
        let mut set = Self::new();
        for _ in 0..len {
            let value = T::take(reader)?;
            if set.last().is_some_and(|last| *last >= value) {
                return Err(Bad("a set that is not in order"));
            }
            set.insert(value);
        }
        Ok(set)
    }
}
