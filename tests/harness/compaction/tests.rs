//! Each rule rejects a change to a valid history, and each exception is accepted.

use super::{Fate, History, Read, Update, Write};
use bytes::Bytes;
use std::time::Duration;

/// Key, value and result of the write at each offset. A record's id is its offset.
const LOG: [(&str, Option<&str>, Fate); 9] = [
    ("a", Some("old"), Fate::Committed),
    ("b", Some("deleted"), Fate::Committed),
    ("a", Some("new"), Fate::Committed),
    ("b", None, Fate::Committed),
    ("a", None, Fate::Aborted),
    ("c", Some(""), Fate::Committed),
    ("d", Some("kept"), Fate::Committed),
    ("d", None, Fate::Unknown),
    ("e", Some("unknown"), Fate::Unknown),
];

fn update(id: u64) -> Update {
    let (key, value, _) = LOG[id as usize];
    Update { id, key: key.into(), value: value.map(Bytes::from) }
}

fn read(started: u64, offsets: &[u64]) -> Read {
    let records = offsets.iter().map(|offset| (*offset, update(*offset))).collect();
    Read { started, finished: started + 1, end: LOG.len() as u64, records }
}

fn valid() -> History {
    let writes = (0..).zip(LOG).map(|(id, (_, _, fate))| Write {
        started: 0,
        records: vec![(Some(id), update(id))],
        fate,
    });
    History {
        tombstone_retention: Duration::from_nanos(100),
        writes: writes.collect(),
        reads: vec![read(10, &[0, 1, 2, 3, 5, 6]), read(20, &[2, 3, 5, 6])],
        final_reads: vec![read(500, &[2, 5, 6])],
    }
}

type Change = fn(&mut History);

#[test]
fn each_violation_is_reported() {
    let cases: &[(&str, Change)] = &[
        ("last value lost", |history| history.reads[1] = read(20, &[0, 3, 5, 6])),
        // Neither an aborted tombstone nor an empty value deletes a key.
        ("last value lost", |history| history.final_reads[0] = read(500, &[5, 6])),
        ("last value lost", |history| history.final_reads[0] = read(500, &[2, 6])),
        // A record that was read is committed.
        ("last value lost", |history| history.reads[0].records.push((8, update(8)))),
        // So is the rest of its transaction.
        ("deleted key returned", |history| {
            let last = history.writes.remove(8);
            history.writes[7].records.extend(last.records);
            history.reads.clear();
            history.final_reads[0] = read(500, &[2, 5, 6, 8]);
        }),
        ("deleted key returned", |history| history.reads[1] = read(200, &[1, 2, 5, 6])),
        ("tombstone removed early", |history| history.reads[1] = read(20, &[2, 5, 6])),
        ("removed record returned", |history| history.reads.push(read(30, &[0, 2, 3, 5, 6]))),
        ("aborted record", |history| history.reads[0].records.insert(4, (4, update(4)))),
        ("never written", |history| history.reads[0].records[0].1.id = 99),
        ("never written", |history| history.reads[0].records[4].1.value = None),
        ("offset changed", |history| history.final_reads[0].records[0].0 = 0),
        ("offset changed", |history| {
            history.writes[2].records[0].0 = None;
            history.final_reads[0].records[0].0 = 0;
        }),
        ("offset reused", |history| history.writes[4].records[0].0 = Some(3)),
        ("order", |history| history.reads[1] = read(20, &[2, 2, 3, 5, 6])),
        ("not compacted", |history| history.final_reads[0] = read(500, &[0, 2, 5, 6])),
        ("not compacted", |history| history.final_reads[0] = read(500, &[2, 3, 5, 6])),
        ("end lost", |history| history.final_reads[0] = Read { end: 6, ..read(500, &[2, 5]) }),
        ("activity", |history| history.final_reads.clear()),
    ];
    for (number, (rule, change)) in cases.iter().enumerate() {
        let found = crate::finding(valid(), History::check, change);
        assert!(found.contains(&format!("{rule}:")), "case {number} does not report `{rule}`: {found}");
    }
}

#[test]
fn permitted_histories_are_accepted() {
    let cases: &[(&str, Change)] = &[
        ("a slow reader misses a tombstone", |history| {
            history.reads.push(Read { finished: 200, ..read(10, &[0, 1, 2, 5, 6]) });
        }),
        ("an unknown tombstone has expired", |history| history.final_reads[0] = read(500, &[2, 5])),
        ("a read ends before later writes", |history| {
            history.reads.push(Read { end: 2, ..read(1, &[0, 1]) });
        }),
        ("concurrent reads differ", |history| history.reads.push(read(21, &[0, 2, 3, 5, 6]))),
    ];
    for (case, change) in cases {
        assert_eq!(crate::finding(valid(), History::check, change), "", "{case}");
    }
}
