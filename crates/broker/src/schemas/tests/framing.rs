//! Topics with a required framing or Protobuf message.

use super::*;
use crate::testing::{batch_of, body, record};
use flotilla_types::SchemaFraming::{self, Batch, Prefix};
use flotilla_types::record::add_header;
use flotilla_types::{Compression, MessageName};

pub(super) const SHOP: &str = "syntax = 'proto3'; package shop; message Address { string city = 1; }
    message Customer { string name = 1; int32 age = 2; }";
/// Confluent's prefixes for the two messages of schema 1.
pub(super) const ADDRESS: &str = "\0\0\0\0\x01\0";
pub(super) const CUSTOMER: &str = "\0\0\0\0\x01\x02\x02";
/// A value of both messages, and one with a field that only `Customer` has.
pub(super) const NAME: &str = "\x0a\x01a";
pub(super) const AGE: &str = "\x10\x07";

pub(super) fn settings(subject: &str, schema_framing: Option<SchemaFraming>, message: &str) -> TopicSettings {
    TopicSettings {
        schema_framing,
        schema_message: MessageName::new(message).ok(),
        ..requiring(subject, None)
    }
}

pub(super) async fn start() -> Node {
    let node = Node::start(config()).await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    register(&node.broker, schema("shop", Format::Protobuf, SHOP)).await.unwrap();
    node
}

/// The error of a record, or an empty string if it was stored.
pub(super) async fn send(
    node: &Node,
    topic: &str,
    batch_id: Option<i32>,
    header: Option<&str>,
    value: &str,
) -> String {
    let mut bytes = record(value.as_bytes(), None);
    if let Some(header) = header {
        add_header(&mut bytes, "__value_schema_id", header.as_bytes());
    }
    let mut request = batch_of(&TopicName::new(topic).unwrap(), &body(&[bytes]), 1, Compression::None, None);
    (request.header.schema_id, request.has_checksum) = (batch_id, false);
    let error = node.produce(request).await.err();
    error.map(|error| error.record_errors()[0].failure.message.clone()).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_record_must_have_the_framing_and_the_message_of_its_topic() {
    let node = start().await;
    let only_ids =
        TopicSettings { schema_check: Some(SchemaCheck::Id), ..settings("shop", None, "Customer") };
    for (topic, config) in [
        ("any", settings("shop", None, "")),
        ("prefix", settings("shop", Some(Prefix), "")),
        ("batch", settings("shop", Some(Batch), "")),
        ("first", settings("shop", None, "Address")),
        ("second", settings("shop", None, "shop.Customer")),
        ("batch-second", settings("shop", Some(Batch), "Customer")),
        ("ids", only_ids),
    ] {
        node.topic(topic, 1, config).await;
    }
    let (address, customer) = (format!("{ADDRESS}{NAME}"), format!("{CUSTOMER}{NAME}"));
    let (address, customer) = (address.as_str(), customer.as_str());
    let foreign = Some("\0\0\0\0\x09\0");
    for (topic, batch_id, header, value, expected) in [
        ("any", Some(1), None, NAME, ""),
        ("any", None, None, customer, ""),
        ("any", None, Some(CUSTOMER), AGE, ""),
        ("any", None, foreign, customer, ""),
        ("any", None, foreign, NAME, ""),
        ("any", None, Some(CUSTOMER), "\x0a", "which its header __value_schema_id selects"),
        (
            "any",
            Some(1),
            None,
            AGE,
            "selects the message shop.Address, but the value has the fields of shop.Customer",
        ),
        // A field that no message declares.
        ("any", Some(1), None, "\x18\x01", ""),
        ("prefix", None, None, address, ""),
        ("prefix", None, None, NAME, "does not start with Confluent's prefix"),
        ("prefix", Some(1), None, NAME, "schema id in the batch, but the topic's schema_framing is prefix"),
        ("prefix", None, Some(ADDRESS), address, "schema id in the header __value_schema_id, but"),
        ("batch", Some(1), None, NAME, ""),
        ("batch", None, Some(CUSTOMER), NAME, ""),
        ("batch", None, foreign, NAME, "schema 9 is not a version of subject shop"),
        ("batch", None, None, address, "schema_framing is batch; send the value without a prefix"),
        ("batch", None, None, NAME, "schema_framing is batch"),
        ("first", Some(1), None, AGE, ""),
        ("first", None, None, customer, "schema_message is shop.Address"),
        ("second", None, None, customer, ""),
        ("second", None, None, AGE, ""),
        ("second", None, None, "\x12\0", "$.age"),
        ("second", None, None, address, "selects the message shop.Address"),
        ("second", Some(1), None, NAME, "start the value with the bytes 00 00 00 00 01 02 02"),
        ("batch-second", None, Some(CUSTOMER), NAME, ""),
        ("batch-second", Some(1), None, NAME, "put the bytes 00 00 00 00 01 02 02 in the header"),
        ("ids", None, Some(CUSTOMER), "anything", ""),
        ("ids", Some(1), None, NAME, "schema_message is shop.Customer"),
    ] {
        let error = send(&node, topic, batch_id, header, value).await;
        let is_expected = error.contains(expected) && error.is_empty() == expected.is_empty();
        assert!(is_expected, "{topic} {batch_id:?} {header:?} {value:?}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_cannot_require_a_message_that_its_subject_lacks() {
    let node = start().await;
    register(&node.broker, object("json", "id", "integer")).await.unwrap();
    for (config, expected) in [
        (settings("shop", None, "Order"), "a Protobuf message that shop@1 declares"),
        (settings("json", None, "Address"), "a Protobuf message that json@1 declares"),
        (
            TopicSettings { schema_subject: None, ..settings("shop", Some(Batch), "") },
            "config.schema_subject",
        ),
    ] {
        let created = node.broker.create_topic(&context(), CreateTopic { config, ..create("t") }).await;
        let message = created.unwrap_err().describe().message;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_violates_its_logical_type_is_refused() {
    let node = start().await;
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}"#;
    register(&node.broker, schema("price", Format::Avro, decimal)).await.unwrap();
    node.topic("t", 1, requiring("price", None)).await;
    assert_eq!(send(&node, "t", Some(2), None, "\x02\x64").await, "");
    let error = send(&node, "t", Some(2), None, "\x0a12.50").await;
    assert!(error.contains("2112952865.76 needs 12 digits, but decimal(10, 2) allows 10"), "{error}");
}
