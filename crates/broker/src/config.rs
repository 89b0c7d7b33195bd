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
use flotilla_types::ShardId;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker]` table. Every bound here has a metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Produce bytes between arrival and answer, whole node. Default 256MiB: what a spike may cost in
    /// memory before clients are told to slow down.
    pub produce_in_flight_bytes: ByteSize,
    /// The same for one partition. Default 16MiB, so that one slow partition cannot take the node's.
    pub produce_in_flight_shard_bytes: ByteSize,
    /// Batches of one partition proposed and not yet answered. Default 1024.
    pub produce_in_flight_shard_batches: u32,
    /// A produce request that waits for capacity fails with OVERLOADED once no request has been admitted for
    /// this long, or after 20 times as long in total. Default 250ms.
    #[serde(with = "flotilla_types::duration")]
    pub admission_wait: Duration,
    /// A partition with a backlog rejects batches once the same batch has been its oldest for this long.
    /// Default 500ms.
    #[serde(with = "flotilla_types::duration")]
    pub shed_after: Duration,
    /// The pause that an OVERLOADED answer asks for. Default 100ms.
    #[serde(with = "flotilla_types::duration")]
    pub overloaded_retry: Duration,
    /// How long a produce waits for its outcome where the request says nothing. Default 30s.
    #[serde(with = "flotilla_types::duration")]
    pub produce_timeout: Duration,
    /// The longest a produce may ask to wait. Default 2m, the client's whole delivery time.
    #[serde(with = "flotilla_types::duration")]
    pub produce_timeout_max: Duration,
    /// Whether `Send` and the HTTP API copy a request's `baggage` to its records. Default true.
    pub store_baggage: bool,
    /// Compressed bodies from this size on are checked on the work pool, not on the task that serves the
    /// connection. Default 64KiB, some 0.1 ms of decompression.
    pub check_inline_bytes: ByteSize,
    /// Recent batches kept in memory for readers near the end, whole node. Default 128MiB.
    pub tail_bytes: ByteSize,
    /// The memory of all readers: batches from disk, decoded batches and unsent responses. Default 512MiB.
    pub read_bytes: ByteSize,
    /// Most bytes of one fetch answer, however many are asked for. Default 8MiB. The first batch is returned even if it is
    /// larger. A request without a number gets at most 3MiB.
    pub fetch_max_bytes: ByteSize,
    /// Most bytes of one partition in a fetch answer where the request says nothing. Default 1MiB.
    pub fetch_partition_bytes: ByteSize,
    /// Longest wait of a fetch. Default 30s.
    #[serde(with = "flotilla_types::duration")]
    pub fetch_wait_max: Duration,
    /// Most partitions in one fetch or offsets request. Default 1024.
    pub fetch_max_partitions: u32,
    /// Blocking reads and checks at once. Default 8: each holds at most one answer's bytes.
    pub pool_threads: u32,
    /// Blocking reads and checks that may wait for a place in the pool. Default 1024.
    pub pool_queue: u32,
    /// How often every node compares intent with what runs, besides whenever intent changes. Default 1s.
    #[serde(with = "flotilla_types::duration")]
    pub reconcile_interval: Duration,
    /// How often the controller's leader looks at liveness, placement and balance. Default 2s.
    #[serde(with = "flotilla_types::duration")]
    pub plan_interval: Duration,
    /// Leaders and replicas are balanced onto a node only when it has been reachable this long. Default 15s.
    #[serde(with = "flotilla_types::duration")]
    pub balance_delay: Duration,
    /// Most leaders moved in one planning round. Default 2048. 0 switches leader balancing off.
    pub balance_moves: u32,
    /// How often a leader looks at retention and checkpoints. Default 10s.
    #[serde(with = "flotilla_types::duration")]
    pub retention_interval: Duration,
    /// An idempotent producer that has been silent this long, by the log's time, is forgotten. Default 7d. Less
    /// than 5m counts as 5m: a batch that is sent again must find the first.
    #[serde(with = "flotilla_types::duration")]
    pub producer_expiry: Duration,
    /// Idempotent producers that one partition remembers. Beyond it, those that have been idle for 5m are forgotten.
    /// Default 10000.
    pub producers_max: u32,
    /// A partition remembers up to this many times `producers_max` while its producers are not idle, and then refuses new
    /// ones. Default 16.
    pub producers_burst: u32,
    /// The part of each shared table that one application cannot use. Default 5, which is reached long after health warns.
    pub reserve_percent: u32,
    /// A topic or partition is not created if a node would have more replicas than this. Default 0: the server derives the
    /// limit from its memory.
    pub replicas_max: u32,
    /// A node hands its leaderships over once it has been unable to reach another node for this long, while other nodes can
    /// reach both. Default 2s. 0 disables this.
    #[serde(with = "flotilla_types::duration")]
    pub link_timeout: Duration,
    /// How long creating a topic waits for its partitions to have leaders. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub create_wait: Duration,
    /// Longest time of a control call that another node must answer. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub forward_timeout: Duration,
    /// How long shutting down waits for answers in flight. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub drain_timeout: Duration,
    /// Partitions of a new topic where the request says nothing. Default 1.
    pub default_partitions: u32,
    /// Replicas of a new topic where the request says nothing, or all nodes if they are fewer. Default 3.
    pub default_replication: u32,
    /// Whether a request for replication factor 2, which tolerates no stopped node, gets 3. Default false.
    pub round_up_replication: bool,
    /// Whether a cluster with several racks is degraded while the loss of one would stop a shard. Default true.
    pub require_rack_redundancy: bool,
    /// The cluster's feature level rises once all nodes have been connected and have supported a higher one for this
    /// long. Default 1h: the time in which an upgrade can be rolled back.
    #[serde(with = "flotilla_types::duration")]
    pub finalize_delay: Duration,
    /// Clocks that differ by at most this much agree. A node whose clock differs more from the majority's ignores it.
    /// Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub max_clock_skew: Duration,
    /// Whether a new node must be approved with `flotilla node add` before it joins. Default false.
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
    #[serde(skip)]
    pub rebuild_damaged: bool,
    /// Not a setting of this table: the server copies it from `[archive]`.
    #[serde(skip)]
    pub archive: ArchiveConfig,
}

/// The `[broker.scrub]` table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScrubConfig {
    /// Time between the starts of two background scrubs. Default 7d. 0 disables them.
    #[serde(with = "flotilla_types::duration")]
    pub period: Duration,
    /// Read rate of all scrubs on this node. Default 8MiB, which the server raises on a large disk.
    pub bytes_per_second: ByteSize,
}

impl Default for ScrubConfig {
    fn default() -> Self {
        Self { period: Duration::from_secs(7 * 24 * 3600), bytes_per_second: ByteSize(8 << 20) }
    }
}

/// The `[broker.groups]` table: consumer groups, on whichever node coordinates them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GroupsConfig {
    /// Shards that share the groups by the hash of their names. Read once, when the cluster is set up.
    /// Default 8.
    pub coordinators: u32,
    /// Replicas of each coordinator, or all nodes if they are fewer. Default 3. A higher value also adds replicas to an
    /// existing cluster, and a lower one removes none.
    pub replication_factor: u32,
    /// A coordinator refuses new offsets and longer metadata once its committed offsets have this size. Default 256MiB.
    pub offsets_bytes: ByteSize,
    /// A member that is silent this long has left. Default 45s: longer than a garbage collection or a node's
    /// restart. A heartbeat is held for at most a third of it.
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout: Duration,
    /// The lowest session timeout that a member of a classic Kafka group may request. Default 6s, as in Kafka.
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout_min: Duration,
    /// The highest one. Default 30m, as in Kafka.
    #[serde(with = "flotilla_types::duration")]
    pub session_timeout_max: Duration,
    /// How long the first rebalance of an empty classic Kafka group waits for more members. Default 3s, as in Kafka.
    #[serde(with = "flotilla_types::duration")]
    pub initial_rebalance_delay: Duration,
    /// A member whose client has closed its connection, or died, has left unless it is heard of again within this
    /// time. Default 3s: a lost connection is made again sooner. 0 turns it off: then only the session counts.
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_timeout: Duration,
    /// How often members are told to send a heartbeat where it is not held. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub heartbeat_interval: Duration,
    /// The longest that a member may ask for to revoke partitions, before it is removed. Default 10m: a client asks
    /// for its `max_poll_interval`, and is told what holds. One that does not ask has 30s, or this if it is less.
    #[serde(with = "flotilla_types::duration")]
    pub rebalance_timeout_max: Duration,
    /// Most members of one group. Default 1000.
    pub members_max: u32,
    /// Offsets of a group without members, and of topics that no member of their group subscribes to, are forgotten
    /// after this, by the log's time. Default 7d.
    #[serde(with = "flotilla_types::duration")]
    pub offsets_expiry: Duration,
    /// Heartbeats held at once by this node as coordinator; more are answered at once. Default 16384.
    pub held_max: u32,
    /// Heartbeats held at once that were passed to another node; more are passed without waiting there.
    /// Default 4096.
    pub forwards_held_max: u32,
}

/// A longer grace would only keep records from workers.
const RECONNECT_GRACE_MAX: Duration = Duration::from_secs(300);

/// The `[broker.queues]` table: queue groups, on the nodes that lead their partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueuesConfig {
    /// A new leader adds this to the leases of its predecessor. Default 2s: clients find a new leader sooner.
    #[serde(with = "flotilla_types::duration")]
    pub reconnect_grace: Duration,
    /// Has no effect, because waiting jobs are on disk. Default 1GiB.
    pub table_bytes: ByteSize,
    /// Not a setting. Tests lower the number of waiting jobs in memory, to at least 2, so that a few jobs suffice to park some.
    #[serde(skip)]
    pub window: Option<usize>,
}

/// The `[broker.disk]` table: produce and topic creation stop at the soft limit, every append at the hard
/// one; reads and deletes go on. A limit is the larger of its share and its bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DiskConfig {
    /// Default 10.
    pub soft_free_percent: u8,
    /// Default 3GiB: memtables twice and the largest compaction fit.
    pub soft_free_bytes: ByteSize,
    /// Default 5.
    pub hard_free_percent: u8,
    /// Default 1GiB.
    pub hard_free_bytes: ByteSize,
    /// Free space must exceed a limit by this share of the disk to leave it again. Default 2.
    pub hysteresis_percent: u8,
    /// How often free space is looked at. Default 1s.
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            produce_in_flight_bytes: ByteSize(256 << 20),
            produce_in_flight_shard_bytes: ByteSize(16 << 20),
            produce_in_flight_shard_batches: 1024,
            admission_wait: Duration::from_millis(250),
            shed_after: Duration::from_millis(500),
            overloaded_retry: Duration::from_millis(100),
            produce_timeout: Duration::from_secs(30),
            produce_timeout_max: Duration::from_secs(120),
            store_baggage: true,
            check_inline_bytes: ByteSize(64 << 10),
            tail_bytes: ByteSize(128 << 20),
            read_bytes: ByteSize(512 << 20),
            fetch_max_bytes: ByteSize(8 << 20),
            fetch_partition_bytes: ByteSize(1 << 20),
            fetch_wait_max: Duration::from_secs(30),
            fetch_max_partitions: 1024,
            pool_threads: 8,
            pool_queue: 1024,
            reconcile_interval: Duration::from_secs(1),
            plan_interval: Duration::from_secs(2),
            balance_delay: Duration::from_secs(15),
            balance_moves: 2048,
            retention_interval: Duration::from_secs(10),
            producer_expiry: Duration::from_secs(7 * 24 * 3600),
            producers_max: 10_000,
            producers_burst: 16,
            reserve_percent: 5,
            replicas_max: 0,
            link_timeout: Duration::from_secs(2),
            create_wait: Duration::from_secs(5),
            forward_timeout: Duration::from_secs(5),
            drain_timeout: Duration::from_secs(5),
            default_partitions: 1,
            default_replication: 3,
            round_up_replication: false,
            require_rack_redundancy: true,
            finalize_delay: Duration::from_secs(3600),
            max_clock_skew: Duration::from_secs(5),
            join_listed_only: false,
            balancer: BalancerConfig::default(),
            moves: MovesConfig::default(),
            disk: DiskConfig::default(),
            groups: GroupsConfig::default(),
            queues: QueuesConfig::default(),
            transactions: TransactionsConfig::default(),
            compaction: CompactionConfig::default(),
            scrub: ScrubConfig::default(),
            rebuild_damaged: true,
            archive: ArchiveConfig::default(),
        }
    }
}

impl Default for GroupsConfig {
    fn default() -> Self {
        Self {
            coordinators: 8,
            replication_factor: 3,
            offsets_bytes: ByteSize(256 << 20),
            session_timeout: Duration::from_secs(45),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(30 * 60),
            initial_rebalance_delay: Duration::from_secs(3),
            reconnect_timeout: Duration::from_secs(3),
            heartbeat_interval: Duration::from_secs(5),
            rebalance_timeout_max: Duration::from_secs(600),
            members_max: 1000,
            offsets_expiry: Duration::from_secs(7 * 24 * 3600),
            held_max: 16_384,
            forwards_held_max: 4096,
        }
    }
}

impl Default for QueuesConfig {
    fn default() -> Self {
        Self { reconnect_grace: Duration::from_secs(2), table_bytes: ByteSize(1 << 30), window: None }
    }
}

impl Default for DiskConfig {
    fn default() -> Self {
        Self {
            soft_free_percent: 10,
            soft_free_bytes: ByteSize(3 << 30),
            hard_free_percent: 5,
            hard_free_bytes: ByteSize(1 << 30),
            hysteresis_percent: 2,
            interval: Duration::from_secs(1),
        }
    }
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
            ("pool_queue", self.pool_queue),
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
            ("groups.forwards_held_max", self.groups.forwards_held_max),
        ];
        for (key, value) in counts {
            if value == 0 {
                return Err(InvalidConfig { key, value: value.to_string(), expected: "at least 1" });
            }
        }
        let intervals = [
            ("reconcile_interval", self.reconcile_interval),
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
            ("groups.offsets_expiry", self.groups.offsets_expiry),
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
