//! Commands for the controller. A command that may be proposed again, because its answer was lost, gives the
//! same answer again.

use super::move_records::PlannedMove;
use super::node_states::NodeState;
use super::replica_set::MembershipReport;
use super::schedules::{PutSchedule, ScheduleDefinition, ScheduleProgress};
use super::schemas::Registration;
use super::{GroupRecord, OldCommand};
use crate::encoding::{Variants, fields};
use flotilla_types::access::AclChanges;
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
#[derive(Clone, Debug, PartialEq, Variants)]
pub enum Command {
    /// Places the coordinators, once.
    #[kind(44, OLDEST)]
    PlaceCoordinators {
        /// The nodes of each coordinator, the preferred leader first.
        placement: Vec<Vec<NodeId>>,
        now: TimestampMs,
    },
    /// The first command of a cluster: its id and the nodes it begins with.
    #[kind(32, OLDEST)]
    Bootstrap { cluster: ClusterId, nodes: Vec<NodeSpec> },
    /// Registers a node with its store. Refused if the node's id was registered with another store.
    #[kind(33, OLDEST)]
    RegisterNode { node: NodeSpec, store: StoreId },
    /// Gives a node another store. Each of its replicas is rebuilt under a new generation, unless the store has returned
    /// with an earlier one.
    #[kind(52, OLDEST)]
    ReplaceStore {
        node: NodeId,
        store: StoreId,
        /// The last batch in a store that the node had before. Absent for an empty store.
        last_batch: Option<u64>,
        /// The highest batch that the current store is known to have synced. A copy with less cannot return.
        replaced_batch: u64,
    },
    /// Adds a node with an empty store, under a new id or that of a removed node. It gets a replica of the controller.
    #[kind(53, OLDEST)]
    JoinNode { node: NodeSpec, store: StoreId },
    /// Starts or cancels the drain or removal of nodes, or approves nodes that are not members.
    #[kind(54, OLDEST)]
    SetNodeState { nodes: Vec<NodeId>, state: NodeState },
    /// Completes the removal of a node that has no replicas and no vote. Its store is never accepted again.
    #[kind(55, OLDEST)]
    RemoveNode { node: NodeId },
    /// Selects the controller's voters. All other nodes keep a replica that does not vote.
    #[kind(56, OLDEST)]
    PlaceController { voters: Vec<NodeId> },
    /// Starts all of these moves, or none. A manual move pins its shard.
    #[kind(57, OLDEST)]
    StartMoves { moves: Vec<PlannedMove>, now: TimestampMs },
    /// Allows the balancer to move a shard again.
    #[kind(58, OLDEST)]
    Unpin { shard: ShardId },
    /// Replaces a damaged replica with a new generation on the same node.
    #[kind(59, OLDEST)]
    RebuildReplica { shard: ShardId, replica: ReplicaId },
    /// Creates a topic. The planner chose the places of its partitions.
    #[kind(36, OLDEST)]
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
    #[kind(131, OLDEST)]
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
    #[kind(37, OLDEST)]
    UpdateTopic { topic: TopicId, config: TopicSettings, labels: BTreeMap<String, String> },
    /// Adds partitions after the first `from`, unless the topic already has them. Records that message IDs may be in the
    /// partitions of the count `from` until `until`.
    #[kind(146, OLDEST)]
    GrowTopic { topic: TopicId, from: u32, placement: Vec<Vec<NodeId>>, now: TimestampMs, until: TimestampMs },
    /// Sets whether a topic gets further replicas when nodes join.
    #[kind(149, V0_5)]
    SetAwaitingReplicas { topic: TopicId, is_awaiting: bool },
    /// Adapts the topics that existed below feature level 18 to its defaults. A repeat has no effect.
    #[kind(151, V0_5)]
    MigrateTopics {},
    /// Removes a topic with its partitions.
    #[kind(39, OLDEST)]
    DeleteTopic { topic: TopicId },
    /// Reorders a partition's replicas. It cannot change their nodes once replicas have generations.
    #[kind(40, OLDEST)]
    PlaceReplicas {
        shard: ShardId,
        /// The nodes when the change was planned; refused if they have changed since. Absent = not checked.
        from: Option<Vec<NodeId>>,
        /// The first is the preferred leader.
        replicas: Vec<NodeId>,
    },
    /// Moves a partition or a coordinator to other nodes, which may be more or fewer.
    #[kind(50, OLDEST)]
    MoveReplicas {
        shard: ShardId,
        /// The nodes when the move was planned. The command is refused if they have changed since.
        from: Vec<NodeId>,
        /// The first is the preferred leader.
        to: Vec<NodeId>,
    },
    /// Records the progress of moves. Outdated reports are ignored.
    #[kind(51, OLDEST)]
    ReportMembership { reports: Vec<MembershipReport> },
    /// Allocates a block of producer ids. A repeat allocates another one: the ids of a lost answer stay
    /// unused.
    #[kind(41, OLDEST)]
    AllocateProducerIds {
        /// From 1 to [`super::PRODUCER_ID_BLOCK_MAX`].
        count: u32,
    },
    /// Raises a feature's level.
    #[kind(42, OLDEST)]
    SetFeature {
        name: String,
        /// Levels never fall.
        level: u32,
    },
    /// Sets or removes a cluster-wide setting. Only the broker interprets it.
    #[kind(43, OLDEST)]
    SetSetting {
        name: String,
        /// Absent = the default.
        value: Option<String>,
    },
    /// Makes a token known. Its secret never comes here.
    #[kind(45, OLDEST)]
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
    #[kind(46, OLDEST)]
    RevokeToken { id: TokenId, now: TimestampMs },
    /// Like `RevokeToken`, and erases the token's hash.
    #[kind(152, V0_5)]
    EraseToken { id: TokenId, now: TimestampMs },
    /// Allows a principal more operations on a resource.
    #[kind(47, OLDEST)]
    Grant {
        /// [`super::EVERYBODY`] = all that authenticate.
        principal: String,
        resource: ResourcePattern,
        operations: Operations,
    },
    /// Limits what a principal uses. A quota without any limit is none.
    #[kind(49, OLDEST)]
    SetQuota {
        /// [`super::EVERYBODY`] = each that has no quota of its own.
        principal: String,
        quota: Quota,
    },
    /// Adds a version to a subject, unless the subject already has that definition.
    #[kind(60, OLDEST)]
    RegisterSchema(Box<Registration>),
    /// Changes the settings of a subject, which need not exist, or the global settings.
    #[kind(61, OLDEST)]
    ConfigureSubject { subject: Option<SubjectName>, settings: Vec<SubjectSetting> },
    /// Soft-deletes versions, or permanently removes soft-deleted ones.
    #[kind(62, OLDEST)]
    DeleteVersions { subject: SubjectName, versions: BTreeSet<SchemaVersion>, permanent: bool },
    /// Sets the advertised `host:port` of a node's Kafka listener, or removes it.
    #[kind(63, OLDEST)]
    SetKafkaAddress { node: NodeId, address: Option<String> },
    /// Sets or removes a SCRAM credential.
    #[kind(129, OLDEST)]
    SetPassword { principal: String, mechanism: Mechanism, credential: Option<Credential> },
    /// Creates a schedule that is first due at `next`, or paused. A repeat with the same `request` succeeds.
    #[kind(132, OLDEST)]
    CreateSchedule {
        name: String,
        definition: Arc<ScheduleDefinition>,
        next: Option<TimestampMs>,
        request: u128,
    },
    /// Records a run, a pause or a resumption. Refused unless `created` and `next` are still the schedule's.
    #[kind(133, OLDEST)]
    SetScheduleProgress {
        name: String,
        created: LogIndex,
        next: Option<TimestampMs>,
        progress: ScheduleProgress,
    },
    /// Deletes the schedule that this entry created.
    #[kind(134, OLDEST)]
    DeleteSchedule { created: LogIndex },
    /// Sets or removes some Kafka configs of a share group. Only the broker interprets them.
    #[kind(135, OLDEST)]
    SetGroupConfigs { group: GroupId, values: BTreeMap<String, Option<String>> },
    /// Replaces a queue group's record, unless its revision has changed. A record without topics is deleted.
    #[kind(136, OLDEST)]
    SetQueueGroup { group: GroupId, record: Arc<GroupRecord> },
    /// Creates or replaces a schedule with options.
    #[kind(137, OLDEST)]
    PutSchedule(Box<PutSchedule>),
    /// Applies all of these changes, or none.
    #[kind(138, OLDEST)]
    ChangeAcls(AclChanges),
    /// Changes a quota that may inherit limits, or apply to a client id.
    #[kind(139, OLDEST)]
    ChangeQuota(QuotaChange),
    /// Sets a SCRAM credential. Unlike `SetPassword`, it keeps the generation of an existing one.
    #[kind(145, OLDEST)]
    PutPassword { principal: String, mechanism: Mechanism, credential: Credential },
    /// Retires the cluster, records the progress of that, or with `None` makes it writable again.
    #[kind(148, OLDEST)]
    SetRetirement(Option<super::Retirement>),
    #[flatten]
    Old(OldCommand),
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
