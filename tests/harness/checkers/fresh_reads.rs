//! No read is stale: the end of a partition, as any node reports it, is past every record that was acknowledged before
//! the request was sent.

use crate::digest::Digest;
use crate::history::{Operation, Stage};
use std::collections::BTreeMap;

/// Reports each response whose end precedes an acknowledged record.
pub fn check(digest: &Digest) -> Vec<String> {
    let mut acknowledged_end: BTreeMap<u32, u64> = BTreeMap::new();
    // By process: the acknowledged end when its request was sent.
    let mut required: BTreeMap<u32, u64> = BTreeMap::new();
    let mut found = Vec::new();
    for event in &digest.ends {
        match (&event.operation, event.stage) {
            (Operation::Send { partition, offset: Some(offset), .. }, Stage::Ok) => {
                let end = acknowledged_end.entry(*partition).or_default();
                *end = (offset + 1).max(*end);
            }
            (Operation::End { partition, .. }, Stage::Invoke) => {
                required.insert(event.process, acknowledged_end.get(partition).copied().unwrap_or(0));
            }
            (Operation::End { partition, offset: Some(end) }, Stage::Ok) => {
                if let Some(required) = required.remove(&event.process).filter(|required| end < required) {
                    let (process, last) = (event.process, required - 1);
                    found.push(format!(
                        "process {process} read that partition {partition} ends at {end}, after offset {last} was \
                         acknowledged"
                    ));
                }
            }
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::script::{acked, digest};

    #[test]
    fn an_end_before_an_acknowledged_record_is_found_unless_the_read_was_concurrent() {
        let request = || (5, Stage::Invoke, None, Operation::End { partition: 0, offset: None });
        let response = |end| (5, Stage::Ok, None, Operation::End { partition: 0, offset: Some(end) });
        assert_eq!(
            check(&digest(&[acked(7, 0, 3), request(), response(3)])),
            ["process 5 read that partition 0 ends at 3, after offset 3 was acknowledged"]
        );
        assert!(check(&digest(&[acked(7, 0, 3), request(), response(4)])).is_empty());
        assert!(check(&digest(&[request(), acked(7, 0, 3), response(3)])).is_empty());
    }
}
