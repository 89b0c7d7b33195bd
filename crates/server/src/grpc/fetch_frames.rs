//! Zero-copy fetch responses: large batches are sent without copying them into the encoded message.
//!
//! tonic encodes a message into one buffer. So the handler gives tonic an empty message and puts the real one, as a list
//! of body frames, into the response's extensions. A layer around the services then exchanges the two. HTTP/2 may split
//! a body frame further.

use bytes::{BufMut, Bytes, BytesMut};
use flotilla_proto::v1;
use flotilla_proto::v1::record_batch::Body as BatchBody;
use futures::{StreamExt, future, stream};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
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

/// A gRPC message with its prefix.
#[derive(Clone)]
struct Frames(Vec<Bytes>);

/// Moves a message with large batches into the extensions, for [`attach`].
pub(super) fn detach(mut response: tonic::Response<v1::FetchResponse>) -> tonic::Response<v1::FetchResponse> {
    let mut batches = response.get_ref().partitions.iter().flat_map(|partition| &partition.batches);
    if batches.any(|batch| batch.body.as_ref().is_some_and(is_large)) {
        let frames = encode(take(response.get_mut()));
        response.extensions_mut().insert(frames);
    }
    response
}

/// Replaces the empty message that [`detach`] has left, and keeps the trailers.
pub(super) fn attach(mut response: axum::response::Response) -> axum::response::Response {
    let Some(Frames(frames)) = response.extensions_mut().remove() else { return response };
    response.map(|body| {
        let trailers =
            BodyStream::new(body).filter(|frame| future::ready(!frame.as_ref().is_ok_and(Frame::is_data)));
        axum::body::Body::new(StreamBody::new(stream::iter(frames).map(Frame::data).map(Ok).chain(trailers)))
    })
}

fn is_large(body: &BatchBody) -> bool {
    let (BatchBody::Records(bytes) | BatchBody::CompressedRecords(bytes)) = body;
    bytes.len() >= SHARED_MIN_BYTES
}

/// Protobuf allows fields in any order, so each nested field can follow the other fields of its message.
fn encode(mut response: v1::FetchResponse) -> Frames {
    let mut encoder = Encoder::default();
    // The gRPC prefix: no compression, and the length, which the fetch limits keep far below 4 GiB.
    encoder.buffer.put_u8(0);
    encoder.buffer.put_u32(response.encoded_len() as u32);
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
    Frames(encoder.frames)
}

#[derive(Default)]
struct Encoder {
    frames: Vec<Bytes>,
    buffer: BytesMut,
}

impl Encoder {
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
            self.frames.push(self.buffer.split().freeze());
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
            let mut detached = detach(tonic::Response::new(original.clone()));
            let Some(Frames(frames)) = detached.extensions_mut().remove() else {
                assert_eq!((detached.get_ref(), expected), (&original, 0), "{sizes:?}");
                continue;
            };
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
