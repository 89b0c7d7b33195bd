//! The schema registry on real nodes, from the CLI and from the Rust client.

use flotilla_client::admin::{NewSchema, SchemaFormat};
use flotilla_client::{ProducerOptions, Record};
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::workload::client;
use flotilla_types::Reason;

const OLD: &str = "{\"total\":{\"cents\":5}}\n";
const NEW: &str = "{\"note\":\"gift\"}\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_evolves_and_every_reader_prints_json() {
    let cluster = Cluster::start(1, "").await;
    let run = |line: &str, input: &str| flotilla(&cluster, line, input).succeeded().out;
    let fails = |line: &str, input: &str, expected: &str| {
        let ended = flotilla(&cluster, line, input);
        assert!(ended.code == Some(1) && ended.errors.contains(expected), "{ended:?}");
    };
    let order =
        |fields: &str| format!("syntax = 'proto3'; import 'money.proto'; message Order {{ {fields} }}");
    let register = "schema register order /dev/stdin --format protobuf --reference money.proto=money@latest";
    run(
        "schema register money /dev/stdin --format protobuf",
        "syntax = 'proto3'; message Money { int32 cents = 1; }",
    );
    run(register, &order("Money total = 1;"));
    run("topic create orders -p 1 --schema-subject order", "");
    fails(
        "produce orders",
        &(OLD.to_owned() + &OLD.replace('5', "true")),
        "line 2 of the input: the value does not match schema order@1: $.total.cents",
    );
    fails(register, &order("int32 total = 1;"), "Order.total");
    run(register, &order("Money total = 1; string note = 2;"));
    run("produce orders --confluent-prefix --transactional-id x", NEW);
    fails(r"produce orders -f %v{hex}\n", "1201ff", "$.note");
    run("topic create aborted -p 1 --schema-subject order", "");
    fails(r"produce aborted -f %v{hex}\n --transactional-id y", "1200\n1201ff\n1200", "line 2 of the input");

    let both = [OLD, NEW].concat();
    for reader in [
        "consume orders",
        "consume orders -g readers",
        "queue receive orders -g preview",
        r"queue receive orders -g jobs --exec cat -f %v\n",
        "queue receive orders -g workers --reject no",
    ] {
        assert_eq!(run(&format!("{reader} -n 2"), ""), both, "{reader}");
    }
    until("two dead letters", async || {
        let printed = flotilla(&cluster, r"dead-letter list orders -g workers -f %v\n", "").out;
        (printed == both).then_some(()).ok_or(printed)
    })
    .await;
    let letter = flotilla(&cluster, "dead-letter show orders 0 -g workers -o json", "").json();
    assert_eq!(letter["decoded"]["total"]["cents"], 5);

    let stored = run("consume orders -n 2 --raw", "");
    assert_eq!(stored, "\n\x02\x08\x05\n\0\0\0\0\x03\0\x12\x04gift\n");
    for (copy, source, format) in [
        ("a", "consume orders -n 2 --output jsonl", "json"),
        ("b", "consume orders -n 2 --output csv", "csv"),
        ("c", "dead-letter list orders -g workers -o jsonl", "json"),
    ] {
        run(&format!("topic create {copy} -p 1"), "");
        run(&format!("produce {copy} -f {format}"), &run(source, ""));
        assert_eq!(run(&format!("consume {copy} -n 2"), ""), stored, "{source}");
        assert_eq!(run(&format!("consume {copy} -n 2 --decode"), ""), both, "{source}");
    }

    run("produce orders --raw", "\x12\x04gift");
    assert_eq!(run("consume orders -o -1 -n 1 --decode", ""), NEW, "a value without an id");
    run("schema delete order@1 --yes", "");
    assert_eq!(run("consume orders -n 1", ""), OLD);
    fails("produce orders --schema order@1", OLD, "UNKNOWN_SCHEMA");
    run("schema delete order@1 --permanent --yes", "");
    assert!(
        flotilla(&cluster, "consume orders -n 1", "").succeeded().errors.contains("schema id 2 is unknown")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_invalid_records_fail_and_the_others_stay_in_order() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster).await;
    let new = NewSchema::new("count", SchemaFormat::JsonSchema, r#"{"properties":{"n":{"minimum":0}}}"#);
    let id = client.admin().register_schema(&new, false).await.unwrap().schema_id;
    flotilla(&cluster, "topic create counts -p 1 --schema-subject count", "").succeeded();

    let producer = client.producer(ProducerOptions { batch_records: 8, ..ProducerOptions::default() });
    let mut sent = Vec::new();
    for number in 0..100 {
        let value = format!("{{\"n\":{}}}", if number % 7 == 0 { -1 } else { number });
        sent.push((producer.send("counts", Record::new(value.clone()).schema_id(id)).await.unwrap(), value));
    }
    let mut expected = Vec::new();
    for (delivery, value) in sent {
        if value.contains('-') {
            let error = delivery.await.unwrap_err();
            assert_eq!(
                (error.reason(), error.metadata()["path"].as_str()),
                (Some(Reason::InvalidRecord), "$.n")
            );
        } else {
            assert_eq!(delivery.await.unwrap().offset.get(), expected.len() as u64);
            expected.push(value);
        }
    }
    assert_eq!(flotilla(&cluster, "consume counts --until-end -f %v", "").succeeded().out, expected.concat());
}
