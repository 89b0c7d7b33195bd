//! Zero-copy fetch responses: large batches are sent without copying them into the encoded message.

use super::transport::frames;
use bytes::{BufMut, Bytes, BytesMut};
use flotilla_broker::memory::ReadMemory;
use flotilla_proto::v1;
use flotilla_proto::v1::record_batch::Body as BatchBody;
use prost::Message;
use std::mem::take;

/// Copying a smaller body costs less than a frame of its own.
const SHARED_MIN_BYTES: usize = 32 << 10;
/// Field numbers on the path from a `FetchResponse` to its bodies.
const PARTITIONS: u8 = 1;
const BATCHES: u8 = 7;
const RECORDS: u8 = 11;
const COMPRESSED_RECORDS: u8 = 12;
/// The Protobuf wire type of messages and bytes.
const LENGTH_DELIMITED: u8 = 2;

pub(super) fn respond(
    memory: &ReadMemory,
    response: tonic::Response<v1::FetchResponse>,
) -> tonic::Response<v1::FetchResponse> {
    let mut batches = response.get_ref().partitions.iter().flat_map(|partition| &partition.batches);
    if !batches.any(|batch| batch.body.as_ref().is_some_and(is_large)) {
        return frames::unary(memory, response);
    }
    frames::encoded(Some(memory), encode(memory, response.into_inner()))
}

fn is_large(body: &BatchBody) -> bool {
    let (BatchBody::Records(bytes) | BatchBody::CompressedRecords(bytes)) = body;
    bytes.len() >= SHARED_MIN_BYTES
}

/// Protobuf allows fields in any order, so each nested field can follow the other fields of its message.
fn encode(memory: &ReadMemory, mut response: v1::FetchResponse) -> Vec<Bytes> {
    let mut encoder = Encoder { frames: Vec::new(), buffer: BytesMut::new(), memory };
    frames::put_prefix(&mut encoder.buffer, response.encoded_len());
    let partitions = take(&mut response.partitions);
    encoder.put(&response);
    for mut partition in partitions {
        encoder.begin_field(PARTITIONS, partition.encoded_len());
        let batches = take(&mut partition.batches);
        encoder.put(&partition);
        for mut batch in batches {
            encoder.begin_field(BATCHES, batch.encoded_len());
            let body = batch.body.take_if(|body| is_large(body));
            encoder.put(&batch);
            match body {
                Some(BatchBody::Records(bytes)) => encoder.share(RECORDS, bytes),
                Some(BatchBody::CompressedRecords(bytes)) => encoder.share(COMPRESSED_RECORDS, bytes),
                None => {}
            }
        }
    }
    encoder.end_frame();
    encoder.frames
}

struct Encoder<'a> {
    memory: &'a ReadMemory,
    frames: Vec<Bytes>,
    buffer: BytesMut,
}

impl Encoder<'_> {
    fn put(&mut self, message: &impl Message) {
        message.encode(&mut self.buffer).expect("the buffer grows");
    }

    fn begin_field(&mut self, number: u8, length: usize) {
        self.buffer.put_u8((number << 3) | LENGTH_DELIMITED);
        prost::encode_length_delimiter(length, &mut self.buffer).expect("the buffer grows");
    }

    fn share(&mut self, number: u8, bytes: Bytes) {
        self.begin_field(number, bytes.len());
        self.end_frame();
        self.frames.push(bytes);
    }

    fn end_frame(&mut self) {
        if !self.buffer.is_empty() {
            self.frames.push(self.memory.track(self.buffer.split().freeze()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Odd batches are compressed.
    fn response(partitions: &[&[usize]]) -> v1::FetchResponse {
        let batch = |(number, size): (usize, &usize)| {
            let bytes = Bytes::from(vec![number as u8; *size]);
            let body =
                if number % 2 == 0 { BatchBody::Records(bytes) } else { BatchBody::CompressedRecords(bytes) };
            v1::RecordBatch {
                base_offset: number as i64,
                schema_id: Some(7),
                body: Some(body),
                ..Default::default()
            }
        };
        let partition = |sizes: &&[usize]| v1::FetchedPartition {
            topic: "orders".to_owned(),
            batches: sizes.iter().enumerate().map(batch).collect(),
            next_offset: 9,
            ..Default::default()
        };
        v1::FetchResponse { partitions: partitions.iter().map(partition).collect(), throttle_time_ms: 5 }
    }

    #[test]
    fn frames_decode_to_the_response_and_share_its_large_bodies() {
        const LARGE: usize = SHARED_MIN_BYTES;
        let cases: [(&[&[usize]], usize); 6] = [
            (&[&[]], 0),
            (&[&[0, LARGE - 1]], 0),
            (&[&[LARGE]], 1),
            (&[&[LARGE, 3 << 20]], 2),
            (&[&[1, LARGE, 0]], 1),
            (&[&[], &[LARGE], &[], &[5, LARGE], &[]], 2),
        ];
        for (sizes, expected) in cases {
            let original = response(sizes);
            let frames = encode(&ReadMemory::new(1 << 30, Default::default()), original.clone());
            let message = frames.concat();
            assert_eq!(
                message[..5],
                [&[0], &(message.len() as u32 - 5).to_be_bytes()[..]].concat(),
                "{sizes:?}"
            );
            assert_eq!(v1::FetchResponse::decode(&message[5..]).unwrap(), original, "{sizes:?}");
            let bodies = original.partitions.iter().flat_map(|partition| &partition.batches);
            let shared = bodies.flat_map(|batch| &batch.body).filter(|body| {
                let (BatchBody::Records(bytes) | BatchBody::CompressedRecords(bytes)) = body;
                frames.iter().any(|frame| frame.as_ptr() == bytes.as_ptr())
            });
            assert_eq!(shared.count(), expected, "{sizes:?}");
        }
    }
}
