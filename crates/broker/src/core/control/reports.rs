//! The report that a node returns about itself: the shards that it leads, its disk and its problems.

use crate::core::Core;
use crate::core::clock::ClockState;
use crate::core::control::shard_state::{Compacted, ReplicaDto, Role, StateDto};
use crate::core::damage::is_damage;
use crate::core::disk::DiskState;
use crate::core::notices::{Unconfirmed, Usage};
use crate::forward::{Wire, declare_request};
use flotilla_machine::partitions::Partition;
use flotilla_raft::{Fault, Progress, ReplicaStatus, Shard};
use flotilla_types::{GroupId, NodeId, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A node that takes longer to report counts as unresponsive.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A shard that commits none of its waiting writes for this long has stalled.
pub(crate) const COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);

/// The most shards with archive problems that one report names.
const ARCHIVE_PROBLEMS_MAX: usize = 20;

/// A node's report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeReport {
    pub node: NodeId,
    /// Partitions it leads, of those that were asked for.
    pub led: Vec<StateDto>,
    pub disk: DiskState,
    pub disk_free: u64,
    pub disk_total: u64,
    /// Why the disk cannot be measured or read.
    #[serde(default)]
    pub disk_error: Option<String>,
    /// Shards that stopped there, and why.
    pub broken: BTreeMap<ShardId, String>,
    /// Shards that are damaged on its disk, and the evidence.
    pub suspect: BTreeMap<ShardId, String>,
    /// Replicas that lost what they had acknowledged, as this node noticed: shard, node, why.
    pub reverted: Vec<(ShardId, NodeId, String)>,
    /// Shards on its disk that no topic claims.
    pub orphans: Vec<ShardId>,
    /// Why it serves no data.
    pub quarantine: Option<String>,
    /// Produce bytes in flight.
    pub in_flight_bytes: u64,
    /// Whether other hosts have full access to it without authentication.
    #[serde(default, rename = "is_open")]
    pub is_exposed: bool,
    /// Whether it serves clients without credentials.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_anonymous: bool,
    /// Whether one of its Kafka listeners applies the ACLs of `ANONYMOUS`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub applies_anonymous_acls: bool,
    /// Why it may reject valid credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_error: Option<String>,
    /// Its authentication and TLS settings in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<String>,
    /// Its settings that must be equal on all nodes, and for how long it has had them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_settings: Option<(BTreeMap<String, String>, Duration)>,
    /// Why its advertised client address does not lead to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_error: Option<String>,
    /// Nodes in its `initial_nodes` that are not members of the cluster.
    #[serde(default)]
    pub non_members: Vec<NodeId>,
    #[serde(default)]
    pub clock: Option<ClockState>,
    /// Shards led there whose log time is ahead, in milliseconds. Only in a report on all shards.
    #[serde(default)]
    pub logs_ahead: Vec<(ShardId, i64)>,
    /// Records that queue groups keep past their retention time, in the partitions that were requested.
    #[serde(default)]
    pub past_retention: Vec<(ShardId, GroupId, u64)>,
    /// Its partitions whose retention waits for the controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed_retention: Option<Unconfirmed>,
    /// Its `archive.url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_url: Option<String>,
    /// Its `archive.retention`. Absent without an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_retention_ms: Option<u64>,
    /// The topics that have records only in the archive, of the partitions that it leads.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub remote_topics: BTreeSet<flotilla_types::TopicId>,
    /// Why it cannot archive or restore some shards.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub archive_problems: BTreeMap<ShardId, String>,
    /// The version of its build.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// Whether its build is unoptimized.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unoptimized: bool,
    /// Its replicas that lack a listed chunk, of the requested shards.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub incomplete: BTreeSet<ShardId>,
    /// The free space from which it accepts writes again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_resume_free: Option<u64>,
    /// The controller, if it leads that and it was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<StateDto>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub near_limits: Vec<Usage>,
    /// The groups that throttle one of its partitions and make no progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalled_groups: Vec<(ShardId, GroupId)>,
    /// Whether its replica of the controller has stopped because of damage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_controller_damaged: Option<bool>,
    /// 0 means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_max: Option<u32>,
    /// The members to which it has no working link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<BTreeSet<NodeId>>,
    /// Those of them that other nodes can reach.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub cut_links: BTreeSet<NodeId>,
    /// The members to which only its data connections have stalled.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled_links: BTreeSet<NodeId>,
    /// By peer, the average round trip above the lowest one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub link_delays_ms: BTreeMap<NodeId, u64>,
    /// The requested shards that it leads and whose writes have waited for [`COMMIT_WAIT_MAX`] without a commit.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled_shards: BTreeSet<ShardId>,
    /// The recent latency of its fsyncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_latency_ms: Option<u64>,
    /// Why it could not start with its current files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_error: Option<String>,
    /// The number of connections and requests that its limits have recently refused, by cause.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub refusals: BTreeMap<String, u64>,
}

impl NodeReport {
    pub fn restart_problem(&self) -> Option<String> {
        Some(format!("node {} could not start again: {}", self.node, self.restart_error.as_ref()?))
    }

    pub fn has_room(&self) -> bool {
        has_room(self.disk, self.quarantine.as_deref()) && self.cut_links.is_empty()
    }
}

/// Whether a node may lead and receive replicas: its disk has room, and it serves data.
pub(crate) fn has_room(disk: DiskState, quarantine: Option<&str>) -> bool {
    disk == DiskState::Normal && quarantine.is_none()
}

declare_request! {
    /// Returns a node's report, with all partitions that it leads or only with `shards`.
    struct GetReport { shards: Option<BTreeSet<ShardId>> }
    wire: Wire::new("Report", "Report"),
    handle: |request, core: &Core| -> NodeReport { Ok(core.report(request.shards.as_ref()).await) }
}

impl Core {
    pub(crate) async fn report(&self, shards: Option<&BTreeSet<ShardId>>) -> NodeReport {
        let usage = self.disk.usage();
        // Health checks and the planner request all shards and use no offsets, so idle shards cost them no round trip.
        let led: Vec<_> = match shards {
            Some(ids) => self.confirmed_shards(ids.iter().copied().collect()).await.into_values().collect(),
            None => self.serving().map(|serving| serving.host.shards()).unwrap_or_default(),
        };
        let wanted = |id: ShardId| id != ShardId::CONTROLLER;
        let reverted = self.notices.reverted.lock().clone();
        let (suspect, non_members) = (self.suspect_shards(), self.non_members());
        let serving = led.iter().filter(|shard| shard.leadership().can_serve());
        let past_retention = serving.flat_map(|shard| {
            self.late_past_retention(shard).into_iter().map(|(group, records)| (shard.id(), group, records))
        });
        let requested: Vec<_> = shards.into_iter().flatten().filter_map(|id| self.shard(*id)).collect();
        let hosted = if shards.is_some() { &requested } else { &led };
        let incomplete = hosted.iter().filter(|shard| !shard.missing_chunks().is_empty());
        let stalled = led.iter().filter(|shard| {
            shard.commit_wait().is_some_and(|wait| wait >= COMMIT_WAIT_MAX) && shard.leadership().can_serve()
        });
        let mut archive_problems = self.notices.archive_problems.lock().clone();
        if let Some(why) = self.notices.unstored_finding.lock().clone() {
            archive_problems.entry(ShardId::CONTROLLER).or_insert(why);
        }
        NodeReport {
            archive_url: self.objects.as_ref().map(|objects| objects.url().to_owned()),
            archive_retention_ms: self
                .objects
                .as_ref()
                .map(|_| self.config.archive.retention.as_millis() as u64),
            remote_topics: self.notices.remote_topics.lock().clone(),
            archive_problems: archive_problems.into_iter().take(ARCHIVE_PROBLEMS_MAX).collect(),
            incomplete: incomplete.map(|shard| shard.id()).collect(),
            disk_resume_free: Some(self.config.disk.resume_free(usage.total)),
            controller: led.iter().find(|shard| !wanted(shard.id())).and_then(|shard| self.led_state(shard)),
            near_limits: self.notices.near_limits.lock().clone(),
            stalled_groups: self.notices.stalled_groups.lock().clone(),
            replicas_max: Some(self.config.replicas_max),
            unreachable: Some(self.unreachable_members()),
            cut_links: self.notices.cut_links.lock().clone(),
            stalled_links: self.members_with(|fault| fault == Fault::DataStalled),
            link_delays_ms: self.link_delays_ms(),
            stalled_shards: stalled.map(|shard| shard.id()).collect(),
            sync_latency_ms: self
                .serving()
                .ok()
                .map(|serving| serving.store.sync_latency().as_millis() as u64),
            past_retention: past_retention.collect(),
            unconfirmed_retention: self.notices.unconfirmed_retention.lock().clone(),
            restart_error: self.notices.restart_error.lock().clone(),
            refusals: self.notices.refusals.lock().counts(self.clock.monotonic()),
            node: self.info.id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            is_unoptimized: !flotilla_types::IS_OPTIMIZED,
            led: led.iter().filter(|shard| wanted(shard.id())).filter_map(|s| self.led_state(s)).collect(),
            disk: self.disk.state(),
            disk_free: usage.free,
            disk_total: usage.total,
            disk_error: self.disk_error(),
            broken: self.notices.broken_by(|_| true),
            is_controller_damaged: Some(
                self.notices.broken_cause(ShardId::CONTROLLER).is_some_and(is_damage),
            ),
            suspect,
            reverted: reverted.into_iter().map(|((shard, node), why)| (shard, node, why)).collect(),
            orphans: self.orphans.lock().clone(),
            quarantine: self.quarantined().map(str::to_owned),
            in_flight_bytes: self.admission.in_flight(),
            is_exposed: self.is_exposed,
            allows_anonymous: !self.requires_auth || self.notices.has_open_listener.load(Ordering::Relaxed),
            applies_anonymous_acls: self.notices.applies_anonymous_acls.load(Ordering::Relaxed),
            auth_error: self.notices.auth_error.lock().clone(),
            security: self.notices.security.lock().clone(),
            shared_settings: (self.notices.shared_settings.lock().clone())
                .map(|(values, since)| (values, self.clock.monotonic().since(since))),
            address_error: self.notices.address_error.lock().clone(),
            non_members,
            clock: self.serving.is_ok().then(|| self.cluster_clock.state()),
            logs_ahead: if shards.is_none() { self.logs_ahead() } else { Vec::new() },
        }
    }

    /// The shards led here whose log time is further ahead than two clocks in sync can explain, with the difference in
    /// milliseconds.
    pub(crate) fn logs_ahead(&self) -> Vec<(ShardId, i64)> {
        let (Ok(serving), Some(now)) = (self.serving(), self.cluster_clock.verified()) else {
            return Vec::new();
        };
        let limit = now.saturating_add_unsigned(2 * self.cluster_clock.tolerance_ms());
        let led = serving.host.shards().into_iter().filter(|shard| shard.leadership().can_serve());
        let ahead = led.filter_map(|shard| {
            let log_time = shard.read(flotilla_machine::Shard::log_time).filter(|time| *time > limit)?;
            Some((shard.id(), log_time.saturating_sub(now)))
        });
        ahead.collect()
    }

    /// The members to which this node has no working link.
    pub(crate) fn unreachable_members(&self) -> BTreeSet<NodeId> {
        self.members_with(Fault::is_of_link)
    }

    fn members_with(&self, matches: fn(Fault) -> bool) -> BTreeSet<NodeId> {
        self.faults().into_iter().filter(|(_, fault)| matches(*fault)).map(|(node, _)| node).collect()
    }

    fn link_delays_ms(&self) -> BTreeMap<NodeId, u64> {
        let (Ok(serving), routes) = (self.serving(), self.routes()) else { return BTreeMap::new() };
        let peers = routes.nodes.keys().filter(|node| **node != self.info.id);
        peers.map(|peer| (*peer, serving.host.link_delay(*peer).as_millis() as u64)).collect()
    }

    /// The state of a shard, if this node leads it.
    fn led_state(&self, shard: &Shard) -> Option<StateDto> {
        let leadership = shard.leadership();
        if !leadership.can_serve() {
            return None;
        }
        let Progress { high_watermark, last_stable, log_start, .. } = shard.progress();
        let size_bytes = shard.read(|state| state.partition().map_or(0, Partition::retained_bytes));
        let replicas = shard.replicas();
        let lags = self.lags.note(shard.id(), &replicas, self.clock.monotonic());
        let replicas = replicas.into_iter().zip(lags).map(|(replica, lag)| ReplicaDto {
            node: replica.node,
            role: match replica {
                ReplicaStatus { node, .. } if node == self.info.id => Role::Leader,
                ReplicaStatus { voter: true, .. } => Role::Follower,
                ReplicaStatus { .. } => Role::Learner,
            },
            matched: replica.matched.unwrap_or_default(),
            lag_entries: replica.lag,
            lag_ms: lag.as_millis() as u64,
        });
        Some(StateDto {
            shard: shard.id(),
            leader: Some(self.info.id),
            term: leadership.term,
            replicas: replicas.collect(),
            log_start,
            last_stable,
            high_watermark,
            size_bytes,
            compaction: shard.read(|state| state.partition().and_then(Compacted::of)),
            remote_end: shard.read(|state| state.partition()?.remote_end()),
            skipped: crate::core::skipped_offsets(shard, log_start),
        })
    }

    /// Requests the reports of the nodes concurrently. The caller must treat a node without a report as unknown.
    pub(crate) async fn reports(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        shards: Option<&BTreeSet<ShardId>>,
    ) -> BTreeMap<NodeId, NodeReport> {
        let nodes: Vec<NodeId> = nodes.into_iter().collect();
        let requests: Vec<_> =
            nodes.iter().map(|node| (*node, GetReport { shards: shards.cloned() })).collect();
        let (reports, _) = self.gather(self, REPORT_TIMEOUT, requests).await.partial();
        self.note_capacities(&nodes, &reports);
        reports
    }
}
