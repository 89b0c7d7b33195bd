//! Kafka producers: their epochs on the coordinator, their sequences in partitions, and the encodings.

use super::world::{DAY, Identity, World, epoch, group, id};
use crate::harness::{append, batch};
use flotilla_machine::groups::{self, classic};
use flotilla_machine::transactions::{Answer, Command as T, Init, Transactions};
use flotilla_machine::{Append, Command, Kind, Shard, level};
use flotilla_types::error::Describe;
use flotilla_types::{BatchHeader, FeatureLevel, LogId, LogIndex, ProducerEpoch, ProducerId, Reason, Term};

fn identity(producer: u64, epoch: u16) -> Identity {
    (ProducerId(producer), ProducerEpoch::from_kafka(epoch))
}

fn init_command(claim: Option<Identity>, fresh: u64) -> T {
    let fresh = Some(ProducerId(fresh));
    T::InitKafka(Box::new(Init { id: id("t"), timeout_ms: 100, claim, request: 0, fresh, now: 0 }))
}

fn init(world: &mut World, claim: Option<Identity>) -> Result<Identity, Reason> {
    match world.transact(init_command(claim, 7)).answer.map_err(reason)? {
        Answer::Producer { producer, epoch } => Ok((producer, epoch)),
        other => panic!("{other:?}"),
    }
}

fn reason(error: impl Describe) -> Reason {
    error.describe().reason
}

fn transactions(shard: &Shard) -> &Transactions {
    shard.coordinator().unwrap().transactions()
}

fn current(shard: &Shard, me: Identity) -> Result<Identity, Reason> {
    let found = transactions(shard).kafka_transaction((&id("t"), me.0, me.1)).map_err(reason)?;
    Ok((found.producer(), found.epoch()))
}

fn record(of: Identity, sequence: u64) -> Append {
    let header = batch(1, Some((of.0.get(), of.1.get(), sequence))).with_kafka_format();
    let batch = BatchHeader { transactional: true, ..header };
    Append { batch, joins: Some(id("t")), any_sequence: true, ..append(1, 0) }
}

#[test]
fn only_the_producers_own_decision_lets_it_continue_in_its_epoch() {
    let (fenced, invalid) = (Some(Reason::ProducerFenced), Some(Reason::InvalidTxnState));
    let (timed_out, abortable) = (Some(Reason::TransactionTimedOut), Some(Reason::TransactionAbortable));
    // The errors of a further addition, a commit, an abort and an epoch bump.
    for (event, expected) in [
        ("commit", [None, None, invalid, None]),
        ("abort", [None, invalid, None, None]),
        ("timeout", [timed_out, timed_out, None, None]),
        ("operator", [abortable, abortable, None, None]),
        ("bump", [abortable, abortable, None, None]),
        ("Kafka takeover", [fenced; 4]),
        ("gRPC takeover", [fenced; 4]),
    ] {
        let (mut world, name) = (World::new(), id("t"));
        let me = init(&mut world, None).unwrap();
        world.join(&name, me, 0).unwrap();
        match event {
            "commit" | "abort" => assert_eq!(world.end(&name, me, event == "commit"), Ok(epoch(me, 1))),
            "timeout" => assert!(world.time_out(&name, me.1)),
            "operator" => assert!(world.abort(&name).is_ok()),
            "gRPC takeover" => assert_eq!(world.take(&name), identity(7, 1)),
            _ => assert_eq!(
                init(&mut world, (event == "bump").then_some(me)),
                Err(Reason::ConcurrentTransactions)
            ),
        }
        for _ in ["before the markers", "after them"] {
            let shard = &world.coordinator.shard;
            let end = |commit| {
                transactions(shard).kafka_epoch_to_end((&name, me.0, me.1), commit).err().map(reason)
            };
            assert_eq!([current(shard, me).err(), end(true), end(false)], expected[..3], "{event}");
            world.drive();
        }
        assert_eq!(init(&mut world, Some(me)).err(), expected[3], "{event}");
    }
}

#[test]
fn a_repeated_bump_has_the_same_result_until_a_takeover_or_expiry() {
    let mut world = World::new();
    for (claim, expected) in [(identity(3, 9), identity(7, 0)), (identity(7, 0), identity(7, 1))] {
        assert_eq!(init(&mut world, Some(claim)), Ok(expected));
        assert_eq!(init(&mut world, Some(claim)), Ok(expected));
    }
    let me = init(&mut world, None).unwrap();
    for stale in [identity(7, 0), identity(7, 1), identity(7, 3), identity(8, 2)] {
        assert_eq!(init(&mut world, Some(stale)), Err(Reason::ProducerFenced));
    }
    assert_eq!(world.init(&id("t"), Some(me), 0).map_err(reason), Err(Reason::ProducerFenced));
    world.transact(T::Forget { retention_ms: 0, now: DAY });
    assert_eq!(current(&world.coordinator.shard, me), Err(Reason::ProducerStateExpired));
}

#[test]
fn neither_half_of_an_epoch_overflows() {
    let (mut world, last) = (World::new(), identity(7, 32_766));
    init(&mut world, None).unwrap();
    let mut rows = world.coordinator.shard.rows();
    let (_, head) = rows.iter_mut().find(|(key, _)| key[0] == 96).unwrap();
    // The current epoch and the holder's first one follow the version and the producer id.
    let epochs = [last.1.get() + u64::from(u32::MAX), last.1.get()].map(u64::to_le_bytes).concat();
    *head = [&head[..9], &epochs[..], &head[25..]].concat().into();
    let mut shard = Shard::load(Kind::Coordinator, &rows).unwrap();
    assert_eq!(current(&shard, last), Err(Reason::TransactionAbortable));
    for (index, fresh) in [(2, 8), (3, 9)] {
        let at = LogId { term: Term(1), index: LogIndex(index) };
        shard.apply(at, &Command::Transaction(init_command(Some(last), fresh))).unwrap();
        assert_eq!(current(&shard, identity(8, 0)), Ok(identity(8, 0)));
    }
    assert_eq!(current(&shard, last), Err(Reason::ProducerStateExpired));
}

#[test]
fn sequences_continue_across_markers_until_the_kafka_epoch_changes() {
    let out_of_order = Err(Reason::OutOfOrderSequence);
    for (commit, repeated) in [(true, Ok(0)), (false, out_of_order)] {
        let (mut world, me) = (World::new(), identity(7, 0));
        let send = |world: &mut World, of, sequence| world.put(0, record(of, sequence)).map_err(reason);
        assert_eq!(send(&mut world, me, 0), Ok(0));
        world.mark(0, me, commit);
        assert_eq!(send(&mut world, me, 1), Err(Reason::InvalidProducerEpoch));
        // Two transactions did not include this partition.
        let later = epoch(me, 3);
        assert_eq!(send(&mut world, later, 0), repeated);
        assert_eq!(send(&mut world, later, 2), out_of_order);
        assert_eq!(send(&mut world, later, 1), Ok(1));
        assert!(!world.mark(0, me, commit), "a repeated marker has no effect");
        world.mark(0, later, true);
        assert_eq!(world.read(0).len(), 1 + usize::from(commit));
        assert_eq!(send(&mut world, identity(7, 1), 2), out_of_order);
        assert_eq!(send(&mut world, identity(7, 1), 0), Ok(2));
        world.mark(0, identity(7, 1), true);
        let mut expired = world.clone();
        expired.partitions[0].apply(&Command::Checkpoint { now: 365 * DAY }).unwrap();
        assert_eq!(send(&mut expired, epoch(identity(7, 1), 1), 40), Ok(3));
        // The sequence of a gRPC successor restarts with each transaction.
        for count in 0..2 {
            let successor = epoch(identity(7, 2), count);
            assert_eq!(world.append(0, successor, 0, Some(&id("t"))), Ok(3 + count));
            world.mark(0, successor, true);
        }
    }
}

#[test]
fn new_commands_and_rows_keep_their_bytes() {
    let (me, seven) = (identity(7, 0), &7_u64.to_le_bytes()[..]);
    let name: &[u8] = &[1, 0, 0, 0, b't'];
    let commit = Box::new(classic::PendingCommit {
        transaction: id("t"),
        producer: me.0,
        epoch: me.1,
        identity: classic::Identity { member: String::new(), instance: None, generation: -1 },
        offsets: Vec::new(),
    });
    let prefixes: [(Command, &[&[u8]]); 3] = [
        (Command::Append(record(me, 0)), &[&[1, 11, 1], name, &[0, 1]]),
        (
            Command::Transaction(init_command(None, 7)),
            &[&[1, 105], name, &[100], &[0; 20], &[1], seven, &[0; 8]],
        ),
        (
            Command::Group(groups::Command::CommitKafkaPending { group: group(), commit, now: 0 }),
            &[&[1, 106, 1, 0, 0, 0, b'g'], name, seven, &[0; 13], &[255; 4], &[0; 12]],
        ),
    ];
    for (command, prefix) in prefixes {
        let bytes = command.encode();
        assert!(bytes.starts_with(&prefix.concat()), "{command:?}");
        assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);
    }
    let mut world = World::new();
    init(&mut world, Some(me)).unwrap();
    world.put(0, record(me, 0)).unwrap();
    let last_row =
        |shard: &Shard| shard.rows().pop().map(|(key, value)| [&key[..], &value[..]].concat()).unwrap();
    assert_eq!(last_row(&world.coordinator.shard), [&[100, b't', 1, 1][..], seven, &[0; 8]].concat());
    assert_eq!(last_row(&world.partitions[0].shard), [114, 0, 0, 0, 0, 0, 0, 0, 7, 1]);
}
