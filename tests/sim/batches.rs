//! Batches of numbered values, and what is in those that come back.

use flotilla_broker::fetch::FetchedBatch;
use flotilla_broker::produce::Request;
use flotilla_broker::testing::{batch_of, body};
use flotilla_types::record::{field, without};
use flotilla_types::{Compression, PartitionId, ProducerStamp, TopicName};

/// A serialised record's time, with which it begins.
const TIMESTAMP: [u8; 2] = [0x10, 5];

/// The key of a value's record, of so many keys.
pub fn key(value: u64, keys: u64) -> u64 {
    value % keys
}

/// A batch of these values, with one of so many keys each; 0 = without keys.
pub fn request(
    topic: &TopicName,
    partition: PartitionId,
    values: &[u64],
    stamp: Option<ProducerStamp>,
    keys: u64,
) -> Request {
    let mut records = Vec::new();
    for value in values {
        let text = flotilla_tests::workload::encode(*value, 24 + (value % 60) as usize);
        let mut record = TIMESTAMP.to_vec();
        if keys > 0 {
            record.extend([0x1a, 1, key(*value, keys) as u8]);
        }
        record.extend([0x22, text.len() as u8]);
        record.extend(&text[..]);
        records.push(record);
    }
    Request { partition, ..batch_of(topic, &body(&records), values.len() as u32, Compression::None, stamp) }
}

/// The same as a part of a transaction.
pub fn transactional(mut request: Request, id: &flotilla_types::TransactionalId) -> Request {
    request.transactional_id = Some(id.clone());
    request.header.transactional = true;
    request.header = request.header.with_checksum(&request.body);
    request
}

/// The value of a serialised record of ours. Dead letters have no time.
pub fn value(record: &[u8]) -> u64 {
    let record = without(record, |number, _| number == field::OFFSET_DELTA).expect("a record of ours");
    let timeless = record.strip_prefix(&TIMESTAMP).unwrap_or(&record);
    let text = match timeless {
        [0x1a, 1, _, 0x22, len, text @ ..] | [0x22, len, text @ ..] if text.len() == usize::from(*len) => {
            text
        }
        _ => panic!("{record:?} is no record of ours"),
    };
    flotilla_tests::workload::decode(text)
}

/// Offset and value of each record of a batch.
pub fn records(batch: &FetchedBatch) -> Vec<(u64, u64)> {
    let found = flotilla_types::record::locate(&batch.body, batch.base_offset, batch.last_offset_delta);
    let found = found.expect("a batch of ours");
    assert_eq!(found.len(), batch.header.record_count as usize, "a batch of ours");
    assert_eq!(found.last().map(|last| last.bytes.end), Some(batch.body.len()), "a batch of ours");
    found.into_iter().map(|record| (record.offset.get(), value(&batch.body[record.bytes]))).collect()
}

/// Offset and value of each record at or after an offset.
pub fn records_from(batches: &[FetchedBatch], from: u64) -> Vec<(u64, u64)> {
    batches.iter().flat_map(records).filter(|(offset, _)| *offset >= from).collect()
}
