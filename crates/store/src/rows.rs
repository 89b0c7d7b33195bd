//! All kinds of rows, with their keys and values.
//!
//! | column family | key | value | file |
//! | --- | --- | --- | --- |
//! | `log` | `b` | number of the last batch written | [`batch_number`] |
//! | `log` | `e` shard, log index | an entry | [`entry`] |
//! | `log` | `i` | the store's identity | [`Identity`](crate::Identity) |
//! | `log` | `m` shard, `p` | purge point | [`purged`] |
//! | `log` | `m` shard, `r` | the generation of the replica, or its tombstone | [`replica`] |
//! | `log` | `m` shard, `v` | vote | [`vote`] |
//! | `log` | `s` shard, segment | which payloads of the shard are in the segment | [`part`] |
//! | `index` | shard, base offset | where a batch is | [`index`] |
//! | `state` | shard, `a` | how far the state has come | [`applied`] |
//! | `state` | shard, `s`, the machine's key | a state row | [`state`] |
//! | `checkpoint` | shard, log index | a shard's small state | [`checkpoint`] |
//! | `default` | shard, the machine's key | a row of a parked job | [`job`] |
//!
//! Numbers are big-endian in keys, so that a shard's rows are one range in order, and little-endian in
//! values. Each value starts with its version and has a CRC32C that also covers the key, so that a changed
//! bit and a misplaced row are both detected.

pub(crate) mod applied;
pub(crate) mod batch_number;
pub(crate) mod checkpoint;
pub(crate) mod checksum;
pub(crate) mod entry;
pub(crate) mod index;
pub(crate) mod job;
pub(crate) mod part;
pub(crate) mod purged;
pub(crate) mod replica;
pub(crate) mod state;
#[cfg(test)]
mod tests;
pub(crate) mod vote;

use flotilla_types::ShardId;

/// The column families.
pub(crate) mod family {
    /// Entries, and the few rows that are written with them: a rarely written family of their own would
    /// keep old write-ahead logs alive.
    pub const LOG: &str = "log";
    pub const INDEX: &str = "index";
    pub const STATE: &str = "state";
    pub const CHECKPOINT: &str = "checkpoint";
    /// Every database has this family. Earlier releases could not open one with an additional family.
    pub const JOBS: &str = "default";
    pub const ALL: [&str; 5] = [LOG, INDEX, STATE, CHECKPOINT, JOBS];
}

/// Key of the identity row, in `log`. Its value is [`Identity::encode`](crate::Identity::encode).
pub(crate) const IDENTITY_KEY: &[u8] = b"i";

/// Reads little-endian fields, never past the end.
pub(crate) struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (front, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(front)
    }

    pub fn u8(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    pub fn u16(&mut self) -> Option<u16> {
        self.take(2).and_then(|bytes| bytes.try_into().ok()).map(u16::from_le_bytes)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.take(4).and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.take(8).and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes)
    }
}

/// A shard and a number: the end of most keys.
pub(crate) fn place(shard: ShardId, number: u64) -> [u8; 12] {
    let mut key = [0; 12];
    key[..4].copy_from_slice(&shard.get().to_be_bytes());
    key[4..].copy_from_slice(&number.to_be_bytes());
    key
}

/// The key of a row of `log` that belongs to a shard and has a number.
pub(crate) fn log_key(prefix: u8, shard: ShardId, number: u64) -> [u8; 13] {
    let mut key = [prefix; 13];
    key[1..].copy_from_slice(&place(shard, number));
    key
}

/// The key after the last one that [`log_key`] can return for a shard.
pub(crate) fn log_keys_end(prefix: u8, shard: ShardId) -> Vec<u8> {
    let next = shard.get().checked_add(1).map(ShardId);
    next.map_or_else(|| vec![prefix + 1], |next| log_key(prefix, next, 0).to_vec())
}

/// The number in a key of [`place`].
pub(crate) fn number_of(key: &[u8]) -> Option<u64> {
    key.get(4..12).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes)
}

/// The shard that a key has at byte `at`.
pub(crate) fn shard_of(key: &[u8], at: usize) -> Option<ShardId> {
    let bytes = key.get(at..at + 4)?.try_into().ok()?;
    Some(ShardId(u32::from_be_bytes(bytes)))
}
