//! Default rules that programs rely on, across the protocols. Each row runs a program, and reports what it observes.

use super::access::{connect_as, grant};
use super::*;
use flotilla_broker::admin::{CreateTopic, UpdateTopic};
use flotilla_broker::gateway::{Acks, ReadLimits, Subscribe, Update, with_keepalives};
use flotilla_broker::membership::MovePartition;
use flotilla_broker::produce::NewRecord;
use flotilla_broker::queue::share::ShareHeartbeat;
use flotilla_broker::queue::{
    Delivery, ListLetters, Outcome, Policy, Pull, Setting, Settlement, Side, UpdateQueue,
};
use flotilla_broker::schedules::ScheduleSpec;
use flotilla_broker::testing::{Cluster, administrator};
use flotilla_testkit::until;
use flotilla_types::access::AclChanges;
use flotilla_types::schedule::Recurrence;
use flotilla_types::{Failure, GroupId, MemberId, NodeId, PartitionId, Principal};
use futures::future::LocalBoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use kafka_protocol::messages::InitProducerIdRequest;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const NODE_DOWN_AFTER: Duration = Duration::from_secs(20);

type Program = for<'a> fn(&'a mut Site) -> LocalBoxFuture<'a, String>;

macro_rules! rows {
    ($($program:ident => $result:expr,)+) => {
        &[$((stringify!($program), |site| $program(site).boxed_local(), $result),)+]
    };
}

const ROWS: &[(&str, Program, &str)] = rows! {
    kafka_share_defaults => "copies [true]",
    kafka_acl_operations => "produce 29",
    inherited_quota_rates => "fetch rate 30",
    password_keeps_connections => "sends true",
    subscribe_keepalives => "silent false",
    subscribe_redelivery => "deliveries [0, 1, 2, 0], open true",
    unlimited_snoozes => "dead after None",
    clamped_priorities => "order [2, 1, 3, 0]",
    protected_dead_letters => "copies [false], readable true",
    pins_yield_to_failures => "on node 4 false",
    follower_reads => "replica 3",
    stored_describe_configs => "metadata 0",
    added_partitions => "partitions 4, stored 40",
    full_table => "created 1250, neighbor true",
    producer_before_its_grant => "init 0, produce 29, then 0",
    two_racks => "Healthy, warned true",
};

#[tokio::test(start_paused = true)]
async fn programs_observe_the_documented_defaults() {
    let mut wrong = Vec::new();
    for (name, program, expected) in ROWS {
        let mut site = Site::start().await;
        let found = program(&mut site).await;
        wrong.extend((found != *expected).then(|| format!("{name}: {found}")));
        site.cluster.ids().into_iter().for_each(|node| site.cluster.kill(node));
    }
    assert_eq!(wrong, [""; 0]);
}

/// Four nodes in two racks. Node 1 leads the only partition of [`TOPIC`], and node 3 is its replica in the other rack.
struct Site {
    cluster: Cluster,
    broker: Arc<Broker>,
    admin: Client,
}

fn topic() -> flotilla_types::TopicName {
    testing::create(TOPIC).name
}

fn group() -> GroupId {
    GroupId::new("workers").unwrap()
}

fn named(principal: &str) -> Context {
    Context { principal: Principal::Named(principal.into()), ..testing::context() }
}

fn record() -> NewRecord {
    NewRecord { value: Some(b"job".to_vec()), ..NewRecord::default() }
}

impl Site {
    async fn start() -> Self {
        let mut config = Config { balance_moves: 0, balance_delay: SECOND, ..testing::config() };
        config.groups.coordinators = 1;
        (config.balancer.enabled, config.balancer.interval) = (true, 5 * SECOND);
        config.balancer.node_down_after = NODE_DOWN_AFTER;
        let cluster = Cluster::start_in_racks(4, &["a", "a", "b", "b"], config).await;
        cluster.until("ready nodes", |cluster| cluster.brokers().all(|broker| broker.is_ready())).await;
        let broker = Arc::clone(cluster.broker(NodeId(1)));
        let service = futures::future::join_all(cluster.brokers().map(service)).await.remove(0);
        let create = CreateTopic { replication_factor: 3, ..testing::create(TOPIC) };
        testing::create_on(&broker, create, [1, 2, 3].map(NodeId).to_vec()).await;
        Self { cluster, broker, admin: Client::connect(service, administrator()) }
    }

    async fn send(&self, records: &[NewRecord]) {
        self.broker.send_records(&administrator(), &topic(), records).await.unwrap();
    }

    async fn queue(&self, policy: Policy, changes: Vec<Setting>) {
        let update = UpdateQueue { group: group(), topics: vec![topic()], policy, changes };
        self.broker.update_queue_group(&administrator(), update).await.unwrap();
    }

    /// The group's dead letters go to an existing topic, which `support` reads through an ACL for `pattern`.
    async fn queue_with_letters(&self, pattern: &str) {
        let letters = self.broker.create_topic(&administrator(), testing::create("dead")).await.unwrap();
        grant(&self.broker, "support", "read", pattern).await;
        self.queue(Policy { dead_letter_topic: Some(letters.name), ..Policy::default() }, Vec::new()).await;
    }

    async fn send_priorities(&self, priorities: &[&str]) {
        self.queue(Policy::default(), vec![Setting::parse("priority_by", Some("header:p")).unwrap()]).await;
        let job = |text: &&str| NewRecord { headers: vec![("p".to_owned(), (*text).into())], ..record() };
        self.send(&priorities.iter().map(job).collect::<Vec<_>>()).await;
    }

    async fn pull(&self, max_records: u32) -> Vec<Delivery> {
        let (max_wait, side) = (10 * SECOND, Side::Stable);
        let pull = Pull { group: group(), topic: topic(), max_records, max_wait, lease: None, side };
        self.broker.pull(&administrator(), pull).await.unwrap()
    }

    async fn settle(&self, job: &Delivery, outcome: Outcome, delay: Option<Duration>) {
        let (id, reason) = (job.id.clone(), String::new());
        let settlement = Settlement { id, outcome, delay, reason, unprocessed: false };
        assert_eq!(self.broker.settle(&administrator(), &group(), vec![settlement]).await.unwrap(), [None]);
    }

    /// Rejects a new job, and returns for each dead letter whether it has a copy.
    async fn reject(&self) -> Vec<bool> {
        self.send(&[record()]).await;
        self.settle(&self.pull(1).await[0], Outcome::Reject, None).await;
        sleep(10 * SECOND).await;
        let page =
            self.broker.list_dead_letters(&administrator(), &group(), &topic(), ListLetters::default()).await;
        page.unwrap().letters.iter().map(|letter| letter.is_copy).collect()
    }

    async fn reject_and_read(&self) -> String {
        let copies = self.reject().await;
        let letters = flotilla_types::Resource::topic("dead");
        let read = self.broker.authorize(&named("support"), flotilla_types::Permission::Read, letters);
        format!("copies {copies:?}, readable {}", read.is_ok())
    }

    /// Returns the stream as a gRPC client sees it.
    async fn subscribe(
        &self,
        ack_timeout: Duration,
        acks: Acks,
    ) -> BoxStream<'static, Result<Update, Failure>> {
        let request = Subscribe {
            group: group(),
            topics: vec![topic()],
            member: None,
            client_id: String::new(),
            start_at_end: false,
            filter: None,
            max_unacknowledged: 0,
            ack_timeout: Some(ack_timeout),
            limits: ReadLimits::default(),
        };
        let updates = Arc::clone(&self.broker).subscribe(&administrator(), request, acks).await.unwrap();
        with_keepalives(updates)
    }
}

async fn kafka_share_defaults(site: &mut Site) -> String {
    let (member, topics) = (MemberId::new("member").unwrap(), Some([topic()].into()));
    let join = ShareHeartbeat { group: group(), member, epoch: 0, client_id: String::new(), topics };
    let coordinator = site.cluster.broker(site.cluster.coordinator(&group()).await);
    coordinator.share_heartbeat(&administrator(), join).await.unwrap();
    sleep(SECOND).await;
    format!("copies {:?}", site.reject().await)
}

async fn kafka_acl_operations(site: &mut Site) -> String {
    let all_on_cluster = acls::create(&[(4, "kafka-cluster", 3, "User:app", "*", 2, 3)]);
    assert_eq!(site.admin.call(3, &all_on_cluster).await.results[0].error_code, 0);
    let mut app = connect_as(&site.admin, "app", &[]).await;
    format!("produce {}", app.produce(&produce_request(0, batch("a"))).await.0)
}

async fn inherited_quota_rates(site: &mut Site) -> String {
    for (user, key, rate) in [(None, "consumer_byte_rate", 30.0), (Some("app"), "producer_byte_rate", 10.0)] {
        let alter = quotas::alter(("user", user), &[(key, Some(rate))]);
        assert_eq!(site.admin.call(1, &alter).await.entries[0].error_code, 0);
    }
    let listed = site.broker.list_quotas(&administrator(), Default::default()).await.unwrap().items;
    format!("fetch rate {}", listed.iter().find(|(name, _)| name == "app").unwrap().1.fetch_bytes)
}

async fn password_keeps_connections(site: &mut Site) -> String {
    grant(&site.broker, "app", "write", "topic:orders").await;
    assert_eq!(site.admin.call(0, &scram::upsert("app", 1, "leaked")).await.results[0].error_code, 0);
    let (principal, token) = site.broker.verify_password("app", "leaked").await.unwrap();
    let session = Context { principal, token: Some(token), ..testing::context() };
    site.broker.send_records(&session, &topic(), &[record()]).await.unwrap();
    assert_eq!(site.admin.call(0, &scram::upsert("app", 1, "new")).await.results[0].error_code, 0);
    format!("sends {}", site.broker.send_records(&session, &topic(), &[record()]).await.is_ok())
}

async fn subscribe_keepalives(site: &mut Site) -> String {
    let mut updates = site.subscribe(300 * SECOND, futures::stream::pending().boxed()).await;
    assert!(updates.next().await.unwrap().unwrap().assignment.is_some());
    format!("silent {}", timeout(30 * SECOND, updates.next()).await.is_err())
}

async fn unlimited_snoozes(site: &mut Site) -> String {
    let mut policy = Policy { max_deliveries: 1, ..Policy::default() };
    policy.backoff.initial_ms = 0;
    site.queue(policy, Vec::new()).await;
    site.send(&[record()]).await;
    for releases in 0..30 {
        let Some(job) = site.pull(1).await.pop() else { return format!("dead after Some({releases})") };
        site.settle(&job, Outcome::Release, Some(SECOND / 10)).await;
    }
    "dead after None".to_owned()
}

async fn clamped_priorities(site: &mut Site) -> String {
    site.send_priorities(&["-1", "5", "10", "3"]).await;
    format!("order {:?}", site.pull(4).await.iter().map(|job| job.offset.get()).collect::<Vec<_>>())
}

/// A label would remove the reader.
async fn protected_dead_letters(site: &mut Site) -> String {
    site.queue_with_letters("topic:de*").await;
    site.reject_and_read().await
}

async fn pins_yield_to_failures(site: &mut Site) -> String {
    let (partition, to) = (PartitionId(0), [1, 2, 4].map(NodeId).to_vec());
    let pin = MovePartition {
        topic: topic(),
        partition,
        to,
        unpin: false,
        validate_only: false,
        any_factor: false,
    };
    site.broker.move_partition(&administrator(), pin).await.unwrap();
    sleep(NODE_DOWN_AFTER).await;
    site.cluster.kill(NodeId(4));
    sleep(5 * NODE_DOWN_AFTER).await;
    format!("on node 4 {}", site.broker.routes().topics[TOPIC].partitions[0].replicas.contains(&NodeId(4)))
}

async fn follower_reads(site: &mut Site) -> String {
    site.send(&[record()]).await;
    sleep(SECOND).await;
    let partitions = site.admin.fetch(&fetch_request(&[(0, 0)]).with_rack_id("b".into())).await;
    format!("replica {}", partitions[0].preferred_read_replica.0)
}

async fn stored_describe_configs(site: &mut Site) -> String {
    let stored = AclChanges::adding(vec!["app legacy:describe_configs topic:orders".parse().unwrap()]);
    site.broker.change_acls(&administrator(), stored).await.unwrap();
    let mut app = connect_as(&site.admin, "app", &[]).await;
    format!("metadata {}", app.call(12, &metadata_request(&[TOPIC])).await.topics[0].error_code)
}

/// The first record takes longer than the timeout, while the others are acknowledged.
async fn subscribe_redelivery(site: &mut Site) -> String {
    site.send(&[record(), record(), record()]).await;
    let (acks, stream) = futures::channel::mpsc::unbounded();
    let (mut updates, mut records) = (site.subscribe(10 * SECOND, stream.boxed()).await, Vec::new());
    let mut is_open = true;
    for next in [1, 2, 0, 0, 0] {
        while is_open && let Ok(update) = timeout(4 * SECOND, updates.next()).await {
            match update {
                Some(Ok(update)) => records.extend(update.records),
                _ => is_open = false,
            }
        }
        acks.unbounded_send(Ok(vec![records[next].0])).ok();
    }
    let offsets: Vec<u64> = records.iter().map(|(.., record)| record.offset.get()).collect();
    format!("deliveries {offsets:?}, open {is_open}")
}

/// Every ID is sent again after each step, within the five minutes of its first record.
async fn added_partitions(site: &mut Site) -> String {
    let mut positions = std::collections::BTreeSet::new();
    for (partition_count, ids, wait) in
        [(2, 0..10, 0), (3, 0..20, 0), (4, 0..30, 290), (4, 20..40, 20), (4, 30..40, 0)]
    {
        let update = UpdateTopic {
            name: topic(),
            id: None,
            fields: vec!["partition_count".to_owned()],
            config: Default::default(),
            labels: Default::default(),
            partition_count,
            replication_factor: 0,
            validate_only: false,
        };
        site.broker.update_topic(&administrator(), update).await.unwrap();
        let records: Vec<_> =
            ids.map(|id| NewRecord { message_id: Some(format!("id-{id}")), ..record() }).collect();
        let sent =
            until("a send", async || site.broker.send_records(&administrator(), &topic(), &records).await);
        positions.extend(sent.await.iter().map(|sent| (sent.partition, sent.offset)));
        sleep(wait * SECOND).await;
    }
    format!("partitions {}, stored {}", site.broker.routes().topics[TOPIC].partitions.len(), positions.len())
}

/// The manual promises 1,000 schedules of any size.
async fn full_table(site: &mut Site) -> String {
    let create = async |name: String| {
        let spec = ScheduleSpec {
            name,
            topic: topic(),
            partition: None,
            recurrence: Recurrence::Every(86_400 * SECOND),
            key: None,
            value: Some(vec![1; 16 << 10]),
            headers: Vec::new(),
            expire_after: None,
        };
        site.broker.create_schedule(&administrator(), &spec, false).await.is_ok()
    };
    let mut created = 0;
    while create(format!("tenant-{created}")).await {
        created += 1;
    }
    format!("created {created}, neighbor {}", create("billing".to_owned()).await)
}

async fn producer_before_its_grant(site: &mut Site) -> String {
    let mut app = connect_as(&site.admin, "app", &[]).await;
    let producer = app.call(4, &InitProducerIdRequest::default().with_transactional_id(None)).await;
    let request = produce_request(0, batch_of(&[(0, "a")], Some((producer.producer_id.0, 0))));
    let denied = app.produce(&request).await.0;
    grant(&site.broker, "app", "write", "topic:orders").await;
    format!("init {}, produce {denied}, then {}", producer.error_code, app.produce(&request).await.0)
}

async fn two_racks(site: &mut Site) -> String {
    sleep(30 * SECOND).await;
    let health = site.broker.health(&administrator()).await.unwrap();
    let is_warned = health.checks.iter().any(|check| check.detail.contains("would lose their majority"));
    format!("{:?}, warned {is_warned}", health.status)
}
