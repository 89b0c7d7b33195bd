//! HTTP and SQS on queues that read topics with other names, and SQS on those topics.

use super::access::{rule, strict, token};
use super::entrances::http;
use super::sqs::sqs;
use super::*;
use crate::config::AuthMode;
use crate::web::sqs::ACTIONS;
use flotilla_broker::queue::{Policy, Setting, UpdateQueue};
use flotilla_broker::testing::{self, administrator};
use flotilla_testkit::until;
use flotilla_types::{GroupId, SubjectName, TopicName};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Creates a queue whose leases outlast a test.
pub(super) async fn subscribe(broker: &Broker, name: &str, topics: &[&str], settings: &[(&str, &str)]) {
    let update = UpdateQueue {
        group: GroupId::new(name).unwrap(),
        topics: topics.iter().map(|topic| TopicName::new(topic).unwrap()).collect(),
        policy: Policy { lease_ms: 600_000, ..Policy::default() },
        changes: settings.iter().map(|(name, value)| Setting::parse(name, Some(value)).unwrap()).collect(),
    };
    broker.update_queue_group(&administrator(), update).await.unwrap();
}

/// `orders` has an Avro schema and a label, and `refunds` has neither.
async fn create_shop(node: &Node, headers: &[&str]) {
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}).to_string();
    http(node, &format!("POST /subjects/order/versions {}", json!({"schema": schema})), headers)
        .await
        .unwrap();
    let (broker, mut orders) = (&node.broker, testing::create("orders"));
    orders.config.schema_subject = SubjectName::new("order").ok();
    orders.labels.insert("team".to_owned(), "shop".to_owned());
    for topic in [orders, testing::create("refunds")] {
        testing::create_on(broker, topic, vec![NodeId(1)]).await;
    }
    subscribe(broker, "bill", &["orders"], &[("filter", r#"route("paid")"#)]).await;
    subscribe(broker, "audit", &["orders", "refunds"], &[]).await;
    subscribe(broker, "team a/mail", &["orders"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn senders_and_workers_need_only_a_name() {
    let (dev, admin) = strict(AuthMode::Required).await;
    let (node, broker) = (&dev.node, &dev.node.broker);
    let [bearer, session] =
        ["Authorization: Bearer", "X-Amz-Security-Token:"].map(|start| format!("{start} {}", admin.reveal()));
    create_shop(node, &[&bearer]).await;
    let mut tokens = BTreeMap::from([("admin", admin)]);
    for (principal, operation, resources) in [
        ("sender", "write", &["topic:orders"][..]),
        ("worker", "read", &["topic:orders", "group:bill", "group:audit"]),
    ] {
        for &resource in resources {
            broker.grant(&administrator(), rule(principal, (operation, resource))).await.unwrap();
        }
        tokens.insert(principal, token(broker, principal, None).await);
    }
    script::run(node, include_str!("subscriptions.txt"), &tokens).await;

    // The script's move task would have sent the dead letter to all queues of the topic.
    let request = json!({"SourceArn": "arn:aws:sqs:r:1:dead"});
    let task = until("the end of the task", async || {
        let task =
            sqs(node, "ListMessageMoveTasks", &request, &[&session]).await.unwrap()["Results"][0].take();
        (task["Status"] != "RUNNING").then_some(task)
    })
    .await;
    assert!(
        task["FailureReason"].as_str().is_some_and(|reason| reason.contains("shares its topic")),
        "{task}"
    );
    let stored = http(node, "GET /v1/topics/orders/records", &[&bearer]).await.unwrap()["records"].take();
    let numbers: Value =
        stored.as_array().unwrap().iter().map(|record| record["decoded"]["n"].clone()).collect();
    assert_eq!(numbers, json!([0, 1, 2, 3, 4, 5]));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_job_of_a_response_is_decoded_with_the_schema_of_its_topic() {
    let dev = dev().await;
    let node = &dev.node;
    create_shop(node, &[]).await;
    for is_sqs in [false, true] {
        for topic in ["orders", "refunds"] {
            let records = json!({"records": [{"value": {"n": 1}}, {"value": {"n": 1}}]});
            http(node, &format!("POST /v1/topics/{topic}/records {records}"), &[]).await.unwrap();
        }
        let mut topics = Vec::new();
        while topics.len() < 4 {
            let request = json!({"QueueUrl": "audit", "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20});
            let jobs = match is_sqs {
                true => sqs(node, "ReceiveMessage", &request, &[]).await.unwrap()["Messages"].take(),
                false => {
                    let pull = r#"POST /v1/queues/audit/pull {"limit":10,"wait":"20s"}"#;
                    http(node, pull, &[]).await.unwrap()["deliveries"].take()
                }
            };
            assert!(jobs[0].is_object(), "{topics:?}");
            for job in jobs.as_array().unwrap() {
                let topic = job.get("topic").unwrap_or(&job["MessageAttributes"]["sqs.topic"]["StringValue"]);
                let text = job.get("Body").unwrap_or(&job["value"]);
                assert!(job["decoded"] == json!({"n": 1}) || text == r#"{"n":1}"#, "{job}");
                topics.push(topic.as_str().unwrap().to_owned());
            }
        }
        topics.sort();
        assert_eq!(topics, ["orders", "orders", "refunds", "refunds"]);
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_action_changes_a_shared_topic() {
    const SHARED: &str = "shared topic orders";
    const TOPIC: &str = "orders is a topic";
    // Each action, and the text of its error for a subscription and for its topic.
    let cases = [
        ("CreateQueue", "", None),
        ("GetQueueUrl", "", Some("")),
        ("ListQueues", "", Some("")),
        ("GetQueueAttributes", "", Some("")),
        ("SendMessage", "", Some("")),
        ("SendMessageBatch", "", Some("")),
        ("ReceiveMessage", "", Some(TOPIC)),
        ("DeleteMessage", "ReceiptHandleIsInvalid", Some(TOPIC)),
        ("DeleteMessageBatch", "", Some(TOPIC)),
        ("ChangeMessageVisibility", "ReceiptHandleIsInvalid", Some(TOPIC)),
        ("ChangeMessageVisibilityBatch", "", Some(TOPIC)),
        ("SetQueueAttributes", SHARED, Some(TOPIC)),
        ("TagQueue", SHARED, Some(TOPIC)),
        ("UntagQueue", SHARED, Some(TOPIC)),
        ("ListQueueTags", "", Some(TOPIC)),
        ("ListDeadLetterSourceQueues", "", Some(TOPIC)),
        ("StartMessageMoveTask", SHARED, Some(TOPIC)),
        ("ListMessageMoveTasks", SHARED, Some(TOPIC)),
        ("CancelMessageMoveTask", SHARED, Some(TOPIC)),
        ("PurgeQueue", "", Some(TOPIC)),
        ("DeleteQueue", "", Some(TOPIC)),
    ];
    assert!(
        ACTIONS.iter().all(|(name, _)| cases.iter().any(|case| *name == format!("AmazonSQS.{}", case.0)))
    );
    let dev = dev().await;
    let (node, broker, root) = (&dev.node, &dev.node.broker, administrator());
    create_shop(node, &[]).await;
    // A worker creates this one.
    http(node, r#"POST /v1/queues/implicit/pull {"topic":"orders"}"#, &[]).await.unwrap();
    let topics = || {
        let routes = broker.routes();
        let all = routes.topics.keys().map(|name| &routes.topics[name]);
        all.map(|topic| format!("{:?}", (&topic.name, topic.id, &topic.config, &topic.labels)))
            .collect::<Vec<_>>()
    };
    let definition = async |name| {
        let found = broker.find_queue(&root, &GroupId::new(name).unwrap(), true).await.unwrap();
        found.map(|queue| (queue.policy, queue.settings, queue.topics.len()))
    };
    let (before, mut sent) = (topics(), 0);
    for name in ["orders", "bill", "implicit", "audit"] {
        let message = json!({
            "Id": "a", "MessageBody": r#"{"n":1}"#, "ReceiptHandle": "AQID", "VisibilityTimeout": 600,
            "MessageAttributes": {"routing-key": {"DataType": "String", "StringValue": "paid"}},
        });
        let mut request = json!({
            "QueueName": name, "QueueUrl": name, "SourceArn": format!("arn:aws:sqs:r:1:{name}"), "Entries": [message],
            "TaskHandle": format!("{name}:1"), "tags": {"a": "b"}, "Tags": {"a": "b"}, "TagKeys": ["team"],
        });
        request.as_object_mut().unwrap().extend(message.as_object().unwrap().clone());
        let declared = definition(name).await;
        for (action, of_queue, of_topic) in cases {
            let is_send = action.starts_with("Send");
            let expected = match (name, of_topic) {
                ("orders", Some(text)) => text,
                ("orders", None) => continue,
                ("audit", _) if is_send => "orders, refunds",
                _ => of_queue,
            };
            let retention = json!({"MessageRetentionPeriod": "1209600"});
            request["Attributes"] = if action == "SetQueueAttributes" { retention } else { json!({}) };
            match sqs(node, action, &request, &[]).await {
                Ok(response) => assert!(expected.is_empty(), "{action} {name}: {response}"),
                Err(error) => {
                    assert!(!expected.is_empty() && error.contains(expected), "{action} {name}: {error}");
                }
            }
            sent += u64::from(is_send && expected.is_empty());
            assert_eq!(topics(), before, "{action} {name}");
            assert_eq!(
                definition(name).await,
                declared.clone().filter(|_| action != "DeleteQueue"),
                "{action} {name}"
            );
        }
    }
    let depth = http(node, "GET /v1/queues/team%20a%2Fmail/depth", &[]).await.unwrap();
    assert_eq!((sent, &depth["available"]), (6, &json!(6)));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_queue_is_missing_although_a_subscription_keeps_its_topic() {
    let dev = dev().await;
    let request = json!({"QueueName": "q", "QueueUrl": "q", "MessageBody": "a"});
    sqs(&dev.node, "CreateQueue", &request, &[]).await.unwrap();
    subscribe(&dev.node.broker, "audit", &["q"], &[]).await;
    sqs(&dev.node, "DeleteQueue", &request, &[]).await.unwrap();
    assert!(dev.node.broker.routes().topics.contains_key("q"));
    for action in ["GetQueueUrl", "SendMessage"] {
        let error = sqs(&dev.node, action, &request, &[]).await.unwrap_err();
        assert!(error.contains("queue q does not exist"), "{action}: {error}");
    }
    dev.node.stop().await;
}
