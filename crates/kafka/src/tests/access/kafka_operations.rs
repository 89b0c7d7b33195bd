//! What Kafka's operations allow. `tests/clients/differential/access.py` compares the same with Apache Kafka.

use super::rows::{populate, rows};
use super::{Row, connect_as, denials};
use crate::tests::{Client, TOPIC, admin, cluster, groups, metadata_request};
use flotilla_broker::testing::administrator;
use flotilla_types::access::{Acl, AclChanges};
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeLogDirsRequest, InitProducerIdRequest, ListGroupsRequest,
};

const OPERATIONS: [&str; 9] = [
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "describe_configs",
    "alter_configs",
    "idempotent_write",
];

/// Sends the request as a new principal. The ACLs are separated by semicolons.
async fn call_with(other: &Client, principal: &str, acls: &str, row: &Row) -> String {
    let acls = acls.split(';').map(str::trim).filter(|acl| !acl.is_empty());
    let acls: Vec<Acl> = acls.map(|acl| format!("{principal} {acl}").parse().unwrap()).collect();
    if !acls.is_empty() {
        other.service.broker.change_acls(&administrator(), AclChanges::adding(acls)).await.unwrap();
    }
    row.call(&mut connect_as(other, principal, &[]).await).await
}

fn implies(granted: &str, needed: &str) -> bool {
    granted == needed
        || matches!(
            (granted, needed),
            ("read" | "write" | "delete" | "alter", "describe") | ("alter_configs", "describe_configs")
        )
}

#[tokio::test(start_paused = true)]
async fn each_operation_is_necessary_and_denied_changes_are_audited() {
    let log = admin::audit_log();
    let (_node, first) = populate().await;
    for (index, row) in rows().iter().enumerate() {
        let needed: Vec<String> = row
            .kafka_needs
            .iter()
            .map(|(operation, resource, _)| format!("kafka:{operation} {resource}"))
            .collect();
        for (missing, &(operation, resource, code)) in row.kafka_needs.iter().enumerate() {
            let others: Vec<&str> =
                OPERATIONS.into_iter().filter(|other| !implies(other, operation)).collect();
            let replacements = [
                ("without", format!("kafka:{} {resource}", others.join(",kafka:"))),
                ("deny", format!("kafka:all {resource}; deny:kafka:{operation} {resource}")),
            ];
            for (case, replacement) in replacements {
                let (principal, mut acls) = (format!("{case}-{index}-{missing}"), needed.clone());
                acls[missing] = replacement;
                let response = call_with(&first, &principal, &acls.join(";"), row).await;
                assert_eq!(denials(&response), [code], "{acls:?}: {response}");
                if let Some(name) = row.audit_name {
                    let start = format!("principal={principal} call={name:?}");
                    let is_logged = log
                        .0
                        .lock()
                        .lines()
                        .any(|line| line.contains(&start) && line.contains("PERMISSION_DENIED"));
                    assert!(is_logged, "{acls:?}: {start}");
                }
            }
        }
        let response = call_with(&first, &format!("exact-{index}"), &needed.join(";"), row).await;
        // The configs of a created topic are optional. The next test covers them.
        let response = response.replace("topic_config_error_code", "topic_config_error");
        assert_eq!(denials(&response).len(), 0, "{needed:?}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn alternatives_and_optional_fields_follow_kafka_only_for_its_operations() {
    let (_node, first) = populate().await;
    let create = Row::new(7, &admin::create("new", &[]).with_validate_only(true), &[]);
    let delete = Row::new(5, &admin::delete("secret"), &[]);
    let producer = Row::new(4, &InitProducerIdRequest::default().with_transactional_id(None), &[]);
    let list = Row::new(5, &ListGroupsRequest::default(), &[]);
    let replicas = Row::new(4, &DescribeLogDirsRequest::default().with_topics(None), &[]);
    let elect = Row::new(2, &cluster::elect(0, None), &[]);
    let topic = Row::new(12, &metadata_request(&[TOPIC]).with_include_topic_authorized_operations(true), &[]);
    let group = Row::new(5, &groups::describe("billing").with_include_authorized_operations(true), &[]);
    let nodes =
        Row::new(1, &DescribeClusterRequest::default().with_include_cluster_authorized_operations(true), &[]);
    let cases = [
        (&create, "kafka:create cluster", "topic_config_error_code: 29"),
        (&create, "kafka:create topic:new", "configs: Some([])"),
        (&create, "kafka:create,kafka:describe_configs topic:new", "retention.ms"),
        (&create, "create topic:new", "retention.ms"),
        (&create, "create cluster", " error_code: 29"),
        (&producer, "", " error_code: 0"),
        (&producer, "deny:kafka:idempotent_write cluster", " error_code: 31"),
        (
            &producer,
            "deny:kafka:all cluster; kafka:write topic:a*; deny:kafka:write topic:ab",
            " error_code: 0",
        ),
        (
            &producer,
            "deny:kafka:all cluster; kafka:write topic:ab; deny:kafka:write topic:a*",
            " error_code: 31",
        ),
        (&producer, "read topic:a", " error_code: 0"),
        (&list, "kafka:describe cluster", "secret"),
        (&list, "describe cluster", "groups: []"),
        (&list, "admin cluster; deny:describe group:*", "groups: []"),
        (&replicas, "kafka:describe cluster", "secret"),
        (&elect, "kafka:alter cluster", "secret"),
        (&elect, "alter cluster", "results: []"),
        (&topic, "kafka:read topic:*; kafka:create cluster", "topic_authorized_operations: 264,"),
        (&topic, "admin cluster", "topic_authorized_operations: 3576,"),
        (&group, "kafka:all group:*", "authorized_operations: 3400,"),
        (&nodes, "kafka:create cluster", "authorized_operations: 0,"),
        (&nodes, "kafka:alter cluster", "authorized_operations: 384,"),
        (&delete, "delete cluster", " error_code: 29"),
        (&delete, "kafka:delete topic:*; deny:kafka:describe topic:*", " error_code: 29"),
        (&delete, "kafka:all cluster; deny:kafka:delete topic:secret", " error_code: 29"),
        (&delete, "kafka:all cluster", " error_code: 0"),
    ];
    for (index, (row, acls, expected)) in cases.into_iter().enumerate() {
        let response = call_with(&first, &format!("case-{index}"), acls, row).await;
        assert!(response.contains(expected), "{acls}: {response}");
    }
}
