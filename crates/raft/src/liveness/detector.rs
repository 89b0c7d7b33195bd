//! The failure detector, which holds the only definition of a working node: it has none of the [`Fault`]s.
//!
//! Timeouts count this node's own intervals. A node that was paused or is short of CPU time therefore does not blame its peers.
//!
//! Each data connection carries a small probe in every second interval, and any frame or 64 KiB of one counts as progress, so
//! a backlog or a slow link is no stall. Every 16th probe has 9,216 bytes, to reveal a wrong MTU. Time does not count while
//! the receiver throttles the sender for its own disk. A node that has recently sent a frame of 8 MiB or more may be silent
//! three times as long, and stall a third longer.

mod vitals;

use crate::config::Config;
use crate::status::Fault;
use crate::transport::{PeerState, data_connection};
use crate::wire::liveness::{Condition, DiskReport, LARGE_PROBE_BYTES, Report};
use flotilla_types::{Monotonic, Mutant, NodeId, ShardId, planted};
use std::collections::BTreeMap;
use std::time::Duration;
use vitals::{Conditions, Vitals};

/// The delay of a link is averaged over about this many intervals.
const DELAY_INTERVALS: u32 = 32;

/// A node that sends huge frames may be silent for this many liveness timeouts.
const HUGE_FRAME_FACTOR: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub node: NodeId,
    pub before: Option<Fault>,
    pub after: Option<Fault>,
}

#[derive(Debug)]
pub(crate) struct Detector {
    node: NodeId,
    config: Config,
    own: Verdict,
    peers: BTreeMap<NodeId, Peer>,
    ticked_at: Monotonic,
    /// How late recent intervals were. Peers that share the cause get more time.
    lateness: Duration,
    vitals: Vitals,
    /// How much longer this node reports that it sends huge frames.
    huge_frames_for: Duration,
}

#[derive(Debug)]
struct Verdict {
    fault: Option<Fault>,
    since: Monotonic,
}

impl Verdict {
    fn set(&mut self, node: NodeId, after: Option<Fault>, now: Monotonic) -> Option<Change> {
        let before = std::mem::replace(&mut self.fault, after);
        (before != after).then(|| {
            self.since = now;
            Change { node, before, after }
        })
    }
}

#[derive(Debug)]
struct Peer {
    verdict: Verdict,
    is_member: bool,
    connection: PeerState,
    heard_at: Option<Monotonic>,
    /// The last frame that arrived while the link worked.
    worked_at: Option<Monotonic>,
    /// Whether a frame has arrived since the last timeout or lost connection.
    is_heard: bool,
    silence: Duration,
    /// For each data connection from the peer: the time without progress, while the peer was heard.
    data_idle: Vec<Duration>,
    report: Option<Report>,
    round_trip: Option<Duration>,
    round_trip_min: Duration,
    /// Follows the faster of the recent round trips, because the slower ones may have waited for a busy CPU.
    round_trip_base: Option<Duration>,
    delay: Duration,
}

impl Peer {
    fn new(now: Monotonic) -> Self {
        Self {
            verdict: Verdict { fault: Some(Fault::Disconnected), since: now },
            is_member: true,
            connection: PeerState::Down,
            heard_at: None,
            worked_at: None,
            is_heard: false,
            silence: Duration::ZERO,
            data_idle: Vec::new(),
            report: None,
            round_trip: None,
            round_trip_min: Duration::MAX,
            round_trip_base: None,
            delay: Duration::ZERO,
        }
    }

    /// The fault that this node sees by itself. Only this is reported back, or two nodes would confirm each other forever.
    fn observed(&self, config: &Config) -> Option<Fault> {
        if self.data_idle.iter().any(|idle| *idle > config.stall_timeout())
            && !planted(Mutant::DataStallIgnored)
        {
            Some(Fault::DataStalled)
        } else {
            (!self.is_heard).then_some(Fault::Silent)
        }
    }

    fn link_fault(&self, config: &Config) -> Option<Fault> {
        let reported = self.report.as_ref().and_then(|report| report.observed);
        let is_stalled = [self.observed(config), reported].contains(&Some(Fault::DataStalled));
        // Keepalives close a stalled connection again and again, which must not hide the cause.
        if is_stalled && self.connection != PeerState::Refused && self.silence <= config.stall_timeout() {
            Some(Fault::DataStalled)
        } else if self.connection != PeerState::Up {
            Some(Fault::Disconnected)
        } else if self.is_heard {
            reported.map(|_| Fault::Unheard)
        } else {
            // A new connection has not proven anything yet.
            self.verdict.fault.filter(|fault| *fault == Fault::Disconnected).or(Some(Fault::Silent))
        }
    }

    fn conditions(&self) -> Conditions {
        self.report.as_ref().map(Conditions::of).unwrap_or_default()
    }

    fn is_reachable(&self) -> bool {
        !self.verdict.fault.is_some_and(Fault::is_of_link)
    }
}

/// From this time without progress, only a large frame counts: small ones pass a wrong MTU after every reconnect.
fn doubt_after(config: &Config) -> Duration {
    config.liveness_timeout() + config.liveness()
}

impl Detector {
    pub fn new(node: NodeId, config: Config, now: Monotonic) -> Self {
        Self {
            node,
            config,
            own: Verdict { fault: None, since: now },
            peers: BTreeMap::new(),
            ticked_at: now,
            lateness: Duration::ZERO,
            vitals: Vitals::default(),
            huge_frames_for: Duration::ZERO,
        }
    }

    fn verdict(&self, node: NodeId) -> Option<&Verdict> {
        if node == self.node { Some(&self.own) } else { self.peers.get(&node).map(|peer| &peer.verdict) }
    }

    pub fn fault(&self, node: NodeId) -> Option<Fault> {
        self.verdict(node).map_or(Some(Fault::Disconnected), |verdict| verdict.fault)
    }

    /// How long the node's state has not changed.
    pub fn unchanged_for(&self, node: NodeId, now: Monotonic) -> Duration {
        self.verdict(node).map_or(Duration::ZERO, |verdict| now.since(verdict.since))
    }

    pub fn working_for(&self, node: NodeId, now: Monotonic) -> Duration {
        if self.fault(node).is_none() { self.unchanged_for(node, now) } else { Duration::ZERO }
    }

    /// How much longer the peer's leaders are left in place, plus `margin`. They survive a fault that is shorter than a lease.
    pub fn trust_left(&self, peer: NodeId, now: Monotonic, margin: Duration) -> Duration {
        let peer = self.peers.get(&peer).filter(|peer| peer.connection != PeerState::Refused);
        let worked_at = peer.and_then(|peer| if peer.is_reachable() { Some(now) } else { peer.worked_at });
        worked_at
            .map_or(Duration::ZERO, |at| (self.config.election_max() + margin).saturating_sub(now.since(at)))
    }

    pub fn last_contact(&self, peer: NodeId) -> Option<Monotonic> {
        self.peers.get(&peer)?.heard_at
    }

    pub fn faults_seen_by(&self, peer: NodeId) -> Option<&BTreeMap<NodeId, Fault>> {
        Some(&self.peers.get(&peer).filter(|peer| peer.is_heard)?.report.as_ref()?.faults)
    }

    pub fn delay(&self, peer: NodeId) -> Duration {
        self.peers.get(&peer).map_or(Duration::ZERO, |peer| peer.delay)
    }

    pub fn wants_large_probes(&self, peer: NodeId) -> bool {
        self.peers
            .get(&peer)
            .and_then(|peer| peer.report.as_ref())
            .is_some_and(|report| report.wants_large_probes)
    }

    /// Whether the peer can take over the leaders of this node, which has a fault.
    pub fn is_better_off(&self, peer: NodeId) -> bool {
        let peer = self.peers.get(&peer).filter(|peer| peer.is_reachable());
        peer.zip(self.own.fault).is_some_and(|(peer, fault)| peer.conditions().relieves(fault))
    }

    /// Records that the request threads have run, or are no longer watched.
    pub fn watch_requests(&mut self, is_watched: bool) {
        self.vitals.watch_requests(is_watched);
    }

    /// Call it before each [`Detector::tick`].
    pub fn record_disk(&mut self, oldest_operation: Option<u64>) {
        self.vitals.record_disk(oldest_operation, &self.config);
    }

    pub fn disk_condition(&self) -> Condition {
        self.vitals.conditions(&self.config).disk
    }

    /// The latency of a reachable peer's smallest syncs, and the recent round trip to it.
    pub fn base_latencies(&self, peer: NodeId) -> Option<(Duration, Duration)> {
        let peer = self.peers.get(&peer).filter(|peer| peer.is_reachable())?;
        Some((peer.report.as_ref()?.disk.base_latency, peer.round_trip_base.unwrap_or_default()))
    }

    /// The size of a peer's commits, if its disk's bandwidth limits them.
    pub fn commit_bytes(&self, peer: NodeId) -> Option<usize> {
        self.peers.get(&peer)?.report.as_ref()?.disk.commit_bytes
    }

    pub fn report(&self, to: NodeId, data_connections: u8, disk: DiskReport) -> Report {
        let (peer, own) = (self.peers.get(&to), self.vitals.conditions(&self.config));
        let faulty = self.peers.iter().filter(|(_, peer)| peer.is_member && !peer.is_reachable());
        Report {
            data_connections,
            observed: peer.and_then(|peer| peer.observed(&self.config)),
            wants_large_probes: peer
                .is_some_and(|peer| peer.data_idle.iter().any(|idle| *idle >= doubt_after(&self.config))),
            requests: own.requests,
            disk,
            sends_huge_frames: !self.huge_frames_for.is_zero(),
            faults: faulty.filter_map(|(id, peer)| Some((*id, peer.verdict.fault?))).collect(),
        }
    }

    pub fn hear(&mut self, from: NodeId, report: Report, is_connected: bool, now: Monotonic) -> Vec<Change> {
        let peer = self.peers.entry(from).or_insert_with(|| Peer::new(now));
        peer.data_idle.resize(report.data_connections.into(), doubt_after(&self.config));
        peer.connection = if is_connected { PeerState::Up } else { PeerState::Down };
        (peer.report, peer.heard_at, peer.is_heard, peer.silence) =
            (Some(report), Some(now), true, Duration::ZERO);
        self.judge(now)
    }

    /// This node is about to send a huge frame. Returns true if its peers do not expect one.
    pub fn note_huge_frame(&mut self) -> bool {
        std::mem::replace(&mut self.huge_frames_for, HUGE_FRAME_FACTOR * self.config.stall_timeout())
            .is_zero()
    }

    /// Records a frame, or a part of one, from the data connection of `shard`.
    pub fn record_data(&mut self, from: NodeId, shard: ShardId, bytes: usize) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let connection = data_connection(shard, peer.data_idle.len());
        if let Some(idle) = peer.data_idle.get_mut(connection)
            && (*idle < doubt_after(&self.config) || bytes >= LARGE_PROBE_BYTES)
        {
            *idle = Duration::ZERO;
        }
    }

    pub fn record_round_trip(&mut self, from: NodeId, round_trip: Duration) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.round_trip = peer.round_trip.max(Some(round_trip));
            peer.round_trip_min = peer.round_trip_min.min(round_trip);
            let base = peer.round_trip_base.unwrap_or(round_trip);
            peer.round_trip_base = Some(round_trip.min((base * 7 + round_trip) / 8));
        }
    }

    pub fn set_connection(&mut self, node: NodeId, state: PeerState, now: Monotonic) -> Vec<Change> {
        let peer = self.peers.entry(node).or_insert_with(|| Peer::new(now));
        peer.connection = state;
        if state != PeerState::Up {
            (peer.is_heard, peer.round_trip_min) = (false, Duration::MAX);
            for idle in &mut peer.data_idle {
                *idle = doubt_after(&self.config).max(*idle);
            }
        }
        if state == PeerState::Refused {
            (peer.worked_at, peer.delay) = (None, Duration::ZERO);
        }
        self.judge(now)
    }

    /// Ends an interval. `is_throttled` is true for a peer whose entries this node does not read, because its disk is behind.
    pub fn tick(
        &mut self,
        now: Monotonic,
        members: &[NodeId],
        is_throttled: impl Fn(NodeId) -> bool,
    ) -> Vec<Change> {
        let (interval, timeout) = (self.config.liveness(), self.config.liveness_timeout());
        let late = now.since(std::mem::replace(&mut self.ticked_at, now)).saturating_sub(interval);
        self.lateness = (self.lateness * 7 / 8).max(late.min(timeout));
        self.vitals.tick(&self.config);
        self.huge_frames_for = self.huge_frames_for.saturating_sub(interval);
        for id in members.iter().filter(|id| **id != self.node) {
            self.peers.entry(*id).or_insert_with(|| Peer::new(now));
        }
        for (id, peer) in &mut self.peers {
            peer.is_member = members.contains(id);
            // Nothing arrives while a huge frame is encoded or verified.
            let (factor, step) = if peer.report.as_ref().is_some_and(|report| report.sends_huge_frames) {
                (HUGE_FRAME_FACTOR, interval * 3 / 4)
            } else {
                (1, interval)
            };
            if peer.silence <= interval && !is_throttled(*id) {
                peer.data_idle.iter_mut().for_each(|idle| *idle += step);
            }
            peer.silence += interval;
            let is_overdue = peer.heard_at.is_none_or(|at| now.since(at) > timeout + 2 * self.lateness);
            peer.is_heard &= !(is_overdue && peer.silence >= factor * timeout);
            if let Some(round_trip) = peer.round_trip.take() {
                let delay = round_trip.saturating_sub(peer.round_trip_min).min(timeout);
                peer.delay = (peer.delay * (DELAY_INTERVALS - 1) + delay) / DELAY_INTERVALS;
            }
        }
        self.judge(now)
    }

    fn judge(&mut self, now: Monotonic) -> Vec<Change> {
        // If all nodes are slow, none would be a better leader.
        let own = self.vitals.conditions(&self.config);
        let peers = self.peers.values().filter(|peer| peer.is_reachable()).map(Peer::conditions);
        let nodes: Vec<Conditions> = peers.chain([own]).collect();
        let stalled = |conditions: Conditions| {
            conditions.stalls().find(|fault| nodes.iter().any(|other| other.relieves(*fault)))
        };
        let mut changes = Vec::new();
        changes.extend(self.own.set(self.node, stalled(own), now));
        for (id, peer) in &mut self.peers {
            let link_fault = peer.link_fault(&self.config);
            if link_fault.is_none() {
                peer.worked_at = peer.heard_at;
            }
            let fault = link_fault.or(stalled(peer.conditions()));
            changes.extend(peer.verdict.set(*id, fault, now));
        }
        changes
    }
}

#[cfg(test)]
mod tests;
