//! Calls `Log.Fetch`, and decodes the response directly from its HTTP/2 frames.
//!
//! tonic would first copy all frames into one buffer. A node sends each large batch as a frame of its own, so the records
//! can refer to that frame instead. tonic still handles the status, and gets an empty message in place of the real one.

use crate::connection::DECODE_MAX_BYTES;
use crate::traces::TracedChannel;
use bytes::{Buf, Bytes};
use flotilla_proto::v1;
use flotilla_proto::v1::log_client::LogClient;
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use tonic::body::Body;
use tonic::{Response, Status};
use tower::ServiceExt;

/// A gRPC message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;
const EMPTY_MESSAGE: &[u8] = &[0; PREFIX_BYTES];

type Decoded = Result<v1::FetchResponse, Status>;

pub(crate) async fn fetch(
    channel: TracedChannel,
    request: v1::FetchRequest,
) -> Result<Response<v1::FetchResponse>, Status> {
    let service = channel.map_err(|error| Status::from_error(Box::new(error))).and_then(extract_message);
    let mut response = LogClient::new(service).fetch(request).await?;
    if let Some(decoded) = response.extensions_mut().remove::<Decoded>() {
        *response.get_mut() = decoded?;
    }
    Ok(response)
}

/// Moves the message from the body to the extensions. Errors of the node or of a proxy pass unchanged.
async fn extract_message(response: http::Response<Body>) -> Result<http::Response<Body>, Status> {
    if response.status() != http::StatusCode::OK || response.headers().contains_key(Status::GRPC_STATUS) {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let frames =
        Limited::new(body, PREFIX_BYTES + DECODE_MAX_BYTES).collect().await.map_err(Status::from_error)?;
    let trailers = frames.trailers().cloned().map(Ok);
    head.extensions.insert(decode(frames.aggregate()));
    let body = Full::new(Bytes::from_static(EMPTY_MESSAGE)).with_trailers(std::future::ready(trailers));
    Ok(http::Response::from_parts(head, Body::new(body)))
}

fn decode(mut body: impl Buf) -> Decoded {
    let bytes = body.remaining();
    if bytes < PREFIX_BYTES || body.get_u8() != 0 || body.get_u32() as usize != bytes - PREFIX_BYTES {
        return Err(Status::internal(format!(
            "the fetch response of {bytes} bytes is not one uncompressed gRPC message"
        )));
    }
    v1::FetchResponse::decode(body).map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_proto::v1::record_batch::Body as BatchBody;

    fn encoded(records: &Bytes) -> (v1::FetchResponse, Bytes) {
        let batch = v1::RecordBatch { body: Some(BatchBody::Records(records.clone())), ..Default::default() };
        let partition = v1::FetchedPartition { batches: vec![batch], ..Default::default() };
        let response = v1::FetchResponse { partitions: vec![partition], throttle_time_ms: 0 };
        let message = response.encode_to_vec();
        (response, [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat().into())
    }

    #[test]
    fn a_response_is_decoded_at_any_frame_boundary() {
        let (response, body) = encoded(&Bytes::from(vec![7; 300]));
        for at in 0..=body.len() {
            assert_eq!(decode(body.slice(..at).chain(body.slice(at..))).unwrap(), response, "{at}");
        }
    }

    #[tokio::test]
    async fn a_batch_in_a_frame_of_its_own_is_not_copied() {
        let records = Bytes::from(vec![7; 300]);
        let (_, body) = encoded(&records);
        let frames = [body.slice(..body.len() - records.len()), records.clone()];
        let frames = frames.map(|frame| Ok::<_, Status>(http_body::Frame::data(frame)));
        let body = Body::new(http_body_util::StreamBody::new(futures::stream::iter(frames)));
        let mut response = extract_message(http::Response::new(body)).await.unwrap();
        let decoded = response.extensions_mut().remove::<Decoded>().unwrap().unwrap();
        let Some(BatchBody::Records(received)) = &decoded.partitions[0].batches[0].body else { panic!() };
        assert_eq!(received.as_ptr_range(), records.as_ptr_range());
    }

    #[test]
    fn anything_but_one_uncompressed_message_is_rejected() {
        let (_, body) = encoded(&Bytes::from_static(b"records"));
        for (case, bytes) in [
            ("no message", Vec::new()),
            ("a truncated prefix", body[..3].to_vec()),
            ("a truncated message", body[..body.len() - 1].to_vec()),
            ("two messages", body.repeat(2)),
            ("compression", [&[1], &body[1..]].concat()),
            ("invalid Protobuf", vec![0, 0, 0, 0, 1, 0xff]),
        ] {
            assert_eq!(decode(&bytes[..]).unwrap_err().code(), tonic::Code::Internal, "{case}");
        }
    }
}
