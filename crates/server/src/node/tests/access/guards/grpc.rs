//! Checks the rows of the gRPC API on a whole node.

use super::super::*;
use super::{Guard, Table};
use crate::node::tests::console::log;
use flotilla_broker::testing::{PROBED, take_entered};
use flotilla_types::access::AclChanges;

/// The calls that Kafka's `ALTER` or `ALL` permits in place of `alter` or `admin`, because Kafka has an equivalent.
const AS_IN_KAFKA: &[&str] = &[
    "Admin/DeletePassword",
    "Admin/ListPasswords",
    "Admin/SetPassword",
    "Admin/SetQuota",
    "Admin/SetQuotaEntry",
    "Cluster/CancelMoves",
    "Cluster/MoveReplicas",
    "Cluster/TransferLeadership",
    "Cluster/UpdateFeatures",
];

pub(super) async fn run(table: &mut Table) {
    let (dev, from_file) = strict(AuthMode::Required).await;
    let (channel, broker, name) = (&dev.channel, &dev.node.broker, &format!("{PROBED}caller"));
    topic(broker, "t").await;
    let (caller, revoked) = (token(broker, name, None).await, token(broker, name, None).await);
    let expired = token(broker, name, Some(Duration::from_millis(1))).await;
    broker.revoke_token(&administrator(), revoked.id()).await.unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    let wrong = Token::random();
    let refused = [
        ("missing", None),
        ("unknown", Some(&wrong)),
        ("expired", Some(&expired)),
        ("revoked", Some(&revoked)),
    ];
    let with_acls = async |row: &calls::Row, acls: Vec<String>| {
        let acls = || acls.iter().map(|acl| format!("{name} {acl}").parse().unwrap()).collect();
        super::cell::change_acls(broker, AclChanges::adding(acls())).await;
        let result = code(channel, Some(&caller), row.call, &row.request).await;
        super::cell::change_acls(broker, AclChanges { remove: acls(), add: Vec::new() }).await;
        result
    };

    let rows = calls::table();
    let mut named: Vec<&str> = rows.iter().map(|row| row.call).collect();
    named.dedup();
    assert_eq!(named, calls::of_the_contract(), "each call of the API has a row");
    for row @ calls::Row { call, request, needs, answer } in &rows {
        table.row = (*call).to_owned();
        for (cause, token) in refused {
            let status = ask(channel, token, call, request).await.expect_err(call);
            let details = status.get_error_details();
            let found = details.error_info().and_then(|info| info.metadata.get("token"));
            table.expect(
                (status.code(), found.map(String::as_str)) == (Code::Unauthenticated, Some(cause)),
                cause,
                &status,
            );
        }
        let position = log::position();
        let native: Vec<_> =
            needs.iter().map(|(operation, resource)| format!("{operation} {resource}")).collect();
        for missing in &native {
            let result = with_acls(row, native.iter().filter(|acl| *acl != missing).cloned().collect()).await;
            table.expect(result == Code::PermissionDenied, &format!("a denial without {missing}"), &result);
        }
        take_entered();
        let (result, entered) = (with_acls(row, native).await, take_entered());
        table.expect(result == *answer, &format!("{answer:?}"), &result);
        table.expect(!entered.is_empty(), "a declared operation", &entered);
        table.cover(&entered, Guard::Acl);
        table.check_audit(&entered, &needs.iter().map(|need| need.0).collect::<Vec<_>>(), name, position);

        let (mut acls, mut is_native_only) = (Vec::new(), *call == "Groups/DeleteOffsets");
        for &(operation, resource) in *needs {
            if resource == "cluster" || resource.starts_with("topic:") {
                is_native_only |= matches!(operation, "alter" | "admin") && !AS_IN_KAFKA.contains(call);
                acls.push(format!("kafka:{} {resource}", operation.replace("admin", "all")));
            } else {
                acls.push(format!("{operation} {resource}"));
            }
        }
        let result = with_acls(row, acls).await;
        table.expect(
            (result == Code::PermissionDenied) == is_native_only,
            "what Kafka's ACLs allow in Kafka",
            &result,
        );
    }

    let known = ask(channel, Some(&from_file), "Admin/ListTokens", &[]).await.unwrap();
    assert_eq!(
        v1::ListTokensResponse::decode(&known[..]).unwrap().tokens.len(),
        4,
        "one is from CreateToken"
    );
    let mut health = HealthClient::new(channel.clone());
    health.check(HealthCheckRequest::default()).await.expect("load balancers have no token");
    dev.node.stop().await;
}
