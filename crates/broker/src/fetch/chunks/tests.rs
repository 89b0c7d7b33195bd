//! Every reader on sealed partitions. The tests write the chunks themselves, to control the gaps and the timing.

use crate::admin::Trim;
use crate::fetch::kafka::tests::{abort, consume, flush, open_transaction, produce_kafka, start};
use crate::fetch::kafka_offsets::{Position, Query};
use crate::fetch::range::RangeReader;
use crate::fetch::source::{ReadRequest, Stored};
use crate::fetch::tests::gaps::{END, ISOLATIONS, SHAPES, shard, topic};
use crate::fetch::{FetchedBatch, FetchedPartition, Isolation, Request};
use crate::testing::{Node, batch, batch_of, context, fetch_request};
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_machine::partitions::Seal;
use flotilla_machine::{Command, Outcome};
use flotilla_store::{MemoryStore, Store};
use flotilla_types::chunk::Seek;
use flotilla_types::record::kafka::{self, Builder, Codec, testing};
use flotilla_types::{
    BatchFormat, ChunkId, Clock, Compression, FeatureLevel, Offset, PartitionId, Reason, record,
};
use std::time::Duration;
use tokio::time::sleep;

const FORMATS: [BatchFormat; 2] = [BatchFormat::Native, BatchFormat::Kafka];
/// The timestamp of the record at each offset.
const TIMESTAMPS: [i64; END as usize] = [20, 10, 30, 50, 15, 40, 90, 70, 60, 70, 25, 80];

/// Appends three compressed batches of four records at different times.
async fn filled(format: BatchFormat) -> Node {
    let node = start().await;
    for base in [0_u8, 4, 8] {
        let mut builder = Builder::new(1);
        for offset in base..base + 4 {
            let delta = TIMESTAMPS[usize::from(offset)] - 1;
            builder.push((offset - base).into(), delta, Some(b"key"), Some(&[offset]), &[]);
        }
        let body = builder.finish();
        if format == BatchFormat::Kafka {
            produce_kafka(&node, &testing::compressed(&body, Codec::Gzip)).await;
        } else {
            let mut request =
                batch_of(&topic(), &kafka::to_records(&body).unwrap(), 4, Compression::Lz4, None);
            (request.header.base_timestamp, request.has_checksum) = (1, false);
            node.produce(request).await.unwrap();
        }
        sleep(Duration::from_millis(5)).await;
    }
    node
}

/// Replaces all chunks by new ones that end at `ends` and have the committed records at the offsets `kept`.
pub(crate) async fn seal(node: &Node, ends: &[u64], kept: &[u64]) -> Vec<ChunkId> {
    node.await_level(FeatureLevel::LATEST).await;
    let (shard, now) = (shard(node), node.clock.wall());
    shard.propose(Command::Checkpoint { now }, Bytes::new()).await.unwrap();
    let remove: Vec<ChunkId> =
        shard.read(|state| state.partition().unwrap().chunks().iter().map(|chunk| chunk.id).collect());
    let (mut add, mut from) = (Vec::new(), Offset(0));
    for (number, end) in (remove.last().map_or(1, |id| id.number + 1)..).zip(ends.iter().copied().map(Offset))
    {
        let (batches, _) =
            node.broker.reader.read_committed_stored(&shard, from, end, 64 << 10).await.unwrap();
        let id = ChunkId { term: shard.leadership().term, number };
        let mut writer = node.store.chunks().create(shard.id(), id, from).unwrap();
        for batch in batches {
            if let Some(thinned) = batch.thin(|record| kept.contains(&record.offset.get())).unwrap() {
                writer.push(&thinned, now).unwrap();
            }
        }
        add.push(writer.finish(end).unwrap());
        from = end;
    }
    let ids = add.iter().map(|chunk| chunk.id).collect();
    let command = Command::Seal(Seal { remove, add, sealed_to: from, entries_start: from, now });
    assert_eq!(shard.propose(command, Bytes::new()).await.unwrap(), Outcome::Sealed);
    ids
}

fn request(from: u64) -> Request {
    fetch_request(&[(&topic(), 0, from)])
}

async fn fetch(node: &Node, api: BatchFormat, request: Request) -> FetchedPartition {
    match api {
        BatchFormat::Native => node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0),
        BatchFormat::Kafka => node.broker.fetch_kafka(&context(), request).await.remove(0),
    }
}

fn offsets(batch: &FetchedBatch) -> Vec<u64> {
    let mut plain = Vec::new();
    batch.decode(&mut plain).unwrap();
    let records = record::locate(&plain, batch.base_offset, batch.last_offset_delta).unwrap();
    records.iter().map(|record| record.offset.get()).collect()
}

/// The offsets that a client of `api` delivers until it reaches the end. Each response must advance its position.
async fn read_to_end(node: &Node, api: BatchFormat, mut request: Request) -> Vec<u64> {
    let mut delivered = Vec::new();
    while request.partitions[0].offset < shard(node).progress().high_watermark {
        let from = request.partitions[0].offset.get();
        let response = fetch(node, api, request.clone()).await;
        assert_eq!(response.error, None);
        let (mut read, next) = match api {
            BatchFormat::Native => {
                (response.batches.iter().flat_map(offsets).collect(), response.next_offset.get())
            }
            BatchFormat::Kafka => consume(&response),
        };
        assert!(next > from, "stalled at {from}");
        read.retain(|offset| *offset >= from);
        if request.isolation == Isolation::ReadUncommitted {
            assert!(response.sparse || read.len() as u64 == next - from, "clients reject undeclared gaps");
        }
        delivered.extend(read);
        request.partitions[0].offset = Offset(next);
    }
    delivered
}

async fn check_fetches(node: &Node, kept: &[u64], case: &str) {
    for from in 0..END {
        let expected = &kept[kept.partition_point(|offset| *offset < from)..];
        for (api, isolation) in FORMATS.into_iter().flat_map(|api| ISOLATIONS.map(|level| (api, level))) {
            for max_bytes in [0, 1, 300] {
                let read = read_to_end(node, api, Request { max_bytes, isolation, ..request(from) }).await;
                assert_eq!(read, expected, "{case}: {api:?} from {from}, {isolation:?}, {max_bytes} bytes");
            }
        }
        let filter = Some(Filter::parse("key == 'key'").unwrap());
        for request in [Request { sparse: false, ..request(from) }, Request { filter, ..request(from) }] {
            assert_eq!(
                read_to_end(node, BatchFormat::Native, request).await,
                expected,
                "{case}: from {from}"
            );
        }
    }
}

async fn check_ranges(node: &Node, kept: &[u64], case: &str) {
    for (is_backward, end) in (1..=END).flat_map(|end| [(false, end), (true, end)]) {
        let (isolation, unread) = (Isolation::ReadCommitted, Offset(0)..Offset(end));
        let mut range =
            RangeReader { shard: shard(node), isolation, is_backward, unread, max_bytes: 600, window: 1 };
        let mut read = Vec::new();
        for _ in 0..2 * END {
            for slice in range.read(&node.broker.reader).await.unwrap() {
                read.extend(
                    offsets(&slice.batch).into_iter().filter(|at| slice.offsets.contains(&Offset(*at))),
                );
            }
        }
        read.sort_unstable();
        assert!(range.unread.is_empty(), "{case}: stalled at {:?}", range.unread);
        assert_eq!(
            read,
            kept[..kept.partition_point(|at| *at < end)],
            "{case}: to {end}, backward {is_backward}"
        );
    }
}

async fn check_times(node: &Node, original: &[FetchedBatch], kept: &[u64], case: &str) {
    let (reader, id) = (&node.broker.reader, shard(node).id());
    let find = async |position: Position| {
        let query = Query { topic: topic(), partition: PartitionId(0), leader_epoch: None, position };
        let found =
            reader.list_kafka_offsets(vec![query], Isolation::ReadCommitted, |_| None).await.remove(0);
        assert_eq!(found.error, None);
        found.offset.map(Offset::get)
    };
    let timestamp = |offset: &u64| TIMESTAMPS[*offset as usize];
    for time in (0..100).step_by(5) {
        let expected = kept.iter().copied().find(|offset| timestamp(offset) >= time);
        assert_eq!(find(Position::Timestamp(time)).await, expected, "{case}: timestamp {time}");
    }
    assert_eq!(
        find(Position::MaxTimestamp).await,
        kept.iter().copied().rev().max_by_key(timestamp),
        "{case}"
    );
    for batch in original {
        let next =
            kept.iter().find(|at| **at >= batch.base_offset.get()).map(|at| &original[*at as usize / 4]);
        let found = reader.offset_at(id, batch.append_time).await.unwrap();
        assert_eq!(found, next.map(|next| (next.base_offset, next.append_time)), "{case}");
        let time = reader.append_time_of(id, batch.base_offset, Offset(END)).await;
        assert_eq!(time, next.map(|next| next.append_time), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_reader_returns_exactly_the_remaining_records() {
    for (format, (shape, remaining)) in
        FORMATS.into_iter().flat_map(|format| SHAPES.map(|shape| (format, shape)))
    {
        let node = filled(format).await;
        // These fetches also fill the conversion cache with whole batches.
        let original = fetch(&node, BatchFormat::Native, request(0)).await.batches;
        fetch(&node, BatchFormat::Kafka, request(0)).await;
        for ends in [&[8][..], &[4, 8, END], &[END]] {
            seal(&node, ends, remaining).await;
            let kept: Vec<u64> =
                (0..END).filter(|at| remaining.contains(at) || Some(at) >= ends.last()).collect();
            let case = format!("{format:?}, {shape}, chunks to {ends:?}");
            check_fetches(&node, &kept, &case).await;
            check_ranges(&node, &kept, &case).await;
            check_times(&node, &original, &kept, &case).await;
        }
        assert_eq!(node.broker.core.metrics.corrupt_reads.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_at_the_end_is_reported_without_waiting() {
    let node = filled(BatchFormat::Native).await;
    seal(&node, &[END], &[0]).await;
    for api in FORMATS {
        let read = read_to_end(&node, api, Request { max_wait: Duration::from_secs(10), ..request(1) }).await;
        assert_eq!((read.len(), node.broker.core.metrics.fetch_waits.get()), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_a_seal_overtakes_is_repeated_on_the_chunks() {
    for (isolation, purged) in ISOLATIONS.into_iter().flat_map(|level| [(level, 0), (level, 2)]) {
        let node = start().await;
        abort(&node, open_transaction(&node).await).await;
        for value in ["c", "d"] {
            node.produce(batch(&topic(), &[value], None)).await.unwrap();
        }
        flush(&node).await;
        let (reader, shard) = (&node.broker.reader, shard(&node));
        let all = ReadRequest::new(shard.id(), Offset(0)..Offset(4), 4096);
        let mut stale = reader.read(&shard, all).await.unwrap();
        // A pending read-ahead suspends the fetch while it reads the log.
        let sender = reader.ahead.begin(shard.id(), Offset(0)).unwrap();
        let overtake = async {
            while reader.ahead.begin(shard.id(), Offset(0)).is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            seal(&node, &[3], &[0, 1, 2]).await;
            sender.send(Stored { batches: stale.batches[purged..].to_vec(), ..Stored::default() }).unwrap();
        };
        let read = read_to_end(&node, BatchFormat::Native, Request { isolation, ..request(0) });
        assert_eq!(tokio::join!(read, overtake).0, [2, 3], "{isolation:?}, {purged} purged");
        assert!(!reader.keep_committed(&shard, &mut stale), "the aborted transaction is forgotten");
        assert_eq!(node.broker.core.metrics.corrupt_reads.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sealed_transaction_stays_committed() {
    let node = start().await;
    let holder = open_transaction(&node).await;
    node.broker.end_transaction(&context(), holder, true).await.unwrap();
    assert_eq!(node.fetch(&topic(), 0, Duration::from_secs(10)).await.next_offset, Offset(2));
    seal(&node, &[2], &[1]).await;
    for api in FORMATS {
        assert_eq!(read_to_end(&node, api, request(0)).await, [1]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_chunk_fails_only_its_offsets_and_is_not_skipped() {
    for fault in [MemoryStore::lose_chunk, MemoryStore::damage_chunk] {
        let node = filled(BatchFormat::Native).await;
        let (chunks, id) = (seal(&node, &[4, 8, END], &[1, 5, 9]).await, shard(&node).id());
        assert!(fault(&node.store, id, chunks[1]));
        for api in FORMATS {
            for (from, next, reason) in [(0, 4, None), (4, 4, Some(Reason::StorageFailure)), (8, END, None)] {
                let response = fetch(&node, api, request(from)).await;
                assert_eq!(
                    (response.next_offset, response.error.map(|error| error.reason)),
                    (Offset(next), reason)
                );
            }
        }
        let reported = async {
            while !node.broker.core.notices.chunks.is_incomplete(id) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reported).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn trimmed_chunks_are_out_of_range_and_not_a_gap() {
    let node = filled(BatchFormat::Kafka).await;
    seal(&node, &[4, 8], &[1, 4, 7]).await;
    for (before, expected) in [(5, &[7, 8, 9, 10, 11][..]), (10, &[10, 11][..])] {
        let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(before)) };
        assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
        for api in FORMATS {
            assert_eq!(
                fetch(&node, api, request(before - 1)).await.error.unwrap().reason,
                Reason::OffsetOutOfRange
            );
            assert_eq!(read_to_end(&node, api, request(before)).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_deleted_after_its_selection_is_neither_a_gap_nor_damage() {
    let node = filled(BatchFormat::Native).await;
    seal(&node, &[END], &[1, 5, 9]).await;
    let (shard, from) = (shard(&node), Offset(0));
    let all = ReadRequest::new(shard.id(), from..Offset(END), 4096);
    let selected = super::select(&shard, all, Seek::Offset(from)).unwrap().0.unwrap();
    seal(&node, &[END], &[5, 9]).await;
    node.store.chunks().delete(shard.id(), selected.id).unwrap();
    let memory = std::sync::Arc::new(node.broker.read_memory().charge(0));
    let read = node.broker.reader.read_selected(&shard, selected, all, Seek::Offset(from), &memory).await;
    assert!(read.unwrap().is_none());
    assert_eq!(read_to_end(&node, BatchFormat::Native, request(0)).await, [5, 9]);
    assert_eq!(node.broker.core.metrics.corrupt_reads.get(), 0);
}
