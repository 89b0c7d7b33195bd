//! Tests of the failure detector.

use super::*;
use crate::wire::liveness::probe;

const PEER: NodeId = NodeId(2);

struct Fixture {
    detector: Detector,
    now: Monotonic,
}

impl Fixture {
    /// The peer works, and has two data connections: those of the shards 0 and 1.
    fn new() -> Self {
        let now = Monotonic(Duration::ZERO);
        let mut fixture = Self { detector: Detector::new(NodeId(1), Config::default(), now), now };
        fixture.run(1, &[(0, true), (1, true)], false);
        fixture
    }

    fn tick(&mut self, after_ms: u64, is_throttled: bool) -> Option<Fault> {
        self.now = self.now.plus(Duration::from_millis(after_ms));
        self.detector.tick(self.now, &[PEER], |_| is_throttled);
        self.detector.fault(PEER)
    }

    /// In each interval, a liveness frame and the probes arrive.
    fn run(&mut self, intervals: u32, probes: &[(u32, bool)], is_throttled: bool) -> Option<Fault> {
        for _ in 0..intervals {
            self.tick(300, is_throttled);
            self.detector.hear(PEER, Report { data_connections: 2, ..Report::default() }, true, self.now);
            for (shard, is_large) in probes {
                let frame = probe(ShardId(*shard), *is_large);
                self.detector.record_data(PEER, frame.shard, frame.weight());
            }
        }
        self.detector.fault(PEER)
    }
}

#[test]
fn silence_is_counted_in_the_intervals_of_this_node() {
    for (ticks_ms, fault) in [
        (&[300; 4][..], None),
        (&[300; 5], Some(Fault::Silent)),
        (&[60_000], None),
        (&[900, 300, 300, 300], None),
        (&[60_000, 300, 300, 300], Some(Fault::Silent)),
    ] {
        let mut fixture = Fixture::new();
        for ms in ticks_ms {
            fixture.tick(*ms, false);
        }
        assert_eq!(fixture.detector.fault(PEER), fault, "{ticks_ms:?}");
    }
}

#[test]
fn every_data_connection_must_make_progress_unless_this_node_throttles_it() {
    for (probes, is_throttled, fault) in [
        (&[(0, false), (1, false)][..], false, None),
        (&[(0, true)], false, Some(Fault::DataStalled)),
        (&[], true, None),
    ] {
        assert_eq!(Fixture::new().run(20, probes, is_throttled), fault, "{probes:?}");
    }
}

#[test]
fn only_large_frames_prove_a_new_connection() {
    let mut fixture = Fixture::new();
    for _ in 0..10 {
        fixture.detector.set_connection(PEER, PeerState::Down, fixture.now);
        fixture.run(2, &[(0, false), (1, false)], false);
    }
    assert_eq!(fixture.detector.fault(PEER), Some(Fault::DataStalled));
    assert!(fixture.detector.report(PEER, 1, DiskReport::default()).wants_large_probes);
    assert_eq!(fixture.run(2, &[(0, true), (1, true)], false), None);
}

#[test]
fn a_node_that_sends_huge_frames_gets_more_time() {
    let mut fixture = Fixture::new();
    assert!(fixture.detector.note_huge_frame());
    let report = fixture.detector.report(PEER, 2, DiskReport::default());
    fixture.detector.hear(PEER, report, true, fixture.now);
    assert_eq!((0..20).position(|_| fixture.tick(300, false).is_some()), Some(11));
    fixture.run(48, &[], false);
    assert!(!fixture.detector.report(PEER, 2, DiskReport::default()).sends_huge_frames);
}

#[test]
fn a_huge_frame_stalls_a_connection_only_if_its_parts_stop_arriving() {
    for (is_arriving, intervals) in [(true, None), (false, Some(21))] {
        let mut fixture = Fixture::new();
        let report = Report { data_connections: 1, sends_huge_frames: true, ..Report::default() };
        let stalled = (0..100).position(|_| {
            fixture.detector.hear(PEER, report.clone(), true, fixture.now);
            if is_arriving {
                fixture.detector.record_data(PEER, ShardId(0), 1 << 16);
            }
            fixture.tick(300, false).is_some()
        });
        assert_eq!(stalled, intervals);
    }
}
