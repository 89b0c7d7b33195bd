//! Default settings lose nothing: the faults that take days or several nodes, each through the call that its entrance makes.
//! The others are in the end-to-end test of the same name.

use super::*;
use crate::Config;
use crate::admin::{CreateTopic, UpdateTopic};
use crate::groups::FetchOffsets;
use crate::produce::{self, NewRecord};
use crate::testing::{Cluster, administrator, create};
use flotilla_filter::key_hash::partition_with;
use flotilla_types::topic::{Cleanup, KeyHash};
use flotilla_types::{Clock, FeatureLevel, LevelRange, NodeId, sqs};
use futures::future::LocalBoxFuture;
use tokio::time::sleep;

const DAY: Duration = Duration::from_secs(24 * 3600);
const ROUNDS: Duration = Duration::from_secs(60);

macro_rules! rows {
    ($($fault:literal, $entrance:literal => $check:expr;)*) => {
        [$(($fault, $entrance, (|| Box::pin($check)) as fn() -> LocalBoxFuture<'static, ()>)),*]
    };
}

#[tokio::test(start_paused = true)]
async fn default_settings_lose_nothing() {
    let rows = rows! {
        "a job precedes its group", "queue send, Queue.send" => job_without_group();
        "a delay exceeds the retention", "Log.Produce, Send, HTTP" => delay_without_group();
        "SQS's expiry deletes other jobs", "SQS" => sqs_expiry();
        "a share group loses jobs", "Kafka" => share_group(true);
        "a dropped job is not counted", "hold_retention=false" => share_group(false);
        "a default size limit deletes jobs", "Kafka" => default_size_limit();
        "retention deletes the only copy", "dead letters" => letter_without_copy();
        "offsets expire", "consumer groups" => offsets_stay();
        "a group skips an added partition", "UpdateTopic" => added_partition();
        "a full coordinator refuses new groups", "consumer groups" => eviction();
        "a topic keeps one replica", "CreateTopic" => replicas();
        "a message ID is ignored", "Log.Produce" => message_ids();
        "existing topics change their meaning", "an upgrade" => upgrade();
        "a key is split", "Log.Produce" => split_by_producer();
        "a key is split", "UpdateTopic, UpdateGroup" => split_by_change();
        "a unique job runs twice", "UpdateTopic, UpdateGroup" => split_unique();
        "a deleted key returns", "UpdateTopic" => compacted_growth();
        "a delay depends on the sender's clock", "Log.Produce" => wrong_clock();
        "a revoked token returns", "RevokeToken" => revoked_token();
        "a worker's filter outlasts the declaration", "CreateQueue" => declared_filter();
    };
    for (fault, entrance, check) in rows {
        println!("{fault}: {entrance}");
        check().await;
    }
}

async fn start(partitions: u32, settings: TopicSettings) -> Node {
    let retention_interval = Config::default().retention_interval;
    let node = Node::start(Config { retention_interval, ..config() }).await;
    node.await_level(FeatureLevel::LATEST).await;
    node.topic("orders", partitions, settings).await;
    node
}

async fn ten_days_later(node: &Node) {
    node.skip(10 * DAY);
    sleep(ROUNDS).await;
}

/// The group that has the topic's name.
fn own() -> GroupId {
    GroupId::new("orders").unwrap()
}

fn request(partition: u32, record: Vec<u8>) -> produce::Request {
    let batch = batch_of(&topic(), &body(&[record]), 1, Compression::None, None);
    produce::Request { partition: PartitionId(partition), ..batch }
}

fn delayed(delay: Duration) -> Vec<u8> {
    let mut record = Vec::new();
    record::add_number(&mut record, record::field::DELAY_MS, delay.as_millis() as i64);
    record
}

fn keyed(key: &str) -> Vec<u8> {
    let mut record = Vec::new();
    record::add_bytes(&mut record, record::field::KEY, key.as_bytes());
    record
}

/// The jobs that a group delivers now, and the number that it has dropped.
async fn remaining(node: &Node, group: &GroupId) -> (Vec<u64>, u64) {
    let pull = Pull { group: group.clone(), max_wait: Duration::from_secs(5), ..pull(100) };
    let delivered = offsets(&node.broker.pull(&context(), pull).await.unwrap());
    let stats = node.broker.queue_stats(&context(), group, Some(&topic())).await.unwrap().remove(0);
    (delivered, stats.summary.unwrap().dropped)
}

async fn update(node: &Node, field: &str, config: TopicSettings, partition_count: u32) -> Result<(), String> {
    let update = UpdateTopic {
        name: topic(),
        id: None,
        fields: vec![field.to_owned()],
        config,
        labels: BTreeMap::new(),
        partition_count,
        replication_factor: 0,
        validate_only: false,
    };
    let updated = node.broker.update_topic(&context(), update).await;
    updated.map(drop).map_err(|error| error.describe().message)
}

async fn grow(node: &Node, partitions: u32) -> Result<(), String> {
    update(node, "partition_count", TopicSettings::default(), partitions).await
}

async fn set_partitioner(node: &Node, hash: KeyHash) -> Result<(), String> {
    let config = TopicSettings { partitioner: Some(hash), ..TopicSettings::default() };
    update(node, "config.partitioner", config, 0).await
}

async fn job_without_group() {
    let node = start(1, TopicSettings::default()).await;
    node.produce(produce::Request { has_jobs: true, ..request(0, delayed(9 * DAY)) }).await.unwrap();
    ten_days_later(&node).await;
    assert_eq!(remaining(&node, &own()).await, (vec![0], 0));

    // No further group holds the retention of a topic that has one.
    let node = start(1, TopicSettings::default()).await;
    configure(&node.broker, Policy::default()).await;
    node.produce(produce::Request { has_jobs: true, ..request(0, Vec::new()) }).await.unwrap();
    assert_eq!(node.broker.get_queue_group(&context(), &own()).await.unwrap(), None);

    // A group with a filter may skip the job.
    let node = start(1, TopicSettings::default()).await;
    let changes = vec![Setting::Filter(Some("key == 'a'".to_owned()))];
    let filtered = UpdateQueue { group: group(), topics: vec![topic()], changes, policy: Policy::default() };
    node.broker.update_queue_group(&context(), filtered).await.unwrap();
    node.produce(produce::Request { has_jobs: true, ..request(0, Vec::new()) }).await.unwrap();
    ten_days_later(&node).await;
    assert_eq!(remaining(&node, &own()).await, (vec![0], 0));
}

async fn delay_without_group() {
    let node = start(1, TopicSettings::default()).await;
    let refused = node.produce(request(0, delayed(9 * DAY))).await.unwrap_err();
    assert!(refused.to_string().contains("`flotilla queue create orders`"), "{refused}");
    let record = NewRecord { deliver_at: Some(node.clock.wall() + 9 * 86_400_000), ..NewRecord::default() };
    let refused = node.broker.send_record(&context(), &topic(), &record).await.unwrap_err();
    assert_eq!(refused.describe().reason, Reason::InvalidArgument);
    assert_eq!(node.produce(request(0, delayed(DAY))).await.unwrap().base_offset, Offset(0));
}

async fn sqs_expiry() {
    let settings =
        TopicSettings { max_retention_delay: Some(sqs::RETENTION_DELAY), ..TopicSettings::default() };
    let node = start(1, settings).await;
    let changes =
        vec![Setting::OwnsDeadLetters(Some(true)), Setting::FairBy(Some(flotilla_types::Selector::Key))];
    let queue = UpdateQueue { group: own(), topics: vec![topic()], changes, policy: Policy::default() };
    node.broker.update_queue_group(&context(), queue).await.unwrap();
    configure(&node.broker, Policy::default()).await;
    let mut message = Vec::new();
    record::add_header(&mut message, sqs::MESSAGE_HEADER, b"");
    append(&node, &[message.clone(), delayed(9 * DAY), message.clone(), Vec::new()]).await;
    ten_days_later(&node).await;
    append(&node, &[message]).await;
    sleep(ROUNDS).await;
    let (mut delivered, dropped) = remaining(&node, &own()).await;
    delivered.sort_unstable();
    assert_eq!((delivered, dropped), (vec![1, 3, 4], 2));
    let cause = crate::telemetry::metrics::CauseLabel { cause: crate::telemetry::metrics::DROP_CAUSES[1] };
    assert_eq!(node.broker.metrics().queue_dropped.get_or_create(&cause).get(), 2);
    let (mut delivered, dropped) = remaining(&node, &group()).await;
    delivered.sort_unstable();
    assert_eq!((delivered, dropped), (vec![0, 1, 2, 3, 4], 0));
}

async fn share_group(holds: bool) {
    let node = start(1, TopicSettings::default()).await;
    let shares = share::ShareGroups::new(Arc::clone(&node.broker.queues));
    shares.ensure_exists(&context(), &group(), vec![topic()], None).await.unwrap();
    append(&node, &vec![Vec::new(); 4]).await;
    let rejected = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&rejected, Outcome::Reject)).await, None);
    until_letters(&node.broker, 1).await;
    if !holds {
        let (queues, granted) = (&node.broker.queues, context().granted(Vec::new()));
        queues
            .change_queue_settings(&granted, &group(), vec![Setting::HoldRetention(Some(false))])
            .await
            .unwrap();
    }
    ten_days_later(&node).await;
    assert_eq!(remaining(&node, &group()).await, if holds { (vec![1, 2, 3], 0) } else { (Vec::new(), 3) });
}

async fn default_size_limit() {
    let node = start(1, TopicSettings::default()).await;
    configure(&node.broker, Policy::default()).await;
    let limit = BTreeMap::from([("kafka.retention.bytes".to_owned(), Some("1024".to_owned()))]);
    node.broker.set_topic_defaults(&administrator(), limit, false).await.unwrap();
    for _ in 0..10 {
        node.produce(batch(&topic(), &[&"x".repeat(1_000)], None)).await.unwrap();
    }
    for job in take(&node.broker, 2).await {
        assert_eq!(settle(&node.broker, says(&job, Outcome::Acknowledge)).await, None);
    }
    sleep(ROUNDS).await;
    assert_eq!(log_start(&node), 2);
    assert_eq!(remaining(&node, &group()).await, ((2..10).collect(), 0));
}

fn log_start(node: &Node) -> u64 {
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    node.broker.core.shard(shard).unwrap().progress().log_start.get()
}

async fn letter_without_copy() {
    let node = start(1, TopicSettings { archive: Some(false), ..TopicSettings::default() }).await;
    let dead_letter_topic = Some(node.topic("archived", 1, TopicSettings::default()).await);
    configure(&node.broker, Policy { dead_letter_topic, ..Policy::default() }).await;
    for outcome in [Outcome::Acknowledge, Outcome::Reject, Outcome::Acknowledge] {
        append(&node, &[Vec::new()]).await;
        let job = take(&node.broker, 1).await.remove(0);
        assert_eq!(settle(&node.broker, says(&job, outcome)).await, None);
    }
    assert!(!until_letters(&node.broker, 1).await[0].is_copy);
    ten_days_later(&node).await;
    assert_eq!(log_start(&node), 1);
    retention::replay_letter(&node, 0).await;
    let job = take(&node.broker, 1).await.remove(0);
    assert_eq!((job.offset, settle(&node.broker, says(&job, Outcome::Acknowledge)).await), (Offset(1), None));
    sleep(2 * ROUNDS).await;
    assert_eq!(log_start(&node), 3);
}

async fn commit(node: &Node, group: &GroupId, topic: &str, metadata: usize) {
    let offsets =
        vec![crate::groups::OffsetCommit { metadata: "m".repeat(metadata), ..offset_commit(topic, 0, 0) }];
    let commit = CommitOffsets { group: group.clone(), member: None, number: 0, transaction: None, offsets };
    let committed = async || node.broker.commit_offsets(&context(), commit.clone()).await.ok();
    assert_eq!(until("a commit", committed).await, []);
}

async fn committed(node: &Node, group: &GroupId) -> usize {
    let fetch = FetchOffsets {
        group: group.clone(),
        partitions: Vec::new(),
        member_epoch: None,
        require_stable: false,
    };
    node.broker.fetch_offsets(&context(), fetch).await.map_or(0, |fetched| fetched.offsets.len())
}

fn offsets_in_coordinator(node: &Node) -> usize {
    let shard = node.broker.groups.coordinator(&group()).unwrap();
    shard.read(|state| state.coordinator().unwrap().groups().get(&group()).unwrap().offsets().len())
}

async fn offsets_stay() {
    let node = start(1, TopicSettings::default()).await;
    let other = node.topic("other", 1, TopicSettings::default()).await;
    append(&node, &[Vec::new()]).await;
    for topic in ["orders", "other"] {
        commit(&node, &group(), topic, 0).await;
    }
    let is_measured = || {
        let (mut registry, mut page) = (prometheus_client::registry::Registry::default(), String::new());
        node.broker.metrics().register(&mut registry);
        prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
        page.contains("flotilla_group_lag_records{group=\"workers\"}")
    };
    sleep(ROUNDS).await;
    assert!(is_measured());
    ten_days_later(&node).await;
    node.broker.groups.expire_offsets().await;
    assert_eq!((committed(&node, &group()).await, is_measured()), (2, false));
    node.broker.delete_topic(&context().granted(Vec::new()), &other, None).await.unwrap();
    node.broker.groups.expire_offsets().await;
    assert_eq!(offsets_in_coordinator(&node), 1);
}

async fn added_partition() {
    let node = start(1, TopicSettings::default()).await;
    let other = GroupId::new("other").unwrap();
    node.topic("other", 1, TopicSettings::default()).await;
    commit(&node, &group(), "orders", 0).await;
    commit(&node, &other, "other", 0).await;
    grow(&node, 3).await.unwrap();
    sleep(ROUNDS).await;
    assert_eq!([committed(&node, &group()).await, committed(&node, &other).await], [3, 1]);
}

async fn eviction() {
    let mut config = config();
    (config.groups.coordinators, config.groups.offsets_bytes) =
        (1, flotilla_types::bytesize::ByteSize(1 << 20));
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let groups: Vec<GroupId> = (0..250).map(|number| GroupId::new(&format!("g{number}")).unwrap()).collect();
    for group in &groups {
        commit(&node, group, "orders", 4_000).await;
        sleep(Duration::from_secs(1)).await;
    }
    sleep(ROUNDS).await;
    assert_eq!(committed(&node, &groups[0]).await, 1, "it is not abandoned yet");
    ten_days_later(&node).await;
    let mut kept = Vec::new();
    for group in &groups {
        kept.push(committed(&node, group).await);
    }
    assert!(kept.is_sorted() && (225..=233).contains(&kept.iter().sum::<usize>()), "{kept:?}");
}

async fn replicas() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    cluster.until("the level", |_| broker.core.has_level(FeatureLevel::LATEST)).await;
    for (name, replication_factor) in [("orders", 0), ("chosen", 1), ("updated", 0)] {
        broker.create_topic(&context(), CreateTopic { replication_factor, ..create(name) }).await.unwrap();
    }
    let choose = UpdateTopic {
        name: TopicName::new("updated").unwrap(),
        id: None,
        fields: vec!["replication_factor".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 1,
        validate_only: false,
    };
    broker.update_topic(&context(), choose).await.unwrap();
    let request = batch(&topic(), &["job"], None);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await.unwrap();
    let job = take(&broker, 1).await.remove(0);
    assert_eq!(settle(&broker, says(&job, Outcome::Reject)).await, None);
    until_letters(&broker, 1).await;
    // In the order of their names.
    let counts =
        || broker.routes().partitions().map(|(.., placed)| placed.replicas.len()).collect::<Vec<_>>();
    cluster.join(NodeId(2)).await;
    sleep(2 * ROUNDS).await;
    assert_eq!(counts(), [1; 4]);
    cluster.join(NodeId(3)).await;
    sleep(2 * ROUNDS).await;
    assert_eq!(counts(), [1, 3, 3, 1]);
    assert_eq!(broker.core.read_controller(|state| state.awaiting_replicas().len()), Ok(0));
}

async fn is_duplicate(node: &Node) -> bool {
    node.produce(request(0, crate::testing::record(b"job", Some("id")))).await.unwrap().duplicate
}

async fn message_ids() {
    let node = start(1, TopicSettings::default()).await;
    assert_eq!([is_duplicate(&node).await, is_duplicate(&node).await], [false, true]);
    node.skip(Duration::from_secs(301));
    assert!(!is_duplicate(&node).await);
    assert!(grow(&node, 2).await.unwrap_err().contains("set its dedup_window to 0, or"));
    node.skip(Duration::from_secs(301));
    let sent = NewRecord { message_id: Some("id".to_owned()), ..NewRecord::default() };
    node.broker.send_record(&context(), &topic(), &sent).await.unwrap();
    assert_eq!(grow(&node, 2).await, Ok(()));
    let node =
        start(1, TopicSettings { dedup_window: Some(Duration::ZERO), ..TopicSettings::default() }).await;
    assert_eq!([is_duplicate(&node).await, is_duplicate(&node).await], [false, false]);
    assert_eq!(grow(&node, 2).await, Ok(()));
}

async fn upgrade() {
    let mut cluster = Cluster::start_builds(&[Some(LevelRange::up_to(FeatureLevel::OLDEST))], |config| {
        config.finalize_delay = Duration::from_secs(1);
    })
    .await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    for name in ["orders", "plain"] {
        broker.create_topic(&context(), CreateTopic { partition_count: 2, ..create(name) }).await.unwrap();
    }
    configure(&broker, Policy { order_by_key: true, ..Policy::default() }).await;
    let settings = |broker: &Broker| {
        let routes = broker.routes();
        routes
            .topics
            .values()
            .map(|of| (of.resolved.dedup_window, of.resolved.partitioner))
            .collect::<Vec<_>>()
    };
    assert_eq!(settings(&broker), [(None, KeyHash::Any); 2]);
    drop(broker);
    cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    let is_migrated = || broker.core.read_controller(|state| state.awaiting_replicas().len()) == Ok(2);
    cluster.until("the migration", |_| is_migrated()).await;
    broker.create_topic(&context(), create("recent")).await.unwrap();
    let window = Some(Duration::from_secs(300));
    assert_eq!(
        settings(&broker),
        [(None, KeyHash::Any), (None, KeyHash::Murmur2), (window, KeyHash::Murmur2)]
    );
}

/// A key, with its partitions of four by murmur2 and by CRC-32. They differ, and neither is 0.
fn contested_key() -> (String, u32, u32) {
    let of = |key: String| {
        let [murmur, crc] =
            [KeyHash::Murmur2, KeyHash::Crc32].map(|hash| partition_with(hash, key.as_bytes(), 4).get());
        (key, murmur, crc)
    };
    (0..100)
        .map(|number| of(format!("key{number}")))
        .find(|(_, one, other)| one != other && one * other > 0)
        .unwrap()
}

async fn order(node: &Node) -> Result<(), String> {
    let policy = Policy { order_by_key: true, ..Policy::default() };
    let update = UpdateQueue { group: group(), topics: vec![topic()], changes: Vec::new(), policy };
    node.broker
        .update_queue_group(&context(), update)
        .await
        .map(drop)
        .map_err(|error| error.describe().message)
}

async fn split_by_producer() {
    let ((key, murmur, crc), node) = (contested_key(), start(4, TopicSettings::default()).await);
    order(&node).await.unwrap();
    let refused = node.produce(request(crc, keyed(&key))).await.unwrap_err().to_string();
    assert!(
        refused.contains("partitioner=murmur2_random") && refused.contains("--partitioner NAME"),
        "{refused}"
    );
    set_partitioner(&node, KeyHash::Crc32).await.unwrap();
    node.produce(request(crc, keyed(&key))).await.unwrap();
    node.produce(request(murmur, keyed(&key))).await.unwrap_err();
    node.produce(request(crc, keyed(""))).await.unwrap();
    let record = NewRecord { key: Some(key.clone().into_bytes()), ..NewRecord::default() };
    let sent = node.broker.send_record(&context(), &topic(), &record).await.unwrap();
    assert_eq!(sent.partition, PartitionId(crc));
    set_partitioner(&node, KeyHash::Murmur2).await.unwrap_err();
    set_partitioner(&node, KeyHash::Any).await.unwrap();
    node.produce(request(murmur, keyed(&key))).await.unwrap();
}

async fn split_by_change() {
    let ((key, ..), node) = (contested_key(), start(1, TopicSettings::default()).await);
    configure(&node.broker, Policy::default()).await;
    append(&node, &[keyed(&key)]).await;
    grow(&node, 4).await.unwrap();
    assert!(order(&node).await.unwrap_err().contains("settle them first"));
    let job = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&job, Outcome::Acknowledge)).await, None);
    assert_eq!(order(&node).await, Ok(()));
}

async fn split_unique() {
    let ((key, ..), node) = (contested_key(), start(1, TopicSettings::default()).await);
    let set_unique = async |is_unique| {
        let (changes, granted) = (vec![Setting::Unique(Some(is_unique))], context().granted(Vec::new()));
        let changed = node.broker.queues.change_queue_settings(&granted, &group(), changes).await;
        changed.map(drop).map_err(|error| error.describe().message)
    };
    configure(&node.broker, Policy::default()).await;
    set_unique(true).await.unwrap();
    append(&node, &[keyed(&key)]).await;
    assert!(grow(&node, 4).await.unwrap_err().contains("keeps jobs unique and has 1 unsettled"));
    set_unique(false).await.unwrap();
    grow(&node, 4).await.unwrap();
    assert!(set_unique(true).await.unwrap_err().contains("settle them first"));
}

async fn compacted_growth() {
    let node = start(1, TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() }).await;
    assert_eq!(grow(&node, 2).await, Ok(()));
    append(&node, &[keyed("key")]).await;
    assert!(grow(&node, 4).await.unwrap_err().contains("copy the records to a new topic"));
    assert_eq!(node.broker.routes().topics[&topic()].partitions.len(), 2);
}

async fn wrong_clock() {
    let node = start(1, TopicSettings::default()).await;
    configure(&node.broker, Policy::default()).await;
    let (mut record, hour) = (delayed(DAY / 24), 3_600_000);
    record::add_number(&mut record, record::field::DELIVER_AT_MS, node.clock.wall() - hour);
    record::add_number(&mut record, record::field::EXPIRE_AT_MS, node.clock.wall());
    record::add_number(&mut record, record::field::EXPIRE_AFTER_MS, 2 * hour);
    append(&node, &[record]).await;
    assert_eq!(remaining(&node, &group()).await, (Vec::new(), 0));
    node.skip(DAY / 24);
    assert_eq!(remaining(&node, &group()).await, (vec![0], 0));
}

async fn revoked_token() {
    let (node, caller) = (start(1, TopicSettings::default()).await, administrator());
    let (id, hash) = (flotilla_types::TokenId(1), flotilla_types::TokenHash([1; 32]));
    let new = crate::admin::NewToken { id, hash, lifetime: None };
    node.broker.create_token(&caller, "billing".to_owned(), new).await.unwrap();
    let stream = crate::Context { token: Some(crate::ShownToken::Own(id)), ..context() };
    assert!(node.broker.authenticate(id, &hash).is_ok() && !node.broker.core.has_token_ended(&stream));
    node.clock.advance(DAY);
    let (revoked, _) = node.broker.revoke_token(&caller, id).await.unwrap();
    node.clock.set_back(DAY);
    sleep(ROUNDS).await;
    assert!(revoked.revoked_at > Some(node.broker.core.clock.wall()));
    assert_eq!(node.broker.authenticate(id, &hash), Err(crate::Denied::Revoked(id)));
    assert!(node.broker.core.has_token_ended(&stream));
}

async fn declared_filter() {
    let node = start(1, TopicSettings::default()).await;
    let (shard, filter) = (
        node.broker.routes().topics[&topic()].partitions[0].shard,
        flotilla_filter::Filter::parse("key == 'a'").unwrap(),
    );
    node.broker.queues.ensure_group(shard, &own(), false, Some(&filter)).await.unwrap();
    let created =
        node.broker.create_queue(&context(), CreateQueue::new(QueueChange::new(own()))).await.unwrap();
    assert_eq!(created.settings.filter, None);
}
