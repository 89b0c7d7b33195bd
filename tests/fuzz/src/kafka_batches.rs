//! Kafka batches: every batch that passes validation can be converted for gRPC clients, and back.

use bytes::Bytes;
use flotilla_types::record::kafka::{self, Builder, Codec, testing};
use flotilla_types::record::{Parts, places};
use flotilla_types::{BatchHeader, Offset, StoredBatch, Term};

/// The input is a batch from its magic byte on. Its CRC is corrected, so that mutations reach the records.
pub fn run(data: &[u8]) {
    drop(kafka::parse(&data.to_vec().into()));
    let Ok(batch) = kafka::parse(&testing::framed(&testing::with_valid_crc(data))) else { return };
    if kafka::walk(&batch.body, &mut |_: u32, _: &[u8]| {}).is_err() {
        return;
    }
    let mut count = 0;
    for piece in stored(batch.header, batch.body).convert().expect("a valid batch converts") {
        assert!(piece.header.verify(&piece.body));
        for range in places(&piece.body).expect("a converted body is valid") {
            Parts::read(&piece.body[range]).expect("a converted record is valid");
            count += 1;
        }
        let back = kafka::from_native(&piece.body, piece.header.base_timestamp, None, None);
        let records = kafka::to_records(&back.expect("a valid body converts"));
        assert_eq!(records.as_deref(), Ok(&piece.body[..]));
    }
    assert_eq!(count, batch.header.record_count);
}

pub(crate) fn stored(header: BatchHeader, body: Bytes) -> StoredBatch {
    StoredBatch {
        base_offset: Offset(0),
        last_offset_delta: None,
        term: Term(1),
        append_time: 1,
        header,
        body,
    }
}

/// One batch in each encoding.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut builder = Builder::new(1000);
    builder.push(0, 0, Some(b"key"), Some(b"value"), &[(b"traceparent".as_slice(), None)]);
    builder.push(1, 1 << 40, None, None, &[]);
    let body = builder.finish();
    Codec::ALL
        .into_iter()
        .map(|codec| testing::compressed(&body, codec))
        .chain([testing::xerial(&body)])
        .collect()
}
