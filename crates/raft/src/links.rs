//! Requests to peers and their answers, over the transport that all shards share.

use crate::batching::Gathering;
use crate::config::{CALL_TIMEOUT, Config};
use crate::liveness::claims::Claims;
use crate::liveness::detector::Detector;
use crate::liveness::support::Support;
use crate::metrics::Metrics;
use crate::network::budget::Budgets;
use crate::pacer::Pacers;
use crate::quiesce::ActiveShards;
use crate::space::Spaces;
use crate::spans::Spans;
use crate::status::Fault;
use crate::throttle::Throttle;
use crate::transport::{Frame, PeerState, Transport};
use crate::wire::{self, Answer, Refusal};
use flotilla_store::NodeLevel;
use flotilla_types::{Clock, Monotonic, NodeId, Random, ShardId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The peers are notified of a frame from this size, this long before it.
const HUGE_FRAME_BYTES: usize = 8 << 20;
const HUGE_FRAME_NOTICE: Duration = Duration::from_millis(5);

/// The connections to all peers.
#[derive(Debug)]
pub(crate) struct Links {
    pub node: NodeId,
    pub config: Config,
    pub transport: Arc<dyn Transport>,
    pub level: Arc<NodeLevel>,
    pub metrics: Metrics,
    pub spans: Arc<Spans>,
    pub throttle: Throttle,
    pub budgets: Budgets,
    pub gathering: Gathering,
    /// Requests without an answer yet. Bounded by the callers: each shard has a bounded pipeline per replica.
    waiting: Mutex<HashMap<u64, Asked>>,
    pub spaces: Mutex<Spaces>,
    pub is_frozen: AtomicBool,
    pub claims: Mutex<Claims>,
    pub detector: Mutex<Detector>,
    pub support: Arc<Support>,
    pub pacers: Pacers,
    pub active: ActiveShards,
    pub random: Arc<dyn Random>,
    /// Notified when a peer can be reached again.
    up: Notify,
    clock: Arc<dyn Clock>,
    next_call: AtomicU64,
}

#[derive(Debug)]
struct Asked {
    peer: NodeId,
    tell: oneshot::Sender<Result<Answer, CallError>>,
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("unreachable: {0}")]
    Unreachable(String),
    #[error("no response within {} ms", .0.as_millis())]
    TimedOut(Duration),
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error("the response does not match the request")]
    UnexpectedAnswer,
}

/// An answer that is awaited. Dropping this forgets the request.
#[derive(Debug)]
pub(crate) struct Pending {
    links: Arc<Links>,
    pub call: u64,
    answer: oneshot::Receiver<Result<Answer, CallError>>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.links.waiting.lock().remove(&self.call);
    }
}

impl Pending {
    /// Waits for up to `ttl`. May be called again after the wait was dropped.
    pub async fn wait(&mut self, ttl: Duration) -> Result<Answer, CallError> {
        match tokio::time::timeout(ttl, &mut self.answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(CallError::Unreachable("the connection was lost".into())),
            Err(_) => Err(CallError::TimedOut(ttl)),
        }
    }
}

impl Links {
    pub fn new(
        (node, level): (NodeId, Arc<NodeLevel>),
        config: Config,
        transport: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
        spans: Arc<Spans>,
        random: Arc<dyn Random>,
    ) -> Arc<Self> {
        let (incarnation, first_call) = (random.bits().max(1), random.bits() >> 16);
        Arc::new(Self {
            node,
            claims: Mutex::new(Claims::new(node, incarnation)),
            detector: Mutex::new(Detector::new(node, config.clone(), clock.monotonic())),
            support: Arc::new(Support::new((node, incarnation), clock.clone(), config.election_max())),
            pacers: Pacers::default(),
            active: ActiveShards::default(),
            random,
            throttle: Throttle::new(config.catch_up_bytes_per_second, clock.clone()),
            config,
            transport,
            level,
            metrics: Metrics::default(),
            spans,
            budgets: Budgets::default(),
            gathering: Gathering::default(),
            waiting: Mutex::default(),
            spaces: Mutex::default(),
            is_frozen: AtomicBool::new(false),
            up: Notify::new(),
            clock,
            // A random start: answers to requests of an earlier run of this process must not match.
            next_call: AtomicU64::new(first_call.max(1)),
        })
    }

    /// A number for a request, or for anything that must differ from earlier ones.
    pub fn number(&self) -> u64 {
        self.next_call.fetch_add(1, Ordering::Relaxed)
    }

    pub fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    /// Registers a request to `peer`, whose answer can then arrive.
    pub fn expect(self: &Arc<Self>, peer: NodeId) -> Pending {
        let call = self.number();
        let (tell, answer) = oneshot::channel();
        self.waiting.lock().insert(call, Asked { peer, tell });
        Pending { links: self.clone(), call, answer }
    }

    /// Sends a request and waits for the answer.
    pub async fn ask(
        self: &Arc<Self>,
        peer: NodeId,
        frame: Frame,
        ttl: Duration,
    ) -> Result<Answer, CallError> {
        let mut pending = self.expect(peer);
        let frame = Frame { call: pending.call, ..frame };
        let asked = async {
            self.send(peer, frame).await?;
            pending.wait(ttl).await
        };
        tokio::time::timeout(ttl, asked).await.unwrap_or(Err(CallError::TimedOut(ttl)))
    }

    /// Sends a frame. If it expects an answer, the request is registered already.
    pub async fn send(&self, peer: NodeId, frame: Frame) -> Result<(), CallError> {
        let frame = Frame { level: self.level.current(), ..frame };
        if frame.weight() >= HUGE_FRAME_BYTES {
            if self.detector.lock().note_huge_frame() {
                self.transport.peers().into_iter().for_each(|peer| self.support.send_soon(peer));
            }
            Box::pin(tokio::time::sleep(HUGE_FRAME_NOTICE)).await;
        }
        self.transport.send(peer, frame).await.map_err(|error| CallError::Unreachable(error.why))
    }

    /// Answers a request. When this node starts, the requester's connection to it may be up before its own
    /// connection to the requester. The answer then waits for that connection, because the requester would
    /// wait much longer for a lost answer.
    pub async fn answer(&self, peer: NodeId, shard: ShardId, call: u64, answer: Answer) {
        if call == 0 {
            return;
        }
        let frame = wire::answer(shard, call, &answer);
        if self.send(peer, frame.clone()).await.is_ok() {
            return;
        }
        let (links, frame) = (self, &frame);
        // Longer than that the requester does not wait.
        let sent = move || async move { links.send(peer, frame.clone()).await.is_ok() };
        self.retry_when_connected(CALL_TIMEOUT, sent).await;
    }

    /// Waits until a peer is connected, for up to `wait`.
    pub async fn wait_for_peer(&self, peer: NodeId, wait: Duration) {
        let is_up = || std::future::ready(self.transport.state(peer) == PeerState::Up);
        self.retry_when_connected(wait, is_up).await;
    }

    /// Tries until it succeeds, again whenever a peer is connected, for up to `wait`.
    async fn retry_when_connected<F: Future<Output = bool>>(&self, wait: Duration, succeeds: impl Fn() -> F) {
        let succeeded = async {
            loop {
                // Before the try, so that no connection is missed in between.
                let up = self.up.notified();
                tokio::pin!(up);
                up.as_mut().enable();
                if succeeds().await {
                    return;
                }
                up.await;
            }
        };
        let _ = tokio::time::timeout(wait, succeeded).await;
    }

    /// The connections to a peer are up.
    pub fn peer_connected(&self) {
        self.up.notify_waiters();
    }

    /// An answer arrived.
    pub fn answered(&self, from: NodeId, frame: &Frame) {
        let Ok(answer) = wire::read_answer(frame) else {
            self.metrics.frames_malformed.inc();
            return;
        };
        let asked = {
            let mut waiting = self.waiting.lock();
            match waiting.get(&frame.call) {
                Some(asked) if asked.peer == from => waiting.remove(&frame.call),
                _ => None,
            }
        };
        if let Some(asked) = asked {
            let answer = match answer {
                Answer::Refused(refusal) => Err(CallError::Refused(refusal)),
                answer => Ok(answer),
            };
            let _ = asked.tell.send(answer);
        }
    }

    pub fn is_working(&self, node: NodeId) -> bool {
        self.detector.lock().fault(node).is_none()
    }

    /// Whether the link to a peer works, which is all that a follower needs.
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        !self.detector.lock().fault(peer).is_some_and(Fault::is_of_link)
    }

    /// Whether that link has worked within the duration of a lease.
    pub fn is_trusted(&self, peer: NodeId) -> bool {
        !self.detector.lock().trust_left(peer, self.now(), Duration::ZERO).is_zero()
    }

    /// The connections to `peer` are lost: fails all requests that wait for its answers.
    pub fn disconnected(&self, peer: NodeId) {
        let gone: Vec<Asked> = {
            let mut waiting = self.waiting.lock();
            waiting.extract_if(|_, asked| asked.peer == peer).map(|(_, asked)| asked).collect()
        };
        for asked in gone {
            let _ = asked.tell.send(Err(CallError::Unreachable("the connection was lost".into())));
        }
    }
}
