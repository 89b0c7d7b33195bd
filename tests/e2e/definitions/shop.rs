//! One file with routes, a start, workers, senders and a schema in its own file, in production and with `--dev`.

use super::Node;
use flotilla_testkit::until;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, flotilla, run_at};
use serde_json::json;
use std::path::Path;

const SHOP: &str = "
topics:
  orders: {partitions: 1, replication_factor: 1, senders: [shop]}
  failed: {partitions: 1}
queues:
  emails: {partitions: 2, workers: [mailer], senders: [billing]}
  billing: {topics: [orders], route: order.placed, start: end, dead_letter_topic: failed, workers: [billing]}
  audit: {topics: [orders]}
  refunds: {topics: [failed], workers: [refunds]}
schemas:
  order: {versions: [{file: order.avsc}]}
acls:
- {principal: billing, resource: 'topic:orders', allow: [alter]}
";

/// Saves the definitions next to their schema, and returns the command that applies them.
fn apply_command(directory: &Path, definitions: &str) -> String {
    let file = directory.join("shop.yaml");
    std::fs::write(directory.join("order.avsc"), "\"int\"").expect("the directory is writable");
    std::fs::write(&file, definitions).expect("the directory is writable");
    format!("apply {}", file.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_gives_each_service_its_queue_and_its_access() {
    let node = Node::start().await;
    let cli = |line: &str| node.run(line, "").succeeded();
    let apply = |file: &str, flags: &str| node.run(&(apply_command(node.1.path(), file) + flags), "");
    cli("topic create orders -p 1 -r 1");
    node.run("produce orders --routing-key order.placed", "old\n").succeeded();
    let planned = apply(SHOP, " --dry-run");
    for text in ["start: end\n", "receive 0 existing records\n", "receive 1 existing record\n"] {
        assert!(planned.code == Some(9) && planned.out.contains(text), "{planned:?}");
    }
    apply(SHOP, "").succeeded();
    assert_eq!(cli("topic describe emails -o json").json()["partition_count"], 2);

    for principal in ["shop", "billing", "mailer", "refunds"] {
        std::fs::write(node.1.path().join(principal), cli(&format!("token create {principal}")).out).unwrap();
    }
    let run = |principal: &str, line: &str| node.run_as(principal, line, "new\n").succeeded().out;
    run("shop", "produce orders --routing-key order.placed");
    assert_eq!(run("billing", "queue receive billing -n 1 --reject declined"), "new\n");
    assert_eq!(run("refunds", "queue receive refunds -n 1 --ack"), "new\n");
    let email = run("billing", "queue send emails");
    assert_eq!(run("mailer", "queue receive emails -n 1 --ack"), "new\n");
    node.run_as("billing", "queue wait emails", &email).succeeded();
    assert_eq!(node.run_as("billing", "queue receive emails -n 1 --ack", "").code, Some(4));

    // Neither a start nor what an operator has set is a difference.
    cli("queue update billing --canary 5% --max-rate 9/s");
    let exported = cli("export").out;
    assert!(!exported.contains("start") && exported.contains("  - read\n  - alter\n"), "{exported}");
    for file in [SHOP, &SHOP.replace("start: end", "start: -1h"), &exported] {
        assert_eq!(apply(file, " --prune --dry-run").succeeded().out, "", "{file}");
    }
    apply("queues: {billing: {canary: none}, emails: {partitions: 3}}", " --yes").succeeded();
    let billing = cli("queue describe billing -o json").json();
    assert_eq!(json!([billing["canary_percent"], billing["max_rate"]]), json!([null, "9/s"]));
    assert_eq!(cli("topic describe emails -o json").json()["partition_count"], 3);

    // Only --prune with the section `acls` revokes, and it keeps what that section lists.
    let may = |what: &str| node.run(&format!("access check billing {what}"), "").code == Some(0);
    let removed = SHOP.replace("workers: [billing]", "workers: []").replace("partitions: 2, ", "");
    let kept = apply(removed.split("acls:").next().unwrap(), " --prune --yes").succeeded();
    assert!(kept.errors.contains("ACL billing group:billing is not pruned"), "{kept:?}");
    assert!(may("read group:billing") && may("read topic:orders"));
    apply(&removed, " --prune --yes").succeeded();
    assert!(!may("read group:billing") && !may("read topic:orders") && may("alter topic:orders"));

    // A worker has created this queue before the file declares it.
    cli("queue receive orders -g early -n 1 --ack");
    let early = "queues: {early: {topics: [orders], start: end}}";
    assert_eq!(apply(early, "").code, Some(2));
    apply(early, " --yes").succeeded();
    assert_eq!(cli("queue job early orders/0@1 -o json").json()["state"], "SKIPPED");
    assert_eq!(apply(early, " --dry-run").succeeded().out, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_development_node_accepts_a_file_without_its_acls_and_replicas() {
    let cluster = Cluster::start(1, "").await;
    let (workers, replicas) = ("queues: {q: {workers: [w]}}", "topics: {t: {replication_factor: 3}}");
    for (file, code) in [(SHOP, 4), (workers, 4), (replicas, 1)] {
        let refused = flotilla(&cluster, &apply_command(cluster.path(), file), "");
        assert_eq!(refused.code, Some(code), "{refused:?}");
    }
    assert_eq!(flotilla(&cluster, "topic list -o json", "").json(), json!([]));

    let mut server = binaries::command(&binaries::plain().server);
    server.arg("--dev").env("TMPDIR", cluster.path());
    for listener in ["client", "peer", "http", "kafka", "web"] {
        server.args(["--set", &format!("listen.{listener}=127.0.0.1:0")]);
    }
    for limit in ["soft_free_percent", "soft_free_bytes", "hard_free_percent", "hard_free_bytes"] {
        server.args(["--set", &format!("broker.disk.{limit}=0")]);
    }
    let server = Going::spawn(&mut server, cluster.path(), "dev");
    let address = until("the address of the node", async || {
        let address = |line: &String| Some(line.trim().strip_prefix("clients ")?.trim().to_owned());
        server.lines().iter().find_map(address).ok_or_else(|| server.errors())
    })
    .await;
    let file = SHOP.replace("factor: 1", "factor: 3") + "quotas: [{principal: shop, requests: 100}]\n";
    let command = apply_command(cluster.path(), &file);
    let cli = |line: &str| run_at(&address, &line.split(' ').collect::<Vec<_>>(), "").succeeded();
    let applied = cli(&command);
    assert!(
        applied.errors.contains("are skipped") && applied.errors.contains("it is lowered"),
        "{applied:?}"
    );
    assert_eq!(cli(&format!("{command} --prune --dry-run")).out, "");
    assert_eq!(cli("queue send billing a --routing-key order.placed").out, "orders/0@0\n");
}
