//! Per-key order. A record is blocked while an earlier one of its key is in the table or parked, or another one is leased.
//!
//! The table knows the first parked job of each of its keys, because the caller reads that before it adds the key's first
//! record. A parked job that is blocked has no timer and is in no line. It returns when its key is *waiting*.

use super::{Entry, FirstParked, Table};
use flotilla_machine::queue::parked::Fields;
use flotilla_types::{Offset, TimestampMs};

impl Table {
    /// The hash of a record's key, if the group orders by key.
    pub fn key_of(&self, fields: &Fields) -> Option<u64> {
        fields.key.filter(|_| self.policy.order_by_key)
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub fn has_key(&self, key: u64) -> bool {
        self.keys.contains_key(&key)
    }

    /// Whether the first parked job of a key is blocked.
    pub fn has_blocked_parked(&self, key: u64) -> bool {
        self.parked_keys.get(&key).is_some_and(|first| first.is_blocked)
    }

    /// `None` if the key has no parked job, or if the table does not know it.
    pub fn first_parked_of(&self, key: u64) -> Option<Offset> {
        self.parked_keys.get(&key).map(|first| first.offset)
    }

    pub fn has_waiting_keys(&self) -> bool {
        !self.waiting_keys.is_empty()
    }

    /// Sets the first parked job of each key. `learn` adds the records of these keys that the table is about to have.
    pub fn with_parked_keys(
        &mut self,
        keys: &[(u64, Option<FirstParked>)],
        now: TimestampMs,
        learn: impl FnOnce(&mut Self),
    ) {
        for (key, first) in keys {
            match first {
                Some(first) => self.parked_keys.insert(*key, *first),
                None => self.parked_keys.remove(key),
            };
        }
        learn(self);
        for (key, _) in keys {
            self.update_key(*key, now);
        }
    }

    /// Whether another record with the same key precedes it or is leased.
    pub(super) fn is_blocked(&self, offset: Offset, entry: &Entry) -> bool {
        let Some(key) = self.key_of(&entry.fields) else { return false };
        let first = self.keys.get(&key).and_then(|of_key| of_key.first());
        first.is_some_and(|first| *first < offset)
            || self.follows_parked(key, offset)
            || self.out.get(&key).is_some_and(|out| *out != offset)
    }

    pub(super) fn follows_parked(&self, key: u64, offset: Offset) -> bool {
        self.parked_keys.get(&key).is_some_and(|first| first.offset < offset)
    }

    pub(super) fn forget_key(&mut self, offset: Offset, key: u64, now: TimestampMs) {
        if let Some(of_key) = self.keys.get_mut(&key)
            && of_key.remove(&offset)
            && of_key.is_empty()
        {
            self.keys.remove(&key);
        }
        self.update_key(key, now);
    }

    /// Follows a change of the first record or the first parked job of a key.
    fn update_key(&mut self, key: u64, now: TimestampMs) {
        let first = self.keys.get(&key).and_then(|of_key| of_key.first().copied());
        let blocked =
            self.parked_keys.get(&key).filter(|parked| parked.is_blocked).map(|parked| parked.offset);
        if blocked.is_some_and(|blocked| first.is_none_or(|first| blocked < first)) {
            self.waiting_keys.insert(key);
        } else {
            self.waiting_keys.remove(&key);
        }
        match first {
            Some(first) => self.place_unless_out(first, now),
            None if blocked.is_none() => _ = self.parked_keys.remove(&key),
            None => {}
        }
    }

    /// Recomputes the state of the first record with the same key, which this one may block or unblock.
    pub(super) fn unblock(&mut self, offset: Offset, now: TimestampMs) {
        let key = self.entries.get(&offset).and_then(|entry| self.key_of(&entry.fields));
        let first = key.and_then(|key| self.keys.get(&key)?.first().copied());
        if let Some(first) = first.filter(|first| *first != offset) {
            self.place_unless_out(first, now);
        }
    }
}
