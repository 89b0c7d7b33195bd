//! Sequences of calls against one node in this process, whatever the messages: each gets an answer or an error,
//! and the node goes on.

use crate::fixture::Fixture;
use bytes::{Buf, BufMut};
use flotilla_proto::FILE_DESCRIPTOR_SET;
use flotilla_server::config::AuthMode;
use prost::Message;
use prost_types::FileDescriptorSet;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// The paths of all methods of the public API. An input selects one by its index.
pub static METHODS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let descriptors = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("the descriptors are generated");
    let mut paths = Vec::new();
    for file in &descriptors.file {
        for service in &file.service {
            for method in &service.method {
                paths.push(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            }
        }
    }
    assert!(paths.len() <= 256, "one byte cannot select among {} methods", paths.len());
    paths
});

/// Longest wait for one answer: a fetch may wait as long as it was asked to.
const ANSWER: Duration = Duration::from_millis(300);
/// Most calls of one sequence.
pub const CALLS_MAX: usize = 16;

/// The node of this target.
pub static NODE: Fixture = Fixture::new(AuthMode::Off);

/// Calls one after the other: a method's number, a length in two bytes, a message.
pub fn run(data: &[u8]) {
    NODE.run(data, |running| running.runtime.block_on(call_all(running.node.addresses.client, data)));
}

async fn call_all(address: SocketAddr, data: &[u8]) {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("the address is valid");
    let mut grpc = Grpc::new(endpoint.connect().await.expect("the node accepts connections"));
    let mut rest = data;
    for _ in 0..CALLS_MAX {
        let Some((head, after)) = rest.split_first_chunk::<3>() else { break };
        let length = usize::from(u16::from_le_bytes([head[1], head[2]])).min(after.len());
        let (message, after) = after.split_at(length);
        rest = after;
        let method = &METHODS[usize::from(head[0]) % METHODS.len()];
        if let Ok(Err(status)) = tokio::time::timeout(ANSWER, call(&mut grpc, method, message)).await {
            // What a later version may be asked is refused with details.
            let is_served = status.code() != Code::Unimplemented || !status.details().is_empty();
            assert!(is_served, "{method} is not served");
        }
    }
    let alive = call(&mut grpc, "/flotilla.v1.Cluster/GetMetadata", &[]);
    let alive = tokio::time::timeout(Duration::from_secs(20), alive).await;
    assert!(matches!(alive, Ok(Ok(()))), "the node does not serve any more: {alive:?}");
}

async fn call(grpc: &mut Grpc<Channel>, method: &'static str, message: &[u8]) -> Result<(), Status> {
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::from_static(method);
    // On the wire, a unary call is a stream of one message in each direction.
    let once = tonic::codegen::tokio_stream::once(message.to_vec());
    let mut answers = grpc.streaming(Request::new(once), path, Raw).await?.into_inner();
    answers.message().await.map(drop)
}

/// Bytes as they are.
#[derive(Clone, Copy, Debug, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let bytes = input.copy_to_bytes(input.remaining());
        Ok(Some(bytes.to_vec()))
    }
}
