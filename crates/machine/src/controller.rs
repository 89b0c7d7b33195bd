//! The controller's state: the intended nodes, topics and places of replicas. Leaders and live nodes are not
//! part of it.

mod access;
mod command;
mod coordinators;
mod features;
mod group_configs;
mod journal;
mod kafka_addresses;
mod letter_labels;
mod move_records;
mod moves;
mod node_changes;
mod node_states;
mod nodes;
mod old;
mod outcome;
mod placement;
mod queue_groups;
mod recovery;
mod replica_set;
mod replica_sets;
mod restore;
mod retirement;
mod schedules;
pub mod schemas;
mod settings;
mod stores;
pub(crate) mod topic_config;
mod topic_migration;
mod topics;

pub use access::{
    Access, Acls, ApplicableAcls, AppliedLimit, EVERYBODY, Namespace, PASSWORDS_MAX, QUOTAS_MAX, Quotas,
    RULES_MAX, TOKENS_MAX, Token,
};
pub use command::{Command, NodeSpec};
pub use coordinators::PlacedCoordinator;
pub use features::CLUSTER_FEATURE;
pub use group_configs::CONFIGURED_GROUPS_MAX;
pub use journal::Changed;
pub use move_records::{Move, MoveReason, PlannedMove};
pub use node_states::NodeState;
pub use nodes::{NODES_MAX, Node};
pub use old::OldCommand;
pub use outcome::{Outcome, Refusal};
pub use placement::{PlacedPartition, Replica};
pub use queue_groups::{GroupRecord, QUEUE_GROUPS_MAX, QueueGroups};
pub(crate) use recovery::SKIPPED_INDEXES;
pub use recovery::{DECLARED_LOST, placeholder_store};
pub use replica_set::{Member, MemberState, MembershipReport, ReplicaSet};
pub use restore::{RestoredCluster, TOPIC_RESTORE_PREFIX, topic_restore_setting};
pub use retirement::Retirement;
pub use schedules::{PutSchedule, Schedule, ScheduleDefinition, ScheduleProgress, schedules_max};
pub use topics::{LABEL_VALUE_MAX, LABELS_MAX, NodeCounts, PARTITIONS_MAX, Topic};

use crate::encoding::fields;
use crate::outcome::{Broken, Outcome as Answer, PurgeTo};
use crate::row::{self, Row, RowKind};
use crate::shard::Ruled;
use access::NewToken;
use bytes::Bytes;
use coordinators::Coordinators;
use features::Features;
use flotilla_types::{
    ClusterId, FeatureLevel, GroupId, LogId, LogIndex, NodeId, Offset, PartitionId, ProducerId, ShardId,
    TopicId, TopicName, WriteSet,
};
use group_configs::GroupConfigs;
use journal::Journal;
use kafka_addresses::KafkaAddresses;
use move_records::MoveRecords;
use node_states::NodeStates;
use nodes::Nodes;
use replica_sets::ReplicaSets;
use schedules::Schedules;
use schemas::Schemas;
use settings::Settings;
use std::collections::BTreeMap;
use std::sync::Arc;
use stores::StoreHistories;
use topics::{NewTopic, Topics};

/// A checkpoint of the whole state is made, and the log purged to it, after this many commands.
pub const CHECKPOINT_EVERY: u32 = 1024;
/// Most producer ids in one block.
pub const PRODUCER_ID_BLOCK_MAX: u32 = 100_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Controller {
    head: Head,
    nodes: Nodes,
    topics: Topics,
    features: Features,
    settings: Settings,
    coordinators: Coordinators,
    access: Access,
    replica_sets: ReplicaSets,
    stores: StoreHistories,
    node_states: NodeStates,
    moves: MoveRecords,
    /// Shared with readers, and copied on write.
    schemas: Arc<Schemas>,
    kafka_addresses: KafkaAddresses,
    schedules: Schedules,
    group_configs: GroupConfigs,
    queue_groups: QueueGroups,
    retirement: Option<Retirement>,
    journal: Journal,
}

/// The part that every command changes.
#[derive(Clone, Debug, PartialEq)]
struct Head {
    /// Absent until bootstrap.
    cluster: Option<ClusterId>,
    /// The next partition's shard. Never decreases.
    next_shard: ShardId,
    /// The first producer id that was not allocated.
    next_producer: ProducerId,
    /// Index of the last command that changed any other row.
    version: LogIndex,
    /// Commands since the last checkpoint.
    commands: u32,
    checkpoint: Option<LogIndex>,
}

fields!(Head { cluster, next_shard, next_producer, version, commands, checkpoint });

impl Default for Head {
    fn default() -> Self {
        Self {
            cluster: None,
            next_shard: ShardId::FIRST_PARTITION,
            next_producer: ProducerId(1),
            version: LogIndex(0),
            commands: 0,
            checkpoint: None,
        }
    }
}

/// What the controller knows of a shard number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardFate {
    /// A partition that exists.
    Placed,
    /// A partition that was deleted with its topic.
    Deleted,
    /// The controller never allocated this number.
    Unknown,
}

impl Controller {
    /// `None` before bootstrap.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.head.cluster
    }

    /// All nodes by id, including retired ones.
    pub fn nodes(&self) -> &BTreeMap<NodeId, Node> {
        self.nodes.all()
    }

    pub fn topics(&self) -> &BTreeMap<TopicName, Topic> {
        self.topics.all()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<(&TopicName, &Topic)> {
        self.topics.by_id(id)
    }

    /// The partition of a shard.
    pub fn partition_of(&self, shard: ShardId) -> Option<(&TopicName, PartitionId, &PlacedPartition)> {
        self.topics.by_shard(shard)
    }

    /// Partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.topics.partitions()
    }

    pub fn fate(&self, shard: ShardId) -> ShardFate {
        if self.topics.by_shard(shard).is_some() || self.coordinators.of(shard).is_some() {
            ShardFate::Placed
        } else if shard.is_partition() && shard < self.head.next_shard {
            ShardFate::Deleted
        } else {
            ShardFate::Unknown
        }
    }

    /// The coordinators, by number. Empty until they are placed.
    pub fn coordinators(&self) -> &[PlacedCoordinator] {
        self.coordinators.all()
    }

    pub fn coordinator(&self, shard: ShardId) -> Option<&PlacedCoordinator> {
        self.coordinators.of(shard)
    }

    /// The replica sets of the shards that have moved. Any other shard has the first generation on each of its nodes.
    pub fn replica_sets(&self) -> &BTreeMap<ShardId, ReplicaSet> {
        self.replica_sets.all()
    }

    /// The next partition's shard. Lower numbers are never allocated again.
    pub fn next_shard_id(&self) -> ShardId {
        self.head.next_shard
    }

    /// The first producer id that was not allocated.
    pub fn next_producer_id(&self) -> ProducerId {
        self.head.next_producer
    }

    pub fn features(&self) -> &BTreeMap<String, u32> {
        self.features.all()
    }

    /// A feature's level; 0 if it was never set.
    pub fn feature(&self, name: &str) -> u32 {
        self.features.level(name)
    }

    /// The feature level of the cluster.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel(self.feature(CLUSTER_FEATURE))
    }

    pub fn settings(&self) -> &BTreeMap<String, String> {
        self.settings.all()
    }

    /// Tokens, access rules and quotas.
    pub fn access(&self) -> &Access {
        &self.access
    }

    pub fn schemas(&self) -> &Arc<Schemas> {
        &self.schemas
    }

    pub fn schedules(&self) -> &BTreeMap<String, Schedule> {
        self.schedules.all()
    }

    /// The next time and the name of each schedule that is not paused.
    pub fn schedule_times(&self) -> &std::collections::BTreeSet<(flotilla_types::TimestampMs, String)> {
        self.schedules.times()
    }

    /// How much of [`schedules_max`] is used.
    pub fn schedules_weight(&self) -> usize {
        self.schedules.weight(self.level())
    }

    pub fn queue_groups(&self) -> &QueueGroups {
        &self.queue_groups
    }

    /// The topics that have fewer replicas than the default only because the cluster had too few nodes.
    pub fn awaiting_replicas(&self) -> &std::collections::BTreeSet<TopicId> {
        self.topics.awaiting_replicas()
    }

    /// The Kafka configs of share groups.
    pub fn group_configs(&self) -> &BTreeMap<GroupId, BTreeMap<String, String>> {
        self.group_configs.all()
    }

    /// The log index of the last command that changed anything, except for the runs of schedules.
    pub fn version(&self) -> LogIndex {
        self.head.version
    }

    /// What has changed after `version`. `None` if that is no longer known, and a derived table must be rebuilt.
    pub fn changed_since(&self, version: LogIndex) -> Option<Changed> {
        self.journal.between(version, self.head.version)
    }

    /// The partitions that are placed on a node.
    pub fn counts_on(&self, node: NodeId) -> NodeCounts {
        self.topics.counts_on(node)
    }

    /// How far the log may be purged.
    pub fn purge_to(&self) -> Option<PurgeTo> {
        self.head.checkpoint.map(purge_to)
    }

    pub(crate) fn apply(&mut self, at: LogId, command: &Command) -> Result<Ruled, Broken> {
        let mut changes = WriteSet::default();
        let before = self.head.clone();
        let outcome = match self.dispatch(at.index, command, &mut changes) {
            Ok(outcome) => outcome,
            Err(_) if !changes.is_empty() || self.head != before => {
                return Err(Broken::new(format!("command at {at} was rejected after it was partly applied")));
            }
            Err(refusal) => Outcome::Refused(refusal),
        };
        // Every node publishes new routes for a new version, and a schedule can run every second.
        let is_run = matches!(
            command,
            Command::SetScheduleProgress {
                next: Some(_),
                progress: ScheduleProgress { next: Some(_), .. },
                ..
            }
        );
        if !is_run && (!changes.is_empty() || self.head != before) {
            self.head.version = at.index;
            self.journal.record((before.version, at.index), &changes);
        }
        self.head.commands = self.head.commands.saturating_add(1);
        let checkpoint = self.head.commands >= CHECKPOINT_EVERY;
        if checkpoint {
            self.head.commands = 0;
            self.head.checkpoint = Some(at.index);
        }
        row::put(&mut changes, RowKind::Controller, &[], &self.head);
        let purge_to = checkpoint.then(|| purge_to(at.index));
        Ok(Ruled { outcome: Answer::Controller(outcome), changes, checkpoint, purge_to })
    }

    /// Every arm checks before it changes anything.
    fn dispatch(
        &mut self,
        at: LogIndex,
        command: &Command,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if let Command::Bootstrap { cluster, nodes } = command {
            return self.bootstrap(*cluster, nodes, changes);
        }
        if self.head.cluster.is_none() {
            return Err(Refusal::NotBootstrapped);
        }
        let level = self.level();
        let Self {
            head,
            nodes,
            topics,
            settings,
            coordinators,
            access,
            replica_sets,
            moves,
            schemas,
            schedules,
            group_configs,
            queue_groups,
            retirement,
            ..
        } = self;
        match command {
            Command::Bootstrap { cluster, .. } => Ok(Outcome::Bootstrapped { cluster: *cluster }),
            Command::PlaceCoordinators { placement, now: _ } => {
                coordinators.place(at, placement, nodes, changes)
            }
            Command::RegisterNode { node, store } => nodes.register(node, *store, changes),
            Command::ReplaceStore { node, store, last_batch, replaced_batch } => {
                self.replace_store(at, (*node, *store), (*last_batch, *replaced_batch), changes)
            }
            Command::JoinNode { node, store } => self.join_node(at, node, *store, changes),
            Command::SetNodeState { nodes, state } => self.set_node_state(nodes, *state, changes),
            Command::RemoveNode { node } => self.remove_node(at, *node, changes),
            Command::PlaceController { voters } => self.place_controller(at, voters, changes),
            Command::StartMoves { moves, now } => self.start_moves(at, moves, *now, changes),
            Command::Unpin { shard } => {
                moves.unpin(*shard, changes);
                Ok(Outcome::ReplicasPlaced { shard: *shard })
            }
            Command::RebuildReplica { shard, replica } => self.rebuild_replica(at, *shard, *replica, changes),
            Command::SetKafkaAddress { node, address } => {
                self.set_kafka_address(*node, address.as_deref(), changes)
            }
            Command::CreateTopic { name, config, labels, placement, now, request } => {
                schemas.check_topic(config)?;
                let new = NewTopic { name, config, labels, placement, now: *now, request: *request };
                topics.create(at, &new, nodes, &mut head.next_shard, changes)
            }
            Command::RestoreTopic { name, config, labels, placement, now, request, source } => {
                schemas.check_topic(config)?;
                let new = NewTopic { name, config, labels, placement, now: *now, request: *request };
                self.restore_topic(at, &new, source, changes)
            }
            Command::UpdateTopic { topic, config, labels } => {
                schemas.check_topic(config)?;
                topics.update(*topic, config, labels, changes)
            }
            Command::GrowTopic { topic, from, placement, now, until } => topics
                .add_partitions(at, (*topic, *from), placement, nodes, &mut head.next_shard, changes)
                .inspect(|_| topics.record_growth(*topic, (*from, *until), *now, changes)),
            Command::SetAwaitingReplicas { topic, is_awaiting } => {
                topics.set_awaiting_replicas(*topic, *is_awaiting, changes);
                Ok(Outcome::TopicUpdated { topic: *topic })
            }
            Command::DeleteTopic { topic } => topics.delete(at, *topic, changes).inspect(|outcome| {
                if let Outcome::TopicDeleted { shards, .. } = outcome {
                    settings.remove(&topic_restore_setting(*topic), changes);
                    replica_sets.delete(shards, changes);
                    moves.delete(shards, changes);
                    queue_groups.delete_topic(at, *topic, changes);
                    schedules.delete(|schedule| schedule.definition.topic == *topic, changes);
                }
            }),
            Command::PlaceReplicas { shard, from, replicas } => {
                self.check_same_nodes(*shard, replicas)?;
                self.topics.place_replicas(at, *shard, from.as_deref(), replicas, &self.nodes, changes)
            }
            Command::MoveReplicas { shard, from, to } => self.move_replicas(at, *shard, (from, to), changes),
            Command::ReportMembership { reports } => {
                replica_sets.record(at, reports, changes);
                for report in reports.iter().filter(|report| !replica_sets.is_moving(report.shard)) {
                    moves.finish(report.shard, changes);
                }
                Ok(Outcome::MembershipRecorded)
            }
            Command::AllocateProducerIds { count } => allocate(&mut head.next_producer, *count),
            Command::SetFeature { name, level } => self.set_feature(name, *level, changes),
            Command::MigrateTopics {} => Ok(self.migrate_topics(changes)),
            Command::SetRetirement(new) => Ok(retirement::set(retirement, *new, changes)),
            Command::SetSetting { name, value } => settings.set(name, value.as_deref(), changes),
            Command::CreateToken { id, principal, hash, expires_at, replaces, now } => {
                let (id, hash, expires_at, replaces, now) = (*id, *hash, *expires_at, *replaces, *now);
                access.create_token(&NewToken { id, principal, hash, expires_at, replaces, now }, changes)
            }
            Command::RevokeToken { id, now } => access.revoke_token(*id, *now, changes),
            Command::EraseToken { id, now } => access.erase_token(*id, *now, changes),
            Command::Grant { principal, resource, operations } => {
                access.change_acl((principal.as_str(), resource), Some((*operations).into()), None, changes)
            }
            Command::ChangeAcls(acls) => access.change_acls(acls, changes),
            Command::SetQuota { principal, quota } => {
                access.quotas_mut().set(principal, (*quota).into(), changes)
            }
            Command::ChangeQuota(change) => access.quotas_mut().change(change, changes),
            Command::SetPassword { principal, mechanism, credential } => {
                access.set_password(principal, *mechanism, credential.as_ref(), None, changes)
            }
            Command::PutPassword { principal, mechanism, credential } => {
                let generation = access.password_generation(principal, *mechanism).unwrap_or(at.0);
                access.set_password(principal, *mechanism, Some(credential), Some(generation), changes)
            }
            Command::CreateSchedule { name, definition, next, request } => {
                topics.by_id(definition.topic).ok_or(Refusal::TopicUnknown { topic: definition.topic })?;
                schedules.create((at, *request), name, definition, *next, level, changes)
            }
            Command::PutSchedule(put) => {
                topics
                    .by_id(put.definition.topic)
                    .ok_or(Refusal::TopicUnknown { topic: put.definition.topic })?;
                schedules.put(at, put, level, changes)
            }
            Command::SetScheduleProgress { name, created, next, progress } => {
                schedules.set_progress(name, (*created, *next), progress, changes)
            }
            Command::DeleteSchedule { created } => {
                schedules.delete(|schedule| schedule.created == *created, changes);
                Ok(Outcome::ScheduleSet)
            }
            Command::SetGroupConfigs { group, values } => group_configs.set(group, values, level, changes),
            Command::SetQueueGroup { group, record } => {
                queue_groups.set(at, (group, record), |topic| topics.by_id(topic).is_some(), level, changes)
            }
            Command::RegisterSchema(new) => Arc::make_mut(schemas).register(at, new, level, changes),
            Command::ConfigureSubject { subject, settings } => {
                Arc::make_mut(schemas).configure(at, subject.as_ref(), settings, level, changes)
            }
            Command::DeleteVersions { subject, versions, permanent } => {
                let configs = topics.all().iter().map(|(name, topic)| (name, &topic.config));
                if let Some(blocker) = schemas.blocker(subject, versions, configs) {
                    return Err(blocker.refusal(subject));
                }
                Arc::make_mut(schemas).delete(at, subject, versions, *permanent, changes)
            }
            Command::Old(command) => self.apply_old(at, command, changes),
        }
    }

    fn bootstrap(
        &mut self,
        given: ClusterId,
        nodes: &[NodeSpec],
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        match self.head.cluster {
            // Every initial node may propose the bootstrap: the first one counts.
            Some(known) if known == given => {}
            Some(known) => return Err(Refusal::ClusterMismatch { known, given }),
            None => {
                self.nodes.bootstrap(nodes, changes)?;
                self.head.cluster = Some(given);
            }
        }
        Ok(Outcome::Bootstrapped { cluster: given })
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if self.head != Head::default() {
            out.push(row::row(RowKind::Controller, &[], &self.head));
        }
        self.nodes.rows(out);
        self.topics.rows(out);
        self.features.rows(out);
        self.settings.rows(out);
        self.coordinators.rows(out);
        self.access.rows(out);
        self.replica_sets.rows(out);
        self.stores.rows(out);
        self.node_states.rows(out);
        self.moves.rows(out);
        self.schemas.rows(out);
        self.kafka_addresses.rows(out);
        self.schedules.rows(out);
        self.group_configs.rows(out);
        self.queue_groups.rows(out);
        self.schedules.option_rows(out);
        self.access.acls().rows(RowKind::Acl, out);
        self.access.quotas().rows(RowKind::QuotaEntry, out);
        self.access.password_generation_rows(out);
        self.topics.growth_rows(out);
        out.extend(self.retirement.map(|retirement| row::row(RowKind::Retirement, &[], &retirement)));
        self.topics.awaiting_rows(out);
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        match row.kind {
            RowKind::Controller => row.id_none().and_then(|()| row.value().map(|head| self.head = head)),
            RowKind::Retirement => {
                row.id_none().and_then(|()| row.value().map(|retirement| self.retirement = Some(retirement)))
            }
            RowKind::Node => self.nodes.load(row),
            RowKind::Topic | RowKind::PlacedPartition | RowKind::TopicGrowth | RowKind::AwaitingReplicas => {
                self.topics.load(row)
            }
            RowKind::PlacedCoordinator => self.coordinators.load(row),
            RowKind::ReplicaSet => self.replica_sets.load(row),
            RowKind::StoreHistory => self.stores.load(row),
            RowKind::NodeState => self.node_states.load(row),
            RowKind::ShardMove => self.moves.load(row),
            RowKind::KafkaAddress => self.kafka_addresses.load(row),
            RowKind::Schedule | RowKind::ScheduleProgress | RowKind::ScheduleOptions => {
                self.schedules.load(row)
            }
            RowKind::GroupConfigs => self.group_configs.load(row),
            RowKind::QueueDefinition => self.queue_groups.load(row),
            RowKind::Feature => self.features.load(row),
            RowKind::Setting => self.settings.load(row),
            RowKind::Token | RowKind::Password | RowKind::PasswordGeneration => self.access.load(row),
            RowKind::Quota | RowKind::QuotaEntry => self.access.quotas_mut().load(row),
            RowKind::AccessRule | RowKind::KafkaRule | RowKind::Acl => self.access.load_acl(row),
            RowKind::Registry | RowKind::Subject | RowKind::SubjectVersion | RowKind::Schema => {
                Arc::make_mut(&mut self.schemas).load(row)
            }
            _ => Err(row.misplaced()),
        }
    }

    pub(crate) fn check_loaded(&mut self) -> Result<(), Broken> {
        self.schemas.check_loaded()?;
        self.topics.check_loaded(self.head.next_shard)
    }
}

fn purge_to(index: LogIndex) -> PurgeTo {
    PurgeTo { index, index_rows_below: Offset(0) }
}

fn allocate(next: &mut ProducerId, count: u32) -> Result<Outcome, Refusal> {
    let end = next.get().checked_add(u64::from(count));
    match end {
        Some(end) if (1..=PRODUCER_ID_BLOCK_MAX).contains(&count) && i64::try_from(end).is_ok() => {
            let first = std::mem::replace(next, ProducerId(end));
            Ok(Outcome::ProducerIds { first, count })
        }
        _ => Err(Refusal::Invalid {
            field: "count",
            value: count.to_string(),
            expected: "expected 1 to 100000 producer ids, within the remaining id range",
        }),
    }
}
