//! Conditions that the shards and the background tasks of this node report to its components.

use super::damage::{ChunkNotices, DamagedEntries};
use super::refusals::RecentRefusals;
use crate::telemetry::events::Events;
use flotilla_machine::queue::Resolved;
use flotilla_raft::BrokenCause;
use flotilla_types::{GroupId, Monotonic, NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use tokio::sync::Notify;

/// The maximum number of queued [`Resolutions`]. If one is dropped, its leases are corrected when they expire.
const RESOLUTIONS_MAX: usize = 16 * 1024;

/// A set of shards that one task waits for.
#[derive(Debug, Default)]
pub(crate) struct ChangedShards {
    shards: Mutex<BTreeSet<ShardId>>,
    changed: Notify,
}

impl ChangedShards {
    pub fn insert(&self, shard: ShardId) {
        self.shards.lock().insert(shard);
        self.changed.notify_one();
    }

    pub fn take(&self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.shards.lock())
    }

    pub async fn notified(&self) {
        self.changed.notified().await;
    }
}

/// Filled by the observer of the shards.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub events: Events,
    /// The shards whose leader may have changed since the last routing table.
    pub leaders: ChangedShards,
    /// The shards that this node has begun to lead since the last reconciliation.
    pub elected: Mutex<BTreeSet<ShardId>>,
    /// Why this node could not start with its current files. Written by the server.
    pub restart_error: Mutex<Option<String>>,
    pub archived_ends: Mutex<super::archived::ArchivedEnds>,
    /// Set while the archive shows that the cluster is retired.
    pub found_retirement: Mutex<Option<flotilla_machine::controller::Retirement>>,
    /// Shards that stopped here, and why.
    pub broken: Mutex<BTreeMap<ShardId, (BrokenCause, String)>>,
    /// Shards in which corrupt data was found before this start, and why.
    pub earlier_damage: Mutex<BTreeMap<ShardId, String>>,
    pub damaged_entries: DamagedEntries,
    pub chunks: ChunkNotices,
    pub resolutions: Resolutions,
    /// Replicas that lost what they had acknowledged, and why.
    pub reverted: Mutex<BTreeMap<(ShardId, NodeId), String>>,
    /// Why valid credentials may be rejected on this node. Written by the server.
    pub auth_error: Mutex<Option<String>>,
    /// Whether a Kafka listener gives anonymous clients full access. Written by the server.
    pub has_open_listener: AtomicBool,
    /// Whether one applies ACLs to them.
    pub applies_anonymous_acls: AtomicBool,
    /// The authentication and TLS settings in words. Written by the server.
    pub security: Mutex<Option<String>>,
    /// The access settings that must be equal on all nodes, and since when this node has them. Written by the server.
    pub shared_settings: Mutex<Option<(BTreeMap<String, String>, Monotonic)>>,
    /// Why the advertised client address does not lead to this node. Written by the server.
    pub address_error: Mutex<Option<String>>,
    /// Written by the server.
    pub refusals: Mutex<RecentRefusals>,
    /// Written by each round of retention.
    pub unconfirmed_retention: Mutex<Option<Unconfirmed>>,
    /// The limits that were nearly reached at the last measurement.
    pub near_limits: Mutex<Vec<Usage>>,
    /// The offsets of the coordinators that this node leads.
    pub offsets: Mutex<BTreeMap<ShardId, OffsetsUsage>>,
    /// The number of `Subscribe` streams of each group that has some.
    pub subscriptions: Mutex<BTreeMap<String, usize>>,
    /// The partitions of all share sessions.
    pub share_partitions: AtomicUsize,
    /// Those of the largest session that was refused since the limits were last measured.
    pub refused_share_partitions: AtomicUsize,
    /// The groups that throttle a partition led by this node, and make no progress.
    pub stalled_groups: Mutex<Vec<(ShardId, GroupId)>>,
    /// The queue groups that keep expired records only because of jobs that are not due yet.
    pub delayed_groups: Mutex<BTreeSet<(ShardId, GroupId)>>,
    /// The nodes that this node cannot reach, although others can.
    pub cut_links: Mutex<BTreeSet<NodeId>>,
    /// The replicas that have not been in sync since the start. `None` until that is known.
    pub catching_up: Mutex<Option<usize>>,
    /// Why this node cannot archive or restore a shard.
    pub archive_problems: Mutex<BTreeMap<ShardId, String>>,
    /// The topics that have records only in the archive, of the partitions that this node led at the last measurement.
    pub remote_topics: Mutex<BTreeSet<flotilla_types::TopicId>>,
    /// The first damage in the archive that this node could not store in the controller.
    pub unstored_finding: Mutex<Option<String>>,
    /// Remote chunks that may be missing or corrupt. The partition's leader checks them.
    pub lost_chunks: Mutex<BTreeSet<(ShardId, flotilla_types::ChunkId)>>,
    /// The first replicas of restored topics on this node. Only a complete one may start.
    pub seeds: Mutex<BTreeMap<ShardId, Seeding>>,
}

impl Notices {
    pub fn count_subscriptions(&self, group: &GroupId, change: isize) {
        let mut counts = self.subscriptions.lock();
        let count = counts.remove(group.as_str()).unwrap_or(0).saturating_add_signed(change);
        if count > 0 {
            counts.insert(group.as_str().to_owned(), count);
        }
    }

    /// The shards that stopped here for one of the selected causes, with the messages.
    pub fn broken_by(&self, is_selected: impl Fn(BrokenCause) -> bool) -> BTreeMap<ShardId, String> {
        let broken = self.broken.lock();
        let selected = broken.iter().filter(|(_, (cause, _))| is_selected(*cause));
        selected.map(|(shard, (_, why))| (*shard, why.clone())).collect()
    }

    pub fn broken_cause(&self, shard: ShardId) -> Option<BrokenCause> {
        self.broken.lock().get(&shard).map(|(cause, _)| *cause)
    }
}

/// How far the first replica of a restored partition is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seeding {
    Waiting,
    /// Its rows are being written, so they must not be deleted now.
    Running,
    Complete,
}

/// The highest usage of one limit on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub limit: String,
    /// `None` for a limit of the node.
    pub shard: Option<ShardId>,
    pub used: u64,
    pub max: u64,
    /// The largest application of a shared table, and its usage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest: Option<(String, usize)>,
}

/// A measurement of a coordinator's committed offsets, in bytes.
#[derive(Clone, Debug)]
pub(crate) struct OffsetsUsage {
    pub measured_at: Monotonic,
    pub used: usize,
    /// The part that an eviction can free.
    pub abandoned: usize,
    /// The size of each group. Empty while less than half of the limit is used.
    pub groups: Vec<(Box<str>, usize)>,
    /// The growth that was admitted since. It includes commits that failed, so it only triggers the next measurement.
    pub admitted: usize,
}

/// Partitions whose records are due for deletion by settings that the controller has not confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Unconfirmed {
    pub shards: Vec<ShardId>,
    pub why: String,
}

/// Queue settlements that transaction markers have applied, and that the lease tables do not reflect yet.
#[derive(Debug, Default)]
pub(crate) struct Resolutions {
    queued: Mutex<Vec<(ShardId, Resolved)>>,
    added: Notify,
}

impl Resolutions {
    pub fn push(&self, shard: ShardId, resolved: &Resolved) {
        let mut queued = self.queued.lock();
        if queued.len() < RESOLUTIONS_MAX {
            queued.push((shard, resolved.clone()));
        }
        self.added.notify_one();
    }

    /// Waits for a push, and takes everything that is queued.
    pub async fn take(&self) -> Vec<(ShardId, Resolved)> {
        self.added.notified().await;
        std::mem::take(&mut *self.queued.lock())
    }
}
