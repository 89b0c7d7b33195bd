//! A shard's newest entries in memory, from which replication and the applier read nearly everything.
//!
//! Leaders keep applied entries in at most half of `raft.cache_node_bytes`. The applied entries of hundreds of shards would
//! otherwise fill the cache, and each new entry would be read back to be applied.

use crate::types::{Entry, LogId};
use flotilla_types::Monotonic;
use flotilla_types::trace::Stage;
use openraft::EntryPayload;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::VecDeque;
use std::sync::Arc;

/// Fewest entries a shard keeps, however large they are: entries in flight must not be read back from disk.
const KEEP_ENTRIES: usize = 8;
/// Number of newest entries whose size is remembered, even after they have left the cache.
const WEIGHED_ENTRIES: usize = 1024;

/// Bytes that all shards of a node keep in memory, and their limit.
#[derive(Debug)]
pub(crate) struct Budget {
    used: Gauge,
    limit: usize,
}

impl Budget {
    /// `used` is a metric of the node too.
    pub fn new(limit: usize, used: Gauge) -> Arc<Self> {
        Arc::new(Self { used, limit })
    }

    fn is_exceeded(&self) -> bool {
        self.used.get() > self.limit as i64
    }

    /// Applied entries get half of the limit. If they filled it, newer entries would be evicted before they are
    /// applied, and be read back from disk.
    fn has_room_for_applied(&self) -> bool {
        self.used.get() <= self.limit as i64 / 2
    }
}

/// The newest entries, without a gap. Entries that are not synced are never evicted, whatever the limits: the
/// store cannot return them yet.
#[derive(Debug)]
pub(crate) struct Recent {
    entries: VecDeque<(usize, Entry)>,
    bytes: usize,
    /// Sizes of the newest entries, the oldest first.
    weights: VecDeque<u32>,
    /// Entries below this index are synced.
    synced_below: u64,
    /// Entries below this index are applied.
    applied_below: u64,
    /// Only a leader reads entries after they are applied, for replicas that lag.
    keeps_applied: bool,
    shard_limit: usize,
    budget: Arc<Budget>,
}

fn weight(entry: &Entry) -> usize {
    128 + match &entry.payload {
        EntryPayload::Normal(data) => data.header.len() + data.payload.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

impl Recent {
    pub fn new(shard_limit: usize, budget: Arc<Budget>) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            weights: VecDeque::new(),
            synced_below: 0,
            applied_below: 0,
            keeps_applied: false,
            shard_limit,
            budget,
        }
    }

    /// Index of the oldest cached entry.
    pub fn first(&self) -> Option<u64> {
        self.entries.front().map(|(_, entry)| entry.log_id.index)
    }

    pub fn push(&mut self, entry: Entry) {
        if self.entries.back().is_some_and(|(_, last)| last.log_id.index + 1 != entry.log_id.index) {
            self.clear();
            self.weights.clear();
        }
        let weight = weight(&entry);
        self.add(weight);
        if self.weights.len() == WEIGHED_ENTRIES {
            self.weights.pop_front();
        }
        self.weights.push_back(u32::try_from(weight).unwrap_or(u32::MAX));
        self.entries.push_back((weight, entry));
    }

    /// All entries up to `last` are synced.
    pub fn synced(&mut self, last: u64) {
        self.synced_below = self.synced_below.max(last + 1);
        self.trim();
    }

    /// All entries up to `last` are applied.
    pub fn applied(&mut self, last: u64, leads: bool) {
        (self.applied_below, self.keeps_applied) = (last + 1, leads);
        self.trim();
    }

    /// Drops synced entries that have no more readers, or are beyond a limit.
    fn trim(&mut self) {
        while let Some(first) = self.first().filter(|first| *first < self.synced_below) {
            let is_needed =
                first >= self.applied_below || (self.keeps_applied && self.budget.has_room_for_applied());
            let over = self.bytes > self.shard_limit && self.entries.len() > KEEP_ENTRIES;
            if is_needed && !over && !self.budget.is_exceeded() {
                break;
            }
            self.pop_front();
        }
    }

    /// Drops entries that the store can return.
    pub fn evict(&mut self) {
        while self.first().is_some_and(|first| first < self.synced_below) {
            self.pop_front();
        }
    }

    /// The same, and keeps no memory for new ones: the shard is being quiesced.
    pub fn shrink(&mut self) {
        self.evict();
        self.entries.shrink_to_fit();
        self.weights = VecDeque::new();
    }

    /// Drops `from` and everything after it.
    pub fn truncate(&mut self, from: u64) {
        while self.entries.back().is_some_and(|(_, last)| last.log_id.index >= from) {
            if let Some((weight, _)) = self.entries.pop_back() {
                self.sub(weight);
            }
        }
        self.synced_below = self.synced_below.min(from);
        self.weights.clear();
    }

    /// Drops everything up to `upto`.
    pub fn purge(&mut self, upto: u64) {
        while self.first().is_some_and(|first| first <= upto) {
            self.pop_front();
        }
    }

    /// Entries of `from..to`: about `max_bytes`, but at least one. `None` if `from` is not cached.
    pub fn range(&self, from: u64, to: u64, max_bytes: usize) -> Option<Vec<Entry>> {
        let first = self.first()?;
        let skip = usize::try_from(from.checked_sub(first)?).ok()?;
        if skip >= self.entries.len() {
            return None;
        }
        let mut bytes = 0;
        let mut out = Vec::new();
        for (weight, entry) in self.entries.range(skip..) {
            bytes += weight;
            if entry.log_id.index >= to || (!out.is_empty() && bytes > max_bytes) {
                break;
            }
            out.push(entry.clone());
        }
        Some(out)
    }

    /// Bytes of the newest `entries`; `None` if they are too many to know.
    pub fn newest_bytes(&self, entries: u64) -> Option<u64> {
        let entries = usize::try_from(entries).ok().filter(|entries| *entries <= self.weights.len())?;
        Some(self.weights.iter().rev().take(entries).copied().map(u64::from).sum())
    }

    /// The log id at `index`, if that entry is cached.
    pub fn id_at(&self, index: u64) -> Option<LogId> {
        let skip = usize::try_from(index.checked_sub(self.first()?)?).ok()?;
        self.entries.get(skip).map(|(_, entry)| entry.log_id)
    }

    /// The entries from `from` up to `last` are committed.
    pub fn committed(&self, from: u64, last: u64, now: Monotonic) {
        let Some(first) = self.first() else { return };
        let skip = usize::try_from(from.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len());
        let these = self.entries.range(skip..).map(|(_, entry)| entry);
        for entry in these.take_while(|entry| entry.log_id.index <= last) {
            if let EntryPayload::Normal(data) = &entry.payload
                && let Some(journey) = &data.journey
            {
                journey.pass(Stage::Quorum, now);
            }
        }
    }

    fn clear(&mut self) {
        while !self.entries.is_empty() {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some((weight, _)) = self.entries.pop_front() {
            self.sub(weight);
        }
    }

    fn add(&mut self, weight: usize) {
        self.bytes += weight;
        self.budget.used.inc_by(weight as i64);
    }

    fn sub(&mut self, weight: usize) {
        self.bytes -= weight;
        self.budget.used.dec_by(weight as i64);
    }
}

impl Drop for Recent {
    fn drop(&mut self) {
        self.budget.used.dec_by(self.bytes as i64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::to_raft;
    use flotilla_types::{LogIndex, Term};

    /// An entry that weighs 128 bytes.
    fn blank(index: u64) -> Entry {
        let at = flotilla_types::LogId { term: Term(1), index: LogIndex(index) };
        Entry { log_id: to_raft(at), payload: EntryPayload::Blank }
    }

    #[test]
    fn only_a_leader_keeps_entries_that_are_synced_and_applied() {
        for (leads, firsts) in [(true, [1, 1]), (false, [2, 3])] {
            let mut recent = Recent::new(1 << 20, Budget::new(1 << 20, Gauge::default()));
            (1..=3).for_each(|index| recent.push(blank(index)));
            recent.synced(1);
            recent.applied(2, leads);
            assert_eq!(recent.first(), Some(firsts[0]), "the store cannot return entry 2 yet");
            recent.synced(3);
            assert_eq!(recent.first(), Some(firsts[1]), "entry 3 is not applied yet");
        }
    }

    #[test]
    fn applied_entries_of_other_shards_leave_room_for_new_ones() {
        let used = Gauge::default();
        let budget = Budget::new(20 * 128, used.clone());
        let mut shards: Vec<Recent> = (0..100).map(|_| Recent::new(1 << 20, budget.clone())).collect();
        for recent in &mut shards {
            recent.push(blank(1));
            recent.synced(1);
            assert!(recent.range(1, 2, usize::MAX).is_some(), "the applier would read from disk");
            recent.applied(1, true);
        }
        assert_eq!(used.get(), 10 * 128);
    }

    #[test]
    fn operators_see_what_entries_take() {
        let used = Gauge::default();
        let mut recent = Recent::new(1 << 20, Budget::new(1 << 20, used.clone()));
        (1..=3).for_each(|index| recent.push(blank(index)));
        assert_eq!(used.get(), 3 * 128);
        recent.purge(1);
        assert_eq!(used.get(), 2 * 128);
        drop(recent);
        assert_eq!(used.get(), 0);
    }
}
