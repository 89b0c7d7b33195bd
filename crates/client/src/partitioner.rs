//! Partition selection. All producers of a topic, in any language, must map a given key to the same
//! partition.
//!
//! | Record has | Partition |
//! | --- | --- |
//! | a key | the [`Partitioner`] hash of the key, modulo the partition count |
//! | no key, but a `message_id` | the same hash of the ID's UTF-8 bytes, so that duplicates reach the same partition |
//! | neither | sticky: one partition for a whole batch, then another |
//!
//! Kafka clients differ in their default hash. The Java client uses MurmurHash2, as does this crate. Clients
//! based on librdkafka (C, C++, Python, Go, .NET, Node.js) use CRC-32. Use [`Partitioner::Crc32`] for a topic
//! that is shared with such producers or copied from one of their topics.
//!
//! Adding partitions to a topic changes the mapping of keys to partitions.

use flotilla_filter::key_hash;
use flotilla_types::PartitionId;
use flotilla_types::topic::KeyHash;

/// The hash function that maps a key to a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// `murmur2(key) & 0x7fffffff`, as in Kafka's Java client.
    #[default]
    Murmur2,
    /// CRC-32 as in zlib, librdkafka's default.
    Crc32,
}

impl Partitioner {
    /// Returns the partition for a key or `message_id`. `partitions` is the topic's partition count, at least 1.
    ///
    /// ```
    /// use flotilla_client::partitioner::Partitioner;
    /// assert_eq!(Partitioner::Murmur2.partition_for(b"abc", 6).get(), 3);
    /// assert_eq!(Partitioner::Crc32.partition_for(b"21", 7).get(), 6);
    /// ```
    pub fn partition_for(self, key: &[u8], partitions: u32) -> PartitionId {
        match self {
            Self::Murmur2 => key_hash::partition_for(key, partitions),
            Self::Crc32 => key_hash::partition_with(KeyHash::Crc32, key, partitions),
        }
    }
}

/// MurmurHash2 by Austin Appleby, 32 bits, with seed `0x9747b28c`.
///
/// ```
/// use flotilla_client::partitioner::murmur2;
/// assert_eq!(murmur2(b"21") as i32, -973_932_308);
/// assert_eq!(murmur2(b"abc") as i32, 479_470_107);
/// assert_eq!(murmur2(b"foobar") as i32, -790_332_482);
/// assert_eq!(murmur2(b"a-little-bit-long-string") as i32, -985_981_536);
/// assert_eq!(murmur2(b"a-little-bit-longer-string") as i32, -1_486_304_829);
/// ```
pub fn murmur2(data: &[u8]) -> u32 {
    key_hash::murmur2(data)
}

/// Like [`Partitioner::partition_for`], with the default partitioner.
///
/// ```
/// use flotilla_client::partitioner::partition_for;
/// assert_eq!(partition_for(b"21", 7).get(), 3);
/// ```
pub fn partition_for(key: &[u8], partitions: u32) -> PartitionId {
    Partitioner::default().partition_for(key, partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_published_one() {
        let vectors: [(&[u8], i32); 6] = [
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"a-little-bit-longer-string", -1_486_304_829),
            (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            (b"abc", 479_470_107),
        ];
        for (key, hash) in vectors {
            assert_eq!(murmur2(key) as i32, hash, "{key:?}");
        }
    }

    #[test]
    fn keys_spread_and_stay() {
        for partitioner in [Partitioner::Murmur2, Partitioner::Crc32] {
            let mut counts = [0u32; 6];
            for key in 0..6_000u32 {
                let key = key.to_string();
                let partition = partitioner.partition_for(key.as_bytes(), 6);
                assert_eq!(partition, partitioner.partition_for(key.as_bytes(), 6));
                counts[partition.get() as usize] += 1;
            }
            assert!(counts.iter().all(|count| (800..1_200).contains(count)), "{partitioner:?}: {counts:?}");
            assert_eq!(partitioner.partition_for(b"", 0), PartitionId(0));
        }
        assert_eq!(partition_for(b"abc", 6), Partitioner::Murmur2.partition_for(b"abc", 6));
    }
}
