//! One peer: its address, its two lanes, and the tasks that keep them connected.

use crate::identity::Refused;
use crate::metrics::LinkLabels;
use crate::peer::connection_log::ConnectionLog;
use crate::peer::lanes::{Connection, Lanes};
use crate::peer::queue::Queue;
use crate::peer::{REMOVED_AT, Settings, Shared, failure, lane_name, wire_lane};
use bytes::Bytes;
use flotilla_broker::ForwardError;
use flotilla_proto::peer::v1 as wire;
use flotilla_proto::peer::v1::peer_client::PeerClient;
use flotilla_raft::{Lane, PeerState};
use flotilla_tls::{ConnectError, probe};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, NodeId};
use futures::StreamExt;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};

/// Approximate maximum size of a packet of frames. Larger packets would delay other traffic on the same connection.
const PACKET_BYTES: usize = 1 << 20;
/// Largest packet taken or sent: frames with several of the largest batches still fit.
pub(super) const PACKET_MAX_BYTES: usize = 128 << 20;

/// Pauses between the first tries after a lost connection. A process that ends may close its listener last, so
/// that the first try is reset and not refused; its shards elect only after a refusal.
const PROBE_PAUSES: [Duration; 4] =
    [Duration::from_millis(1), Duration::from_millis(2), Duration::from_millis(4), Duration::from_millis(8)];

/// One peer.
#[derive(Debug)]
pub(super) struct Link {
    peer: NodeId,
    /// Where it is, as was learned last.
    endpoint: Mutex<String>,
    /// The peer's address in this node's configuration, tried besides the learned one. If all addresses have changed,
    /// the learned ones are outdated, and nodes learn new ones only after they have found each other.
    configured: Option<String>,
    /// The address that the peer has reported for itself, which is tried last.
    announced: Mutex<Option<String>>,
    pub(super) lanes: Arc<Lanes>,
    /// Where the peer's hello was accepted last; only there a refused connection says that it is gone.
    greeted: Mutex<Option<String>>,
    /// The last try to connect there was refused: no process listens.
    refused: AtomicBool,
    /// Streams that the peer has open to this node. While there is one, it lives.
    arrived: AtomicUsize,
    /// What was reported last, so that each change is reported once and in order.
    reported: Mutex<PeerState>,
    log: Mutex<ConnectionLog>,
    /// For forwarded calls; connects when first used.
    calls: Mutex<Option<(String, Channel)>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    /// The failed connection attempts of each lane.
    #[cfg(test)]
    pub(super) failed_attempts: Mutex<[usize; 2]>,
}

impl Link {
    /// Not connected.
    pub(super) fn new(peer: NodeId, endpoint: &str, configured: Option<String>, lanes: Lanes) -> Self {
        Self {
            peer,
            endpoint: Mutex::new(endpoint.to_owned()),
            configured,
            announced: Mutex::default(),
            lanes: Arc::new(lanes),
            greeted: Mutex::default(),
            refused: AtomicBool::new(false),
            arrived: AtomicUsize::new(0),
            reported: Mutex::new(PeerState::Down),
            log: Mutex::default(),
            calls: Mutex::default(),
            tasks: Mutex::default(),
            #[cfg(test)]
            failed_attempts: Mutex::default(),
        }
    }

    /// Starts the tasks that own the connections.
    pub(super) fn start(self: &Arc<Self>, shared: &Arc<Shared>, runtime: &tokio::runtime::Handle) {
        let mut tasks = self.tasks.lock();
        for connection in self.lanes.all().cloned() {
            // The tasks must not keep the link alive: dropping the transport ends them.
            let (link, shared) = (Arc::downgrade(self), Arc::clone(shared));
            let keeper = Keeper { link, shared, connection, peer: self.peer };
            tasks.push(runtime.spawn(keeper.keep_connected()));
        }
    }

    /// Ends the tasks and closes the connections.
    pub(super) fn stop(&self) {
        self.tasks.lock().drain(..).for_each(|task| task.abort());
        self.lanes.all().for_each(|connection| connection.queue.close());
        *self.calls.lock() = None;
    }

    /// Stops the link of a removed node, reports the node as down, and deletes its connection gauge.
    pub(super) fn close(&self, shared: &Shared) {
        self.stop();
        self.refused.store(false, Ordering::Release);
        self.report(shared);
        for lane in [Lane::Control, Lane::Data] {
            let labels = LinkLabels { peer: self.peer.get(), lane: lane_name(lane) };
            shared.metrics.link_up.remove(&labels);
            shared.metrics.link_queue.remove(&labels);
        }
    }

    pub(super) fn announced(&self) -> Option<String> {
        self.announced.lock().clone()
    }

    pub(super) fn set_announced(&self, address: &str) {
        let mut announced = self.announced.lock();
        if announced.as_deref() != Some(address) {
            *announced = Some(address.to_owned());
        }
    }

    /// Takes effect at the next connect.
    pub(super) fn moved_to(&self, endpoint: &str) {
        let mut known = self.endpoint.lock();
        if *known != endpoint {
            tracing::info!(peer = %self.peer, from = %known, to = endpoint, "peer address changed");
            endpoint.clone_into(&mut known);
        }
    }

    /// Where to look for it, the likeliest place first.
    pub(super) fn places(&self) -> Vec<String> {
        let known = self.endpoint.lock().clone();
        let configured = self.configured.clone().filter(|configured| *configured != known);
        let mut places: Vec<String> = std::iter::once(known).chain(configured).collect();
        let announced = self.announced.lock().clone().filter(|announced| !places.contains(announced));
        places.extend(announced);
        let greeted = self.greeted.lock();
        places.sort_by_key(|place| greeted.as_ref() != Some(place));
        places
    }

    /// Up while both lanes are connected; refused while there is no connection either way and no process listens.
    pub(super) fn state(&self) -> PeerState {
        let is_silent = || !self.lanes.is_any_open() && self.arrived.load(Ordering::Acquire) == 0;
        if self.lanes.is_open(Lane::Control) && self.lanes.is_open(Lane::Data) {
            PeerState::Up
        } else if is_silent() && self.refused.load(Ordering::Acquire) {
            PeerState::Refused
        } else {
            PeerState::Down
        }
    }

    /// The peer has opened a stream to this node. Keep what is returned for as long as it stands.
    pub(super) fn arrive(self: &Arc<Self>, shared: &Arc<Shared>) -> Arrived {
        self.arrived.fetch_add(1, Ordering::AcqRel);
        self.lanes.all().for_each(|connection| connection.knocked.notify_one());
        self.report(shared);
        Arrived { link: Arc::clone(self), shared: Arc::clone(shared) }
    }

    /// What the last try to connect to the likeliest of its places came to.
    fn tried(&self, shared: &Shared, address: &str, refused: bool) {
        let is_gone = refused && self.greeted.lock().as_deref() == Some(address);
        self.refused.store(is_gone, Ordering::Release);
        self.report(shared);
    }

    /// Tells Raft, if the state is another one than it knows.
    fn report(&self, shared: &Shared) {
        let mut reported = self.reported.lock();
        let state = self.state();
        if *reported != state {
            *reported = state;
            if let Some(inbound) = shared.inbound() {
                inbound.peer_changed(self.peer, state);
            }
        }
    }

    /// Updates the gauge of a lane. The lock orders the updates of its connections.
    fn show(&self, shared: &Shared, labels: &LinkLabels, lane: Lane) {
        let _ordered = self.reported.lock();
        shared.metrics.link_up.get_or_create(labels).set(i64::from(self.lanes.is_open(lane)));
    }

    /// Logs that the peer is connected, once both lanes are.
    fn log_connected(&self, address: &str) {
        if self.state() != PeerState::Up {
            return;
        }
        let news = self.log.lock().connected();
        if let Some(before) = news {
            tracing::info!(peer = %self.peer, address, lost = before.why_lost(), "connected");
        }
    }

    /// Logs that the peer cannot be reached, the first time and now and then.
    fn log_not_connected(&self, lane: &'static str, why: &str) {
        let news = self.log.lock().failed(why);
        match news {
            Some(tries) => tracing::warn!(peer = %self.peer, tries, "not connected: {why}"),
            None => tracing::debug!(peer = %self.peer, lane, "not connected: {why}"),
        }
    }

    /// A call that the peer answers, on a connection of its own.
    pub(super) async fn forward(
        &self,
        shared: &Shared,
        request: Bytes,
        trace: Option<TraceContext>,
    ) -> Result<Bytes, ForwardError> {
        let node = self.peer;
        let unreachable = |why: String| ForwardError::Unreachable { node, why };
        let channel = self.call_channel(shared).map_err(unreachable)?;
        let hello = shared.registry.hello(self.peer, wire::Lane::Control);
        let mut client = PeerClient::new(channel)
            .max_decoding_message_size(PACKET_MAX_BYTES)
            .max_encoding_message_size(PACKET_MAX_BYTES);
        let traceparent = trace.map(|context| context.to_string()).unwrap_or_default();
        match client.forward(wire::ForwardRequest { hello: Some(hello), request, traceparent }).await {
            Ok(answer) => Ok(answer.into_inner().response),
            // Refused at the door: certainly not carried out.
            Err(status)
                if matches!(
                    status.code(),
                    tonic::Code::FailedPrecondition | tonic::Code::Unauthenticated
                ) =>
            {
                Err(unreachable(failure::describe(&status)))
            }
            Err(status) if is_connect_error(&status) => Err(unreachable(failure::describe(&status))),
            Err(status) => Err(ForwardError::NoAnswer { node, why: failure::describe(&status) }),
        }
    }

    fn call_channel(&self, shared: &Shared) -> Result<Channel, String> {
        let greeted = if self.lanes.is_any_open() { self.greeted.lock().clone() } else { None };
        let address = greeted.unwrap_or_else(|| self.endpoint.lock().clone());
        let mut calls = self.calls.lock();
        if let Some((to, channel)) = calls.as_ref()
            && *to == address
        {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(&address, &shared.settings)?;
        let channel = match &shared.tls {
            None => endpoint.connect_lazy(),
            Some(tls) => endpoint.connect_with_connector_lazy(tls.connector(&address)),
        };
        *calls = Some((address, channel.clone()));
        Ok(channel)
    }
}

/// Whether a call failed before it left.
fn is_connect_error(status: &tonic::Status) -> bool {
    is_refused(status) || ConnectError::tls_error(status).is_some()
}

/// Whether no process listens there.
fn is_refused(error: &dyn std::error::Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        if error
            .downcast_ref::<std::io::Error>()
            .is_some_and(|e| e.kind() == std::io::ErrorKind::ConnectionRefused)
        {
            return true;
        }
        cause = error.source();
    }
    false
}

pub(super) fn endpoint(address: &str, settings: &Settings) -> Result<Endpoint, String> {
    Ok(Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| format!("address {address:?}: {error}"))?
        .connect_timeout(settings.connect_timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(settings.stream_window_bytes.0 as u32)
        .initial_connection_window_size(settings.connection_window_bytes.0 as u32)
        .http2_keep_alive_interval(settings.keepalive_interval)
        .keep_alive_timeout(settings.keepalive_timeout)
        .keep_alive_while_idle(true))
}

/// Keeps one connection established for as long as its link exists.
struct Keeper {
    link: Weak<Link>,
    shared: Arc<Shared>,
    connection: Arc<Connection>,
    peer: NodeId,
}

impl Keeper {
    async fn keep_connected(self) {
        let settings = self.shared.settings.clone();
        let labels = LinkLabels { peer: self.peer.get(), lane: lane_name(self.connection.lane) };
        let metrics = &self.shared.metrics;
        metrics.links(&labels);
        let mut pause = settings.reconnect_min;
        let mut probes = [].iter();
        loop {
            let stood = self.converse(&labels).await;
            let why = match stood {
                Ok(why) => {
                    metrics.link_losses.get_or_create(&labels).inc();
                    pause = settings.reconnect_min;
                    probes = PROBE_PAUSES.iter();
                    tracing::debug!(peer = %self.peer, lane = labels.lane, "connection lost: {why}");
                    if let Some(link) = self.link.upgrade() {
                        link.log.lock().lost(why);
                    }
                    continue;
                }
                Err(Some(why)) => why,
                Err(None) => return,
            };
            if let Some(link) = self.link.upgrade() {
                #[cfg(test)]
                {
                    link.failed_attempts.lock()[self.connection.lane as usize] += 1;
                }
                link.log_not_connected(labels.lane, &why);
            }
            if let Some(probe) = probes.next() {
                tokio::time::sleep(*probe).await;
                continue;
            }
            let jitter = self.shared.random.below(1 + pause.as_micros() as u64 / 2);
            tokio::select! {
                () = tokio::time::sleep(pause / 2 + Duration::from_micros(jitter)) => {
                    pause = (pause * 2).min(settings.reconnect_max);
                }
                () = self.connection.knocked.notified() => pause = settings.reconnect_min,
            }
        }
    }

    /// Connects, exchanges hellos, and carries packets until the connection is lost: `Ok` with the reason.
    /// `Err` if it never stood: why, or nothing where the link is gone.
    async fn converse(&self, labels: &LinkLabels) -> Result<String, Option<String>> {
        let link = self.link.upgrade().ok_or(None)?;
        let queue = &self.connection.queue;
        // Dropped with this conversation. The connection alone would keep an abandoned stream of packets
        // alive: it would take frames from the queue, and the peer would see a stream that stands.
        let mut reasons = Vec::new();
        let mut found = None;
        for (place, address) in link.places().into_iter().enumerate() {
            match self.greet(&link, &address, place == 0, labels).await {
                Ok(stream) => {
                    found = Some((address, stream));
                    break;
                }
                Err(why) => reasons.push(why),
            }
        }
        let Some((address, (_converses, mut receipts, epoch))) = found else {
            return Err(Some(reasons.join("; ")));
        };

        let stands = Stands { link: &link, queue, shared: &self.shared };
        *link.greeted.lock() = Some(address.clone());
        link.refused.store(false, Ordering::Release);
        queue.open();
        tracing::debug!(peer = %self.peer, lane = labels.lane, %address, "connected");
        link.log_connected(&address);
        link.show(&self.shared, labels, self.connection.lane);
        link.report(&self.shared);
        let ended = async {
            loop {
                match receipts.message().await {
                    Ok(Some(_)) => {}
                    Ok(None) => break "the peer ended the stream".to_owned(),
                    Err(status) => break failure::describe(&status),
                }
            }
        };
        let why = tokio::select! {
            why = ended => why,
            refused = self.shared.registry.levels().outdated(self.peer) => refused.to_string(),
            () = self.shared.registry.stores().superseded(self.peer, epoch) => {
                Refused::Superseded(self.peer).to_string()
            }
        };
        drop(stands);
        link.show(&self.shared, labels, self.connection.lane);
        Ok(why)
    }

    /// Connects to `address` and exchanges hellos. The stream of packets ends when the sender that is returned with the
    /// receipts is dropped. Also returns the epoch of the peer's store.
    async fn greet(
        &self,
        link: &Link,
        address: &str,
        likeliest: bool,
        labels: &LinkLabels,
    ) -> Result<(oneshot::Sender<()>, tonic::Streaming<wire::Receipt>, LogIndex), String> {
        let settings = &self.shared.settings;
        let (converses, ended) = oneshot::channel::<()>();
        let tls = self.shared.tls.as_ref().map(|tls| tls.connector(address));
        // What ends a call may be that the peer ended the connection, and only TLS knows why.
        let told = |status: tonic::Status| {
            let why = tls.as_ref().and_then(|tls| tls.ended().why());
            why.map_or_else(|| failure::describe(&status), |why| why.to_string())
        };
        let connect = async {
            let endpoint = endpoint(address, settings)?;
            let connected = match &tls {
                None => endpoint.connect().await,
                Some(tls) => endpoint.connect_with_connector(tls.clone()).await,
            };
            let channel = connected.map_err(|error| {
                if likeliest {
                    link.tried(&self.shared, address, is_refused(&error));
                }
                format!("{address}: {}", probe::describe(&error))
            })?;
            if likeliest {
                link.tried(&self.shared, address, false);
            }
            let mut client = PeerClient::new(channel).max_encoding_message_size(PACKET_MAX_BYTES);
            let packets = self.packets(&link.lanes, labels.clone()).take_until(ended);
            let exchange = client.exchange(packets).await.inspect_err(|status| self.check_removal(status));
            let mut receipts = exchange.map_err(told)?.into_inner();
            let receipt = receipts.message().await.map_err(told)?;
            let hello = receipt
                .and_then(|receipt| receipt.hello)
                .ok_or("the peer did not respond to the handshake")?;
            let expected = |node: NodeId| node == self.peer;
            self.shared.registry.check(&hello, expected).map_err(|refused| refused.to_string())?;
            Ok::<_, String>((receipts, LogIndex(hello.store_epoch)))
        };
        let is_unproven = link.greeted.lock().as_deref() != Some(address);
        let connect = async {
            let why = match connect.await {
                Err(why) if is_unproven => why,
                connected => return connected,
            };
            Err(failure::wrong_port(address).await.unwrap_or(why))
        };
        let (receipts, epoch) =
            tokio::time::timeout(settings.connect_timeout, connect).await.unwrap_or_else(|_| {
                Err(format!("no handshake from {address} within {:?}", settings.connect_timeout))
            })?;
        Ok((converses, receipts, epoch))
    }

    /// Excludes this node if the peer has refused its hello because it was removed.
    fn check_removal(&self, status: &tonic::Status) {
        let at = status.metadata().get(REMOVED_AT).and_then(|at| at.to_str().ok()?.parse::<u64>().ok());
        if let Some(at) = at {
            let registry = &self.shared.registry;
            registry.members().write().remove(registry.me().node, LogIndex(at));
            registry.exclude_if_removed();
        }
    }

    /// The hello, then whatever waits.
    fn packets(
        &self,
        lanes: &Arc<Lanes>,
        labels: LinkLabels,
    ) -> impl futures::Stream<Item = wire::Packet> + Send + 'static {
        let hello = self.shared.registry.hello(self.peer, wire_lane(self.connection.lane));
        let (lanes, connection) = (Arc::clone(lanes), Arc::clone(&self.connection));
        let shared = Arc::clone(&self.shared);
        futures::stream::unfold(Some(hello), move |hello| {
            let (lanes, connection) = (Arc::clone(&lanes), Arc::clone(&connection));
            let (shared, labels) = (Arc::clone(&shared), labels.clone());
            async move {
                if hello.is_some() {
                    return Some((wire::Packet { hello, ..wire::Packet::default() }, None));
                }
                let mut packet = connection.queue.pop(PACKET_BYTES).await;
                packet.wire.synced_batch = shared.registry.synced_batch();
                let metrics = &shared.metrics;
                metrics.link_packets.get_or_create(&labels).inc();
                metrics.link_frames.get_or_create(&labels).inc_by(packet.wire.frames.len() as u64);
                metrics.link_sent.get_or_create(&labels).inc_by(packet.bytes as u64);
                metrics.link_queue.get_or_create(&labels).set(lanes.waiting(connection.lane) as i64);
                Some((packet.wire, None))
            }
        })
    }
}

/// While it lives the lane stands; however the conversation ends, also by abort, it is closed and reported.
struct Stands<'a> {
    link: &'a Arc<Link>,
    queue: &'a Queue,
    shared: &'a Arc<Shared>,
}

impl Drop for Stands<'_> {
    fn drop(&mut self) {
        self.queue.close();
        self.link.report(self.shared);
    }
}

/// While it lives a stream from the peer stands.
pub(super) struct Arrived {
    link: Arc<Link>,
    shared: Arc<Shared>,
}

impl Drop for Arrived {
    fn drop(&mut self) {
        self.link.arrived.fetch_sub(1, Ordering::AcqRel);
        self.link.report(&self.shared);
    }
}
