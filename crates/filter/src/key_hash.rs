//! The routing of keys to partitions, which clients and nodes share.

use flotilla_types::PartitionId;
use flotilla_types::topic::KeyHash;

/// The partition of a key in a topic with this `partitioner`.
pub fn partition_with(hash: KeyHash, key: &[u8], partitions: u32) -> PartitionId {
    match hash {
        KeyHash::Murmur2 | KeyHash::Any => partition_for(key, partitions),
        KeyHash::Crc32 => PartitionId(crc32fast::hash(key) % partitions.max(1)),
    }
}

/// The partition that Kafka's Java client selects for a key.
#[inline]
pub fn partition_for(key: &[u8], partitions: u32) -> PartitionId {
    PartitionId((murmur2(key) & 0x7fff_ffff) % partitions.max(1))
}

/// MurmurHash2 by Austin Appleby, 32 bits, with Kafka's seed.
#[inline]
pub fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ data.len() as u32;
    let mut words = data.chunks_exact(4);
    for word in &mut words {
        let mut k = u32::from_le_bytes([word[0], word[1], word[2], word[3]]).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    let rest = words.remainder();
    if !rest.is_empty() {
        for (place, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * place);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}
