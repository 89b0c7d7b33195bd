//! The database and the store in memory behave alike, also after restarts and crashes.

use super::*;
use crate::{Identity, MemoryStore};
use flotilla_types::JobWrite;
use proptest::prelude::*;

/// What one step does. It becomes a valid write for the present state of the log.
#[derive(Clone, Debug)]
enum Step {
    Append { shard: u8, rows: u8, len: u16 },
    Truncate { shard: u8, back: u8 },
    Purge { shard: u8, share: u8 },
    Vote { shard: u8, vote: u8 },
    Apply { shard: u8, share: u8, keys: u8, checkpoint: bool },
    Install { shard: u8, ahead: u8, rows: u8 },
    Destroy { shard: u8, tombstone: Option<u32> },
    Create { shard: u8, generation: u32 },
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let shard = 0..3u8;
    prop_oneof![
        8 => (shard.clone(), 1..20u8, prop_oneof![0..3000u16, 0..40_000u16]).prop_map(|(shard, rows, len)| Step::Append { shard, rows, len }),
        3 => (shard.clone(), 0..10u8).prop_map(|(shard, back)| Step::Truncate { shard, back }),
        2 => (shard.clone(), any::<u8>()).prop_map(|(shard, share)| Step::Purge { shard, share }),
        2 => (shard.clone(), any::<u8>()).prop_map(|(shard, vote)| Step::Vote { shard, vote }),
        6 => (shard.clone(), any::<u8>(), 0..5u8, any::<bool>())
            .prop_map(|(shard, share, keys, checkpoint)| Step::Apply { shard, share, keys, checkpoint }),
        1 => (shard.clone(), 0..30u8, 0..5u8).prop_map(|(shard, ahead, rows)| Step::Install { shard, ahead, rows }),
        1 => (shard.clone(), any::<Option<u32>>()).prop_map(|(shard, tombstone)| Step::Destroy { shard, tombstone }),
        1 => (shard, any::<u32>()).prop_map(|(shard, generation)| Step::Create { shard, generation }),
        1 => Just(Step::Restart),
    ]
}

const SHARDS: [ShardId; 3] = [ShardId(0), ShardId(1024), ShardId(u32::MAX)];

/// Every second entry has five batches of two records, with a refused batch before each.
fn entry_rows(index: u64) -> Vec<IndexRow> {
    let row = index_row(index);
    if index % 2 == 1 {
        return vec![row];
    }
    let batch = |number: u16| IndexRow {
        base_offset: Offset(index * 10 + u64::from(number) * 2),
        position: number * 2 + 1,
        record_count: 2,
        append_time: row.append_time + i64::from(number),
        ..row
    };
    (0..5).map(batch).collect()
}

/// A write that is valid for the log in the model.
fn valid(model: &MemoryStore, step: &Step, number: u64) -> Option<Write> {
    let state = |shard: u8| {
        let shard = SHARDS[usize::from(shard)];
        let marks = model.shard_marks(shard).unwrap();
        let purged = marks.purged.as_ref().map(|purged| purged.upto.get());
        let applied = marks.applied.as_ref().map(|applied| applied.id.index.get());
        let end = marks.last.map(|last| last.index.get()).max(purged);
        (shard, marks, purged, applied, end)
    };
    let bytes = |number: u64, len: usize| payload(number, len);
    match *step {
        Step::Append { shard, rows, len } => {
            let (shard, marks, _, _, end) = state(shard);
            let start = end.map_or(number % 2, |end| end + 1);
            let term = marks.last.map_or(1, |last| last.term.get()) + number % 2;
            let row = |index| LogRow {
                id: id(term, index),
                kind: EntryKind::from_number((index % 3) as u8).unwrap(),
                header: bytes(index, usize::from(len) % 90),
                payload: bytes(number + index, usize::from(len)),
            };
            let rows = (start..start + u64::from(rows)).map(row).collect();
            Some(Write::Append { shard, rows, keep_cached: start % 2 == 0 })
        }
        Step::Truncate { shard, back } => {
            let (shard, marks, purged, applied, _) = state(shard);
            let last = marks.last?.index.get();
            let least = purged.max(applied).map_or(0, |index| index + 1);
            Some(Write::Truncate { shard, from: LogIndex((last + 1).saturating_sub(back.into()).max(least)) })
        }
        Step::Purge { shard, share } => {
            let (shard, _, purged, applied, _) = state(shard);
            let applied = applied?;
            let start = purged.unwrap_or(0);
            let upto = start + applied.saturating_sub(start) * u64::from(share) / 255;
            // A purge never splits the batches of an entry.
            let index_below = Offset(upto * 10 + if upto % 2 == 0 { 0 } else { u64::from(share % 10) });
            Some(Write::Purge { shard, upto: LogIndex(upto), mark: bytes(number, 20), index_below })
        }
        Step::Vote { shard, vote } => {
            Some(Write::Vote { shard: SHARDS[usize::from(shard)], vote: bytes(vote.into(), vote.into()) })
        }
        Step::Apply { shard, share, keys, checkpoint } => {
            let (shard, _, _, applied, end) = state(shard);
            let end = end?;
            // Only entries of the log can be applied, and a log may begin at 1.
            let first =
                || Some(model.log(shard, LogIndex(0)..LogIndex(u64::MAX), 1).ok()?.first()?.id.index.get());
            let start = applied.or_else(first)?;
            let at = start + end.saturating_sub(start) * u64::from(share) / 255;
            let state = |key: u8| StateWrite {
                key: bytes((number + u64::from(key)) % 7, usize::from(key)),
                value: (key % 3 != 2).then(|| bytes(number, usize::from(share))),
            };
            let job = |key: u8| {
                let (kind, key) = (number + u64::from(key), (number % 11) as u8 ^ key);
                match (kind % 5, Bytes::from(vec![key])) {
                    (0, from) => JobWrite::DeleteRange(from, vec![key.saturating_add(3)].into()),
                    (1, key) => JobWrite::Delete(key),
                    (_, key) => JobWrite::Put { key, value: bytes(number, usize::from(share)) },
                }
            };
            let changes = WriteSet {
                index: (start + 1..=at).flat_map(entry_rows).collect(),
                state: (0..keys).map(state).collect(),
                jobs: (0..keys).map(job).collect(),
            };
            let checkpoint = checkpoint.then(|| (LogIndex(at), bytes(number, 300)));
            Some(Write::Apply { shard, changes, applied: id(1, at), membership: bytes(at, 9), checkpoint })
        }
        Step::Install { shard, ahead, rows } => {
            let (shard, _, purged, applied, _) = state(shard);
            let at = applied.max(purged).unwrap_or(0) + u64::from(ahead);
            Some(Write::Install {
                shard,
                applied: id(1, at),
                membership: bytes(at, 9),
                mark: bytes(number, 20),
                rows: (0..rows).map(|row| (bytes(row.into(), 8), bytes(number, 50))).collect(),
                checkpoint: bytes(number, 200),
            })
        }
        Step::Destroy { shard, tombstone } => {
            Some(Write::Destroy { shard: SHARDS[usize::from(shard)], tombstone: tombstone.map(Into::into) })
        }
        Step::Create { shard, generation } => {
            Some(Write::Create { shard: SHARDS[usize::from(shard)], generation: generation.into() })
        }
        Step::Restart => None,
    }
}

fn same(rocks: &RocksStore, memory: &MemoryStore) -> Result<(), TestCaseError> {
    prop_assert_eq!(rocks.shards(), memory.shards());
    for shard in SHARDS {
        let all = LogIndex(0)..LogIndex(u64::MAX);
        let marks = memory.shard_marks(shard);
        prop_assert_eq!(rocks.shard_marks(shard), marks.clone());
        prop_assert_eq!(rocks.log(shard, all.clone(), usize::MAX), memory.log(shard, all, usize::MAX));
        prop_assert_eq!(rocks.state(shard), memory.state(shard));
        let jobs = |store: &dyn Store| {
            let mut rows = Vec::new();
            let mut visit = |key: &[u8], value: &[u8]| {
                rows.push((key.to_vec(), value.to_vec()));
                rows.len() < 8
            };
            store.scan_job_rows(shard, &[1][..]..&[14][..], &mut visit).map(|()| rows)
        };
        prop_assert_eq!(jobs(rocks), jobs(memory));
        prop_assert_eq!(rocks.job_row(shard, &[2]), memory.job_row(shard, &[2]));
        prop_assert_eq!(
            rocks.index_range(shard, Offset(0), usize::MAX),
            memory.index_range(shard, Offset(0), usize::MAX)
        );
        let end = marks.unwrap().applied.map_or(0, |applied| applied.id.index.get());
        for index in (0..=end + 1).step_by(3) {
            let (offset, time) = (Offset(index * 10 + 5), index as i64 * 1000 - 1);
            prop_assert_eq!(rocks.index_floor(shard, offset), memory.index_floor(shard, offset));
            for time in [time, time + 3] {
                prop_assert_eq!(rocks.index_at_time(shard, time), memory.index_at_time(shard, time));
            }
            for rows in [1, 4] {
                prop_assert_eq!(
                    rocks.index_range(shard, offset, rows),
                    memory.index_range(shard, offset, rows)
                );
            }
            prop_assert_eq!(rocks.log_row(shard, LogIndex(index)), memory.log_row(shard, LogIndex(index)));
        }
        let checkpoints = memory.checkpoints(shard);
        prop_assert_eq!(rocks.checkpoints(shard), checkpoints.clone());
        for at in checkpoints.unwrap() {
            prop_assert_eq!(rocks.checkpoint(shard, at), memory.checkpoint(shard, at));
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, max_shrink_iters: 200, ..ProptestConfig::default() })]

    /// Also shows that a valid history is never quarantined.
    #[test]
    fn database_and_memory_answer_alike(steps in proptest::collection::vec(step(), 1..60)) {
        compare(tempfile::tempdir().unwrap().path(), &config(), &steps)?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2, max_shrink_iters: 0, ..ProptestConfig::default() })]

    /// The histories are long enough for payloads to move to segments, and from there to others. No segment is left over.
    #[test]
    fn moves_change_no_entry(mut steps in proptest::collection::vec(step(), 450)) {
        let home = tempfile::tempdir().unwrap();
        let config = Config { memory: ByteSize(16 << 20), segment_from_bytes: ByteSize(1 << 20), ..config() };
        // A restart empties the backlog.
        steps.retain(|step| !matches!(step, Step::Restart));
        steps.insert(250, Step::Restart);
        compare(home.path(), &config, &steps)?;
        let store = open_with(home.path(), &config);
        for shard in SHARDS {
            if let Some(last) = store.shard_marks(shard).unwrap().last {
                // Truncated entries beyond the end may still have parts.
                let (upto, mark) = (LogIndex(last.index.get() + 1000), Bytes::new());
                write(&store, Write::Purge { shard, upto, mark, index_below: Offset(0) }).unwrap();
            } else {
                write(&store, Write::Destroy { shard, tombstone: None }).unwrap();
            }
        }
        until(&store, || files_of(home.path(), &["segment"]).is_empty());
    }
}

fn compare(path: &Path, config: &Config, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut rocks = open_with(path, config);
    let memory = MemoryStore::new(*rocks.identity());
    let mut pending: Vec<std::sync::mpsc::Receiver<Result<(), WriteError>>> = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        if matches!(step, Step::Restart) {
            pending.drain(..).for_each(|done| done.recv().unwrap().unwrap());
            same(&rocks, &memory)?;
            drop(rocks);
            rocks = open_with(path, config);
            same(&rocks, &memory)?;
        }
        if number % 100 == 99 {
            rocks.wait_for_compactions();
        }
        let Some(next) = valid(&memory, step, number as u64) else { continue };
        write(&memory, next.clone()).unwrap();
        let (told, tell) = sync_channel(1);
        rocks.submit(next, Box::new(move |result| drop(told.send(result.map(drop)))));
        if matches!(step, Step::Destroy { .. }) {
            // Nothing else of the shard may be submitted before its removal is done.
            tell.recv().unwrap().unwrap();
        } else {
            pending.push(tell);
        }
    }
    for done in pending {
        done.recv().unwrap().unwrap();
    }
    same(&rocks, &memory)
}

fn memory() -> MemoryStore {
    MemoryStore::new(Identity::new(CLUSTER, NODE))
}

#[test]
fn memory_forgets_what_was_not_synced() {
    let store = memory();
    write(&store, append(SHARD, 1..=3, 10)).unwrap();
    write(&store, apply(SHARD, 2)).unwrap();
    assert!(store.shard_marks(SHARD).unwrap().applied.is_some(), "readable");
    store.crash();
    let marks = store.shard_marks(SHARD).unwrap();
    assert_eq!((marks.last, marks.applied), (Some(id(1, 3)), None), "but gone");

    write(&store, apply(SHARD, 2)).unwrap();
    write(&store, append(SHARD, 4..=4, 10)).unwrap();
    store.crash();
    assert!(store.shard_marks(SHARD).unwrap().applied.is_some(), "a later sync took it along");

    write(&store, apply(SHARD, 3)).unwrap();
    write(&store, apply(SHARD, 4)).unwrap();
    store.crash_keeping(1);
    assert_eq!(store.shard_marks(SHARD).unwrap().applied.unwrap().id, id(1, 3));
    write(&store, append(SHARD, 5..=5, 10)).unwrap();
}

#[test]
fn memory_with_a_slow_disk_loses_what_waits() {
    let store = MemoryStore::manual(Identity::new(CLUSTER, NODE));
    let told = Arc::new(Mutex::new(Vec::new()));
    let submit = |write| {
        let told = Arc::clone(&told);
        store.submit(write, Box::new(move |result| told.lock().push(result.map(drop))));
    };
    submit(append(SHARD, 1..=1, 10));
    assert_eq!(store.commit(), 1);
    submit(append(SHARD, 2..=2, 10));
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 1)));
    store.crash();
    assert_eq!(*told.lock(), [Ok(()), Err(WriteError::Closed)]);
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 1)));
    submit(append(SHARD, 2..=2, 10));
    store.commit();
    store.fail("the disk broke");
    submit(append(SHARD, 3..=3, 10));
    store.commit();
    assert!(matches!(told.lock().last(), Some(Err(WriteError::Failed(_)))));
}

#[test]
fn memory_may_keep_what_was_queued_and_what_a_failed_sync_had_written() {
    let store = MemoryStore::manual(Identity::new(CLUSTER, NODE));
    let submit = |write| store.submit(write, Box::new(drop));
    submit(append(SHARD, 1..=1, 10));
    submit(append(SHARD, 2..=2, 10));
    assert_eq!(store.at_risk(), 2);
    store.crash_keeping(1);
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 1)), "on disk, though not acknowledged");
    assert_eq!(store.at_risk(), 0);

    submit(append(SHARD, 2..=2, 10));
    store.fail("the disk broke");
    assert_eq!(store.shard_marks(SHARD).unwrap().last, Some(id(1, 1)));
    store.crash_keeping(store.at_risk());
    assert_eq!(
        store.shard_marks(SHARD).unwrap().last,
        Some(id(1, 2)),
        "a failed write is unknown, not absent"
    );
}

#[test]
fn memory_keeps_nothing_that_came_after_a_failed_sync() {
    let store = MemoryStore::manual(Identity::new(CLUSTER, NODE));
    let told = Arc::new(Mutex::new(Vec::new()));
    let submit = |write| {
        let told = Arc::clone(&told);
        store.submit(write, Box::new(move |result| told.lock().push(result.map(drop))));
    };
    submit(append(SHARD, 1..=4, 10));
    store.commit();
    submit(apply(SHARD, 1));
    store.fail("the disk broke");
    submit(apply(SHARD, 2));
    assert_eq!(told.lock().len(), 3, "refused at once");
    assert!(matches!(told.lock().last(), Some(Err(WriteError::Failed(_)))));
    store.commit();
    submit(apply(SHARD, 3));
    assert_eq!(store.at_risk(), 1, "only what waited when the sync failed");
    // Otherwise the third write would be kept without the second: a state that never existed.
    store.crash_keeping(usize::MAX);
    assert_eq!(store.shard_marks(SHARD).unwrap().applied.unwrap().id, id(1, 1));
    submit(apply(SHARD, 2));
    store.commit();
    assert_eq!(store.shard_marks(SHARD).unwrap().applied.unwrap().id, id(1, 2), "and a crash heals it");
}

#[test]
#[should_panic(expected = "a log has no holes")]
fn memory_refuses_a_hole() {
    let store = memory();
    write(&store, append(SHARD, 1..=3, 10)).unwrap();
    let _ = write(&store, append(SHARD, 5..=5, 10));
}

#[test]
#[should_panic(expected = "has its row before it")]
fn memory_refuses_state_ahead_of_the_log() {
    let store = memory();
    write(&store, append(SHARD, 1..=3, 10)).unwrap();
    let _ = write(&store, apply(SHARD, 4));
}
