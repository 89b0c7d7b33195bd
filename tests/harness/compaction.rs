//! The history of one compacted partition, and its checker.
//!
//! Every record has a unique id in a header, so that a tombstone can be traced to its write. Times are nanoseconds.
//!
//! - Each read ends with the last committed value of every key. An empty value does not delete its key.
//! - A tombstone stays for `tombstone_retention`. A read that takes less time ends with no value of a deleted key.
//! - A record that one read lacks is absent from all later reads.
//! - Every record has the offset and content of its write, and none is aborted.
//! - After the last pass, there is one record per key and no tombstone or aborted record, at both isolation levels.

#[cfg(test)]
mod tests;
pub mod workload;

use crate::dice::Dice;
use crate::workload::{decode, encode};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The header that contains a record's id.
pub const ID_HEADER: &str = "id";
/// The number of keys that [`Update::random`] chooses from.
const KEYS: u64 = 100;
/// The most violations that are reported.
const MAX_VIOLATIONS: usize = 20;

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// Unique in the history.
    pub id: u64,
    /// The key that it sets or deletes.
    pub key: Bytes,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
}

impl Update {
    /// A value, an empty value or a tombstone. Some keys are rare, so that their records survive many passes.
    pub fn random(id: u64, dice: &mut Dice) -> Self {
        let keys = dice.between(1, KEYS);
        let value = match dice.below(10) {
            0..3 => None,
            3 => Some(Bytes::new()),
            _ => Some(encode(id, dice.between(24, 80) as usize)),
        };
        Self { id, key: format!("k{}", dice.below(keys)).into(), value }
    }

    /// Converts the fields of a fetched record. A missing id or key results in an update that was never written.
    pub fn from_fields(id: Option<&[u8]>, key: Option<Bytes>, value: Option<Bytes>) -> Self {
        Self { id: id.map_or(u64::MAX, decode), key: key.unwrap_or_default(), value }
    }

    /// The value of [`ID_HEADER`].
    pub fn id_header(&self) -> Bytes {
        encode(self.id, 16)
    }
}

/// What a producer knows about the result of a transaction or batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// All of its records are visible.
    Committed,
    /// None of its records is visible.
    Aborted,
    /// Either all or none are visible.
    Unknown,
}

/// A transaction, or a batch outside of transactions.
#[derive(Clone, Debug)]
pub struct Write {
    /// Before its first request.
    pub started: u64,
    /// Each record, and its offset if it was acknowledged.
    pub records: Vec<(Option<u64>, Update)>,
    /// Its result.
    pub fate: Fate,
}

/// A read of committed records, from offset 0 to the highest last stable offset in its responses.
#[derive(Clone, Debug, Default)]
pub struct Read {
    /// Before its first request.
    pub started: u64,
    /// After its last response.
    pub finished: u64,
    /// The position that it reached.
    pub end: u64,
    /// Each record and its offset, in the order of delivery.
    pub records: Vec<(u64, Update)>,
}

impl Read {
    /// The offset of a record that compaction has yet to remove: a superseded value, or a tombstone that is not the
    /// partition's last record.
    fn removable(&self) -> Option<u64> {
        let mut keys = BTreeSet::new();
        let mut newest_first = self.records.iter().rev();
        let found = newest_first.find(|(offset, update)| {
            !keys.insert(update.key.to_vec()) || (update.value.is_none() && offset + 1 < self.end)
        });
        found.map(|(offset, _)| *offset)
    }
}

/// All writes and full reads of a partition.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The topic's setting.
    pub tombstone_retention: Duration,
    /// In any order.
    pub writes: Vec<Write>,
    /// Reads that ran concurrently with writes or compaction.
    pub reads: Vec<Read>,
    /// Reads after the last write, and after a pass that followed the expiry of all tombstones.
    pub final_reads: Vec<Read>,
}

/// A written record, with what the reads have revealed about it.
struct Version<'a> {
    update: &'a Update,
    offset: Option<u64>,
    fate: Fate,
    written: u64,
    /// The start of the latest read that returned it.
    last_read: Option<u64>,
}

impl History {
    /// Returns the violations. Each starts with the name of its rule.
    pub fn check(&self) -> Vec<String> {
        let mut found = Vec::new();
        let mut versions = self.versions();
        for read in self.all_reads() {
            check_records(read, &mut versions, &mut found);
        }
        let mut by_key: BTreeMap<&[u8], Vec<&Version<'_>>> = BTreeMap::new();
        let mut ids = BTreeMap::new();
        for (id, version) in &versions {
            by_key.entry(&version.update.key[..]).or_default().push(version);
            if let Some(offset) = version.offset
                && let Some(other) = ids.insert(offset, *id)
            {
                found.push(format!("offset reused: records {other} and {id} have offset {offset}"));
            }
        }
        for read in self.all_reads() {
            let table: BTreeMap<&[u8], &Update> =
                read.records.iter().map(|(_, update)| (&update.key[..], update)).collect();
            for (key, versions) in &by_key {
                found.extend(self.check_key(read, table.get(key).copied(), versions));
            }
            found.extend(check_removed(read, &versions));
        }
        self.check_final_reads(&versions, &mut found);
        found.truncate(MAX_VIOLATIONS);
        found
    }

    fn all_reads(&self) -> impl Iterator<Item = &Read> {
        self.reads.iter().chain(&self.final_reads)
    }

    /// The written records by id. A write with an unknown result was committed if any of its records was read.
    fn versions(&self) -> BTreeMap<u64, Version<'_>> {
        let read: BTreeSet<u64> =
            self.all_reads().flat_map(|read| &read.records).map(|(_, update)| update.id).collect();
        let mut versions = BTreeMap::new();
        for write in &self.writes {
            let is_visible = write.records.iter().any(|(_, update)| read.contains(&update.id));
            let fate = if write.fate == Fate::Unknown && is_visible { Fate::Committed } else { write.fate };
            for (offset, update) in &write.records {
                versions.insert(
                    update.id,
                    Version { update, offset: *offset, fate, written: write.started, last_read: None },
                );
            }
        }
        versions
    }

    /// Compares the last record that a read returned for a key with the last one that was committed.
    fn check_key(&self, read: &Read, actual: Option<&Update>, versions: &[&Version<'_>]) -> Option<String> {
        let committed = versions.iter().filter(|version| version.fate == Fate::Committed);
        let (offset, last) = committed
            .filter_map(|version| Some((version.offset?, *version)))
            .filter(|(offset, _)| *offset < read.end)
            .max_by_key(|(offset, _)| *offset)?;
        if actual.is_some_and(|actual| actual.id == last.update.id) {
            return None;
        }
        // Only an expired tombstone explains the difference: the last record, or a later one with an unknown result.
        let retention = self.tombstone_retention.as_nanos() as u64;
        let may_be_deleted = versions.iter().any(|version| {
            version.update.value.is_none()
                && version.fate != Fate::Aborted
                && version.offset.is_none_or(|at| (offset..read.end).contains(&at))
                && version.written + retention <= read.finished
        });
        // A reader that takes longer than the retention can receive a value and miss its tombstone.
        let is_slow = read.finished - read.started >= retention;
        let has_value = actual.is_some_and(|actual| actual.value.is_some());
        if may_be_deleted && (is_slow || !has_value) {
            return None;
        }
        let rule = match (&last.update.value, has_value) {
            (Some(_), _) => "last value lost",
            (None, true) => "deleted key returned",
            (None, false) => "tombstone removed early",
        };
        Some(format!(
            "{rule}: the read from {} to {} ns ends with {actual:?}, but offset {offset} has {:?}",
            read.started, read.finished, last.update
        ))
    }

    fn check_final_reads(&self, versions: &BTreeMap<u64, Version<'_>>, found: &mut Vec<String>) {
        let committed = || versions.values().filter(|version| version.fate == Fate::Committed);
        let end = committed().filter_map(|version| version.offset).max().map_or(0, |last| last + 1);
        for read in &self.final_reads {
            if let Some(offset) = read.removable() {
                found.push(format!("not compacted: a final read returned offset {offset}"));
            }
            if read.end < end {
                found.push(format!("end lost: a final read ended at offset {} instead of {end}", read.end));
            }
        }
        if !self.final_reads.iter().any(|read| (1..committed().count()).contains(&read.records.len())) {
            found.push("activity: no final read shows both kept and removed records".to_owned());
        }
    }
}

/// Compares each record of a read with its write, and stores its offset if the producer did not receive it.
fn check_records(read: &Read, versions: &mut BTreeMap<u64, Version<'_>>, found: &mut Vec<String>) {
    if !read.records.is_sorted_by(|first, second| first.0 < second.0) {
        found.push(format!("order: offsets do not increase in the read at {} ns", read.started));
    }
    for (offset, update) in &read.records {
        let Some(version) = versions.get_mut(&update.id).filter(|version| version.update == update) else {
            found.push(format!("never written: offset {offset} has {update:?}"));
            continue;
        };
        if version.fate == Fate::Aborted {
            found.push(format!("aborted record: offset {offset} has {update:?}"));
        }
        let known = *version.offset.get_or_insert(*offset);
        if known != *offset {
            found.push(format!("offset changed: {update:?} moved from {known} to {offset}"));
        }
        version.last_read = version.last_read.max(Some(read.started));
    }
}

/// A record that one read has skipped must be absent from all later reads, however slow they are.
fn check_removed(read: &Read, versions: &BTreeMap<u64, Version<'_>>) -> Option<String> {
    let present: BTreeSet<u64> = read.records.iter().map(|(offset, _)| *offset).collect();
    let read_later = versions.values().filter(|version| version.last_read > Some(read.finished));
    let offset = read_later
        .filter_map(|version| version.offset)
        .find(|offset| *offset < read.end && !present.contains(offset))?;
    Some(format!(
        "removed record returned: the read at {} ns lacks offset {offset}, but a later read has it",
        read.started
    ))
}
