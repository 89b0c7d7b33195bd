//! The progress of each role, according to a history.

use crate::history::{Event, Operation, Stage};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const PARTITIONS: u32 = 3;
/// The number of new records per partition and role that counts as progress.
const PROGRESS_RECORDS: usize = 10;

/// The roles that write a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Producer,
    Reader,
    Member,
    Worker,
}

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::Producer, Self::Reader, Self::Member, Self::Worker];
}

/// Records that a role has successfully sent, read, processed or handled.
pub(super) struct Completed {
    pub(super) kind: Kind,
    pub(super) partition: u32,
    /// The offset and value of each.
    pub(super) records: Vec<(u64, u64)>,
}

pub(super) fn completed(event: &Event) -> Option<Completed> {
    let (kind, partition, records) = match &event.operation {
        Operation::Send { partition, value, offset: Some(offset), .. } => {
            (Kind::Producer, *partition, vec![(*offset, *value)])
        }
        Operation::Poll { partition, records } => (Kind::Reader, *partition, records.clone()),
        Operation::Processed { partition, records, .. } => (Kind::Member, *partition, records.clone()),
        Operation::Handled { partition, offset, value, .. } => {
            (Kind::Worker, *partition, vec![(*offset, *value)])
        }
        _ => return None,
    };
    (event.stage == Stage::Ok).then_some(Completed { kind, partition, records })
}

/// Succeeds if, in every partition, every role has completed records whose send began within `events`.
pub(super) fn flowing(events: &[Event]) -> Result<(), String> {
    let mut sent = BTreeSet::new();
    let mut counts: BTreeMap<(Kind, u32), usize> = BTreeMap::new();
    for event in events {
        if let (Stage::Invoke, Operation::Send { value, .. }) = (event.stage, &event.operation) {
            sent.insert(*value);
        } else if let Some(Completed { kind, partition, records }) = completed(event) {
            *counts.entry((kind, partition)).or_default() +=
                records.iter().filter(|(_, value)| sent.contains(value)).count();
        }
    }
    for kind in Kind::ALL {
        for partition in 0..PARTITIONS {
            let count = counts.get(&(kind, partition)).copied().unwrap_or(0);
            if count < PROGRESS_RECORDS {
                return Err(format!("{kind:?} completed {count} new records of partition {partition}"));
            }
        }
    }
    Ok(())
}

/// Succeeds if the process has received a record or an acknowledgement.
pub(super) fn active(events: &[Event], process: u32) -> Result<(), String> {
    let is_work =
        |event: &Event| matches!(event.operation, Operation::Handled { .. }) || completed(event).is_some();
    if events.iter().any(|event| event.process == process && is_work(event)) {
        Ok(())
    } else {
        Err(format!("process {process} has received nothing"))
    }
}

/// Succeeds if the reader and the group's committed offsets have passed every acknowledged record.
pub(super) fn caught_up(events: &[Event]) -> Result<(), String> {
    let mut ends: BTreeMap<(Kind, u32), u64> = BTreeMap::new();
    for event in events {
        let (key, next) = match &event.operation {
            Operation::Send { partition, offset: Some(offset), .. } => {
                ((Kind::Producer, *partition), offset + 1)
            }
            Operation::Poll { partition, records } => {
                ((Kind::Reader, *partition), records.last().map_or(0, |(offset, _)| offset + 1))
            }
            Operation::Committed { partition, offset: Some(offset), .. } => {
                ((Kind::Member, *partition), *offset)
            }
            _ => continue,
        };
        let end = ends.entry(key).or_default();
        *end = next.max(*end);
    }
    for partition in 0..PARTITIONS {
        let [end, read, committed] = [Kind::Producer, Kind::Reader, Kind::Member]
            .map(|kind| ends.get(&(kind, partition)).copied().unwrap_or(0));
        if read.min(committed) < end {
            return Err(format!(
                "partition {partition} ends at {end}: read to {read}, committed to {committed}"
            ));
        }
    }
    Ok(())
}
