//! Authentication, ACLs and quotas for every route of the REST API.

use super::*;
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
    let cases: [(_, _, &[_]); 10] = [
        ("GET /v1/openapi.json", "", &[]),
        ("POST /v1/topics/{topic}/records", r#"{"records":[{"value":"a"}]}"#, &[("write", "topic:t")]),
        ("GET /v1/topics/{topic}/records", "", &[topic_acl]),
        ("POST /v1/queues/{group}/pull", r#"{"topic":"t"}"#, &[topic_acl, group_acl]),
        (
            "POST /v1/queues/{group}/settle",
            r#"{"settlements":[{"delivery_id":"AQID","outcome":"ack"}]}"#,
            &[group_acl],
        ),
        ("GET /v1/queues/{group}/jobs", "?topic=t", &[describe_acl, topic_acl]),
        ("GET /v1/queues/{group}/jobs/{topic}/{partition}/{offset}", "", &[topic_acl, describe_acl]),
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
