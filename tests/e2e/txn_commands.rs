//! An open transaction as an operator sees and ends it: `flotilla txn`, and the metrics that tell of it.

use flotilla_client::{Record, types};
use flotilla_proto::v1::TopicConfig;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::client;
use serde_json::Value;

const TOPIC: &str = "orders";
const ID: &str = "billing-0";
const HERE: types::PartitionId = types::PartitionId(0);

/// A sum over the nodes of every line of a metric that has this text in it.
fn shown(cluster: &Cluster, metric: &str, with: &str) -> f64 {
    cluster.nodes.iter().map(|node| node.metric(metric, with)).sum()
}

async fn until_shown(cluster: &Cluster, metric: &str, with: &str, value: f64) {
    flotilla_testkit::until(&format!("{metric} with {with:?} to reach {value}"), async || {
        shown(cluster, metric, with) >= value
    })
    .await;
}

fn list(cluster: &Cluster, more: &[&str]) -> Vec<Value> {
    let ended = run(cluster, &[&["txn", "list", "-o", "json"], more].concat(), "");
    ended.json().as_array().expect("a list").clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_is_seen_and_can_be_ended_by_an_operator() {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, TopicConfig::default()).await;
    let client = client(&cluster).await;
    let mut producer = client.transactional_producer(ID).start().await.expect("a coordinator answers");
    let transaction = producer.begin().await.expect("the only holder");
    let send = async |value: &'static str| transaction.send_to(TOPIC, HERE, Record::new(value)).await;
    send("one").await.expect("taken").await.expect("stored");

    let open = list(&cluster, &["--state", "ongoing"]);
    assert_eq!(open.len(), 1, "{open:?}");
    assert_eq!((&open[0]["transactional_id"], &open[0]["partitions"][0]), (&ID.into(), &"orders/0".into()));
    let coordinator = open[0]["coordinator_node_id"].as_u64();
    assert!(matches!(coordinator, Some(1..=3)), "{open:?}");
    assert!(list(&cluster, &["--age", ">1h"]).is_empty());
    assert_eq!(list(&cluster, &["--topic", TOPIC]).len(), 1);
    run(&cluster, &["topic", "create", "payments"], "").succeeded();
    assert!(list(&cluster, &["--topic", "payments"]).is_empty());
    until_shown(&cluster, "flotilla_transactions_open", "", 1.0).await;
    until_shown(&cluster, "flotilla_stable_offset_distance_records", "", 1.0).await;

    // Asked twice it is aborted once; its holder is told, and goes on.
    let aborted = run(&cluster, &["txn", "abort", ID, "--yes", "-o", "json"], "").json();
    assert!(aborted["state"].as_str().is_some_and(|state| state.ends_with("_ABORT")), "{aborted}");
    let late = transaction.commit().await.expect_err("it was aborted");
    assert!(late.is_abortable(), "{late}");
    let next = producer.begin().await.expect("it still holds the id");
    drop(next.send_to(TOPIC, HERE, Record::new("two")).await.expect("taken"));
    next.commit().await.expect("nobody aborts this one");
    let described = run(&cluster, &["txn", "describe", ID, "-o", "json"], "").json();
    let state = described["state"].as_str().unwrap_or_default();
    assert!(["PREPARE_COMMIT", "COMPLETE_COMMIT"].contains(&state), "{described}");
    assert_eq!(described["age"], Value::Null, "{described}");
    let nothing_open = run(&cluster, &["txn", "abort", ID, "--yes", "-o", "json"], "");
    assert_eq!(nothing_open.refused(), ("INVALID_TXN_STATE".to_owned(), 5));
    let nobody = run(&cluster, &["txn", "describe", "nobody", "-o", "json"], "");
    assert_eq!(nobody.refused(), ("NOT_FOUND".to_owned(), 3));

    // What is shown of records: the committed one. The same on the command line, by itself and in a transaction.
    let produced = run(&cluster, &["produce", TOPIC, "--transactional-id", "till"], "three\nfour\n");
    assert_eq!(produced.code, Some(0), "{produced:?}");
    let read = |more: &[&str]| run(&cluster, &[&["consume", TOPIC, "--until-end"], more].concat(), "").out;
    assert_eq!(read(&[]), "two\nthree\nfour\n");
    assert_eq!(read(&["--read-uncommitted"]), "one\ntwo\nthree\nfour\n");
    until_shown(&cluster, "flotilla_transactions_ended_total", "cause=\"committed\"", 2.0).await;
    let all = shown(&cluster, "flotilla_transactions_ended_total", "");
    assert!(all >= 3.0, "the aborted one is counted too: {all}");
    until_shown(&cluster, "flotilla_fetch_aborted_records_total", "", 1.0).await;
    cluster.assert_healthy();
}
