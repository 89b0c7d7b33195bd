//! A row of a parked job: the machine's key after the shard, and its opaque value with a checksum.

use super::checksum;
use flotilla_types::ShardId;

const VERSION: u8 = 1;

pub(crate) fn key(shard: ShardId, key: &[u8]) -> Vec<u8> {
    [&shard.get().to_be_bytes()[..], key].concat()
}

pub(crate) fn encode(full_key: &[u8], value: &[u8]) -> Vec<u8> {
    checksum::add(full_key, VERSION, value)
}

/// The machine's key and value.
pub(crate) fn decode<'a>(full_key: &'a [u8], value: &'a [u8]) -> Result<(&'a [u8], &'a [u8]), String> {
    let key = full_key.get(size_of::<ShardId>()..).ok_or("its key is too short")?;
    Ok((key, checksum::verify(full_key, VERSION, value)?))
}
