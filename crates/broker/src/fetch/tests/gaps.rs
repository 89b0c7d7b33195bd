//! Every reader on every shape of gap. A [`BatchSource`] that removes records stands in for compaction.

use crate::admin::Trim;
use crate::fetch::read::Page;
use crate::fetch::source::{ReadRequest, Stored};
use crate::fetch::*;
use crate::testing::{Node, batch, body, config, context, fetch_request};
use flotilla_store::Store;
use flotilla_types::random::{Random, Seeded};
use flotilla_types::record::{self, field};
use flotilla_types::topic::TopicSettings;
use flotilla_types::trace::{SpanId, TRACEPARENT, TraceContext, TraceId};
use flotilla_types::{
    Action, BatchFormat, BatchHeader, Compression, Failure, PartitionId, Reason, TopicName, compression,
};

/// Three batches of four records were appended.
pub(crate) const END: u64 = 12;
pub(in crate::fetch) const ISOLATIONS: [Isolation; 2] =
    [Isolation::ReadCommitted, Isolation::ReadUncommitted];

/// Each gap shape, with the offsets that remain.
pub(crate) const SHAPES: [(&str, &[u64]); 9] = [
    ("no gap", &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]),
    ("inside a batch", &[0, 1, 2, 3, 4, 7, 8, 9, 10, 11]),
    ("start of a batch", &[0, 1, 2, 3, 6, 7, 8, 9, 10, 11]),
    ("end of a batch", &[0, 1, 2, 3, 4, 5, 8, 9, 10, 11]),
    ("between batches", &[0, 1, 2, 3, 8, 9, 10, 11]),
    ("start of the log", &[5, 6, 7, 8, 9, 10, 11]),
    ("end of the log", &[0, 1, 2, 3, 4]),
    ("every other record", &[1, 3, 5, 7, 9, 11]),
    ("no records", &[]),
];

/// Serves `batches`, and declares the gaps below `sparse_end`.
struct Thinned {
    batches: Vec<FetchedBatch>,
    sparse_end: Offset,
}

impl BatchSource for Thinned {
    fn read(&self, _: &dyn Store, request: ReadRequest) -> Result<Stored, Error> {
        let batches =
            self.batches.iter().filter(|batch| batch.end_offset() > request.from).cloned().collect();
        Ok(Stored { batches, sparse_end: self.sparse_end, next_weight: 0 }.cut(request))
    }
}

pub(in crate::fetch) fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

pub(crate) async fn node() -> Node {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    for _ in 0..END / 4 {
        node.produce(batch(&topic(), &["a", "b", "c", "d"], None)).await.unwrap();
    }
    node
}

pub(crate) fn shard(node: &Node) -> Arc<Shard> {
    let id = node.broker.routes().partitions().next().unwrap().2.shard;
    node.broker.core.shard(id).unwrap()
}

/// The trace context of the record at `offset`, which identifies it.
fn parent(offset: u64) -> TraceContext {
    TraceContext { trace: TraceId::new(1).unwrap(), span: SpanId::new(offset + 1).unwrap(), sampled: true }
}

/// Whether `record` is the serialized record that was appended at `offset`.
pub(crate) fn is_record_at(record: &[u8], offset: u64) -> bool {
    record::Parts::read(record).unwrap().traceparent == Some(parent(offset).to_string().as_bytes())
}

/// What remains of the three batches if only `offsets` are kept.
pub(crate) fn thinned(offsets: &[u64], value_bytes: usize) -> Vec<FetchedBatch> {
    let thin = |kept: &[u64]| {
        let base = kept[0] / 4 * 4;
        let last = (kept[kept.len() - 1] - base) as u32;
        let last_offset_delta = (last as usize >= kept.len()).then_some(last);
        let encode = |offset: &u64| {
            let mut bytes = Vec::new();
            if last_offset_delta.is_some() {
                record::add_number(&mut bytes, field::OFFSET_DELTA, (offset - base) as i64);
            }
            record::add_bytes(&mut bytes, field::VALUE, &vec![7; value_bytes]);
            record::add_header(&mut bytes, TRACEPARENT, parent(*offset).to_string().as_bytes());
            bytes
        };
        let records: Vec<Vec<u8>> = kept.iter().map(encode).collect();
        let compression = [Compression::None, Compression::Lz4, Compression::Zstd][base as usize / 4];
        let bytes = compression::compress(compression, &body(&records));
        let header = BatchHeader { compression, ..BatchHeader::new(kept.len() as u32) }.with_checksum(&bytes);
        let base_offset = Offset(base);
        FetchedBatch {
            base_offset,
            last_offset_delta,
            term: Term(1),
            append_time: 1,
            header,
            body: bytes.into(),
        }
    };
    offsets.chunk_by(|a, b| a / 4 == b / 4).map(thin).collect()
}

/// A reader of the node that has an empty tail cache and reads `batches`.
pub(crate) fn reader(node: &Node, batches: Vec<FetchedBatch>, sparse_end: u64) -> Reader {
    let tail = Arc::new(Tail::new(0, metrics::Metrics::default()));
    let source: Arc<dyn BatchSource> = Arc::new(Thinned { batches, sparse_end: Offset(sparse_end) });
    Reader { source, ..Reader::new(node.broker.reader.core.clone(), tail, Arc::default()) }
}

/// The offsets from `from` on, as a client with or without `sparse` derives them. Checks each against its record.
fn decode(batches: &[FetchedBatch], from: u64, sparse: bool) -> Vec<u64> {
    let mut offsets = Vec::new();
    for batch in batches {
        assert!(batch.header.verify(&batch.body));
        let mut plain = Vec::new();
        compression::decompress(batch.header.compression, &batch.body, &mut plain).unwrap();
        if !sparse {
            // Fails on an `offset_delta` or a wrong count.
            record::walk(&plain, batch.header.record_count, &mut |_, _: &[u8]| ()).unwrap();
        }
        for located in record::locate(&plain, batch.base_offset, batch.last_offset_delta).unwrap() {
            let offset = located.offset.get();
            assert!(is_record_at(&plain[located.bytes], offset), "offset {offset}");
            offsets.push(offset);
        }
    }
    offsets.retain(|offset| *offset >= from);
    offsets
}

/// Fetches until an error occurs or the position stops. Returns the offsets, the final position and the error.
async fn consume(reader: &Reader, mut request: Request) -> (Vec<u64>, u64, Option<Failure>) {
    let mut offsets = Vec::new();
    loop {
        let from = request.partitions[0].offset.get();
        let fetched = reader.fetch(&context(), request.clone()).await.unwrap().remove(0);
        let next = fetched.next_offset.get();
        if fetched.error.is_some() || next == from {
            assert!(fetched.batches.is_empty(), "{fetched:?}");
            return (offsets, from, fetched.error);
        }
        let read = decode(&fetched.batches, from, request.sparse);
        if request.isolation == Isolation::ReadUncommitted && !fetched.sparse {
            assert_eq!(read, (from..next).collect::<Vec<_>>(), "clients reject undeclared gaps");
        }
        offsets.extend(read);
        request.partitions[0].offset = fetched.next_offset;
    }
}

fn request(from: u64, isolation: Isolation, sparse: bool) -> Request {
    Request { isolation, sparse, ..fetch_request(&[(&topic(), 0, from)]) }
}

/// Runs every reader from every position on a partition in which only `offsets` remain.
async fn check_readers(node: &Node, shape: &str, offsets: &[u64]) {
    let batches = thinned(offsets, 1);
    let reader = reader(node, batches.clone(), END);
    for from in 0..END {
        let remaining: Vec<u64> = offsets.iter().copied().filter(|offset| *offset >= from).collect();
        let gap = (from..END).find(|offset| !offsets.contains(offset));
        for isolation in ISOLATIONS {
            for (sparse, max_bytes) in
                [(true, 0), (true, 1), (true, 600), (false, 0), (false, 1), (false, 600)]
            {
                let fetch = Request { max_bytes, ..request(from, isolation, sparse) };
                let (read, position, error) = consume(&reader, fetch).await;
                let stop = gap.filter(|_| !sparse && isolation == Isolation::ReadUncommitted);
                let end = stop.unwrap_or(END);
                let expected: Vec<u64> = remaining.iter().copied().filter(|offset| *offset < end).collect();
                assert_eq!(
                    (read, position, error.map(|failure| failure.reason)),
                    (expected, end, stop.map(|_| Reason::UnsupportedVersion)),
                    "{shape}: from {from}, {isolation:?}, sparse {sparse}, {max_bytes} bytes"
                );
            }
        }

        let Page { batches: read, end, .. } = reader
            .read_committed(&shard(node), Offset(from)..Offset(END), 1 << 20, BatchFormat::Native)
            .await
            .unwrap();
        assert_eq!(
            (&decode(&read, from, true), end),
            (&remaining, Offset(END)),
            "{shape}: queue from {from}"
        );

        let noted = Noted { base_offset: Offset(0), above: parent(END), committed: Monotonic::default() };
        let spans: Vec<_> =
            batches.iter().flat_map(|b| deliveries::contexts(b, &noted, Offset(from))).collect();
        let expected: Vec<_> =
            remaining.iter().map(|offset| (Offset(*offset), parent(*offset), None)).collect();
        assert_eq!(spans, expected, "{shape}: spans from {from}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_reader_returns_the_original_offsets_around_every_gap() {
    let node = node().await;
    for (shape, offsets) in SHAPES {
        check_readers(&node, shape, offsets).await;
    }
    for seed in 0..20 {
        let random = Seeded::new(seed);
        let offsets: Vec<u64> = (0..END).filter(|_| random.below(3) > 0).collect();
        check_readers(&node, &format!("seed {seed}"), &offsets).await;
    }
    assert_eq!(node.broker.core.metrics.corrupt_reads.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_gap_that_the_source_does_not_declare_is_never_skipped() {
    let node = node().await;
    for &(shape, offsets) in &SHAPES[1..] {
        let gap = (0..END).find(|offset| !offsets.contains(offset)).unwrap();
        // Missing records at the end look like records that are not stored yet.
        let is_corrupt = offsets.last().is_some_and(|last| *last > gap);
        for (sparse_end, max_bytes) in [(0, 0), (0, 1), (gap, 0), (gap, 1)] {
            let reader = reader(&node, thinned(offsets, 1), sparse_end);
            for isolation in ISOLATIONS {
                let before = node.broker.core.metrics.corrupt_reads.get();
                let fetch = Request { max_bytes, ..request(0, isolation, true) };
                let (_, position, error) = consume(&reader, fetch).await;
                assert!(position <= gap, "{shape}: position {position}");
                assert_eq!(error.map(|e| e.reason), is_corrupt.then_some(Reason::StorageFailure), "{shape}");
                assert_eq!(
                    node.broker.core.metrics.corrupt_reads.get() - before,
                    u64::from(is_corrupt),
                    "{shape}"
                );
            }
            let queue = reader
                .read_committed(&shard(&node), Offset(gap)..Offset(END), 1 << 20, BatchFormat::Native)
                .await;
            assert_eq!(queue.ok().map(|page| page.end), (!is_corrupt).then_some(Offset(gap)), "{shape}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_for_an_old_client_names_the_gap_and_the_remedy() {
    let node = node().await;
    let reader = reader(&node, thinned(&[0, 3], 1), END);
    let (_, _, error) = consume(&reader, request(0, Isolation::ReadUncommitted, false)).await;
    let failure = error.unwrap();
    assert_eq!((failure.reason, failure.action), (Reason::UnsupportedVersion, Action::Fail));
    assert_eq!(
        failure.message,
        "partition orders/0 has a gap at offset 1, which this client cannot read with read uncommitted isolation: \
         upgrade the client, use read committed isolation, or seek to offset 3"
    );
    assert!(failure.metadata.contains(&("offset", "1".to_owned())), "{failure:?}");
    assert!(failure.metadata.contains(&("next_offset", "3".to_owned())), "{failure:?}");
}

#[tokio::test(start_paused = true)]
async fn runs_are_limited_in_size_and_count_towards_the_response_limit() {
    let node = node().await;
    let reader = reader(&node, thinned(&[5, 6, 7], 600 << 10), END);
    let mut fetch = request(0, Isolation::ReadCommitted, false);
    fetch.partitions[0].max_bytes = 1500 << 10;
    let fetched = reader.fetch(&context(), fetch).await.unwrap().remove(0);
    assert_eq!((decode(&fetched.batches, 0, false), fetched.batches.len()), (vec![5, 6], 2));
    assert_eq!(fetched.next_offset, Offset(7));
}

#[tokio::test(start_paused = true)]
async fn a_trim_into_a_batch_with_gaps_keeps_its_later_records() {
    let node = node().await;
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(6)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    let mut batches = thinned(&[4, 7], 1);
    batches[0].header =
        BatchHeader { transactional: true, ..batches[0].header }.with_checksum(&batches[0].body);
    let reader = reader(&node, batches, END);
    assert_eq!(consume(&reader, request(6, Isolation::ReadCommitted, true)).await, (vec![7], END, None));
}

#[tokio::test(start_paused = true)]
async fn a_purge_during_a_read_is_not_corruption_and_a_fetch_does_not_skip_it() {
    for (isolation, sparse) in ISOLATIONS.into_iter().flat_map(|level| [(level, false), (level, true)]) {
        let node = node().await;
        let (shard, batches) = (shard(&node), thinned(&[8, 9, 10, 11], 1));
        let reader = reader(&node, batches.clone(), 0);
        // A pending read-ahead suspends the fetch after it has checked the log start.
        let sender = reader.ahead.begin(shard.id(), Offset(0)).unwrap();
        let purge = async {
            // Succeeds once the fetch has taken the pending read.
            while reader.ahead.begin(shard.id(), Offset(0)).is_none() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(8)) };
            assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
            sender.send(Stored { batches, ..Stored::default() }).unwrap();
        };
        let ((read, position, error), ()) =
            tokio::join!(consume(&reader, request(0, isolation, sparse)), purge);
        assert_eq!(
            (read, position, error.map(|failure| failure.reason)),
            (vec![], 0, Some(Reason::OffsetOutOfRange)),
            "{isolation:?}, sparse {sparse}"
        );

        // Queue groups and dead-letter scans continue at the log start.
        let Page { batches: read, end, .. } = reader
            .read_committed(&shard, Offset(0)..Offset(END), 1 << 20, BatchFormat::Native)
            .await
            .unwrap();
        assert_eq!((decode(&read, 0, true), end), (vec![8, 9, 10, 11], Offset(END)));
        assert_eq!(node.broker.core.metrics.corrupt_reads.get(), 0);
    }
}
