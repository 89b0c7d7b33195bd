//! Frames from peers to shards. Requests of one append stream (peer, shard, stream) are handled in order.

mod backlog;

use crate::host::Host;
use crate::metrics::Cause;
use crate::shard::Shard;
use crate::spans::ReceivedTraces;
use crate::transport::{Frame, Lane};
use crate::types::{Snapshot, SnapshotMeta, Types, from_raft, to_raft};
use crate::wire::{self, Answer, FrameKind, Refusal, SnapshotPiece};
use backlog::{Backlogs, Unsynced};
use bytes::{Bytes, BytesMut};
use flotilla_machine::Kind;
use flotilla_types::{LogIndex, Mutant, NodeId, ShardId, planted};
use futures::StreamExt;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// An append stream without requests for this long is closed.
const STREAM_IDLE: Duration = Duration::from_secs(10);
/// The largest value that the store can hold. The sender has stored its snapshot, so this refuses only malformed frames.
const SNAPSHOT_MAX_BYTES: u64 = u32::MAX as u64;

/// The call to answer, the request, its traced entries, and its part of the backlog.
type Request = (u64, AppendEntriesRequest<Types>, Option<ReceivedTraces>, Unsynced);

/// Unfinished requests from peers.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    streams: Mutex<HashMap<(NodeId, ShardId), AppendStream>>,
    /// At most one snapshot per peer and shard.
    snapshots: Mutex<HashMap<(NodeId, ShardId), Incoming>>,
    pub backlogs: Backlogs,
}

#[derive(Debug)]
struct AppendStream {
    name: u64,
    requests: mpsc::Sender<Request>,
}

#[derive(Debug)]
struct Incoming {
    transfer: u64,
    bytes: BytesMut,
}

impl Host {
    /// Handles a request to a shard of this node.
    pub(crate) fn dispatch(self: &Arc<Self>, from: NodeId, kind: FrameKind, frame: Frame) {
        let Some(shard) = self.shard(frame.shard).filter(|shard| !shard.is_stopped()) else {
            self.refuse(from, &frame, Refusal::UnknownShard);
            return;
        };
        // A request for another generation assumes a log and a vote that this replica does not have. Candidates retry an
        // unknown shard at short intervals, which is useless for a generation that was replaced.
        let own = shard.replica_id().generation;
        if frame.generation != own && !planted(Mutant::GenerationUnchecked) {
            self.refuse(
                from,
                &frame,
                if frame.generation < own { Refusal::Stopped } else { Refusal::UnknownShard },
            );
            return;
        }
        if shard.broken().is_some() {
            self.refuse(from, &frame, Refusal::Stopped);
            return;
        }
        let taken = match kind {
            FrameKind::Append => self.append(from, &shard, &frame),
            FrameKind::Vote | FrameKind::PreVote => self.vote(from, shard, kind, &frame),
            FrameKind::Snapshot => self.snapshot(from, shard, &frame),
            FrameKind::Transfer => self.transfer(from, shard, &frame),
            FrameKind::Answer | FrameKind::Liveness | FrameKind::Resume | FrameKind::Probe => Ok(()),
        };
        if let Err(refusal) = taken {
            match refusal {
                Refusal::Malformed => self.links.metrics.frames_malformed.inc(),
                Refusal::Busy => self.links.metrics.frames_refused_busy.inc(),
                Refusal::Full => self.links.metrics.frames_refused_full.inc(),
                _ => 0,
            };
            self.refuse(from, &frame, refusal);
        }
    }

    fn refuse(&self, from: NodeId, frame: &Frame, refusal: Refusal) {
        self.answer(from, frame.shard, frame.call, Answer::Refused(refusal));
    }

    fn answer(&self, to: NodeId, shard: ShardId, call: u64, answer: Answer) {
        if call != 0 {
            let links = self.links.clone();
            self.runtime.spawn(async move { links.answer(to, shard, call, answer).await });
        }
    }

    fn append(self: &Arc<Self>, from: NodeId, shard: &Arc<Shard>, frame: &Frame) -> Result<(), Refusal> {
        // Checked before anything is decoded or written. After a pause the sender begins another stream from
        // what this replica has.
        if !frame.payloads.is_empty()
            && shard.replica.kind == Kind::Partition
            && self.links.refuses_records(from, shard.id())
        {
            return Err(Refusal::Full);
        }
        let (name, mut request) = wire::read_append(frame).map_err(|error| {
            tracing::warn!(%from, shard = %shard.id(), %error, "append frame rejected");
            Refusal::Malformed
        })?;
        let entries = request.entries.iter().map(|entry| entry.log_id);
        self.check_divergence(shard, &request.vote, request.prev_log_id.into_iter().chain(entries))?;
        if !request.entries.is_empty() {
            shard.resume("entries from the leader");
        }
        if !frame.payloads.is_empty() {
            self.links.throttle.note_write();
        }
        if frame.lane == Lane::Control {
            self.heartbeat(from, shard.clone(), frame.call, request);
            return Ok(());
        }
        let key = (from, shard.id());
        let arrived = self.links.spans.arrived(from, &frame.traces, &mut request);
        let mut request = (frame.call, request, arrived, self.intake.backlogs.add(from, frame.weight()));
        let mut streams = self.intake.streams.lock();
        if let Some(stream) = streams.get(&key).filter(|stream| stream.name == name) {
            match stream.requests.try_send(request) {
                Ok(()) => return Ok(()),
                Err(mpsc::error::TrySendError::Full(_)) => return Err(Refusal::Busy),
                // The stream ended in the meantime: after a refusal, which ends it at the sender too, or
                // because it was idle.
                Err(mpsc::error::TrySendError::Closed(back)) => request = back,
            }
        }
        // The sender bounds a stream; twice that is enough for every sender that respects its bound.
        let (requests, intake) = mpsc::channel(2 * self.links.config.pipeline_max_messages.max(1));
        let _ = requests.try_send(request);
        streams.insert(key, AppendStream { name, requests });
        drop(streams);
        let (host, shard) = (self.clone(), shard.clone());
        self.runtime.spawn(async move {
            host.serve_stream(from, &shard, intake).await;
            let mut streams = host.intake.streams.lock();
            if streams.get(&key).is_some_and(|stream| stream.name == name && stream.requests.is_closed()) {
                streams.remove(&key);
            }
        });
        Ok(())
    }

    /// Feeds one append stream to consensus and sends the answers, in order.
    async fn serve_stream(&self, from: NodeId, shard: &Shard, intake: mpsc::Receiver<Request>) {
        let calls = Arc::new(Mutex::new(VecDeque::new()));
        let asked = calls.clone();
        let requests = futures::stream::unfold(intake, move |mut intake| {
            let asked = asked.clone();
            async move {
                let (call, request, arrived, unsynced) =
                    tokio::time::timeout(STREAM_IDLE, intake.recv()).await.ok()??;
                asked.lock().push_back((call, arrived, unsynced));
                Some((request, intake))
            }
        });
        let mut answers = Box::pin(shard.raft.stream_append(requests));
        while let Some(answer) = answers.next().await {
            let answered = calls.lock().pop_front();
            let (call, arrived) = answered.map_or((0, None), |(call, arrived, _)| (call, arrived));
            let accepted = matches!(answer, Ok(Ok(_)));
            let answer = answer.map_or(Answer::Refused(Refusal::Stopped), |result| {
                Answer::Append(result.map_err(Into::into))
            });
            self.links.answer(from, shard.id(), call, answer).await;
            if let Some(arrived) = arrived {
                self.links.spans.answered(shard.id(), &arrived, accepted);
            }
        }
        // Requests behind a refusal get no answer: the sender has begun another stream.
        calls.lock().clear();
    }

    fn heartbeat(&self, from: NodeId, shard: Arc<Shard>, call: u64, request: AppendEntriesRequest<Types>) {
        let links = self.links.clone();
        self.runtime.spawn(async move {
            let once = futures::stream::iter([request]);
            let mut answers = Box::pin(shard.raft.stream_append(once));
            let answer = match answers.next().await {
                Some(Ok(result)) => Answer::Append(result.map_err(Into::into)),
                Some(Err(_)) | None => Answer::Refused(Refusal::Stopped),
            };
            // If the disks of a majority are behind, the leader's lease expires and it rejects writes as overloaded. Syncs
            // that are only slow must not delay the response, because read barriers wait for it.
            shard.log.wait_if_behind(links.config.stall_timeout()).await;
            links.answer(from, shard.id(), call, answer).await;
        });
    }

    fn vote(&self, from: NodeId, shard: Arc<Shard>, kind: FrameKind, frame: &Frame) -> Result<(), Refusal> {
        let (mut request, is_transfer) = wire::read_vote(frame).map_err(|_| Refusal::Malformed)?;
        // openraft has no lease for an idle shard, and would vote for any candidate.
        if !is_transfer {
            if shard.leads()
                && !shard.isolated.load(Ordering::Acquire)
                && !shard.acknowledgements.is_revoked(shard.vote().leader_id.term)
            {
                shard.recheck_follower(from);
                return Err(Refusal::HasLeader);
            }
            if shard.trusted_leader().is_some_and(|leader| leader != from) {
                return Err(Refusal::HasLeader);
            }
        }
        let (links, call) = (self.links.clone(), frame.call);
        let (term, theirs) = (request.vote.leader_id.term, request.last_log_id);
        // The frame does not name the leader that authorized a transfer, but it is the leader of the preceding term.
        let followed = shard.vote();
        let is_authorized =
            is_transfer && followed.committed && term.checked_sub(1) == Some(followed.leader_id.term);
        request.leadership_transfer_from = is_authorized.then_some(followed);
        self.runtime.spawn(async move {
            let response = match kind {
                FrameKind::PreVote => shard.raft.pre_vote(request).await,
                _ => shard.raft.vote(request).await,
            };
            if response.as_ref().is_ok_and(|ours| !ours.vote_granted && ours.last_log_id > theirs) {
                shard.note_longer_log(is_transfer.then_some(term));
            }
            let answer = response.map_or(Answer::Refused(Refusal::Stopped), Answer::Vote);
            links.answer(from, shard.id(), call, answer).await;
        });
        Ok(())
    }

    fn transfer(&self, from: NodeId, shard: Arc<Shard>, frame: &Frame) -> Result<(), Refusal> {
        let request = wire::read_transfer(frame).map_err(|_| Refusal::Malformed)?;
        shard.resume("leadership is handed over");
        shard.note_cause(Cause::Transfer);
        shard.log.note_transfer(request.from_leader().leader_id.term);
        shard.review_leader();
        let (links, call) = (self.links.clone(), frame.call);
        self.runtime.spawn(async move {
            let answer = match shard.raft.handle_transfer_leader(request).await {
                Ok(accepted) => Answer::Transferred(accepted.is_ok()),
                Err(_) => Answer::Refused(Refusal::Stopped),
            };
            links.answer(from, shard.id(), call, answer).await;
        });
        Ok(())
    }

    fn snapshot(&self, from: NodeId, shard: Arc<Shard>, frame: &Frame) -> Result<(), Refusal> {
        let (piece, bytes) = wire::read_snapshot(frame).map_err(|_| Refusal::Malformed)?;
        if piece.total_bytes > SNAPSHOT_MAX_BYTES {
            return Err(Refusal::Malformed);
        }
        let key = (from, shard.id());
        let whole = {
            let mut snapshots = self.intake.snapshots.lock();
            if piece.offset == 0 {
                snapshots.insert(key, Incoming { transfer: piece.transfer, bytes: BytesMut::new() });
            }
            let incoming = snapshots.get_mut(&key).filter(|incoming| incoming.transfer == piece.transfer);
            let Some(incoming) = incoming else { return Err(Refusal::Malformed) };
            let have = incoming.bytes.len() as u64;
            if have != piece.offset || have + bytes.len() as u64 > piece.total_bytes {
                snapshots.remove(&key);
                return Err(Refusal::Malformed);
            }
            incoming.bytes.extend_from_slice(&bytes);
            let is_whole = incoming.bytes.len() as u64 == piece.total_bytes;
            is_whole.then(|| snapshots.remove(&key)).flatten().map(|incoming| incoming.bytes.freeze())
        };
        if let Some(whole) = whole {
            self.install(from, shard, frame, &piece, whole)?;
        }
        Ok(())
    }

    fn install(
        &self,
        from: NodeId,
        shard: Arc<Shard>,
        frame: &Frame,
        piece: &SnapshotPiece,
        bytes: Bytes,
    ) -> Result<(), Refusal> {
        let SnapshotPiece { vote, at, .. } = *piece;
        let call = frame.call;
        // The checkpoint has its own CRC: a damaged one is refused here.
        let checkpoint =
            crate::encoding::Checkpoint::decode(bytes.clone()).map_err(|_| Refusal::Malformed)?;
        if checkpoint.at != to_raft(from_raft(&at)) {
            return Err(Refusal::Malformed);
        }
        self.check_divergence(&shard, &vote, [at])?;
        let meta = SnapshotMeta { last_log_id: Some(at), last_membership: checkpoint.membership };
        shard.resume("a snapshot from the leader");
        let links = self.links.clone();
        let begun = links.spans.snapshot_arrived(&frame.traces);
        self.runtime.spawn(async move {
            let snapshot = Snapshot { meta, snapshot: bytes };
            let answer = match shard.raft.install_full_snapshot(vote, snapshot).await {
                Ok(response) => {
                    links.metrics.snapshots_installed.inc();
                    Answer::Snapshot(response.vote)
                }
                Err(_) => Answer::Refused(Refusal::Stopped),
            };
            let accepted = matches!(answer, Answer::Snapshot(_));
            links.answer(from, shard.id(), call, answer).await;
            if let Some(begun) = begun {
                let what = (shard.id(), from, LogIndex(at.index));
                links.spans.snapshot_installed(what, begun, accepted);
            }
        });
        Ok(())
    }

    /// Drops unfinished requests from a peer that is gone, or for a shard that is gone.
    pub(crate) fn forget(&self, is_gone: impl Fn(NodeId, ShardId) -> bool) {
        self.intake.streams.lock().retain(|(peer, shard), _| !is_gone(*peer, *shard));
        self.intake.snapshots.lock().retain(|(peer, shard), _| !is_gone(*peer, *shard));
    }
}
