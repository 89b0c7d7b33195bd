//! The answering side: takes other nodes' packets and forwarded calls.

use crate::config::is_advertisable;
use crate::grpc::transport::frames::{encoded, put_prefix};
use crate::identity::{Refused, Synced};
use crate::peer::callers::Callers;
use crate::peer::link::PACKET_MAX_BYTES;
use crate::peer::packets::{Packets, WithPackets};
use crate::peer::{PeerTransport, REMOVED_AT, frames};
use bytes::Bytes;
use flotilla_broker::Broker;
use flotilla_proto::peer::v1 as wire;
use flotilla_proto::peer::v1::peer_server::{Peer, PeerServer};
use flotilla_raft::Lane;
use flotilla_types::trace::Carried;
use flotilla_types::{LogIndex, NodeId, ShardId};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tonic::{Request, Response, Status, Streaming};

/// How long a node without a transport waits for the handshake that it will refuse.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// Copying and verifying a packet of this size would delay the liveness exchange.
const BLOCKING_BYTES: usize = 8 << 20;

/// Carries out what another node passed on.
pub trait Answer: Send + Sync + 'static {
    /// The answer's bytes belong to the broker, as the request's do.
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes, carried: Carried) -> BoxFuture<'static, Bytes>;
}

impl Answer for Broker {
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes, carried: Carried) -> BoxFuture<'static, Bytes> {
        Box::pin(async move { self.answer_forward(from, request, carried).await })
    }
}

/// Serves `flotilla.peer.v1.Peer`.
#[derive(Clone, Default)]
pub struct PeerService {
    /// Set once the node takes part in consensus. Until then all calls are refused.
    transport: Arc<OnceLock<Arc<PeerTransport>>>,
    /// Carries out forwarded calls; set once the broker runs.
    answer: Arc<OnceLock<Arc<dyn Answer>>>,
    callers: Callers,
}

impl std::fmt::Debug for PeerService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerService").field("transport", &self.transport).finish_non_exhaustive()
    }
}

impl PeerService {
    /// For the peer listener.
    pub fn new(transport: Arc<PeerTransport>) -> Self {
        let service = Self::default();
        service.attach(transport);
        service
    }

    /// A service without a transport, which records the members whose streams it refuses.
    pub(crate) fn recording(callers: Callers) -> Self {
        Self { callers, ..Self::default() }
    }

    /// Starts to accept peers. Once.
    pub fn attach(&self, transport: Arc<PeerTransport>) {
        assert!(self.transport.set(transport).is_ok(), "a service has one transport");
    }

    fn transport(&self) -> Result<&Arc<PeerTransport>, Status> {
        self.transport.get().ok_or_else(|| Status::failed_precondition("the node is starting or quarantined"))
    }

    /// Forwarded calls go here. Once.
    pub fn answer_with(&self, answer: Arc<dyn Answer>) {
        assert!(self.answer.set(answer).is_ok(), "forwarded calls have one place to go");
    }

    /// Ready for a listener.
    pub fn into_server(self) -> WithPackets<PeerServer<Self>> {
        WithPackets(
            PeerServer::new(self)
                .max_decoding_message_size(PACKET_MAX_BYTES)
                .max_encoding_message_size(PACKET_MAX_BYTES),
        )
    }

    pub(super) fn greet(&self, hello: Option<&wire::Hello>) -> Result<NodeId, Status> {
        let transport = self.transport()?;
        let shared = &transport.shared;
        let checked = hello.ok_or(Refused::Missing).and_then(|hello| {
            // Only the controller assigns epochs, so such a node has joined, perhaps while this one was down.
            let has_joined = hello.store_epoch > 0 && is_advertisable(&hello.peer_address);
            let peer = shared.registry.check(hello, |node| has_joined || transport.knows(node))?;
            transport.record_hello(hello);
            Ok(peer)
        });
        checked.map_err(|refused| {
            // A stopped transport has forgotten its peers.
            if matches!(refused, Refused::Unknown(_)) && *transport.is_stopped.lock() {
                return Status::unavailable("the node is stopping");
            }
            shared.metrics.peer_refused.inc();
            tracing::warn!("refused a node: {refused}");
            let mut status = Status::failed_precondition(refused.to_string());
            if let Refused::Removed { at, .. } = refused {
                status.metadata_mut().insert(REMOVED_AT, at.get().into());
            }
            status
        })
    }
}

#[flotilla_macros::service]
impl Peer for PeerService {
    type ExchangeStream = BoxStream<'static, Result<wire::Receipt, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<wire::Packet>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let mut packets = Packets::of(&request);
        let timeout =
            self.transport.get().map_or(HELLO_TIMEOUT, |transport| transport.shared.settings.connect_timeout);
        let first = tokio::time::timeout(timeout, packets.next(drop))
            .await
            .map_err(|_| Status::deadline_exceeded("handshake timed out"))??;
        let hello = first.as_ref().and_then(|packet| packet.hello.as_ref());
        let transport = self
            .transport()
            .inspect_err(|_| hello.into_iter().for_each(|hello| self.callers.record(hello)))?;
        let shared = Arc::clone(&transport.shared);
        let from = self.greet(hello)?;
        let lane = match hello.map(wire::Hello::lane) {
            Some(wire::Lane::Control) => Lane::Control,
            Some(wire::Lane::Data) => Lane::Data,
            _ => return Err(Status::failed_precondition("the handshake specifies no lane")),
        };
        let greeting = wire::Receipt {
            hello: Some(shared.registry.hello(from, hello.map_or(wire::Lane::Control, wire::Hello::lane))),
        };
        let incarnation = hello.map_or(0, |hello| hello.incarnation);
        let epoch = LogIndex(hello.map_or(0, |hello| hello.store_epoch));
        let arrived = transport.arrive(from);
        // The answer's stream reads the packets: it is dropped with its connection, and nothing is left behind.
        let receipts = futures::stream::unfold(Some((packets, Some(greeting), arrived)), move |state| {
            let shared = Arc::clone(&shared);
            async move {
                let (mut packets, greeting, arrived) = state?;
                if let Some(greeting) = greeting {
                    return Some((Ok(greeting), Some((packets, None, arrived))));
                }
                // The shard of any earlier frame identifies a data connection.
                let mut shard: Option<ShardId> = None;
                loop {
                    if lane == Lane::Data
                        && let Some(inbound) = shared.inbound()
                    {
                        inbound.room(from).await;
                    }
                    let shared = &shared;
                    let report = move |bytes| {
                        if let (Lane::Data, Some(shard), Some(inbound)) = (lane, shard, shared.inbound()) {
                            inbound.receive_part(from, shard, bytes);
                        }
                    };
                    match packets.next(report).await {
                        Ok(Some(packet)) => {
                            let synced = Synced { incarnation, batch: packet.synced_batch };
                            if let Err(refused) = shared.registry.check_packet(from, epoch, synced) {
                                return Some((Err(Status::failed_precondition(refused.to_string())), None));
                            }
                            shard = shard.or(packet.frames.first().map(|frame| ShardId(frame.shard)));
                            deliver(shared, from, lane, packet);
                        }
                        Ok(None) => return None,
                        Err(status) => return Some((Err(status), None)),
                    }
                }
            }
        });
        Ok(Response::new(receipts.boxed()))
    }

    async fn forward(
        &self,
        request: Request<wire::ForwardRequest>,
    ) -> Result<Response<wire::ForwardResponse>, Status> {
        let request = request.into_inner();
        let from = self.greet(request.hello.as_ref())?;
        let answer =
            self.answer.get().ok_or_else(|| Status::failed_precondition("this node is still starting"))?;
        let carried = Carried::read(request.traceparent.as_bytes());
        let response = Arc::clone(answer).answer(from, request.request, carried).await;
        if response.len() <= flotilla_broker::memory::SMALL_BYTES {
            return Ok(Response::new(wire::ForwardResponse { response }));
        }
        // The bytes are not copied, so they keep their reservation until they are sent.
        let (mut head, message) = (Vec::new(), wire::ForwardResponse { response });
        put_prefix(&mut head, prost::Message::encoded_len(&message));
        prost::encoding::encode_key(1, prost::encoding::WireType::LengthDelimited, &mut head);
        prost::encoding::encode_varint(message.response.len() as u64, &mut head);
        Ok(encoded(None, vec![head.into(), message.response]))
    }
}

fn deliver(shared: &crate::peer::Shared, from: NodeId, lane: Lane, packet: wire::Packet) {
    let Some(inbound) = shared.inbound() else { return };
    let bytes: usize = packet.frames.iter().flat_map(|frame| &frame.payloads).map(Bytes::len).sum();
    let receive = || {
        for frame in packet.frames {
            let Some(frame) = frames::from_wire(frame, lane) else { continue };
            shared.metrics.peer_received.inc_by(frame.weight() as u64);
            inbound.receive(from, frame);
        }
    };
    if bytes >= BLOCKING_BYTES && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(receive);
    } else {
        receive();
    }
}
