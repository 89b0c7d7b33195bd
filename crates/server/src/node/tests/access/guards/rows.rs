//! The direct rows without a quota: the operations of the console and of Kafka, and the changes with their audit values.

use super::SECRET;
use super::cell::{Cell, Kind, Response, Row, rows, text};
use bytes::Bytes;
use flotilla_broker::access::scram;
use flotilla_broker::admin::{ListAccess, Trim};
use flotilla_broker::fetch::{Isolation, kafka_offsets};
use flotilla_broker::gateway::StartRedrive;
use flotilla_broker::groups::classic::{Identity, Join, SyncGroup};
use flotilla_broker::groups::kafka::{Heartbeat, Intent};
use flotilla_broker::groups::{self, Holder, OffsetCommit, Seek, SeekTo, Subscription};
use flotilla_broker::membership::{FeatureUpdate, UpdateBalancer};
use flotilla_broker::monitor::{RecordLocation, TraceList};
use flotilla_broker::produce::KafkaSession;
use flotilla_broker::queue::share::{GroupConfigEdit, ShareHeartbeat};
use flotilla_broker::queue::{
    self, Due, JobAddress, JobSelection, JobSelector, LetterRun, LetterSelection, ListJobs, Policy, ReplayTo,
    Setting,
};
use flotilla_broker::schedules::ScheduleChange;
use flotilla_broker::schemas::{Format, NewSchema, RegisterSchema, UpdateSubject};
use flotilla_broker::testing::{administrator, create, group_heartbeat, offset_commit};
use flotilla_broker::{CoordinatorKey, TopicEdit};
use flotilla_filter::Filter;
use flotilla_types::access::AclChanges;
use flotilla_types::schema::SubjectSetting;
use flotilla_types::scram::Mechanism;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    MemberId, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, SchemaId, ShardId, SubjectName,
    TransactionalId,
};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FIRST: PartitionId = PartitionId(0);

pub(super) fn all() -> Vec<Row> {
    [views(), kafka(), changes()].concat()
}

fn views() -> Vec<Row> {
    let bare = rows! { Bare, no_records, |cell, broker, caller|
        ["describe cluster"] => next_event(cell).await;
        ["admin cluster"] => broker.list_acls(caller, ListAccess::default()).await;
        ["admin cluster"] => broker.access_state(caller);
        ["describe cluster"] => broker.cluster_status(caller).await;
        ["describe cluster"] => broker.cluster_traffic(caller).await;
        ["describe cluster"] => broker.feature_levels(caller);
        ["describe cluster"] => broker.find_append(caller, &location(cell)).await;
        ["describe cluster"] => broker.recent_traces(caller, TraceList::Latest).await;
        ["describe cluster"] => broker.trace_spans(caller, &[], None).await;
        ["describe topic"] => broker.offset_ranges(caller, &cell.topic, None).await;
        ["describe topic"] => broker.topic_route(caller, &cell.topic);
        ["describe topic"] => broker.with_converter(caller, &cell.topic, |_| ()).await;
        [] => broker.get_descriptor(caller, SchemaId(1), "file").await;
        [] => broker.group_lags(caller).await;
        [] => broker.init_producer(caller, None).await;
        [] => broker.letter_counts(caller).await;
        [] => broker.list_queues(caller, flotilla_broker::ListQueues::default()).await;
        ["describe group"] => broker.queue_results(caller, &cell.queue).await;
        ["describe topic"] => broker.queues_of_topic(caller, &cell.topic);
        ["describe topic"] => broker.find_queue(caller, &cell.queue, false).await;
        [] => broker.queue_names(caller, "", None).await;
        ["read topic"] => broker.list_redrives(caller, &cell.topic).await;
        ["read group", "read topic"] => broker.cancel_redrive(caller, &cell.queue, &cell.topic, 1).await;
        [] => broker.list_queue_groups(caller, groups::ListGroups::default()).await;
        [] => broker.local_registry(caller);
        [] => broker.open_transactions(caller, None).await;
        [] => broker.own_access(caller);
        [] => broker.topic_readers(caller).await;
        [] => broker.topic_routes(caller);
        [] => broker.topic_states(caller).await;
        [] => broker.view_registry(caller).await;
    };
    let stored = rows! { Stored, no_records, |cell, broker, caller|
        ["kafka:describe group", "kafka:describe_configs group"] => broker.view_group(caller, cell.queue.clone()).await;
        ["kafka:describe group", "kafka:describe_configs group"] => broker.get_queue_group(caller, &cell.queue).await;
        ["read group"] => broker.find_cancelled(caller, &cell.queue, &[]).await;
        ["describe group", "read topic"] => broker.get_job(caller, &cell.queue, &cell.topic, (FIRST, Offset(0))).await;
        ["describe group", "read topic"] => broker.list_jobs(caller, &cell.queue, &cell.topic, &ListJobs::default()).await;
        ["describe group", "describe topic"] => broker.wait_jobs(caller, &cell.queue, &[first_job(cell)], Duration::ZERO).await;
        ["read group", "read topic"] => broker.heartbeat(caller, native_join(cell)).await;
    };
    [bare, stored].concat()
}

fn first_job(cell: &Cell) -> JobAddress {
    JobAddress { topic: cell.topic.clone(), partition: FIRST, offset: Offset(0) }
}

fn kafka() -> Vec<Row> {
    let bare = rows! { Bare, no_records, |cell, broker, caller|
        ["kafka:describe cluster"] => broker.local_replicas(caller);
        ["kafka:describe_configs cluster"] => broker.list_quota_entries(caller, ListAccess::default()).await;
        ["kafka:describe cluster"] => broker.quorum(caller).await;
        ["kafka:describe cluster"] => broker.list_kafka_acls(caller, false).await;
        ["kafka:describe group"] => broker.find_coordinator(caller, CoordinatorKey::Group(&cell.name));
        ["kafka:describe group"] => broker.check_kafka_member(caller, &cell.group, &no_member()).await;
        ["kafka:describe group"] => broker.describe_kafka_consumers(caller, &cell.group).await;
        ["kafka:describe group"] => broker.describe_kafka_group(caller, &cell.group).await;
        ["kafka:describe group"] => broker.describe_share_group(caller, &cell.queue).await;
        ["kafka:describe group"] => broker.fetch_kafka_offsets(caller, &cell.group, None, false).await;
        ["kafka:describe_configs group"] => broker.describe_group_configs(caller, &cell.queue).await;
        ["kafka:read group"] => broker.classic_heartbeat(caller, &cell.group, &no_member()).await;
        ["kafka:read group"] => broker.join_classic_group(caller, classic_join(cell), ()).await;
        ["kafka:read group"] => broker.sync_classic_group(caller, classic_sync(cell).await, ()).await;
        ["kafka:read group"] => broker.leave_classic_group(caller, &cell.group, Vec::new()).await;
        ["kafka:read group", "kafka:describe topic"] => broker.kafka_heartbeat(caller, consumer_join(cell)).await;
        ["kafka:read group", "kafka:describe topic"] => broker.share_heartbeat(caller, share_join(cell)).await;
        ["kafka:delete group"] => broker.delete_kafka_group(caller, &cell.group).await;
        ["kafka:delete group"] => broker.delete_kafka_offsets(caller, &cell.group, partitions(cell)).await;
        ["kafka:describe transactional_id"] => broker.describe_kafka_transaction(caller, &holder(cell).id).await;
        ["kafka:write transactional_id"] => broker.init_kafka_transactional(caller, &holder(cell).id, 60_000, None).await;
        ["kafka:write transactional_id"] => broker.end_kafka_transaction(caller, &session(), &holder(cell), true).await;
        ["kafka:write transactional_id", "kafka:write topic"] =>
            broker.add_kafka_partitions(caller, &session(), &holder(cell), &partitions(cell)).await;
        ["kafka:write transactional_id", "kafka:read group"] =>
            broker.add_kafka_group(caller, &session(), &holder(cell), &cell.group).await;
        ["kafka:write transactional_id", "kafka:read group"] => broker
            .commit_kafka_transaction_offsets(caller, &session(), &holder(cell), &cell.group, no_member(), Vec::new()).await;
        [] => broker.list_kafka_groups(caller).await;
        [] => broker.list_kafka_transactions(caller).await;
        [] => broker.list_share_groups(caller).await;
    };
    let stored = rows! { Stored, no_records, |cell, broker, caller|
        ["kafka:describe topic"] =>
            broker.kafka_metadata(caller, Some(std::slice::from_ref(&cell.topic))).await.map_err(text)?.topics.remove(0);
        ["kafka:describe topic"] => latest_offset(cell).await;
        ["kafka:read topic"] => broker.describe_kafka_producers(caller, &cell.topic, FIRST).await;
        ["kafka:read group", "kafka:read topic"] =>
            broker.commit_kafka_offsets(caller, &cell.group, no_member(), offsets(cell)).await.map_err(text)?.remove(0);
    };
    [bare, stored].concat()
}

fn changes() -> Vec<Row> {
    let bare = rows! { Bare, no_records, |cell, broker, caller|
        ["kafka:create topic"] => broker.create_topic(caller, create(&cell.name)).await,
            logs r#"result="ok" new="partition_count=1 replication_factor=1""#;
        ["kafka:alter cluster"] => broker.move_replicas(caller, ShardId(1 << 20), vec![NodeId(1)]).await,
            logs r#"new="replicas=1""#;
        ["kafka:alter cluster"] => broker.update_features(caller, FeatureUpdate::Hold).await,
            logs r#"old="held=false" new="held=true""#;
        ["kafka:alter cluster"] =>
            broker.change_kafka_acls(caller, AclChanges::adding(vec![cell.acl("kafka:read topic")])).await,
            logs r#"new="operations=kafka:read""#;
        ["kafka:alter cluster", "kafka:alter_configs cluster"] =>
            broker.update_balancer(caller, UpdateBalancer { bytes_per_second: Some(1 << 20), ..Default::default() }).await,
            logs r#"" new="bytes_per_second=1048576""#;
        ["kafka:alter_configs cluster"] =>
            broker.set_topic_defaults(caller, [("kafka.retention.ms".to_owned(), None)].into(), true).await,
            logs r#"dry_run=true new="kafka.retention.ms=default""#;
        ["kafka:alter cluster"] => broker.delete_password(caller, user(cell).await, Mechanism::Sha256).await,
            logs r#"old="iterations=4096""#;
        ["write subject"] => broker.register_schema(caller, schema(cell)).await, logs r#"new="id=1 owner=a version=1""#;
        ["alter subject"] => broker.update_subject(caller, new_owner(cell).await).await, logs r#"old="owner=a" new="owner=b""#;
    };
    let stored = rows! { Stored, no_records, |cell, broker, caller|
        ["kafka:alter topic"] => broker.update_topic(caller, cell.topic_update("partition_count", unarchived())).await,
            logs r#"old="partition_count=1" new="partition_count=2""#;
        ["kafka:alter topic", "kafka:alter_configs topic"] =>
            broker.update_topic(caller, cell.topic_update("config.archive", unarchived())).await,
            logs r#"old="archive=default" new="archive=false""#;
        ["kafka:alter_configs topic"] => broker.edit_topic(caller, &cell.topic, false, &|_| Ok(topic_edit())).await,
            logs r#"old="archive=default" new="archive=false labels.team=a""#;
        ["kafka:delete topic"] => broker.delete_topic(caller, &cell.topic, None).await,
            logs r#"old="partition_count=1 replication_factor=1""#;
        ["kafka:delete topic"] => broker.trim(caller, vec![trim(cell)]).await.map_err(text)?.pop().map_or(Ok(()), Err),
            logs r#"new="NAME/0=end""#;
        ["kafka:delete topic"] => broker.trim_partition(caller, &trim(cell)).await, logs r#"new="NAME/0=end""#;
        ["kafka:alter topic", "kafka:alter_configs topic"] => broker.delete_offsets(caller, detach(cell)).await,
            logs r#"resource=group:NAME,topic:NAME result="ok""#;
        ["alter group", "read topic"] =>
            broker.update_queue_group(caller, cell.queue_update(Policy { order_by_key: true, ..Policy::default() })).await,
            logs r#"old="order_by_key=false" new="order_by_key=true""#;
        ["alter group"] => broker.change_queue(caller, by_key(cell.queue.clone())).await,
            logs r#"old="order_by_key=false" new="order_by_key=true""#;
        ["alter group", "read topic"] => broker.create_queue(caller, new_queue(cell)).await, logs "order_by_key=true";
        ["alter group"] => broker.change_queue_settings(caller, &cell.queue, vec![no_hold()]).await,
            logs r#"new="hold_retention=false""#;
        ["kafka:alter_configs group"] => broker.edit_group_configs(caller, &group_edit(cell)).await,
            logs r#"old="share.record.lock.duration.ms=30000" new="share.record.lock.duration.ms=20000""#;
        ["alter group"] => broker.skip_queue_records(caller, seek(cell)).await, logs r#"old="NAME/0=0" new="NAME/0=1""#;
        ["alter group", "read topic"] => broker.alter_share_offsets(caller, &cell.queue, offsets(cell)).await,
            logs r#"old="NAME/0=0" new="NAME/0=1""#;
        ["delete group"] => broker.delete_queue_group(caller, &cell.queue, true).await, logs r#"new="force=true""#;
        ["delete group"] => broker.delete_queue(caller, &cell.queue, true, false).await, logs r#"new="force=true""#;
        ["alter group", "read topic"] => broker.retry_job(caller, &cell.queue, &cell.topic, (FIRST, Offset(0))).await,
            logs r#"new="retried=waiting""#;
        ["read group", "read topic"] => broker.start_redrive(caller, &redrive(cell)).await, logs r#"new="rate=5/s""#;
        ["alter group", "read topic"] => broker.cancel_records(caller, &jobs(cell)).await, logs r#"new="cancelled=1""#;
        ["alter group", "read topic"] =>
            broker.reschedule_jobs(caller, &jobs(cell), Due::After(Duration::from_secs(3600))).await,
            logs r#"new="delay=1h rescheduled=1""#;
    };
    let of_letters = rows! { Letter, no_records, |cell, broker, caller|
        ["alter group", "read topic"] =>
            step(broker.replay_dead_letters(caller, letters(cell), ReplayTo::Group, None, false).await).await;
        ["delete group", "read topic"] => step(broker.purge_dead_letters(caller, letters(cell), false).await).await;
    };
    let of_schedules = rows! { Writing, no_records, |cell, broker, caller|
        ["write topic", "alter topic"] => broker.put_schedule(caller, &cell.schedule(12), &[], false).await,
            logs r#"result="ok" old="recurrence="#;
        ["kafka:alter topic", "kafka:alter_configs topic"] =>
            broker.change_schedule(caller, &cell.name, ScheduleChange::Delete).await, logs "key_bytes=6";
    };
    [bare, stored, of_letters, of_schedules].concat()
}

fn no_records<T>(_: T) -> usize {
    0
}

/// A stream that ends has no error of its own.
async fn next_event(Cell { broker, caller, .. }: &Cell) -> Response {
    let mut events = broker.watch_events(caller, BTreeSet::new(), 100).map_err(text)?;
    tokio::task::yield_now().await;
    events.next().await.map(|_| 0).ok_or_else(|| text(broker.permit_cluster(caller)))
}

async fn latest_offset(Cell { broker, caller, topic, .. }: &Cell) -> Response {
    let query = kafka_offsets::Query {
        topic: topic.clone(),
        partition: FIRST,
        leader_epoch: None,
        position: kafka_offsets::Position::Latest,
    };
    let found = broker.list_kafka_offsets(caller, vec![query], Isolation::ReadCommitted).await.remove(0);
    found.error.map(text).map_or(Ok(0), Err)
}

async fn step(run: Result<LetterRun, queue::Error>) -> Result<queue::Progress, queue::Error> {
    run?.next().await.unwrap()
}

fn redrive(cell: &Cell) -> StartRedrive {
    let rate = flotilla_types::Rate::per_second(5);
    StartRedrive { source: cell.topic.clone(), group: cell.queue.clone(), destination: None, rate }
}

fn location(cell: &Cell) -> RecordLocation {
    RecordLocation { topic: cell.topic.clone(), partition: FIRST, offset: Offset(0) }
}

fn partitions(cell: &Cell) -> Vec<(String, i32)> {
    vec![(cell.name.clone(), 0)]
}

fn offsets(cell: &Cell) -> Vec<OffsetCommit> {
    vec![offset_commit(&cell.name, 0, 1)]
}

fn no_member() -> Identity {
    Identity { member: String::new(), instance: None, generation: -1 }
}

fn session() -> KafkaSession {
    KafkaSession::default()
}

fn holder(cell: &Cell) -> Holder {
    Holder { id: TransactionalId::new(&cell.name).unwrap(), producer: ProducerId(1), epoch: ProducerEpoch(0) }
}

fn native_join(cell: &Cell) -> groups::Heartbeat {
    let subscription = Some(Subscription { topics: vec![cell.topic.clone()], ..Subscription::default() });
    groups::Heartbeat { subscription, ..group_heartbeat(cell.group.clone(), "m", 0) }
}

fn classic_join(cell: &Cell) -> Join {
    Join {
        group: cell.group.clone(),
        member: String::new(),
        instance: None,
        client_id: "test".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 1000,
        protocol_type: "connect".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::new())],
        require_member_id: false,
        can_skip_assignment: false,
        reason: None,
    }
}

async fn classic_sync(cell: &Cell) -> SyncGroup {
    let joined = cell.broker.join_classic_group(&administrator(), classic_join(cell), ()).await.unwrap();
    let identity =
        Identity { member: joined.member.to_string(), instance: None, generation: joined.generation };
    SyncGroup {
        group: cell.group.clone(),
        identity,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    }
}

fn consumer_join(cell: &Cell) -> Heartbeat {
    Heartbeat {
        group: cell.group.clone(),
        member: None,
        intent: Intent::Join,
        instance: None,
        client_id: String::new(),
        rack: None,
        rebalance_timeout: Some(Duration::from_secs(10)),
        topics: Some(vec![cell.topic.clone()]),
        pattern: None,
        assignor: None,
        owned: None,
    }
}

fn share_join(cell: &Cell) -> ShareHeartbeat {
    let (member, topics) = (MemberId::new("m").unwrap(), Some([cell.topic.clone()].into()));
    ShareHeartbeat { group: cell.queue.clone(), member, epoch: 0, client_id: String::new(), topics }
}

pub(super) fn schema(cell: &Cell) -> RegisterSchema {
    let (subject, format) = (SubjectName::new(&cell.name).unwrap(), Format::JsonSchema.name().to_owned());
    let schema = NewSchema {
        subject,
        format,
        definition: "{}".to_owned(),
        references: Vec::new(),
        labels: BTreeMap::new(),
    };
    RegisterSchema {
        schema,
        settings: vec![SubjectSetting::Owner("a".to_owned())],
        import: None,
        validate_only: false,
    }
}

async fn new_owner(cell: &Cell) -> UpdateSubject {
    cell.broker.register_schema(&administrator(), schema(cell)).await.unwrap();
    UpdateSubject {
        subject: SubjectName::new(&cell.name).ok(),
        settings: vec![SubjectSetting::Owner("b".to_owned())],
    }
}

async fn user(cell: &Cell) -> String {
    let credential = scram::derive(Mechanism::Sha256, SECRET);
    cell.broker
        .set_password(&administrator(), cell.name.clone(), Mechanism::Sha256, credential)
        .await
        .unwrap();
    cell.name.clone()
}

fn unarchived() -> TopicSettings {
    TopicSettings { archive: Some(false), ..TopicSettings::default() }
}

fn topic_edit() -> TopicEdit {
    let settings = unarchived().entries().into_iter().filter(|(_, value)| value.is_some()).collect();
    TopicEdit { settings, labels: [("team".to_owned(), "a".to_owned())].into(), replaces_all: false }
}

fn trim(cell: &Cell) -> Trim {
    Trim { topic: cell.topic.clone(), partition: FIRST, before: None }
}

fn detach(cell: &Cell) -> groups::DeleteOffsets {
    groups::DeleteOffsets { group: cell.queue.clone(), topic: cell.topic.clone(), partitions: Vec::new() }
}

fn by_key(group: flotilla_types::GroupId) -> queue::QueueChange {
    let policy = Policy { order_by_key: true, ..Policy::default() };
    queue::QueueChange { policy, fields: vec![queue::PolicyField::Order], ..queue::QueueChange::new(group) }
}

fn new_queue(cell: &Cell) -> queue::CreateQueue {
    queue::CreateQueue::new(queue::QueueChange {
        topics: vec![cell.topic.clone()],
        ..by_key(cell.group.clone())
    })
}

fn no_hold() -> Setting {
    Setting::parse("hold_retention", Some("false")).unwrap()
}

fn group_edit(cell: &Cell) -> GroupConfigEdit {
    let values = [("share.record.lock.duration.ms".to_owned(), Some("20000".to_owned()))].into();
    GroupConfigEdit { group: cell.queue.clone(), values, replaces_all: false, validate_only: false }
}

fn seek(cell: &Cell) -> Seek {
    Seek { group: cell.queue.clone(), partitions: Vec::new(), to: SeekTo::Latest, validate_only: false }
}

fn jobs(cell: &Cell) -> JobSelection {
    let target = JobSelector::Filter(Filter::parse(&format!("!has(key) || key == {SECRET:?}")).unwrap());
    JobSelection {
        group: cell.queue.clone(),
        topic: cell.topic.clone(),
        target,
        validate_only: false,
        revoke_leases: false,
        page_token: String::new(),
    }
}

fn letters(cell: &Cell) -> LetterSelection {
    LetterSelection {
        group: cell.queue.clone(),
        topic: cell.topic.clone(),
        filter: String::new(),
        offsets: Vec::new(),
    }
}
