//! A queue's name identifies its topics for workers and senders, who create a missing queue only if that is allowed.

use super::acls::caller;
use super::changes::world::{self, make, send};
use super::*;
use crate::admin::CreateTopic;
use crate::produce::{self, NewRecord};
use crate::queue::share::{HeartbeatError, ShareGroups, ShareHeartbeat};
use crate::testing::{Cluster, administrator, create};
use crate::{Context, QueuePull};
use flotilla_types::trace::Carried;
use flotilla_types::{Failure, FeatureLevel, NodeId};

/// A cluster with these topics, of two partitions each.
pub(super) async fn cluster_with(nodes: u32, topics: &[&str], auto_create: bool) -> Cluster {
    let cluster = Cluster::start(nodes, |config| {
        (config.groups.coordinators, config.queues.auto_create) = (1, auto_create);
    })
    .await;
    let is_ready =
        |broker: &Broker| broker.has_level(FeatureLevel::LATEST) && broker.core.has_queue_records();
    until("the feature level", async || cluster.brokers().all(|broker| is_ready(broker))).await;
    for name in topics {
        let topic = CreateTopic { partition_count: 2, replication_factor: nodes, ..create(name) };
        cluster.broker(NodeId(1)).create_topic(&administrator(), topic).await.unwrap();
    }
    cluster
}

fn by_name(queue: &str, max_records: u32, max_wait: Duration) -> QueuePull {
    QueuePull {
        group: world::group(queue),
        topic: None,
        max_records,
        max_wait,
        lease: None,
        side: Side::Stable,
    }
}

/// The addresses of all available jobs of a queue, in order.
pub(super) async fn drain(broker: &Broker, queue: &str) -> Vec<String> {
    let mut addresses = Vec::new();
    loop {
        let pulled = broker.pull_queue(&administrator(), by_name(queue, 100, Duration::from_secs(2))).await;
        let jobs = pulled.unwrap().deliveries;
        if jobs.is_empty() {
            addresses.sort();
            return addresses;
        }
        addresses.extend(jobs.iter().map(|job| format!("{}/{}@{}", job.topic, job.partition, job.offset)));
        let acks = jobs.iter().map(|job| says(job, Outcome::Acknowledge)).collect();
        broker.settle(&administrator(), &world::group(queue), acks).await.unwrap();
    }
}

/// The topics and the default topic, or the reason of the error.
async fn resolve(broker: &Broker, caller: &Context, name: &str) -> String {
    let id = world::group(name);
    let found = broker.find_queue(caller, &id, true).await;
    match broker.resolve_queue(caller, &id, true).await {
        Ok(resolved) => {
            assert_eq!(found.unwrap().is_some(), resolved.exists, "{name}");
            assert_eq!(broker.queue_topic(caller, &id, None).await, resolved.default_topic, "{name}");
            let default = resolved.default_topic.map_or_else(|error| error.to_string(), String::from);
            let topics: Vec<&str> = resolved.topics.iter().map(TopicName::as_str).collect();
            format!("{} {} -> {default}", if resolved.exists { "queue" } else { "topic" }, topics.join(" "))
        }
        Err(error) => {
            assert!(!found.is_ok_and(|found| found.is_some()), "{name}");
            error.describe().reason.name().to_owned()
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_resolves_to_the_topics_that_the_caller_may_see() {
    let node = node_with(&[]).await;
    for name in ["refunds", "own"] {
        node.topic(name, 1, TopicSettings::default()).await;
    }
    for line in
        ["bill topic=orders", "audit topic=orders topic=refunds", "own topic=own topic=orders", "plain"]
    {
        make(&node.broker, &format!("create-queue {line}")).await;
    }
    let all = &["describe topic:*", "describe group:*"][..];
    let cases = [
        (all, "bill", "queue orders -> orders"),
        (all, "plain", "queue plain -> plain"),
        (all, "own", "queue orders own -> own"),
        (
            all,
            "audit",
            "queue orders refunds -> queue audit reads the topics orders, refunds; name one of them",
        ),
        (all, "orders", "topic orders -> orders"),
        (all, "missing", "NOT_FOUND"),
        (&["read group:bill", "read topic:orders"], "bill", "queue orders -> orders"),
        (&["write topic:orders"], "bill", "queue orders -> orders"),
        (&["describe topic:plain"], "plain", "queue plain -> plain"),
        (
            &["write topic:orders"],
            "audit",
            "queue orders -> queue audit reads the topics orders, and others; name one of them",
        ),
        (&["read group:bill"], "bill", "PERMISSION_DENIED"),
        // A hidden queue and a missing one look the same.
        (&["read topic:orders"], "bill", "PERMISSION_DENIED"),
        (&["read topic:orders"], "missing", "PERMISSION_DENIED"),
        (&["read topic:*"], "bill", "NOT_FOUND"),
    ];
    for (index, (acls, name, expected)) in cases.into_iter().enumerate() {
        let caller = caller(&node, &format!("caller-{index}"), acls).await;
        assert_eq!(resolve(&node.broker, &caller, name).await, expected, "{acls:?} {name}");
    }
    for (index, (acls, expected)) in
        [(all, "audit bill own plain"), (&["write topic:*"], "own plain")].into_iter().enumerate()
    {
        let caller = caller(&node, &format!("lister-{index}"), acls).await;
        let names = node.broker.queue_names(&caller, "", None).await.unwrap();
        assert_eq!(names.iter().map(GroupId::as_str).collect::<Vec<_>>().join(" "), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pull_by_name_serves_and_waits_for_every_topic() {
    for nodes in [1, 3] {
        let (cluster, admin) = (cluster_with(nodes, &["busy", "rare"], true).await, administrator());
        let broker = cluster.broker(NodeId(nodes));
        make(broker, "create-queue audit topic=busy topic=rare").await;
        for name in ["busy", "rare"] {
            let sent = async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                send(broker, name, 1).await;
            };
            // It ends before the leaders would be queried again.
            let pulled = broker.pull_queue(&admin, by_name("audit", 1, Duration::from_secs(20)));
            let (pulled, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(3), pulled), sent);
            let job = pulled.unwrap().unwrap().deliveries.remove(0);
            assert_eq!(job.topic.as_str(), name);
            let ack = vec![says(&job, Outcome::Acknowledge)];
            assert_eq!(broker.settle(&admin, &world::group("audit"), ack).await.unwrap(), [None]);
        }
        let backlog = vec![NewRecord { value: Some(b"v".to_vec()), ..NewRecord::default() }; 500];
        broker.send_records(&admin, &world::topic("busy"), &backlog).await.unwrap();
        send(broker, "rare", 1).await;
        let mut earlier = 0;
        while broker.pull_queue(&admin, by_name("audit", 1, SOON)).await.unwrap().deliveries[0].topic.as_str()
            == "busy"
        {
            earlier += 1;
        }
        assert!(earlier < 400, "the other topic waited for {earlier} jobs");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pull_by_name_takes_only_what_the_caller_may_read() {
    let node = node_with(&["order"]).await;
    node.topic("secrets", 1, TopicSettings::default()).await;
    make(&node.broker, "create-queue audit topic=orders topic=secrets").await;
    send(&node.broker, "secrets", 1).await;
    let worker = caller(&node, "worker", &["read group:*", "read topic:orders", "describe topic:*"]).await;
    for (name, expected) in [
        ("audit", Ok(vec!["orders".to_owned()])),
        ("audit", Ok(Vec::new())),
        // A name that is no queue stands for its topic.
        ("orders", Ok(vec!["orders".to_owned()])),
        ("secrets", Err(Reason::PermissionDenied)),
        ("missing", Err(Reason::NotFound)),
    ] {
        let pulled = node.broker.pull_queue(&worker, by_name(name, 10, Duration::from_secs(1))).await;
        let topics = pulled.map(|pulled| pulled.deliveries.iter().map(|job| job.topic.to_string()).collect());
        assert_eq!(topics.map_err(|error| error.describe().reason), expected, "{name}");
    }
}

/// The ways in which a client needs a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entrance {
    Batch(Compression),
    Forwarded,
    Records,
    Stream,
    Pull,
    Share,
}

const SENDS: [Entrance; 4] = [
    Entrance::Batch(Compression::None),
    Entrance::Batch(Compression::Lz4),
    Entrance::Forwarded,
    Entrance::Records,
];
const WORKERS: [Entrance; 3] = [Entrance::Stream, Entrance::Pull, Entrance::Share];

/// Works on a queue of topic `orders`, or sends it jobs with these keys. A failure comes with the indexes of the refused jobs.
async fn enter(
    broker: &Broker,
    entrance: Entrance,
    queue: &str,
    keys: &[&str],
) -> Result<(), (Failure, Vec<u32>)> {
    let (caller, id) = (administrator(), world::group(queue));
    let request = |compression| {
        let encode = |key: &&str| {
            let mut fields = Vec::new();
            record::add_bytes(&mut fields, record::field::KEY, key.as_bytes());
            fields
        };
        let records: Vec<_> = keys.iter().map(encode).collect();
        let batch = batch_of(&topic(), &body(&records), keys.len() as u32, compression, None);
        produce::Request { has_jobs: true, queue: Some(id.clone()).filter(|_| queue != "orders"), ..batch }
    };
    let indexes = |records: Vec<produce::RecordError>| records.iter().map(|record| record.index).collect();
    let whole = |error: Error| (error.describe(), Vec::new());
    match entrance {
        Entrance::Batch(compression) => {
            let request = request(compression);
            let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
            let result = broker.produce(&caller, request, permit).await.await;
            result.map(drop).map_err(|error| (error.describe(), indexes(error.record_errors())))
        }
        Entrance::Forwarded => {
            let (_, forwarded) =
                broker.forward_produce(&caller, request(Compression::None), Carried::Absent).await;
            let result = async { forwarded?.await }.await;
            result.map(drop).map_err(|rejected| (rejected.failure, indexes(rejected.records)))
        }
        Entrance::Records => {
            let job = |key: &&str| NewRecord { key: Some(key.as_bytes().to_vec()), ..NewRecord::default() };
            let records: Vec<_> = keys.iter().map(job).collect();
            broker
                .send_jobs(&caller, &id, &topic(), &records)
                .await
                .map(drop)
                .map_err(|error| whole(error.into()))
        }
        Entrance::Stream => broker
            .receive(&caller, Open { group: id.clone(), ..open("a", Vec::new()) })
            .await
            .map(drop)
            .map_err(whole),
        Entrance::Pull => {
            broker.pull(&caller, world::pull(queue, "orders", 1)).await.map(drop).map_err(whole)
        }
        Entrance::Share => {
            let (member, topics) = (MemberId::new("m").unwrap(), Some([topic()].into()));
            let join =
                ShareHeartbeat { group: id.clone(), member, epoch: 0, client_id: String::new(), topics };
            match ShareGroups::new(Arc::clone(&broker.queues)).heartbeat(&caller, join).await {
                Ok(_) => Ok(()),
                Err(HeartbeatError::Queue(error)) => Err(whole(error)),
                Err(error) => panic!("{error}"),
            }
        }
    }
}

async fn topics_of(broker: &Broker, queue: &str) -> usize {
    let found = broker.find_queue(&administrator(), &world::group(queue), true).await.unwrap();
    found.map_or(0, |found| found.topics.len())
}

/// A cluster of one whose partitions and coordinator have leaders.
async fn started(auto_create: bool) -> Cluster {
    let cluster = cluster_with(1, &["orders", "other"], auto_create).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_job_that_its_queue_would_skip_is_refused() {
    for (entrance, queue) in SENDS.into_iter().flat_map(|entrance| [(entrance, "bill"), (entrance, "orders")])
    {
        let (cluster, case) = (started(true).await, format!("{entrance:?} {queue}"));
        let broker = cluster.broker(NodeId(1));
        make(broker, "create-queue all topic=orders").await;
        make(broker, &format!("create-queue {queue} topic=orders filter=key=='a'")).await;
        let (failure, refused) = enter(broker, entrance, queue, &["a", "b", "a", "c"]).await.unwrap_err();
        assert_eq!(failure.reason, Reason::InvalidArgument, "{case}");
        for part in ["record 1: ", "`key=='a'`", "routing key", "publish it to topic orders"] {
            assert!(failure.message.contains(part), "{case}: {failure}");
        }
        assert!(failure.metadata.contains(&("record", "1".to_owned())), "{case}");
        assert!(entrance == Entrance::Records || refused == [1, 3], "{case}: {refused:?}");
        assert_eq!(drain(broker, "all").await, [""; 0], "{case}");

        enter(broker, entrance, queue, &["a", "a"]).await.unwrap();
        enter(broker, entrance, "all", &["b"]).await.unwrap();
        assert_eq!((drain(broker, queue).await.len(), drain(broker, "all").await.len()), (2, 3), "{case}");

        make(broker, "create-queue elsewhere topic=other").await;
        for (name, topics) in [("missing", 0), ("elsewhere", 1)] {
            let (failure, _) = enter(broker, entrance, name, &["a"]).await.unwrap_err();
            assert_eq!((failure.reason, topics_of(broker, name).await), (Reason::NotFound, topics), "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_stops_clients_from_creating_queues() {
    for entrance in SENDS.into_iter().chain(WORKERS) {
        enter(started(true).await.broker(NodeId(1)), entrance, "orders", &["a"]).await.unwrap();
        let cluster = started(false).await;
        let broker = cluster.broker(NodeId(1));
        for (command, topics, next) in [
            ("`flotilla queue create orders`", 0, "create-queue orders topic=other"),
            ("`flotilla queue update orders -g orders`", 1, "update-queue orders topic=orders"),
        ] {
            let (failure, _) = enter(broker, entrance, "orders", &["a"]).await.unwrap_err();
            let message = &failure.message;
            assert!(
                message.contains("broker.queues.auto_create") && message.contains(command),
                "{entrance:?}: {message}"
            );
            assert_eq!((failure.reason, topics_of(broker, "orders").await), (Reason::NotFound, topics));
            make(broker, next).await;
        }
        enter(broker, entrance, "orders", &["a"]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn no_client_recreates_a_queue_that_was_just_deleted() {
    let cases = SENDS.map(|entrance| (entrance, false)).into_iter();
    for (entrance, is_in_use) in
        cases.chain(SENDS.into_iter().chain(WORKERS).map(|entrance| (entrance, true)))
    {
        let cluster = started(true).await;
        let broker = cluster.broker(NodeId(1));
        make(broker, "create-queue orders filter=key=='a'").await;
        if is_in_use {
            enter(broker, Entrance::Pull, "orders", &[]).await.unwrap();
        }
        make(broker, "delete-queue orders force").await;
        for _ in 0..3 {
            let (failure, _) = enter(broker, entrance, "orders", &["a"]).await.unwrap_err();
            assert!(failure.message.contains("queue group orders was deleted"), "{entrance:?}: {failure}");
            assert_eq!((failure.reason, topics_of(broker, "orders").await), (Reason::NotFound, 0));
            tokio::time::sleep(Duration::from_secs(40)).await;
        }
        tokio::time::sleep(Duration::from_secs(30)).await;
        enter(broker, entrance, "orders", &["a"]).await.unwrap();
    }
}
