//! The table of state rows: what each kind of key holds.
//!
//! A key is its kind and then, big-endian, what it is about. A value is its version and then the fields.
//!
//! | Kind | Key after it | Value | Written |
//! | --- | --- | --- | --- |
//! | 1 position | | last entry, hash chain, last audit | by every entry |
//! | 2 mark | log index | the chain there | every 4096 entries |
//! | 3 level | | the feature level whose limits the shard applies | by `AdoptLevel` |
//! | 16 partition | | offsets, times, bytes, counts | by every timed command |
//! | 17 partition settings | | limits of the partition | by `Configure` |
//! | 18 checkpoint | log index | offset, time and bytes there | with each checkpoint |
//! | 19 producer | producer id | epoch, next sequence, last batches | by that producer's batch |
//! | 20 message ids | base offset | one batch's ids | by a batch with ids |
//! | 21 open transaction | producer id | transactional id, epoch, first offset, since when | by its first batch |
//! | 22 aborted transaction | end offset, producer id | epoch, first offset | by its marker, until its records are trimmed or sealed |
//! | 23 undecided message ids | base offset | producer id and epoch of their transaction | by a batch with ids, until its marker |
//! | 24 queue group | name | entry that made it, first offset not settled, end of what was handed out, dead letters | by its settlements |
//! | 25 queue policy | name | leases, retries, order, dead letters | when set |
//! | 26 settled records | group, 0, first offset | end | by settlements above the first offset not settled |
//! | 27 returned record | group, 0, offset | failures, delay, why it becomes a dead letter | when it comes back, until it is settled |
//! | 28 dropped records | group | number of records deleted before the group settled them | by `Discard` |
//! | 29 time resets | | end offset and time of each reset of the log time | by `ResetTime` |
//! | 30 queue pause | group | when the pause ends | by `Pause` and `CreatePaused`, until the group is resumed |
//! | 31 queue settings | group | filter, rate limit, canary share, priorities, fairness, start time | when set |
//! | 32 controller | | cluster, counters, version | by every command |
//! | 33 node | node id | endpoints, rack, store | by that node's changes |
//! | 34 topic | topic id | name, configuration, labels | by that topic's changes |
//! | 35 placed partition | shard | topic, number, replicas | by that partition's changes |
//! | 36 feature | name | level | when set |
//! | 37 setting | name | value | when set |
//! | 38 placed coordinator | shard | replicas | by that coordinator's changes |
//! | 39 token | token id | principal, hash, times | when it is made, replaced, revoked |
//! | 40 access rule | principal, 0, resource | operations | when granted or revoked |
//! | 41 quota | principal | limits | when set |
//! | 42 replica set | shard | generations of the replicas, those that leave, the first voters | by its moves; absent until the first |
//! | 43 store history | node id | when its store was last replaced, and earlier stores that may return | by `ReplaceStore` and `JoinNode` |
//! | 44 node state | node id | whether it drains or is removed, and when it was last removed | by its changes; absent until the first |
//! | 45 shard move | shard | origin, reason and start of the running move; whether the shard is pinned | by `StartMoves`, until the move ends and the shard is not pinned |
//! | 46 registry | | global settings, highest schema id | by a new definition, and when set |
//! | 47 subject | name | settings, revision, highest version | by that subject's changes; never deleted |
//! | 48 subject version | subject, 0, version | schema id, labels, time, whether it is soft-deleted | when registered or soft-deleted |
//! | 49 schema | schema id | format, text, references, fingerprint | with its first version, until its last is removed |
//! | 50 Kafka address | node id | advertised `host:port`, then `,name=host:port` for each named listener | by `SetKafkaAddress`, until the listener is disabled or the node is removed |
//! | 51 password | mechanism, principal | salt, iterations, stored key, server key | by `SetPassword` |
//! | 52 Kafka rule | principal, 0, resource | operations that only Kafka has | by `ChangeKafkaRule` |
//! | 53 schedule | name | topic id, partition, record, rule, creator | by `CreateSchedule`, until it or its topic is deleted |
//! | 54 schedule progress | name | next time, last run, last error | with row 53, and by `SetScheduleProgress` |
//! | 55 group configs | group | Kafka configs, as they were set | by `SetGroupConfigs`, until the last one is removed |
//! | 56 queue definition | group | revision, policy, settings, pause, topics | by `SetQueueGroup`, until its last topic is detached or deleted |
//! | 57 schedule options | name | expiry, whether it follows its key, cron dialect | by `PutSchedule`, with rows 53 and 54 |
//! | 58 ACL | principal, 0, resource | allowed operations with Kafka's meaning, denied operations | by `ChangeAcls`, which also writes rows 40 and 52 |
//! | 59 quota entry | principal, 0, client id | optional limits | by `ChangeQuota`, unless row 41 can represent the quota |
//! | 60 password generation | mechanism, principal | a number that identifies the password across changes | by `PutPassword`, until the password is deleted |
//! | 61 topic growth | topic id | earlier partition counts, each with the time until which it matters | by `GrowTopic`, until the topic is deleted |
//! | 62 retirement | | remaining grace period, last restore point, successor | by `SetRetirement`, while the cluster is retired |
//! | 63 awaiting replicas | topic id | nothing | by `SetAwaitingReplicas`, until it has them or is deleted |
//! | 64 coordinator | | log time, counters, last epoch of groups that are gone | by every command |
//! | 65 group | name | epoch, pause, since when it is empty | by that group's epochs |
//! | 66 group member | group, 0, member | identity and subscription | when it joins, resubscribes, goes away |
//! | 67 group holding | group, 0, member | assigned partitions and target | when its partitions move |
//! | 68 group offset | group, 0, topic id, partition | offset commit | by each |
//! | 69 known topic | name | a topic by the latest metadata | by topic metadata, as long as a member subscribes to it |
//! | 70 topic pattern | pattern | topics that it matches | by topic metadata, as long as a member has it |
//! | 71 transaction in a group | group, 0, producer id | transactional id, epoch, whether it is open, when last touched | by its offsets and its marker |
//! | 72 pending offset | group, 0, producer id, topic id, partition | offset commit, and the command that brought it | by each, until its marker |
//! | 73 unsubscribed topic | group, 0, topic id | since when no member subscribes to it, though the group has offsets of it | when offsets are expired |
//! | 74 group filter | name | the text of the filter | by `SetFilter` and `InitFilter`, until it is removed |
//! | 75 classic group | name | state, generation, protocol, leader | by each phase of a rebalance |
//! | 76 classic member | group, 0, member | instance id, client, timeouts, protocols | by a join that changes them |
//! | 77 classic progress | group, 0, member | ticket of the waiting request, whether it has synced | by joins and syncs |
//! | 78 classic assignment | group, 0, member | opaque bytes | by the leader's sync |
//! | 79 reserved member | group, 0, member | session timeout | by a join without a member id, until the next join |
//! | 80 Kafka group | name | | by its first KIP-848 member, until the group is deleted |
//! | 81 Kafka member | group, 0, member | the matches of its pattern that it may describe | with row 66 of a KIP-848 member |
//! | 82 classic session | group, 0, member | row 76, generation, revision | by the joins of a classic member of a mixed group |
//! | 96 transaction | transactional id | producer, epochs, state, times | by its changes |
//! | 97 transaction's partition | transactional id, 0, shard | topic id, partition | when it joins, until it has its marker |
//! | 98 transaction's group | transactional id, 0, group | | when it joins, until it has its marker |
//! | 99 settlement request | transactional id, 0, digest | queue group, number of settlements, whether it is confirmed | when registered or confirmed, until the decision |
//! | 100 Kafka holder | transactional id | the identity that it claimed | by `InitKafka`, until a gRPC producer takes the id over |
//! | 112 pending settlement | group, 0, offset | producer id, outcome, backoff after an abort, delivery time | by `Stage`, until its marker |
//! | 113 highest timestamp | | highest record timestamp so far | by an append that raises it |
//! | 114 continuous producer | producer id | | by a transactional Kafka batch, while its sequence continues across markers |
//! | 115 seal position | | first offset that is read from the log, end of the chunks, highest chunk id | by `Seal` and `DropChunks` |
//! | 116 chunk | end offset | id, range, times, size, record count, hash | by `Seal`, until it is replaced, trimmed or dropped |
//! | 117 start of message ids | | first offset whose ids count, which is below the log start | by `TrimKeepingIds`, until another kind of trim |
//! | 118 remote chunk | end offset | as row 116 | by `SealRemote`, until it is replaced or trimmed |
//! | 119 queue tracking | group | entry and reach at its start, first offset with known fates | by the first `Define` |
//! | 120 queue lease | group, 0, end offset | first offset, term, worker, times | before a delivery or an extension, until the delivery ends |
//! | 121 queue fate | group, 0, end offset | first offset; cancelled, skipped, or dead with its last row 27 | when settled, until reopened or evicted |
//! | 122 parked jobs | group | counters, first offset, version, ranges to delete | by `Park`, seeks and trims |
//! | 123 resident job | group, 0, offset | fields of its record, its copy | by `Park`, until the job is settled or parked |
//! | 124 waiting key | group, 0, hash of the key | | by `Park`, while the key's first parked job may be blocked |
//! | 125 history | | time from which records may be lost, skipped ranges of offsets | by `StartHistory`, until a trim passes the ranges |
//! | 126 queue attempts | group | last acknowledgement, failures since then, last error | by each attempt, until the group is deleted |

use crate::encoding::{Field, Reader};
use crate::outcome::Broken;
use bytes::Bytes;
use flotilla_types::{StateWrite, WriteSet};

/// The first byte of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RowKind {
    Position = 1,
    Mark = 2,
    Level = 3,
    Partition = 16,
    PartitionSettings = 17,
    Checkpoint = 18,
    Producer = 19,
    MessageIds = 20,
    OpenTransaction = 21,
    AbortedTransaction = 22,
    UndecidedIds = 23,
    Queue = 24,
    QueuePolicy = 25,
    QueueSettled = 26,
    QueueRecord = 27,
    QueueDropped = 28,
    TimeResets = 29,
    QueuePause = 30,
    QueueSettings = 31,
    Controller = 32,
    Node = 33,
    Topic = 34,
    PlacedPartition = 35,
    Feature = 36,
    Setting = 37,
    PlacedCoordinator = 38,
    Token = 39,
    AccessRule = 40,
    Quota = 41,
    ReplicaSet = 42,
    StoreHistory = 43,
    NodeState = 44,
    ShardMove = 45,
    Registry = 46,
    Subject = 47,
    SubjectVersion = 48,
    Schema = 49,
    KafkaAddress = 50,
    Password = 51,
    KafkaRule = 52,
    Schedule = 53,
    ScheduleProgress = 54,
    GroupConfigs = 55,
    QueueDefinition = 56,
    ScheduleOptions = 57,
    Acl = 58,
    QuotaEntry = 59,
    PasswordGeneration = 60,
    TopicGrowth = 61,
    Retirement = 62,
    AwaitingReplicas = 63,
    Coordinator = 64,
    Group = 65,
    GroupMember = 66,
    GroupHolding = 67,
    GroupOffset = 68,
    KnownTopic = 69,
    TopicPattern = 70,
    GroupTransaction = 71,
    PendingOffset = 72,
    UnsubscribedTopic = 73,
    GroupFilter = 74,
    ClassicGroup = 75,
    ClassicMember = 76,
    ClassicProgress = 77,
    ClassicAssignment = 78,
    ReservedMember = 79,
    KafkaGroup = 80,
    KafkaMember = 81,
    ClassicSession = 82,
    Transaction = 96,
    TransactionPartition = 97,
    TransactionGroup = 98,
    SettlementRequest = 99,
    KafkaHolder = 100,
    QueuePending = 112,
    MaxTimestamp = 113,
    ContinuousProducer = 114,
    SealPosition = 115,
    Chunk = 116,
    MessageIdsStart = 117,
    RemoteChunk = 118,
    QueueTracking = 119,
    QueueLease = 120,
    QueueFate = 121,
    QueueParking = 122,
    QueueResident = 123,
    QueueKey = 124,
    History = 125,
    QueueAttempts = 126,
}

impl RowKind {
    const ALL: [Self; 90] = [
        Self::Position,
        Self::Mark,
        Self::Level,
        Self::Partition,
        Self::PartitionSettings,
        Self::Checkpoint,
        Self::Producer,
        Self::MessageIds,
        Self::OpenTransaction,
        Self::AbortedTransaction,
        Self::UndecidedIds,
        Self::Queue,
        Self::QueuePolicy,
        Self::QueueSettled,
        Self::QueueRecord,
        Self::QueueDropped,
        Self::TimeResets,
        Self::QueuePause,
        Self::QueueSettings,
        Self::Controller,
        Self::Node,
        Self::Topic,
        Self::PlacedPartition,
        Self::Feature,
        Self::Setting,
        Self::PlacedCoordinator,
        Self::Token,
        Self::AccessRule,
        Self::Quota,
        Self::ReplicaSet,
        Self::StoreHistory,
        Self::NodeState,
        Self::ShardMove,
        Self::Registry,
        Self::Subject,
        Self::SubjectVersion,
        Self::Schema,
        Self::KafkaAddress,
        Self::Password,
        Self::KafkaRule,
        Self::Schedule,
        Self::ScheduleProgress,
        Self::GroupConfigs,
        Self::QueueDefinition,
        Self::ScheduleOptions,
        Self::Acl,
        Self::QuotaEntry,
        Self::PasswordGeneration,
        Self::TopicGrowth,
        Self::Retirement,
        Self::AwaitingReplicas,
        Self::Coordinator,
        Self::Group,
        Self::GroupMember,
        Self::GroupHolding,
        Self::GroupOffset,
        Self::KnownTopic,
        Self::TopicPattern,
        Self::GroupTransaction,
        Self::PendingOffset,
        Self::UnsubscribedTopic,
        Self::GroupFilter,
        Self::ClassicGroup,
        Self::ClassicMember,
        Self::ClassicProgress,
        Self::ClassicAssignment,
        Self::ReservedMember,
        Self::KafkaGroup,
        Self::KafkaMember,
        Self::ClassicSession,
        Self::Transaction,
        Self::TransactionPartition,
        Self::TransactionGroup,
        Self::SettlementRequest,
        Self::KafkaHolder,
        Self::QueuePending,
        Self::MaxTimestamp,
        Self::ContinuousProducer,
        Self::SealPosition,
        Self::Chunk,
        Self::MessageIdsStart,
        Self::RemoteChunk,
        Self::QueueTracking,
        Self::QueueLease,
        Self::QueueFate,
        Self::QueueParking,
        Self::QueueResident,
        Self::QueueKey,
        Self::History,
        Self::QueueAttempts,
    ];
}

/// The first byte of every value this build writes.
const VERSION: u8 = 1;
/// Fits the rows that an append writes, of which a producer's is the largest.
const VALUE_CAPACITY: usize = 192;

/// A row as it is read: its kind, the key after the kind, the value with its version.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    pub kind: RowKind,
    pub id: &'a [u8],
    value: &'a [u8],
}

impl<'a> Row<'a> {
    pub fn read(key: &'a [u8], value: &'a [u8]) -> Result<Self, Broken> {
        let (number, id) = key.split_first().ok_or_else(|| Broken::new("a state row has an empty key"))?;
        let kind = RowKind::ALL.into_iter().find(|kind| *kind as u8 == *number);
        let kind =
            kind.ok_or_else(|| Broken::new(format!("state row kind {number} is unknown to this build")))?;
        Ok(Self { kind, id, value })
    }

    /// The value, whole.
    pub fn value<T: Field>(&self) -> Result<T, Broken> {
        let kind = self.kind;
        match self.value.split_first() {
            Some((&VERSION, fields)) => {
                let mut reader = Reader::new(fields);
                let value = T::take(&mut reader).and_then(|value| reader.end().map(|()| value));
                value.map_err(|bad| Broken::new(format!("state row {kind:?} has {}", bad.0)))
            }
            Some((version, _)) => {
                Err(Broken::new(format!("state row {kind:?} has version {version}, unknown to this build")))
            }
            None => Err(Broken::new(format!("state row {kind:?} is empty"))),
        }
    }

    /// A key that is one number.
    pub fn id_u64(&self) -> Result<u64, Broken> {
        self.id.try_into().map(u64::from_be_bytes).map_err(|_| self.bad_key())
    }

    /// A key that is one small number.
    pub fn id_u32(&self) -> Result<u32, Broken> {
        self.id.try_into().map(u32::from_be_bytes).map_err(|_| self.bad_key())
    }

    /// A key that is a name.
    pub fn id_text(&self) -> Result<String, Broken> {
        std::str::from_utf8(self.id).map(str::to_owned).map_err(|_| self.bad_key())
    }

    /// A key that is the kind alone.
    pub fn id_none(&self) -> Result<(), Broken> {
        if self.id.is_empty() { Ok(()) } else { Err(self.bad_key()) }
    }

    /// A row of another kind of shard.
    pub fn misplaced(&self) -> Broken {
        Broken::new(format!("state row {:?} does not belong to this kind of shard", self.kind))
    }

    pub fn bad_key(&self) -> Broken {
        Broken::new(format!("state row {:?} has a key of {} bytes, unreadable", self.kind, self.id.len()))
    }
}

/// The key of one row.
pub fn key(kind: RowKind, id: &[u8]) -> Bytes {
    let mut key = Vec::with_capacity(1 + id.len());
    key.push(kind as u8);
    key.extend_from_slice(id);
    key.into()
}

/// The value of one row.
pub fn value(fields: &impl Field) -> Bytes {
    encode_value(fields, Vec::new())
}

fn encode_value(fields: &impl Field, mut value: Vec<u8>) -> Bytes {
    value.push(VERSION);
    fields.put(&mut value);
    value.into()
}

/// One row of a whole state.
pub fn row(kind: RowKind, id: &[u8], fields: &impl Field) -> (Bytes, Bytes) {
    (key(kind, id), value(fields))
}

/// Adds a written row to a change set.
pub fn put(changes: &mut WriteSet, kind: RowKind, id: &[u8], fields: &impl Field) {
    let value = encode_value(fields, Vec::with_capacity(VALUE_CAPACITY));
    changes.state.push(StateWrite { key: key(kind, id), value: Some(value) });
}

/// Adds a deleted row to a change set.
pub fn delete(changes: &mut WriteSet, kind: RowKind, id: &[u8]) {
    changes.state.push(StateWrite { key: key(kind, id), value: None });
}
