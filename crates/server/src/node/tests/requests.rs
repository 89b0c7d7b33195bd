//! Every method takes its largest message within the memory budget, and refuses a larger one.

use super::*;
use flate2::write::GzEncoder;
use flotilla_types::bytesize::ByteSize;
use http_body_util::{BodyExt, Full};
use prost::Message;
use std::io::Write;
use tonic::Status;
use tower::ServiceExt;

const MIB: usize = 1 << 20;
const SEND: &str = "/flotilla.v1.Messaging/Send";

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

/// A valid message of any type: a field that none of them knows.
fn padding(bytes: usize) -> Vec<u8> {
    let mut message = Vec::new();
    prost::encoding::encode_key(2000, prost::encoding::WireType::LengthDelimited, &mut message);
    let length = bytes - message.len() - prost::encoding::encoded_len_varint(bytes as u64);
    prost::encoding::encode_varint(length as u64, &mut message);
    message.resize(bytes, 0);
    message
}

/// The status of a call. That of a method without a stream of requests is OK once its response has started.
async fn call(
    channel: &Channel,
    path: &str,
    (payload, is_gzip): (&[u8], bool),
    is_streaming: bool,
) -> Status {
    let body = [&[u8::from(is_gzip)][..], &(payload.len() as u32).to_be_bytes(), payload].concat();
    let request =
        http::Request::post(path).header("content-type", "application/grpc").header("grpc-encoding", "gzip");
    let request = request.body(tonic::body::Body::new(Full::new(Bytes::from(body)))).unwrap();
    let (head, body) = channel.clone().oneshot(request).await.unwrap().into_parts();
    match Status::from_header_map(&head.headers) {
        Some(status) => status,
        None if is_streaming => {
            Status::from_header_map(body.collect().await.unwrap().trailers().unwrap()).unwrap()
        }
        None => Status::ok(""),
    }
}

async fn small_node() -> Dev {
    dev_with(|config| {
        (config.limits.request_bytes, config.limits.message_bytes) = (ByteSize(32 << 20), ByteSize(64 << 10));
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_takes_its_largest_message_and_refuses_a_larger_one() {
    let dev = small_node().await;
    let limits = crate::config::Limits { message_bytes: ByteSize(64 << 10), ..Default::default() };
    let [records, control, others] = [limits.decode_bytes(), MIB, 4 * MIB].map(|limit| {
        let largest = gzip(&padding(limit));
        // A second member, which the last trailer does not reveal.
        (limit, [largest.clone(), gzip(&[0])].concat(), largest)
    });
    let files = prost_types::FileDescriptorSet::decode(flotilla_proto::FILE_DESCRIPTOR_SET).unwrap().file;
    for service in files.iter().filter(|file| file.package() == "flotilla.v1").flat_map(|file| &file.service)
    {
        let (limit, larger, largest) = match service.name() {
            "Log" | "Messaging" => &records,
            "Cluster" => &control,
            _ => &others,
        };
        for (index, method) in service.method.iter().enumerate() {
            let path = format!("/flotilla.v1.{}/{}", service.name(), method.name());
            let call = async |payload, is_gzip| {
                call(&dev.channel, &path, (payload, is_gzip), method.client_streaming()).await
            };
            let status = call(largest, true).await;
            let is_refused =
                matches!(status.code(), Code::OutOfRange | Code::ResourceExhausted | Code::Internal);
            assert!(!is_refused && !status.message().contains("too large"), "{path}: {status:?}");
            if index == 0 || method.client_streaming() {
                let plain = vec![0; limit + 1];
                for status in [call(larger, true).await, call(&plain, false).await] {
                    let code = if path == SEND { Code::InvalidArgument } else { Code::OutOfRange };
                    assert_eq!(status.code(), code, "{path}: {status:?}");
                    assert!(status.message().contains(&format!("limit {limit}")), "{path}: {status:?}");
                }
            }
        }
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_is_limited_by_what_it_expands_to() {
    let dev = small_node().await;
    create(&dev.channel, "t", 1).await;
    let send = |topic: &str, records: usize| {
        let records = vec![v1::NewRecord::default(); records];
        v1::SendRequest { topic: topic.to_owned(), records, ..Default::default() }.encode_to_vec()
    };
    let members = [gzip(&send("t", 2)), gzip(&send("", 3))].concat();
    assert_eq!(call(&dev.channel, SEND, (&members, true), false).await.code(), Code::Ok);
    assert_eq!(fetch(&dev.channel, "t", 0, 0).await.high_watermark, 5, "both members are stored");

    let empty_records = send("", 1).repeat(MIB + 1);
    let status = call(&dev.channel, SEND, (&empty_records, false), false).await;
    assert!(status.message().contains("more than 1048576 elements"), "{status:?}");

    // Together they expand to several times the budget.
    let large = gzip(&[send("t", 1), padding(MIB)].concat());
    let calls = (0..40).map(|_| call(&dev.channel, SEND, (&large, true), false));
    for status in futures::future::join_all(calls).await {
        assert_eq!(status.code(), Code::Ok, "{status:?}");
    }
    dev.node.stop().await;
}
