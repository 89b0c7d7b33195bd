//! Sequences of calls against one node in this process, whatever the messages: each gets an answer or an error,
//! and the node goes on.

use bytes::{Buf, BufMut};
use flotilla_proto::FILE_DESCRIPTOR_SET;
use flotilla_server::config::Config;
use flotilla_server::node::Node;
use flotilla_store::OpenMode;
use flotilla_types::bytesize::ByteSize;
use prost::Message;
use prost_types::FileDescriptorSet;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;
use tokio::runtime::Runtime;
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

struct Standing {
    runtime: Runtime,
    channel: Channel,
    _node: Node,
    _data: tempfile::TempDir,
}

fn standing() -> &'static Standing {
    static NODE: OnceLock<Standing> = OnceLock::new();
    NODE.get_or_init(|| {
        // A task that panics must not go unnoticed.
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            before(info);
            std::process::abort();
        }));
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let data = tempfile::tempdir().expect("a temporary directory");
        let mut config = Config::default().dev(data.path().join("data"));
        // Nothing removes the directory of a node that stands until the process ends.
        config.store.ballast_max_bytes = ByteSize(0);
        for address in [&mut config.listen.client, &mut config.listen.peer, &mut config.listen.http] {
            "127.0.0.1:0".clone_into(address);
        }
        config.store.memory = ByteSize(64 << 20);
        config.broker.disk.soft_free_percent = 0;
        config.broker.disk.hard_free_percent = 0;
        config.broker.disk.soft_free_bytes = ByteSize(0);
        config.broker.disk.hard_free_bytes = ByteSize(0);
        let (node, channel) = runtime.block_on(async {
            let node = Node::start(config, OpenMode::Init).await.expect("a node starts");
            assert!(node.wait_ready(Duration::from_secs(60)).await, "a node becomes ready");
            let channel = Endpoint::from_shared(format!("http://{}", node.addresses.client))
                .expect("an address")
                .connect()
                .await
                .expect("a node answers");
            (node, channel)
        });
        Standing { runtime, channel, _node: node, _data: data }
    })
}

/// Calls one after the other: a method's number, a length in two bytes, a message.
pub fn run(data: &[u8]) {
    let standing = standing();
    standing.runtime.block_on(async {
        let mut grpc = Grpc::new(standing.channel.clone());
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
    });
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
