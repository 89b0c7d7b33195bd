//! Fetched batches become records: the checksum is verified, the body unpacked, and every offset accounted for.

use crate::error::{Error, Result};
use crate::record::{ConsumedRecord, Header, RecordTimes};
use crate::traces::Received;
use bytes::Bytes;
use flotilla_proto::convert::records::{Fetched, fetched_from_wire};
use flotilla_proto::v1;
use flotilla_types::offset::RecordOffsets;
use flotilla_types::{Compression, Offset, PartitionId, Reason, Term, TopicName, compression};
use prost::Message;

/// What a fetch brought, read.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) records: Vec<ConsumedRecord>,
    /// Where to go on.
    pub(crate) next: Offset,
    /// The leader epoch in which `next` was reached.
    pub(crate) epoch: Option<Term>,
    /// Bytes of the bodies, unpacked.
    pub(crate) bytes: usize,
    /// Set if compaction may have removed records. Those that replace them are below this offset.
    pub(crate) compacted_end: Option<Offset>,
}

impl Read {
    /// A result without records.
    pub(crate) fn empty(next: Offset, epoch: Option<Term>) -> Self {
        Self { records: Vec::new(), next, epoch, bytes: 0, compacted_end: None }
    }
}

/// Whether a response may have gaps in its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Density {
    /// A missing offset is an error.
    Dense,
    /// The leader omits aborted records, or has declared that records were removed.
    Filtered,
}

/// Decodes the records from `position` on. The first batch may start before it.
pub(crate) fn read(
    topic: &TopicName,
    partition: PartitionId,
    position: Offset,
    density: Density,
    batches: Vec<v1::RecordBatch>,
) -> Result<Read> {
    let mut read = Read::empty(position, None);
    for wire in batches {
        let broken_at = wire.base_offset;
        let corrupt = |why: String| {
            let message = format!("partition {topic}/{partition}, batch at offset {broken_at}: {why}");
            Error::fatal(Reason::CorruptBatch, message)
                .with("topic", topic)
                .with("partition", partition)
                .with("offset", broken_at)
        };
        let fetched = fetched_from_wire(wire).map_err(|invalid| corrupt(invalid.to_string()))?;
        if !fetched.batch.header.verify(&fetched.batch.body) {
            return Err(corrupt("CRC32C does not match".to_owned()));
        }
        let body = unpack(&fetched).map_err(&corrupt)?;
        read.bytes += body.len();
        let records = v1::Records::decode(body).map_err(|error| corrupt(error.to_string()))?.records;
        if records.len() != fetched.batch.header.record_count as usize {
            let said = fetched.batch.header.record_count;
            return Err(corrupt(format!(
                "the header declares {said} records, but the body has {}",
                records.len()
            )));
        }
        let mut offsets = RecordOffsets::new(fetched.base_offset);
        for record in records {
            let offset = offsets.advance(record.offset_delta).map_err(|error| corrupt(error.to_string()))?;
            if offset < read.next {
                continue;
            }
            if offset > read.next && density == Density::Dense {
                let place = if offset == fetched.base_offset { "before" } else { "in" };
                return Err(corrupt(format!(
                    "offsets {} to {} are missing {place} it",
                    read.next,
                    offset.get() - 1
                )));
            }
            read.records.push(consumed(topic, partition, offset, &fetched, record));
            read.next = offset.next();
            read.epoch = Some(fetched.term);
        }
    }
    Ok(read)
}

fn unpack(fetched: &Fetched) -> std::result::Result<Bytes, String> {
    let batch = &fetched.batch;
    if batch.header.compression == Compression::None {
        return Ok(batch.body.clone());
    }
    let mut raw = Vec::new();
    compression::decompress(batch.header.compression, &batch.body, &mut raw).map_err(|e| e.to_string())?;
    Ok(raw.into())
}

fn consumed(
    topic: &TopicName,
    partition: PartitionId,
    offset: Offset,
    fetched: &Fetched,
    record: v1::Record,
) -> ConsumedRecord {
    let header = &fetched.batch.header;
    // The pattern is exhaustive, so that a new field of the API cannot be dropped unnoticed.
    let v1::Record {
        offset_delta: _,
        timestamp_delta,
        key,
        value,
        headers,
        message_id,
        deliver_at_ms,
        expire_at_ms,
        ..
    } = record;
    ConsumedRecord {
        topic: topic.clone(),
        partition,
        offset,
        leader_epoch: fetched.term,
        timestamp: header.base_timestamp.wrapping_add(timestamp_delta),
        key,
        value,
        headers: headers.into_iter().map(|h| Header { key: h.key, value: h.value }).collect(),
        message_id,
        producer: header.producer.map(|stamp| (stamp.id, stamp.epoch)),
        received: Received::new(
            RecordTimes { deliver_at: deliver_at_ms, expire_at: expire_at_ms },
            header.schema_id,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Encodable, Record};
    use bytes::BytesMut;
    use flotilla_proto::convert::records::fetched_to_wire;
    use flotilla_types::BatchHeader;

    fn batch(base: u64, values: &[&str], packed: Compression) -> v1::RecordBatch {
        let mut body = BytesMut::new();
        for value in values {
            Encodable::new(Record::new((*value).to_owned()).timestamp(1_001), 0, false)
                .unwrap()
                .put(&mut body, 1_000);
        }
        let body = Bytes::from(compression::compress(packed, &body));
        let header = BatchHeader {
            record_count: values.len() as u32,
            base_timestamp: 1_000,
            producer: None,
            transactional: false,
            compression: packed,
            schema_id: None,
            crc32c: 0,
        };
        fetched_to_wire(Offset(base), Term(3), &header.with_checksum(&body), body)
    }

    fn read_from(position: u64, batches: Vec<v1::RecordBatch>) -> Result<Read> {
        read(&TopicName::new("t").unwrap(), PartitionId(2), Offset(position), Density::Dense, batches)
    }

    #[test]
    fn records_come_from_the_position_on_whatever_the_batches() {
        let batches = vec![
            batch(4, &["a", "b", "c"], Compression::None),
            batch(7, &["d"], Compression::Lz4),
            batch(8, &["e"], Compression::Zstd),
        ];
        let read = read_from(5, batches).unwrap();
        let seen: Vec<(u64, &[u8])> =
            read.records.iter().map(|r| (r.offset.get(), r.value.as_deref().unwrap())).collect();
        assert_eq!(seen, [(5, &b"b"[..]), (6, b"c"), (7, b"d"), (8, b"e")]);
        assert_eq!((read.next, read.epoch), (Offset(9), Some(Term(3))));
        assert!(read.records.iter().all(|r| r.timestamp == 1_001));
    }

    #[test]
    fn a_gap_is_an_error_and_a_repeat_is_not_shown() {
        let error = read_from(3, vec![batch(4, &["a"], Compression::None)]).unwrap_err();
        assert!(error.message().contains("offsets 3 to 3 are missing"), "{error}");
        let read = read_from(6, vec![batch(4, &["a"], Compression::None)]).unwrap();
        assert!(read.records.is_empty());
        assert_eq!(read.next, Offset(6));
    }

    #[test]
    fn what_was_aborted_leaves_a_gap_for_readers_of_what_is_committed() {
        let batches = vec![batch(4, &["a"], Compression::None), batch(9, &["b", "c"], Compression::None)];
        let topic = TopicName::new("t").unwrap();
        let read = read(&topic, PartitionId(2), Offset(3), Density::Filtered, batches).unwrap();
        assert_eq!(read.records.iter().map(|r| r.offset.get()).collect::<Vec<_>>(), [4, 9, 10]);
        assert_eq!(read.next, Offset(11));
    }

    #[test]
    fn a_broken_batch_is_named_with_partition_and_offset() {
        let mut broken = batch(4, &["a", "b"], Compression::None);
        broken.base_timestamp += 1;
        let error = read_from(4, vec![broken]).unwrap_err();
        assert_eq!(error.reason(), Some(Reason::CorruptBatch));
        assert!(error.message().contains("t/2") && error.message().contains("offset 4"), "{error}");
        assert_eq!(error.metadata().get("offset").map(String::as_str), Some("4"));
    }
}
