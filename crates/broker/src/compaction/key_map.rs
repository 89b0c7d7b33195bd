//! Maps the hash of each key to its last offset.
//!
//! The table uses linear probing in one allocation. A `HashMap` rounds its size up to a power of two and doubles while it
//! grows, so it could not keep to the memory limit.
//!
//! A key takes 32 bytes. The hash is XXH3-128 with a random seed per pass. A collision would remove a live record; with 4
//! million mapped keys and a billion sealed ones, its probability is about 1e-23 per pass. XXH3 is not cryptographic, but a
//! client that can produce a colliding key can also overwrite the key itself. A range ends between two batches, so the map
//! grows to fit a single batch that has more records than `map_bytes` allows.

use flotilla_types::Offset;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// Slots have 24 bytes, and a quarter of them stays empty.
pub(super) const BYTES_PER_KEY: u64 = 32;

pub(super) struct KeyMap {
    /// The two halves of the hash, and the offset plus 1. An empty slot is all zeros, so untouched pages use no memory.
    slots: Vec<[u64; 3]>,
    len: usize,
    capacity: usize,
    /// Random for each pass, so that keys that collide under one seed do not collide in every pass.
    seed: u64,
}

impl KeyMap {
    pub fn new(capacity: usize, seed: u64) -> Self {
        Self { slots: vec![[0; 3]; capacity + capacity / 3 + 1], len: 0, capacity, seed }
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub const fn has_room(&self, keys: usize) -> bool {
        self.len + keys <= self.capacity
    }

    /// Call in offset order, after [`KeyMap::has_room`].
    pub fn insert(&mut self, key: &[u8], offset: Offset) {
        let (index, [low, high]) = self.find(key);
        self.len += usize::from(self.slots[index][2] == 0);
        assert!(self.len <= self.capacity, "room is checked before a key is inserted");
        self.slots[index] = [low, high, offset.get() + 1];
    }

    /// Whether the key has a record after `offset`.
    pub fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        self.slots[self.find(key).0][2] > offset.get() + 1
    }

    /// The key's slot, or the empty slot that it would take, and its hash.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let hash = xxh3_128_with_seed(key, self.seed);
        let hash = [hash as u64, (hash >> 64) as u64];
        let mut index = (hash[0] % self.slots.len() as u64) as usize;
        while self.slots[index][2] != 0 && self.slots[index][..2] != hash {
            index = (index + 1) % self.slots.len();
        }
        (index, hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_has_the_last_offset_of_each_key_within_its_memory_limit() {
        for keys in [0_u64, 1, 2, 3, 1000] {
            let mut map = KeyMap::new(keys as usize, keys);
            for offset in 0..2 * keys {
                map.insert(&(offset % keys).to_be_bytes(), Offset(offset));
            }
            for offset in 0..2 * keys {
                assert_eq!(map.supersedes(&(offset % keys).to_be_bytes(), Offset(offset)), offset < keys);
            }
            assert!(!map.has_room(1));
            assert!(!map.supersedes(b"absent", Offset(0)));
            assert!(size_of_val(map.slots.as_slice()) as u64 <= (keys + 1) * BYTES_PER_KEY);
        }
    }
}
