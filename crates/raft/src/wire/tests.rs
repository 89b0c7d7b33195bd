//! Every header decodes to what was encoded, and no damaged header is taken for another one or panics: shown
//! by changing every bit and cutting at every byte.

use super::liveness::{
    ClaimUpdate, Condition, DiskReport, Echo, LeaderClaim, Liveness, Notice, Promise, Report,
};
use super::*;
use crate::status::Fault;
use bytes::BytesMut;
use flotilla_machine::Append;
use flotilla_types::random::Seeded;
use flotilla_types::{BatchHeader, LogId as Id, LogIndex, Random, Term};
use openraft::Membership;
use std::collections::BTreeSet;
use std::time::Duration;

const SHARD: ShardId = ShardId(1024);
/// Generation 5 on node 3.
const REBUILT: u64 = 5 << 32 | 3;

fn id(term: u64, index: u64) -> LogId {
    crate::types::to_raft(Id { term: Term(term), index: LogIndex(index) })
}

fn vote_of(term: u64) -> Vote {
    Vote { leader_id: openraft::vote::leader_id_std::LeaderId { term, voted_for: REBUILT }, committed: true }
}

fn batch(body: &[u8]) -> Data {
    let batch = BatchHeader::new(1);
    let append = Append {
        append_time: 1,
        expected_offset: None,
        batch: batch.with_checksum(body),
        body_bytes: body.len() as u32,
        message_ids: Vec::new(),
        dedup_window_ms: None,
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    };
    Data::new(Command::Append(append).encode(), Bytes::copy_from_slice(body))
}

fn request() -> AppendEntriesRequest<Types> {
    let nodes = crate::encoding::empty_nodes([1, 2, REBUILT, 4]);
    let voters = vec![BTreeSet::from([1, 2, REBUILT]), BTreeSet::from([2, REBUILT, 4])];
    let membership = Membership::new(voters, nodes).unwrap();
    AppendEntriesRequest {
        vote: vote_of(7),
        prev_log_id: Some(id(6, 9)),
        leader_commit: Some(id(6, 8)),
        entries: vec![
            Entry { log_id: id(7, 10), payload: EntryPayload::Blank },
            Entry { log_id: id(7, 11), payload: EntryPayload::Normal(batch(b"some records")) },
            Entry { log_id: id(7, 12), payload: EntryPayload::Membership(membership) },
        ],
    }
}

fn liveness_sample() -> Liveness {
    let time = Duration::from_micros;
    let report = Report {
        data_connections: 4,
        observed: Some(Fault::Silent),
        wants_large_probes: true,
        sends_huge_frames: false,
        requests: Condition::Slow,
        disk: DiskReport {
            condition: Condition::Stalled,
            is_full: true,
            base_latency: time(10),
            commit_bytes: Some(11),
        },
        faults: [(flotilla_types::NodeId(3), Fault::DataStalled)].into(),
    };
    let promise = Promise {
        sent_at: flotilla_types::Monotonic(time(1)),
        addressee: 2,
        echo: Some(Echo { sent_at: flotilla_types::Monotonic(time(3)), held: time(4), duration: time(5) }),
        received: 6,
        confirmed: 7,
        notices: vec![
            (SHARD, Notice::Withdrawal),
            (SHARD, Notice::Commit { term: Term(8), entry: id(8, 9) }),
        ],
    };
    let led = vec![LeaderClaim { shard: SHARD, term: Term(3), leads: true }];
    let claims = ClaimUpdate { incarnation: 5, seen: (6, 7), from_version: 8, to_version: 9, led };
    Liveness { claims, report, promise }
}

/// Whether a frame decodes as its kind.
type IsRead = fn(&Frame) -> bool;

/// A frame of each kind, with its decoder.
fn frames() -> Vec<(Frame, IsRead)> {
    let mut asked = VoteRequest::new(vote_of(2), Some(id(1, 5)));
    asked.leadership_transfer_from = Some(vote_of(1));
    let piece = SnapshotPiece { transfer: 1, vote: vote_of(2), at: id(2, 3), total_bytes: 4, offset: 0 };
    vec![
        (append(SHARD, Lane::Data, 1, &request()), |frame| read_append(frame).is_ok()),
        (vote(FrameKind::Vote, SHARD, &asked), |frame| read_vote(frame).is_ok()),
        (transfer(SHARD, &TransferLeaderRequest::new(vote_of(2), 3, None)), |frame| {
            read_transfer(frame).is_ok()
        }),
        (snapshot(SHARD, &piece, Bytes::from_static(b"rows")), |frame| read_snapshot(frame).is_ok()),
        (liveness::encode(&liveness_sample()), |frame| liveness::decode(frame).is_ok()),
        (resume(&[SHARD]), |frame| read_resume(frame).is_ok()),
        (answer(SHARD, 1, &Answer::Snapshot(vote_of(4))), |frame| read_answer(frame).is_ok()),
    ]
}

#[test]
fn requests_come_back_as_they_were() {
    let sent = request();
    let (stream, got) = read_append(&append(SHARD, Lane::Data, 42, &sent)).unwrap();
    assert_eq!((stream, got.vote, got.prev_log_id), (42, sent.vote, sent.prev_log_id));
    assert_eq!(got.leader_commit, sent.leader_commit);
    for (got, sent) in got.entries.into_iter().zip(sent.entries) {
        assert_eq!(crate::log_store::row_of(&got), crate::log_store::row_of(&sent));
    }
    for sent in [
        Answer::Append(Ok(None)),
        Answer::Append(Ok(Some(id(1, 2)))),
        Answer::Append(Err(StreamAppendError::Conflict(id(1, 2)))),
        Answer::Append(Err(StreamAppendError::HigherVote(vote_of(9)))),
        Answer::Vote(VoteResponse::new(vote_of(3), Some(id(1, 2)), true)),
        Answer::Snapshot(vote_of(4)),
        Answer::Transferred(true),
        Answer::Refused(Refusal::UnknownShard),
    ] {
        assert_eq!(read_answer(&answer(SHARD, 7, &sent)).unwrap(), sent);
    }
}

#[test]
fn every_changed_bit_and_every_cut_is_noticed() {
    for (frame, is_read) in frames() {
        assert!(is_read(&frame), "{frame:?}");
        for bit in 0..frame.header.len() * 8 {
            let mut header = frame.header.to_vec();
            header[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_read(&Frame { header: header.into(), ..frame.clone() }), "bit {bit} of {frame:?}");
        }
        for len in 0..frame.header.len() {
            assert!(!is_read(&Frame { header: frame.header.slice(..len), ..frame.clone() }));
        }
    }
}

/// Invalid headers with a valid CRC, as a hostile or newer peer may send them, are refused or decoded, and
/// never panic.
#[test]
fn nonsense_behind_a_right_crc_never_panics() {
    let random = Seeded::new(7);
    for (frame, is_read) in frames() {
        for _ in 0..3000 {
            let mut header = frame.header[..frame.header.len() - 4].to_vec();
            for _ in 0..=random.below(4) {
                let at = random.below(header.len() as u64) as usize;
                header[at] = random.bits() as u8;
            }
            header.truncate(
                header.len() - (random.below(3) * random.below(20)).min(header.len() as u64) as usize,
            );
            let header = with_crc(BytesMut::from(&header[..]));
            is_read(&Frame { header, ..frame.clone() });
        }
    }
}

#[test]
fn a_damaged_batch_is_refused() {
    let frame = append(SHARD, Lane::Data, 1, &request());
    for bit in 0..frame.payloads[0].len() * 8 {
        let mut payload = frame.payloads[0].to_vec();
        payload[bit / 8] ^= 1 << (bit % 8);
        let damaged = Frame { payloads: vec![payload.into()], ..frame.clone() };
        assert_eq!(read_append(&damaged).unwrap_err(), Malformed("a batch does not match its CRC"));
    }
    let missing = Frame { payloads: Vec::new(), ..frame.clone() };
    assert!(read_append(&missing).is_err());
    let surplus = Frame { payloads: vec![frame.payloads[0].clone(), Bytes::new()], ..frame };
    assert!(read_append(&surplus).is_err());
}

#[test]
fn checkpoints_come_back_and_damage_is_noticed() {
    use crate::encoding::Checkpoint;
    let checkpoint = Checkpoint {
        at: id(3, 9),
        membership: crate::types::StoredMembership::new(
            Some(id(1, 0)),
            match &request().entries[2].payload {
                EntryPayload::Membership(membership) => membership.clone(),
                _ => panic!("it is a membership"),
            },
        ),
        rows: vec![(Bytes::from_static(b"key"), Bytes::from_static(b"value")), (Bytes::new(), Bytes::new())],
    };
    let bytes = checkpoint.encode();
    assert_eq!(Checkpoint::decode(bytes.clone()).unwrap(), checkpoint);
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(Checkpoint::decode(damaged.into()).is_err());
    }
}

#[test]
fn the_first_generation_is_encoded_as_released_builds_encode_a_node() {
    for (id, bytes) in [(3, &[3, 0, 0, 0][..]), (REBUILT, &[3, 0, 0, 0x80, 5, 0, 0, 0])] {
        let mut out = BytesMut::new();
        out.put_raft_id(id);
        assert_eq!(out, bytes);
        assert_eq!(Reader::new(out.freeze()).raft_id(), Ok(id));
    }
    assert!(Reader::new(Bytes::from_static(&[3, 0, 0, 0x80, 0, 0, 0, 0])).raft_id().is_err());
    let request = TransferLeaderRequest::new(vote_of(2), 9 << 32 | 1, None);
    assert_eq!(read_transfer(&transfer(SHARD, &request)), Ok(request));
}

/// Release 0.4.0 expects the unused byte after the claims, and may set a second flag in a claim.
#[test]
fn a_liveness_frame_keeps_its_released_layout() {
    const FLAGS: usize = 57;
    let frame = liveness::encode(&liveness_sample());
    assert_eq!((frame.header.len(), &frame.header[FLAGS..FLAGS + 2]), (190, &[1, u8::MAX][..]));
    for flags in [1, 3] {
        let mut header = BytesMut::from(&frame.header[..frame.header.len() - 4]);
        header[FLAGS] = flags;
        let frame = Frame { header: with_crc(header), ..frame.clone() };
        assert_eq!(liveness::decode(&frame), Ok(liveness_sample()));
    }
}
