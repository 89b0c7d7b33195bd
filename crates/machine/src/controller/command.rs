//! Commands for the controller. A command that may be proposed again, because its answer was lost, gives the
//! same answer again.

use super::GroupRecord;
use super::move_records::PlannedMove;
use super::node_states::NodeState;
use super::replica_set::MembershipReport;
use super::schedules::{PutSchedule, ScheduleDefinition, ScheduleProgress};
use super::schemas::Registration;
use crate::encoding::{Bad, Field, Reader, fields};
use flotilla_types::access::{AclChanges, KafkaOperations};
use flotilla_types::quota::QuotaChange;
use flotilla_types::schema::{SchemaVersion, SubjectName, SubjectSetting};
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    ClusterId, GroupId, LogIndex, NodeId, Operations, Quota, ReplicaId, ResourcePattern, ShardId, StoreId,
    TimestampMs, TokenHash, TokenId, TopicId, TopicName,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A command for the controller. `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Places the coordinators, once.
    PlaceCoordinators {
        /// The nodes of each coordinator, the preferred leader first.
        placement: Vec<Vec<NodeId>>,
        now: TimestampMs,
    },
    /// The first command of a cluster: its id and the nodes it begins with.
    Bootstrap { cluster: ClusterId, nodes: Vec<NodeSpec> },
    /// Registers a node with its store. Refused if the node's id was registered with another store.
    RegisterNode { node: NodeSpec, store: StoreId },
    /// Gives a node another store. Each of its replicas is rebuilt under a new generation, unless the store has returned
    /// with an earlier one.
    ReplaceStore {
        node: NodeId,
        store: StoreId,
        /// The last batch in a store that the node had before. Absent for an empty store.
        last_batch: Option<u64>,
        /// The highest batch that the current store is known to have synced. A copy with less cannot return.
        replaced_batch: u64,
    },
    /// Adds a node with an empty store, under a new id or that of a removed node. It gets a replica of the controller.
    JoinNode { node: NodeSpec, store: StoreId },
    /// Starts or cancels the drain or removal of nodes, or approves nodes that are not members.
    SetNodeState { nodes: Vec<NodeId>, state: NodeState },
    /// Completes the removal of a node that has no replicas and no vote. Its store is never accepted again.
    RemoveNode { node: NodeId },
    /// Selects the controller's voters. All other nodes keep a replica that does not vote.
    PlaceController { voters: Vec<NodeId> },
    /// Starts all of these moves, or none. A manual move pins its shard.
    StartMoves { moves: Vec<PlannedMove>, now: TimestampMs },
    /// Allows the balancer to move a shard again.
    Unpin { shard: ShardId },
    /// Replaces a damaged replica with a new generation on the same node.
    RebuildReplica { shard: ShardId, replica: ReplicaId },
    /// Changes a node's addresses and rack.
    UpdateNode { node: NodeSpec },
    /// Removes a node without replicas permanently: its id is never accepted again.
    RetireNode { node: NodeId },
    /// Creates a topic. The planner chose the places of its partitions.
    CreateTopic {
        name: TopicName,
        config: TopicSettings,
        labels: BTreeMap<String, String>,
        /// The nodes of each partition; the first is the preferred leader.
        placement: Vec<Vec<NodeId>>,
        now: TimestampMs,
        /// Random, chosen by the proposer: a repeat of the same request gets the same answer. 0 = none.
        request: u128,
    },
    /// Like `CreateTopic`, and stores `source` in the [setting](super::topic_restore_setting) of the new topic.
    RestoreTopic {
        name: TopicName,
        config: TopicSettings,
        labels: BTreeMap<String, String>,
        placement: Vec<Vec<NodeId>>,
        now: TimestampMs,
        request: u128,
        source: String,
    },
    /// Replaces a topic's settings and labels.
    UpdateTopic { topic: TopicId, config: TopicSettings, labels: BTreeMap<String, String> },
    /// Adds partitions at the end.
    AddPartitions {
        topic: TopicId,
        /// The number of partitions before. If the topic has these and the new ones already, nothing is
        /// added.
        from: u32,
        /// The nodes of each new partition.
        placement: Vec<Vec<NodeId>>,
    },
    /// Like `AddPartitions`, and records that message IDs may be in the partitions of the count `from` until `until`.
    GrowTopic { topic: TopicId, from: u32, placement: Vec<Vec<NodeId>>, now: TimestampMs, until: TimestampMs },
    /// Removes a topic with its partitions.
    DeleteTopic { topic: TopicId },
    /// Reorders a partition's replicas. It cannot change their nodes once replicas have generations.
    PlaceReplicas {
        shard: ShardId,
        /// The nodes when the change was planned; refused if they have changed since. Absent = not checked.
        from: Option<Vec<NodeId>>,
        /// The first is the preferred leader.
        replicas: Vec<NodeId>,
    },
    /// Moves a partition or a coordinator to other nodes, which may be more or fewer.
    MoveReplicas {
        shard: ShardId,
        /// The nodes when the move was planned. The command is refused if they have changed since.
        from: Vec<NodeId>,
        /// The first is the preferred leader.
        to: Vec<NodeId>,
    },
    /// Records the progress of moves. Outdated reports are ignored.
    ReportMembership { reports: Vec<MembershipReport> },
    /// Allocates a block of producer ids. A repeat allocates another one: the ids of a lost answer stay
    /// unused.
    AllocateProducerIds {
        /// From 1 to [`super::PRODUCER_ID_BLOCK_MAX`].
        count: u32,
    },
    /// Raises a feature's level.
    SetFeature {
        name: String,
        /// Levels never fall.
        level: u32,
    },
    /// Sets or removes a cluster-wide setting. Only the broker interprets it.
    SetSetting {
        name: String,
        /// Absent = the default.
        value: Option<String>,
    },
    /// Makes a token known. Its secret never comes here.
    CreateToken {
        id: TokenId,
        /// Who calls with it.
        principal: String,
        hash: TokenHash,
        /// Absent = valid until it is revoked.
        expires_at: Option<TimestampMs>,
        /// A token of the same principal that this one replaces, and when it ends at the latest.
        replaces: Option<(TokenId, TimestampMs)>,
        now: TimestampMs,
    },
    /// Ends a token at once.
    RevokeToken { id: TokenId, now: TimestampMs },
    /// Allows a principal more operations on a resource.
    Grant {
        /// [`super::EVERYBODY`] = all that authenticate.
        principal: String,
        resource: ResourcePattern,
        operations: Operations,
    },
    /// Takes operations on a resource away from a principal. Other rules may still allow them.
    Revoke { principal: String, resource: ResourcePattern, operations: Operations },
    /// Limits what a principal uses. A quota without any limit is none.
    SetQuota {
        /// [`super::EVERYBODY`] = each that has no quota of its own.
        principal: String,
        quota: Quota,
    },
    /// Adds a version to a subject, unless the subject already has that definition.
    RegisterSchema(Box<Registration>),
    /// Changes the settings of a subject, which need not exist, or the global settings.
    ConfigureSubject { subject: Option<SubjectName>, settings: Vec<SubjectSetting> },
    /// Soft-deletes versions, or permanently removes soft-deleted ones.
    DeleteVersions { subject: SubjectName, versions: BTreeSet<SchemaVersion>, permanent: bool },
    /// Sets the advertised `host:port` of a node's Kafka listener, or removes it.
    SetKafkaAddress { node: NodeId, address: Option<String> },
    /// Changes the listed limits of a quota, and keeps the others. 0 removes a limit.
    AlterQuota { principal: String, produce_bytes: Option<u64>, fetch_bytes: Option<u64> },
    /// Sets or removes a SCRAM credential.
    SetPassword { principal: String, mechanism: Mechanism, credential: Option<Credential> },
    /// Grants and revokes operations that only Kafka has.
    ChangeKafkaRule {
        principal: String,
        resource: ResourcePattern,
        granted: KafkaOperations,
        revoked: KafkaOperations,
    },
    /// Creates a schedule that is first due at `next`, or paused. A repeat with the same `request` succeeds.
    CreateSchedule {
        name: String,
        definition: Arc<ScheduleDefinition>,
        next: Option<TimestampMs>,
        request: u128,
    },
    /// Records a run, a pause or a resumption. Refused unless `created` and `next` are still the schedule's.
    SetScheduleProgress {
        name: String,
        created: LogIndex,
        next: Option<TimestampMs>,
        progress: ScheduleProgress,
    },
    /// Deletes the schedule that this entry created.
    DeleteSchedule { created: LogIndex },
    /// Sets or removes some Kafka configs of a share group. Only the broker interprets them.
    SetGroupConfigs { group: GroupId, values: BTreeMap<String, Option<String>> },
    /// Replaces a queue group's record, unless its revision has changed. A record without topics is deleted.
    SetQueueGroup { group: GroupId, record: Arc<GroupRecord> },
    /// Creates or replaces a schedule with options.
    PutSchedule(Box<PutSchedule>),
    /// Applies all of these changes, or none.
    ChangeAcls(AclChanges),
    /// Changes a quota that may inherit limits, or apply to a client id.
    ChangeQuota(QuotaChange),
    /// Sets a SCRAM credential. Unlike `SetPassword`, it keeps the generation of an existing one.
    PutPassword { principal: String, mechanism: Mechanism, credential: Credential },
}

/// A node as an operator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    pub id: NodeId,
    /// Address for peers, `host:port`.
    pub peer: String,
    /// Address for clients, `host:port`.
    pub client: String,
    /// Nodes of one rack may fail together.
    pub rack: Option<String>,
}

fields!(NodeSpec { id, peer, client, rack });

/// The second byte of these commands.
mod kind {
    pub const BOOTSTRAP: u8 = 32;
    pub const REGISTER_NODE: u8 = 33;
    pub const UPDATE_NODE: u8 = 34;
    pub const RETIRE_NODE: u8 = 35;
    pub const CREATE_TOPIC: u8 = 36;
    pub const UPDATE_TOPIC: u8 = 37;
    pub const ADD_PARTITIONS: u8 = 38;
    pub const DELETE_TOPIC: u8 = 39;
    pub const PLACE_REPLICAS: u8 = 40;
    pub const ALLOCATE_PRODUCER_IDS: u8 = 41;
    pub const SET_FEATURE: u8 = 42;
    pub const SET_SETTING: u8 = 43;
    pub const PLACE_COORDINATORS: u8 = 44;
    pub const CREATE_TOKEN: u8 = 45;
    pub const REVOKE_TOKEN: u8 = 46;
    pub const GRANT: u8 = 47;
    pub const REVOKE: u8 = 48;
    pub const SET_QUOTA: u8 = 49;
    pub const MOVE_REPLICAS: u8 = 50;
    pub const REPORT_MEMBERSHIP: u8 = 51;
    pub const REPLACE_STORE: u8 = 52;
    pub const JOIN_NODE: u8 = 53;
    pub const SET_NODE_STATE: u8 = 54;
    pub const REMOVE_NODE: u8 = 55;
    pub const PLACE_CONTROLLER: u8 = 56;
    pub const START_MOVES: u8 = 57;
    pub const UNPIN: u8 = 58;
    pub const REBUILD_REPLICA: u8 = 59;
    pub const REGISTER_SCHEMA: u8 = 60;
    pub const CONFIGURE_SUBJECT: u8 = 61;
    pub const DELETE_VERSIONS: u8 = 62;
    pub const SET_KAFKA_ADDRESS: u8 = 63;
    pub const ALTER_QUOTA: u8 = 128;
    pub const SET_PASSWORD: u8 = 129;
    pub const CHANGE_KAFKA_RULE: u8 = 130;
    pub const RESTORE_TOPIC: u8 = 131;
    pub const CREATE_SCHEDULE: u8 = 132;
    pub const SET_SCHEDULE_PROGRESS: u8 = 133;
    pub const DELETE_SCHEDULE: u8 = 134;
    pub const SET_GROUP_CONFIGS: u8 = 135;
    pub const SET_QUEUE_GROUP: u8 = 136;
    pub const PUT_SCHEDULE: u8 = 137;
    pub const CHANGE_ACLS: u8 = 138;
    pub const CHANGE_QUOTA: u8 = 139;
    pub const PUT_PASSWORD: u8 = 145;
    pub const GROW_TOPIC: u8 = 146;
}

/// Writes the kind and the fields in the order given.
macro_rules! put {
    ($out:ident, $kind:expr, $($field:expr),*) => {{
        $out.push($kind);
        $($field.put($out);)*
    }};
}

/// Reads the fields in the order given.
macro_rules! take {
    ($reader:ident, $name:ident { $($field:ident),* }) => {
        Command::$name { $($field: Field::take($reader)?),* }
    };
}

impl Command {
    /// Kind and fields, after the version.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        match self {
            Self::Bootstrap { cluster, nodes } => put!(out, kind::BOOTSTRAP, cluster, nodes),
            Self::RegisterNode { node, store } => put!(out, kind::REGISTER_NODE, node, store),
            Self::ReplaceStore { node, store, last_batch, replaced_batch } => {
                put!(out, kind::REPLACE_STORE, node, store, last_batch, replaced_batch);
            }
            Self::JoinNode { node, store } => put!(out, kind::JOIN_NODE, node, store),
            Self::SetNodeState { nodes, state } => put!(out, kind::SET_NODE_STATE, nodes, state),
            Self::RemoveNode { node } => put!(out, kind::REMOVE_NODE, node),
            Self::PlaceController { voters } => put!(out, kind::PLACE_CONTROLLER, voters),
            Self::StartMoves { moves, now } => put!(out, kind::START_MOVES, moves, now),
            Self::Unpin { shard } => put!(out, kind::UNPIN, shard),
            Self::RebuildReplica { shard, replica } => put!(out, kind::REBUILD_REPLICA, shard, replica),
            Self::UpdateNode { node } => put!(out, kind::UPDATE_NODE, node),
            Self::SetKafkaAddress { node, address } => put!(out, kind::SET_KAFKA_ADDRESS, node, address),
            Self::RetireNode { node } => put!(out, kind::RETIRE_NODE, node),
            Self::CreateTopic { name, config, labels, placement, now, request } => {
                put!(out, kind::CREATE_TOPIC, name, config, labels, placement, now, request);
            }
            Self::RestoreTopic { name, config, labels, placement, now, request, source } => {
                put!(out, kind::RESTORE_TOPIC, name, config, labels, placement, now, request, source);
            }
            Self::UpdateTopic { topic, config, labels } => {
                put!(out, kind::UPDATE_TOPIC, topic, config, labels);
            }
            Self::GrowTopic { topic, from, placement, now, until } => {
                put!(out, kind::GROW_TOPIC, topic, from, placement, now, until);
            }
            Self::AddPartitions { topic, from, placement } => {
                put!(out, kind::ADD_PARTITIONS, topic, from, placement);
            }
            Self::DeleteTopic { topic } => put!(out, kind::DELETE_TOPIC, topic),
            Self::PlaceReplicas { shard, from, replicas } => {
                put!(out, kind::PLACE_REPLICAS, shard, from, replicas);
            }
            Self::MoveReplicas { shard, from, to } => put!(out, kind::MOVE_REPLICAS, shard, from, to),
            Self::ReportMembership { reports } => put!(out, kind::REPORT_MEMBERSHIP, reports),
            Self::AllocateProducerIds { count } => put!(out, kind::ALLOCATE_PRODUCER_IDS, count),
            Self::SetFeature { name, level } => put!(out, kind::SET_FEATURE, name, level),
            Self::SetSetting { name, value } => put!(out, kind::SET_SETTING, name, value),
            Self::PlaceCoordinators { placement, now } => put!(out, kind::PLACE_COORDINATORS, placement, now),
            Self::CreateToken { id, principal, hash, expires_at, replaces, now } => {
                put!(out, kind::CREATE_TOKEN, id, principal, hash, expires_at, replaces, now);
            }
            Self::RevokeToken { id, now } => put!(out, kind::REVOKE_TOKEN, id, now),
            Self::Grant { principal, resource, operations } => {
                put!(out, kind::GRANT, principal, resource, operations);
            }
            Self::Revoke { principal, resource, operations } => {
                put!(out, kind::REVOKE, principal, resource, operations);
            }
            Self::SetQuota { principal, quota } => put!(out, kind::SET_QUOTA, principal, quota),
            Self::AlterQuota { principal, produce_bytes, fetch_bytes } => {
                put!(out, kind::ALTER_QUOTA, principal, produce_bytes, fetch_bytes);
            }
            Self::SetPassword { principal, mechanism, credential } => {
                put!(out, kind::SET_PASSWORD, principal, mechanism, credential);
            }
            Self::ChangeKafkaRule { principal, resource, granted, revoked } => {
                put!(out, kind::CHANGE_KAFKA_RULE, principal, resource, granted, revoked);
            }
            Self::CreateSchedule { name, definition, next, request } => {
                put!(out, kind::CREATE_SCHEDULE, name, definition, next, request);
            }
            Self::SetScheduleProgress { name, created, next, progress } => {
                put!(out, kind::SET_SCHEDULE_PROGRESS, name, created, next, progress);
            }
            Self::DeleteSchedule { created } => put!(out, kind::DELETE_SCHEDULE, created),
            Self::SetGroupConfigs { group, values } => {
                put!(out, kind::SET_GROUP_CONFIGS, group, values);
            }
            Self::SetQueueGroup { group, record } => put!(out, kind::SET_QUEUE_GROUP, group, record),
            Self::PutPassword { principal, mechanism, credential } => {
                put!(out, kind::PUT_PASSWORD, principal, mechanism, credential);
            }
            Self::ChangeQuota(change) => put!(out, kind::CHANGE_QUOTA, change),
            Self::ChangeAcls(changes) => put!(out, kind::CHANGE_ACLS, changes),
            Self::PutSchedule(schedule) => put!(out, kind::PUT_SCHEDULE, schedule),
            Self::RegisterSchema(registration) => put!(out, kind::REGISTER_SCHEMA, registration),
            Self::ConfigureSubject { subject, settings } => {
                put!(out, kind::CONFIGURE_SUBJECT, subject, settings);
            }
            Self::DeleteVersions { subject, versions, permanent } => {
                put!(out, kind::DELETE_VERSIONS, subject, versions, permanent);
            }
        }
    }

    /// The fields of a command of this kind; `None` if no such kind is known here.
    pub(crate) fn take(kind: u8, r: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
        Ok(Some(match kind {
            kind::BOOTSTRAP => take!(r, Bootstrap { cluster, nodes }),
            kind::REGISTER_NODE => take!(r, RegisterNode { node, store }),
            kind::REPLACE_STORE => take!(r, ReplaceStore { node, store, last_batch, replaced_batch }),
            kind::JOIN_NODE => take!(r, JoinNode { node, store }),
            kind::SET_NODE_STATE => take!(r, SetNodeState { nodes, state }),
            kind::REMOVE_NODE => take!(r, RemoveNode { node }),
            kind::PLACE_CONTROLLER => take!(r, PlaceController { voters }),
            kind::START_MOVES => take!(r, StartMoves { moves, now }),
            kind::UNPIN => take!(r, Unpin { shard }),
            kind::REBUILD_REPLICA => take!(r, RebuildReplica { shard, replica }),
            kind::UPDATE_NODE => take!(r, UpdateNode { node }),
            kind::RETIRE_NODE => take!(r, RetireNode { node }),
            kind::CREATE_TOPIC => {
                take!(r, CreateTopic { name, config, labels, placement, now, request })
            }
            kind::RESTORE_TOPIC => {
                take!(r, RestoreTopic { name, config, labels, placement, now, request, source })
            }
            kind::PLACE_COORDINATORS => take!(r, PlaceCoordinators { placement, now }),
            kind::UPDATE_TOPIC => take!(r, UpdateTopic { topic, config, labels }),
            kind::GROW_TOPIC => take!(r, GrowTopic { topic, from, placement, now, until }),
            kind::ADD_PARTITIONS => take!(r, AddPartitions { topic, from, placement }),
            kind::DELETE_TOPIC => take!(r, DeleteTopic { topic }),
            kind::PLACE_REPLICAS => take!(r, PlaceReplicas { shard, from, replicas }),
            kind::MOVE_REPLICAS => take!(r, MoveReplicas { shard, from, to }),
            kind::REPORT_MEMBERSHIP => take!(r, ReportMembership { reports }),
            kind::ALLOCATE_PRODUCER_IDS => take!(r, AllocateProducerIds { count }),
            kind::SET_FEATURE => take!(r, SetFeature { name, level }),
            kind::SET_SETTING => take!(r, SetSetting { name, value }),
            kind::CREATE_TOKEN => {
                take!(r, CreateToken { id, principal, hash, expires_at, replaces, now })
            }
            kind::REVOKE_TOKEN => take!(r, RevokeToken { id, now }),
            kind::GRANT => take!(r, Grant { principal, resource, operations }),
            kind::REVOKE => take!(r, Revoke { principal, resource, operations }),
            kind::SET_QUOTA => take!(r, SetQuota { principal, quota }),
            kind::REGISTER_SCHEMA => Self::RegisterSchema(Box::new(Field::take(r)?)),
            kind::CONFIGURE_SUBJECT => take!(r, ConfigureSubject { subject, settings }),
            kind::DELETE_VERSIONS => take!(r, DeleteVersions { subject, versions, permanent }),
            kind::SET_KAFKA_ADDRESS => take!(r, SetKafkaAddress { node, address }),
            kind::ALTER_QUOTA => take!(r, AlterQuota { principal, produce_bytes, fetch_bytes }),
            kind::SET_PASSWORD => take!(r, SetPassword { principal, mechanism, credential }),
            kind::CHANGE_KAFKA_RULE => take!(r, ChangeKafkaRule { principal, resource, granted, revoked }),
            kind::CREATE_SCHEDULE => take!(r, CreateSchedule { name, definition, next, request }),
            kind::SET_SCHEDULE_PROGRESS => take!(r, SetScheduleProgress { name, created, next, progress }),
            kind::DELETE_SCHEDULE => take!(r, DeleteSchedule { created }),
            kind::SET_GROUP_CONFIGS => take!(r, SetGroupConfigs { group, values }),
            kind::SET_QUEUE_GROUP => take!(r, SetQueueGroup { group, record }),
            kind::PUT_PASSWORD => take!(r, PutPassword { principal, mechanism, credential }),
            kind::CHANGE_QUOTA => Self::ChangeQuota(Field::take(r)?),
            kind::CHANGE_ACLS => Self::ChangeAcls(Field::take(r)?),
            kind::PUT_SCHEDULE => Self::PutSchedule(Box::new(Field::take(r)?)),
            _ => return Ok(None),
        }))
    }
}
