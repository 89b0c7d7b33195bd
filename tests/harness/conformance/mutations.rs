//! A test of the suite itself: a valid history, altered as a broken client would alter it, must be rejected.

use super::progress::{self, Kind, completed};
use super::rules;
use crate::history::{Event, Operation};

/// Panics if a mutation of a valid history goes undetected.
pub(super) fn assert_rejected(valid: &[Event]) {
    for kind in Kind::ALL {
        let is_own = |event: &Event| {
            completed(event)
                .is_some_and(|done| done.kind == kind && done.partition == 0 && !done.records.is_empty())
        };
        let first = valid.iter().position(is_own).expect("every role has made progress");
        assert_finding(valid, &format!("lost: {kind:?}"), |events| {
            events.remove(first);
        });
        assert_finding(valid, &format!("repeated: {kind:?}"), |events| {
            events.insert(first, valid[first].clone());
        });
        let stalled: Vec<Event> = valid.iter().filter(|event| !is_own(event)).cloned().collect();
        assert!(progress::flowing(&stalled).is_err(), "a stalled {kind:?} counts as progress");
    }
    let mutations: [Mutation; 6] = [
        ("producer order", |operation| {
            if let Operation::Send { order, .. } = operation {
                *order = u64::MAX - *order;
            }
        }),
        ("no duplicates", |operation| {
            if let Operation::Scan { records, end, .. } = operation {
                records.push((*end, records[0].1));
                *end += 1;
            }
        }),
        ("monotonic poll", |operation| {
            if let Operation::Poll { records, .. } = operation {
                swap_neighbors(records);
            }
        }),
        ("group order", |operation| {
            if let Operation::Processed { records, .. } = operation {
                swap_neighbors(records);
            }
        }),
        ("one offset one value", |operation| {
            if let Operation::Handled { offset, .. } = operation {
                *offset += 1;
            }
        }),
        ("unassigned", |operation| {
            if let Operation::Owned { partitions, .. } = operation {
                partitions.clear();
            }
        }),
    ];
    for (rule, mutate) in mutations {
        assert_finding(valid, rule, |events| {
            events.iter_mut().for_each(|event| mutate(&mut event.operation));
        });
    }
}

/// The rule that must be violated, and a change to every operation.
type Mutation = (&'static str, fn(&mut Operation));

fn swap_neighbors(records: &mut [(u64, u64)]) {
    for (offset, _) in records {
        *offset ^= 1;
    }
}

fn assert_finding(valid: &[Event], rule: &str, mutate: impl FnOnce(&mut Vec<Event>)) {
    let mut events = valid.to_vec();
    mutate(&mut events);
    let found = rules::check(&events);
    assert!(found.iter().any(|finding| finding.starts_with(rule)), "a mutation passed `{rule}`: {found:?}");
}
