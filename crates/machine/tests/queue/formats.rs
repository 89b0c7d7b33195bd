//! Formats stay: commands and rows of queue groups have these bytes in every build that knows them.

use super::world::group;
use crate::harness::{Checked, append};
use flotilla_machine::queue::{Backoff, Cause, Command, End, OldCommand, Policy, Settlement};
use flotilla_machine::{Command as Entry, Kind, Shard};
use flotilla_types::{LogId, LogIndex, Offset, TopicName};
use std::fmt::Write;

fn policy() -> Policy {
    Policy {
        lease_ms: 30_000,
        max_deliveries: 3,
        max_in_flight: 2_000,
        order_by_key: true,
        backoff: Backoff { initial_ms: 1_000, max_ms: 300_000, multiplier: 2.0, jitter: 0.2 },
        dead_letter_topic: Some(TopicName::new("dead").unwrap()),
        copy_value: true,
    }
}

fn end(offset: u64, since: u64, how: End) -> Settlement {
    Settlement::End { offset: Offset(offset), since: LogIndex(since), how }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut out, byte| {
        write!(out, "{byte:02x}").unwrap();
        out
    })
}

/// Every kind of command, and its bytes.
fn commands() -> [(Command, &'static str); 3] {
    let failed = End::Failed { delay_ms: 1, reason: "no".to_owned(), delivered_at: 2 };
    let rejected = End::Rejected { cause: Cause::Rejected, reason: String::new(), delivered_at: None };
    let settlements = vec![
        end(5, 9, End::Acknowledged),
        end(6, 0, End::Released { delay_ms: 100 }),
        end(7, 0, failed),
        end(8, 0, rejected),
        Settlement::Finish { from: Offset(1), to: Offset(3) },
        Settlement::Reopen { offset: Offset(4) },
    ];
    [
        (
            Command::Settle { group: group(), settlements, reach: Offset(1024), now: 1 },
            "01700100000067060000000105000000000000000900000000000000010106000000000000000000\
             00000000000002640000000000000001070000000000000000000000000000000301000000000000\
             00020000006e6f020000000000000001080000000000000000000000000000000402000000000002\
             01000000000000000300000000000000030400000000000000000400000000000001000000000000\
             00",
        ),
        (
            Command::Old(OldCommand::Configure { group: group(), policy: Some(policy()), now: 1 }),
            "0171010000006701307500000000000003000000d007000001e803000000000000e0930400000000\
             0000000000000000409a9999999999c93f010400000064656164010100000000000000",
        ),
        (Command::Delete { group: group(), now: 1 }, "017201000000670100000000000000"),
    ]
}

#[test]
fn commands_have_the_bytes_they_always_had() {
    for (command, expected) in commands() {
        let command = Entry::Queue(command);
        let bytes = command.encode();
        assert_eq!(hex(&bytes), expected);
        assert_eq!(Entry::decode(&bytes), Ok(command));
        for len in 0..bytes.len() {
            assert!(Entry::decode(&bytes[..len]).is_err(), "cut at {len}");
        }
    }
}

/// A partition with every kind of row of a queue group.
fn filled() -> Checked {
    let mut partition = Checked::new(Kind::Partition);
    partition.apply(&Entry::Append(append(10, 0))).unwrap();
    let mut tell = |command| partition.apply(&Entry::Queue(command)).unwrap();
    tell(Command::Old(OldCommand::Configure { group: group(), policy: Some(policy()), now: 0 }));
    tell(Command::Settle { group: group(), settlements: Vec::new(), reach: Offset(64), now: 0 });
    let failed = End::Failed { delay_ms: 50, reason: "no".to_owned(), delivered_at: 900 };
    let rejected =
        End::Rejected { cause: Cause::Rejected, reason: "bad".to_owned(), delivered_at: Some(901) };
    let settlements = vec![
        end(0, 0, End::Acknowledged),
        end(2, 0, End::Acknowledged),
        end(3, 0, End::Acknowledged),
        end(4, 0, failed),
        end(5, 0, rejected),
    ];
    tell(Command::Settle { group: group(), settlements, reach: Offset(0), now: 1_000 });
    partition
}

#[test]
fn rows_have_the_bytes_they_always_had() {
    let rows = filled().shard.rows();
    let of_queues = rows.iter().filter(|(key, _)| (24..=27).contains(&key[0]));
    let lines: Vec<String> = of_queues.map(|(key, value)| format!("{} {}", hex(key), hex(value))).collect();
    assert_eq!(
        lines,
        [
            "1867 010200000000000000010000000000000040000000000000000100000000000000",
            "1967 01307500000000000003000000d007000001e803000000000000e0930400000000000000000\
             0000000409a9999999999c93f01040000006465616401",
            "1a67000000000000000002 010400000000000000",
            "1b67000000000000000004 01040000000000000001000000010000001a040000000000000184030\
             000000000000000",
            "1b67000000000000000005 010400000000000000010000000000000000000000000000000185030\
             00000000000010203000000626164e80300000000000000",
        ]
    );
}

#[test]
fn damaged_commands_never_panic_a_partition() {
    let shard = filled().shard;
    let last = shard.applied().unwrap();
    let at = LogId { term: last.term, index: last.index.next() };
    for (command, _) in commands() {
        let bytes = Entry::Queue(command).encode();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            if let Ok(command) = Entry::decode(&flipped) {
                assert_eq!(command.encode(), flipped, "bit {bit}: one command, one encoding");
                let mut shard = shard.clone();
                let _ = shard.apply(at, &command);
                let _ = shard.rows();
            }
        }
    }
}

#[test]
fn damaged_rows_are_broken_or_load_as_they_are() {
    let rows = filled().shard.rows();
    for row in (0..rows.len()).filter(|row| (24..=27).contains(&rows[*row].0[0])) {
        let (key, value) = &rows[row];
        for bit in 0..(key.len() + value.len()) * 8 {
            let mut damaged = [&key[..], &value[..]].concat();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let (key, value) = damaged.split_at(key.len());
            let mut rows = rows.clone();
            rows[row] = (key.to_vec().into(), value.to_vec().into());
            let Ok(mut shard) = Shard::load(Kind::Partition, &rows) else { continue };
            let last = shard.applied().unwrap();
            for (step, (command, _)) in (1..).zip(commands()) {
                let index = LogIndex(last.index.get().wrapping_add(step));
                let _ = shard.apply(LogId { term: last.term, index }, &Entry::Queue(command));
            }
            let _ = shard.rows();
        }
    }
}
