//! Topics that accept several subjects.

use super::access::caller;
use super::framing::{ADDRESS, AGE, CUSTOMER, NAME, SHOP, send, settings, start};
use super::*;
use flotilla_types::SchemaFraming::Prefix;
use flotilla_types::topic::SubjectPatterns;

fn accepting(list: &str, config: TopicSettings) -> TopicSettings {
    TopicSettings { schema_extra_subjects: Some(SubjectPatterns::new(list).unwrap()), ..config }
}

/// `shop` has schema 1, and the other subjects have the schemas 2 to 5.
async fn start_with_events() -> Node {
    let node = start().await;
    for (subject, property) in [("order", "id"), ("event.Paid", "cents"), ("refund", "n"), ("refunds", "x")] {
        register(&node.broker, object(subject, property, "integer")).await.unwrap();
    }
    node
}

fn assert_error(error: &str, expected: &str, case: &str) {
    assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{case:?}: {error}");
}

#[tokio::test(start_paused = true)]
async fn a_record_may_use_a_version_of_any_accepted_subject() {
    let node = start_with_events().await;
    for (topic, config) in [
        ("any", requiring("order", None)),
        ("ids", requiring("order", Some(SchemaCheck::Id))),
        ("prefix", settings("order", Some(Prefix), "")),
    ] {
        node.topic(topic, 1, accepting("event.*,refund", config)).await;
    }
    // A subject that is registered after the topic was created.
    register(&node.broker, object("event.Sent", "to", "string")).await.unwrap();
    let invalid = r#"{"cents":"x"}"#;
    for (topic, batch_id, header, value, expected) in [
        ("any", Some(2), None, invalid, ""),
        ("any", Some(3), None, r#"{"cents":1}"#, ""),
        ("any", Some(3), None, invalid, "does not match schema 3 of subject event.Paid"),
        ("any", None, Some("\0\0\0\0\x04"), "{}", ""),
        ("any", None, None, "\0\0\0\0\x06{}", ""),
        ("any", None, None, "\0\0\0\0\x06{\"to\":1}", "schema 6 of subject event.Sent"),
        ("any", Some(5), None, "{}", "schema 5 is not a version of subject order or event.*,refund"),
        ("any", None, None, invalid, ""),
        ("any", None, None, r#"{"id":"x"}"#, "schema 2 of subject order"),
        ("ids", Some(4), None, "anything", ""),
        ("ids", Some(1), None, "anything", "schema 1 is not a version"),
        ("ids", None, None, "{}", "requires one of subject order or event.*,refund"),
        ("prefix", None, None, "\0\0\0\0\x03{}", ""),
        ("prefix", Some(3), None, "{}", "schema_framing is prefix"),
    ] {
        let error = send(&node, topic, batch_id, header, value).await;
        assert_error(&error, expected, &format!("{topic} {batch_id:?} {header:?} {value}"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_message_of_a_topic_does_not_restrict_its_extra_subjects() {
    let node = start_with_events().await;
    // Serializers register one file under the name of each of its messages.
    let shared = register(&node.broker, schema("types.Address", Format::Protobuf, SHOP)).await.unwrap();
    assert_eq!(shared.id, SchemaId(1));
    node.topic("own", 1, accepting("sh*,refund", settings("shop", None, "Customer"))).await;
    node.topic("shared", 1, accepting("types.*", settings("shop", None, "Customer"))).await;
    for (topic, batch_id, header, value, expected) in [
        ("own", Some(4), None, "{}", ""),
        ("own", None, Some(CUSTOMER), AGE, ""),
        ("own", Some(1), None, NAME, "schema_message is shop.Customer"),
        ("shared", Some(1), None, NAME, ""),
        ("shared", None, Some(ADDRESS), NAME, ""),
        ("shared", None, Some(CUSTOMER), AGE, ""),
        ("shared", None, None, "\x12\0", "$.age"),
        ("shared", Some(1), None, AGE, "the value has the fields of shop.Customer"),
    ] {
        let error = send(&node, topic, batch_id, header, value).await;
        assert_error(&error, expected, &format!("{topic} {batch_id:?} {header:?} {value}"));
        assert!(!error.contains("or set the topic's schema_message"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_own_subject_of_a_topic_must_keep_a_version() {
    let node = start_with_events().await;
    node.topic("all", 1, accepting("*", requiring("shop", None))).await;
    node.topic("t", 1, accepting("refund", requiring("order", None))).await;
    for (subject, expected) in [("refund", ""), ("order", "(topic t)")] {
        let delete = DeleteSchema { subject: name(subject), version: None, permanent: false };
        let error = node.broker.delete_schema(&context(), delete).await.err();
        assert_error(&error.map(|error| error.to_string()).unwrap_or_default(), expected, subject);
    }
    assert_error(&send(&node, "t", Some(4), None, "{}").await, "or was deleted", "a deleted version");
}

#[tokio::test(start_paused = true)]
async fn clients_of_a_topic_can_read_its_extra_subjects_and_no_others() {
    let node = start_with_events().await;
    node.topic("t", 1, accepting("event.*,refund,order*", requiring("order", None))).await;
    node.broker.grant(&administrator(), rule("p", "read", "topic:t")).await.unwrap();
    for id in 1..=5 {
        let found = node.broker.get_schema(&caller("p"), &SchemaSelector::Id(SchemaId(id))).await;
        assert_eq!(found.is_ok(), (2..=4).contains(&id), "{id}");
    }
    for (subject, requiring_topics) in [("order", 1), ("event.Paid", 0)] {
        let info = node.broker.get_subject(&caller("p"), Some(name(subject))).await.unwrap();
        assert_eq!(info.topics.len(), requiring_topics, "{subject}");
    }
}

#[tokio::test(start_paused = true)]
async fn adding_subjects_requires_access_to_all_that_can_match() {
    let node = start_with_events().await;
    node.topic("t", 1, accepting("old.*", requiring("order", None))).await;
    for (operation, resource) in
        [("alter", "topic:t"), ("read", "subject:event.*"), ("write", "subject:refund")]
    {
        node.broker.grant(&administrator(), rule("p", operation, resource)).await.unwrap();
    }
    for (list, expected) in [
        ("event.*,event.eu.*,event.Paid,refund", ""),
        ("old.*,old.eu.*,old.Paid", ""),
        ("event.*,refunds", "p may not read subject:refunds"),
        ("refund*", "p may not read subject:refund*"),
        ("event*", "p may not read subject:event*"),
        ("old*", "p may not read subject:old*"),
        ("*", "p may not read subject:*"),
    ] {
        let update = UpdateTopic {
            name: TopicName::new("t").unwrap(),
            id: None,
            fields: vec!["config.schema_extra_subjects".into()],
            config: accepting(list, TopicSettings::default()),
            labels: BTreeMap::new(),
            partition_count: 0,
            replication_factor: 0,
            validate_only: true,
        };
        let error = node.broker.update_topic(&caller("p"), update).await.err();
        assert_error(&error.map(|error| error.to_string()).unwrap_or_default(), expected, list);
    }
}

#[tokio::test(start_paused = true)]
async fn extra_subjects_require_a_subject() {
    let node = start().await;
    let topic = CreateTopic { config: accepting("shop", TopicSettings::default()), ..create("t") };
    let message = node.broker.create_topic(&context(), topic).await.unwrap_err().describe().message;
    assert!(message.contains("config.schema_subject to be set as well"), "{message}");
}
