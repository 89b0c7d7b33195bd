//! Which permissions give access to which schemas.

use super::*;
use crate::Context;
use flotilla_types::access::{Acl, AclChanges};
use flotilla_types::{Permission, Principal};

pub(super) fn caller(principal: &str) -> Context {
    Context { principal: Principal::Named(principal.into()), ..context() }
}

/// Topic `t` requires schema 2, which references schema 1. Schema 3 is named after the topic.
async fn start() -> Node {
    let node = Node::start(config()).await;
    for schema in [money(), order("orders"), object("t-key", "id", "string"), object("secret", "x", "string")]
    {
        register(&node.broker, schema).await.unwrap();
    }
    node.topic("t", 1, requiring("orders", None)).await;
    node
}

#[tokio::test(start_paused = true)]
async fn clients_of_a_topic_can_read_its_schemas_and_no_others() {
    let node = start().await;
    let (broker, caller) = (&node.broker, caller("p"));
    for (operation, resource, ids, subjects) in [
        ("read", "topic:t", &[1, 2, 3][..], "orders t-key"),
        ("write", "topic:*", &[1, 2, 3], "orders t-key"),
        ("describe", "topic:t", &[], ""),
        ("read", "subject:o*", &[1, 2], "orders"),
        ("write", "subject:shop/money", &[1], "shop/money"),
        ("describe", "subject:secret", &[], "secret"),
    ] {
        let granted = broker.grant(&administrator(), rule("p", operation, resource)).await.unwrap();
        for id in 1..=4 {
            let found = broker.get_schema(&caller, &SchemaSelector::Id(SchemaId(id))).await;
            assert_eq!(found.is_ok(), ids.contains(&id), "{granted}: {id}");
        }
        let page = broker.list_subjects(&caller, ListSchemas::default()).await.unwrap();
        let listed: Vec<String> = page.items.into_iter().map(|info| info.name.unwrap().into()).collect();
        assert_eq!(listed.join(" "), subjects, "{granted}");
        let versions = broker.list_schemas(&caller, None, ListSchemas::default()).await.unwrap().items;
        assert!(versions.iter().all(|info| ids.contains(&info.id.get())), "{granted}");
        let orders = "subject:orders".parse().unwrap();
        let allowing =
            broker.check_access(&administrator(), "p".into(), Permission::Read, orders).await.unwrap();
        assert_eq!(allowing.is_allowed(), ids.contains(&2), "{granted}");
        broker.revoke(&administrator(), Rule::from_id(&granted.id()).unwrap()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn references_topics_and_errors_do_not_expose_other_subjects() {
    let node = start().await;
    let broker = &node.broker;
    for (operation, resource) in
        [("admin", "subject:own"), ("admin", "topic:own"), ("delete", "subject:shop/*")]
    {
        broker.grant(&administrator(), rule("p", operation, resource)).await.unwrap();
    }
    let topic = CreateTopic { config: requiring("secret", None), ..create("own") };
    for error in [
        broker.register_schema(&caller("p"), request(order("own"))).await.unwrap_err(),
        broker.create_topic(&caller("p"), topic).await.unwrap_err(),
    ] {
        assert!(error.to_string().starts_with("p may not read subject:s"), "{error}");
    }
    for (caller, is_named) in [(caller("p"), false), (administrator(), true)] {
        let delete = DeleteSchema { subject: money().subject, version: None, permanent: false };
        let error = broker.delete_schema(&caller, delete).await.unwrap_err().to_string();
        assert_eq!(
            (error.contains("is referenced"), error.contains("orders@1")),
            (true, is_named),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_deny_overrides_the_access_through_a_topic() {
    let node = start().await;
    let (broker, caller) = (&node.broker, caller("p"));
    broker.grant(&administrator(), rule("p", "read", "topic:t")).await.unwrap();
    for (denied, ids) in [("topic:t", &[][..]), ("subject:orders", &[3]), ("subject:shop/*", &[2, 3])] {
        let deny: Vec<Acl> = vec![format!("p deny:read {denied}").parse().unwrap()];
        broker.change_acls(&administrator(), AclChanges::adding(deny.clone())).await.unwrap();
        for id in 1..=4 {
            let found = broker.get_schema(&caller, &SchemaSelector::Id(SchemaId(id))).await;
            assert_eq!(found.is_ok(), ids.contains(&id), "{denied}: {id}");
        }
        broker.change_acls(&administrator(), AclChanges::removing(deny)).await.unwrap();
    }
}
