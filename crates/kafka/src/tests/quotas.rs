//! The quota APIs.

use super::admin::Text;
use super::{Client, start_latest};
use flotilla_broker::testing::{administrator, context};
use flotilla_types::Quota;
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaLimits};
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
    assert_eq!(node.broker.routes().access.quotas().get("a", "").each(), [None, Some(20), Some(7)]);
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
        (("client-id", Some("*")), CONSUMER, 1.0),
        (("client-id", Some("")), CONSUMER, 1.0),
        (("client-id", Some("a\0b")), CONSUMER, 1.0),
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

#[tokio::test(start_paused = true)]
async fn filters_select_users_and_client_ids() {
    let (_node, mut client) = start_latest().await;
    let (user, id) = (("user", Some("u")), ("client-id", Some("c")));
    for (parts, rate) in
        [(vec![("client-id", None)], 1.0), (vec![id], 2.0), (vec![user], 3.0), (vec![id, user], 4.0)]
    {
        let mut request = alter(user, &[(PRODUCER, Some(rate))]);
        request.entries[0].entity =
            parts.into_iter().flat_map(|part| alter(part, &[]).entries.remove(0).entity).collect();
        assert_eq!(client.call(1, &request).await.entries[0].error_code, 0);
    }
    for (components, strict, expected) in [
        (vec![], false, "1234"),
        (vec![], true, ""),
        (vec![("user", 2, None)], false, "34"),
        (vec![("user", 2, None)], true, "3"),
        (vec![("client-id", 1, None)], false, "1"),
        (vec![("client-id", 0, Some("c"))], false, "24"),
        (vec![("client-id", 2, None), ("user", 0, Some("u"))], true, "4"),
    ] {
        let entries = client.call(1, &describe(&components).with_strict(strict)).await.entries.unwrap();
        let rates: String = entries.iter().map(|entry| entry.values[0].value.to_string()).collect();
        assert_eq!(rates, expected, "{components:?} {strict}");
    }
}

#[tokio::test(start_paused = true)]
async fn removing_the_last_rate_leaves_no_hidden_exemption() {
    let (node, mut client) = start_latest().await;
    let quota = Quota { produce_bytes: 7, ..Quota::default() };
    node.broker.set_quota(&administrator(), "a".to_owned(), quota).await.unwrap();
    client.call(1, &alter(("user", Some("a")), &[(PRODUCER, None)])).await;
    assert_eq!(node.broker.routes().access.quotas().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn client_ids_are_limited_without_authentication() {
    let (node, admin) = start_latest().await;
    node.broker.open_client_quotas();
    let mut client = Client::connect(std::sync::Arc::clone(&admin.service), context());
    let request = alter(("client-id", Some("other")), &[(PRODUCER, Some(5.0))]);
    assert_eq!(client.call(1, &request).await.entries[0].error_code, 0);
    assert_eq!(listed(&mut client, &[]).await, "other:producer=5");
    // The test client's id is `billing`.
    for (id, is_throttled) in [("other", false), ("billing", true)] {
        let change = QuotaChange::replacing(
            QuotaEntity::new("", id),
            QuotaLimits { requests: Some(1), ..QuotaLimits::default() },
        );
        node.broker.change_quota(&context(), change, false).await.unwrap();
        client.call(1, &describe(&[])).await;
        assert_eq!(client.call(1, &describe(&[])).await.throttle_time_ms > 0, is_throttled);
    }
}
