//! What this crate counts: names, units and labels in one place.
//!
//! Counters get the suffix `_total` when they are shown, and a unit stands in the name.

use crate::exemplar::{Exemplar, Seconds};
use crate::newest::Newest;
use crate::quotas::Used;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// Label of the error counters: the contract's spelling of the reason.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ReasonLabel {
    /// `NOT_LEADER` and the like.
    pub reason: &'static str,
}

/// Label of the stages of a produce or a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StageLabel {
    /// `admit`, `check`, `append` and the like; each is told in `docs/operating/metrics.md`.
    pub stage: &'static str,
}

/// Label of the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PeerLabel {
    /// Its id.
    pub peer: u32,
}

/// Label of the reads.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct SourceLabel {
    /// `tail` (memory) or `store`.
    pub source: &'static str,
}

/// Label of the bounds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct BoundLabel {
    /// Which limit shed the request: `node_bytes`, `shard_bytes`, `shard_batches`, `shard_age`, `pool`. Or what a quota
    /// limits: `produce_bytes`, `fetch_bytes`, `requests`.
    pub bound: &'static str,
}

/// The causes in the metric of dropped queue records.
pub(crate) const DROP_CAUSES: [&str; 2] = ["size", "trim"];

/// Label of the changes of groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CauseLabel {
    /// `joined`, `left`, `session_expired` and the like.
    pub cause: &'static str,
}

/// Label of the states of groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StateLabel {
    /// `empty`, `reconciling` or `stable`.
    pub state: &'static str,
}

/// Label of what is shown of single groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GroupLabel {
    /// The group's name.
    pub group: String,
}

/// Labels of what is shown of a group's place in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GroupPartitionLabels {
    /// The group's name.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
}

/// Label of the settlements of queue groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OutcomeLabel {
    /// `ack`, `release`, `retry` or `reject`.
    pub outcome: &'static str,
}

/// Labels of the depth of a queue group in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct QueueDepthLabels {
    /// The group's name.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// `available`, `acquired`, `delayed`, `blocked` or `archiving`.
    pub state: &'static str,
}

/// A gauge of fractions.
pub type Fraction = Gauge<f64, AtomicU64>;

/// All of this crate's metrics. Cloning shares them.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Arc<Inner>);

impl std::ops::Deref for Metrics {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

flotilla_types::metrics! {
    /// The metrics themselves.
    pub struct Inner;

    produce_requests: Counter = register("flotilla_produce_requests", "Batches that arrived");
    produce_errors: Family<ReasonLabel, Counter> =
        register("flotilla_produce_errors", "Batches not acknowledged, by reason");
    produce_bytes: Counter = register_with_unit("flotilla_produce", "Bodies of acknowledged batches", Unit::Bytes);
    produce_records: Counter = register("flotilla_produce_records", "Records acknowledged");
    produce_duplicates: Counter = register("flotilla_produce_duplicates", "Batches that were in the log already");
    produce_stage_seconds: Family<StageLabel, Seconds> =
        register_with_unit("flotilla_produce_stage", "Time of acknowledged batches by stage", Unit::Seconds);
    produce_in_flight_bytes: Gauge =
        register_with_unit("flotilla_produce_in_flight", "Produce bytes between arrival and outcome", Unit::Bytes);
    produce_in_flight_batches: Gauge =
        register("flotilla_produce_in_flight_batches", "Batches proposed and without outcome");
    produce_abandoned: Counter =
        register("flotilla_produce_abandoned", "Proposed batches whose caller stopped waiting");
    shed: Family<BoundLabel, Counter> = register("flotilla_shed", "Requests answered OVERLOADED, by bound");
    quota_waits: Family<BoundLabel, Counter> =
        register("flotilla_quota_waits", "Calls that waited because their caller was ahead of its quota, by what it limits");
    fetch_requests: Counter = register("flotilla_fetch_requests", "Fetches");
    fetch_errors: Family<ReasonLabel, Counter> = register("flotilla_fetch_errors", "Partitions not served, by reason");
    fetch_bytes: Counter = register_with_unit("flotilla_fetch", "Bodies of batches given out", Unit::Bytes);
    fetch_stage_seconds: Family<StageLabel, Seconds> =
        register_with_unit("flotilla_fetch_stage", "Time of fetches by stage: wait, read, total", Unit::Seconds);
    fetch_age_seconds: Seconds =
        register_with_unit("flotilla_fetch_age", "Time from the append of a batch until it is given out, once per hand-out", Unit::Seconds);
    fetch_records: Counter = register("flotilla_fetch_records", "Records given out");
    fetch_waits: Counter = register("flotilla_fetch_waits", "Fetches that had to wait");
    fetch_waiting: Gauge = register("flotilla_fetch_waiting", "Fetches waiting now");
    fetch_reads: Family<SourceLabel, Counter> =
        register("flotilla_fetch_reads", "Reads of one partition, from memory (tail) or disk (store)");
    pool_waiting: Gauge = register("flotilla_pool_waiting", "Reads and checks that wait for a thread");
    tail_bytes: Gauge = register_with_unit("flotilla_tail", "Recent batches in memory", Unit::Bytes);
    tail_evicted: Counter = register("flotilla_tail_evicted", "Batches that left memory to make room");
    corrupt_reads: Counter = register("flotilla_corrupt_reads", "Reads from disk whose checksum did not match");
    shards: Gauge = register("flotilla_shards", "Shards that run on this node");
    leaders: Gauge = register("flotilla_leaders", "Shards that this node leads");
    leaderless_partitions: Gauge =
        register("flotilla_leaderless_partitions", "Partitions without a leader that this node reaches");
    broken_shards: Gauge =
        register("flotilla_broken_shards", "Shards that stopped on this node because their state or log contradicts itself");
    orphan_shards: Gauge =
        register("flotilla_orphan_shards", "Shards on disk that no topic claims; never deleted automatically");
    quarantined: Gauge =
        register("flotilla_quarantined", "1 if this node serves no data, because its store may have lost some");
    feature_level: Gauge = register("flotilla_feature_level", "Feature level of the cluster, as this node has stored it");
    feature_level_supported: Gauge =
        register("flotilla_feature_level_supported", "Highest feature level that this node's build supports");
    feature_level_held: Gauge = register("flotilla_feature_level_held", "1 if the feature level rises only on request");
    outdated_nodes: Gauge =
        register("flotilla_outdated_nodes", "Peers that are refused because their build does not support the feature level");
    clock_in_sync: Gauge = register("flotilla_clock_in_sync", "1 if this node's clock agrees with the cluster time");
    clock_offset_seconds: Fraction =
        register_with_unit("flotilla_clock_offset", "This node's clock minus the cluster time", Unit::Seconds);
    log_time_ahead_seconds: Gauge =
        register_with_unit("flotilla_log_time_ahead", "Furthest that the log time of a shard led here is ahead of the cluster time", Unit::Seconds);
    disk_state: Gauge = register("flotilla_disk_state", "0 normal, 1 nearly full, 2 full");
    disk_measurement_failed: Gauge =
        register("flotilla_disk_measurement_failed", "1 if the last measurement of the disk failed");
    disk_free_bytes: Gauge = register_with_unit("flotilla_disk_free", "Free on the store's file system", Unit::Bytes);
    disk_size_bytes: Gauge = register_with_unit("flotilla_disk_size", "Size of the store's file system", Unit::Bytes);
    disk_used_bytes: Gauge = register_with_unit("flotilla_disk_used", "What the store takes of it", Unit::Bytes);
    under_replicated_partitions: Gauge =
        register("flotilla_under_replicated_partitions", "Partitions led here of which a voter has been behind for ten seconds");
    follower_lag_entries: Newest<PeerLabel, Gauge> =
        register("flotilla_follower_lag_entries", "Most log entries that a replica on a node is behind a partition led here");
    follower_lag_seconds: Newest<PeerLabel, Fraction> =
        register_with_unit("flotilla_follower_lag", "Longest time that a replica on a node has been behind a partition led here", Unit::Seconds);
    trims: Counter = register("flotilla_trims", "Log starts moved by retention");
    leaders_moved: Counter = register("flotilla_leaders_moved", "Leaders moved for balance");
    forwarded: Counter = register("flotilla_forwarded", "Control calls passed to another node");
    admin_errors: Family<ReasonLabel, Counter> =
        register("flotilla_admin_errors", "Administrators' calls that failed, by reason");
    groups: Family<StateLabel, Gauge> = register("flotilla_groups", "Groups that this node coordinates, by state");
    group_members: Gauge = register("flotilla_group_members", "Members of these groups");
    group_changes: Family<CauseLabel, Counter> =
        register("flotilla_group_changes", "Changes of groups by cause; each raises a group's epoch, but for acknowledged");
    group_rebalance_seconds: Seconds =
        register_with_unit("flotilla_group_rebalance", "Time from the first change until every member owns what it is to own", Unit::Seconds);
    group_heartbeats_held: Gauge =
        register("flotilla_group_heartbeats_held", "Heartbeats held by this node as coordinator");
    group_forwards_held: Gauge =
        register("flotilla_group_forwards_held", "Heartbeats held that were passed to another node");
    group_commits: Counter = register("flotilla_group_offset_commits", "Offsets stored");
    group_errors: Family<ReasonLabel, Counter> =
        register("flotilla_group_errors", "Calls about groups, and offset commits, that failed, by reason");
    group_events_dropped: Counter =
        register("flotilla_group_events_dropped", "Changes of groups that were not told of, because too many came at once");
    group_lag: Newest<GroupLabel, Gauge> =
        register("flotilla_group_lag_records", "Records not consumed, of the groups coordinated here with the largest lag; of partitions whose lag is known");
    group_lag_seconds: Newest<GroupLabel, Fraction> =
        register_with_unit("flotilla_group_lag", "Age of the oldest record not consumed, of the groups coordinated here with the largest lag; of partitions whose lag is known", Unit::Seconds);
    group_lag_unknown: Newest<GroupLabel, Gauge> =
        register("flotilla_group_lag_unknown_partitions", "Partitions of a group whose leaders cannot be asked: what waits there is not in its lag");
    group_partition_lag: Newest<GroupPartitionLabels, Gauge> =
        register("flotilla_group_partition_lag_records", "Records of a partition not consumed, of the partitions with the largest lag of the groups that are shown");
    group_partition_lag_seconds: Newest<GroupPartitionLabels, Fraction> =
        register_with_unit("flotilla_group_partition_lag", "Age of the oldest record of a partition not consumed, of the same partitions", Unit::Seconds);
    group_epoch: Newest<GroupLabel, Gauge> =
        register("flotilla_group_epoch", "Epoch of a group: rises with its members, subscriptions, topics and seeks");
    group_size: Newest<GroupLabel, Gauge> = register("flotilla_group_size", "Members of a group");
    events_dropped: Counter = register("flotilla_events_dropped", "Events that a watcher did not take in time");
    transactional_ids: Gauge = register("flotilla_transactional_ids", "Transactional ids that this node coordinates");
    transactions_open: Gauge =
        register("flotilla_transactions_open", "Transactions that this node coordinates and that are not decided");
    transactions_ending: Gauge =
        register("flotilla_transactions_ending", "Transactions that are decided and of which not every partition and group knows");
    transaction_oldest_age_seconds: Gauge =
        register_with_unit("flotilla_transaction_oldest_age", "Age of the oldest transaction coordinated here that is not over", Unit::Seconds);
    transactions_ended: Family<CauseLabel, Counter> =
        register("flotilla_transactions_ended", "Transactions decided, by cause: committed, or what aborted them");
    transaction_end_seconds: Seconds =
        register_with_unit("flotilla_transaction_end", "Time of a call that ends a transaction", Unit::Seconds);
    transaction_errors: Family<ReasonLabel, Counter> =
        register("flotilla_transaction_errors", "Calls about transactions that failed, by reason");
    stable_offset_distance: Gauge =
        register("flotilla_stable_offset_distance_records", "Most records of one partition led here that wait for the end of a transaction");
    fetch_aborted_records: Counter =
        register("flotilla_fetch_aborted_records", "Records of aborted transactions that were kept from readers");
    queue_deliveries: Counter = register("flotilla_queue_deliveries", "Records handed to workers");
    queue_settlements: Family<OutcomeLabel, Counter> =
        register("flotilla_queue_settlements", "Records that workers settled, by outcome");
    queue_leases_expired: Counter =
        register("flotilla_queue_leases_expired", "Leases that ended before their worker settled the record");
    queue_dead_letters: Family<CauseLabel, Counter> =
        register("flotilla_queue_dead_letters", "Dead letters stored, by cause");
    queue_dead_letters_failed: Counter =
        register("flotilla_queue_dead_letter_failures", "Tries to store dead letters that failed and are repeated");
    queue_dropped: Family<CauseLabel, Counter> =
        register("flotilla_queue_dropped_records", "Records deleted before a queue group settled them, by cause: size or trim");
    queue_past_retention: Newest<GroupPartitionLabels, Gauge> =
        register("flotilla_queue_past_retention_records", "Records that a queue group keeps past the retention time, of partitions led here");
    queue_waiting: Gauge = register("flotilla_queue_waiting", "Workers that wait for a record");
    queue_depth: Newest<QueueDepthLabels, Gauge> =
        register("flotilla_queue_depth_records", "Records of a queue group that are not settled, by state, of partitions led here");
    queue_oldest_age_seconds: Newest<GroupPartitionLabels, Fraction> =
        register_with_unit("flotilla_queue_oldest_age", "Age of the oldest record of a queue group that is not settled, of partitions led here", Unit::Seconds);
}

impl Metrics {
    /// Names and explains every one of them to a registry.
    pub fn register(&self, registry: &mut Registry) {
        // A rate has a beginning only where it was 0 once.
        for bound in ["node_bytes", "shard_bytes", "shard_batches", "shard_age", "pool"] {
            drop(self.shed.get_or_create(&BoundLabel { bound }));
        }
        for used in Used::ALL {
            drop(self.quota_waits.get_or_create(&BoundLabel { bound: used.name() }));
        }
        for cause in flotilla_machine::queue::Cause::ALL {
            drop(self.queue_dead_letters.get_or_create(&CauseLabel { cause: cause.name() }));
        }
        for cause in DROP_CAUSES {
            drop(self.queue_dropped.get_or_create(&CauseLabel { cause }));
        }
        self.0.register(registry);
    }

    /// Counts a change of a group.
    pub(crate) fn group_change(&self, cause: &'static str) {
        self.group_changes.get_or_create(&CauseLabel { cause }).inc();
    }

    /// Notes how long a stage of a produce took, and its trace, if that is sampled.
    pub(crate) fn produce_stage(&self, stage: &'static str, took: Duration, exemplar: Option<Exemplar>) {
        self.produce_stage_seconds.get_or_create(&StageLabel { stage }).note(took, exemplar);
    }

    /// Notes how long a stage of a fetch took.
    pub(crate) fn fetch_stage(&self, stage: &'static str, took: Duration, exemplar: Option<Exemplar>) {
        self.fetch_stage_seconds.get_or_create(&StageLabel { stage }).note(took, exemplar);
    }

    /// Counts a settlement of a queue group's record.
    pub(crate) fn queue_settled(&self, outcome: &'static str) {
        self.queue_settlements.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    /// Counts a shed request.
    pub(crate) fn shed(&self, bound: &'static str) {
        self.shed.get_or_create(&BoundLabel { bound }).inc();
    }
}

/// Counts an error in a family by its reason.
pub(crate) fn count(family: &Family<ReasonLabel, Counter>, reason: flotilla_types::Reason) {
    family.get_or_create(&ReasonLabel { reason: reason.name() }).inc();
}
