//! Two endpoints in one process, over real sockets: delivery, loss, reconnect, refusal, backpressure.

use super::*;
use crate::grpc;
use crate::identity::{Identity, KnownStores};
use crate::shutdown::{Phase, Phases};
use flotilla_broker::store::NodeLevel;
use flotilla_testkit::eventually;
use flotilla_tls::Port;
use flotilla_types::random::Seeded;
use flotilla_types::time::SystemClock;
use flotilla_types::trace::Carried;
use flotilla_types::{ClusterId, FeatureLevel, LogIndex, ShardId, StoreId};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use uuid::Uuid;

mod levels;
mod members;
mod stores;
mod tls;

/// Keeps what arrives.
#[derive(Default)]
struct Ear {
    frames: Mutex<Vec<(NodeId, Frame)>>,
    states: Mutex<Vec<(NodeId, PeerState)>>,
    parts: Mutex<Vec<(NodeId, ShardId)>>,
}

impl Inbound for Ear {
    fn receive(&self, from: NodeId, frame: Frame) {
        self.frames.lock().push((from, frame));
    }

    fn receive_part(&self, from: NodeId, shard: ShardId, _: usize) {
        self.parts.lock().push((from, shard));
    }

    fn peer_changed(&self, peer: NodeId, state: PeerState) {
        self.states.lock().push((peer, state));
    }
}

struct Echo;

impl Answer for Echo {
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes, _: Carried) -> BoxFuture<'static, Bytes> {
        let text = format!("{from}: {}", String::from_utf8_lossy(&request));
        Box::pin(async move { Bytes::from(text) })
    }
}

struct End {
    transport: Arc<PeerTransport>,
    ear: Arc<Ear>,
    metrics: Metrics,
}

fn settings() -> Settings {
    Settings {
        reconnect_min: Duration::from_millis(10),
        reconnect_max: Duration::from_millis(50),
        ..Settings::default()
    }
}

fn end_with(node: u32, cluster: u128, settings: Settings) -> End {
    end_over(node, cluster, settings, None)
}

fn end_over(node: u32, cluster: u128, settings: Settings, tls: Option<Arc<NodeTls>>) -> End {
    end_at(node, cluster, settings, tls, NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST))
}

fn end_at(
    node: u32,
    cluster: u128,
    settings: Settings,
    tls: Option<Arc<NodeTls>>,
    level: Arc<NodeLevel>,
) -> End {
    let me = Identity {
        cluster: ClusterId(Uuid::from_u128(cluster)),
        node: NodeId(node),
        store: StoreId(Uuid::from_u128(u128::from(node) + 100)),
        epoch: LogIndex(0),
        incarnation: 1,
    };
    let metrics = Metrics::default();
    let runtime = tokio::runtime::Handle::current();
    let random = Arc::new(Seeded::new(7));
    let transport = PeerTransport::new(
        PeerRegistry::new(me, KnownStores::default(), level),
        settings,
        tls,
        metrics.clone(),
        random,
        runtime,
    );
    End { transport, ear: Arc::default(), metrics }
}

fn end(node: u32) -> End {
    end_with(node, 1, settings())
}

impl End {
    fn start(&self) {
        self.transport.start(&(Arc::clone(&self.ear) as Arc<dyn Inbound>));
    }

    /// Serves on `address` until the phases reach closing.
    fn serve(&self, listener: TcpListener) -> (Phases, tokio::task::JoinHandle<()>) {
        let service = PeerService::new(Arc::clone(&self.transport));
        service.answer_with(Arc::new(Echo));
        let routes = tonic::service::Routes::new(service.into_server());
        let limits = crate::config::Limits::default();
        let mut settings = grpc::transport::Settings::peer(&Settings::default(), &limits);
        settings.listener.tls = self.transport.shared.tls.as_ref().map(|tls| tls.acceptor(Port::Peer));
        let phases = Phases::default();
        let serving = grpc::transport::serve(
            listener,
            routes,
            settings,
            phases.clone(),
            self.metrics.clone(),
            Arc::new(SystemClock::new()),
        );
        #[expect(clippy::disallowed_methods, reason = "a test's own task")]
        let served = tokio::spawn(serving);
        (phases, served)
    }
}

async fn listen(address: &str) -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn frame(call: u64, lane: Lane, bytes: usize) -> Frame {
    let payloads = if bytes == 0 { Vec::new() } else { vec![Bytes::from(vec![7; bytes])] };
    Frame {
        generation: flotilla_types::Generation::FIRST,
        shard: ShardId(1024),
        call,
        kind: 3,
        lane,
        level: FeatureLevel::OLDEST,
        header: Bytes::from_static(b"head"),
        payloads,
        traces: Vec::new(),
    }
}

const TWO: NodeId = NodeId(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_arrive_as_they_were_and_in_order_per_lane() {
    let (one, two) = (end(1), end(2));
    let (one_listener, one_at) = listen("127.0.0.1:0").await;
    let (two_listener, two_at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &two_at.to_string());
    two.transport.learn(NodeId(1), &one_at.to_string());
    one.start();
    two.start();
    let _serving = (one.serve(one_listener), two.serve(two_listener));
    eventually("up", || {
        one.transport.state(TWO) == PeerState::Up && two.transport.state(NodeId(1)) == PeerState::Up
    })
    .await;
    assert_eq!(*one.ear.states.lock(), [(TWO, PeerState::Up)]);

    for call in 0..500 {
        let lane = if call % 5 == 0 { Lane::Control } else { Lane::Data };
        one.transport.send(TWO, frame(call, lane, (call as usize % 7) * 10_000)).await.unwrap();
    }
    two.transport.send(NodeId(1), frame(1, Lane::Control, 0)).await.unwrap();
    eventually("all arrived", || two.ear.frames.lock().len() == 500 && one.ear.frames.lock().len() == 1)
        .await;
    let frames = two.ear.frames.lock().clone();
    for lane in [Lane::Control, Lane::Data] {
        let calls: Vec<u64> = frames.iter().filter(|(_, f)| f.lane == lane).map(|(_, f)| f.call).collect();
        assert!(calls.is_sorted(), "{lane:?}: {calls:?}");
    }
    let (from, thirteenth) = frames.iter().find(|(_, f)| f.call == 13).unwrap();
    assert_eq!((*from, thirteenth), (NodeId(1), &frame(13, Lane::Data, 60_000)));

    let answer = one.transport.call(TWO, Bytes::from_static(b"hello"), None).await.unwrap();
    assert_eq!(answer, "1: hello");

    two.ear.parts.lock().clear();
    one.transport.send(TWO, frame(500, Lane::Data, 1 << 20)).await.unwrap();
    eventually("a part is reported", || two.ear.parts.lock().contains(&(NodeId(1), ShardId(1024)))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn shards_share_several_data_connections_and_keep_their_order() {
    let (one, two) = (end(1), end(2));
    let (listener, address) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &address.to_string());
    let (_unserved, own_address) = listen("127.0.0.1:0").await;
    two.transport.learn(NodeId(1), &own_address.to_string());
    one.start();
    two.start();
    let _serving = two.serve(listener);
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;
    let link = one.transport.link(TWO).unwrap();
    let mut queues = std::collections::BTreeSet::new();
    for call in 0..600 {
        // Every fourth shard, as a leader has them in a cluster of four nodes.
        let shard = ShardId(1024 + call % 12 * 4);
        let frame = Frame { shard, ..frame(call.into(), Lane::Data, (call as usize % 7) * 1000) };
        queues.insert(std::ptr::from_ref(link.lanes.queue_for(&frame)).addr());
        one.transport.send(TWO, frame).await.unwrap();
    }
    assert_eq!(queues.len(), 4);
    eventually("all arrived", || two.ear.frames.lock().len() == 600).await;
    let mut last = BTreeMap::new();
    for (_, frame) in two.ear.frames.lock().iter() {
        assert!(last.insert(frame.shard, frame.call) < Some(frame.call), "{frame:?}");
    }
    assert_eq!(*one.ear.states.lock(), [(TWO, PeerState::Up)]);
}

/// A node that starts again connects to all others at once. They had tried in vain for a while, and would wait long
/// before they try again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_connects_to_a_node_is_connected_to_at_once() {
    let patient = Settings { reconnect_min: Duration::from_secs(60), ..settings() };
    let patient = Settings { reconnect_max: Duration::from_secs(60), ..patient };
    let (one, two) = (end_with(1, 1, patient), end(2));
    let (one_listener, one_at) = listen("127.0.0.1:0").await;
    let (two_listener, two_at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &two_at.to_string());
    one.start();
    let _one = one.serve(one_listener);
    // Both lanes try, and it ends at once.
    for _ in 0..2 {
        drop(two_listener.accept().await.unwrap());
    }
    drop(two_listener);
    let (two_listener, _) = listen(&two_at.to_string()).await;
    let _two = two.serve(two_listener);
    two.transport.learn(NodeId(1), &one_at.to_string());
    two.start();
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_peer_is_reported_and_found_again() {
    let (one, two) = (end(1), end(2));
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.start();
    let (listener, at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &at.to_string());
    one.start();
    let (phases, served) = two.serve(listener);
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;

    phases.reach(Phase::Closing);
    served.await.unwrap();
    eventually("gone", || one.transport.state(TWO) == PeerState::Refused).await;
    for lane in [Lane::Control, Lane::Data] {
        // One lane may be lost a moment before the other.
        while one.transport.send(TWO, frame(1, lane, 10)).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let not_sent = one.transport.call(TWO, Bytes::new(), None).await.unwrap_err();
    assert!(matches!(not_sent, ForwardError::Unreachable { .. }), "{not_sent:?}");

    // The lanes connect independently, so their results can arrive out of order while the listener closes or opens.
    await_failed_attempts(&one, TWO).await;
    let reported = one.ear.states.lock().clone();
    assert_eq!(reported.last(), Some(&(TWO, PeerState::Refused)));
    await_failed_attempts(&one, TWO).await;
    assert_eq!(*one.ear.states.lock(), reported, "further refusals are not reported");

    let (listener, _) = listen(&at.to_string()).await;
    let _serving = two.serve(listener);
    eventually("up again", || one.transport.state(TWO) == PeerState::Up).await;
    one.transport.send(TWO, frame(2, Lane::Data, 10)).await.unwrap();
    eventually("arrived", || two.ear.frames.lock().len() == 1).await;
    assert_eq!(two.ear.frames.lock()[0].1.call, 2, "what was sent while it was away is forgotten");
    eventually("reported", || one.ear.states.lock().last() == Some(&(TWO, PeerState::Up))).await;
    let mut states: Vec<PeerState> = one.ear.states.lock().iter().map(|(_, state)| *state).collect();
    assert!(states.windows(2).all(|pair| pair[0] != pair[1]), "only changes are reported: {states:?}");
    states.retain(|state| *state != PeerState::Down);
    states.dedup_by(|next, previous| *next == PeerState::Refused && *previous == PeerState::Refused);
    assert_eq!(states, [PeerState::Up, PeerState::Refused, PeerState::Up]);
}

/// Waits until each lane has failed a connection attempt that started after this call.
async fn await_failed_attempts(from: &End, to: NodeId) {
    let link = Arc::clone(&from.transport.links.read()[&to]);
    let [control, data] = *link.failed_attempts.lock();
    eventually("failed attempts", || {
        let now = *link.failed_attempts.lock();
        now[0] >= control + 2 && now[1] >= data + 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_closes_its_listener_last_is_found_gone_without_a_pause() {
    let hour = Duration::from_secs(3600);
    let (one, two) =
        (end_with(1, 1, Settings { reconnect_min: hour, reconnect_max: hour, ..settings() }), end(2));
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.start();
    let (listener, at) = listen("127.0.0.1:0").await;
    let _serving = two.serve(listener);
    let (relay, relay_at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &relay_at.to_string());
    one.start();
    let mut lanes = tokio::task::JoinSet::new();
    for _ in 0..2 {
        let (mut near, _) = relay.accept().await.unwrap();
        let mut far = tokio::net::TcpStream::connect(at).await.unwrap();
        lanes.spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    }
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;

    lanes.shutdown().await;
    let first_tries = (relay.accept().await.unwrap(), relay.accept().await.unwrap());
    drop(relay);
    drop(first_tries);
    eventually("gone", || one.transport.state(TWO) == PeerState::Refused).await;
}

/// All nodes of a cluster have new addresses: what each has stored of the others is old, and their configurations are right.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_is_found_where_the_configuration_says_though_stored_state_says_otherwise() {
    let (one, two) = (end(1), end(2));
    let (listener, at) = listen("127.0.0.1:0").await;
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.start();
    let _serving = two.serve(listener);
    one.transport.configure(TWO, &at.to_string());
    one.transport.learn(TWO, "127.0.0.1:1");
    one.start();
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;
    let answer = one.transport.call(TWO, Bytes::from_static(b"hello"), None).await.unwrap();
    assert_eq!(answer, "1: hello");
}

/// Refused on one side only, as behind a wall: the other's own streams show that it lives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_still_sends_is_not_gone_though_it_refuses_connections() {
    let (one, two) = (end(1), end(2));
    let (one_listener, one_at) = listen("127.0.0.1:0").await;
    let (two_listener, two_at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &two_at.to_string());
    two.transport.learn(NodeId(1), &one_at.to_string());
    one.start();
    two.start();
    let _serving = one.serve(one_listener);
    let (phases, served) = two.serve(two_listener);
    eventually("up", || {
        one.transport.state(TWO) == PeerState::Up && two.transport.state(NodeId(1)) == PeerState::Up
    })
    .await;
    phases.reach(Phase::Closing);
    served.await.unwrap();
    eventually("down", || one.transport.state(TWO) == PeerState::Down).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(one.transport.state(TWO), PeerState::Down);
    two.transport.stop();
    eventually("gone", || one.transport.state(TWO) == PeerState::Refused).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_does_not_take_its_peers_for_strangers() {
    let (one, two) = (end(1), end(2));
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.transport.stop();
    let hello = one.transport.registry().hello(TWO, wire::Lane::Control);
    let status = PeerService::new(two.transport.clone()).greet(Some(&hello)).unwrap_err();
    assert_eq!(status.message(), "the node is stopping");
    assert_eq!(two.metrics.peer_refused.get(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_not_who_it_should_be_is_refused() {
    let two = end(2);
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.start();
    let (listener, at) = listen("127.0.0.1:0").await;
    let _serving = two.serve(listener);

    let other_cluster = end_with(1, 99, settings());
    let unknown = end(5);
    let mistaken = end(1); // means node 3, reaches node 2
    for (stranger, target) in [(&other_cluster, 2), (&unknown, 2), (&mistaken, 3)] {
        stranger.transport.learn(NodeId(target), &at.to_string());
        stranger.start();
        let refused = two.metrics.peer_refused.get();
        eventually("refused", || two.metrics.peer_refused.get() >= refused + 2).await;
        assert_eq!(stranger.transport.state(NodeId(target)), PeerState::Down);
        let error = stranger.transport.call(NodeId(target), Bytes::new(), None).await.unwrap_err();
        assert!(matches!(error, ForwardError::Unreachable { .. }), "definite: {error:?}");
        stranger.transport.stop();
    }
    assert!(two.ear.frames.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_does_not_read_makes_senders_wait_and_memory_stays_bounded() {
    // The peer stops reading after the handshake. It must not block a worker thread: that worker may be the one that
    // drives the runtime's timers, and the timeout below would never expire.
    let two = end(2);
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    let behind = Arc::new(Behind { has_room: watch::Sender::new(false), calls: Mutex::default() });
    two.transport.start(&(Arc::clone(&behind) as Arc<dyn Inbound>));
    let (listener, at) = listen("127.0.0.1:0").await;
    let _serving = two.serve(listener);
    let small = Settings { queue_bytes: flotilla_types::bytesize::ByteSize(8 << 20), ..settings() };
    let one = end_with(1, 1, small);
    one.transport.learn(TWO, &at.to_string());
    one.start();
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;

    // The queue holds 7 frames, and the socket takes at least one more. Until then, a timeout is a stall of the machine
    // and not backpressure, so the limit is only there to end a test that fails.
    let mut sent = 0u64;
    let limit = |sent| Duration::from_secs(if sent < 8 { 120 } else { 2 });
    let send = |call| one.transport.send(TWO, frame(call, Lane::Data, 1 << 20));
    while let Ok(result) = tokio::time::timeout(limit(sent), send(sent)).await {
        result.unwrap();
        sent += 1;
        assert!(sent < 200, "nobody waits");
    }
    assert!(sent >= 8, "only {sent} frames before the first wait");
    assert!(behind.calls.lock().is_empty());
    behind.has_room.send_replace(true);
    one.transport.send(TWO, frame(sent, Lane::Data, 10)).await.unwrap();
    eventually("all arrived", || *behind.calls.lock() == (0..=sent).collect::<Vec<_>>()).await;
}

/// The disk is behind: entries wait at their sender, and heartbeats and votes arrive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_room_for_entries_hears_everything_else() {
    let two = end(2);
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    let behind = Arc::new(Behind { has_room: watch::Sender::new(false), calls: Mutex::default() });
    two.transport.start(&(Arc::clone(&behind) as Arc<dyn Inbound>));
    let (listener, at) = listen("127.0.0.1:0").await;
    let _serving = two.serve(listener);
    let one = end(1);
    one.transport.learn(TWO, &at.to_string());
    one.start();
    eventually("up", || one.transport.state(TWO) == PeerState::Up).await;

    one.transport.send(TWO, frame(1, Lane::Data, 10)).await.unwrap();
    one.transport.send(TWO, frame(2, Lane::Control, 0)).await.unwrap();
    eventually("heard", || behind.calls.lock().contains(&2)).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(*behind.calls.lock(), [2]);
    behind.has_room.send_replace(true);
    eventually("all arrived", || *behind.calls.lock() == [2, 1]).await;
}

/// Has no room for entries until it is told so.
struct Behind {
    has_room: watch::Sender<bool>,
    calls: Mutex<Vec<u64>>,
}

impl Inbound for Behind {
    fn receive(&self, _from: NodeId, frame: Frame) {
        self.calls.lock().push(frame.call);
    }

    fn room(&self, _from: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _ = self.has_room.subscribe().wait_for(|has_room| *has_room).await;
        })
    }

    fn peer_changed(&self, _peer: NodeId, _state: PeerState) {}
}
