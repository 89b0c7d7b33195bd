//! From a finding back to the operations it is about.
//!
//! Findings are sentences that name values, offsets, partitions and processes. What they name is looked up in
//! the history, so that a report shows each request, its answer, and when.

use crate::history::{Event, Operation};
use std::collections::BTreeSet;

/// Lines shown for one finding, at most.
const SHOWN: usize = 12;

/// What a sentence names.
#[derive(Debug, Default, PartialEq, Eq)]
struct Named {
    values: BTreeSet<u64>,
    offsets: BTreeSet<u64>,
    partitions: BTreeSet<u32>,
    processes: BTreeSet<u32>,
}

fn named(finding: &str) -> Named {
    let mut named = Named::default();
    let clean = |c: char| matches!(c, ',' | ';' | '.' | ':' | '(' | ')');
    let words: Vec<&str> = finding.split_whitespace().map(|word| word.trim_matches(clean)).collect();
    for pair in words.windows(2) {
        let Ok(number) = pair[1].parse::<u64>() else { continue };
        match pair[0] {
            "value" | "values" => drop(named.values.insert(number)),
            "offset" | "to" | "from" | "end" | "expected" => drop(named.offsets.insert(number)),
            "partition" => drop(named.partitions.insert(number as u32)),
            "process" | "reader" | "member" | "producer" | "by" | "owner" | "owners" | "and" => {
                named.processes.insert(number as u32);
            }
            _ => {}
        }
    }
    named
}

/// The operations of a history that a finding is about, in their order; at most a dozen.
pub fn explain<'a>(finding: &str, events: &'a [Event]) -> Vec<&'a Event> {
    let named = named(finding);
    let about = |event: &&Event| concerns(&named, event);
    let found: Vec<&Event> = events.iter().filter(about).collect();
    if found.len() <= SHOWN {
        return found;
    }
    // The first ones say how it came about, the last ones what was noticed.
    let (first, last) = (&found[..SHOWN / 2], &found[found.len() - SHOWN / 2..]);
    [first, last].concat()
}

fn concerns(named: &Named, event: &Event) -> bool {
    let records = |partition: u32, records: &[(u64, u64)]| {
        let here = named.partitions.is_empty() || named.partitions.contains(&partition);
        let at = |(offset, value): &(u64, u64)| {
            named.values.contains(value)
                || (here && named.values.is_empty() && named.offsets.contains(offset))
        };
        records.iter().any(at)
    };
    let partition_only = named.values.is_empty() && named.offsets.is_empty();
    match &event.operation {
        Operation::Send { partition, value, offset, .. } => {
            let at = offset.is_some_and(|offset| named.offsets.contains(&offset));
            named.values.contains(value)
                || (named.values.is_empty() && at && named.partitions.contains(partition))
                || (partition_only && named.partitions.contains(partition))
        }
        Operation::Poll { partition, records: seen } | Operation::Scan { partition, records: seen, .. } => {
            records(*partition, seen)
        }
        Operation::Processed { partition, records: seen, .. } => {
            records(*partition, seen)
                || (partition_only
                    && named.partitions.contains(partition)
                    && named.processes.contains(&event.process))
        }
        Operation::Handled { partition, offset, value, .. } => records(*partition, &[(*offset, *value)]),
        Operation::Owned { partitions, .. } | Operation::Released { partitions, .. } => {
            partitions.iter().any(|partition| named.partitions.contains(partition))
        }
        Operation::Committed { partition, offset, .. } => {
            let to = offset.is_some_and(|offset| named.offsets.contains(&offset));
            named.partitions.contains(partition) && (partition_only || to)
        }
        Operation::Sought { partition, .. }
        | Operation::Bounds { partition, .. }
        | Operation::End { partition, .. } => named.partitions.contains(partition),
        Operation::Died { .. } | Operation::Register { .. } => named.processes.contains(&event.process),
        Operation::Fault { .. } | Operation::Healed {} => false,
    }
}

/// One line for people. Long lists of records are cut to those that the finding names.
pub fn line(finding: &str, event: &Event) -> String {
    let named = named(finding);
    let mut event = event.clone();
    if let Operation::Poll { records, .. }
    | Operation::Scan { records, .. }
    | Operation::Processed { records, .. } = &mut event.operation
    {
        let all = records.len();
        records.retain(|(offset, value)| named.values.contains(value) || named.offsets.contains(offset));
        records.truncate(4);
        let kept = serde_json::to_string(&event).unwrap_or_default();
        return format!("{kept} of {all} records");
    }
    serde_json::to_string(&event).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers;
    use crate::history::Stage;

    fn events() -> Vec<Event> {
        let send =
            |stage, value, order, offset| (1, stage, Operation::Send { partition: 0, value, order, offset });
        let scan = Operation::Scan { partition: 0, start: 0, end: 1, records: vec![(0, 7)] };
        let lines = [
            send(Stage::Invoke, 7, 0, None),
            send(Stage::Ok, 7, 0, Some(0)),
            send(Stage::Invoke, 8, 1, None),
            send(Stage::Ok, 8, 1, Some(1)),
            send(Stage::Invoke, 9, 2, None),
            send(Stage::Fail, 9, 2, None),
            (2, Stage::Ok, scan),
        ];
        let event = |at, process, stage, operation| Event { at, process, stage, node: None, operation };
        let numbered = lines.into_iter().zip(0..);
        numbered.map(|((process, stage, operation), at)| event(at, process, stage, operation)).collect()
    }

    #[test]
    fn a_loss_is_explained_by_who_sent_it_and_what_he_was_told() {
        let events = events();
        let found = checkers::check_all(&events);
        assert_eq!(found.len(), 1, "{found:?}");
        let about = explain(&found[0], &events);
        assert_eq!(about.iter().map(|event| event.at).collect::<Vec<_>>(), [2, 3], "{found:?}");
        assert!(line(&found[0], about[1]).contains("\"offset\":1"));
    }

    #[test]
    fn lists_of_records_are_cut_to_what_is_named() {
        let records = (0..1000).map(|offset| (offset, offset + 5000)).collect();
        let scan = Operation::Scan { partition: 3, start: 0, end: 1000, records };
        let event = Event { at: 0, process: 0, stage: Stage::Ok, node: None, operation: scan };
        let text = line("value 5001 stands at partition 3 offset 1 and at partition 3 offset 7", &event);
        assert!(text.contains("[1,5001]") && text.contains("[7,5007]") && text.len() < 200, "{text}");
    }
}
