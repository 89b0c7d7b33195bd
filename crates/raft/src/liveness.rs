//! The liveness exchange: one frame per interval and pair of nodes, however many shards they share.
//!
//! A frame feeds three tables: the shards that its sender [leads](claims), whether that node [works](detector), and the
//! [support] that renews read leases. The task that sends the frames does no work per shard, so recovery cannot delay it.

pub(crate) mod claims;
pub(crate) mod detector;
pub(crate) mod support;

use crate::election::LeaderLoss;
use crate::host::Host;
use crate::metrics::FaultLabel;
use crate::space::Space;
use crate::status::Fault;
use crate::transport::{Frame, PeerState, data_connection};
use crate::wire::liveness::{self as wire, Condition, DiskReport, Liveness, Notice, Promise};
use detector::Change;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Changes that occur together are sent in one frame.
const LINGER: Duration = Duration::from_millis(1);
/// The intervals between two probes of a data connection, and between two large ones.
const PROBE_INTERVALS: u64 = 2;
const LARGE_PROBE_INTERVALS: u64 = 32;

impl Host {
    /// Why `node` does not work, in this node's view. This node itself can only have stalled request threads or a stalled disk.
    pub fn fault(&self, node: NodeId) -> Option<Fault> {
        self.links.detector.lock().fault(node)
    }

    /// Whether the node is heard, hears this one, and its data connections, request threads and disk make progress.
    pub fn is_working(&self, node: NodeId) -> bool {
        self.links.is_working(node)
    }

    /// Whether an operation of this node's disk hangs or has just done so, even if no other node is better off.
    pub fn is_disk_stalled(&self) -> bool {
        self.links.detector.lock().disk_condition() == Condition::Stalled
    }

    /// How long a busy leader's commit on these voters takes if their disks have no backlog. It waits for the commit in
    /// progress and for its own, each with up to two syncs. `None` without a majority.
    pub fn base_commit_time(&self, voters: &BTreeSet<NodeId>) -> Option<Duration> {
        let own = (self.store.load().base_latency, Duration::ZERO);
        let detector = self.links.detector.lock();
        let of =
            |node: &NodeId| if *node == self.links.node { Some(own) } else { detector.base_latencies(*node) };
        let mut times: Vec<Duration> =
            voters.iter().filter_map(of).map(|(sync, trip)| 4 * sync + 2 * trip).collect();
        times.sort_unstable();
        times.get(voters.len() / 2).copied()
    }

    /// How long the node has worked without a fault.
    pub fn working_for(&self, node: NodeId) -> Duration {
        self.links.detector.lock().working_for(node, self.links.now())
    }

    /// The faulty links of `peer`, as it reports them. `None` if it is not heard.
    pub fn faults_seen_by(&self, peer: NodeId) -> Option<BTreeMap<NodeId, Fault>> {
        self.links.detector.lock().faults_seen_by(peer).cloned()
    }

    /// The average by which recent round trips to `peer` exceed the fastest one.
    pub fn link_delay(&self, peer: NodeId) -> Duration {
        self.links.detector.lock().delay(peer)
    }

    /// Never returns. While this future exists but is not polled, the node's request threads count as stalled.
    pub async fn watch_requests(&self) {
        struct Watching<'a>(&'a Host);
        impl Drop for Watching<'_> {
            fn drop(&mut self) {
                self.0.links.detector.lock().watch_requests(false);
            }
        }
        let _watching = Watching(self);
        loop {
            self.links.detector.lock().watch_requests(true);
            tokio::time::sleep(self.links.config.liveness()).await;
        }
    }

    /// Starts the task that sends the frames. It continues while a stopping node hands over its leaders.
    pub(crate) fn start_liveness(self: &Arc<Self>) {
        let (host, support) = (Arc::downgrade(self), self.links.support.clone());
        let mut interval = tokio::time::interval(self.links.config.liveness());
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.runtime.spawn(async move {
            let mut intervals = 0;
            loop {
                let is_tick = tokio::select! {
                    biased;
                    _ = interval.tick() => true,
                    () = support.news.notified() => {
                        tokio::time::sleep(LINGER).await;
                        false
                    }
                };
                let Some(host) = host.upgrade() else { return };
                if is_tick {
                    intervals += 1;
                    host.detect_faults();
                    host.send_probes(intervals);
                }
                host.send_liveness(!is_tick);
                host.publish_leaders();
                if host.stopped.load(Ordering::Acquire) {
                    return;
                }
            }
        });
    }

    fn connected_peers(&self) -> impl Iterator<Item = NodeId> {
        let transport = &self.links.transport;
        let peers = transport.peers().into_iter();
        peers.filter(move |peer| *peer != self.links.node && transport.state(*peer) == PeerState::Up)
    }

    fn detect_faults(self: &Arc<Self>) {
        let peers = self.links.transport.peers();
        self.links.claims.lock().set_members(&peers);
        self.links.spaces.lock().set_members(&peers);
        let load = self.store.load();
        let mut detector = self.links.detector.lock();
        detector.record_disk(load.oldest_operation);
        let changes = detector.tick(self.links.now(), &peers, |peer| self.intake.backlogs.is_full(peer));
        for fault in Fault::ALL {
            let count = peers.iter().filter(|peer| detector.fault(**peer) == Some(fault)).count();
            self.links
                .metrics
                .peer_faults
                .get_or_create(&FaultLabel { fault: fault.name() })
                .set(count as i64);
        }
        drop(detector);
        self.handle_changes(changes);
    }

    fn send_probes(&self, intervals: u64) {
        if !intervals.is_multiple_of(PROBE_INTERVALS) {
            return;
        }
        for peer in self.connected_peers() {
            let is_large = intervals.is_multiple_of(LARGE_PROBE_INTERVALS)
                || self.links.detector.lock().wants_large_probes(peer);
            let count = self.links.transport.data_connections(peer);
            let shard_of = |index| (0..u32::MAX).map(ShardId).find(|id| data_connection(*id, count) == index);
            for shard in (0..count).filter_map(shard_of) {
                self.post(peer, wire::probe(shard, is_large));
            }
        }
    }

    /// Sends a frame to every peer, or with `news_only` to those that lack a change.
    fn send_liveness(&self, news_only: bool) {
        let links = &self.links;
        let disk = self.disk_report();
        for peer in self.connected_peers() {
            let is_due = links.support.take_due(peer);
            let claims = links.claims.lock().frame(peer, news_only);
            if news_only && !is_due && claims.from_version == claims.to_version {
                continue;
            }
            let connections = links.transport.data_connections(peer);
            let report = links.detector.lock().report(peer, connections as u8, disk);
            self.post(peer, wire::encode(&Liveness { claims, report, promise: links.support.promise(peer) }));
        }
    }

    fn disk_report(&self) -> DiskReport {
        let condition = self.links.detector.lock().disk_condition();
        let is_full = self.links.spaces.lock().own != Space::Available;
        let load = self.store.load();
        DiskReport { condition, is_full, base_latency: load.base_latency, commit_bytes: load.commit_bytes }
    }

    fn publish_leaders(&self) {
        let mut claims = self.links.claims.lock();
        let changes = claims.take_changes();
        if changes.is_empty() {
            return;
        }
        self.known.send_modify(|known| {
            for (shard, leader) in &changes {
                match leader {
                    Some(leader) => known.insert(*shard, *leader),
                    None => known.remove(shard),
                };
            }
        });
        drop(claims);
        for (shard, _) in changes {
            self.observer().known_leader_changed(shard);
        }
    }

    /// Sends a frame from a separate task, which ends if the connection stalls.
    pub(crate) fn post(&self, peer: NodeId, frame: Frame) {
        let links = self.links.clone();
        self.runtime.spawn(async move {
            let _ = tokio::time::timeout(links.config.stall_timeout(), links.send(peer, frame)).await;
        });
    }

    pub(crate) fn receive_liveness(self: &Arc<Self>, from: NodeId, frame: &Frame) {
        let links = &self.links;
        let Ok(Liveness { claims, mut report, promise }) = wire::decode(frame) else {
            links.metrics.frames_malformed.inc();
            return;
        };
        let incarnation = claims.incarnation;
        // The observation is about an earlier run of this node.
        if claims.seen.0 != links.support.incarnation {
            report.observed = None;
        }
        if links.support.identify(from, incarnation, links.number()) {
            self.peers_changed.notify_one();
        }
        links.spaces.lock().record_report(from, report.disk.is_full);
        let news = links.claims.lock().hear(from, claims);
        let is_connected = links.transport.state(from) == PeerState::Up;
        let changes = links.detector.lock().hear(from, report, is_connected, links.now());
        self.receive_promise(from, incarnation, &promise);
        self.handle_changes(changes);
        if news.restarted {
            self.replace_leaders(from, LeaderLoss::Faulty, Duration::ZERO);
        }
        for shard in news.led.iter().filter_map(|claim| self.shard(claim.shard)) {
            shard.review_leader();
        }
        if !news.led.is_empty() {
            self.publish_leaders();
        }
    }

    /// The withdrawals take effect before the promise that they limit.
    fn receive_promise(&self, from: NodeId, incarnation: u64, promise: &Promise) {
        let links = &self.links;
        for (shard, notice) in links.support.unseen(from, promise) {
            match (self.shard(*shard), *notice) {
                (Some(shard), Notice::Withdrawal) => shard.recheck_follower(from),
                (Some(shard), Notice::Commit { term, entry }) => shard.learn_commit(from, term, entry),
                (None, _) => {}
            }
        }
        if let Some(round_trip) = links.support.accept(from, incarnation, promise, links.is_reachable(from)) {
            links.detector.lock().record_round_trip(from, round_trip);
        }
    }

    pub(crate) fn connection_changed(self: &Arc<Self>, peer: NodeId, state: PeerState) {
        let links = &self.links;
        if state == PeerState::Up {
            links.peer_connected();
            links.support.send_soon(peer);
        } else {
            // The peer may consider this node gone, and vote at once.
            links.support.end_leases(peer, links.number());
            links.disconnected(peer);
            self.forget(|from, _| from == peer);
        }
        links.claims.lock().resend(peer);
        let changes = links.detector.lock().set_connection(peer, state, links.now());
        self.handle_changes(changes);
        if state == PeerState::Refused {
            links.support.cancel_promises(peer);
            self.replace_leaders(peer, LeaderLoss::Gone, Duration::ZERO);
        }
    }

    fn handle_changes(self: &Arc<Self>, changes: Vec<Change>) {
        let links = &self.links;
        for change in changes {
            log_change(links.node, change);
            let Change { node, before, after } = change;
            if node == links.node {
                continue;
            }
            links.support.send_soon(node);
            if !before.is_some_and(Fault::is_of_link) && after.is_some_and(Fault::is_of_link) {
                // The other voters may have heard the node a little later.
                let delay = links.detector.lock().trust_left(node, links.now(), links.config.heartbeat());
                self.replace_leaders(node, LeaderLoss::Faulty, delay);
            }
            self.peers_changed.notify_one();
        }
    }
}

/// The transport logs connections.
fn log_change(own: NodeId, Change { node: peer, before, after }: Change) {
    match (before, after) {
        (_, Some(fault)) if peer == own => tracing::warn!("this node {fault}; handing over its leaders"),
        (Some(Fault::DiskStalled), None) if peer == own => tracing::info!("the disk is working again"),
        (_, None) if peer == own => tracing::info!("the request threads are running again"),
        (None, Some(Fault::Silent)) => tracing::warn!(%peer, "peer is not responding"),
        (Some(Fault::Silent), None | Some(Fault::Unheard)) => {
            tracing::info!(%peer, "peer is responding again");
        }
        (_, Some(fault @ (Fault::DataStalled | Fault::RequestsStalled | Fault::DiskStalled)))
        | (None, Some(fault @ Fault::Unheard)) => {
            tracing::warn!(%peer, "peer {fault}");
        }
        (Some(Fault::DataStalled | Fault::RequestsStalled | Fault::DiskStalled), None) => {
            tracing::info!(%peer, "peer is working again");
        }
        _ => {}
    }
}
