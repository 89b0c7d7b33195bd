//! The quota APIs.

use super::admin::Text;
use super::{Client, start_latest};
use flotilla_broker::testing::administrator;
use flotilla_types::Quota;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

const PRODUCER: &str = "producer_byte_rate";
const CONSUMER: &str = "consumer_byte_rate";

pub(super) fn alter(
    (kind, name): (Text, Option<Text>),
    values: &[(Text, Option<f64>)],
) -> AlterClientQuotasRequest {
    let entity = EntityData::default().with_entity_type(kind.into()).with_entity_name(name.map(Into::into));
    let ops = values.iter().map(|(key, value)| {
        OpData::default()
            .with_key((*key).into())
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    });
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(ops.collect());
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

pub(super) fn describe(components: &[(Text, i8, Option<Text>)]) -> DescribeClientQuotasRequest {
    let components = components.iter().map(|(kind, match_type, name)| {
        ComponentData::default()
            .with_entity_type((*kind).into())
            .with_match_type(*match_type)
            .with_match(name.map(Into::into))
    });
    DescribeClientQuotasRequest::default().with_components(components.collect())
}

async fn listed(client: &mut Client, components: &[(Text, i8, Option<Text>)]) -> String {
    let mut found = Vec::new();
    for entry in client.call(1, &describe(components)).await.entries.unwrap() {
        let name = entry.entity[0].entity_name.as_deref().unwrap_or("default");
        found.extend(entry.values.iter().map(|value| format!("{name}:{}={}", &value.key[..8], value.value)));
    }
    found.join(" ")
}

#[tokio::test(start_paused = true)]
async fn each_change_keeps_the_other_limits() {
    let (node, mut client) = start_latest().await;
    node.broker
        .set_quota(&administrator(), "a".to_owned(), Quota { requests: 7, ..Quota::default() })
        .await
        .unwrap();
    for (name, key, value, expected) in [
        (Some("a"), PRODUCER, Some(10.0), "a:producer=10"),
        (Some("a"), CONSUMER, Some(20.0), "a:consumer=20 a:producer=10"),
        (None, CONSUMER, Some(30.0), "default:consumer=30 a:consumer=20 a:producer=10"),
        (Some("a"), PRODUCER, None, "default:consumer=30 a:consumer=20"),
        (Some("a"), "request_percentage", None, "default:consumer=30 a:consumer=20"),
    ] {
        assert_eq!(client.call(1, &alter(("user", name), &[(key, value)])).await.entries[0].error_code, 0);
        assert_eq!(listed(&mut client, &[]).await, expected);
    }
    assert_eq!(
        node.broker.routes().access.quotas()["a"],
        Quota { produce_bytes: 0, fetch_bytes: 20, requests: 7 }
    );
    for (component, expected) in [
        (("user", 0, Some("a")), "a:consumer=20"),
        (("user", 0, Some("*")), ""),
        (("user", 1, None), "default:consumer=30"),
        (("client-id", 2, None), ""),
    ] {
        assert_eq!(listed(&mut client, &[component]).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn other_entities_keys_and_values_are_refused() {
    let (_node, mut client) = start_latest().await;
    let user = ("user", Some("a"));
    for (entity, key, value) in [
        (("client-id", Some("a")), CONSUMER, 1.0),
        (("ip", None), CONSUMER, 1.0),
        (("user", Some("*")), CONSUMER, 1.0),
        (user, "request_percentage", 1.0),
        (user, PRODUCER, 1.0),
        (user, CONSUMER, 0.0),
        (user, CONSUMER, 1.5),
        (user, CONSUMER, f64::NAN),
    ] {
        let request = alter(entity, &[(PRODUCER, Some(1.0)), (key, Some(value))]);
        assert_eq!(client.call(0, &request).await.entries[0].error_code, 42, "{entity:?} {key} {value}");
    }
    let dry_run = alter(user, &[(PRODUCER, Some(1.0))]).with_validate_only(true);
    assert_eq!(client.call(1, &dry_run).await.entries[0].error_code, 0);
    assert_eq!(listed(&mut client, &[]).await, "");
}
