//! The network between nodes: late, lossy, cut in one direction or both, and slow to notice.
//!
//! A pair of nodes has two connections, one each way, which stand and break together. What is sent on one that stands
//! arrives in order and perhaps late, as over TCP, unless the connection breaks. A cut is noticed after a while only;
//! a process that died is noticed at once, because its machine says so; a machine without power says nothing.

pub mod blockage;

use crate::clock::now;
use crate::life::Life;
use crate::peers::KnownPeers;
use crate::trace::Trace;
use blockage::{Blockage, Channel, Path};
use bytes::Bytes;
use flotilla_broker::{Broker, Forward, ForwardError};
use flotilla_raft::{Frame, Host, Inbound, PeerState, Transport, Unreachable};
use flotilla_tests::dice::Dice;
use flotilla_types::trace::{Carried, TraceContext};
use flotilla_types::{LogIndex, NodeId};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// How often connections are looked at.
const LOOK: Duration = Duration::from_millis(20);
/// Until a connection stands again once it can.
const RECONNECT: (u64, u64) = (20, 400);
/// Until a silent peer's connection counts as broken.
const NOTICE: (u64, u64) = (300, 5000);
/// Until what was lost is sent again, in milliseconds.
const SENT_AGAIN: (u64, u64) = (200, 1000);
/// Frames on one lane's way. More break the connection.
const QUEUE: usize = 1 << 14;

/// A node that runs.
#[derive(Clone, Debug)]
pub struct Running {
    /// Its part that hears frames.
    pub host: Weak<Host>,
    /// Its part that answers calls.
    pub broker: Weak<Broker>,
    /// Which life.
    pub life: Arc<Life>,
    /// The epoch of its store.
    pub epoch: LogIndex,
    /// Its records of the other nodes.
    pub peers: Arc<KnownPeers>,
}

impl Running {
    fn accepts(&self, other: &Self) -> bool {
        self.peers.accepts(other.life.node, other.epoch)
    }

    /// Whether either node opens a connection, and both accept the handshake.
    fn can_connect(&self, other: &Self) -> bool {
        let is_known = self.peers.is_member(other.life.node) || other.peers.is_member(self.life.node);
        is_known && self.accepts(other) && other.accepts(self)
    }
}

/// The network.
#[derive(Debug)]
pub struct Net {
    /// Every node, running or not.
    pub nodes: Vec<NodeId>,
    /// What happens.
    pub trace: Arc<Trace>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    dice: Dice,
    running: BTreeMap<NodeId, Running>,
    /// What goes this way vanishes.
    cut: BTreeSet<(NodeId, NodeId)>,
    blocked: BTreeMap<Path, Blockage>,
    /// The paths that a keepalive has closed, with the number of their pair's connections.
    closed: BTreeSet<(Path, u64)>,
    /// What goes this way takes so much longer.
    slow: BTreeMap<(NodeId, NodeId), Duration>,
    /// Of a thousand frames, so many are lost and sent again.
    loss: u64,
    delay_us: (u64, u64),
    /// By pair, the lesser id first.
    pairs: BTreeMap<(NodeId, NodeId), Pair>,
    lanes: BTreeMap<(NodeId, NodeId, u8), Lane>,
}

/// The connections of two nodes.
#[derive(Debug)]
struct Pair {
    /// The lives they join, if they stand.
    up: Option<(u32, u32)>,
    /// When what is the case began to differ from `up`, and when that is noticed.
    notice: Option<Instant>,
    /// Counts the connections; frames of an earlier one never arrive.
    number: u64,
    /// A dead process's machine refused the connection.
    refused: bool,
}

#[derive(Debug)]
struct Lane {
    queue: mpsc::Sender<(Instant, u64, Frame)>,
    last: Instant,
}

fn pair(a: NodeId, b: NodeId) -> (NodeId, NodeId) {
    (a.min(b), a.max(b))
}

impl Net {
    /// No node runs yet.
    #[expect(clippy::disallowed_methods, reason = "the network works beside its nodes")]
    pub fn new(nodes: Vec<NodeId>, delay_us: (u64, u64), seed: u64, trace: Arc<Trace>) -> Arc<Self> {
        let mut pairs = BTreeMap::new();
        for (place, a) in nodes.iter().enumerate() {
            for b in &nodes[..place] {
                pairs.insert(pair(*a, *b), Pair { up: None, notice: None, number: 0, refused: false });
            }
        }
        let state = State {
            dice: Dice::new(seed ^ 0x0e7),
            running: BTreeMap::new(),
            cut: BTreeSet::new(),
            blocked: BTreeMap::new(),
            closed: BTreeSet::new(),
            slow: BTreeMap::new(),
            loss: 0,
            delay_us,
            pairs,
            lanes: BTreeMap::new(),
        };
        let net = Arc::new(Self { nodes, trace, state: Mutex::new(state) });
        tokio::spawn(net.clone().keep());
        net
    }

    /// A node runs from now on.
    pub fn start(&self, running: Running) {
        self.state.lock().running.insert(running.life.node, running);
    }

    /// A node's life is over. If only its process died, its machine tells all nodes that it can reach.
    pub fn stop(&self, node: NodeId, is_told: bool) {
        let mut state = self.state.lock();
        state.running.remove(&node);
        if !is_told {
            return;
        }
        let mut told = Vec::new();
        for other in self.nodes.iter().copied().filter(|other| *other != node) {
            if state.cut.contains(&(node, other)) || state.cut.contains(&(other, node)) {
                continue;
            }
            let pair = state.pairs.get_mut(&pair(node, other)).expect("every pair is there");
            if pair.up.take().is_some() {
                pair.number += 1;
                pair.notice = None;
                pair.refused = true;
                told.extend(state.running.get(&other).map(|running| running.host.clone()));
            }
        }
        drop(state);
        for host in told.iter().filter_map(Weak::upgrade) {
            host.peer_changed(node, PeerState::Down);
            host.peer_changed(node, PeerState::Refused);
        }
    }

    /// The node, if it runs.
    pub fn running(&self, node: NodeId) -> Option<Running> {
        self.state.lock().running.get(&node).cloned()
    }

    /// The broker of a node, if it runs.
    pub fn broker(&self, node: NodeId) -> Option<(Arc<Broker>, Arc<Life>)> {
        let running = self.running(node)?;
        Some((running.broker.upgrade()?, running.life))
    }

    /// What goes from the one to the other vanishes.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.state.lock().cut.insert((from, to));
    }

    /// And now it arrives again.
    pub fn join(&self, from: NodeId, to: NodeId) {
        self.state.lock().cut.remove(&(from, to));
    }

    /// Whether a node is cut off from any other.
    pub fn is_cut(&self, node: NodeId) -> bool {
        self.state.lock().cut.iter().any(|(from, to)| *from == node || *to == node)
    }

    /// What goes from the one to the other takes this much longer; zero = as ever.
    pub fn slow(&self, from: NodeId, to: NodeId, by: Duration) {
        self.state.lock().slow.insert((from, to), by);
    }

    /// Of a thousand frames, so many are lost and sent again, which holds up those behind them.
    pub fn lose(&self, of_thousand: u64) {
        self.state.lock().loss = of_thousand;
    }

    /// The connections of two nodes break; what is on its way is lost.
    pub fn reset(&self, a: NodeId, b: NodeId) {
        self.broken(pair(a, b));
    }

    /// Closes a node's connections to the stores that it rejects.
    pub fn close_rejected(&self, node: NodeId) {
        let Some(own) = self.running(node) else { return };
        for other in self.nodes.iter().copied().filter(|other| *other != node) {
            // A node that lost power is not running, but its frames may still be in flight.
            if !self.running(other).map_or_else(|| own.peers.is_member(other), |peer| own.accepts(&peer)) {
                self.reset(node, other);
            }
        }
    }

    /// Whether two different nodes have a connection.
    pub fn is_connected(&self, a: NodeId, b: NodeId) -> bool {
        self.connection(a, b).is_some()
    }

    /// Everything arrives, soon.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.cut.clear();
        state.blocked.clear();
        state.slow.clear();
        state.loss = 0;
    }

    /// Breaks what is broken, and connects what can be.
    async fn keep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOOK).await;
            let all: Vec<_> = self.state.lock().pairs.keys().copied().collect();
            for (a, b) in all {
                self.look((a, b));
            }
        }
    }

    fn look(&self, (a, b): (NodeId, NodeId)) {
        let mut state = self.state.lock();
        let both = state.running.get(&a).zip(state.running.get(&b));
        let lives = both.filter(|(a, b)| a.can_connect(b)).map(|(a, b)| (a.life.number, b.life.number));
        let is_cut = state.cut.contains(&(a, b)) || state.cut.contains(&(b, a));
        let could = lives.filter(|_| !is_cut);
        let up = state.pairs[&(a, b)].up;
        if could == up {
            state.pairs.get_mut(&(a, b)).expect("it is there").notice = None;
            return;
        }
        // A process that was replaced is noticed at once, a silent one late.
        let range = if up.is_none() {
            RECONNECT
        } else if could.is_some() {
            (0, 0)
        } else {
            NOTICE
        };
        let wait = Duration::from_millis(state.dice.between(range.0, range.1));
        let pair = state.pairs.get_mut(&(a, b)).expect("it is there");
        let at = *pair.notice.get_or_insert(now() + wait);
        if now() < at {
            return;
        }
        pair.notice = None;
        if up.is_some() {
            if could.is_some() {
                self.trace.sometimes("a process was replaced before others noticed", 1);
            }
            drop(state);
            self.broken((a, b));
            return;
        }
        pair.up = could;
        pair.number += 1;
        pair.refused = false;
        state.running[&a].peers.learn(b, state.running[&b].epoch);
        state.running[&b].peers.learn(a, state.running[&a].epoch);
        let hosts = (state.running[&a].host.clone(), state.running[&b].host.clone());
        drop(state);
        self.trace.note(format_args!("nodes {a} and {b} are connected"));
        if let Some(host) = hosts.0.upgrade() {
            host.peer_changed(b, PeerState::Up);
        }
        if let Some(host) = hosts.1.upgrade() {
            host.peer_changed(a, PeerState::Up);
        }
    }

    fn broken(&self, (a, b): (NodeId, NodeId)) {
        let (first, second) = {
            let mut state = self.state.lock();
            let pair = state.pairs.get_mut(&(a, b)).expect("it is there");
            if pair.up.take().is_none() {
                return;
            }
            pair.number += 1;
            pair.notice = None;
            let host = |node| state.running.get(&node).map(|running: &Running| running.host.clone());
            (host(a), host(b))
        };
        self.trace.note(format_args!("nodes {a} and {b} are not connected any more"));
        if let Some(host) = first.and_then(|host| host.upgrade()) {
            host.peer_changed(b, PeerState::Down);
        }
        if let Some(host) = second.and_then(|host| host.upgrade()) {
            host.peer_changed(a, PeerState::Down);
        }
    }

    /// The number of the connection that stands, if one does.
    fn connection(&self, a: NodeId, b: NodeId) -> Option<u64> {
        let state = self.state.lock();
        let found = &state.pairs[&pair(a, b)];
        found.up.map(|_| found.number)
    }

    #[expect(clippy::disallowed_methods, reason = "each lane delivers beside its sender")]
    fn send(self: &Arc<Self>, from: NodeId, to: NodeId, frame: Frame) -> Result<(), &'static str> {
        let number = self.connection(from, to).ok_or("not connected")?;
        if self.state.lock().closed.contains(&(Path { from, to, channel: frame.lane.into() }, number)) {
            return Err("the connection timed out");
        }
        self.trace.note(format_args!(
            "{from} to {to}: shard {} kind {} call {:x} bytes {}",
            frame.shard,
            frame.kind,
            frame.call,
            frame.weight()
        ));
        let mut state = self.state.lock();
        let (least, most) = state.delay_us;
        let mut takes = Duration::from_micros(state.dice.between(least, most));
        takes += state.slow.get(&(from, to)).copied().unwrap_or_default();
        if state.loss > 0 && state.dice.below(1000) < state.loss {
            takes += Duration::from_millis(state.dice.between(SENT_AGAIN.0, SENT_AGAIN.1));
        }
        let lane = state.lanes.entry((from, to, frame.lane as u8)).or_insert_with(|| {
            let (queue, frames) = mpsc::channel(QUEUE);
            tokio::spawn(self.clone().deliver(from, to, frames));
            Lane { queue, last: now() }
        });
        lane.last = lane.last.max(now() + takes);
        lane.queue.try_send((lane.last, number, frame)).map_err(|_| "the queue is full")
    }

    async fn deliver(
        self: Arc<Self>,
        from: NodeId,
        to: NodeId,
        mut frames: mpsc::Receiver<(Instant, u64, Frame)>,
    ) {
        while let Some((at, number, frame)) = frames.recv().await {
            tokio::time::sleep_until(at).await;
            let path = Path { from, to, channel: frame.lane.into() };
            if self.times_out(path, number, frame.weight()).await {
                while frames.try_recv().is_ok() {}
                self.reconnect(path, number).await;
                continue;
            }
            let arrives = self.arrives(from, to, number).await;
            if let Some(host) = arrives.and_then(|running| running.host.upgrade()) {
                host.receive(from, frame);
            }
        }
    }

    /// The node that gets what was sent on this connection, if it still stands. What a cut holds up is sent again
    /// until it gets through or the connection breaks.
    async fn arrives(&self, from: NodeId, to: NodeId, number: u64) -> Option<Running> {
        let mut is_late = false;
        loop {
            if let Some(receiver) = self.running(to) {
                receiver.life.resumed().await;
            }
            let again = {
                let mut state = self.state.lock();
                let found = &state.pairs[&pair(from, to)];
                if found.up.is_none() || found.number != number {
                    return None;
                }
                let is_cut = state.cut.contains(&(from, to));
                if !is_cut && !is_late {
                    return state.running.get(&to).cloned();
                }
                is_late = is_cut;
                if is_cut {
                    LOOK
                } else {
                    Duration::from_millis(state.dice.between(SENT_AGAIN.0, SENT_AGAIN.1))
                }
            };
            tokio::time::sleep(again).await;
        }
    }

    fn one_way(&self, from: NodeId, to: NodeId) -> Duration {
        let mut state = self.state.lock();
        let (least, most) = state.delay_us;
        let takes = Duration::from_micros(state.dice.between(least, most));
        takes + state.slow.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Waits until this connection does not stand any more.
    async fn breaks(&self, a: NodeId, b: NodeId, number: u64) {
        while self.connection(a, b) == Some(number) {
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// One life's way out.
#[derive(Debug)]
pub struct Wire {
    /// The network.
    pub net: Arc<Net>,
    /// Whose way.
    pub life: Arc<Life>,
    /// The node's records of the other nodes.
    pub peers: Arc<KnownPeers>,
}

impl Transport for Wire {
    fn send(&self, to: NodeId, frame: Frame) -> BoxFuture<'_, Result<(), Unreachable>> {
        Box::pin(async move {
            self.life.resumed().await;
            let sent = if self.life.is_over() {
                Err("the process is gone")
            } else {
                self.net.send(self.life.node, to, frame)
            };
            sent.map_err(|why| Unreachable { node: to, why: why.to_owned() })
        })
    }

    fn state(&self, peer: NodeId) -> PeerState {
        let state = self.net.state.lock();
        match state.pairs.get(&pair(self.life.node, peer)) {
            Some(Pair { number, .. }) if state.has_closed(self.life.node, peer, *number) => PeerState::Down,
            Some(Pair { up: Some(_), .. }) if !self.life.is_over() => PeerState::Up,
            Some(Pair { refused: true, .. }) => PeerState::Refused,
            _ => PeerState::Down,
        }
    }

    fn levels(&self, peer: NodeId) -> Option<flotilla_types::LevelRange> {
        let host = self.net.state.lock().running.get(&peer)?.host.upgrade()?;
        host.support(peer).levels
    }

    fn peers(&self) -> Vec<NodeId> {
        self.peers.members().into_iter().filter(|node| *node != self.life.node).collect()
    }
}

impl Forward for Wire {
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        trace: Option<TraceContext>,
    ) -> BoxFuture<'_, Result<Bytes, ForwardError>> {
        Box::pin(async move {
            let from = self.life.node;
            let unreachable = || ForwardError::Unreachable { node: to, why: "not connected".to_owned() };
            let no_answer = || ForwardError::NoAnswer { node: to, why: "the connection broke".to_owned() };
            self.life.on_request_threads(std::future::ready(())).await;
            if self.life.is_over() {
                return Err(unreachable());
            }
            let number = self.net.connection(from, to).ok_or_else(unreachable)?;
            self.net.trace.note(format_args!("{from} to {to}: call of {} bytes", request.len()));
            tokio::time::sleep(self.net.one_way(from, to)).await;
            let channel = Channel::Calls;
            if self.net.times_out(Path { from, to, channel }, number, request.len()).await {
                return Err(no_answer());
            }
            let Some(running) = self.net.arrives(from, to, number).await else {
                self.net.breaks(from, to, number).await;
                return Err(no_answer());
            };
            let Some(broker) = running.broker.upgrade() else { return Err(unreachable()) };
            let carried = trace.map_or(Carried::Absent, Carried::Context);
            let answer = tokio::select! {
                biased;
                () = running.life.ended() => return Err(no_answer()),
                () = self.life.ended() => return Err(no_answer()),
                answer = running.life.on_request_threads(broker.answer_forward(from, request, carried)) => answer,
            };
            tokio::time::sleep(self.net.one_way(to, from)).await;
            if self.net.times_out(Path { from: to, to: from, channel }, number, answer.len()).await {
                return Err(no_answer());
            }
            if self.net.arrives(to, from, number).await.is_none() {
                self.net.breaks(from, to, number).await;
                return Err(no_answer());
            }
            Ok(answer)
        })
    }

    fn has_recorded(&self, node: NodeId, epoch: LogIndex) -> bool {
        self.peers.has_recorded(node, epoch)
    }
}
