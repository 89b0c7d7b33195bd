//! Every choice of a run, made from its seed and printed.

use crate::{losses, nemesis, nodes};
use flotilla_tests::dice::Dice;
use flotilla_types::NodeId;
use std::time::Duration;

/// Added to a seed, it selects workers of a queue group, and fewer other clients.
pub const WITH_WORKERS: u64 = 10_000_000_000;
/// Added to a seed, it selects joins, drains and removals of nodes, and fewer clients.
pub const WITH_NODE_CHANGES: u64 = 2 * WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::recovery`]. The seeds below it combine the two other options.
pub const WITH_RECOVERY: u64 = 2 * WITH_NODE_CHANGES;
/// Added to a seed, it selects [`crate::processors`] and filtered readers, and fewer other clients.
pub const WITH_PROCESSORS: u64 = WITH_RECOVERY + WITH_WORKERS;
/// Added to a seed, it selects the clients of [`crate::kafka`], and fewer other clients.
pub const WITH_KAFKA: u64 = WITH_PROCESSORS + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::compaction`].
pub const WITH_COMPACTION: u64 = WITH_KAFKA + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::settings`].
pub const WITH_SETTINGS: u64 = WITH_COMPACTION + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::links`].
pub const WITH_LINKS: u64 = WITH_SETTINGS + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::archive`].
pub const WITH_ARCHIVE: u64 = WITH_LINKS + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::archive::damage`].
pub const WITH_DAMAGED_ARCHIVE: u64 = WITH_ARCHIVE + WITH_WORKERS;
/// Added to a seed, it adds the clients of [`crate::subscribers`].
pub const WITH_SUBSCRIBERS: u64 = WITH_DAMAGED_ARCHIVE + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::jobs`].
pub const WITH_JOBS: u64 = WITH_SUBSCRIBERS + WITH_WORKERS;
/// Added to a seed, it selects the scenario of [`crate::stalls`].
pub const WITH_STALLS: u64 = WITH_JOBS + WITH_WORKERS;

/// Every choice of a run.
#[derive(Clone, Debug)]
pub struct Params {
    /// What all follows from.
    pub seed: u64,
    /// Initial nodes of the cluster.
    pub nodes: u32,
    /// Whether nodes join and leave.
    pub changes_nodes: bool,
    /// No fault reduces a shard's target, or the number of active nodes, below this.
    pub min_replicas: usize,
    /// Partitions of the topic that is written without transactions.
    pub partitions: u32,
    /// Shards that coordinate groups and transactions.
    pub coordinators: u32,
    /// Producers that repeat what they do not know the outcome of.
    pub producers: u32,
    /// Most batches of one producer and partition on their way.
    pub in_flight: u32,
    /// Between two batches of a producer in one partition, at most.
    pub pause: Duration,
    /// Readers of everything.
    pub readers: u32,
    /// Producers of transactions.
    pub transactors: u32,
    /// Members of the group.
    pub members: u32,
    /// Workers of the queue group.
    pub workers: u32,
    /// Workers that settle in transactions.
    pub processors: u32,
    /// Whether the processors' group has a filter.
    pub has_filter: bool,
    /// Whether one processor is a canary.
    pub has_canary: bool,
    /// Whether there are Kafka listeners and clients.
    pub has_kafka: bool,
    /// Keys of the records that are written without transactions; 0 = they have none.
    pub keys: u64,
    /// The queue group wants order by key.
    pub order_by_key: bool,
    /// Percent of batches that come again later, and of Kafka requests that arrive late.
    pub repeats_percent: u64,
    /// Bytes kept per partition; none = all.
    pub retention_bytes: Option<u64>,
    /// A shard quiesces after this; 0 = never.
    pub rest_after_ms: u64,
    /// One way between two nodes, least and most, in microseconds.
    pub delay_us: (u64, u64),
    /// One way between a client and a node, most, in microseconds.
    pub client_delay_us: u64,
    /// A sync of a disk, least and most, in microseconds.
    pub sync_us: (u64, u64),
    /// Between two faults, least and most.
    pub fault_gap_ms: (u64, u64),
    /// How long a fault stays, most.
    pub fault_ms: u64,
    /// Which kinds of faults there are, by number in [`crate::nemesis::kinds`].
    pub faults: Vec<usize>,
    /// Length of the safety phase, in which there are faults.
    pub unsafe_for: Duration,
    /// Length of the phase after the heal.
    pub healed_for: Duration,
}

impl Params {
    /// The choices of a seed.
    pub fn of(seed: u64, kinds: usize) -> Self {
        let mut dice = Dice::new(seed ^ 0x0dd5_eed5);
        let delay = dice.one_of(&[200, 1000, 5000, 20_000]);
        let sync = dice.one_of(&[100, 1000, 5000]);
        let all: Vec<usize> = (0..kinds - nodes::KINDS.len()).collect();
        // Half of the seeds have every kind of fault, the others a few, of which there are then more.
        let faults = if dice.below(2) == 0 {
            all
        } else {
            let count = dice.between(2, 4);
            (0..count).map(|_| dice.one_of(&all)).collect()
        };
        let gap = dice.one_of(&[300, 1000, 3000]);
        let params = Self {
            seed,
            nodes: dice.one_of(&[3, 3, 3, 3, 3, 5]),
            changes_nodes: false,
            min_replicas: 1,
            partitions: dice.between(1, 3) as u32,
            coordinators: dice.between(1, 2) as u32,
            producers: dice.between(1, 3) as u32,
            in_flight: dice.between(1, 5) as u32,
            pause: Duration::from_millis(dice.one_of(&[60, 200, 600])),
            readers: dice.between(1, 2) as u32,
            transactors: dice.between(0, 2) as u32,
            members: dice.between(0, 3) as u32,
            workers: 0,
            processors: 0,
            has_filter: false,
            has_canary: false,
            has_kafka: false,
            keys: 0,
            order_by_key: false,
            repeats_percent: dice.one_of(&[0, 2, 10]),
            retention_bytes: dice.one_of(&[None, Some(2_000), Some(20_000)]),
            rest_after_ms: dice.one_of(&[0, 1500, 5000]),
            delay_us: (delay / 4, delay),
            client_delay_us: dice.one_of(&[500, 5000]),
            sync_us: (sync / 4, sync),
            fault_gap_ms: (gap / 4, gap),
            fault_ms: dice.one_of(&[500, 3000, 8000]),
            faults,
            unsafe_for: Duration::from_secs(45),
            healed_for: Duration::from_secs(15),
        };
        if seed >= WITH_STALLS {
            // That scenario chooses its own clients and faults. Each node leads one partition.
            return Self {
                partitions: params.nodes,
                coordinators: 1,
                retention_bytes: None,
                faults: Vec::new(),
                ..params
            };
        }
        if seed >= WITH_JOBS {
            return params.with_jobs();
        }
        if seed >= WITH_SUBSCRIBERS {
            return Self { retention_bytes: None, transactors: 0, members: 0, readers: 1, ..params };
        }
        if seed >= WITH_ARCHIVE {
            return params.with_archive();
        }
        if seed >= WITH_SETTINGS {
            // These scenarios choose their own clients and faults.
            return Self { retention_bytes: None, faults: Vec::new(), ..params };
        }
        if seed >= WITH_PROCESSORS {
            let params = if seed.is_multiple_of(5) { params.with_node_changes() } else { params };
            if seed >= WITH_COMPACTION {
                return params.with_compaction();
            }
            return if seed >= WITH_KAFKA { params.with_kafka() } else { params.with_processors() };
        }
        if seed >= WITH_RECOVERY {
            // That scenario chooses its own clients and faults.
            return Self { nodes: dice.one_of(&[3, 5]), retention_bytes: None, faults: Vec::new(), ..params };
        }
        let params = if seed >= WITH_NODE_CHANGES { params.with_node_changes() } else { params };
        if seed % WITH_NODE_CHANGES >= WITH_WORKERS { params.with_workers() } else { params }
    }

    /// Milliseconds of a node's monotonic clock per simulated second. Read leases tolerate a difference below 10%.
    pub fn clock_rate(&self, node: NodeId) -> u32 {
        if self.seed < WITH_STALLS {
            return 1000;
        }
        Dice::new(self.seed ^ (u64::from(node.get()) << 48) ^ 0xd21f).one_of(&[953, 1000, 1047])
    }

    /// Whether the nemesis draws this kind of fault.
    pub fn has_fault(&self, kind: &str) -> bool {
        let kinds = nemesis::kinds();
        self.faults.iter().any(|fault| kinds[*fault] == kind)
    }

    /// The same with more changes of leader. Clocks jump only in every fourth seed, because fewer rules hold after that.
    fn with_jobs(self) -> Self {
        let (mut dice, kinds) = (Dice::new(self.seed ^ 0x10b5_5eed), nemesis::kinds());
        let mut faults: Vec<usize> = (0..4).map(|_| dice.one_of(&self.faults)).collect();
        faults.retain(|kind| kinds[*kind] != "clock jump");
        let mut added = vec!["hand over", "kill leader"];
        added.extend(self.seed.is_multiple_of(4).then_some("clock jump"));
        faults.extend((0..kinds.len()).filter(|kind| added.contains(&kinds[*kind])));
        Self {
            faults,
            fault_gap_ms: (500, 4000),
            workers: dice.between(2, 3) as u32,
            pause: Duration::from_millis(1200),
            healed_for: Duration::from_secs(5),
            ..self.with_workers()
        }
    }

    /// The same with changes of the nodes. A seed either loses disks or has shards with fewer than three replicas: see
    /// [`crate::redundancy::is_only_loss`].
    fn with_node_changes(self) -> Self {
        let mut dice = Dice::new(self.seed ^ 0x0d0d_e5ed);
        let loses_disks = dice.below(2) == 0;
        let kinds = nemesis::kinds();
        let is_added = |kind: &str| {
            nodes::KINDS.contains(&kind)
                || (loses_disks && ["wipe", "store returns", "old copy"].contains(&kind))
        };
        let is_allowed =
            |kind: &str| !losses::KINDS.contains(&kind) || (loses_disks && kind != "lose needed disk");
        let mut faults: Vec<usize> = nodes::KINDS.iter().map(|_| dice.one_of(&self.faults)).collect();
        faults.retain(|kind| is_allowed(kinds[*kind]));
        faults.extend((0..kinds.len()).filter(|kind| is_added(kinds[*kind])));
        let gap = dice.one_of(&[1500, 3000]);
        Self {
            nodes: dice.one_of(&[3, 4, 5]),
            changes_nodes: true,
            min_replicas: if loses_disks { 3 } else { 1 },
            producers: 1,
            pause: Duration::from_millis(400),
            readers: 1,
            fault_gap_ms: (gap / 4, gap),
            faults,
            ..self
        }
    }

    /// The same with processors. Any four consecutive seeds have all combinations of filter and canary.
    fn with_processors(self) -> Self {
        let params = self.with_workers();
        Self {
            pause: Duration::from_millis(1200),
            transactors: 0,
            members: 0,
            workers: 0,
            processors: params.workers,
            has_filter: params.seed % 2 == 1,
            has_canary: params.seed % 4 >= 2,
            ..params
        }
    }

    /// The same with Kafka clients. In every second seed, a gRPC transactor competes for one of their transactional ids.
    fn with_kafka(self) -> Self {
        Self {
            has_kafka: true,
            producers: 1,
            pause: Duration::from_millis(1200),
            readers: 1,
            transactors: u32::from(self.seed.is_multiple_of(2)),
            members: 0,
            repeats_percent: Dice::new(self.seed ^ 0x0caf_ca5e).one_of(&[5, 15]),
            // The processors must find all input.
            retention_bytes: None,
            ..self
        }
    }

    /// The same with a compacted topic, and with more moves and lost disks. Chunks are damaged only where every shard keeps
    /// three replicas. That scenario chooses its own clients.
    fn with_compaction(mut self) -> Self {
        let kinds = nemesis::kinds();
        if !self.changes_nodes {
            let mut dice = Dice::new(self.seed ^ 0xc0a1_5eed);
            let added = [
                "power cut",
                "hand over",
                "move",
                "resize",
                "crash during move",
                "wipe",
                "wipe during rebuild",
            ];
            self.faults = (0..4).map(|_| dice.one_of(&self.faults)).collect();
            self.faults.extend((0..kinds.len()).filter(|kind| added.contains(&kinds[*kind])));
            self.fault_gap_ms = (500, 2500);
            if self.seed % 2 == 1 {
                (self.nodes, self.min_replicas) = (5, 3);
                self.faults.retain(|kind| kinds[*kind] != "lose needed disk");
            }
        }
        // A jump expires tombstones early, and then stops log time for up to an hour.
        self.faults.retain(|kind| kinds[*kind] != "clock jump");
        Self {
            has_kafka: true,
            coordinators: 1,
            retention_bytes: None,
            fault_ms: self.fault_ms.min(3000),
            healed_for: Duration::from_secs(5),
            ..self
        }
    }

    /// The same with an archive, and with every kind of client whose effects span shards.
    fn with_archive(self) -> Self {
        let (mut params, kinds) = (self.with_processors(), nemesis::kinds());
        // The scenario selects restore points by their time.
        params.faults.retain(|kind| kinds[*kind] != "clock jump");
        params.faults.extend((0..kinds.len()).filter(|kind| kinds[*kind] == "kill"));
        Self {
            partitions: if params.seed >= WITH_DAMAGED_ARCHIVE { 1 } else { 3 },
            pause: Duration::from_millis(600),
            transactors: 2,
            members: 2,
            has_filter: false,
            has_canary: false,
            fault_gap_ms: (1000, 5000),
            fault_ms: params.fault_ms.min(3000),
            unsafe_for: Duration::from_secs(30),
            healed_for: Duration::from_secs(10),
            ..params
        }
    }

    /// The same with workers. What they do costs time, so others do less.
    fn with_workers(self) -> Self {
        let mut dice = Dice::new(self.seed ^ 0x1ea5_e5ed);
        Self {
            producers: 1,
            pause: Duration::from_millis(600),
            readers: 1,
            workers: dice.between(2, 4) as u32,
            keys: 12,
            order_by_key: dice.below(2) == 0,
            // Workers must find everything.
            retention_bytes: None,
            ..self
        }
    }
}
