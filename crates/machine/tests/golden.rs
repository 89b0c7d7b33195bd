//! Formats stay: every command and row that any build wrote can be read, and this build writes the same.
//!
//! Lines are a name and hex digits. With `MACHINE_TESTDATA=write` they are written anew, which is right only
//! for what no release has written yet.

use crate::harness::{Checked, batch};
use flotilla_machine::controller::{self, MembershipReport, MoveReason, NodeSpec, NodeState, PlannedMove};
use flotilla_machine::groups::{
    self, Assignor, Join, OffsetCommit, Overdue, Subscription, TopicInfo, TopicMetadata,
};
use flotilla_machine::partitions::{Marker, Settings};
use flotilla_machine::transactions::{self, Init, Participant};
use flotilla_machine::{Append, Command, Kind, Malformed, Shard};
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{
    ClusterId, Compression, FeatureLevel, Generation, GroupEpoch, GroupId, InstanceId, LogIndex, MemberId,
    NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Quota, ReplicaId, ShardId, StoreId, Term,
    TokenHash, TokenId, TopicId, TopicName, TransactionalId,
};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

fn node(id: u32) -> NodeSpec {
    NodeSpec {
        id: NodeId(id),
        peer: format!("n{id}:7501"),
        client: format!("n{id}:7401"),
        rack: (id != 2).then(|| "a".to_owned()),
    }
}

fn full_append() -> Append {
    let header = batch(3, Some((7, 2, 41)));
    Append {
        append_time: 1_700_000_000_000,
        expected_offset: Some(Offset(9)),
        batch: flotilla_types::BatchHeader { compression: Compression::Zstd, schema_id: Some(5), ..header },
        body_bytes: 4096,
        message_ids: vec![(0, 1), (2, u128::MAX)],
        dedup_window_ms: Some(60_000),
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    }
}

fn config() -> TopicSettings {
    TopicSettings {
        retention: Some(Retention::For(Duration::new(3600, 5))),
        retention_bytes: Some(1 << 30),
        max_batch_bytes: Some(4096),
        dedup_window: Some(Duration::from_secs(60)),
        trace_sample_ratio: Some(0.01),
        ..TopicSettings::default()
    }
}

/// Every kind of command, with its fields set and, where it has some, absent.
fn commands() -> Vec<(&'static str, Command)> {
    use controller::Command as C;
    let name = TopicName::new("orders").unwrap();
    let labels = BTreeMap::from([("team".to_owned(), "blue".to_owned()), ("zone".to_owned(), String::new())]);
    let placement = vec![vec![NodeId(1), NodeId(2)], vec![NodeId(2)]];
    let c = Command::Controller;
    vec![
        ("append", Command::Append(full_append())),
        ("append-plain", Command::Append(crate::harness::append(1, 0))),
        ("trim", Command::Trim { log_start: Offset(77), now: 1_700_000_000_001 }),
        ("checkpoint", Command::Checkpoint { now: -1 }),
        ("audit", Command::Audit { at: LogIndex(4096), chain: u128::MAX - 1 }),
        ("configure", Command::Configure(Settings::default())),
        ("bootstrap", c(C::Bootstrap { cluster: ClusterId::from_number(42), nodes: vec![node(1), node(2)] })),
        ("register-node", c(C::RegisterNode { node: node(1), store: StoreId::from_number(43) })),
        ("update-node", c(C::Old(controller::OldCommand::UpdateNode { node: node(2) }))),
        ("retire-node", c(C::Old(controller::OldCommand::RetireNode { node: NodeId(3) }))),
        (
            "create-topic",
            c(C::CreateTopic {
                name: name.clone(),
                config: config(),
                labels: labels.clone(),
                placement: placement.clone(),
                now: 5,
                request: 99,
            }),
        ),
        (
            "create-topic-plain",
            c(C::CreateTopic {
                name,
                config: TopicSettings::default(),
                labels: BTreeMap::new(),
                placement: placement.clone(),
                now: 6,
                request: 0,
            }),
        ),
        (
            "update-topic",
            c(C::UpdateTopic {
                topic: TopicId(2),
                config: TopicSettings { retention: Some(Retention::Unlimited), ..TopicSettings::default() },
                labels,
            }),
        ),
        (
            "add-partitions",
            c(C::Old(controller::OldCommand::AddPartitions { topic: TopicId(2), from: 2, placement })),
        ),
        ("delete-topic", c(C::DeleteTopic { topic: TopicId(2) })),
        (
            "place-replicas",
            c(C::PlaceReplicas {
                shard: ShardId(1024),
                from: Some(vec![NodeId(1), NodeId(2)]),
                replicas: vec![NodeId(2), NodeId(1)],
            }),
        ),
        ("allocate-producer-ids", c(C::AllocateProducerIds { count: 1000 })),
        ("set-feature", c(C::SetFeature { name: "transactions".to_owned(), level: 2 })),
        ("set-setting", c(C::SetSetting { name: "x".to_owned(), value: Some("y".to_owned()) })),
        ("set-setting-default", c(C::SetSetting { name: "x".to_owned(), value: None })),
    ]
}

fn subscription() -> Subscription {
    Subscription {
        topics: [TopicName::new("bills").unwrap(), TopicName::new("orders").unwrap()].into(),
        pattern: Some("ord.*".to_owned()),
        assignor: Some(Assignor::Range),
        rack: Some("a".to_owned()),
        rebalance_timeout_ms: 45_000,
        client: "tests".to_owned(),
    }
}

fn metadata() -> TopicMetadata {
    let racks = vec![["a".to_owned(), "b".to_owned()].into(), ["b".to_owned()].into()];
    let orders = TopicInfo { id: TopicId(7), partitions: 4, racks };
    TopicMetadata {
        as_of: LogIndex(9),
        topics: [(TopicName::new("orders").unwrap(), Some(orders)), (TopicName::new("bills").unwrap(), None)]
            .into(),
        patterns: [("ord.*".to_owned(), [TopicName::new("orders").unwrap()].into())].into(),
        gone: [TopicId(3)].into(),
    }
}

/// Every kind of command for groups, in an order in which each has an effect.
fn group_commands() -> Vec<(&'static str, Command)> {
    use groups::Command as C;
    let group = || GroupId::new("g.1").unwrap();
    let member = |name: &str| MemberId::new(name).unwrap();
    let (a, now) = (|| member("a"), 1_700_000_000_000);
    let join = |name: &str, instance: Option<&str>| {
        C::Join(Box::new(Join {
            group: group(),
            member: member(name),
            instance: instance.map(|name| InstanceId::new(name).unwrap()),
            holder_gone: false,
            subscription: subscription(),
            peer: "10.0.0.1:5000".to_owned(),
            members_max: 1000,
            metadata: metadata(),
            now,
        }))
    };
    let plain =
        Subscription { topics: [TopicName::new("orders").unwrap()].into(), ..Subscription::default() };
    let offset = |partition| OffsetCommit {
        topic: TopicId(7),
        partition: PartitionId(partition),
        offset: Offset(41),
        leader_epoch: Some(Term(3)),
        metadata: "m\u{e9}tadata".to_owned(),
    };
    let owned = [(TopicId(7), [PartitionId(2), PartitionId(3)].into())].into();
    let by = Some((a(), GroupEpoch(1)));
    let bare = OffsetCommit { leader_epoch: None, metadata: String::new(), ..offset(0) };
    let commands = vec![
        ("group-join", join("a", Some("i-1"))),
        (
            "group-commit",
            C::Commit { group: group(), member: by, number: 5, offsets: vec![offset(0), offset(2)], now },
        ),
        ("group-join-second", join("b", None)),
        (
            "group-acknowledge",
            C::Acknowledge {
                group: group(),
                member: a(),
                epoch: GroupEpoch(1),
                revision: LogIndex(3),
                owned,
                now,
            },
        ),
        (
            "group-resubscribe",
            C::Resubscribe {
                group: group(),
                member: member("b"),
                epoch: GroupEpoch(2),
                subscription: plain,
                metadata: TopicMetadata { as_of: LogIndex(9), ..TopicMetadata::default() },
                now,
            },
        ),
        ("group-seek", C::Seek { group: group(), offsets: vec![offset(3)], now }),
        ("group-leave", C::Leave { group: group(), member: a(), epoch: GroupEpoch(4), temporary: true, now }),
        ("group-configure", C::Configure { group: group(), paused_until: Some(now + 1), now }),
        ("group-topics-changed", C::TopicsChanged { metadata: metadata(), now }),
        (
            "group-commit-by-nobody",
            C::Commit {
                group: GroupId::new("h").unwrap(),
                member: None,
                number: 0,
                offsets: vec![bare],
                now,
            },
        ),
        ("group-expire-offsets", C::ExpireOffsets { retention_ms: 1000, now }),
    ];
    let expire = |cause| C::Expire { group: group(), member: member("c"), epoch: GroupEpoch(4), cause, now };
    let last = vec![
        ("group-expire", expire(Overdue::Session)),
        ("group-expire-revocation", expire(Overdue::Revocation)),
        ("group-expire-poll", expire(Overdue::Poll)),
        ("group-delete", C::Delete { group: GroupId::new("x").unwrap(), force: true, now }),
    ];
    commands.into_iter().chain(last).map(|(name, command)| (name, Command::Group(command))).collect()
}

/// Appends within transactions. They leave one open, with undecided message ids, and one aborted.
fn transactional_appends() -> Vec<(&'static str, Command)> {
    let append = |producer, ids: &[(u32, u128)], id: &str| {
        let header = batch(3, Some((producer, 1, 0)));
        Command::Append(Append {
            expected_offset: None,
            batch: flotilla_types::BatchHeader { transactional: true, ..header },
            message_ids: ids.to_vec(),
            joins: Some(TransactionalId::new(id).unwrap()),
            ..full_append()
        })
    };
    let end = |producer, commit| {
        Command::EndTransaction(Marker {
            producer: ProducerId(producer),
            epoch: ProducerEpoch(1),
            commit,
            now: 1_700_000_000_002,
        })
    };
    vec![
        ("append-joining", append(70, &[], "copier-1")),
        ("end-transaction-abort", end(70, false)),
        ("append-joining-with-ids", append(71, &[(1, 77)], "copier-2")),
        ("end-transaction-commit", end(72, true)),
    ]
}

/// Commands for transactions. One stays open, with a partition, a group and its pending offsets.
fn transaction_commands() -> Vec<(&'static str, Command)> {
    use transactions::Command as C;
    let (id, now) = (|| TransactionalId::new("copier-1").unwrap(), 1_700_000_000_003);
    let group = || GroupId::new("g.1").unwrap();
    let init = |claim| {
        C::Init(Box::new(Init {
            id: id(),
            timeout_ms: 60_000,
            claim,
            request: 0xfeed,
            fresh: Some(ProducerId(70)),
            now,
        }))
    };
    let (producer, epoch) = (ProducerId(70), ProducerEpoch(1));
    let at = |shard| Participant { shard: ShardId(shard), topic: TopicId(7), partition: PartitionId(2) };
    let join = |epoch| C::Join {
        id: id(),
        producer,
        epoch,
        partitions: vec![at(1026), at(1027)],
        groups: [group()].into(),
        now,
    };
    let offset = OffsetCommit {
        topic: TopicId(7),
        partition: PartitionId(2),
        offset: Offset(41),
        leader_epoch: Some(Term(3)),
        metadata: String::new(),
    };
    let pending = |epoch, member| groups::Command::CommitPending {
        group: GroupId::new("h").unwrap(),
        transaction: id(),
        producer,
        producer_epoch: epoch,
        member,
        number: 9,
        offsets: vec![offset.clone()],
        now,
    };
    let ended = |commit| groups::Command::EndTransaction {
        group: GroupId::new("h").unwrap(),
        producer,
        epoch,
        commit,
        now,
    };
    let settled = C::Settled {
        id: id(),
        epoch,
        partitions: [ShardId(1026), ShardId(1027)].into(),
        groups: [group()].into(),
        now,
    };
    let (t, g) = (Command::Transaction, Command::Group);
    vec![
        ("transaction-init", t(init(None))),
        ("transaction-init-claim", t(init(Some((producer, ProducerEpoch(0)))))),
        ("transaction-join", t(join(epoch))),
        ("group-commit-pending", g(pending(epoch, None))),
        ("transaction-end", t(C::End { id: id(), producer, epoch, commit: true, now })),
        ("group-end-transaction", g(ended(true))),
        ("transaction-settled", t(settled)),
        ("transaction-join-next", t(join(ProducerEpoch(2)))),
        ("transaction-time-out", t(C::TimeOut { id: id(), epoch, now })),
        ("transaction-forget", t(C::Forget { retention_ms: 1, now })),
        ("group-commit-pending-next", g(pending(ProducerEpoch(2), None))),
        (
            "group-commit-pending-by-member",
            g(pending(ProducerEpoch(2), Some((MemberId::new("a").unwrap(), GroupEpoch(1))))),
        ),
        ("transaction-abort", t(C::Abort { id: TransactionalId::new("copier-9").unwrap(), now })),
    ]
}

/// Commands about topics to which groups do not subscribe any more.
fn unsubscribed_commands() -> Vec<(&'static str, Command)> {
    use groups::Command as C;
    let (group, now) = (GroupId::new("h").unwrap(), 1_700_000_000_000);
    let partitions = [PartitionId(2)].into();
    vec![
        ("group-expire-topics", Command::Group(C::ExpireTopics { retention_ms: 1000, now })),
        (
            "group-delete-offsets",
            Command::Group(C::DeleteOffsets { group, topic: TopicId(7), partitions, now }),
        ),
    ]
}

/// Commands about tokens, access rules and quotas.
fn access_commands() -> Vec<(&'static str, Command)> {
    use controller::Command as C;
    let (principal, now) = (|| "billing".to_owned(), 1_700_000_000_000);
    let (resource, operations) = ("topic:orders.*".parse().unwrap(), "read,write".parse().unwrap());
    let token = |id, expires_at, replaces| C::CreateToken {
        id: TokenId(id),
        principal: principal(),
        hash: TokenHash([id as u8; 32]),
        expires_at,
        replaces,
        now,
    };
    let revoke = C::Old(controller::OldCommand::Revoke {
        principal: "*".to_owned(),
        resource: "cluster".parse().unwrap(),
        operations: "admin".parse().unwrap(),
    });
    let quota = Quota { produce_bytes: 1 << 20, fetch_bytes: 0, requests: 100 };
    let commands = [
        ("create-token", token(1, None, None)),
        ("create-token-replacing", token(2, Some(now + 2), Some((TokenId(1), now + 1)))),
        ("revoke-token", C::RevokeToken { id: TokenId(1), now }),
        ("grant", C::Grant { principal: principal(), resource, operations }),
        ("revoke", revoke),
        ("set-quota", C::SetQuota { principal: principal(), quota }),
    ];
    commands.map(|(name, command)| (name, Command::Controller(command))).into()
}

/// Commands that move replicas and change the nodes.
fn membership_commands() -> Vec<(&'static str, Command)> {
    use MoveReason::{Balance, Cancel, DiskUsage, Drain, Manual, NodeDown, Racks, ReplicationFactor};
    use controller::Command as C;
    let (shard, store, two) = (ShardId(1024), StoreId::from_number(44), NodeId(2));
    let replica = ReplicaId { node: two, generation: Generation(3) };
    let report = MembershipReport {
        shard,
        version: LogIndex(9),
        voters: [ReplicaId::first(NodeId(1))].into(),
        learners: [replica].into(),
    };
    let moves = [Manual, Drain, ReplicationFactor, Cancel, NodeDown, Racks, DiskUsage, Balance]
        .map(|reason| PlannedMove { shard, from: vec![NodeId(1)], to: vec![two], reason });
    let set = |state| C::SetNodeState { nodes: vec![two], state };
    let commands = [
        ("move-replicas", C::MoveReplicas { shard, from: vec![NodeId(1)], to: vec![two] }),
        ("report-membership", C::ReportMembership { reports: vec![report] }),
        ("replace-store", C::ReplaceStore { node: two, store, last_batch: Some(8), replaced_batch: 9 }),
        ("join-node", C::JoinNode { node: node(3), store }),
        ("set-node-active", set(NodeState::Active)),
        ("set-node-draining", set(NodeState::Draining)),
        ("set-node-removing", set(NodeState::Removing)),
        ("set-node-removed", set(NodeState::Removed)),
        ("set-node-approved", set(NodeState::Approved)),
        ("remove-node", C::RemoveNode { node: two }),
        ("place-controller", C::PlaceController { voters: vec![NodeId(1), two] }),
        ("start-moves", C::StartMoves { moves: moves.into(), now: 5 }),
        ("unpin", C::Unpin { shard }),
        ("rebuild-replica", C::RebuildReplica { shard, replica }),
    ];
    commands.map(|(name, command)| (name, Command::Controller(command))).into()
}

fn filter_commands() -> Vec<(&'static str, Command)> {
    let (group, filter, now) = (GroupId::new("h").unwrap(), "h".to_owned(), 1_700_000_000_000);
    let set =
        groups::Command::SetFilter { group: group.clone(), filter: Some(filter.clone()), create: true, now };
    let init = groups::Command::InitFilter { group, filter, now };
    vec![("group-set-filter", Command::Group(set)), ("group-init-filter", Command::Group(init))]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut out, byte| {
        write!(out, "{byte:02x}").unwrap();
        out
    })
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn kafka_access_commands() -> Vec<(&'static str, Command)> {
    use controller::Command as C;
    let principal = || "billing".to_owned();
    let commands = [
        (
            "alter-quota",
            C::Old(controller::OldCommand::AlterQuota {
                principal: principal(),
                produce_bytes: Some(1),
                fetch_bytes: None,
            }),
        ),
        (
            "set-password",
            C::SetPassword {
                principal: principal(),
                mechanism: flotilla_types::scram::Mechanism::Sha512,
                credential: Some(flotilla_types::scram::Credential {
                    salt: vec![1],
                    iterations: 4096,
                    stored_key: vec![2],
                    server_key: vec![3],
                }),
            },
        ),
        (
            "change-kafka-rule",
            C::Old(controller::OldCommand::ChangeKafkaRule {
                principal: principal(),
                resource: "topic:a*".parse().unwrap(),
                granted: flotilla_types::access::KafkaOperations(2),
                revoked: flotilla_types::access::KafkaOperations(4),
            }),
        ),
    ];
    commands.map(|(name, command)| (name, Command::Controller(command))).into()
}

fn job_commands() -> Vec<(&'static str, Command)> {
    use controller::{Command as Control, ScheduleDefinition, ScheduleProgress};
    use flotilla_machine::queue::{Command as Queue, Policy, Setting, Settings};
    use flotilla_types::schedule::Recurrence;
    let (group, created, now) = (GroupId::new("workers").unwrap(), LogIndex(12), 1_700_000_000_000);
    let create = |recurrence| {
        let (key, headers, creator) = (Some(vec![1]), vec![("a".to_owned(), vec![2])], "billing".to_owned());
        let definition = ScheduleDefinition {
            topic: TopicId(7),
            partition: PartitionId(1),
            key,
            value: None,
            headers,
            recurrence,
            creator,
        };
        Control::CreateSchedule {
            name: "tick".to_owned(),
            definition: definition.into(),
            next: Some(now),
            request: 3,
        }
    };
    let cron = Recurrence::Cron { expression: "0 3 * * *".to_owned(), zone: "UTC".to_owned() };
    let progress = ScheduleProgress { next: None, last_run: Some(now), error: Some("denied".to_owned()) };
    let values = BTreeMap::from([("a".to_owned(), Some("1".to_owned())), ("b".to_owned(), None)]);
    let settings = Settings::default().with(&[
        Setting::PriorityBy("header:priority".parse().ok()),
        Setting::FairBy("key".parse().ok()),
        Setting::MaxInFlightPerTenant(Some(5)),
        Setting::StartAfter(Some(now)),
    ]);
    let ranges = vec![(Offset(3), Offset(5))];
    let control = [
        ("create_schedule_every", create(Recurrence::Every(Duration::from_secs(5)))),
        ("create_schedule_cron", create(cron)),
        (
            "set_schedule_progress",
            Control::SetScheduleProgress { name: "tick".to_owned(), created, next: Some(now), progress },
        ),
        ("delete_schedule", Control::DeleteSchedule { created }),
        ("set_group_configs", Control::SetGroupConfigs { group: group.clone(), values }),
    ];
    let queue = [
        ("cancel", Queue::Cancel { group: group.clone(), created, ranges, now }),
        (
            "create_at",
            Queue::Old(flotilla_machine::queue::OldCommand::CreateAt {
                group,
                settings,
                policy: Policy::default(),
                paused_until: None,
                start: Offset(9),
                now,
            }),
        ),
    ];
    let control = control.map(|(name, command)| (name, Command::Controller(command)));
    control.into_iter().chain(queue.map(|(name, command)| (name, Command::Queue(command)))).collect()
}

fn level_16_controller_commands(topic: TopicId) -> Vec<Command> {
    use controller::{Command as Control, GroupRecord, PutSchedule, ScheduleDefinition};
    use flotilla_types::schedule::{Recurrence, ScheduleOptions};
    let definition = ScheduleDefinition {
        topic,
        partition: PartitionId(1),
        key: Some(vec![1]),
        value: None,
        headers: Vec::new(),
        recurrence: Recurrence::Every(Duration::from_secs(5)),
        creator: "billing".to_owned(),
    };
    let put = |request, replaces| {
        let options = ScheduleOptions {
            expire_after: Some(Duration::from_secs(60)),
            follows_key: true,
            is_debian_cron: false,
        };
        let (name, definition) = ("tick".to_owned(), definition.clone().into());
        Control::PutSchedule(Box::new(PutSchedule {
            name,
            definition,
            options,
            next: Some(9),
            request,
            replaces,
        }))
    };
    let record = GroupRecord { topics: BTreeMap::from([(topic, Some(8))]), ..GroupRecord::default() };
    let set = Control::SetQueueGroup { group: GroupId::new("workers").unwrap(), record: record.into() };
    let acls = Control::ChangeAcls(flotilla_types::access::AclChanges {
        remove: vec!["billing legacy:alter_configs cluster".parse().unwrap()],
        add: ["billing kafka:read topic:a*", "billing deny:write,kafka:two_phase_commit topic:a*"]
            .map(|acl| acl.parse().unwrap())
            .into(),
    });
    let quota = Control::ChangeQuota(flotilla_types::quota::QuotaChange {
        entity: flotilla_types::quota::QuotaEntity::new("billing", "export"),
        limits: flotilla_types::quota::QuotaLimits::from_each([Some(7), Some(0), None]),
        kept: [false, false, true],
    });
    let password = Control::PutPassword {
        principal: "billing".to_owned(),
        mechanism: flotilla_types::scram::Mechanism::Sha512,
        credential: flotilla_types::scram::Credential {
            salt: vec![1],
            iterations: 4096,
            stored_key: vec![2, 3],
            server_key: vec![4],
        },
    };
    [set, put(3, None), put(4, Some(3)), acls, quota, password].map(Command::Controller).into()
}

fn level_16_partition_commands() -> Vec<Command> {
    use flotilla_machine::queue::{
        Cause, Command as Queue, Definition, End, Lease, Setting, Settings, Settlement,
    };
    let (group, now, since) = (GroupId::new("workers").unwrap(), 1_000, LogIndex(0));
    let settings = Settings::default().with(&[
        Setting::HoldRetention(Some(false)),
        Setting::DeadLetters(Some(false)),
        Setting::CloseUsesAttempt(Some(true)),
    ]);
    let definition = Box::new(Definition { settings, paused_until: Some(5), ..Definition::default() });
    let lease = Lease {
        term: Term(1),
        holder: 7,
        worker: "w".to_owned(),
        delivered_at: 900,
        until: 2_000,
        duration_ms: 1_100,
        is_unconfirmed: true,
        sequence: 0,
    };
    let rejected =
        End::Rejected { cause: Cause::Rejected, reason: "bad".to_owned(), delivered_at: Some(900) };
    let settlements = vec![
        Settlement::Lease {
            records: (1..5).map(|offset| (Offset(offset), since)).collect(),
            lease: lease.into(),
        },
        Settlement::End { offset: Offset(3), since, how: End::Suspected { reason: "lost".to_owned() } },
        Settlement::End { offset: Offset(4), since, how: rejected },
        Settlement::Finish { from: Offset(4), to: Offset(5) },
    ];
    let settle = |settlements| Queue::Settle { group: group.clone(), settlements, reach: Offset(10), now };
    [
        Queue::Define { group: group.clone(), definition, start: Offset(1), now },
        settle(vec![Settlement::Reschedule { offset: Offset(5), ready_at: now + 50 }]),
        settle(settlements),
    ]
    .map(Command::Queue)
    .into()
}

#[test]
fn commands_and_rows_of_level_16_keep_their_bytes_and_their_level() {
    use flotilla_machine::level::{of_changes, of_command};
    let (cluster, mut partition) = (shards().remove(1), Checked::new(Kind::Partition));
    partition.apply(&Command::Append(crate::harness::append(10, 0))).unwrap();
    let mut text = String::new();
    for (mut checked, commands, kinds) in [
        (cluster, level_16_controller_commands(TopicId(4097)), &[56_u8, 57, 58, 59][..]),
        (partition, level_16_partition_commands(), &[27, 119, 120, 121][..]),
    ] {
        for command in commands {
            let bytes = command.encode();
            assert_eq!(of_changes(&checked.apply(&command).unwrap().changes), FeatureLevel::OLDEST);
            assert_eq!((Command::decode(&bytes), of_command(&bytes)), (Ok(command), FeatureLevel::OLDEST));
            writeln!(text, "command {} {}", bytes[1], hex(&bytes)).unwrap();
        }
        for (key, value) in checked.shard.rows().iter().filter(|(key, _)| kinds.contains(&key[0])) {
            writeln!(text, "row {} {} {}", key[0], hex(key), hex(value)).unwrap();
        }
        assert!(kinds.iter().all(|kind| text.contains(&format!("row {kind} "))), "{text}");
    }
    golden("level-16.golden", &text);
}

/// They leave a lease with a sequence, an expired delivery, a late acknowledgement and a duplicate.
fn level_17_queue_commands() -> [Command; 2] {
    use flotilla_machine::queue::{
        Command as Queue, Definition, End, LEASE_EXPIRED, Lease, Setting, Settings, Settlement,
    };
    let (group, now, since) = (GroupId::new("workers").unwrap(), 1_000, LogIndex(0));
    let settings = Settings::default().with(&[
        Setting::Unique(Some(true)),
        Setting::UnlimitedAttempts(Some(true)),
        Setting::ImmediateReleases(Some(1)),
        Setting::MaxReleases(Some(2)),
        Setting::IsolateAfter(Some(4)),
    ]);
    let definition = Box::new(Definition { settings, ..Definition::default() });
    let lease = Lease {
        term: Term(1),
        holder: 7,
        worker: "w".to_owned(),
        delivered_at: 900,
        until: 2_000,
        duration_ms: 1_100,
        is_unconfirmed: false,
        sequence: 3,
    };
    let end = |offset, how| Settlement::End { offset: Offset(offset), since, how };
    let expired = End::Failed { delay_ms: 0, reason: LEASE_EXPIRED.to_owned(), delivered_at: 900 };
    let settlements = vec![
        Settlement::Lease {
            records: (0..3).map(|offset| (Offset(offset), since)).collect(),
            lease: lease.into(),
        },
        end(1, expired.clone()),
        end(2, expired),
        end(2, End::Acknowledged),
        Settlement::Duplicates { from: Offset(0), to: Offset(4) },
    ];
    [
        Queue::Define { group: group.clone(), definition, start: Offset(0), now },
        Queue::Settle { group, settlements, reach: Offset(10), now },
    ]
    .map(Command::Queue)
}

#[test]
fn commands_and_rows_of_level_17_keep_their_bytes_and_their_level() {
    use flotilla_machine::level::{of_changes, of_command};
    let (topic, placement) = (TopicId(4097), vec![vec![NodeId(1)]]);
    let mut cluster = shards().remove(1);
    let from = cluster.shard.controller().unwrap().topic_by_id(topic).unwrap().1.partitions.len() as u32;
    let grow = controller::Command::GrowTopic { topic, from, placement, now: 5, until: 9 };
    let mut text = String::new();
    for (checked, command, kind) in [
        (&mut cluster, Command::Controller(grow), 61),
        (&mut Checked::new(Kind::Partition), Command::AdoptLevel(FeatureLevel(17)), 3),
        (&mut Checked::new(Kind::Coordinator), Command::AdoptLevel(FeatureLevel(17)), 3),
    ] {
        let bytes = command.encode();
        assert_eq!(of_changes(&checked.apply(&command).unwrap().changes), FeatureLevel::OLDEST);
        assert_eq!((Command::decode(&bytes), of_command(&bytes)), (Ok(command), FeatureLevel::OLDEST));
        let (key, value) = checked.shard.rows().into_iter().find(|(key, _)| key[0] == kind).unwrap();
        writeln!(text, "command {} {}\nrow {kind} {} {}", bytes[1], hex(&bytes), hex(&key), hex(&value))
            .unwrap();
    }
    let mut partition = Checked::new(Kind::Partition);
    partition.apply(&Command::AdoptLevel(FeatureLevel(17))).unwrap();
    partition.apply(&Command::Append(crate::harness::append(10, 0))).unwrap();
    for command in level_17_queue_commands() {
        let bytes = command.encode();
        partition.apply(&command).unwrap();
        assert_eq!((Command::decode(&bytes), of_command(&bytes)), (Ok(command), FeatureLevel::OLDEST));
        writeln!(text, "command {} {}", bytes[1], hex(&bytes)).unwrap();
    }
    for (key, value) in partition.shard.rows().iter().filter(|(key, _)| [27, 31, 120, 121].contains(&key[0]))
    {
        writeln!(text, "row {} {} {}", key[0], hex(key), hex(value)).unwrap();
    }
    golden("level-17.golden", &text);
    cluster.apply(&Command::Controller(controller::Command::DeleteTopic { topic })).unwrap();
    assert!(cluster.shard.rows().iter().all(|(key, _)| key[0] != 61));
}

#[test]
fn commands_and_rows_of_level_18_keep_their_bytes_and_their_level() {
    use flotilla_machine::level::{of_changes, of_command};
    let (mut cluster, topic, mut text) = (shards().remove(1), TopicId(4097), String::new());
    let raise = controller::Command::SetFeature { name: controller::CLUSTER_FEATURE.to_owned(), level: 18 };
    assert_eq!(
        of_changes(&cluster.apply(&Command::Controller(raise)).unwrap().changes),
        FeatureLevel::OLDEST
    );
    let (group, ranges) = (GroupId::new("workers").unwrap(), vec![(Offset(1), Offset(3))]);
    for command in [
        Command::Controller(controller::Command::MigrateTopics {}),
        Command::Controller(controller::Command::SetAwaitingReplicas { topic, is_awaiting: true }),
        Command::Controller(controller::Command::EraseToken { id: TokenId(1), now: 5 }),
        Command::Queue(flotilla_machine::queue::Command::LimitFates {
            group: group.clone(),
            max: 64,
            now: 5,
        }),
        Command::Queue(flotilla_machine::queue::Command::Drop {
            group,
            created: LogIndex(2),
            ranges,
            now: 5,
        }),
    ] {
        let bytes = command.encode();
        if matches!(command, Command::Controller(_)) {
            cluster.apply(&command).unwrap();
        }
        assert_eq!((Command::decode(&bytes), of_command(&bytes)), (Ok(command), FeatureLevel::V0_5));
        writeln!(text, "command {} {}", bytes[1], hex(&bytes)).unwrap();
    }
    for (key, value) in cluster.shard.rows().iter().filter(|(key, _)| [34, 63].contains(&key[0])) {
        writeln!(text, "row {} {} {}", key[0], hex(key), hex(value)).unwrap();
    }
    let mut partition = Checked::new(Kind::Partition);
    partition.apply(&Command::AdoptLevel(FeatureLevel::V0_5)).unwrap();
    partition.apply(&Command::Append(crate::harness::append(10, 0))).unwrap();
    let levels =
        level_17_queue_commands().map(|command| of_changes(&partition.apply(&command).unwrap().changes));
    assert_eq!(levels, [FeatureLevel::OLDEST, FeatureLevel::V0_5]);
    for (key, value) in partition.shard.rows().iter().filter(|(key, _)| key[0] == 126) {
        writeln!(text, "row {} {} {}", key[0], hex(key), hex(value)).unwrap();
    }
    golden("level-18.golden", &text);
    cluster.apply(&Command::Controller(controller::Command::DeleteTopic { topic })).unwrap();
    assert!(
        cluster.shard.rows().iter().all(|(key, _)| key[0] != 63 || key[1..] != topic.get().to_be_bytes())
    );
}

/// Compares with a file of `testdata`, or writes it.
pub fn golden(name: &str, actual: &str) {
    // Cargo runs tests in their package.
    let path = format!("testdata/{name}");
    if std::env::var_os("MACHINE_TESTDATA").is_some_and(|how| how == "write") {
        std::fs::write(&path, actual).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap();
    for (expected, actual) in expected.lines().zip(actual.lines()) {
        assert_eq!(expected, actual);
    }
    assert_eq!(expected, actual);
}

#[test]
fn commands_have_the_bytes_they_always_had() {
    let mut lines = String::new();
    let all = commands().into_iter().chain(group_commands()).chain(transactional_appends());
    let all = all.chain(transaction_commands()).chain(unsubscribed_commands()).chain(access_commands());
    for (name, command) in all
        .chain(membership_commands())
        .chain(filter_commands())
        .chain(kafka_access_commands())
        .chain(job_commands())
    {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes), Ok(command), "{name}");
        writeln!(lines, "{name} {}", hex(&bytes)).unwrap();
    }
    golden("commands.golden", &lines);
}

#[test]
fn commands_of_later_builds_are_unknown_and_nothing_else_is() {
    let unknown = |version, kind| Err(Malformed::Unknown { version, kind });
    assert_eq!(Command::decode(&[1, 31]), unknown(1, 31));
    assert_eq!(Command::decode(&[1, 200, 1, 2, 3]), unknown(1, 200));
    assert_eq!(Command::decode(&[2, 1, 0, 0]), unknown(2, 1));
    for bytes in [&[][..], &[1], &[1, 1], &[1, 6], &[1, 32, 0]] {
        assert!(matches!(Command::decode(bytes), Err(Malformed::Corrupt { .. })), "{bytes:?}");
    }
}

fn lines(checked: &Checked) -> String {
    checked.shard.rows().iter().fold(String::new(), |mut out, (key, value)| {
        writeln!(out, "{:?} {} {}", checked.shard.kind(), hex(key), hex(value)).unwrap();
        out
    })
}

/// Shards with every kind of row but those of transactions.
fn shards() -> Vec<Checked> {
    let mut all = Vec::new();
    for kind in [Kind::Partition, Kind::Controller] {
        let mut checked = Checked::new(kind);
        // Every kind of row: marks need 4096 entries.
        for _ in 1..4090 {
            checked.skip().unwrap();
        }
        for (name, command) in commands() {
            if !matches!(name, "append" | "delete-topic" | "set-setting-default" | "retire-node" | "audit") {
                checked.apply(&command).unwrap();
            }
        }
        let again = Append { expected_offset: None, batch: batch(3, Some((7, 2, 0))), ..full_append() };
        checked.apply(&Command::Append(again)).unwrap();
        all.push(checked);
    }
    let mut checked = Checked::new(Kind::Coordinator);
    for (name, command) in group_commands() {
        let applied = checked.apply(&command).unwrap();
        let flotilla_machine::Outcome::Group(outcome) = applied.outcome else { panic!("{name}") };
        assert!(outcome.answer.is_ok() || name == "group-delete", "{name}: {outcome:?}");
    }
    all.push(checked);
    all
}

#[test]
fn rows_have_the_bytes_they_always_had() {
    let lines: String = shards().iter().map(lines).collect();
    golden("rows.golden", &lines);
    check_loads(&lines);
}

/// The same shards, continued from rows that builds without transactions wrote.
#[test]
fn rows_of_transactions_have_the_bytes_they_always_had() {
    use flotilla_machine::Outcome;
    let mut shards = shards();
    for (name, command) in transactional_appends() {
        let outcome = shards[0].apply(&command).unwrap().outcome;
        assert!(matches!(outcome, Outcome::Appended { .. } | Outcome::TransactionEnded { .. }), "{name}");
    }
    for (name, command) in transaction_commands() {
        let refused = match shards[2].apply(&command).unwrap().outcome {
            Outcome::Transaction(outcome) => outcome.answer.is_err(),
            Outcome::Group(outcome) => outcome.answer.is_err(),
            other => panic!("{name}: {other:?}"),
        };
        assert_eq!(refused, matches!(name, "group-commit-pending-by-member" | "transaction-abort"), "{name}");
    }
    let lines: String = shards.iter().map(lines).collect();
    for kind in ["15", "16", "17", "47", "48", "60", "61", "62"] {
        assert!(lines.lines().any(|line| line.split(' ').nth(1).unwrap().starts_with(kind)), "kind {kind}");
    }
    golden("rows-transactions.golden", &lines);
    check_loads(&lines);
}

#[test]
fn rows_of_unsubscribed_topics_have_the_bytes_they_always_had() {
    use groups::Command as C;
    let mut coordinator = shards().remove(2);
    let offset = OffsetCommit {
        topic: TopicId(99),
        partition: PartitionId(0),
        offset: Offset(1),
        leader_epoch: None,
        metadata: String::new(),
    };
    let seek = C::Seek { group: GroupId::new("g.1").unwrap(), offsets: vec![offset], now: 0 };
    for command in [seek, C::ExpireTopics { retention_ms: 1000, now: 0 }] {
        coordinator.apply(&Command::Group(command)).unwrap();
    }
    let all = lines(&coordinator);
    let of_topics: Vec<_> = all.lines().filter(|line| line.starts_with("Coordinator 49")).collect();
    assert_eq!(of_topics, ["Coordinator 49672e31000000000000000063 010068e5cf8b010000"]);
}

#[test]
fn rows_of_passwords_and_kafka_rules_keep_their_bytes() {
    let mut controller = shards().remove(1);
    for (_, command) in kafka_access_commands() {
        controller.apply(&command).unwrap();
    }
    let all = lines(&controller);
    let added: Vec<_> = all
        .lines()
        .filter(|line| ["Controller 33", "Controller 34"].iter().any(|kind| line.starts_with(kind)))
        .collect();
    assert_eq!(
        added,
        [
            "Controller 330262696c6c696e67 0101000000010010000001000000020100000003",
            "Controller 3462696c6c696e6700746f7069633a612a 0102"
        ]
    );
}

#[test]
fn rows_of_access_have_the_bytes_they_always_had() {
    let mut controller = shards().remove(1);
    for (_, command) in access_commands() {
        controller.apply(&command).unwrap();
    }
    let all = lines(&controller);
    let is_of_access =
        |line: &&str| ["27", "28", "29"].iter().any(|kind| line.starts_with(&format!("Controller {kind}")));
    let of_access: Vec<_> = all.lines().filter(is_of_access).collect();
    assert_eq!(
        of_access,
        [
            "Controller 270000000000000001 010700000062696c6c696e6701010101010101010101010101010101010101\
             010101010101010101010101010068e5cf8b01000000010068e5cf8b010000",
            "Controller 270000000000000002 010700000062696c6c696e6702020202020202020202020202020202020202\
             020202020202020202020202020068e5cf8b010000010268e5cf8b01000000",
            "Controller 2862696c6c696e6700746f7069633a6f72646572732e2a 0103",
            "Controller 2962696c6c696e67 01000010000000000000000000000000006400000000000000",
        ]
    );
}

#[test]
fn rows_of_node_states_and_moves_keep_their_bytes() {
    use controller::Command as C;
    let mut controller = shards().remove(1);
    let (from, to) = (vec![NodeId(2), NodeId(1)], vec![NodeId(1)]);
    let moves = vec![PlannedMove { shard: ShardId(1024), from, to, reason: MoveReason::Manual }];
    for command in [
        C::SetNodeState { nodes: vec![NodeId(2)], state: NodeState::Draining },
        C::StartMoves { moves, now: 5 },
    ] {
        controller.apply(&Command::Controller(command)).unwrap();
    }
    let all = lines(&controller);
    let rows: Vec<_> = all
        .lines()
        .filter(|line| line.starts_with("Controller 2c") || line.starts_with("Controller 2d"))
        .collect();
    assert_eq!(
        rows,
        [
            "Controller 2c00000002 010100",
            "Controller 2d00000400 010102000000020000000100000000050000000000000001"
        ]
    );
}

fn check_loads(lines: &str) {
    for kind in [Kind::Partition, Kind::Controller, Kind::Coordinator] {
        let rows: Vec<_> = lines
            .lines()
            .filter_map(|line| line.strip_prefix(&format!("{kind:?} "))?.split_once(' '))
            .map(|(key, value)| (unhex(key).into(), unhex(value).into()))
            .collect();
        let shard = Shard::load(kind, &rows).unwrap();
        assert_eq!(shard.rows(), rows);
    }
}

#[test]
fn the_abort_of_an_epoch_has_a_stable_encoding() {
    let (id, producer, epoch) = (TransactionalId::new("t").unwrap(), ProducerId(2), ProducerEpoch(3));
    let command = Command::Transaction(transactions::Command::AbortEpoch { id, producer, epoch, now: 4 });
    let mut bytes = vec![1, 111, 1, 0, 0, 0, b't'];
    bytes.extend([2, 3, 4].into_iter().flat_map(u64::to_le_bytes));
    assert_eq!(Command::decode(&bytes).unwrap(), command);
}

#[test]
fn a_completion_with_another_command_has_a_stable_encoding() {
    let (id, producer, epoch) = (TransactionalId::new("t").unwrap(), ProducerId(2), ProducerEpoch(3));
    let next = Box::new(transactions::Command::Abort { id: id.clone(), now: 4 });
    let command = Command::Transaction(transactions::Command::CompleteAndApply { id, producer, epoch, next });
    let mut completion = vec![107, 1, 0, 0, 0, b't'];
    completion.extend([2, 3].into_iter().flat_map(u64::to_le_bytes));
    let abort = [&[100, 1, 0, 0, 0, b't'][..], &4_u64.to_le_bytes()].concat();
    let bytes = [&[1][..], &completion, &abort].concat();
    assert_eq!(command.encode(), bytes);
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    assert!(Command::decode(&[&[1][..], &completion, &completion, &abort].concat()).is_err(), "nested");
}
