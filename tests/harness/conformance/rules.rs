//! The checks of a conformance history: all general checkers, and stricter rules that hold in this scenario.

use super::progress::{Completed, Kind, completed};
use crate::checkers::check_all;
use crate::history::{Event, Operation, Stage};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of violations reported per rule.
const SHOWN: usize = 10;

/// Returns the violations, each prefixed with the name of its rule.
pub(super) fn check(events: &[Event]) -> Vec<String> {
    let mut found = check_all(events);
    for kind in Kind::ALL {
        found.extend(lost_or_repeated(events, kind).into_iter().take(SHOWN));
    }
    found.extend(unassigned(events).into_iter().take(SHOWN));
    found
}

/// Every role completes every record once. Groups may repeat those that were sent after the first fault.
fn lost_or_repeated(events: &[Event], kind: Kind) -> Vec<String> {
    let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
    for Completed { records, .. } in events.iter().filter_map(completed).filter(|done| done.kind == kind) {
        for (_, value) in records {
            *counts.entry(value).or_default() += 1;
        }
    }
    let mut may_repeat = false;
    let mut found = Vec::new();
    for event in events {
        match &event.operation {
            Operation::Fault { .. } => may_repeat = matches!(kind, Kind::Member | Kind::Worker),
            Operation::Send { value, .. } if event.stage == Stage::Invoke => {
                let count = counts.get(value).copied().unwrap_or(0);
                if count == 0 {
                    found.push(format!("lost: {kind:?} never completed value {value}"));
                } else if count > 1 && !may_repeat {
                    found.push(format!("repeated: {kind:?} completed value {value} {count} times"));
                }
            }
            _ => {}
        }
    }
    found
}

/// A member receives records only after the partition is assigned, and none after it is revoked. The loss of a
/// partition may be reported while its records are being processed.
fn unassigned(events: &[Event]) -> Vec<String> {
    let mut assigned: BTreeSet<(u32, u32)> = BTreeSet::new();
    let mut found = Vec::new();
    for event in events {
        let process = event.process;
        match &event.operation {
            Operation::Owned { partitions, .. } => {
                assigned.extend(partitions.iter().map(|partition| (process, *partition)));
            }
            Operation::Released { partitions, lost: false, .. } => {
                assigned.retain(|(owner, partition)| *owner != process || !partitions.contains(partition));
            }
            Operation::Processed { partition, records, .. } if !assigned.contains(&(process, *partition)) => {
                found.push(format!(
                    "unassigned: member {process} processed {records:?} of partition {partition}"
                ));
            }
            _ => {}
        }
    }
    found
}
