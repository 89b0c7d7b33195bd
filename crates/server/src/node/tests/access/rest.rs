//! Authentication, ACLs and quotas for every route of the web port.

use super::*;
use crate::node::tests::console::log;
use crate::node::tests::sqs::sqs;
use crate::node::tests::subscriptions::subscribe;
use crate::node::tests::web::{exchange, rest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::collections::BTreeSet;

const SCHEMA: &str = r#"{"schema":"\"int\""}"#;
const LEVEL: &str = r#"{"compatibility":"NONE"}"#;
const MODE: &str = r#"{"mode":"READWRITE"}"#;
const READ: (&str, &str) = ("read", "subject:secret");
const DESCRIBE: (&str, &str) = ("describe", "subject:secret");
const ALTER: (&str, &str) = ("alter", "subject:secret");
const DELETE: (&str, &str) = ("delete", "subject:secret");
const CLUSTER: (&str, &str) = ("alter", "cluster");
const UNRELATED: (&str, &str) = ("read", "subject:other");

/// The route, its body, the ACL that it requires, and the status without that ACL.
const CASES: &[(&str, &str, (&str, &str), u16)] = &[
    ("GET /", "", UNRELATED, 200),
    ("GET /contexts", "", UNRELATED, 200),
    ("GET /schemas/types", "", UNRELATED, 200),
    ("GET /schemas", "", READ, 200),
    ("GET /schemas/ids/{id}", "", READ, 404),
    ("GET /schemas/ids/{id}/schema", "", READ, 404),
    ("GET /schemas/ids/{id}/subjects", "", READ, 404),
    ("GET /schemas/ids/{id}/versions", "", READ, 404),
    ("GET /subjects", "", DESCRIBE, 200),
    ("POST /subjects/{subject}", SCHEMA, READ, 403),
    ("GET /subjects/{subject}/versions", "", READ, 403),
    ("GET /subjects/{subject}/versions/{version}", "", READ, 403),
    ("GET /subjects/{subject}/versions/{version}/schema", "", READ, 403),
    ("GET /subjects/{subject}/versions/{version}/referencedby", "", READ, 403),
    ("POST /compatibility/subjects/{subject}/versions", SCHEMA, READ, 403),
    ("POST /compatibility/subjects/{subject}/versions/{version}", SCHEMA, READ, 403),
    ("PUT /config", LEVEL, CLUSTER, 403),
    ("GET /config", "", UNRELATED, 200),
    ("DELETE /config", "", CLUSTER, 403),
    ("PUT /config/{subject}", LEVEL, ALTER, 403),
    ("GET /config/{subject}", "", DESCRIBE, 403),
    ("DELETE /config/{subject}", "", ALTER, 403),
    ("PUT /mode", MODE, CLUSTER, 403),
    ("GET /mode", "", UNRELATED, 200),
    ("DELETE /mode", "", CLUSTER, 403),
    ("PUT /mode/{subject}", MODE, ALTER, 403),
    ("GET /mode/{subject}", "", DESCRIBE, 403),
    ("DELETE /mode/{subject}", "", ALTER, 403),
    ("DELETE /subjects/{subject}/versions/{version}", "", DELETE, 403),
    ("POST /subjects/{subject}/versions", SCHEMA, ("write", "subject:secret"), 403),
    ("DELETE /subjects/{subject}", "", DELETE, 403),
];

fn bearer(token: &Token) -> String {
    format!("Authorization: Bearer {}", token.reveal())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_authenticates_and_authorizes() {
    let routes: BTreeSet<_> = crate::web::ROUTES.iter().map(|route| route.0).collect();
    assert_eq!(routes, CASES.iter().map(|case| case.0).collect());
    let (dev, admin) = strict(AuthMode::Required).await;
    let (node, broker) = (&dev.node, &dev.node.broker);
    rest(node, &format!("POST /subjects/secret/versions {SCHEMA}"), &[&bearer(&admin)]).await;
    for (index, &(route, body, acl, refused)) in CASES.iter().enumerate() {
        let path = route.replace("{subject}", "secret").replace("{version}", "latest").replace("{id}", "1");
        let (line, principal) = (format!("{path} {body}"), format!("user{index}"));
        for header in ["Cookie: a=b", "Authorization: Basic ?", &bearer(&Token::random())] {
            assert_eq!(rest(node, &line, &[header]).await.0, 401, "{route}");
        }
        let token = token(broker, &principal, None).await;
        if acl != DESCRIBE {
            broker.grant(&administrator(), rule(&principal, DESCRIBE)).await.unwrap();
        }
        let (status, before) = rest(node, &line, &[&bearer(&token)]).await;
        assert_eq!(status, refused, "{route}: {before}");
        broker.grant(&administrator(), rule(&principal, acl)).await.unwrap();
        let password = BASE64_STANDARD.encode(format!("any:{}", token.reveal()));
        let (status, after) = rest(node, &line, &[&format!("Authorization: Basic {password}")]).await;
        assert_eq!((status, before == after), (200, acl == UNRELATED), "{route}: {after}");
    }
    let owner = bearer(&token(broker, "owner", None).await);
    for (acl, expected) in [(ALTER, 403), (CLUSTER, 200)] {
        broker.grant(&administrator(), rule("owner", acl)).await.unwrap();
        assert_eq!(rest(node, r#"PUT /mode/secret {"mode":"IMPORT"}"#, &[&owner]).await.0, expected);
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_of_the_http_api_authenticates_and_authorizes() {
    let (topic_acl, group_acl) = (("read", "topic:t"), ("read", "group:g"));
    let (describe_acl, alter_acl) = (("describe", "group:g"), ("alter", "group:g"));
    let cases: [(_, _, &[_]); 13] = [
        ("GET /v1/openapi.json", "", &[]),
        ("POST /v1/topics/{topic}/records", r#"{"records":[{"value":"a"}]}"#, &[("write", "topic:t")]),
        ("GET /v1/topics/{topic}/records", "", &[topic_acl]),
        ("POST /v1/queues/{group}/jobs", r#"{"records":[{"value":"a"}]}"#, &[("write", "topic:t")]),
        ("POST /v1/queues/{group}/pull", "{}", &[topic_acl, group_acl]),
        (
            "POST /v1/queues/{group}/settle",
            r#"{"settlements":[{"delivery_id":"AQID","outcome":"ack"}]}"#,
            &[group_acl],
        ),
        ("GET /v1/queues/{group}/jobs", "?topic=t", &[describe_acl, topic_acl]),
        ("GET /v1/queues/{group}/jobs/{topic}/{partition}/{offset}", "", &[topic_acl, describe_acl]),
        ("GET /v1/queues/{group}/jobs/{partition}/{offset}", "", &[topic_acl, describe_acl]),
        (
            "POST /v1/queues/{group}/wait",
            r#"{"jobs":[{"partition":0,"offset":0}]}"#,
            &[("write", "topic:t"), describe_acl],
        ),
        ("POST /v1/queues/{group}/cancel", r#"{"topic":"t","key":"k"}"#, &[topic_acl, group_acl, alter_acl]),
        (
            "POST /v1/queues/{group}/reschedule",
            r#"{"topic":"t","key":"k","delay":"1h"}"#,
            &[topic_acl, group_acl, alter_acl],
        ),
        ("GET /v1/queues/{group}/depth", "", &[describe_acl]),
    ];
    assert!(crate::web::api::ROUTES.iter().map(|route| route.0).eq(cases.map(|case| case.0)));
    let (dev, _) = strict(AuthMode::Required).await;
    let (node, broker) = (&dev.node, &dev.node.broker);
    topic(broker, "t").await;
    subscribe(broker, "g", &["t"], &[]).await;
    for (index, (route, body, acls)) in cases.into_iter().enumerate() {
        let path =
            route.replace("{topic}", "t").replace("{group}", "g").replace("{partition}/{offset}", "0/0");
        let line = if body.starts_with('?') { path + body } else { format!("{path} {body}") };
        assert_eq!(rest(node, &line, &[]).await.0, 401, "{route}");
        let principal = format!("user{index}");
        let header = bearer(&token(broker, &principal, None).await);
        for acl in acls {
            assert_eq!(rest(node, &line, &[&header]).await.0, 403, "{route}");
            broker.grant(&administrator(), rule(&principal, *acl)).await.unwrap();
        }
        let (status, response) = rest(node, &line, &[&header]).await;
        assert_eq!(status, 200, "{route}: {response}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_action_of_sqs_authenticates_and_authorizes() {
    let (see, write, read) = (("describe", "topic:q"), ("write", "topic:q"), ("read", "topic:q"));
    let (work, manage) = (("read", "group:q"), ("alter", "group:q"));
    let (alter, create) = (("alter", "topic:q"), ("create", "topic:q"));
    // Each action, its ACLs, and the text of its error once it is permitted.
    let cases: [(_, &[_], _); 21] = [
        ("CreateQueue", &[create, read, manage], ""),
        ("SendMessage", &[see, write], ""),
        ("SendMessageBatch", &[see, write], ""),
        ("ReceiveMessage", &[read, work], ""),
        ("DeleteMessage", &[see, work], "ReceiptHandleIsInvalid"),
        ("DeleteMessageBatch", &[see, work], ""),
        ("ChangeMessageVisibility", &[see, work], "ReceiptHandleIsInvalid"),
        ("ChangeMessageVisibilityBatch", &[see, work], ""),
        ("GetQueueUrl", &[see], ""),
        ("ListQueues", &[], ""),
        ("GetQueueAttributes", &[see, ("describe", "group:q")], ""),
        ("SetQueueAttributes", &[read, manage], ""),
        ("TagQueue", &[see, alter], ""),
        ("UntagQueue", &[see, alter], ""),
        ("ListQueueTags", &[see], ""),
        ("ListDeadLetterSourceQueues", &[see], ""),
        ("StartMessageMoveTask", &[see], "not the dead-letter queue"),
        ("ListMessageMoveTasks", &[see, read], ""),
        ("CancelMessageMoveTask", &[read, work], "not running"),
        ("PurgeQueue", &[see, manage], ""),
        ("DeleteQueue", &[see, ("delete", "group:q")], ""),
    ];
    let actions: BTreeSet<_> = cases.iter().map(|case| format!("AmazonSQS.{}", case.0)).collect();
    assert_eq!(actions, crate::web::sqs::ACTIONS.iter().map(|action| action.0.to_owned()).collect());
    let message =
        json!({"Id": "a", "MessageBody": "private", "ReceiptHandle": "AQID", "VisibilityTimeout": 1});
    let mut request = json!({
        "QueueName": "q", "QueueUrl": "q", "SourceArn": "arn:aws:sqs:r:1:q", "TaskHandle": "q:1", "Attributes": {},
        "Tags": {"a": "b"}, "TagKeys": ["a"], "Entries": [message],
    });
    request.as_object_mut().unwrap().extend(message.as_object().unwrap().clone());
    log::capture();
    let ((dev, admin), position) = (strict(AuthMode::Required).await, log::position());
    let (node, broker) = (&dev.node, &dev.node.broker);
    let mut secrets = vec![Token::random().reveal().to_owned(), "private".to_owned()];
    let unknown = format!("X-Amz-Security-Token: {}", secrets[0]);
    for (index, (action, acls, refusal)) in cases.into_iter().enumerate() {
        for (header, text) in [(&bearer(&admin), "set AWS_SESSION_TOKEN"), (&unknown, "UnrecognizedClient")] {
            let error = sqs(node, action, &request, &[header]).await.unwrap_err();
            assert!(error.starts_with("HTTP 403") && error.contains(text), "{action}: {error}");
        }
        let principal = format!("user{index}");
        let token = token(broker, &principal, None).await;
        let header = format!("X-Amz-Security-Token: {}", token.reveal());
        secrets.push(token.reveal().to_owned());
        for acl in acls {
            let error = sqs(node, action, &request, &[&header]).await.unwrap_err();
            assert!(error.starts_with("HTTP 403") && error.contains("AccessDenied"), "{action}: {error}");
            broker.grant(&administrator(), rule(&principal, *acl)).await.unwrap();
        }
        let result = throttled(broker, &principal, sqs(node, action, &request, &[&header])).await;
        match result {
            Ok(response) => {
                assert!(refusal.is_empty() && response["QueueUrls"].is_null(), "{action}: {response}");
            }
            Err(error) => assert!(!refusal.is_empty() && error.contains(refusal), "{action}: {error}"),
        }
    }
    a_dead_letter_queue_gets_copies_or_is_refused(node, &admin).await;
    let text = log::since(position);
    assert!(text.contains("AmazonSQS.SendMessage") && text.contains("call=\"delete_queue\""), "{text}");
    assert!(!secrets.iter().any(|secret| text.contains(secret)), "{text}");
    dev.node.stop().await;
}

/// A reader that is added later does not prevent the copies, and neither refusal creates a queue.
async fn a_dead_letter_queue_gets_copies_or_is_refused(node: &Node, admin: &Token) {
    let create = async |token: &Token, name: &str, target: Option<&str>| {
        let policy = target.map(
            |name| json!({"deadLetterTargetArn": format!("arn:aws:sqs:r:1:{name}"), "maxReceiveCount": 1}),
        );
        let attributes =
            json!({"RedrivePolicy": policy.map(|policy| policy.to_string()).unwrap_or_default()});
        let header = format!("X-Amz-Security-Token: {}", token.reveal());
        sqs(node, "CreateQueue", &json!({"QueueName": name, "Attributes": attributes}), &[&header]).await
    };
    let (broker, root) = (&node.broker, administrator());
    create(admin, "dead", None).await.unwrap();
    create(admin, "early", Some("dead")).await.unwrap();
    broker.grant(&root, rule("support", ("read", "topic:dead"))).await.unwrap();
    let early = broker.get_queue_group(&root, &flotilla_types::GroupId::new("early").unwrap()).await.unwrap();
    assert_eq!(early.unwrap().warnings, []);
    let error = create(admin, "late", Some("dead")).await.unwrap_err();
    assert!(error.starts_with("HTTP 400") && error.contains("would have no copy"), "{error}");
    broker.grant(&root, rule("maker", ("create", "topic:half"))).await.unwrap();
    create(&token(broker, "maker", None).await, "half", None).await.unwrap_err();
    assert!(!broker.routes().topics.contains_key("half"));
    assert_eq!(broker.queue_names(&root, "", None).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_waits_for_its_quota() {
    let (dev, _) = strict(AuthMode::Required).await;
    let broker = &dev.node.broker;
    let header = bearer(&token(broker, "shop", None).await);
    assert_eq!(throttled(broker, "shop", rest(&dev.node, "GET /", &[&header])).await, (200, json!({})));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_certificate_identifies_the_principal() {
    let certificates = Certificates::new();
    let dev = dev_with(|config| {
        config.auth.mode = AuthMode::Required;
        config.tls = certificates.node("127.0.0.1", Require::Certificate);
    })
    .await;
    assert_eq!(rest(&dev.node, "GET /subjects", &[]).await.0, 426);
    let address = dev.node.addresses.web.unwrap().to_string();
    for (client, status, text) in [
        (certificates.client(), "401", "client certificate"),
        (certificates.client_named("shop"), "403", "shop"),
    ] {
        let stream = client.web_connector(&address).connect().await.unwrap();
        let response = exchange(stream, "GET /subjects/a/versions HTTP/1.0\r\n\r\n").await;
        assert_eq!((&response[9..12], response.contains(text)), (status, true), "{response}");
    }
    dev.node.stop().await;
}
