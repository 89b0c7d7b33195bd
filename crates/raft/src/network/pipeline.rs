//! One stream of append requests from a leader to a replica: several in flight, answered in order.

use super::budget::FREE_BYTES;
use super::commit_pacer::CommitPacer;
use super::{Network, Peer, failed, unreachable};
use crate::lease::RequestStamp;
use crate::links::{CallError, Pending};
use crate::spans::SentTraces;
use crate::throttle::Pace;
use crate::transport::{Frame, Lane};
use crate::types::{LogId, Types};
use crate::wire::{self, Answer, Refusal};
use flotilla_types::{LogIndex, Mutant, ReplicaId, ShardId, planted};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// A large request gets more time, or it would be sent again behind its first copy.
const BYTES_PER_EXTRA_SECOND: usize = 4 << 20;

/// A request that was sent.
struct Sent {
    pending: Pending,
    bytes: usize,
    stamp: RequestStamp,
    prev: Option<LogId>,
    listed: Option<SentTraces>,
    /// The last entry of the peer's log if it accepts this request.
    end: Option<LogId>,
    commit: Option<LogId>,
    share: Option<OwnedSemaphorePermit>,
}

/// A request that waits for its share of the peer's [budget](super::budget).
struct Held {
    request: AppendEntriesRequest<Types>,
    /// In a mutex only so that the pipeline is `Sync`.
    share: parking_lot::Mutex<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
}

/// Append requests to one replica, answered in order.
pub(super) struct Pipeline<S> {
    peer: Network,
    to: ReplicaId,
    lane: Lane,
    name: u64,
    ttl: Duration,
    input: Option<S>,
    sent: VecDeque<Sent>,
    held: Option<Box<Held>>,
    bytes: usize,
    /// A request with a new commit index and no entries. The next entries or a notice carry that index too,
    /// and a frame of its own would cost the leader and the follower as much as an entry's.
    waiting_commit: Option<AppendEntriesRequest<Types>>,
    commit_pacer: CommitPacer<Option<LogId>>,
    pace: Pace,
    failed: bool,
}

fn weight(request: &AppendEntriesRequest<Types>) -> usize {
    let of = |entry: &crate::types::Entry| match &entry.payload {
        EntryPayload::Normal(data) => data.bytes() + 64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 128,
    };
    128 + request.entries.iter().map(of).sum::<usize>()
}

impl<S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin> Pipeline<S> {
    /// Sends the `first` request. Those of `input` follow while answers are awaited.
    pub async fn start(
        peer: &Peer,
        ttl: Duration,
        first: AppendEntriesRequest<Types>,
        input: S,
    ) -> Result<Self, RPCError<Types>> {
        let mut pipeline = Self {
            peer: peer.network.clone(),
            to: peer.to,
            lane: peer.lane,
            name: peer.network.links.number(),
            ttl,
            input: Some(input),
            sent: VecDeque::new(),
            held: None,
            bytes: 0,
            waiting_commit: None,
            commit_pacer: CommitPacer::default(),
            pace: Pace::default(),
            failed: false,
        };
        if let Some(first) = pipeline.hold(first) {
            pipeline.send(first).await?;
        }
        Ok(pipeline)
    }

    /// Returns the request if it needs no share of the peer's budget.
    fn hold(&mut self, request: AppendEntriesRequest<Types>) -> Option<AppendEntriesRequest<Types>> {
        let (links, peer, bytes) = (&self.peer.links, self.to.node, weight(&request));
        if request.entries.is_empty() || self.bytes + bytes <= FREE_BYTES {
            return Some(request);
        }
        let Some(commit_bytes) = links.detector.lock().commit_bytes(peer) else { return Some(request) };
        let share: BoxFuture<'static, _> = Box::pin(links.budgets.reserve(peer, bytes, commit_bytes));
        self.held = Some(Box::new(Held { request, share: share.into() }));
        None
    }

    async fn send_held(&mut self, share: Option<OwnedSemaphorePermit>) -> Result<(), RPCError<Types>> {
        if let Some(held) = self.held.take() {
            self.take(held.request).await?;
        }
        if let Some(sent) = self.sent.back_mut() {
            sent.share = share;
        }
        Ok(())
    }

    /// Sends a request, or lets it wait if it has only a commit index.
    async fn take(&mut self, request: AppendEntriesRequest<Types>) -> Result<(), RPCError<Types>> {
        if let Some(before) = self.waiting_commit.take() {
            let has_all = (request.vote, request.prev_log_id) == (before.vote, before.prev_log_id)
                && request.leader_commit >= before.leader_commit;
            // One answer then serves both requests: openraft goes by the entry that an answer names.
            if !has_all {
                self.send(before).await?;
            }
        }
        // Every node acts on its own applied replica of the controller. Other shards are read from their
        // leader, unless the follower has readers.
        let may_wait = self.lane == Lane::Data && self.peer.shard != ShardId::CONTROLLER;
        if may_wait && request.entries.is_empty() && !self.is_expedited(&request) {
            self.waiting_commit = Some(request);
            return Ok(());
        }
        self.send(request).await
    }

    fn is_expedited(&self, request: &AppendEntriesRequest<Types>) -> bool {
        let commit = request.leader_commit.map(|id| LogIndex(id.index));
        self.peer.acknowledgements.readers.expedites(self.to.node, commit, self.peer.links.now())
    }

    /// Sends the waiting commit index, if there is one.
    async fn send_commit(&mut self) -> Result<(), RPCError<Types>> {
        match self.waiting_commit.take() {
            Some(commit) => self.send(commit).await,
            None => Ok(()),
        }
    }

    async fn send(&mut self, mut request: AppendEntriesRequest<Types>) -> Result<(), RPCError<Types>> {
        let term = request.vote.leader_id.term;
        if self.peer.matched.is_reverted(self.to, term) {
            return Err(unreachable("it has lost entries that it had acknowledged"));
        }
        let (bytes, now) = (weight(&request), self.peer.links.now());
        if self.peer.shard.is_partition() && !request.entries.is_empty() && !self.is_expedited(&request) {
            request.leader_commit = self.commit_pacer.pace(request.leader_commit, bytes, now);
        }
        let frame = wire::append(self.peer.shard, self.lane, self.name, &request);
        if self.peer.shard.is_partition()
            && !frame.payloads.is_empty()
            && self.peer.links.withholds_records(
                self.to.node,
                self.peer.shard,
                &self.peer.acknowledgements.required,
            )
        {
            return Err(failed(CallError::Refused(Refusal::Full)));
        }
        let pending = self.peer.links.expect(self.to.node);
        let stamp = RequestStamp { term, number: pending.call, sent_at: now };
        let listed = self.peer.links.spans.list(&request);
        let traces = listed.as_ref().map(SentTraces::traces).unwrap_or_default();
        let frame = Frame { generation: self.to.generation, call: pending.call, traces, ..frame };
        self.peer.links.send(self.to.node, frame).await.map_err(failed)?;
        self.bytes += bytes;
        if self.peer.shard.is_partition() {
            self.pace.sent(&self.peer.links.throttle, self.to.node, &self.peer.log, &request, bytes);
        }
        let prev = request.prev_log_id;
        let end = request.entries.last().map(|entry| entry.log_id).or(prev);
        self.sent.push_back(Sent {
            pending,
            bytes,
            stamp,
            prev,
            listed,
            end,
            commit: request.leader_commit.min(end),
            share: None,
        });
        Ok(())
    }

    /// The next answer. Meanwhile further requests are sent, as far as the bounds allow.
    pub async fn next(&mut self) -> Option<Result<StreamAppendResult<Types>, RPCError<Types>>> {
        if self.failed {
            return None;
        }
        let config = &self.peer.links.config;
        let (max_messages, max_bytes) = (config.pipeline_max_messages, config.pipeline_max_bytes);
        loop {
            if self.input.is_none() && self.sent.is_empty() {
                return None;
            }
            let is_held = self.held.is_some();
            let is_idle = self.sent.is_empty();
            let has_room = !is_held && self.sent.len() < max_messages && self.bytes < max_bytes;
            let input = if has_room { self.input.as_mut() } else { None };
            let oldest_bytes = self.sent.front().map_or(0, |sent| sent.bytes);
            let ttl = self.ttl + Duration::from_secs((oldest_bytes / BYTES_PER_EXTRA_SECOND) as u64);
            let taken = tokio::select! {
                biased;
                answer = async { match self.sent.front_mut() {
                    Some(sent) => sent.pending.wait(ttl).await,
                    None => std::future::pending().await,
                }} => {
                    let sent = self.sent.pop_front()?;
                    self.bytes -= sent.bytes;
                    let answer = self.heard(&sent, answer);
                    self.failed = !matches!(answer, Ok(Ok(_)));
                    if self.failed {
                        self.peer.acknowledgements.record_failure(self.to, sent.stamp);
                    }
                    return Some(answer);
                }
                share = async { match self.held.as_mut() {
                    Some(held) => held.share.get_mut().await,
                    None => std::future::pending().await,
                }} => Box::pin(self.send_held(share)).await,
                // The input is not read meanwhile, so this is how the stream learns that it was cancelled.
                () = async { tokio::time::sleep(ttl).await }, if is_held && is_idle => Err(failed(CallError::TimedOut(ttl))),
                request = async { match input {
                    Some(input) => {
                        self.pace.ready(&self.peer.links.throttle, self.to.node, &self.peer.log).await;
                        input.next().await
                    }
                    None => std::future::pending().await,
                }} => match request {
                    Some(request) => match self.hold(request) {
                        Some(request) => self.take(request).await,
                        None => Ok(()),
                    },
                    None => {
                        self.input = None;
                        self.send_commit().await
                    }
                },
            };
            if let Err(error) = taken {
                self.failed = true;
                return Some(Err(error));
            }
        }
    }

    fn heard(
        &self,
        sent: &Sent,
        answer: Result<Answer, CallError>,
    ) -> Result<StreamAppendResult<Types>, RPCError<Types>> {
        let Network { shard, observer, matched, links, .. } = &self.peer;
        self.peer.peers_without_shard.note(self.to, &answer);
        if let Some(listed) = &sent.listed {
            links.spans.replicated(*shard, self.to.node, listed, not_taken(&answer));
        }
        if answer == Err(CallError::Refused(Refusal::Full)) {
            links.spaces.lock().record_refusal(self.to.node, links.now());
        }
        if planted(Mutant::AckBeforeQuorum) && answer.is_err() {
            return Ok(Ok(sent.end));
        }
        let Answer::Append(answer) = answer.map_err(failed)? else {
            return Err(failed(CallError::UnexpectedAnswer));
        };
        let term = sent.stamp.term;
        match answer {
            Ok(Some(id)) => matched.note(self.to, term, id),
            Ok(None) | Err(StreamAppendError::HigherVote(_)) => {}
            Err(StreamAppendError::Conflict(id)) => {
                // A heartbeat refers to an entry that is known to match.
                let is_known = self.lane == Lane::Control && sent.prev.is_some();
                if is_known {
                    matched.note(self.to, term, id);
                }
                if matched.contradicts(self.to, term, id) {
                    let why = format!("it lacks entry {id}, which it had acknowledged");
                    links.metrics.reversions.inc();
                    observer.reverted(*shard, self.to.node, &why);
                    return Err(unreachable(why));
                }
            }
        }
        if answer.is_ok() {
            self.peer.acknowledgements.record(self.to, sent.stamp, sent.commit);
        }
        Ok(answer)
    }
}

/// Why a peer did not accept entries; `None` if it did.
fn not_taken(answer: &Result<Answer, CallError>) -> Option<String> {
    match answer {
        Ok(Answer::Append(Ok(_))) => None,
        Ok(Answer::Append(Err(refusal))) => Some(format!("{refusal:?}")),
        Ok(_) => Some(CallError::UnexpectedAnswer.to_string()),
        Err(error) => Some(error.to_string()),
    }
}
