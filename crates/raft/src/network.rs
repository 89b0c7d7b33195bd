//! The consensus library's network over the transport: pipelined, bounded, with a deadline for every answer.

pub(crate) mod budget;
mod commit_pacer;
mod pipeline;

use crate::campaign::Campaign;
use crate::config::{CALL_TIMEOUT, SNAPSHOT_TIMEOUT};
use crate::lease::Acknowledgements;
use crate::links::{CallError, Links};
use crate::log_store::LogStore;
use crate::observer::Observer;
use crate::transport::{EntryTrace, Frame, Lane, PeerState};
use crate::types::{LogId, Snapshot, Types, Vote, raft_id, replica_id};
use crate::wire::{self, Answer, FrameKind, Refusal, SnapshotPiece};
use bytes::Bytes;
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Mutant, NodeId, ReplicaId, ShardId, planted};
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, EmptyNode, OptionalSend};
use parking_lot::Mutex;
use pipeline::Pipeline;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Appends must be acknowledged within this many heartbeats: a disk may be slow, but a peer must not be
/// silent.
const APPEND_TTL_HEARTBEATS: u32 = 20;
/// The first and the longest pause before a vote is requested again from a node that has not started the shard yet. That
/// can take minutes on a large node, and every election in that time requests its vote.
const NOT_STARTED_PAUSE: Duration = Duration::from_millis(20);
const NOT_STARTED_PAUSE_MAX: Duration = Duration::from_millis(320);

/// The first and the longest backoff for a replica whose node is not connected. Each attempt makes openraft read the log
/// or the snapshot, and there may be thousands of shards. The backoff ends when the node connects.
const DISCONNECTED_BACKOFF_MIN: Duration = Duration::from_millis(200);
const DISCONNECTED_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The longest backoff for a replica that does not run on its connected node.
const NOT_RUNNING_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// On a large node, both longest backoffs are this for each shard. The attempts would otherwise take the CPU time that
/// a starting peer needs. A replica that starts ends the backoff.
const BACKOFF_PER_SHARD: Duration = Duration::from_millis(1);

/// `replica` returns the current state of the replica's node, and whether that node lacks the replica.
fn backoffs(shards: u32, replica: impl Fn() -> (PeerState, bool)) -> impl Iterator<Item = Duration> {
    std::iter::successors(Some(DISCONNECTED_BACKOFF_MIN), move |last| {
        let max = match replica() {
            (PeerState::Up, false) => DISCONNECTED_BACKOFF_MIN,
            (PeerState::Up, true) => NOT_RUNNING_BACKOFF_MAX.max(BACKOFF_PER_SHARD * shards),
            (PeerState::Down | PeerState::Refused, _) => {
                DISCONNECTED_BACKOFF_MAX.max(BACKOFF_PER_SHARD * shards)
            }
        };
        Some((*last * 2).min(max))
    })
}

/// Makes the clients from one shard to its replicas.
#[derive(Clone)]
pub(crate) struct Network {
    pub acknowledgements: Arc<Acknowledgements>,
    pub links: Arc<Links>,
    pub shard: ShardId,
    pub log: LogStore,
    pub observer: Arc<dyn Observer>,
    pub matched: Arc<Matched>,
    pub peers_without_shard: Arc<PeersWithoutShard>,
    pub campaign: Arc<Campaign>,
}

/// What each replica has acknowledged in this term. A replica that falls behind that has lost acknowledged
/// entries and is not heard: its answers would break the guarantees of consensus.
#[derive(Debug, Default)]
pub(crate) struct Matched(Mutex<BTreeMap<ReplicaId, MatchState>>);

/// Peers that refuse the shard's requests because it does not run there.
#[derive(Debug, Default)]
pub(crate) struct PeersWithoutShard(Mutex<BTreeSet<ReplicaId>>);

impl PeersWithoutShard {
    /// Records the response to an append request.
    fn note(&self, peer: ReplicaId, answer: &Result<Answer, CallError>) {
        match answer {
            Ok(_) => {
                self.0.lock().remove(&peer);
            }
            Err(CallError::Refused(Refusal::UnknownShard | Refusal::Stopped)) => {
                self.0.lock().insert(peer);
            }
            Err(_) => {}
        }
    }

    pub fn forget(&self, node: NodeId) {
        self.0.lock().retain(|peer| peer.node != node);
    }

    pub fn has(&self, peer: ReplicaId) -> bool {
        self.0.lock().contains(&peer)
    }
}

#[derive(Clone, Copy, Debug)]
struct MatchState {
    term: u64,
    index: u64,
    reverted: bool,
}

impl Matched {
    /// Notes an acknowledgement.
    fn note(&self, peer: ReplicaId, term: u64, matched: LogId) {
        let mut peers = self.0.lock();
        let known = peers.entry(peer).or_insert(MatchState { term, index: matched.index, reverted: false });
        if term > known.term {
            *known = MatchState { term, index: matched.index, reverted: false };
        } else if term == known.term {
            known.index = known.index.max(matched.index);
        }
    }

    /// Whether a peer that lacks `missing` has lost an entry that it had acknowledged. Remembered for the
    /// term.
    fn contradicts(&self, peer: ReplicaId, term: u64, missing: LogId) -> bool {
        let mut peers = self.0.lock();
        match peers.get_mut(&peer) {
            Some(known) if known.term == term && known.index >= missing.index => {
                if planted(Mutant::RevertedFollowerTrusted) {
                    return false;
                }
                known.reverted = true;
                true
            }
            _ => false,
        }
    }

    pub fn is_reverted(&self, peer: ReplicaId, term: u64) -> bool {
        self.0.lock().get(&peer).is_some_and(|known| known.term == term && known.reverted)
    }
}

/// The client from one shard to one replica.
pub(crate) struct Peer {
    network: Network,
    to: ReplicaId,
    /// Heartbeats overtake entries on the way, so that the leader of a busy shard is not taken for dead. They
    /// do not overtake a disk that is seconds behind: that follower responds once it has synced. If a majority is
    /// late, the leader's lease expires, and it refuses commands as
    /// [`Overloaded`](crate::ProposeError::Overloaded).
    lane: Lane,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer { network: self.clone(), to: replica_id(target), lane: Lane::Data }
    }

    async fn new_heartbeat_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer { network: self.clone(), to: replica_id(target), lane: Lane::Control }
    }
}

fn unreachable(why: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(&AnyError::error(why)))
}

fn failed(error: CallError) -> RPCError<Types> {
    match error {
        CallError::TimedOut(_) | CallError::Refused(Refusal::Busy) => {
            RPCError::Network(NetworkError::new(&AnyError::error(error)))
        }
        error => unreachable(error),
    }
}

impl Peer {
    fn addressed(&self, frame: Frame) -> Frame {
        Frame { generation: self.to.generation, ..frame }
    }

    async fn ask_vote(
        &self,
        kind: FrameKind,
        request: VoteRequest<Types>,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let Network { links, shard, campaign, .. } = &self.network;
        campaign.ask(links.spans.now());
        let frame = self.addressed(wire::vote(kind, *shard, &request));
        let timeout = crate::campaign::patience(&request.vote, request.last_log_id) * CALL_TIMEOUT;
        let ask = async {
            let mut pause = NOT_STARTED_PAUSE;
            loop {
                match links.ask(self.to.node, frame.clone(), timeout).await {
                    // A new shard starts on its nodes at nearly the same time, not at exactly the same.
                    Err(CallError::Refused(Refusal::UnknownShard)) => {
                        tokio::time::sleep(pause).await;
                        pause = (pause * 2).min(NOT_STARTED_PAUSE_MAX);
                    }
                    Ok(Answer::Vote(response)) => return Ok(response),
                    Ok(_) => return Err(failed(CallError::UnexpectedAnswer)),
                    Err(error) => return Err(failed(error)),
                }
            }
        };
        let ttl = option.hard_ttl().max(timeout);
        let response =
            tokio::time::timeout(ttl, ask).await.unwrap_or_else(|_| Err(failed(CallError::TimedOut(ttl))));
        if !response.as_ref().is_ok_and(|response| response.vote_granted) {
            campaign.rejections.send_if_modified(|nodes| nodes.insert(self.to.node));
        }
        response
    }

    /// Whether the follower's support can replace a heartbeat that only renews openraft's lease for writes. The follower must
    /// have the whole log, so that the lease still expires if the disks of a majority are behind.
    fn is_redundant(&self, request: &AppendEntriesRequest<Types>) -> bool {
        let Network { acknowledgements, links, log, .. } = &self.network;
        if self.lane != Lane::Control
            || !acknowledgements.renewals.any()
            || acknowledgements.round_trips.any()
        {
            return false;
        }
        let standing = links.support.standing(self.to.node, links.now());
        standing.has_promised
            && request.prev_log_id == log.last()
            && acknowledgements.current(self.to, request.vote.leader_id.term, standing).is_some()
    }

    async fn send_snapshot(&self, vote: Vote, at: LogId, snapshot: Bytes) -> Result<Vote, CallError> {
        let Network { links, shard, .. } = &self.network;
        let total_bytes = snapshot.len() as u64;
        let begun = links.spans.snapshot_begins();
        let sent = self.send_pieces(vote, at, snapshot, begun.map(|(begun, _)| begun.place.context)).await;
        if let Some(begun) = begun {
            let failure = sent.as_ref().err().map(ToString::to_string);
            links.spans.snapshot_sent((*shard, self.to.node, total_bytes), begun, failure);
        }
        sent
    }

    async fn send_pieces(
        &self,
        vote: Vote,
        at: LogId,
        snapshot: Bytes,
        trace: Option<TraceContext>,
    ) -> Result<Vote, CallError> {
        let Network { links, shard, .. } = &self.network;
        let total_bytes = snapshot.len() as u64;
        let transfer = links.number();
        let mut rest = snapshot;
        loop {
            let offset = total_bytes - rest.len() as u64;
            let piece = rest.split_to(rest.len().min(links.config.message_max_bytes));
            let frame = self.addressed(wire::snapshot(
                *shard,
                &SnapshotPiece { transfer, vote, at, total_bytes, offset },
                piece,
            ));
            if rest.is_empty() {
                let listed = trace.map(|parent| EntryTrace { index: LogIndex(at.index), parent });
                let frame = Frame { traces: listed.into_iter().collect(), ..frame };
                return match links.ask(self.to.node, frame, SNAPSHOT_TIMEOUT).await? {
                    Answer::Snapshot(vote) => Ok(vote),
                    _ => Err(CallError::UnexpectedAnswer),
                };
            }
            links.send(self.to.node, frame).await?;
        }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let once = futures::stream::iter([request]);
        let mut answers = self.stream_append(once, option).await?;
        answers.next().await.unwrap_or_else(|| Err(failed(CallError::UnexpectedAnswer)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // The input comes first, because there the library waits out its backoff. Failing earlier would
            // be a busy loop.
            let Some(first) = input.next().await else {
                let nothing: BoxStream<'s, _> = Box::pin(futures::stream::empty());
                return Ok(nothing);
            };
            let links = &self.network.links;
            if links.transport.state(self.to.node) != PeerState::Up {
                return Err(unreachable("not connected"));
            }
            if self.is_redundant(&first) {
                let accepted: BoxStream<'s, _> = Box::pin(futures::stream::iter([Ok(Ok(first.prev_log_id))]));
                return Ok(accepted);
            }
            let ttl = match self.lane {
                Lane::Control => option.hard_ttl(),
                Lane::Data => links.config.heartbeat() * APPEND_TTL_HEARTBEATS,
            };
            let pipeline = Pipeline::start(self, ttl, first, input).await?;
            let answers: BoxStream<'s, _> =
                Box::pin(futures::stream::unfold(pipeline, async |mut pipeline| {
                    let answer = pipeline.next().await?;
                    Some((answer.map(|result| result.map_err(Into::into)), pipeline))
                }));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(FrameKind::Vote, request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(FrameKind::PreVote, request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let unreachable = |why: String| StreamingError::Unreachable(Unreachable::new(&AnyError::error(why)));
        let Some(at) = snapshot.meta.last_log_id else {
            return Err(unreachable("an empty snapshot".into()));
        };
        let links = &self.network.links;
        if links.transport.state(self.to.node) != PeerState::Up {
            drop(snapshot);
            tokio::select! {
                closed = cancel => return Err(StreamingError::Closed(closed)),
                () = links.wait_for_peer(self.to.node, DISCONNECTED_BACKOFF_MAX) => {}
            }
            // After this error openraft tries again at once.
            let (id, target) = (vote.leader_id.voted_for, raft_id(self.to));
            let action = RPCTypes::InstallSnapshot;
            return Err(StreamingError::Timeout(Timeout {
                action,
                id,
                target,
                timeout: DISCONNECTED_BACKOFF_MAX,
            }));
        }
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, at, snapshot.snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => Err(unreachable(error.to_string())),
            },
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let (links, without_shard) = (self.network.links.clone(), self.network.peers_without_shard.clone());
        let (to, shards) = (self.to, u32::try_from(links.metrics.shards.get()).unwrap_or(0));
        Some(Backoff::new(backoffs(shards, move || (links.transport.state(to.node), without_shard.has(to)))))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let Network { links, shard, acknowledgements, .. } = &self.network;
        acknowledgements.revoke_lease(request.from_leader().leader_id.term);
        let frame = self.addressed(wire::transfer(*shard, &request));
        match links.ask(self.to.node, frame, CALL_TIMEOUT).await.map_err(failed)? {
            Answer::Transferred(true) => Ok(Ok(())),
            Answer::Transferred(false) => Err(unreachable("it does not accept the leadership")),
            _ => Err(failed(CallError::UnexpectedAnswer)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_away_is_tried_less_and_less_but_never_given_up() {
        for (shards, replica, expected) in [
            (1000, (PeerState::Down, false), [200, 400, 800, 1600, 3200, 5000, 5000]),
            (1000, (PeerState::Up, true), [200, 400, 800, 1600, 2000, 2000, 2000]),
            (1000, (PeerState::Up, false), [200; 7]),
            (10_000, (PeerState::Down, false), [200, 400, 800, 1600, 3200, 6400, 10_000]),
            (10_000, (PeerState::Up, true), [200, 400, 800, 1600, 3200, 6400, 10_000]),
            (10_000, (PeerState::Up, false), [200; 7]),
        ] {
            let pauses: Vec<u128> =
                backoffs(shards, || replica).take(7).map(|pause| pause.as_millis()).collect();
            assert_eq!(pauses, expected, "{replica:?}");
        }
    }
}
