//! Frames as they travel.

use bytes::Bytes;
use flotilla_proto::peer::v1 as wire;
use flotilla_raft::{EntryTrace, Frame, Lane};
use flotilla_types::trace::{SpanId, TraceContext, TraceId};
use flotilla_types::{FeatureLevel, Generation, LogIndex, ShardId};

/// Payloads are shared, not copied.
pub(super) fn to_wire(frame: Frame) -> wire::Frame {
    wire::Frame {
        shard: frame.shard.get(),
        generation: frame.generation.get(),
        call: frame.call,
        kind: u32::from(frame.kind),
        level: frame.level.get(),
        header: frame.header,
        payloads: frame.payloads,
        traces: frame.traces.iter().map(trace_to_wire).collect(),
    }
}

/// `None` for a kind that no version has; such a frame is dropped, as one of a newer version is.
///
/// Header and payloads are copied: the node keeps recent entries, and each would keep the whole buffer of its packet.
pub(super) fn from_wire(frame: wire::Frame, lane: Lane) -> Option<Frame> {
    Some(Frame {
        shard: ShardId(frame.shard),
        generation: Generation(frame.generation),
        call: frame.call,
        kind: u8::try_from(frame.kind).ok()?,
        lane,
        level: FeatureLevel(frame.level),
        header: Bytes::copy_from_slice(&frame.header),
        payloads: frame.payloads.iter().map(|payload| Bytes::copy_from_slice(payload)).collect(),
        traces: frame.traces.iter().filter_map(trace_from_wire).collect(),
    })
}

fn trace_to_wire(trace: &EntryTrace) -> wire::EntryTrace {
    let id = trace.parent.trace.get();
    wire::EntryTrace {
        index: trace.index.get(),
        trace_id_high: (id >> 64) as u64,
        trace_id_low: id as u64,
        span_id: trace.parent.span.get(),
    }
}

/// One that names no trace is left out: these are hints.
fn trace_from_wire(trace: &wire::EntryTrace) -> Option<EntryTrace> {
    let id = u128::from(trace.trace_id_high) << 64 | u128::from(trace.trace_id_low);
    let parent = TraceContext { trace: TraceId::new(id)?, span: SpanId::new(trace.span_id)?, sampled: true };
    Some(EntryTrace { index: LogIndex(trace.index), parent })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_does_not_keep_the_buffer_of_its_packet() {
        let packet = Bytes::from(vec![7; 1000]);
        let (header, payloads) = (packet.slice(..10), vec![packet.slice(10..20), packet.slice(20..30)]);
        let wire = wire::Frame {
            shard: 9,
            generation: 0,
            call: 3,
            kind: 1,
            level: FeatureLevel::OLDEST.get(),
            header,
            payloads,
            traces: Vec::new(),
        };
        let frame = from_wire(wire, Lane::Data).unwrap();
        assert!(packet.is_unique());
        assert_eq!((frame.header.len(), frame.payloads[1].len()), (10, 10));
    }

    #[test]
    fn traces_travel_beside_entries_and_nonsense_is_left_out() {
        let context = |trace, span| TraceContext {
            trace: TraceId::new(trace).unwrap(),
            span: SpanId::new(span).unwrap(),
            sampled: true,
        };
        let traces = vec![
            EntryTrace { index: LogIndex(7), parent: context(u128::MAX - 5, u64::MAX) },
            EntryTrace { index: LogIndex(u64::MAX), parent: context(1, 2) },
        ];
        let (header, payloads) = (Bytes::from_static(b"head"), vec![Bytes::from_static(b"body")]);
        let frame = Frame {
            generation: Generation(5),
            shard: ShardId(9),
            call: 3,
            kind: 1,
            lane: Lane::Data,
            level: FeatureLevel::LATEST,
            header,
            payloads,
            traces,
        };
        let mut wire = to_wire(frame.clone());
        assert_eq!(from_wire(wire.clone(), Lane::Data), Some(frame.clone()));
        // Invalid ids, and then no traces.
        wire.traces.push(wire::EntryTrace { index: 1, trace_id_high: 0, trace_id_low: 0, span_id: 4 });
        wire.traces.push(wire::EntryTrace { index: 1, trace_id_high: 4, trace_id_low: 0, span_id: 0 });
        assert_eq!(from_wire(wire.clone(), Lane::Data), Some(frame.clone()));
        wire.traces.clear();
        assert_eq!(from_wire(wire, Lane::Data), Some(Frame { traces: Vec::new(), ..frame }));
    }
}
