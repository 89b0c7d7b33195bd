//! The ACL APIs.

use super::access::{connect_as, grant};
use super::admin::{self, Text};
use super::{Client, TOPIC, batch, produce_request, start_latest};
use flotilla_broker::admin::{ListAccess, Rule};
use flotilla_broker::testing::{Node, administrator};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

/// Resource type, name, pattern type, principal, host, operation and permission type. In a filter, empty text is null.
pub(super) type Acl = (i8, Text, i8, Text, Text, i8, i8);

const ALL: Acl = (1, "", 1, "", "", 1, 1);

fn nullable(text: Text) -> Option<StrBytes> {
    (!text.is_empty()).then(|| text.into())
}

pub(super) fn create(acls: &[Acl]) -> CreateAclsRequest {
    let creations = acls.iter().map(|&(kind, name, pattern, principal, host, operation, permission)| {
        AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_resource_pattern_type(pattern)
            .with_principal(principal.into())
            .with_host(host.into())
            .with_operation(operation)
            .with_permission_type(permission)
    });
    CreateAclsRequest::default().with_creations(creations.collect())
}

pub(super) fn describe(
    (kind, name, pattern, principal, host, operation, permission): Acl,
) -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(kind)
        .with_resource_name_filter(nullable(name))
        .with_pattern_type_filter(pattern)
        .with_principal_filter(nullable(principal))
        .with_host_filter(nullable(host))
        .with_operation(operation)
        .with_permission_type(permission)
}

pub(super) fn delete(
    (kind, name, pattern, principal, host, operation, permission): Acl,
) -> DeleteAclsRequest {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(kind)
        .with_resource_name_filter(nullable(name))
        .with_pattern_type_filter(pattern)
        .with_principal_filter(nullable(principal))
        .with_host_filter(nullable(host))
        .with_operation(operation)
        .with_permission_type(permission);
    DeleteAclsRequest::default().with_filters(vec![filter])
}

async fn codes(client: &mut Client, acls: &[Acl]) -> Vec<i16> {
    client.call(3, &create(acls)).await.results.iter().map(|result| result.error_code).collect()
}

async fn listed(client: &mut Client, filter: Acl) -> Vec<String> {
    let mut found = Vec::new();
    for resource in client.call(3, &describe(filter)).await.resources {
        for acl in resource.acls {
            let (kind, name, pattern) =
                (resource.resource_type, resource.resource_name.as_str(), resource.pattern_type);
            let (principal, host) = (acl.principal.as_str(), acl.host.as_str());
            found.push(text((kind, name, pattern, principal, host, acl.operation, acl.permission_type)));
        }
    }
    found
}

fn text(acl: (i8, &str, i8, &str, &str, i8, i8)) -> String {
    format!("{acl:?}")
}

async fn native(node: &Node) -> Vec<String> {
    let page = node.broker.list_rules(&administrator(), ListAccess::default()).await.unwrap();
    page.items.iter().map(Rule::to_string).collect()
}

#[tokio::test(start_paused = true)]
async fn every_acl_is_read_back_as_it_was_created_and_deleted_alone() {
    let (node, mut client) = start_latest().await;
    let table: [(Acl, &[&str]); 13] = [
        ((2, "orders", 3, "User:a", "*", 3, 3), &["a read topic:orders"]),
        ((2, "ord", 4, "User:a", "*", 4, 3), &["a write topic:ord*"]),
        ((2, "*", 3, "User:*", "*", 8, 3), &["* describe topic:*"]),
        ((3, "eu/billing", 4, "User:CN=a,O=b", "*", 6, 3), &["CN=a,O=b delete group:eu/billing*"]),
        ((4, "kafka-cluster", 3, "User:a", "*", 2, 3), &["a admin cluster"]),
        ((4, "kafka-cluster", 3, "User:a", "*", 5, 3), &["a create cluster"]),
        ((5, "t", 3, "User:a", "*", 7, 3), &["a alter transactional_id:t"]),
        ((2, "orders", 3, "User:a", "*", 10, 3), &["a describe topic:orders"]),
        ((2, "orders", 3, "User:a", "*", 11, 3), &["a alter topic:orders"]),
        ((4, "kafka-cluster", 3, "User:a", "*", 12, 3), &[]),
        ((4, "kafka-cluster", 3, "User:a", "*", 9, 3), &[]),
        ((5, "t", 3, "User:a", "*", 15, 3), &[]),
        ((5, "t", 3, "User:a", "*", 7, 2), &[]),
    ];
    for (version, (acl, rules)) in (1..=3).cycle().zip(table) {
        assert_eq!(client.call(version, &create(&[acl, acl])).await.results[1].error_code, 0, "{acl:?}");
        assert_eq!(listed(&mut client, ALL).await, [text(acl)]);
        assert_eq!(native(&node).await, rules);
        assert_eq!(client.call(version, &delete(acl)).await.filter_results[0].matching_acls.len(), 1);
        assert_eq!(listed(&mut client, ALL).await, [""; 0], "{acl:?}");
    }
    codes(&mut client, &table.map(|(acl, _)| acl)).await;
    grant(&node.broker, "a", "read", "subject:*").await;
    grant(&node.broker, "a", "read", "topic:orders").await;
    for (filter, expected) in [
        ((2, "orders", 2, "", "", 1, 1), 5),
        ((2, "orders", 1, "", "", 1, 1), 3),
        ((2, "ord", 3, "", "", 1, 1), 0),
        ((1, "", 4, "", "", 1, 1), 2),
        ((1, "", 1, "User:*", "*", 1, 3), 1),
        ((1, "", 1, "", "10.0.0.1", 1, 1), 0),
        ((1, "", 1, "", "", 1, 2), 1),
        ((1, "", 1, "", "", 2, 1), 1),
    ] {
        assert_eq!(listed(&mut client, filter).await.len(), expected, "{filter:?}");
    }
    assert_eq!(client.call(3, &delete((0, "", 1, "", "", 1, 1))).await.filter_results[0].error_code, 42);
    assert_eq!(client.call(3, &delete(ALL)).await.filter_results[0].matching_acls.len(), table.len());
    assert_eq!(native(&node).await, ["a read subject:*"]);
}

#[tokio::test(start_paused = true)]
async fn an_acl_that_cannot_be_expressed_is_refused() {
    let (_node, mut client) = start_latest().await;
    for (acl, reason) in [
        ((2, "t", 3, "User:a", "10.0.0.1", 3, 3), "host"),
        ((3, "g", 3, "User:a", "*", 4, 2), "does not apply"),
        ((2, "t", 3, "User:a", "*", 3, 1), "permission type"),
        ((2, "t*", 3, "User:a", "*", 3, 3), "has a *"),
        ((3, "*", 4, "User:a", "*", 3, 3), "has a *"),
        ((3, "", 4, "User:a", "*", 3, 3), "is empty"),
        ((2, "t", 2, "User:a", "*", 3, 3), "pattern type"),
        ((2, "t", 3, "Group:a", "*", 3, 3), "principal"),
        ((2, "t", 3, "User:administrator", "*", 3, 3), "reserved"),
        ((4, "kafka", 4, "User:a", "*", 3, 3), "kafka-cluster"),
        ((4, "kafka-cluster", 3, "User:a", "*", 13, 3), "operation 13"),
        ((2, "t", 3, "User:a", "*", 1, 3), "operation 1"),
        ((6, "t", 3, "User:a", "*", 3, 3), "resource type 6"),
    ] {
        let result = client.call(3, &create(&[acl])).await.results.remove(0);
        assert_eq!(result.error_code, 42, "{acl:?}");
        assert!(result.error_message.as_ref().unwrap().contains(reason), "{result:?}");
    }
    let (allow, deny) = ((2, "*", 3, "User:a", "*", 3, 3), (2, "secret", 3, "User:a", "10.0.0.1", 3, 2));
    assert_eq!(codes(&mut client, &[allow, deny]).await, [42, 42]);
    assert_eq!(listed(&mut client, ALL).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_operations_for_configs_allow_nothing_else() {
    let (node, mut client) = start_latest().await;
    for (principal, operation, expected) in
        [("User:a", 10, [0, 29, 29, 29]), ("User:b", 11, [0, 0, 29, 29]), ("User:c", 12, [29; 4])]
    {
        assert_eq!(codes(&mut client, &[(2, TOPIC, 3, principal, "*", operation, 3)]).await, [0]);
        let mut user = connect_as(&client, &principal[5..], &[]).await;
        let found = [
            user.call(4, &admin::describe(2, TOPIC)).await.results[0].error_code,
            user.call(1, &admin::alter(TOPIC, &[("segment.ms", 0, "1")])).await.responses[0].error_code,
            user.call(3, &admin::grow(TOPIC, 4)).await.results[0].error_code,
            user.produce(&produce_request(0, batch("a"))).await.0,
        ];
        assert_eq!(found, expected, "{principal}");
        let rule = Rule::from_id(&format!("topic:{TOPIC}/{}", &principal[5..])).unwrap();
        node.broker.revoke(&administrator(), rule).await.unwrap();
        assert_eq!(listed(&mut client, ALL).await, [""; 0], "the native API revokes them too");
    }
}

#[tokio::test(start_paused = true)]
async fn many_acls_are_created_and_deleted_in_one_commit_each() {
    let (node, mut client) = start_latest().await;
    assert_eq!(codes(&mut client, &[(4, "kafka-cluster", 3, "User:operator", "*", 7, 3)]).await, [0]);
    let mut operator = connect_as(&client, "operator", &[]).await;
    let mut request = create(&vec![(2, "", 3, "User:a", "*", 3, 3); 3000]);
    for (number, creation) in request.creations.iter_mut().enumerate() {
        creation.resource_name = format!("t{number}").into();
    }
    let before = node.broker.routes().version.get();
    assert!(operator.call(3, &request).await.results.iter().all(|result| result.error_code == 0));
    let deleted = operator.call(3, &delete((2, "", 1, "", "", 1, 1))).await.filter_results.remove(0);
    assert_eq!(deleted.matching_acls.iter().filter(|acl| acl.error_code == 0).count(), 3000);
    assert_eq!(listed(&mut operator, ALL).await.len(), 1);
    assert_eq!(node.broker.routes().version.get(), before + 2);
}
