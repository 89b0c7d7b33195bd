//! Changes of ACLs, and the changes that are refused.

use super::*;
use crate::access::scram;
use crate::testing::{Cluster, Node, administrator, config, context};
use flotilla_types::FeatureLevel;
use flotilla_types::Reason;
use flotilla_types::error::Describe;
use flotilla_types::scram::Mechanism;

fn adding(acls: &str) -> AclChanges {
    AclChanges::adding(acls.split("; ").map(|acl| acl.parse().unwrap()).collect())
}

fn caller() -> Context {
    Context { principal: Principal::Named("p".into()), ..context() }
}

#[tokio::test(start_paused = true)]
async fn legacy_operations_are_listed_applied_and_revoked() {
    let cluster = Cluster::start(3, |_| ()).await;
    let (broker, admin) = (cluster.broker(NodeId(1)), administrator());
    for acl in ["p legacy:describe_configs topic:t", "p read,legacy:alter_configs topic:t"] {
        broker.change_acls(&admin, adding(acl)).await.unwrap();
        assert_eq!(broker.list_acls(&admin, ListAccess::default()).await.unwrap().items, adding(acl).add);
        assert!(broker.may(&caller(), Permission::Describe, &Resource::topic("t")), "{acl}");
        broker.revoke(&admin, Rule::from_id("topic:t/p").unwrap()).await.unwrap();
        assert!(broker.list_acls(&admin, ListAccess::default()).await.unwrap().items.is_empty(), "{acl}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_acl_that_cannot_apply_is_refused_with_its_batch() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    let broker = &node.broker;
    broker.change_acls(&administrator(), adding("p admin cluster; q write group:g")).await.unwrap();
    for (acl, reason) in [
        (
            "q deny:write group:g",
            "write does not apply to group:g, expected read, delete, alter, describe, admin",
        ),
        ("q deny:create cluster", "expected alter, describe, admin"),
        ("q kafka:read subject:s", "kafka:read does not apply"),
        ("q kafka:cluster_action topic:t", "expected kafka:all, kafka:read"),
        ("* deny:admin cluster", "lock you out"),
    ] {
        let refused = broker.change_acls(&caller(), adding(&format!("q read topic:*; {acl}"))).await;
        let message = refused.unwrap_err().describe().message;
        assert!(message.contains(reason), "{message}");
    }
    assert_eq!(broker.list_acls(&caller(), ListAccess::default()).await.unwrap().items.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_kafka_administrator_cannot_change_native_operations() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    let broker = &node.broker;
    broker.change_acls(&administrator(), adding("p kafka:all cluster; root admin cluster")).await.unwrap();
    broker.current_routes().await.unwrap();
    for changes in [
        adding("p admin cluster"),
        adding("root deny:admin cluster"),
        AclChanges::removing(adding("root admin cluster").add),
    ] {
        let refused = broker.change_kafka_acls(&caller(), changes).await.unwrap_err().describe();
        assert_eq!(refused.reason, Reason::PermissionDenied);
    }
    let deny = adding("root deny:kafka:all topic:ab");
    broker.change_kafka_acls(&caller(), deny.clone()).await.unwrap();
    let pattern = "topic:a*".parse().unwrap();
    let verdict = broker.check_access(&administrator(), "root".into(), Permission::Read, pattern).await;
    assert_eq!(verdict.unwrap(), Verdict::Denied(deny.add[0].clone()));
}

#[tokio::test(start_paused = true)]
async fn a_kafka_administrator_cannot_set_the_password_of_an_administrator() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    let acls =
        "p kafka:all cluster; root admin cluster; suspended admin cluster; suspended deny:admin cluster";
    node.broker.change_acls(&administrator(), adding(acls)).await.unwrap();
    for (user, is_allowed) in [("root", false), ("suspended", false), ("other", true)] {
        let credential = scram::derive(Mechanism::Sha256, "secret");
        let result =
            node.broker.set_password(&caller(), user.to_owned(), Mechanism::Sha256, credential).await;
        assert_eq!(result.is_ok(), is_allowed, "{user}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_names_its_cause() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    let acls =
        adding("p kafka:alter topic:partial; p alter topic:denied; p deny:kafka:alter_configs topic:denied");
    node.broker.change_acls(&administrator(), acls).await.unwrap();
    node.broker.current_routes().await.unwrap();
    for (topic, cause) in [
        ("other", ""),
        ("partial", ", because this request requires alter_configs"),
        ("denied", ", because an ACL denies alter_configs"),
    ] {
        let denied = node.broker.authorize(&caller(), Permission::AlterConfigs, Resource::topic(topic));
        assert_eq!(denied.unwrap_err().to_string(), format!("p may not alter topic:{topic}{cause}"));
    }
}

#[tokio::test(start_paused = true)]
async fn both_names_of_an_anonymous_client_have_the_same_verdict() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    node.broker.change_acls(&administrator(), adding("* read topic:a; * kafka:read topic:b")).await.unwrap();
    for name in [ANONYMOUS, KAFKA_ANONYMOUS] {
        for (topic, is_allowed) in [("topic:a", false), ("topic:b", true)] {
            let (admin, topic) = (administrator(), topic.parse().unwrap());
            let verdict = node.broker.check_access(&admin, name.to_owned(), Permission::Read, topic).await;
            assert_eq!(verdict.unwrap().is_allowed(), is_allowed, "{name}");
        }
    }
}
