//! `flotilla export` and `flotilla apply` on real nodes, with a file that has every kind of object.

use flotilla_testkit::until;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended, flotilla};
use tempfile::TempDir;

/// In the form that `export` prints.
const FILE: &str = include_str!("definitions.yaml");

/// A node that requires authentication, and the directory of its bootstrap token.
struct Node(Cluster, TempDir);

impl Node {
    async fn start() -> Self {
        let words = ["token", "generate"];
        let token = ended(binaries::command(&binaries::plain().cli).args(words), &words, "").succeeded();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("admin");
        std::fs::write(&file, token.out).expect("the directory is writable");
        let settings = format!("[auth]\nmode = \"required\"\nadmin_token_file = \"{}\"\n", file.display());
        Self(Cluster::start(1, &settings).await, directory)
    }

    fn run(&self, line: &str, input: &str) -> Ended {
        self.run_as("admin", line, input)
    }

    fn run_as(&self, token: &str, line: &str, input: &str) -> Ended {
        flotilla(&self.0, &format!("{line} --token-file {}", self.1.path().join(token).display()), input)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_recreates_a_cluster_and_a_second_apply_changes_nothing() {
    let first = Node::start().await;
    assert_eq!(first.run("apply - --dry-run", FILE).code, Some(9));
    first.run("apply -", FILE).succeeded();
    first.run("queue send emails a", "").succeeded();
    first.run("queue receive emails -n 1 --reject no", "").succeeded();
    until("the dead-letter topic", async || {
        let described = first.run("topic describe emails.emails.dlq", "");
        if described.code == Some(0) { Ok(()) } else { Err(described.errors) }
    })
    .await;

    let exported = first.run("export", "").succeeded().out;
    assert_eq!(exported, FILE);
    assert_eq!(first.run("apply - --prune", &exported).succeeded().out, "");

    let empty = "topics: {}\nqueues: {}\nschedules: {}\nschema_compatibility: backward\nschemas: {}\nacls: []\nquotas: []\n";
    let pruned = first.run("apply - --prune --yes", empty).succeeded();
    assert!(pruned.errors.contains("schema unit@2 is not pruned"), "{pruned:?}");
    first.run("schema delete total --permanent --yes", "").succeeded();
    first.run("apply - --prune --yes", empty).succeeded();
    assert_eq!(first.run("export", "").succeeded().out, empty);
    first.run("topic describe emails.emails.dlq", "").succeeded();

    // A test has one cluster at a time.
    drop(first);
    let second = Node::start().await;
    second.run("apply -", &exported).succeeded();
    assert_eq!(second.run("export", "").succeeded().out, exported);
    assert_eq!(second.run("apply - --prune", &exported).succeeded().out, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_cannot_be_applied_changes_nothing() {
    let node = Node::start().await;
    node.run("apply -", FILE).succeeded();
    node.run("access grant operator admin cluster", "").succeeded();
    for principal in ["operator", "billing"] {
        let token = node.run(&format!("token create {principal}"), "").succeeded().out;
        std::fs::write(node.1.path().join(principal), token).unwrap();
    }
    node.run("topic create read", "").succeeded();
    node.run("produce read", "record\n").succeeded();
    node.run("consume read -g analytics -n 1", "").succeeded();
    let before = node.run("export", "").succeeded().out;
    // Each file first declares a valid change.
    for (rest, flags, expected) in [
        ("topics: {no: {partitions: 2}}", "", "cannot decrease"),
        ("topics: {a: {replication_factor: 3}}", "", "exceeds the number of nodes"),
        ("topics: {}", " --prune --yes", "would delete topic emails"),
        (
            "topics: {c: {cleanup: compact}}\nqueues: {a: {dead_letter_topic: c}}",
            "",
            "cannot store dead letters",
        ),
        ("queues: {}\nschedules: {}\ntopics: {}", " --prune --yes", "which consumer group analytics uses"),
        ("queues: {a: {topics: [b]}}", "", "topic b does not exist"),
        ("queues: {a: {}}\nschedules: {s: {topic: a, cron: '0 24 * * *'}}", "", "at position 3"),
        ("schemas: {total: {versions: [{format: avro, definition: '\"int\"'}]}}", "", "not full compatible"),
        ("schedules:", " --prune --yes", "write `schedules: {}` to delete all"),
        ("quotas: ~", " --prune --yes", "write `quotas: []` to delete all"),
        ("acls: []", " --prune --yes", "your own admin permission"),
    ] {
        let file = format!("schema_compatibility: full\n{rest}");
        let refused = node.run_as("operator", &format!("apply -{flags}"), &file);
        let place = format!("stdin:{}: ", file.lines().count());
        assert!(refused.code == Some(1) && refused.errors.contains(&place), "{refused:?}");
        assert!(refused.errors.contains(expected), "{refused:?}");
    }
    assert_eq!(node.run_as("operator", "export", "").succeeded().out, before);

    node.run("access deny operator describe topic:totals", "").succeeded();
    for principal in ["operator", "billing"] {
        for line in ["export", "apply - --prune --yes"] {
            let refused = node.run_as(principal, line, if line == "export" { "" } else { "queues: {}" });
            assert_eq!((refused.code, refused.out.as_str()), (Some(4), ""), "{refused:?}");
        }
    }
}
