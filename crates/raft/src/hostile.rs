//! Decodes arbitrary bytes, as hostile peers and damaged disks may supply them: for fuzzing.
//!
//! Checksums are corrected first, because they would hide the code behind them. A panic here is a bug.

use crate::encoding::{Checkpoint, decode_log_id, decode_membership, decode_stored_membership, decode_vote};
use crate::transport::{Frame, Lane};
use crate::types::{Entry, StoredMembership, Vote, to_raft};
use crate::wire;
use bytes::Bytes;
use flotilla_machine::{Kind, Shard};
use flotilla_types::{LogId, LogIndex, ShardId, Term};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

const SHARD: ShardId = ShardId(1024);

fn with_crc(body: &[u8]) -> Bytes {
    [body, &crc32c::crc32c(body).to_le_bytes()].concat().into()
}

/// A frame: its kind, the header's length in two bytes, the header without its CRC, a payload.
pub fn frame(bytes: &[u8]) {
    let Some((head, rest)) = bytes.split_first_chunk::<3>() else { return };
    let length = usize::from(u16::from_le_bytes([head[1], head[2]])).min(rest.len());
    let (header, payload) = rest.split_at(length);
    let payloads = if payload.is_empty() { Vec::new() } else { vec![Bytes::copy_from_slice(payload)] };
    let frame = Frame {
        level: flotilla_types::FeatureLevel::OLDEST,
        shard: SHARD,
        generation: flotilla_types::Generation::FIRST,
        call: 1,
        kind: head[0],
        lane: Lane::Data,
        header: with_crc(header),
        payloads,
        traces: Vec::new(),
    };
    if let Ok((_, request)) = wire::read_append(&frame) {
        assert!(request.entries.len() <= frame.header.len(), "more entries than bytes");
    }
    let _ = (wire::read_vote(&frame), wire::read_transfer(&frame), wire::read_snapshot(&frame));
    let _ = (wire::read_answer(&frame), wire::liveness::decode(&frame));
    let _ = wire::read_resume(&frame);
    let header = Bytes::copy_from_slice(header);
    let _ = (decode_vote(header.clone()), decode_log_id(header.clone()));
    let _ = (decode_membership(header.clone()), decode_stored_membership(header));
}

/// Valid frames, as seeds for [`frame`].
pub fn frames() -> Vec<Vec<u8>> {
    let at = to_raft(LogId { term: Term(1), index: LogIndex(1) });
    let entries = vec![Entry { log_id: at, payload: EntryPayload::Blank }];
    let request =
        AppendEntriesRequest { vote: Vote::new(1, 1), prev_log_id: None, entries, leader_commit: Some(at) };
    let append = wire::append(SHARD, Lane::Data, 1, &request);
    let bare = |frame: &Frame| {
        let header = &frame.header[..frame.header.len() - 4];
        [&[frame.kind][..], &(header.len() as u16).to_le_bytes(), header].concat()
    };
    vec![bare(&append)]
}

/// A snapshot without its CRC. If it decodes and loads, it must encode to the same bytes again.
pub fn snapshot(bytes: &[u8]) {
    let Ok(checkpoint) = Checkpoint::decode(with_crc(bytes)) else { return };
    assert_eq!(checkpoint.encode()[..], with_crc(bytes)[..], "one snapshot, one encoding");
    for kind in [Kind::Partition, Kind::Controller, Kind::Coordinator] {
        if let Ok(shard) = Shard::load(kind, &checkpoint.rows) {
            let again = Shard::load(kind, &shard.rows()).expect("what was loaded can be loaded again");
            assert_eq!(again.hash(), shard.hash(), "a copy is the same");
        }
    }
}

/// A valid snapshot of a shard, as a seed for [`snapshot`].
pub fn snapshot_of(shard: &Shard) -> Vec<u8> {
    let at = to_raft(shard.applied().unwrap_or_default());
    let checkpoint = Checkpoint { at, membership: StoredMembership::default(), rows: shard.rows() };
    let encoded = checkpoint.encode();
    encoded[..encoded.len() - 4].to_vec()
}
