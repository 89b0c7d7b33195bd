//! A shard's replica record: the generation (4 bytes), then 1 for a tombstone and 0 otherwise.

use super::{Fields, checksum};
use crate::interface::ReplicaRecord;
use flotilla_types::{Generation, ShardId};

const VERSION: u8 = 1;

/// `m`, shard, `r`.
pub(crate) fn key(shard: ShardId) -> [u8; 6] {
    let [a, b, c, d] = shard.get().to_be_bytes();
    [b'm', a, b, c, d, b'r']
}

pub(crate) fn encode(shard: ShardId, record: ReplicaRecord) -> Vec<u8> {
    let (generation, is_removed) = match record {
        ReplicaRecord::Live(generation) => (generation, 0),
        ReplicaRecord::Removed(generation) => (generation, 1),
    };
    checksum::add(&key(shard), VERSION, &[&generation.get().to_le_bytes()[..], &[is_removed]].concat())
}

pub(crate) fn decode(shard: ShardId, value: &[u8]) -> Result<ReplicaRecord, String> {
    let mut fields = Fields(checksum::verify(&key(shard), VERSION, value)?);
    match (fields.u32().map(Generation), fields.0) {
        (Some(generation), [0]) => Ok(ReplicaRecord::Live(generation)),
        (Some(generation), [1]) => Ok(ReplicaRecord::Removed(generation)),
        _ => Err("it has no valid generation".to_owned()),
    }
}
