//! The list of chunks: sealing and its refusals, trims, transactions, lost ranges and the encodings.

use crate::harness::{Checked, append, batch};
use flotilla_machine::partitions::{Fate, Marker, Partition, Seal, SealRefusal};
use flotilla_machine::{Append, Command, Kind, Outcome, level, queue};
use flotilla_types::limits::PARTITION_MAX_CHUNKS;
use flotilla_types::{
    BatchHeader, Chunk, ChunkId, FeatureLevel, GroupId, Offset, ProducerEpoch, ProducerId, Term,
    TransactionalId,
};
use proptest::collection::vec;
use proptest::prelude::*;

/// A chunk's number, start and end.
type Listed = (u64, u64, u64);

fn id(number: u64) -> ChunkId {
    ChunkId { term: Term(1), number }
}

fn chunk((number, start, end): Listed) -> Chunk {
    Chunk { id: id(number), start: Offset(start), end: Offset(end), bytes: 7, ..Chunk::default() }
}

fn seal(remove: &[u64], add: &[Listed], to: u64) -> Seal {
    let (remove, add) = (remove.iter().copied().map(id).collect(), add.iter().copied().map(chunk).collect());
    Seal { remove, add, sealed_to: Offset(to), entries_start: Offset(to), now: 1 }
}

fn state(checked: &Checked) -> &Partition {
    checked.shard.partition().unwrap()
}

fn listed(checked: &Checked) -> Vec<Listed> {
    state(checked)
        .chunks()
        .iter()
        .map(|chunk| (chunk.id.number, chunk.start.get(), chunk.end.get()))
        .collect()
}

fn try_seal(checked: &mut Checked, seal: Seal) -> Result<(), SealRefusal> {
    let before = state(checked).clone();
    match checked.apply(&Command::Seal(seal)).unwrap().outcome {
        Outcome::Sealed => Ok(()),
        Outcome::SealRefused(refusal) => {
            assert_eq!(*state(checked), before, "a refusal changes nothing");
            Err(refusal)
        }
        other => panic!("{other:?}"),
    }
}

fn trim(checked: &mut Checked, to: u64) {
    checked.apply(&Command::Trim { log_start: Offset(to), now: 1 }).unwrap();
}

fn out_of_range(field: &'static str, offsets: [u64; 3]) -> SealRefusal {
    let [given, min, max] = offsets.map(Offset);
    SealRefusal::OutOfRange { field, given, min, max }
}

/// Four batches of 10 records, each followed by a checkpoint. The first two are in chunks 2 and 3.
fn sealed() -> Checked {
    let mut checked = Checked::new(Kind::Partition);
    for _ in 0..4 {
        checked.apply(&Command::Append(append(10, 1))).unwrap();
        checked.apply(&Command::Checkpoint { now: 1 }).unwrap();
    }
    try_seal(&mut checked, seal(&[], &[(2, 0, 10), (3, 10, 20)], 20)).unwrap();
    checked
}

#[test]
fn sealing_moves_the_purge_point_and_keeps_the_log_start() {
    let mut checked = sealed();
    try_seal(&mut checked, seal(&[2, 3], &[(4, 0, 20), (5, 20, 30)], 30)).unwrap();
    assert_eq!(listed(&checked), [(4, 0, 20), (5, 20, 30)]);
    let partition = state(&checked);
    assert_eq!((partition.log_start(), partition.entries_start()), (Offset(0), Offset(30)));
    assert_eq!(partition.purge_to().unwrap().index_rows_below, Offset(30));
    assert_eq!((partition.log_bytes(), partition.bytes()), (1000, 1014));
}

#[test]
fn an_invalid_seal_is_refused() {
    let range = |number| SealRefusal::InvalidRange { chunk: id(number) };
    let stale = |number| SealRefusal::StaleId { chunk: id(number) };
    let gap = |offset| SealRefusal::Gap { offset: Offset(offset) };
    let entries_from = |start| Seal { entries_start: Offset(start), ..seal(&[], &[], 20) };
    let mut checked = sealed();
    for (command, refusal) in [
        (seal(&[], &[], 10), out_of_range("sealed_to", [10, 20, 40])),
        (seal(&[], &[(4, 20, 41)], 41), out_of_range("sealed_to", [41, 20, 40])),
        (entries_from(10), out_of_range("entries_start", [10, 20, 20])),
        (entries_from(30), out_of_range("entries_start", [30, 20, 20])),
        (seal(&[1], &[], 20), SealRefusal::NotListed { chunk: id(1) }),
        (seal(&[2, 2], &[(4, 0, 10)], 20), SealRefusal::NotListed { chunk: id(2) }),
        (seal(&[], &[(1, 20, 30)], 30), stale(1)),
        (seal(&[3], &[(3, 10, 20)], 20), stale(3)),
        (seal(&[], &[(4, 20, 30), (4, 30, 40)], 40), stale(4)),
        (seal(&[], &[(4, 20, 20)], 20), range(4)),
        (seal(&[], &[(4, 19, 30)], 30), range(4)),
        (seal(&[], &[(4, 20, 31)], 30), range(4)),
        (seal(&[2], &[(4, 0, 11)], 20), range(4)),
        (seal(&[], &[(4, 30, 40), (5, 20, 30)], 40), range(5)),
        (seal(&[2], &[], 20), gap(0)),
        (seal(&[], &[(4, 21, 30)], 30), gap(20)),
        (seal(&[], &[(4, 20, 29)], 30), gap(29)),
        (seal(&[3], &[(4, 10, 14), (5, 15, 20)], 20), gap(14)),
    ] {
        assert_eq!(try_seal(&mut checked, command.clone()), Err(refusal), "{command:?}");
    }
    checked.term = Term(2);
    let refusal = SealRefusal::WrongTerm { chunk: id(4), term: Term(2) };
    assert_eq!(try_seal(&mut checked, seal(&[], &[(4, 20, 30)], 30)), Err(refusal));
}

#[test]
fn a_full_list_accepts_only_seals_that_do_not_extend_it() {
    let (mut checked, max) = (Checked::new(Kind::Partition), PARTITION_MAX_CHUNKS as u64);
    checked.apply(&Command::Append(append(max as u32 + 1, 1))).unwrap();
    let all: Vec<Listed> = (0..max).map(|number| (number, number, number + 1)).collect();
    try_seal(&mut checked, seal(&[], &all, max)).unwrap();
    let refusal = SealRefusal::TooManyChunks { count: all.len() + 1, limit: all.len() };
    assert_eq!(try_seal(&mut checked, seal(&[], &[(max, max, max + 1)], max + 1)), Err(refusal));
    try_seal(&mut checked, seal(&[max - 1], &[(max, max - 1, max + 1)], max + 1)).unwrap();
}

#[test]
fn a_trim_removes_whole_chunks_and_allows_a_concurrent_seal() {
    let all = [(2, 0, 10), (3, 10, 20), (4, 20, 30)];
    for (log_start, removed) in [(9, 0), (10, 1), (25, 2), (30, 3), (35, 3)] {
        let mut checked = sealed();
        trim(&mut checked, log_start);
        try_seal(&mut checked, seal(&[], &all[2..], 30)).unwrap();
        assert_eq!(listed(&checked), all[removed..], "log start {log_start}");
        assert_eq!(state(&checked).entries_start(), Offset(log_start.max(30)));
        assert_eq!(state(&checked).chunks().last_id(), Some(id(4)));
    }
}

#[test]
fn a_batch_is_read_again_once_a_seal_has_expired_its_aborted_transaction() {
    let mut checked = sealed();
    let batch = BatchHeader { transactional: true, ..batch(10, Some((7, 0, 0))) };
    let joining = Append { batch, joins: Some(TransactionalId::new("t").unwrap()), ..append(10, 1) };
    let row = checked.apply(&Command::Append(joining)).unwrap().changes.index[0];
    let command = seal(&[], &[(4, 20, 50)], 50);
    assert_eq!(try_seal(&mut checked, command.clone()), Err(out_of_range("sealed_to", [50, 20, 40])));
    let abort = Marker { producer: ProducerId(7), epoch: ProducerEpoch(0), commit: false, now: 1 };
    checked.apply(&Command::EndTransaction(abort)).unwrap();
    assert_eq!(state(&checked).fate(&row), Fate::Aborted);
    try_seal(&mut checked, command).unwrap();
    assert_eq!(state(&checked).transactions().aborted().count(), 0);
    for (log_start, fate) in [(0, Fate::Sealed), (45, Fate::Sealed), (50, Fate::Gone)] {
        trim(&mut checked, log_start);
        assert_eq!(state(&checked).fate(&row), fate);
    }
}

#[test]
fn queue_groups_and_chunks_exclude_each_other() {
    let mut checked = sealed();
    let create = Command::Queue(queue::Command::Old(queue::OldCommand::Configure {
        group: GroupId::new("g").unwrap(),
        policy: None,
        now: 1,
    }));
    let refused = Outcome::Queue(Box::new(queue::Outcome::Refused(queue::Refusal::Compacted)));
    assert_eq!(checked.apply(&create).unwrap().outcome, refused);
    trim(&mut checked, 20);
    checked.apply(&create).unwrap();
    assert_eq!(try_seal(&mut checked, seal(&[], &[(4, 20, 30)], 30)), Err(SealRefusal::QueueGroups));
}

#[test]
fn sealing_continues_across_dropped_ranges() {
    let mut checked = sealed();
    for _ in 0..2 {
        checked.apply(&Command::DropChunks { ranges: vec![(Offset(10), Offset(30))], now: 1 }).unwrap();
        assert_eq!((listed(&checked), state(&checked).entries_start()), (vec![(2, 0, 10)], Offset(30)));
    }
    try_seal(&mut checked, seal(&[], &[(4, 30, 40)], 40)).unwrap();
    try_seal(&mut checked, seal(&[2, 4], &[(5, 0, 40)], 40)).unwrap();
    assert_eq!(listed(&checked), [(5, 0, 40)]);
}

#[test]
fn commands_and_rows_have_stable_encodings() {
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let added = Chunk {
        first_append_time: 5,
        last_append_time: 6,
        max_timestamp: Some(11),
        records: 8,
        hash: 9,
        ..chunk((4, 10, 30))
    };
    let encoded = [words(&[1, 4, 10, 30, 5, 6]), vec![1], words(&[11, 7, 8, 9]), vec![0]].concat();
    let sealing = Command::Seal(Seal { add: vec![added], entries_start: Offset(20), ..seal(&[3], &[], 30) });
    let dropping = Command::DropChunks { ranges: vec![(Offset(2), Offset(3))], now: 4 };
    for (command, bytes) in [
        (
            &sealing,
            [vec![1, 12, 1, 0, 0, 0], words(&[1, 3]), vec![1, 0, 0, 0], encoded.clone(), words(&[30, 20, 1])]
                .concat(),
        ),
        (&dropping, [vec![1, 13, 1, 0, 0, 0], words(&[2, 3, 4])].concat()),
    ] {
        assert_eq!(command.encode(), bytes);
        assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);
    }
    let mut checked = sealed();
    trim(&mut checked, 10);
    assert_eq!(level::of_changes(&checked.apply(&sealing).unwrap().changes), FeatureLevel::OLDEST);
    let rows: Vec<_> =
        checked.shard.rows().iter().map(|(key, value)| [&key[..], &value[..]].concat()).collect();
    let position = [vec![115, 1], words(&[20, 30]), vec![1], words(&[1, 4])].concat();
    assert_eq!(rows[rows.len() - 2..], [position, [vec![116, 0, 0, 0, 0, 0, 0, 0, 30, 1], encoded].concat()]);
}

#[test]
fn a_remote_chunk_overlaps_the_log_allows_queue_groups_and_has_its_own_encodings() {
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let encoded = [words(&[1, 4, 20, 30, 0, 0]), vec![0], words(&[7, 0, 0]), vec![0]].concat();
    let sealing = Command::SealRemote(Seal { entries_start: Offset(20), ..seal(&[], &[(4, 20, 30)], 30) });
    let bytes = [vec![1, 16, 0, 0, 0, 0, 1, 0, 0, 0], encoded.clone(), words(&[30, 20, 1])].concat();
    assert_eq!(sealing.encode(), bytes);
    assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);

    let mut checked = sealed();
    let before = (state(&checked).bytes(), state(&checked).retained_bytes());
    assert_eq!(level::of_changes(&checked.apply(&sealing).unwrap().changes), FeatureLevel::OLDEST);
    let (key, value) = checked.shard.rows().pop().unwrap();
    assert_eq!([key, value].concat(), [vec![118, 0, 0, 0, 0, 0, 0, 0, 30, 1], encoded].concat());
    let partition = state(&checked);
    assert_eq!((partition.bytes(), partition.retained_bytes()), before);
    assert_eq!(
        [partition.entries_start(), partition.compacted_end(), partition.dirty_start()],
        [Offset(20); 3]
    );
    assert_eq!(partition.base_checkpoint().map(|base| base.next_offset), Some(Offset(30)));

    trim(&mut checked, 20);
    let group = GroupId::new("g").unwrap();
    let release = Command::SealRemote(seal(&[], &[], 30));
    let create = Command::Queue(queue::Command::Old(queue::OldCommand::Configure {
        group: group.clone(),
        policy: None,
        now: 1,
    }));
    for command in [release, create, Command::SealRemote(seal(&[], &[(5, 30, 40)], 40))] {
        checked.apply(&command).unwrap();
    }
    assert!(state(&checked).queues().get(&group).is_some());
    assert_eq!(listed(&checked), [(4, 20, 30), (5, 30, 40)]);
}

proptest! {
    #[test]
    fn each_sealed_offset_is_in_exactly_one_chunk(
        steps in vec((0..12_u64, 0..8_u8, vec(0..5_u64, 0..4), 2..5_u64), 1..20),
    ) {
        let mut checked = sealed();
        for (step, (log_start, mask, mut bounds, to)) in (1_u64..).zip(steps) {
            trim(&mut checked, log_start);
            bounds.sort_unstable();
            let selected = listed(&checked).into_iter().enumerate().filter(|(at, _)| (mask >> at) & 1 == 1);
            let remove: Vec<u64> = selected.map(|(_, chunk)| chunk.0).collect();
            let add: Vec<Listed> =
                bounds.windows(2).map(|pair| (10 * step + pair[0], 10 * pair[0], 10 * pair[1])).collect();
            try_seal(&mut checked, seal(&remove, &add, 10 * to)).ok();
            let partition = state(&checked);
            let offsets = listed(&checked).into_iter().flat_map(|(_, start, end)| start..end);
            let kept = offsets.filter(|offset| *offset >= partition.log_start().get());
            prop_assert!(kept.eq(partition.log_start().get()..partition.sealed_to().get()));
        }
    }
}
