//! Delivery ids: a worker settles a record with the one that came with it.

use bytes::Bytes;
use flotilla_types::{GroupId, LogIndex, Offset, ShardId, Term};
use xxhash_rust::xxh3::xxh3_64;

/// One hand-out of one record. It needs no memory of the leader that made it: the partition's replicated state says
/// whether it is the record's latest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeliveryId {
    /// The partition.
    pub shard: ShardId,
    /// A hash of the group's name.
    pub group: u64,
    /// See [`DeliveryId::incarnation()`].
    pub incarnation: u64,
    /// The record.
    pub offset: Offset,
    /// The entry by which the record was available.
    pub since: LogIndex,
}

const VERSION: u8 = 1;
const SUM_LEN: usize = 4;
const LEN: usize = 1 + 4 + 4 * 8 + SUM_LEN;

impl DeliveryId {
    /// How a group is named here.
    pub fn of_group(group: &GroupId) -> u64 {
        xxh3_64(group.as_str().as_bytes())
    }

    /// Combines the entry that created the group with the era of the leader's term. It invalidates the ids of a deleted
    /// group, and those from before a forced recovery, whose offsets and log indexes may have been reused. The era fills
    /// the bits from the top, so the value is the log index until the first recovery.
    pub fn incarnation(created: LogIndex, term: Term) -> u64 {
        created.get() ^ term.era().reverse_bits()
    }

    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(LEN);
        bytes.push(VERSION);
        bytes.extend_from_slice(&self.shard.get().to_be_bytes());
        for number in [self.group, self.incarnation, self.offset.get(), self.since.get()] {
            bytes.extend_from_slice(&number.to_be_bytes());
        }
        let sum = checksum(&bytes);
        bytes.extend_from_slice(&sum);
        bytes.into()
    }

    /// `None` for anything but what [`DeliveryId::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (fields, sum) = bytes.split_last_chunk::<SUM_LEN>()?;
        let (version, numbers) = fields.split_first()?;
        let (shard, numbers) = numbers.split_first_chunk::<4>()?;
        if *version != VERSION || bytes.len() != LEN || checksum(fields) != *sum {
            return None;
        }
        let (numbers, _) = numbers.as_chunks::<8>();
        let [group, incarnation, offset, since] = numbers else { return None };
        Some(Self {
            shard: ShardId(u32::from_be_bytes(*shard)),
            group: u64::from_be_bytes(*group),
            incarnation: u64::from_be_bytes(*incarnation),
            offset: Offset(u64::from_be_bytes(*offset)),
            since: LogIndex(u64::from_be_bytes(*since)),
        })
    }
}

fn checksum(bytes: &[u8]) -> [u8; SUM_LEN] {
    (xxh3_64(bytes) as u32).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_back_and_damaged_ones_do_not() {
        let id = DeliveryId {
            shard: ShardId(1024),
            group: DeliveryId::of_group(&GroupId::new("g").unwrap()),
            incarnation: 2,
            offset: Offset(u64::MAX - 1),
            since: LogIndex(9),
        };
        let bytes = id.encode();
        assert_eq!(DeliveryId::decode(&bytes), Some(id));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(DeliveryId::decode(&damaged), None, "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert_eq!(DeliveryId::decode(&bytes[..len]), None);
        }
        assert_eq!(DeliveryId::decode(&[&bytes[..], &[0]].concat()), None);
    }
}
