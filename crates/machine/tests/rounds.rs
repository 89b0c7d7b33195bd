//! An entry with several batches has the effect of those batches in entries of their own.

use crate::harness::{Checked, append, batch};
use flotilla_machine::partitions::Settings;
use flotilla_machine::{Append, Command, Kind, Malformed, Outcome, ROUND_BATCHES_MAX, level};
use flotilla_types::{BatchHeader, FeatureLevel, IndexRow, LogIndex, Offset, TransactionalId};
use proptest::prelude::*;

prop_compose! {
    /// Few producers, sequences and ids, so that duplicates and refusals are frequent.
    fn any_append()(
        producer in proptest::option::of((1..4u64, 0..2u64, 0..3u64)),
        time in 0..50i64,
        (transactional, joins) in (proptest::bool::weighted(0.2), any::<bool>()),
        id in proptest::option::of(0..6u128),
        expected in proptest::option::weighted(0.1, 0..5u64),
        max_timestamp in proptest::option::of(0..50i64),
    ) -> Append {
        Append {
            batch: BatchHeader { transactional: transactional && producer.is_some(), ..batch(1, producer) },
            joins: (transactional && joins).then(|| TransactionalId::new("t").unwrap()),
            message_ids: id.map(|id| (0, id)).into_iter().collect(),
            dedup_window_ms: id.map(|_| 20),
            expected_offset: expected.map(Offset),
            max_timestamp,
            ..append(1, time)
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn shared_and_single_entries_have_the_same_outcomes_index_and_state(
        entries in proptest::collection::vec(proptest::collection::vec(any_append(), 1..6), 1..8),
    ) {
        let (mut shared, mut single) = (Checked::new(Kind::Partition), Checked::new(Kind::Partition));
        for appends in entries {
            let (mut outcomes, mut rows) = (Vec::new(), Vec::new());
            for (position, append) in (0..).zip(&appends) {
                let applied = single.apply(&Command::Append(append.clone())).unwrap();
                outcomes.push(applied.outcome);
                let moved = |row| IndexRow { log_index: shared.next, position, ..row };
                rows.extend(applied.changes.index.into_iter().map(moved));
            }
            let (command, outcome) = match appends.as_slice() {
                [append] => (Command::Append(append.clone()), outcomes.remove(0)),
                _ => (Command::AppendRound(appends), Outcome::Round(outcomes)),
            };
            let applied = shared.apply(&command).unwrap();
            prop_assert_eq!((applied.outcome, applied.changes.index), (outcome, rows));
            prop_assert_eq!(shared.shard.partition(), single.shard.partition());
        }
    }
}

#[test]
fn a_checkpoint_follows_the_whole_entry() {
    let mut partition = Checked::new(Kind::Partition);
    partition.apply(&Command::Configure(Settings { checkpoint_bytes: 150, ..Settings::default() })).unwrap();
    assert!(partition.apply(&Command::AppendRound(vec![append(1, 0); 5])).unwrap().checkpoint);
    let checkpoints = partition.shard.partition().unwrap().checkpoints();
    let made: Vec<_> = checkpoints.map(|checkpoint| (checkpoint.index, checkpoint.next_offset)).collect();
    assert_eq!(made, [(LogIndex(2), Offset(5))]);
}

#[test]
fn a_round_keeps_its_bytes() {
    let appends = [append(1, 0), Append { max_timestamp: Some(5), ..append(2, 1) }];
    let [first, second] = appends.clone().map(|append| Command::Append(append).encode());
    let bytes = [&[1, 15, 2, 0], &first[1..], &second[1..]].concat();
    let command = Command::AppendRound(appends.into());
    assert_eq!(command.encode(), bytes);
    assert_eq!(Command::encode_round(&[&first, &second]), bytes);
    assert_eq!(Command::decode(&bytes), Ok(command));
    assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);

    let trim = Command::Trim { log_start: Offset(0), now: 0 }.encode();
    for (case, corrupt) in [
        ("one batch", Command::AppendRound(vec![append(1, 0)]).encode().to_vec()),
        ("too many", Command::AppendRound(vec![append(1, 0); ROUND_BATCHES_MAX + 1]).encode().to_vec()),
        ("another command", [&[1, 15, 2, 0], &first[1..], &trim[1..]].concat()),
        ("truncated", bytes[..bytes.len() - 1].to_vec()),
    ] {
        assert!(matches!(Command::decode(&corrupt), Err(Malformed::Corrupt { .. })), "{case}");
    }
}

#[test]
fn every_body_of_a_round_is_verified() {
    let of = |body: &[u8]| Append {
        batch: BatchHeader::new(1).with_checksum(body),
        body_bytes: body.len() as u32,
        ..append(1, 0)
    };
    let command = Command::AppendRound(vec![of(b"one"), of(b"two"), of(b"three")]);
    assert!(command.has_intact_batches(b"onetwothree"));
    for payload in ["Onetwothree", "oneTwothree", "onetwothreE", "onetwothree!", "onetwo", "on", ""] {
        assert!(!command.has_intact_batches(payload.as_bytes()), "{payload}");
    }
}
