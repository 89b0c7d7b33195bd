//! Settings of a node's request path and housekeeping: the `[broker]` table.

mod archive;
mod compaction;
mod moves;
mod transactions;

pub use archive::ArchiveConfig;
pub use compaction::CompactionConfig;
pub use moves::{BalancerConfig, MovesConfig};
pub use transactions::TransactionsConfig;

use flotilla_machine::producers::IDLE_MS;
use flotilla_macros::Settings;
use flotilla_types::ShardId;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker]` table. Every bound here has a metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Maximum produce bytes in flight on the node: the memory that a spike can use before batches are rejected with
    /// OVERLOADED.
    #[setting(default = "256MiB")]
    pub produce_in_flight_bytes: ByteSize,
    /// The same limit per partition, so that one slow partition cannot use the node's whole budget.
    #[setting(default = "16MiB")]
    pub produce_in_flight_shard_bytes: ByteSize,
    /// Maximum number of proposed batches in flight per partition.
    #[setting(default = 1024, advanced)]
    pub produce_in_flight_shard_batches: u32,
    /// A produce request that waits for capacity is rejected with OVERLOADED once no request has been admitted for this
    /// long, or after 20 times as long in total, or when the request's timeout expires.
    #[setting(default = "250ms")]
    #[serde(with = "flotilla_types::duration")]
    pub admission_wait: Duration,
    /// A partition with a backlog rejects batches once the same batch has been its oldest in flight for this long, so
    /// that a stalled partition does not delay the other partitions of a stream.
    #[setting(default = "500ms")]
    #[serde(with = "flotilla_types::duration")]
    pub shed_after: Duration,
    /// Default timeout for produce requests that set none.
    #[setting(default = "30s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub produce_timeout: Duration,
    /// Whether `Send`, the HTTP API and SQS copy a request's `baggage` to its records, where every reader of the topic
    /// can see it.
    #[setting(default = false)]
    pub store_baggage: bool,
    /// Size of the node's cache of recent batches, which serves consumers near the end of the log.
    #[setting(default = "128MiB")]
    pub tail_bytes: ByteSize,
    /// Memory of all readers: batches from disk, the cache of decompressed and converted batches, and unsent responses.
    /// At least 8MiB. Buffers above 1/16 of it are in addition; see docs/operating/sizing.md.
    #[setting(default = "512MiB")]
    pub read_bytes: ByteSize,
    /// Maximum size of a fetch response. The first batch is returned even if it is larger.
    #[setting(default = "8MiB")]
    pub fetch_max_bytes: ByteSize,
    /// Maximum bytes per partition in a fetch response if the request sets no limit.
    #[setting(default = "1MiB")]
    pub fetch_partition_bytes: ByteSize,
    /// Maximum time that a fetch waits for records.
    #[setting(default = "30s")]
    #[serde(with = "flotilla_types::duration")]
    pub fetch_wait_max: Duration,
    /// Maximum number of partitions in one fetch or offsets request.
    #[setting(default = 1024)]
    pub fetch_max_partitions: u32,
    /// Maximum number of concurrent blocking reads and validations. Each holds at most one response in memory.
    #[setting(default = 8, advanced)]
    pub pool_threads: u32,
    /// How often the controller's leader checks liveness, placement and balance.
    #[setting(default = "2s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub plan_interval: Duration,
    /// Leaders and replicas are balanced onto a node only after it has been reachable for this long.
    #[setting(default = "15s")]
    #[serde(with = "flotilla_types::duration")]
    pub balance_delay: Duration,
    /// Maximum number of leadership transfers per planning round. 0 disables leader balancing.
    #[setting(default = 2048)]
    pub balance_moves: u32,
    /// How often a leader checks retention, checkpoints and the replica audit.
    #[setting(default = "10s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub retention_interval: Duration,
    /// The state of an idempotent producer expires after this long without a batch, measured in log time. Values below
    /// 5m are treated as 5m, so that a retried batch is recognized.
    #[setting(default = "7d")]
    #[serde(with = "flotilla_types::duration")]
    pub producer_expiry: Duration,
    /// Number of idempotent producers tracked per partition. Beyond it, producers that have been idle for 5m are
    /// evicted.
    #[setting(default = 10000)]
    pub producers_max: u32,
    /// A partition tracks up to this many times producers_max while its producers are not idle, and then rejects new
    /// ones.
    #[setting(default = 16)]
    pub producers_burst: u32,
    /// The percentage of each shared table, such as groups and offsets, that is reserved for other applications. 0 to
    /// 50.
    #[setting(default = 5)]
    pub reserve_percent: u32,
    /// A topic or partition is not created if a node would have more replicas than this. With 0, the limit follows from
    /// the node's memory.
    #[setting(default = 0)]
    pub replicas_max: u32,
    /// A node hands its leaderships over once it has been unable to reach another node for this long, while other nodes
    /// can reach both. "0s" disables this.
    #[setting(default = "2s")]
    #[serde(with = "flotilla_types::duration")]
    pub link_timeout: Duration,
    /// How long creating a topic waits for its partitions to have leaders.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub create_wait: Duration,
    /// Timeout of a request that is forwarded to another node.
    #[setting(default = "5s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub forward_timeout: Duration,
    /// How long shutdown waits for requests in flight.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub drain_timeout: Duration,
    /// Default number of partitions of a new topic.
    #[setting(default = 1)]
    pub default_partitions: u32,
    /// Default replication factor of a new topic, capped at the number of nodes.
    #[setting(default = 3)]
    pub default_replication: u32,
    /// Use replication factor 3 if a new topic, an update or a reassignment requests 2. With 2, a partition is offline
    /// while either node is stopped.
    #[setting(default = false)]
    pub round_up_replication: bool,
    /// If the nodes have several racks, report the shards that the loss of one rack would stop.
    #[setting(default = true)]
    pub require_rack_redundancy: bool,
    /// The cluster's feature level rises once all nodes have been connected and have supported a higher one for this
    /// long. Until then an upgrade can be rolled back; `flotilla cluster upgrade hold` stops the timer.
    #[setting(default = "1h")]
    #[serde(with = "flotilla_types::duration")]
    pub finalize_delay: Duration,
    /// Maximum tolerated difference between clocks. A node ignores its own clock if it differs from the majority's by
    /// more.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub max_clock_skew: Duration,
    /// Whether a new node must be approved with `flotilla node add` before it can join. Use the same value on all
    /// nodes.
    #[setting(default = false)]
    pub join_listed_only: bool,
    /// The balancer.
    pub balancer: BalancerConfig,
    /// The limits of moves and healing.
    pub moves: MovesConfig,
    /// When the disk counts as full.
    pub disk: DiskConfig,
    /// Consumer groups.
    pub groups: GroupsConfig,
    /// Queue groups.
    pub queues: QueuesConfig,
    /// Transactions.
    pub transactions: TransactionsConfig,
    /// Compaction by key.
    pub compaction: CompactionConfig,
    /// Background verification of stored data.
    pub scrub: ScrubConfig,
    /// Whether damaged replicas are rebuilt. Not a setting of this table: the server copies `heal.automatic`.
    #[setting(default = true)]
    #[serde(skip)]
    pub rebuild_damaged: bool,
    /// Not a setting of this table: the server copies it from `[archive]`.
    #[serde(skip)]
    pub archive: ArchiveConfig,
}

/// The `[broker.scrub]` table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct ScrubConfig {
    /// Time between the starts of two scrubs. "0s" disables them; `flotilla cluster scrub` still works.
    #[setting(default = "7d")]
    #[serde(with = "flotilla_types::duration")]
    pub period: Duration,
    /// Read rate of all scrubs on this node. This default is raised so that a full disk takes half of the period.
    #[setting(default = "8MiB")]
    pub bytes_per_second: ByteSize,
}

/// The `[broker.groups]` table: consumer groups, on whichever node coordinates them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct GroupsConfig {
    /// Number of coordinator shards. A group is assigned to one by the hash of its name. Read only when the cluster is
    /// bootstrapped. 1 to 1023.
    #[setting(default = 8)]
    pub coordinators: u32,
    /// Replicas of each coordinator, from 3 to 7, or all nodes if there are fewer. A higher value also adds replicas to
    /// an existing cluster, and a lower one removes none.
    #[setting(default = 3)]
    pub replication_factor: u32,
    /// A coordinator rejects new offsets and longer metadata once its committed offsets have this size. At most 1GiB.
    #[setting(default = "256MiB")]
    pub offsets_bytes: ByteSize,
    /// A member that sends no heartbeat for this long is removed. Should be longer than a garbage collection pause or a
    /// node restart. The coordinator holds a heartbeat (long poll) for at most a third of this time. At least three
    /// times heartbeat_interval.
    #[setting(default = "45s")]
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout: Duration,
    /// The shortest session timeout that a member of a classic Kafka group may request.
    #[setting(default = "6s")]
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout_min: Duration,
    /// The longest session timeout that such a member may request.
    #[setting(default = "30m")]
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout_max: Duration,
    /// The first rebalance of an empty classic Kafka group waits this long for more members. If it is not set, --dev
    /// uses 0.
    #[setting(default = "3s")]
    #[serde(with = "flotilla_types::duration")]
    pub initial_rebalance_delay: Duration,
    /// A member whose client has disconnected or crashed is removed unless its next heartbeat arrives within this time.
    /// Clients reconnect sooner than that. 0 disables this, so that only session_timeout applies. Otherwise at least
    /// 10ms.
    #[setting(default = "3s")]
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_timeout: Duration,
    /// Heartbeat interval of a member while its heartbeats are not held. At least 10ms.
    #[setting(default = "5s")]
    #[serde(with = "flotilla_types::duration")]
    pub heartbeat_interval: Duration,
    /// Maximum time that a member may request for revoking partitions before it is removed. A client requests its
    /// max_poll_interval, and the response contains the effective value. The default is 30s, or this value if it is
    /// lower. At least 10ms.
    #[setting(default = "10m")]
    #[serde(with = "flotilla_types::duration")]
    pub rebalance_timeout_max: Duration,
    /// Maximum number of members per group. 1 to 10000.
    #[setting(default = 1000)]
    pub members_max: u32,
    /// Committed offsets expire after this time, measured in log time, if the group has no members or no member
    /// subscribes to their topic. With 0, they stay until their topic or group is deleted, or the coordinator is full.
    #[setting(default = "0s")]
    #[serde(with = "flotilla_types::duration")]
    pub offsets_expiry: Duration,
    /// Maximum number of heartbeats that this node holds as coordinator. Further heartbeats get an immediate response.
    /// At least 1.
    #[setting(default = 16384)]
    pub held_max: u32,
}

/// A longer grace would only keep records from workers.
const RECONNECT_GRACE_MAX: Duration = Duration::from_secs(300);

/// The `[broker.queues]` table: queue groups, on the nodes that lead their partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct QueuesConfig {
    /// Whether a worker or a sender creates a missing queue group, or adds a topic to one. Use the same value on all nodes.
    #[setting(default = true)]
    pub auto_create: bool,
    /// The time that a new leader adds to the leases of its predecessor, so that workers can extend them.
    #[setting(default = "2s")]
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_grace: Duration,
    /// The memory for the jobs of all groups. A smaller share makes a group use the disk sooner, and keep less history.
    #[setting(default = "512MiB")]
    pub memory_bytes: ByteSize,
    /// Not a setting. Tests lower the number of waiting jobs in memory, to at least 2, so that a few jobs suffice to park some.
    #[serde(skip)]
    pub window: Option<usize>,
}

/// The `[broker.disk]` table: produce and topic creation stop at the soft limit, every append at the hard
/// one; reads and deletes go on. A limit is the larger of its share and its bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct DiskConfig {
    /// The soft limit as a percentage of the disk.
    #[setting(default = 10)]
    pub soft_free_percent: u8,
    /// The soft limit in bytes. The default has space for two sets of memtables and the largest compaction.
    #[setting(default = "3GiB")]
    pub soft_free_bytes: ByteSize,
    /// The hard limit as a percentage of the disk.
    #[setting(default = 5)]
    pub hard_free_percent: u8,
    /// The hard limit in bytes.
    #[setting(default = "1GiB")]
    pub hard_free_bytes: ByteSize,
    /// Writes resume once free space exceeds the limit by this percentage of the disk.
    #[setting(default = 2, advanced)]
    pub hysteresis_percent: u8,
    /// How often free space is checked.
    #[setting(default = "1s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
}

/// Which setting is wrong and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("broker.{key} is {value}, expected {expected}")]
pub struct InvalidConfig {
    /// As in the file, below `[broker]`.
    pub key: &'static str,
    /// As given.
    pub value: String,
    /// What would be right.
    pub expected: &'static str,
}

impl Config {
    /// For how long a silent producer is remembered, in milliseconds: as set, but never for less than clients may
    /// send a batch again.
    pub(crate) fn producer_expiry_ms(&self) -> u64 {
        (self.producer_expiry.as_millis() as u64).max(IDLE_MS.unsigned_abs())
    }

    /// Refuses what could not work.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        let batch = flotilla_types::limits::BATCH_MAX_BYTES as u64;
        let sizes = [
            ("produce_in_flight_bytes", self.produce_in_flight_bytes.0, 1 << 40),
            ("produce_in_flight_shard_bytes", self.produce_in_flight_shard_bytes.0, 1 << 40),
            ("read_bytes", self.read_bytes.0, 1 << 40),
            ("fetch_max_bytes", self.fetch_max_bytes.0, 64 << 20),
        ];
        for (key, value, most) in sizes {
            if !(batch..=most).contains(&value) {
                let expected = "at least 8MiB and within the supported range";
                return Err(InvalidConfig { key, value: value.to_string(), expected });
            }
        }
        if self.reserve_percent > 50 {
            return Err(InvalidConfig {
                key: "reserve_percent",
                value: self.reserve_percent.to_string(),
                expected: "0 to 50",
            });
        }
        let counts = [
            ("produce_in_flight_shard_batches", self.produce_in_flight_shard_batches),
            ("fetch_max_partitions", self.fetch_max_partitions),
            ("pool_threads", self.pool_threads),
            ("producers_max", self.producers_max),
            ("producers_burst", self.producers_burst),
            ("default_partitions", self.default_partitions),
            ("default_replication", self.default_replication),
            ("balancer.moves_max", self.balancer.moves_max),
            ("moves.shards_max", self.moves.shards_max),
            ("moves.steps_max", self.moves.steps_max),
            ("moves.large_copies_max", self.moves.large_copies_max),
            ("groups.members_max", self.groups.members_max),
            ("groups.held_max", self.groups.held_max),
        ];
        for (key, value) in counts {
            if value == 0 {
                return Err(InvalidConfig { key, value: value.to_string(), expected: "at least 1" });
            }
        }
        let intervals = [
            ("plan_interval", self.plan_interval),
            ("retention_interval", self.retention_interval),
            ("finalize_delay", self.finalize_delay),
            ("balancer.interval", self.balancer.interval),
            ("balancer.node_down_after", self.balancer.node_down_after),
            ("compaction.interval", self.compaction.interval),
            ("compaction.max_delay", self.compaction.max_delay),
            ("disk.interval", self.disk.interval),
            ("groups.session_timeout", self.groups.session_timeout),
            ("groups.session_timeout_min", self.groups.session_timeout_min),
            ("groups.session_timeout_max", self.groups.session_timeout_max),
            ("groups.heartbeat_interval", self.groups.heartbeat_interval),
            ("groups.rebalance_timeout_max", self.groups.rebalance_timeout_max),
        ];
        for (key, value) in intervals {
            if value < Duration::from_millis(10) {
                let value = flotilla_types::duration::format(value);
                return Err(InvalidConfig { key, value, expected: "at least 10ms" });
            }
        }
        if !(Duration::from_secs(1)..=Duration::from_secs(3600)).contains(&self.max_clock_skew) {
            let value = flotilla_types::duration::format(self.max_clock_skew);
            return Err(InvalidConfig { key: "max_clock_skew", value, expected: "1s to 1h" });
        }
        if !(10..=100).contains(&self.balancer.disk_percent) {
            let value = self.balancer.disk_percent.to_string();
            return Err(InvalidConfig { key: "balancer.disk_percent", value, expected: "10 to 100" });
        }
        if self.moves.large_replica_bytes.0 == 0 {
            let value = self.moves.large_replica_bytes.to_string();
            return Err(InvalidConfig { key: "moves.large_replica_bytes", value, expected: "at least 1B" });
        }
        let reconnect = self.groups.reconnect_timeout;
        if !reconnect.is_zero() && reconnect < Duration::from_millis(10) {
            let value = flotilla_types::duration::format(reconnect);
            let expected = "at least 10ms, or 0 to turn it off";
            return Err(InvalidConfig { key: "groups.reconnect_timeout", value, expected });
        }
        if self.scrub.bytes_per_second.0 == 0 {
            let value = self.scrub.bytes_per_second.to_string();
            return Err(InvalidConfig { key: "scrub.bytes_per_second", value, expected: "at least 1" });
        }
        let grace = self.queues.reconnect_grace;
        if grace > RECONNECT_GRACE_MAX {
            let value = flotilla_types::duration::format(grace);
            return Err(InvalidConfig { key: "queues.reconnect_grace", value, expected: "at most 5m" });
        }
        let most = ShardId::FIRST_PARTITION.get() - 1;
        if !(1..=most).contains(&self.groups.coordinators) {
            let value = self.groups.coordinators.to_string();
            return Err(InvalidConfig { key: "groups.coordinators", value, expected: "1 to 1023" });
        }
        if !(3..=flotilla_types::limits::REPLICATION_MAX).contains(&self.groups.replication_factor) {
            let value = self.groups.replication_factor.to_string();
            return Err(InvalidConfig { key: "groups.replication_factor", value, expected: "3 to 7" });
        }
        if !(1 << 10..=1 << 30).contains(&self.groups.offsets_bytes.0) {
            let value = self.groups.offsets_bytes.to_string();
            return Err(InvalidConfig { key: "groups.offsets_bytes", value, expected: "1KiB to 1GiB" });
        }
        if self.groups.session_timeout < self.groups.heartbeat_interval * 3 {
            let value = flotilla_types::duration::format(self.groups.session_timeout);
            let expected = "at least three times groups.heartbeat_interval";
            return Err(InvalidConfig { key: "groups.session_timeout", value, expected });
        }
        if self.groups.session_timeout_max < self.groups.session_timeout_min {
            let value = flotilla_types::duration::format(self.groups.session_timeout_max);
            let expected = "at least groups.session_timeout_min";
            return Err(InvalidConfig { key: "groups.session_timeout_max", value, expected });
        }
        let disk = &self.disk;
        let shares = [
            ("disk.soft_free_percent", disk.soft_free_percent),
            ("disk.hard_free_percent", disk.hard_free_percent),
            ("disk.hysteresis_percent", disk.hysteresis_percent),
        ];
        for (key, value) in shares {
            if value > 90 {
                return Err(InvalidConfig { key, value: value.to_string(), expected: "at most 90" });
            }
        }
        if disk.hard_free_percent > disk.soft_free_percent || disk.hard_free_bytes > disk.soft_free_bytes {
            let expected = "at most the soft limit";
            let value = format!("{} % and {}", disk.hard_free_percent, disk.hard_free_bytes);
            return Err(InvalidConfig { key: "disk.hard_free_*", value, expected });
        }
        self.transactions.check()?;
        self.compaction.check_sizes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::limits::PRODUCER_REPEAT_MAX;

    #[test]
    fn defaults_are_sound_and_nonsense_is_named() {
        assert_eq!(Config::default().check(), Ok(()));
        let config = Config { pool_threads: 0, ..Config::default() };
        assert_eq!(config.check().unwrap_err().to_string(), "broker.pool_threads is 0, expected at least 1");
        let disk = DiskConfig { hard_free_percent: 20, ..DiskConfig::default() };
        assert!(Config { disk, ..Config::default() }.check().is_err());
        let groups = GroupsConfig { session_timeout: Duration::from_secs(14), ..GroupsConfig::default() };
        let error = Config { groups, ..Config::default() }.check().unwrap_err();
        assert_eq!((error.key, error.value.as_str()), ("groups.session_timeout", "14s"));
        let groups = GroupsConfig { coordinators: 1024, ..GroupsConfig::default() };
        assert!(Config { groups, ..Config::default() }.check().is_err());
        for (reconnect_ms, is_sound) in [(0, true), (1, false), (10, true)] {
            let reconnect_timeout = Duration::from_millis(reconnect_ms);
            let groups = GroupsConfig { reconnect_timeout, ..GroupsConfig::default() };
            assert_eq!(Config { groups, ..Config::default() }.check().is_ok(), is_sound, "{reconnect_ms} ms");
        }
        for (seconds, is_sound) in [(0, true), (300, true), (301, false)] {
            let queues =
                QueuesConfig { reconnect_grace: Duration::from_secs(seconds), ..QueuesConfig::default() };
            assert_eq!(Config { queues, ..Config::default() }.check().is_ok(), is_sound, "{seconds} s");
        }
    }

    #[test]
    fn no_setting_lets_a_partition_forget_a_batch_that_may_come_again() {
        let expiry = |producer_expiry| Config { producer_expiry, ..Config::default() }.producer_expiry_ms();
        assert_eq!(expiry(Duration::from_secs(600)), 600_000);
        assert_eq!(expiry(Duration::from_secs(1)), 300_000);
        assert!(expiry(Duration::ZERO) > PRODUCER_REPEAT_MAX.as_millis() as u64);
    }

    #[test]
    fn unknown_settings_are_refused() {
        let text = r#"{"tail_bytes": "1MiB", "produce_timeout": "10s"}"#;
        let config: Config = serde_json::from_str(text).unwrap();
        assert_eq!(config.tail_bytes, ByteSize(1 << 20));
        assert!(serde_json::from_str::<Config>(r#"{"tial_bytes": "1MiB"}"#).is_err());
        assert!(serde_json::from_str::<Config>(r#"{"disk": {"soft": 1}}"#).is_err());
    }
}
