//! The frames of the [liveness exchange](crate::liveness).

use super::{FrameKind, frame, open};
use crate::encoding::{Malformed, Reader, Writer, versioned, with_crc};
use crate::status::Fault;
use crate::transport::{Frame, Lane};
use crate::types::LogId;
use bytes::{BufMut, Bytes, BytesMut};
use flotilla_types::{Monotonic, NodeId, ShardId, Term};
use std::collections::BTreeMap;
use std::time::Duration;

/// Fills a packet even with jumbo frames.
pub(crate) const LARGE_PROBE_BYTES: usize = 9216;

/// What a node reports about its leadership of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderClaim {
    pub shard: ShardId,
    pub term: Term,
    /// False if the sender no longer leads it.
    pub leads: bool,
}

/// Changes of the sender's table of [claims](crate::liveness::claims).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClaimUpdate {
    /// A new random number for each start of a node.
    pub incarnation: u64,
    /// The receiver's incarnation, and the version of its table that the sender has.
    pub seen: (u64, u64),
    /// The frame takes the receiver from one version of the sender's table to another.
    pub from_version: u64,
    pub to_version: u64,
    pub led: Vec<LeaderClaim>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Liveness {
    pub claims: ClaimUpdate,
    pub report: Report,
    pub promise: Promise,
}

/// The state of a node's request threads, or of its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    #[default]
    Running = 0,
    /// The node keeps its leaders, but takes none from a stalled node.
    Slow = 1,
    Stalled = 2,
}

/// The input of the receiver's failure detector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// From the sender to the receiver.
    pub data_connections: u8,
    /// What is wrong with the frames from the receiver.
    pub observed: Option<Fault>,
    pub wants_large_probes: bool,
    /// The sender has recently sent a frame that can occupy a connection or a thread for seconds.
    pub sends_huge_frames: bool,
    pub requests: Condition,
    /// The sender's faulty links.
    pub faults: BTreeMap<NodeId, Fault>,
    /// Encoded at the end of the frame.
    pub disk: DiskReport,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskReport {
    pub condition: Condition,
    /// See [`crate::space`].
    pub is_full: bool,
    /// See [`flotilla_store::DiskLoad::base_latency`].
    pub base_latency: Duration,
    /// See [`flotilla_store::DiskLoad::commit_bytes`].
    pub commit_bytes: Option<usize>,
}

/// See [`crate::liveness::support`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Promise {
    pub sent_at: Monotonic,
    /// The incarnation of the receiver to which `echo` and `received` refer.
    pub addressee: u64,
    pub echo: Option<Echo>,
    /// The number of the receiver's notices that have taken effect.
    pub received: u64,
    /// The number of the sender's notices before `notices`.
    pub confirmed: u64,
    pub notices: Vec<(ShardId, Notice)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Echo {
    /// On the receiver's clock.
    pub sent_at: Monotonic,
    /// From the arrival of that frame until this one was sent.
    pub held: Duration,
    pub duration: Duration,
}

/// A message about one shard, which is repeated until it is confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// To a leader: the replica's earlier acknowledgements no longer count for a lease.
    Withdrawal,
    /// From the leader of `term`: an entry in the replica's log is committed.
    Commit { term: Term, entry: LogId },
}

/// A frame for the data connection of `shard`. Only its arrival matters.
pub(crate) fn probe(shard: ShardId, is_large: bool) -> Frame {
    static PADDING: [u8; LARGE_PROBE_BYTES] = [0; LARGE_PROBE_BYTES];
    let header = if is_large { Bytes::from_static(&PADDING) } else { Bytes::new() };
    Frame { lane: Lane::Data, ..frame(FrameKind::Probe, shard, header) }
}

pub(crate) fn encode(Liveness { claims, report, promise }: &Liveness) -> Frame {
    let mut out = versioned(160 + claims.led.len() * 13);
    out.put_u64_le(claims.incarnation);
    out.put_u64_le(claims.seen.0);
    out.put_u64_le(claims.seen.1);
    out.put_u64_le(claims.from_version);
    out.put_u64_le(claims.to_version);
    out.put_u32_le(claims.led.len() as u32);
    for led in &claims.led {
        out.put_u32_le(led.shard.0);
        out.put_u64_le(led.term.0);
        out.put_flag(led.leads);
    }
    // Unused, but part of the layout.
    out.put_u8(u8::MAX);
    put_report(&mut out, report);
    put_promise(&mut out, promise);
    out.put_u8(report.disk.condition as u8);
    out.put_flag(report.disk.is_full);
    out.put_u64_le(report.disk.base_latency.as_micros() as u64);
    out.put_u64_le(report.disk.commit_bytes.unwrap_or(0) as u64);
    frame(FrameKind::Liveness, ShardId(0), with_crc(out))
}

pub(crate) fn decode(frame: &Frame) -> Result<Liveness, Malformed> {
    let header = &mut open(&frame.header)?;
    let claims = ClaimUpdate {
        incarnation: header.u64()?,
        seen: (header.u64()?, header.u64()?),
        from_version: header.u64()?,
        to_version: header.u64()?,
        led: (0..header.count(13)?).map(|_| claim(header)).collect::<Result<_, _>>()?,
    };
    let _unused = header.u8()?;
    let (mut report, promise) = (report(header)?, promise(header)?);
    report.disk = DiskReport {
        condition: condition(header)?,
        is_full: header.flag()?,
        base_latency: Duration::from_micros(header.u64()?),
        commit_bytes: Some(header.u64()? as usize).filter(|bytes| *bytes > 0),
    };
    header.end().map(|()| Liveness { claims, report, promise })
}

fn condition(header: &mut Reader) -> Result<Condition, Malformed> {
    match header.u8()? {
        0 => Ok(Condition::Running),
        1 => Ok(Condition::Slow),
        2 => Ok(Condition::Stalled),
        _ => Err(Malformed("unknown state of the request threads or the disk")),
    }
}

fn claim(header: &mut Reader) -> Result<LeaderClaim, Malformed> {
    let (shard, term) = (ShardId(header.u32()?), Term(header.u64()?));
    match header.u8()? {
        // Release 0.4.0 can repeat a claim from before its last upgrade, which has a second flag.
        flags @ 0..=3 => Ok(LeaderClaim { shard, term, leads: flags & 1 != 0 }),
        _ => Err(Malformed("unknown flags")),
    }
}

fn put_report(out: &mut BytesMut, report: &Report) {
    out.put_u8(report.data_connections);
    out.put_u8(report.observed.map_or(0, |fault| fault as u8));
    out.put_flag(report.wants_large_probes);
    out.put_flag(report.sends_huge_frames);
    out.put_u8(report.requests as u8);
    out.put_u32_le(report.faults.len() as u32);
    for (node, fault) in &report.faults {
        out.put_u32_le(node.0);
        out.put_u8(*fault as u8);
    }
}

fn report(header: &mut Reader) -> Result<Report, Malformed> {
    let fault = |number: u8| {
        Fault::ALL.into_iter().find(|fault| *fault as u8 == number).ok_or(Malformed("unknown fault"))
    };
    Ok(Report {
        data_connections: header.u8()?,
        observed: Some(header.u8()?).filter(|number| *number > 0).map(fault).transpose()?,
        wants_large_probes: header.flag()?,
        sends_huge_frames: header.flag()?,
        requests: condition(header)?,
        faults: (0..header.count(5)?)
            .map(|_| Ok((NodeId(header.u32()?), fault(header.u8()?)?)))
            .collect::<Result<_, Malformed>>()?,
        disk: DiskReport::default(),
    })
}

fn put_promise(out: &mut BytesMut, promise: &Promise) {
    out.put_u64_le(promise.sent_at.0.as_micros() as u64);
    out.put_u64_le(promise.addressee);
    out.put_flag(promise.echo.is_some());
    for time in promise.echo.iter().flat_map(|echo| [echo.sent_at.0, echo.held, echo.duration]) {
        out.put_u64_le(time.as_micros() as u64);
    }
    out.put_u64_le(promise.received);
    out.put_u64_le(promise.confirmed);
    out.put_u32_le(promise.notices.len() as u32);
    for (shard, notice) in &promise.notices {
        out.put_u32_le(shard.0);
        match notice {
            Notice::Withdrawal => out.put_u8(0),
            Notice::Commit { term, entry } => {
                out.put_u8(1);
                out.put_u64_le(term.0);
                out.put_log_id(entry);
            }
        }
    }
}

fn promise(header: &mut Reader) -> Result<Promise, Malformed> {
    let time = |header: &mut Reader| header.u64().map(Duration::from_micros);
    Ok(Promise {
        sent_at: Monotonic(time(header)?),
        addressee: header.u64()?,
        echo: if header.flag()? {
            Some(Echo { sent_at: Monotonic(time(header)?), held: time(header)?, duration: time(header)? })
        } else {
            None
        },
        received: header.u64()?,
        confirmed: header.u64()?,
        notices: (0..header.count(5)?).map(|_| notice(header)).collect::<Result<_, _>>()?,
    })
}

fn notice(header: &mut Reader) -> Result<(ShardId, Notice), Malformed> {
    let shard = ShardId(header.u32()?);
    match header.u8()? {
        0 => Ok((shard, Notice::Withdrawal)),
        1 => Ok((shard, Notice::Commit { term: Term(header.u64()?), entry: header.log_id()? })),
        _ => Err(Malformed("unknown notice")),
    }
}
