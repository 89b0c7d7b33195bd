//! Chunks behave the same on disk and in memory, and survive crashes and damage.

use super::{CLUSTER, NODE, SHARD, append, copy, create, payload, reopen, write};
use crate::directory::entries;
use crate::{ChunkError, ChunkWriter, Chunks, Identity, MemoryStore, Store, Write};
use flotilla_types::chunk::{SealedBatch, Seek};
use flotilla_types::record::{RECORDS_FIELD, add_bytes, field};
use flotilla_types::{BatchHeader, Chunk, ChunkId, Offset, ShardId, StoredBatch, Term};
use std::fs;

const ID: ChunkId = ChunkId { term: Term(2), number: 7 };
const OTHER: ShardId = ShardId(1025);
const START: Seek = Seek::Offset(Offset(0));
const END: Offset = Offset(1000);

/// One record at offset `10 * number`. Every fourth is a tombstone, and timestamps are not in order.
fn sealed(number: i64) -> SealedBatch {
    let (mut record, mut body) = (Vec::new(), Vec::new());
    add_bytes(&mut record, field::KEY, b"key");
    if number % 4 != 1 {
        add_bytes(&mut record, field::VALUE, &payload(number as u64, 20_000));
    }
    add_bytes(&mut body, RECORDS_FIELD, &record);
    let batch = StoredBatch {
        base_offset: Offset(10 * number as u64),
        last_offset_delta: (number > 5).then_some(0),
        term: Term(1),
        append_time: 100 + number,
        header: BatchHeader { base_timestamp: 1 + number * 7 % 20, ..BatchHeader::new(1) }
            .with_checksum(&body),
        body: body.into(),
    };
    SealedBatch { batch, sealed_at: 500 + number }
}

fn writer(chunks: &Chunks, shard: ShardId, count: i64) -> ChunkWriter {
    let mut writer = chunks.create(shard, ID, Offset(0)).unwrap();
    for SealedBatch { batch, sealed_at } in (1..=count).map(sealed) {
        writer.push(&batch, sealed_at).unwrap();
    }
    writer
}

fn read(chunks: &Chunks, chunk: &Chunk, from: Seek) -> Result<Vec<SealedBatch>, ChunkError> {
    chunks.read(SHARD, chunk, from)?.collect()
}

fn receive(chunks: &Chunks, chunk: &Chunk, bytes: &[u8]) -> Result<(), ChunkError> {
    let mut received = chunks.receive(SHARD, chunk)?;
    bytes.chunks(50_000).try_for_each(|part| received.append(part))?;
    received.finish()
}

fn is_damaged<T>(result: Result<T, ChunkError>) -> bool {
    matches!(result, Err(ChunkError::Damaged { .. }))
}

fn on_both_stores(test: impl Fn(&dyn Store, &Chunks)) {
    let home = tempfile::tempdir().unwrap();
    let (disk, memory) = (create(home.path()), MemoryStore::new(Identity::new(CLUSTER, NODE)));
    test(&disk, &disk.chunks());
    test(&memory, &memory.chunks());
}

#[test]
fn reads_start_at_any_offset_or_time() {
    on_both_stores(|_, chunks| {
        let chunk = writer(chunks, SHARD, 20).finish(END).unwrap();
        assert_eq!(
            (chunk.end, chunk.records, chunk.first_append_time, chunk.last_append_time),
            (END, 20, 101, 120)
        );
        assert_eq!((chunk.max_timestamp, chunk.oldest_tombstone), (Some(20), Some(501)));
        let all: Vec<SealedBatch> = (1..=20).map(sealed).collect();
        for number in 1..=21usize {
            let earlier = all.iter().take_while(|sealed| sealed.batch.header.base_timestamp < number as i64);
            for (from, skipped) in [
                (Seek::Offset(Offset(10 * number as u64)), number - 1),
                (Seek::Offset(Offset(10 * number as u64 - 9)), number - 1),
                (Seek::AppendTime(100 + number as i64), number - 1),
                (Seek::Timestamp(number as i64), earlier.count()),
            ] {
                assert_eq!(read(chunks, &chunk, from).unwrap(), all[skipped..], "{from:?}");
            }
        }
        let empty = writer(chunks, SHARD, 0).finish(END).unwrap();
        assert_eq!(read(chunks, &empty, START), Ok(Vec::new()));
        assert!(is_damaged(chunks.check(SHARD, &chunk)), "another file has its name");
    });
}

#[test]
fn a_writer_predicts_its_size_and_rejects_offsets_out_of_order() {
    on_both_stores(|_, chunks| {
        let bytes = writer(chunks, SHARD, 10).finish(END).unwrap().bytes;
        let (mut shorter, last) = (writer(chunks, SHARD, 9), sealed(10).batch);
        assert!(shorter.has_room(&last, bytes) && !shorter.has_room(&last, bytes - 1));
        assert!(matches!(shorter.push(&sealed(9).batch, 0), Err(ChunkError::Invalid { .. })));
        assert!(matches!(shorter.finish(Offset(90)), Err(ChunkError::Invalid { .. })));
    });
}

#[test]
fn only_an_exact_copy_is_stored() {
    on_both_stores(|_, chunks| {
        let chunk = writer(chunks, OTHER, 20).finish(END).unwrap();
        let part = |position| chunks.read_bytes(OTHER, &chunk, position, 30_001).unwrap();
        let bytes: Vec<u8> = (0..chunk.bytes + 40_000).step_by(30_001).flat_map(part).collect();
        let mut flipped = bytes.clone();
        flipped[100_000] ^= 1;
        for bad in [flipped, bytes[..bytes.len() - 1].to_vec(), bytes.repeat(2), Vec::new()] {
            assert!(is_damaged(receive(chunks, &chunk, &bad)));
            assert_eq!(chunks.check(SHARD, &chunk), Err(ChunkError::Missing { shard: SHARD, id: ID }));
        }
        receive(chunks, &chunk, &bytes).unwrap();
        assert_eq!(read(chunks, &chunk, START).unwrap().len(), 20);
    });
}

#[test]
fn chunks_are_counted_and_are_removed_singly_or_with_their_shard() {
    on_both_stores(|store, chunks| {
        let [chunk, _] = [SHARD, OTHER].map(|shard| writer(chunks, shard, 60).finish(END).unwrap());
        assert!(store.disk().unwrap().used >= 2 * chunk.bytes);
        let unfinished = writer(chunks, OTHER, 10);
        write(store, Write::Destroy { shard: OTHER, tombstone: None }).unwrap();
        assert!(unfinished.finish(END).is_err());
        assert_eq!((chunks.list(SHARD), chunks.list(OTHER)), (Ok(vec![ID]), Ok(Vec::new())));
        let reader = chunks.read(SHARD, &chunk, START).unwrap();
        (0..2).for_each(|_| chunks.delete(SHARD, ID).unwrap());
        assert_eq!(reader.flatten().count(), 60);
        let unfinished = writer(chunks, SHARD, 1);
        store.close().unwrap();
        assert!(unfinished.finish(END).is_err());
        assert_eq!(chunks.list(SHARD), Ok(Vec::new()));
    });
}

#[test]
fn the_file_has_the_documented_layout_and_every_changed_byte_is_detected() {
    let home = tempfile::tempdir().unwrap();
    let store = create(home.path());
    let (chunks, path) = (store.chunks(), home.path().join("chunks/1024/2-7.chunk"));
    let chunk = writer(&chunks, SHARD, 1).finish(END).unwrap();
    let bytes = fs::read(&path).unwrap();
    assert_eq!(bytes[..40], [10, 1, 101, 501, 8].map(u64::to_le_bytes).concat());
    assert_eq!(bytes[40..48], [255, 255, 255, 255, 7, 0, 0, 0]);
    assert_eq!(&bytes[96..107], b"\x0a\x05\x1a\x03key\x67\0\0\0");
    assert_eq!(bytes[115..139], [11, 101, 8].map(u64::to_le_bytes).concat());
    assert_eq!(&bytes[139..], b"\x01\0\0\0flchunk1");
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (at % 8);
        fs::write(&path, changed).unwrap();
        assert!(is_damaged(chunks.verify(SHARD, &chunk)), "byte {at}");
        assert!(is_damaged(read(&chunks, &chunk, START)), "byte {at}");
        assert!(is_damaged(chunks.read_bytes(SHARD, &chunk, 0, 1)), "byte {at}");
    }
    write(&store, append(SHARD, 1..=1, 10)).unwrap();
    receive(&chunks, &chunk, &bytes).unwrap();
    assert_eq!(chunks.verify(SHARD, &chunk), Ok(()));
}

#[test]
fn a_start_removes_unfinished_files_and_chunks_without_a_replica() {
    let (home, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = create(home.path());
    write(&store, append(SHARD, 1..=1, 10)).unwrap();
    assert!(!home.path().join("chunks").exists(), "older builds do not know the directory");
    let [chunk, _] = [SHARD, OTHER].map(|shard| writer(&store.chunks(), shard, 2).finish(END).unwrap());
    let unfinished = writer(&store.chunks(), SHARD, 10);
    drop(store);
    copy(home.path(), crashed.path());
    drop(unfinished);
    let root = crashed.path().join("chunks");
    fs::create_dir(root.join("interrupted.removed")).unwrap();
    let store = reopen(crashed.path());
    assert_eq!(store.chunks().verify(SHARD, &chunk), Ok(()));
    // Wakes the thread that frees the space.
    write(&store, Write::Destroy { shard: ShardId(2000), tombstone: None }).unwrap();
    store.wait_for_compactions();
    assert_eq!(entries(&root).unwrap(), [root.join("1024")]);
    for directory in [&home, &crashed] {
        assert_eq!(entries(&directory.path().join("chunks/1024")).unwrap().len(), 1);
    }
}

#[test]
fn the_memory_store_simulates_power_cuts_a_full_disk_and_damage() {
    let store = MemoryStore::new(Identity::new(CLUSTER, NODE));
    let chunks = store.chunks();
    let chunk = writer(&chunks, SHARD, 20).finish(END).unwrap();
    let unfinished = writer(&chunks, OTHER, 10);
    chunks.delete(SHARD, ID).unwrap();
    store.crash();
    assert!(unfinished.finish(END).is_err());
    assert_eq!(chunks.verify(SHARD, &chunk), Ok(()), "the deletion was not synced");

    let (mut unfinished, full) = (writer(&chunks, OTHER, 5), ChunkError::Full { shard: OTHER });
    store.set_chunks_full(true);
    assert_eq!(unfinished.push(&sealed(6).batch, 0), Err(full.clone()));
    store.set_chunks_full(false);
    assert_eq!(unfinished.finish(END), Err(full), "a block is missing");
    assert_eq!(store.disk().unwrap().used, chunk.bytes);

    store.fail_reads(Some("too many open files"));
    assert!(matches!(chunks.check(SHARD, &chunk), Err(ChunkError::Io { .. })));
    store.fail_reads(None);
    assert!(store.damage_chunk(SHARD, ID));
    let results: Vec<bool> = chunks.read(SHARD, &chunk, START).unwrap().map(is_damaged).collect();
    assert_eq!(results, [true], "a reader does not skip damage");
    assert!(store.lose_chunk(SHARD, ID));
    store.crash();
    assert_eq!(chunks.list(SHARD), Ok(Vec::new()));
}
