//! What is never allowed, one property per file; each is one pass over sorted data.
//!
//! A checker returns what it found wrong, in words with values and offsets in them. An empty answer is
//! not proof of much unless the history is rich: [`activity`] sees to that.

use crate::digest::Digest;
use crate::history::Event;

pub mod acknowledged_present;
pub mod activity;
pub mod fresh_reads;
pub mod group_order;
pub mod honest_failure;
pub mod linearizable;
pub mod liveness;
pub mod monotonic_poll;
pub mod no_duplicates;
pub mod no_offset_back;
pub mod no_offset_passes;
pub mod no_phantom;
pub mod offsets_dense;
pub mod one_offset_one_value;
pub mod one_owner;
pub mod processed_by_someone;
pub mod producer_order;
pub mod replica_equality;
pub mod watermarks;

/// A property's name and its check.
pub type Checker = (&'static str, fn(&Digest) -> Vec<String>);

/// Every property that holds for idempotent producers and readers that do not seek.
pub const ALL: &[Checker] = &[
    ("acknowledged present", acknowledged_present::check),
    ("no phantom", no_phantom::check),
    ("honest failure", honest_failure::check),
    ("one offset one value", one_offset_one_value::check),
    ("no duplicates", no_duplicates::check),
    ("producer order", producer_order::check),
    ("offsets dense", offsets_dense::check),
    ("monotonic poll", monotonic_poll::check),
    ("replica equality", replica_equality::check),
    ("one owner", one_owner::check),
    ("group order", group_order::check),
    ("no offset back", no_offset_back::check),
    ("no offset passes", no_offset_passes::check),
    ("processed by someone", processed_by_someone::check),
    ("watermarks", watermarks::check),
    ("fresh reads", fresh_reads::check),
    ("linearizable", linearizable::check),
    ("liveness", liveness::check),
    ("activity", activity::check),
];

/// Applies all of them; each finding is preceded by its property's name.
pub fn check_all(events: &[Event]) -> Vec<String> {
    const SHOWN: usize = 10;
    let digest = Digest::of(events);
    let mut found = Vec::new();
    for (name, check) in ALL {
        let all = check(&digest);
        found.extend(all.iter().take(SHOWN).map(|what| format!("{name}: {what}")));
        if all.len() > SHOWN {
            found.push(format!("{name}: and {} more", all.len() - SHOWN));
        }
    }
    found
}

#[cfg(test)]
mod speed;

/// Histories by hand, for showing that a checker rejects.
#[cfg(test)]
pub(crate) mod script {
    use crate::digest::Digest;
    use crate::history::{Event, Operation, Stage};

    /// Events in the order they are listed.
    pub fn digest(lines: &[(u32, Stage, Option<u32>, Operation)]) -> Digest {
        let events: Vec<Event> = lines
            .iter()
            .enumerate()
            .map(|(at, (process, stage, node, operation))| Event {
                at: at as u64,
                process: *process,
                stage: *stage,
                node: *node,
                operation: operation.clone(),
            })
            .collect();
        Digest::of(&events)
    }

    type Line = (u32, Stage, Option<u32>, Operation);

    /// Process 1 sends its `order`-th value to partition 0 and is told `offset`.
    pub fn acked(value: u64, order: u64, offset: u64) -> Line {
        (1, Stage::Ok, None, Operation::Send { partition: 0, value, order, offset: Some(offset) })
    }

    /// Process 1 sends a value to partition 0 and is told `stage`.
    pub fn sent(value: u64, order: u64, stage: Stage) -> Line {
        (1, stage, None, Operation::Send { partition: 0, value, order, offset: None })
    }

    /// Reader 9 gets these of partition 0.
    pub fn polled(records: &[(u64, u64)]) -> Line {
        (9, Stage::Ok, None, Operation::Poll { partition: 0, records: records.to_vec() })
    }

    /// A process says something of group "g".
    pub fn says(process: u32, operation: Operation) -> Line {
        (process, Stage::Ok, None, operation)
    }

    fn g() -> String {
        "g".to_owned()
    }

    /// A member has partition 0 in this epoch.
    pub fn owns(process: u32, epoch: i64) -> Line {
        says(process, Operation::Owned { group: g(), epoch, partitions: vec![0] })
    }

    /// A member gave partition 0 up, or lost it.
    pub fn releases(process: u32, lost: bool) -> Line {
        says(process, Operation::Released { group: g(), partitions: vec![0], lost })
    }

    /// A member is done with these offsets of partition 0; values are the same numbers.
    pub fn processes(process: u32, epoch: i64, offsets: &[u64]) -> Line {
        let records = offsets.iter().map(|offset| (*offset, *offset)).collect();
        says(process, Operation::Processed { group: g(), epoch, partition: 0, records })
    }

    /// A process learns, or asks (`None`), what is committed of partition 0.
    pub fn committed(process: u32, offset: Option<u64>) -> Line {
        let stage = if offset.is_some() { Stage::Ok } else { Stage::Invoke };
        (process, stage, None, Operation::Committed { group: g(), partition: 0, offset })
    }

    /// The group is sent elsewhere in partition 0.
    pub fn sought(stage: Stage, offset: u64) -> Line {
        (8, stage, None, Operation::Sought { group: g(), partition: 0, offset })
    }

    /// Partition 0 is read from `start` to `end`.
    pub fn scanned(node: Option<u32>, start: u64, end: u64, records: &[(u64, u64)]) -> Line {
        (0, Stage::Ok, node, Operation::Scan { partition: 0, start, end, records: records.to_vec() })
    }
}
