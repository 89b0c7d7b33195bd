//! Frame kinds and their headers. A header begins with a version and ends with a CRC32C. A frame whose header
//! does not decode is dropped or refused.

pub(crate) mod liveness;

use crate::encoding::{
    Malformed, Reader, Writer, decode_membership, encode_membership, verify_crc, versioned, with_crc,
};
use crate::transport::{Frame, Lane};
use crate::types::{Data, Entry, LogId, Types, Vote};
use bytes::{BufMut, Bytes};
use flotilla_machine::Command;
use flotilla_types::{FeatureLevel, Generation, ShardId};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, TransferLeaderRequest, VoteRequest, VoteResponse,
};

/// What a frame is about. The numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// Entries, or none for a heartbeat.
    Append = 1,
    /// A request for a vote.
    Vote = 2,
    /// A request for a pre-vote.
    PreVote = 3,
    /// A piece of a snapshot.
    Snapshot = 4,
    /// The leader hands its leadership to the receiver.
    Transfer = 5,
    /// The answer to a request.
    Answer = 6,
    /// Shows that the sender is alive, and which shards it leads. About the pair of nodes.
    Liveness = 7,
    /// Shards whose leader should send a heartbeat. About the pair of nodes.
    Resume = 9,
    /// Shows that a data connection makes progress.
    Probe = 10,
}

impl FrameKind {
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Append),
            2 => Some(Self::Vote),
            3 => Some(Self::PreVote),
            4 => Some(Self::Snapshot),
            5 => Some(Self::Transfer),
            6 => Some(Self::Answer),
            7 => Some(Self::Liveness),
            9 => Some(Self::Resume),
            10 => Some(Self::Probe),
            _ => None,
        }
    }
}

fn open(header: &Bytes) -> Result<Reader, Malformed> {
    Reader::versioned(verify_crc(header.clone())?)
}

/// A frame on the control lane that expects no answer.
pub(crate) fn frame(kind: FrameKind, shard: ShardId, header: Bytes) -> Frame {
    let (payloads, traces) = (Vec::new(), Vec::new());
    Frame {
        shard,
        generation: Generation::FIRST,
        call: 0,
        kind: kind as u8,
        lane: Lane::Control,
        level: FeatureLevel::OLDEST,
        header,
        payloads,
        traces,
    }
}

const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// `stream` names the append stream, whose requests are handled in order.
pub(crate) fn append(
    shard: ShardId,
    lane: Lane,
    stream: u64,
    request: &AppendEntriesRequest<Types>,
) -> Frame {
    let headers = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(data) => data.header.len() + 32,
        _ => 64,
    });
    let mut out = versioned(96 + headers.sum::<usize>());
    out.put_u64_le(stream);
    out.put_vote(&request.vote);
    out.put_option_log_id(request.prev_log_id.as_ref());
    out.put_option_log_id(request.leader_commit.as_ref());
    out.put_u32_le(request.entries.len() as u32);
    let mut payloads = Vec::new();
    for entry in &request.entries {
        out.put_log_id(&entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => out.put_u8(BLANK),
            EntryPayload::Normal(data) => {
                out.put_u8(COMMAND);
                out.put_sized(&data.header);
                out.put_flag(!data.payload.is_empty());
                if !data.payload.is_empty() {
                    payloads.push(data.payload.clone());
                }
            }
            EntryPayload::Membership(membership) => {
                out.put_u8(MEMBERSHIP);
                out.put_sized(&encode_membership(membership));
            }
        }
    }
    Frame { lane, payloads, ..frame(FrameKind::Append, shard, with_crc(out)) }
}

/// An append request and the name of its stream. The CRC32C of every batch in it is verified.
pub(crate) fn read_append(frame: &Frame) -> Result<(u64, AppendEntriesRequest<Types>), Malformed> {
    const ENTRY_MIN_LEN: usize = 17;
    let mut header = open(&frame.header)?;
    let stream = header.u64()?;
    let vote = header.vote()?;
    let prev_log_id = header.option_log_id()?;
    let leader_commit = header.option_log_id()?;
    let mut payloads = frame.payloads.iter();
    // A previous entry without a next index is invalid, and so is everything after it.
    let first = prev_log_id.map_or(0, |id| id.index.saturating_add(1));
    let count = header.count(ENTRY_MIN_LEN)?;
    let mut entries = Vec::with_capacity(count);
    for index in (first..).take(count) {
        let log_id = header.log_id()?;
        if log_id.index != index {
            return Err(Malformed("entries have a gap"));
        }
        let payload = match header.u8()? {
            BLANK => EntryPayload::Blank,
            COMMAND => {
                let command = header.sized()?;
                let payload = if header.flag()? {
                    payloads.next().cloned().ok_or(Malformed("a batch is missing"))?
                } else {
                    Bytes::new()
                };
                check_batch(&command, &payload)?;
                EntryPayload::Normal(Data::new(command, payload))
            }
            MEMBERSHIP => EntryPayload::Membership(decode_membership(header.sized()?)?),
            _ => return Err(Malformed("unknown kind of entry")),
        };
        entries.push(Entry { log_id, payload });
    }
    if payloads.next().is_some() {
        return Err(Malformed("a batch belongs to no entry"));
    }
    header.end()?;
    Ok((stream, AppendEntriesRequest { vote, prev_log_id, leader_commit, entries }))
}

/// Verifies the CRC32C that the producer gave the batch. A command that this build cannot decode is left to
/// the applier, which stops the shard before it applies it.
pub(crate) fn check_batch(command: &[u8], payload: &[u8]) -> Result<(), Malformed> {
    match Command::decode(command) {
        Ok(command) if !command.has_intact_batches(payload) => {
            Err(Malformed("a batch does not match its CRC"))
        }
        _ => Ok(()),
    }
}

pub(crate) fn vote(kind: FrameKind, shard: ShardId, request: &VoteRequest<Types>) -> Frame {
    let mut out = versioned(48);
    out.put_vote(&request.vote);
    out.put_option_log_id(request.last_log_id.as_ref());
    out.put_flag(request.leadership_transfer_from.is_some());
    frame(kind, shard, with_crc(out))
}

/// A vote request, and whether it belongs to a leadership transfer.
pub(crate) fn read_vote(frame: &Frame) -> Result<(VoteRequest<Types>, bool), Malformed> {
    let mut header = open(&frame.header)?;
    let request = (VoteRequest::new(header.vote()?, header.option_log_id()?), header.flag()?);
    header.end().map(|()| request)
}

pub(crate) fn transfer(shard: ShardId, request: &TransferLeaderRequest<Types>) -> Frame {
    let mut out = versioned(48);
    out.put_vote(request.from_leader());
    out.put_raft_id(*request.to_node_id());
    out.put_option_log_id(request.last_log_id());
    frame(FrameKind::Transfer, shard, with_crc(out))
}

pub(crate) fn read_transfer(frame: &Frame) -> Result<TransferLeaderRequest<Types>, Malformed> {
    let mut header = open(&frame.header)?;
    let request = TransferLeaderRequest::new(header.vote()?, header.raft_id()?, header.option_log_id()?);
    header.end().map(|()| request)
}

/// One piece of a snapshot; the bytes are the frame's one payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotPiece {
    /// Names the transfer, within the sending node's incarnation.
    pub transfer: u64,
    pub vote: Vote,
    pub at: LogId,
    pub total_bytes: u64,
    pub offset: u64,
}

pub(crate) fn snapshot(shard: ShardId, piece: &SnapshotPiece, bytes: Bytes) -> Frame {
    let mut out = versioned(80);
    out.put_u64_le(piece.transfer);
    out.put_vote(&piece.vote);
    out.put_log_id(&piece.at);
    out.put_u64_le(piece.total_bytes);
    out.put_u64_le(piece.offset);
    Frame { lane: Lane::Data, payloads: vec![bytes], ..frame(FrameKind::Snapshot, shard, with_crc(out)) }
}

pub(crate) fn read_snapshot(frame: &Frame) -> Result<(SnapshotPiece, Bytes), Malformed> {
    let mut header = open(&frame.header)?;
    let piece = SnapshotPiece {
        transfer: header.u64()?,
        vote: header.vote()?,
        at: header.log_id()?,
        total_bytes: header.u64()?,
        offset: header.u64()?,
    };
    header.end()?;
    match frame.payloads.as_slice() {
        [bytes] => Ok((piece, bytes.clone())),
        _ => Err(Malformed("a snapshot chunk must have exactly one payload")),
    }
}

/// Why a node refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(u8)]
pub(crate) enum Refusal {
    #[error("unknown shard")]
    UnknownShard = 1,
    #[error("the shard is stopping")]
    Stopped = 2,
    #[error("the frame is malformed or damaged")]
    Malformed = 3,
    #[error("too many frames are queued")]
    Busy = 4,
    #[error("the shard has a working leader")]
    HasLeader = 5,
    #[error("its disk has no space for records")]
    Full = 6,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    Append(Result<Option<LogId>, StreamAppendError<Types>>),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
    Transferred(bool),
    Refused(Refusal),
}

pub(crate) fn answer(shard: ShardId, call: u64, answer: &Answer) -> Frame {
    let mut out = versioned(64);
    match answer {
        Answer::Append(Ok(matched)) => {
            out.put_u8(1);
            out.put_option_log_id(matched.as_ref());
        }
        Answer::Append(Err(StreamAppendError::Conflict(id))) => {
            out.put_u8(2);
            out.put_log_id(id);
        }
        Answer::Append(Err(StreamAppendError::HigherVote(vote))) => {
            out.put_u8(3);
            out.put_vote(vote);
        }
        Answer::Vote(response) => {
            out.put_u8(4);
            out.put_vote(&response.vote);
            out.put_flag(response.vote_granted);
            out.put_option_log_id(response.last_log_id.as_ref());
        }
        Answer::Snapshot(vote) => {
            out.put_u8(5);
            out.put_vote(vote);
        }
        Answer::Transferred(accepted) => {
            out.put_u8(6);
            out.put_flag(*accepted);
        }
        Answer::Refused(refusal) => {
            out.put_u8(8);
            out.put_u8(*refusal as u8);
        }
    }
    Frame { call, ..frame(FrameKind::Answer, shard, with_crc(out)) }
}

pub(crate) fn read_answer(frame: &Frame) -> Result<Answer, Malformed> {
    let mut header = open(&frame.header)?;
    let answer = match header.u8()? {
        1 => Answer::Append(Ok(header.option_log_id()?)),
        2 => Answer::Append(Err(StreamAppendError::Conflict(header.log_id()?))),
        3 => Answer::Append(Err(StreamAppendError::HigherVote(header.vote()?))),
        4 => {
            let (vote, granted) = (header.vote()?, header.flag()?);
            Answer::Vote(VoteResponse::new(vote, header.option_log_id()?, granted))
        }
        5 => Answer::Snapshot(header.vote()?),
        6 => Answer::Transferred(header.flag()?),
        8 => Answer::Refused(match header.u8()? {
            1 => Refusal::UnknownShard,
            2 => Refusal::Stopped,
            3 => Refusal::Malformed,
            4 => Refusal::Busy,
            5 => Refusal::HasLeader,
            6 => Refusal::Full,
            _ => return Err(Malformed("unknown refusal")),
        }),
        _ => return Err(Malformed("unknown response")),
    };
    header.end().map(|()| answer)
}

pub(crate) fn resume(resumed: &[ShardId]) -> Frame {
    let mut out = versioned(8 + resumed.len() * 4);
    out.put_u32_le(resumed.len() as u32);
    resumed.iter().for_each(|shard| out.put_u32_le(shard.0));
    frame(FrameKind::Resume, ShardId(0), with_crc(out))
}

pub(crate) fn read_resume(frame: &Frame) -> Result<Vec<ShardId>, Malformed> {
    let mut header = open(&frame.header)?;
    let resumed = (0..header.count(4)?).map(|_| header.u32().map(ShardId)).collect::<Result<_, _>>()?;
    header.end().map(|()| resumed)
}

#[cfg(test)]
mod tests;
