//! The broker's metrics: names, units and labels.
//!
//! Counters get the suffix `_total` when they are encoded. The unit is part of the name.

use super::exemplar::{Exemplar, Seconds};
use super::newest::Newest;
use crate::access::quotas::Used;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// The label of the error counters.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ReasonLabel {
    /// The reason as the API spells it, such as `NOT_LEADER`.
    pub reason: &'static str,
}

/// Label of the stages of a produce or a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StageLabel {
    /// Such as `admit` or `append`. The help text of each metric lists them.
    pub stage: &'static str,
}

/// Label of the other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PeerLabel {
    /// The node's id.
    pub peer: u32,
}

/// Label of the usage of limits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct LimitLabel {
    /// `groups`, `message_ids` and the like.
    pub limit: &'static str,
}

/// A rack.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RackLabel {
    /// The `rack` of its nodes.
    pub rack: String,
}

/// Label of the omitted series.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct MetricLabel {
    /// The name of the capped metric.
    pub metric: &'static str,
}

/// Label of the redirects of readers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RoleLabel {
    /// The target: `follower` or `leader`.
    pub role: &'static str,
}

/// Label of the reads.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct SourceLabel {
    /// `tail` (memory) or `store`.
    pub source: &'static str,
}

/// The label of the limits that shed or throttle requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct BoundLabel {
    /// Which limit shed the request: `node_bytes`, `shard_bytes`, `shard_batches`, `shard_age`, `commit_time`, `pool`. Or what a quota
    /// limits: `produce_bytes`, `fetch_bytes`, `requests`.
    pub bound: &'static str,
}

/// The causes in the metric of dropped queue records.
pub(crate) const DROP_CAUSES: [&str; 3] = ["size", "delay", "trim"];

/// Label of the changes of groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CauseLabel {
    /// `joined`, `left`, `session_expired` and the like.
    pub cause: &'static str,
}

/// Labels of a health check.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CheckLabels {
    /// Its name.
    pub check: &'static str,
    /// `cluster` or `application`.
    pub scope: &'static str,
}

/// Label of the states of groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StateLabel {
    /// `empty`, `reconciling` or `stable`.
    pub state: &'static str,
}

/// The label of the metrics of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GroupLabel {
    /// The group's name.
    pub group: String,
}

/// The labels of the metrics of a group in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GroupPartitionLabels {
    /// The group's name.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
}

/// Label of the settlements of queue groups, and of compaction passes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OutcomeLabel {
    /// `ack`, `release`, `retry` or `reject`. In transactions: `added`, `refused`, `committed` or `aborted`.
    /// For a pass: `completed`, `interrupted` or `failed`.
    pub outcome: &'static str,
}

/// Labels of the outcomes of any queue group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GroupOutcomeLabels {
    /// The group's name.
    pub group: String,
    /// What happened to a job.
    pub outcome: &'static str,
}

/// Labels of the outcomes of a queue group with a canary.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CanaryLabels {
    /// The group's name.
    pub group: String,
    /// `stable` or `canary`.
    pub side: &'static str,
    /// How the delivery ended.
    pub outcome: &'static str,
}

/// Labels of the circuit breakers of a queue group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct BreakerLabels {
    /// The group's name.
    pub group: String,
    /// `queue`, `canary`, `worker` or `tenant`.
    pub scope: &'static str,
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
    /// `available`, `acquired`, `delayed`, `blocked`, `archiving` or `in_transaction`.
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

    produce_requests: Counter = register("flotilla_produce_requests", "Batches received in produce requests");
    produce_errors: Family<ReasonLabel, Counter> =
        register("flotilla_produce_errors", "Batches not acknowledged, by reason");
    produce_bytes: Counter = register_with_unit("flotilla_produce", "Body bytes of acknowledged batches", Unit::Bytes);
    produce_records: Counter = register("flotilla_produce_records", "Records acknowledged");
    produce_throttling_backlog: Newest<GroupPartitionLabels, Gauge> =
        register("flotilla_produce_throttling_backlog_records", "Backlog of the group that throttles producers, in partitions led by this node that have reached max_backlog");
    produce_duplicates: Counter = register("flotilla_produce_duplicates", "Duplicate batches that were already in the log, by sequence number or message ID");
    produce_stage_seconds: Family<StageLabel, Seconds> =
        register_with_unit("flotilla_produce_stage", "Latency of acknowledged batches, by stage: `admit`, `check`, `join`, `append`, `fsync`, `replicate`, `apply`, `commit`, `answer`, `total`. Stages overlap", Unit::Seconds);
    produce_in_flight_bytes: Gauge =
        register_with_unit("flotilla_produce_in_flight", "Produce bytes in flight, from arrival to outcome", Unit::Bytes);
    produce_in_flight_batches: Gauge =
        register("flotilla_produce_in_flight_batches", "Proposed batches in flight");
    produce_waiting_batches: Gauge =
        register("flotilla_produce_waiting_batches", "Batches that wait because their replicas are behind with earlier ones");
    produce_abandoned: Counter =
        register("flotilla_produce_abandoned", "Proposed batches whose caller stopped waiting");
    shed: Family<BoundLabel, Counter> = register("flotilla_shed", "Requests rejected with `OVERLOADED`, by limit");
    quota_waits: Family<BoundLabel, Counter> =
        register("flotilla_quota_waits", "Requests throttled by a quota, by quota type: `produce_bytes`, `fetch_bytes`, `requests`");
    fetch_requests: Counter = register("flotilla_fetch_requests", "Fetches");
    fetch_errors: Family<ReasonLabel, Counter> = register("flotilla_fetch_errors", "Partition fetches that failed, by reason");
    fetch_bytes: Counter = register_with_unit("flotilla_fetch", "Body bytes of fetched batches", Unit::Bytes);
    fetch_scanned_bytes: Counter =
        register_with_unit("flotilla_fetch_scanned", "Body bytes of batches that were scanned by the filter of a fetch", Unit::Bytes);
    fetch_filtered_records: Counter =
        register("flotilla_fetch_filtered_records", "Records that did not match the filter of a fetch");
    fetch_stage_seconds: Family<StageLabel, Seconds> =
        register_with_unit("flotilla_fetch_stage", "Fetch latency by stage: `wait` (only fetches that waited for records), `read`, `total`", Unit::Seconds);
    fetch_age_seconds: Seconds =
        register_with_unit("flotilla_fetch_age", "Time from the append of a batch to its delivery, measured with wall clocks; observed for each batch that a fetch returns", Unit::Seconds);
    fetch_records: Counter = register("flotilla_fetch_records", "Records fetched");
    fetch_waits: Counter = register("flotilla_fetch_waits", "Fetches that had to wait");
    fetch_follower_bytes: Counter =
        register_with_unit("flotilla_fetch_follower", "Fetched bytes that this node served as a follower", Unit::Bytes);
    fetch_redirects: Family<RoleLabel, Counter> =
        register("flotilla_fetch_redirects", "Readers with a rack that were redirected to a `follower`, or back to the `leader`, per partition");
    subscriptions: Gauge = register("flotilla_subscriptions", "Open Subscribe streams; a node accepts 4096");
    fetch_waiting: Gauge = register("flotilla_fetch_waiting", "Fetches currently waiting");
    fetch_reads: Family<SourceLabel, Counter> =
        register("flotilla_fetch_reads", "Reads of one partition, from memory (`tail`) or disk (`store`)");
    pool_waiting: Gauge = register("flotilla_pool_waiting", "Reads and validations waiting for a pool thread: disk reads and checks of large batches");
    tail_bytes: Gauge = register_with_unit("flotilla_tail", "Size of the in-memory cache of recent batches", Unit::Bytes);
    read_memory_bytes: Family<StageLabel, Gauge> = register_with_unit("flotilla_read_memory", "Memory of readers, which `broker.read_bytes` limits, by stage: `ahead`, `stored`, `decoded`, `scratch` or `response`", Unit::Bytes);
    fetch_loaded_bytes: Counter = register_with_unit("flotilla_fetch_loaded", "Bytes of stored batches that were loaded for readers and queue groups", Unit::Bytes);
    tail_evicted: Counter = register("flotilla_tail_evicted", "Batches evicted from the in-memory cache to free space");
    corrupt_reads: Counter = register("flotilla_corrupt_reads", "Reads from disk whose checksum did not match");
    repaired_entries: Counter = register("flotilla_repaired_entries", "Damaged log entries that were replaced with a copy from another replica");
    repair_failures: Counter = register("flotilla_repair_failures", "Failed attempts to repair a damaged log entry");
    replica_rebuilds: Counter = register("flotilla_replica_rebuilds", "Rebuilds of damaged replicas that this node has requested");
    forced_shards: Counter = register("flotilla_forced_shards", "Shards that a forced recovery has continued from this node's replica");
    scrub_bytes: Counter = register_with_unit("flotilla_scrub", "Bytes that scrubs have verified", Unit::Bytes);
    scrubs: Counter = register("flotilla_scrubs", "Completed background scrubs");
    scrub_overdue: Gauge = register("flotilla_scrub_overdue", "1 if the background scrub has been running for longer than its period");
    shards: Gauge = register("flotilla_shards", "Shards that run on this node");
    leaders: Gauge = register("flotilla_leaders", "Shards that this node leads");
    leaderless_partitions: Gauge =
        register("flotilla_leaderless_partitions", "Partitions without a leader that is reachable from this node; 0 while it is isolated");
    isolated: Gauge = register("flotilla_isolated", "1 if this node reaches neither the controller nor a majority of the nodes");
    broken_shards: Gauge =
        register("flotilla_broken_shards", "Shards stopped on this node because their state or log is inconsistent");
    orphan_shards: Gauge =
        register("flotilla_orphan_shards", "Shards on disk that belong to no topic; never deleted automatically");
    quarantined: Gauge =
        register("flotilla_quarantined", "1 if this node is quarantined because its store may have lost data. It then serves no data");
    rebuilding_replicas: Gauge =
        register("flotilla_rebuilding_replicas", "Replicas on this node that are being rebuilt from its peers; excludes lost shards");
    draining_nodes: Gauge =
        register("flotilla_draining_nodes", "Nodes that are draining, drained or being removed. Reported by the controller's leader; 0 on other nodes");
    moving_shards: Gauge =
        register("flotilla_moving_shards", "Partitions and coordinators that are moving to other nodes. Reported by the controller's leader; 0 on other nodes");
    blocked_moves: Gauge =
        register("flotilla_blocked_moves", "Partitions and coordinators that must move but cannot. Reported by the controller's leader; 0 on other nodes");
    rack_dependent_shards: Newest<RackLabel, Gauge> =
        register("flotilla_rack_dependent_shards", "Shards that would lose their majority with a rack. Reported by the controller's leader, if there are several racks");
    restart_blocked: Gauge =
        register("flotilla_restart_blocked", "1 if this node could not start with its current files");
    moves_started: Family<ReasonLabel, Counter> =
        register("flotilla_moves_started", "Moves that this node has started as the controller's leader, including changes of the preferred leader: `manual`, `drain`, `replication_factor`, `cancel`, `node_down`, `racks`, `disk_usage` or `balance`");
    balancer_enabled: Gauge =
        register("flotilla_balancer_enabled", "1 if the balancer is switched on. Reported by the controller's leader; 0 on other nodes");
    queued_copies: Gauge =
        register("flotilla_queued_copies", "Large new replicas of partitions led by this node that wait for other copies to their node");
    copy_remaining_bytes: Gauge =
        register_with_unit("flotilla_copy_remaining", "Estimated bytes that new replicas of partitions led by this node have yet to receive, for moves and healing", Unit::Bytes);
    lost_shards: Gauge =
        register("flotilla_lost_shards", "Shards in the cluster that have no majority without replicas on lost data directories. Every node reports the same number");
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
        register_with_unit("flotilla_log_time_ahead", "Maximum lead of log time over cluster time among the shards that this node leads; 0 if it is within twice `broker.max_clock_skew`", Unit::Seconds);
    disk_state: Gauge = register("flotilla_disk_state", "Disk state: 0 normal, 1 nearly full, 2 full");
    disk_measurement_failed: Gauge =
        register("flotilla_disk_measurement_failed", "1 if the last measurement of the disk failed; the other `flotilla_disk_` gauges then keep their last values");
    disk_free_bytes: Gauge = register_with_unit("flotilla_disk_free", "Free space on the store's file system", Unit::Bytes);
    disk_size_bytes: Gauge = register_with_unit("flotilla_disk_size", "Size of the store's file system", Unit::Bytes);
    disk_used_bytes: Gauge = register_with_unit("flotilla_disk_used", "Disk space used by the store", Unit::Bytes);
    under_replicated_partitions: Gauge =
        register("flotilla_under_replicated_partitions", "Partitions led by this node with fewer voters than their replication factor, or with a voter that is not in sync");
    follower_lag_entries: Newest<PeerLabel, Gauge> =
        register("flotilla_follower_lag_entries", "Maximum replica lag in log entries, by peer, among the partitions led by this node");
    follower_lag_seconds: Newest<PeerLabel, Fraction> =
        register_with_unit("flotilla_follower_lag", "Maximum replica lag in time, by peer, among the partitions led by this node", Unit::Seconds);
    trims: Counter = register("flotilla_trims", "Times retention advanced a log start offset");
    compaction_passes: Family<OutcomeLabel, Counter> =
        register("flotilla_compaction_passes", "Compaction passes, by outcome: completed, interrupted or failed");
    compaction_removed_records: Counter =
        register("flotilla_compaction_removed_records", "Superseded records and expired tombstones that compaction has removed");
    compaction_written_bytes: Counter =
        register_with_unit("flotilla_compaction_written", "Bytes of chunks that this node has written and sealed as a leader", Unit::Bytes);
    compaction_dirty_bytes: Gauge =
        register_with_unit("flotilla_compaction_dirty", "Estimated size of the uncompacted records in compacted partitions led by this node", Unit::Bytes);
    limit_usage: Newest<LimitLabel, Fraction> =
        register("flotilla_limit_usage_ratio", "Highest used share of each limit, among the shards led by this node");
    omitted_series: Family<MetricLabel, Gauge> =
        register("flotilla_omitted_series", "Groups or partitions that a capped metric omits, because others have higher values");
    cut_links: Gauge = register("flotilla_cut_links", "Nodes that this node cannot reach, although other nodes can");
    transactional_ids_evicted: Counter =
        register("flotilla_transactional_ids_evicted", "Idle transactional ids deleted before their expiry, because their coordinator was full");
    retention_waiting_partitions: Gauge =
        register("flotilla_retention_waiting_partitions", "Partitions led by this node whose retention waits for the controller to confirm the topic's settings");
    compaction_failing_partitions: Gauge =
        register("flotilla_compaction_failing_partitions", "Partitions led by this node that need compaction and whose last pass failed");
    archive_uploaded_bytes: Counter =
        register_with_unit("flotilla_archive_uploaded", "Bytes of chunks and log entries that this node has uploaded", Unit::Bytes);
    archive_downloaded_bytes: Counter =
        register_with_unit("flotilla_archive_downloaded", "Bytes that this node has downloaded for remote reads", Unit::Bytes);
    archive_errors: Counter = register("flotilla_archive_errors", "Failed uploads, remote reads, restore points, verifications and deletions, and damaged objects that were found");
    archive_unsealed_bytes: Gauge = register_with_unit(
        "flotilla_archive_unsealed", "Estimated size of the records that are not in remote chunks yet, in partitions led by this node", Unit::Bytes);
    archive_remote_bytes: Gauge =
        register_with_unit("flotilla_archive_remote", "Size of the remote chunks of the partitions led by this node", Unit::Bytes);
    archive_point_age_seconds: Gauge = register_with_unit(
        "flotilla_archive_point_age", "Age of the last complete restore point, or of the archive if it has none", Unit::Seconds);
    archive_verified_age_seconds: Gauge = register_with_unit(
        "flotilla_archive_verified_age", "Age of the last verified restore point, or of the archive if it has none", Unit::Seconds);
    health_status: Newest<CheckLabels, Gauge> =
        register("flotilla_health_status", "Result of each health check: 0 if healthy, 1 if degraded, 2 if unhealthy. Exported by the controller's leader, or by every node while there is none");
    archive_findings: Gauge = register("flotilla_archive_findings", "Missing or corrupt objects that are not repaired yet");
    archive_interval_seconds: Gauge =
        register_with_unit("flotilla_archive_interval", "Interval between restore points, as set by `archive.interval` on this node; 0 without an archive", Unit::Seconds);
    archive_hold_seconds: Seconds =
        register_with_unit("flotilla_archive_hold", "How long this node applied no entries for a restore point", Unit::Seconds);
    archive_deleted_objects: Counter = register("flotilla_archive_deleted_objects", "Expired objects that this node has deleted");
    missing_chunks: Gauge =
        register("flotilla_missing_chunks", "Listed chunks that are missing or damaged on this node");
    chunk_copied_bytes: Counter =
        register_with_unit("flotilla_chunk_copied", "Bytes of chunks that this node has copied from other replicas", Unit::Bytes);
    leaders_moved: Counter = register("flotilla_leaders_moved", "Leadership transfers for load balancing");
    forwarded: Counter = register("flotilla_forwarded", "Control requests forwarded to another node");
    schemas: Gauge =
        register("flotilla_schemas", "Schema ids in the registry, including soft-deleted ones");
    schema_registry_bytes: Gauge =
        register_with_unit("flotilla_schema_registry", "Size of the schema registry, which is limited to 32 MiB", Unit::Bytes);
    schema_compilations: Counter =
        register("flotilla_schema_compilations", "Registered schemas that were compiled because they were not cached");
    schema_invalid_records: Counter =
        register("flotilla_schema_invalid_records", "Records that failed the schema check of their topic");
    admin_errors: Family<ReasonLabel, Counter> =
        register("flotilla_admin_errors", "Failed admin requests, by reason");
    groups: Family<StateLabel, Gauge> = register("flotilla_groups", "Groups that this node coordinates, by state: `empty`, `reconciling`, `stable`");
    group_members: Gauge = register("flotilla_group_members", "Members of the groups that this node coordinates");
    group_changes: Family<CauseLabel, Counter> =
        register("flotilla_group_changes", "Group changes by cause; every cause except `acknowledged` increments the group epoch");
    group_rebalance_seconds: Seconds =
        register_with_unit("flotilla_group_rebalance", "Rebalance duration: from the first change until every member owns its target assignment", Unit::Seconds);
    group_heartbeats_held: Gauge =
        register("flotilla_group_heartbeats_held", "Heartbeats held by this node as coordinator");
    group_forwards_held: Gauge =
        register("flotilla_group_forwards_held", "Held heartbeats that were forwarded to another node");
    group_commits: Counter = register("flotilla_group_offset_commits", "Offsets committed");
    group_errors: Family<ReasonLabel, Counter> =
        register("flotilla_group_errors", "Failed group requests and offset commits, by reason");
    group_events_dropped: Counter =
        register("flotilla_group_events_dropped", "Group changes that were not reported because too many occurred at once");
    group_lag: Newest<GroupLabel, Gauge> =
        register("flotilla_group_lag_records", "Consumer lag in records, for the most lagging groups that this node coordinates; excludes partitions with unknown lag");
    group_lag_seconds: Newest<GroupLabel, Fraction> =
        register_with_unit("flotilla_group_lag", "Age of the oldest unconsumed record, for the most lagging groups that this node coordinates; excludes partitions with unknown lag", Unit::Seconds);
    group_lag_unknown: Newest<GroupLabel, Gauge> =
        register("flotilla_group_lag_unknown_partitions", "Partitions of a group whose lag is unknown because their leader is unreachable; not included in the group's lag");
    group_partition_lag: Newest<GroupPartitionLabels, Gauge> =
        register("flotilla_group_partition_lag_records", "Consumer lag in records per partition, for the most lagging partitions of the reported groups");
    group_partition_lag_seconds: Newest<GroupPartitionLabels, Fraction> =
        register_with_unit("flotilla_group_partition_lag", "Age of the oldest unconsumed record per partition, for the most lagging partitions of the reported groups", Unit::Seconds);
    group_epoch: Newest<GroupLabel, Gauge> =
        register("flotilla_group_epoch", "Group epoch; increases when members, subscriptions or topics change, and on seeks");
    group_size: Newest<GroupLabel, Gauge> = register("flotilla_group_size", "Members of a group");
    events_dropped: Counter = register("flotilla_events_dropped", "Events dropped because a watcher did not read them in time");
    transactional_ids: Gauge = register("flotilla_transactional_ids", "Transactional ids that this node coordinates");
    transactions_open: Gauge =
        register("flotilla_transactions_open", "Open transactions that this node coordinates");
    transactions_ending: Gauge =
        register("flotilla_transactions_ending", "Committed or aborted transactions whose markers have not reached every partition and group");
    transaction_oldest_age_seconds: Gauge =
        register_with_unit("flotilla_transaction_oldest_age", "Age of the oldest incomplete transaction that this node coordinates", Unit::Seconds);
    transactions_ended: Family<CauseLabel, Counter> =
        register("flotilla_transactions_ended", "Transactions ended, by cause: `committed`, or the reason for the abort");
    transaction_end_seconds: Seconds =
        register_with_unit("flotilla_transaction_end", "Latency of requests that commit or abort a transaction", Unit::Seconds);
    transaction_errors: Family<ReasonLabel, Counter> =
        register("flotilla_transaction_errors", "Failed transaction requests, by reason");
    stable_offset_distance: Gauge =
        register("flotilla_stable_offset_distance_records", "Maximum number of records blocked by an open transaction in a partition led by this node");
    fetch_aborted_records: Counter =
        register("flotilla_fetch_aborted_records", "Records of aborted transactions that were filtered out of fetches");
    queue_deliveries: Counter = register("flotilla_queue_deliveries", "Records delivered to workers");
    queue_settlements: Family<OutcomeLabel, Counter> =
        register("flotilla_queue_settlements", "Records that workers settled, by outcome: `ack`, `release`, `retry`, `reject`");
    queue_transaction_settlements: Family<OutcomeLabel, Counter> =
        register("flotilla_queue_transaction_settlements", "Settlements in transactions, by outcome: `added` or `refused`, and later `committed` or `aborted`. Committed ones are also counted as ordinary settlements");
    queue_group_outcomes: Family<GroupOutcomeLabels, Counter> =
        register("flotilla_queue_group_outcomes", "Outcomes of the jobs of a queue group: `ack`, `release`, `retry`, `reject`, `lease_expired`, `dead_letter`, `discarded` (failed in a group without dead letters), `cancelled` or `duplicate` (skipped in a group with unique jobs). Beyond 1,000 groups on a node, `group` is empty");
    queue_canary_outcomes: Family<CanaryLabels, Counter> =
        register("flotilla_queue_canary_outcomes", "Completed deliveries of a group with a canary. `side` is `stable` or `canary`; `outcome` is `ack`, `release`, `retry`, `reject` or `lease_expired`");
    queue_leases_ahead: Counter =
        register("flotilla_queue_leases_ahead", "Leases that were committed in the same round as their record, for a waiting stream, and were used");
    queue_leases_ahead_unused: Counter =
        register("flotilla_queue_leases_ahead_unused", "Leases that were committed in the same round as their record, and were released because no worker took it");
    queue_cancelled: Counter = register("flotilla_queue_cancelled_records", "Records that were cancelled before their delivery");
    schedule_runs: Counter = register("flotilla_schedule_runs", "Records that schedules produced when they were due");
    schedules_failing: Gauge =
        register("flotilla_schedules_failing", "Schedules whose due record could not be produced. Only the controller's leader reports them");
    queue_leases_expired: Counter =
        register("flotilla_queue_leases_expired", "Leases that expired before the worker settled the record");
    queue_dead_letters: Family<CauseLabel, Counter> =
        register("flotilla_queue_dead_letters", "Dead letters stored, by cause");
    queue_dead_letters_failed: Counter =
        register("flotilla_queue_dead_letter_failures", "Failed attempts to store dead letters; they are retried");
    queue_dropped: Family<CauseLabel, Counter> =
        register("flotilla_queue_dropped_records", "Records deleted before a queue group settled them, by cause: `size`, `delay` or `trim`. Counted once per group");
    queue_past_retention: Newest<GroupPartitionLabels, Gauge> =
        register("flotilla_queue_past_retention_records", "Records that a queue group keeps past the retention time, in partitions led by this node. Absent if it only waits for delayed jobs");
    queue_memory_bytes: Gauge =
        register("flotilla_queue_memory_bytes", "Estimated memory of the waiting and leased jobs in partitions led by this node. They may use half of `broker.queues.memory_bytes`");
    queue_waiting: Gauge = register("flotilla_queue_waiting", "Workers waiting for a record in `Pull`");
    queue_breakers_open: Newest<BreakerLabels, Gauge> =
        register("flotilla_queue_breakers_open", "Open circuit breakers of a queue group on this node; absent while there is none. Scopes: `queue`, `canary`, `worker`, `tenant`");
    queue_depth: Newest<QueueDepthLabels, Gauge> =
        register("flotilla_queue_depth_records", "Unsettled records of a queue group, by state, in partitions led by this node. States: `available`, `acquired`, `delayed`, `blocked`, `archiving`, `in_transaction`");
    queue_runnable: Newest<GroupLabel, Gauge> =
        register("flotilla_queue_runnable_records", "Jobs of a queue group that are running, or would be with enough workers, in partitions led by this node. It respects per-key order, `max_in_flight`, the limit per tenant and a pause");
    queue_failing: Newest<GroupLabel, Gauge> =
        register("flotilla_queue_failing", "1 if a queue group is `FAILING` according to the partitions led by this node, and otherwise 0");
    queue_oldest_age_seconds: Newest<GroupPartitionLabels, Fraction> =
        register_with_unit("flotilla_queue_oldest_age", "Longest time for which an unsettled record of a queue group has been due, including records that wait for a transaction, in partitions led by this node", Unit::Seconds);
}

impl Metrics {
    /// Registers all metrics with their help texts.
    pub fn register(&self, registry: &mut Registry) {
        // A counter must be exported as 0 first, or its first increase has no rate.
        for bound in [
            "node_bytes",
            "shard_bytes",
            "shard_batches",
            "shard_age",
            "commit_time",
            "pool",
            "read_bytes",
            "slow_reader",
            "max_backlog",
        ] {
            drop(self.shed.get_or_create(&BoundLabel { bound }));
        }
        for used in Used::ALL {
            drop(self.quota_waits.get_or_create(&BoundLabel { bound: used.name() }));
        }
        for cause in flotilla_machine::queue::Cause::ALL {
            drop(self.queue_dead_letters.get_or_create(&CauseLabel { cause: cause.name() }));
        }
        for reason in flotilla_machine::controller::MoveReason::ALL {
            drop(self.moves_started.get_or_create(&ReasonLabel { reason: reason.name() }));
        }
        for outcome in ["added", "refused", "committed", "aborted"] {
            self.transaction_settlements(outcome, 0);
        }
        for outcome in ["completed", "interrupted", "failed"] {
            drop(self.compaction_passes.get_or_create(&OutcomeLabel { outcome }));
        }
        for cause in DROP_CAUSES {
            drop(self.queue_dropped.get_or_create(&CauseLabel { cause }));
        }
        for role in ["follower", "leader"] {
            drop(self.fetch_redirects.get_or_create(&RoleLabel { role }));
        }
        self.0.register(registry);
    }

    /// Keeps the `count` items with the highest values for a capped metric, and reports how many it omits.
    pub(crate) fn highest<T>(
        &self,
        metric: &'static str,
        mut items: Vec<(T, i64)>,
        count: usize,
    ) -> Vec<(T, i64)> {
        self.set_omitted(metric, items.len().saturating_sub(count));
        items.sort_by_key(|(_, value)| std::cmp::Reverse(*value));
        items.truncate(count);
        items
    }

    pub(crate) fn set_omitted(&self, metric: &'static str, count: usize) {
        self.omitted_series.get_or_create(&MetricLabel { metric }).set(count as i64);
    }

    /// Counts a change of a group.
    pub(crate) fn group_change(&self, cause: &'static str) {
        self.group_changes.get_or_create(&CauseLabel { cause }).inc();
    }

    /// Records the duration of a fetch stage.
    pub(crate) fn fetch_stage(&self, stage: &'static str, took: Duration, exemplar: Option<Exemplar>) {
        self.fetch_stage_seconds.get_or_create(&StageLabel { stage }).note(took, exemplar);
    }

    /// Counts a settlement of a queue group's record.
    pub(crate) fn queue_settled(&self, outcome: &'static str) {
        self.queue_settlements.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    /// Counts settlements in transactions.
    pub(crate) fn transaction_settlements(&self, outcome: &'static str, count: usize) {
        self.queue_transaction_settlements.get_or_create(&OutcomeLabel { outcome }).inc_by(count as u64);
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
