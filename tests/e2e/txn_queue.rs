//! Queue records are processed exactly once, although their leader is killed while settlements are pending.

#[path = "../../crates/client/examples/invoice_once.rs"]
#[allow(dead_code, reason = "its main is not called here")]
mod invoice_once;

use flotilla_client::Record;
use flotilla_proto::v1;
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;
use flotilla_tests::strikes;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::client;
use std::time::Duration;

const ORDERS: u32 = 50;

#[tokio::test(flavor = "multi_thread")]
async fn pending_settlements_commit_and_abort_after_their_leader_is_killed() {
    let mut cluster = Cluster::start(3, "").await;
    for topic in ["orders", "invoices"] {
        Wire::to(&cluster.nodes[0].client()).create_topic(topic, 1, 3, v1::TopicConfig::default()).await;
    }
    let orders: Vec<String> = (0..ORDERS).map(|number| format!("{number:02}")).collect();
    run(&cluster, &["produce", "orders"], &orders.join("\n")).succeeded();
    let client = client(&cluster).await;
    let mut first = client.transactional_producer("first").start().await.expect("it starts");
    let mut second = client.transactional_producer("second").start().await.expect("it starts");
    let mut worker = client.queue("invoicing").topics(["orders"]).concurrency(10).start().expect("it starts");

    let committed = first.begin().await.expect("it begins");
    let aborted = second.begin().await.expect("it begins");
    for transaction in [&committed, &aborted] {
        let order = worker.receive().await.expect("an order");
        let invoice = Record::new(order.value.clone().expect("a value"));
        transaction.send("invoices", invoice).await.expect("it is queued").await.expect("it is stored");
        transaction.ack(order).await.expect("the lease is valid");
    }
    let stats = run(&cluster, &["queue", "stats", "-g", "invoicing", "-o", "json"], "").json();
    assert_eq!(stats[0]["pending_commit"], 2, "{stats}");
    let described = run(&cluster, &["txn", "describe", "first", "-o", "json"], "").json();
    assert_eq!(described["settlements"], 1, "{described}");

    let leader = cluster.leader("orders", 0).await;
    strikes::kill(&mut cluster, &[leader]);
    committed.commit().await.expect("a majority is left");
    aborted.abort().await.expect("a majority is left");
    until("all orders are settled", async || {
        let orders = worker.receive_up_to(10, Duration::from_millis(100)).await.expect("the topic exists");
        invoice_once::invoice(&mut second, orders).await.map_err(|error| error.to_string())?;
        let stats = client
            .admin()
            .queue_stats("invoicing", Some("orders"))
            .await
            .map_err(|error| error.to_string())?;
        match &stats[0].depth {
            Ok(depth) if depth.total() == 0 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(worker.settlements().acknowledged, u64::from(ORDERS));
    worker.close().await.expect("nothing is in flight");

    strikes::restart(&mut cluster, &[leader]).await;
    until("one invoice for each order", async || {
        let read = run(&cluster, &["consume", "invoices", "--until-end", "-f", "%v\\n"], "").succeeded();
        let mut invoices: Vec<&str> = read.out.lines().collect();
        invoices.sort_unstable();
        if invoices == orders { Ok(()) } else { Err(format!("{invoices:?}")) }
    })
    .await;
    cluster.assert_healthy();
}
