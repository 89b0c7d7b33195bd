//! Kafka's idempotence rules, the timestamp index, listener addresses, and their encodings and feature level.

use crate::harness::cluster::Cluster;
use crate::harness::{Checked, append, batch};
use flotilla_machine::controller::{Command as C, OldCommand};
use flotilla_machine::partitions::{Marker, Settings};
use flotilla_machine::{Append, Command, Kind, Malformed, Outcome, level};
use flotilla_types::error::Describe;
use flotilla_types::{BatchHeader, FeatureLevel, NodeId, ProducerEpoch, ProducerId, Reason};

const LAST_SEQUENCE: u64 = (1 << 31) - 1;
const OUT_OF_ORDER: Expected = Err(Reason::OutOfOrderSequence);
const FENCED: Expected = Err(Reason::InvalidProducerEpoch);

/// The base offset, or the reason for the rejection.
type Expected = Result<u64, Reason>;
/// Kafka's epoch, the base sequence, the record count and the result.
type Step = (u64, u64, u32, Expected);

fn kafka(epoch: u64, sequence: u64, count: u32) -> Append {
    let batch = batch(count, Some((7, epoch << 32, sequence))).with_kafka_format();
    Append { batch, max_timestamp: Some(1), any_sequence: true, ..append(count, 1) }
}

fn send(partition: &mut Checked, append: Append) -> Expected {
    match partition.apply(&Command::Append(append)).unwrap().outcome {
        Outcome::Appended { base_offset, .. } => Ok(base_offset.get()),
        Outcome::AppendRefused(refusal) => Err(refusal.describe().reason),
        other => panic!("{other:?}"),
    }
}

#[test]
fn sequences_and_epochs_follow_the_rules_of_kafka() {
    let six = (0..6).map(|sequence| (0, sequence, 1, Ok(sequence)));
    let cases: [(&str, Vec<Step>); 8] = [
        ("unknown producer", vec![(3, 40, 2, Ok(0)), (3, 40, 2, Ok(0)), (3, 42, 1, Ok(2))]),
        ("gap", vec![(0, 0, 1, Ok(0)), (0, 2, 1, OUT_OF_ORDER), (0, 1, 1, Ok(1))]),
        ("overlap", vec![(0, 0, 2, Ok(0)), (0, 0, 3, OUT_OF_ORDER), (0, 1, 1, OUT_OF_ORDER)]),
        ("last five batches", six.chain([(0, 1, 1, Ok(1)), (0, 0, 1, OUT_OF_ORDER)]).collect()),
        ("new epoch", vec![(0, 0, 1, Ok(0)), (1, 1, 1, OUT_OF_ORDER), (1, 0, 1, Ok(1)), (0, 1, 1, FENCED)]),
        ("last epochs", vec![(32_766, 0, 1, Ok(0)), (32_767, 0, 1, Ok(1)), (32_766, 0, 1, FENCED)]),
        ("wrap between batches", vec![(0, LAST_SEQUENCE, 1, Ok(0)), (0, 0, 1, Ok(1))]),
        (
            "wrap within a batch",
            vec![
                (0, LAST_SEQUENCE, 3, Ok(0)),
                (0, 0, 1, OUT_OF_ORDER),
                (0, 2, 1, Ok(3)),
                (0, LAST_SEQUENCE, 3, Ok(0)),
            ],
        ),
    ];
    for (name, steps) in cases {
        let mut partition = Checked::new(Kind::Partition);
        for (step, (epoch, sequence, count, expected)) in steps.into_iter().enumerate() {
            assert_eq!(send(&mut partition, kafka(epoch, sequence, count)), expected, "{name}, step {step}");
        }
    }
}

#[test]
fn only_the_oldest_batch_of_an_unknown_producer_may_have_any_sequence() {
    let expired = Command::Checkpoint { now: Settings::default().producer_expiry_ms as i64 + 2 };
    let marker = Marker { producer: ProducerId(7), epoch: ProducerEpoch(0), commit: false, now: 1 };
    let histories = [
        (vec![], 0),
        (vec![Command::Append(kafka(1, 0, 1)), expired], 1),
        (vec![Command::EndTransaction(marker)], 0),
    ];
    for (history, offset) in histories {
        let mut partition = Checked::new(Kind::Partition);
        for command in &history {
            partition.apply(command).unwrap();
        }
        assert_eq!(send(&mut partition, Append { any_sequence: false, ..kafka(1, 9, 1) }), OUT_OF_ORDER);
        assert_eq!(send(&mut partition, kafka(1, 8, 1)), Ok(offset), "{history:?}");
    }
}

#[test]
fn index_rows_have_the_highest_timestamp_so_far() {
    let grpc = |time, base_timestamp, max_timestamp| Append {
        batch: BatchHeader { base_timestamp, ..batch(1, None) },
        max_timestamp,
        ..append(1, time)
    };
    let mut partition = Checked::new(Kind::Partition);
    for (name, append, expected, writes_row) in [
        ("before the upgrade", grpc(100, 5, None), None, false),
        ("below an earlier append time", grpc(110, 5, Some(7)), Some(100), true),
        ("Kafka", Append { max_timestamp: Some(150), ..kafka(0, 0, 1) }, Some(150), true),
        ("rejected", Append { max_timestamp: Some(999), ..kafka(0, 9, 1) }, None, false),
        ("out of order", grpc(200, 5, Some(120)), Some(150), false),
        ("relative to the log time", grpc(190, 0, Some(3)), Some(203), true),
        ("prepared before the upgrade", grpc(300, 5, None), Some(300), true),
    ] {
        let changes = partition.apply(&Command::Append(append)).unwrap().changes;
        assert_eq!(changes.index.first().and_then(|row| row.max_timestamp), expected, "{name}");
        assert_eq!(changes.state.iter().any(|row| row.key[0] == 113), writes_row, "{name}");
    }
    let (key, value) = partition.shard.rows().pop().unwrap();
    assert_eq!((key.to_vec(), value.to_vec()), (vec![113], vec![1, 44, 1, 0, 0, 0, 0, 0, 0]));
}

#[test]
fn new_commands_keep_their_bytes() {
    let plain = Command::Append(append(1, 0)).encode();
    let extended = |prefix: &[u8]| [prefix, &plain[2..]].concat();
    let set = C::SetKafkaAddress { node: NodeId(2), address: Some("a:1".to_owned()) };
    for (command, bytes) in [
        (
            Command::Append(Append { max_timestamp: Some(5), ..append(1, 0) }),
            extended(&[1, 10, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 0]),
        ),
        (Command::Append(Append { any_sequence: true, ..append(1, 0) }), extended(&[1, 10, 0, 0, 1])),
        (Command::Controller(set), vec![1, 63, 2, 0, 0, 0, 1, 3, 0, 0, 0, b'a', b':', b'1']),
    ] {
        assert_eq!(command.encode(), bytes);
        assert_eq!(Command::decode(&bytes), Ok(command));
        assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);
    }
    let format_only = Command::Append(Append { batch: kafka(0, 0, 1).batch, ..append(1, 0) }).encode();
    assert_eq!(level::of_command(&format_only), FeatureLevel::OLDEST);
    for wrong_kind in [extended(&[1, 10, 0, 0, 0]), [&plain[..2], &format_only[5..]].concat()] {
        assert!(matches!(Command::decode(&wrong_kind), Err(Malformed::Corrupt { .. })));
    }
}

#[test]
fn an_address_is_set_changed_and_removed() {
    let (mut cluster, node) = (Cluster::new(), NodeId(5));
    let set = |address: Option<&str>| C::SetKafkaAddress { node, address: address.map(str::to_owned) };
    for address in [Some("a:9092"), None, Some("b:9092"), Some("[::1]:9092")] {
        cluster.apply_twice(set(address));
        assert_eq!(cluster.controller().kafka_addresses().get(&node).map(String::as_str), address);
    }
    assert!(cluster.refusal(set(Some("a b:1"))).contains("kafka.advertise"));
    cluster.apply(C::Old(OldCommand::RetireNode { node }));
    cluster.refusal(set(Some("a:9092")));
    assert!(cluster.controller().kafka_addresses().is_empty());
}
