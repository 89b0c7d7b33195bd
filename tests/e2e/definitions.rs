//! `flotilla export` and `flotilla apply` on real nodes, with a file that has every kind of object.

mod shop;

use flotilla_testkit::until;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended, flotilla};
use serde_json::json;
use tempfile::TempDir;

/// In the form that `export` prints.
const FILE: &str = include_str!("definitions.yaml");

/// A node that requires authentication, and the directory of its bootstrap token.
pub(super) struct Node(Cluster, TempDir);

impl Node {
    pub(super) async fn start() -> Self {
        let words = ["token", "generate"];
        let token = ended(binaries::command(&binaries::plain().cli).args(words), &words, "").succeeded();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("admin");
        std::fs::write(&file, token.out).expect("the directory is writable");
        let settings = format!("[auth]\nmode = \"required\"\nadmin_token_file = \"{}\"\n", file.display());
        Self(Cluster::start(1, &settings).await, directory)
    }

    pub(super) fn run(&self, line: &str, input: &str) -> Ended {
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
    first.run("queue send emails waiting", "").succeeded();
    let pruned = first.run("apply - --prune --yes", empty).succeeded();
    // The deletion of the topic does not list the job again.
    assert_eq!(pruned.out.matches("1 unsettled job of queue emails").count(), 1, "{pruned:?}");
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
    assert_eq!(second.run("apply - --prune --dry-run", &exported).succeeded().out, "");

    // An edited definition is the registry's next version, which remains the latest if the edit is reverted.
    let schema = |name| {
        format!(
            "schemas: {{s: {{compatibility: none, versions: [{{format: avro, definition: '\"{name}\"'}}]}}}}"
        )
    };
    second.run("apply -", &schema("int")).succeeded();
    assert!(second.run("apply -", &schema("long")).succeeded().out.starts_with("+ schema s@2\n"));
    assert!(second.run("apply -", &schema("int")).succeeded().errors.contains("s@2 is not in the file"));
}

/// A key of [`FILE`] with its value, and the line of the diff if `--prune` resets it.
const RESETS: &[(&str, &str)] = &[
    ("cleanup: compact", "cleanup: compact -> delete (default)"),
    ("retention: 1h", "retention: 1h -> 7d (default)"),
    ("schema_subject: total", "schema_subject: total -> none (default)"),
    ("'1e3': 'null'", r#"labels: {"1e3":"null"} -> {} (default)"#),
    ("lease: 2m", "lease: 2m -> 30s (default)"),
    ("order: key", "order: key -> none (default)\n    ! this will end the order by key of queue billing"),
    ("zone: Europe/Berlin", "zone: Europe/Berlin -> UTC (default)"),
    ("value:\n      base64: /w==", r#"value: {"base64":"/w=="} -> none (default)"#),
    ("expire_after: 1h", "expire_after: 1h -> none (default)"),
    ("compatibility: full", "compatibility: full -> none (default)"),
    ("owner: sales", "owner: sales -> none (default)"),
    ("deny:\n  - delete", "deny: [\"delete\"] -> [] (default)\n    ! this will stop denying billing"),
    ("fetch: 5MiB", "fetch: 5MiB -> unlimited (default)"),
];

/// A file that names one key, and the only text of the export that it replaces.
const UPDATES: &[[&str; 3]] = &[
    ["topics: {'010': {partitions: 2}}", "'010':\n    partitions: 1", "'010':\n    partitions: 2"],
    ["topics: {no: {labels: {a: b}}}", "'null'\n", "'null'\n      a: b\n"],
    ["topics: {no: {<<: {retention: 2h}}}", "retention: 1h", "retention: 2h"],
    ["queues: {billing: {lease: 3m}}", "lease: 2m", "lease: 3m"],
    ["queues: {billing: {topics: [no], max_rate: unlimited}}", "    max_rate: 50/s\n", ""],
    [
        "queues: {emails: {dead_letter_topic: 'null'}}",
        "attempts: 1\n",
        "attempts: 1\n    dead_letter_topic: 'null'\n",
    ],
    ["queues: {emails: {dead_letter_topic: ''}}", "    dead_letter_topic: 'null'\n", ""],
    ["schedules: {nightly: {cron: 0 4 * * *}}", "0 3 *", "0 4 *"],
    ["schedules: {nightly: {zone: Asia/Tokyo}}", "Europe/Berlin", "Asia/Tokyo"],
    ["schedules: {nightly: {every: 1d}}", "cron: 0 4 * * *\n    zone: Asia/Tokyo", "every: 1d"],
    ["schedules: {nightly: {value: 'null'}}", "value:\n      base64: /w==", "value: 'null'"],
    ["schemas: {unit: {owner: finance}}", "sales", "finance"],
    ["acls: [{principal: billing, resource: topic:no, allow: [read]}]", "  - kafka:write\n", ""],
    ["acls: [{principal: billing, resource: topic:no, deny: []}]", "  deny:\n  - delete\n", ""],
    ["quotas: [{principal: billing, requests: 7}]", "requests: 100", "requests: 7"],
];

#[tokio::test(flavor = "multi_thread")]
async fn a_file_changes_only_what_it_names_and_deletes_only_what_was_confirmed() {
    let node = Node::start().await;
    let export = || node.run("export", "").succeeded().out;
    node.run("apply -", FILE).succeeded();
    node.run("produce no --key a", "1\n2\n").succeeded();
    for (entry, reset) in RESETS {
        let null = format!("{}: null", entry.split(':').next().unwrap());
        let [omitted, null] = ["", &null].map(|replacement| FILE.replacen(entry, replacement, 1));
        for file in [&omitted, &null] {
            assert_eq!(node.run("apply -", file).succeeded().out, "", "{entry}");
            let unconfirmed = node.run("apply - --prune", file);
            assert!(unconfirmed.code == Some(2) && unconfirmed.out.contains(reset), "{unconfirmed:?}");
        }
        assert_eq!(export(), FILE, "{entry}");
        node.run("apply - --prune --yes", &omitted).succeeded();
        assert_eq!(node.run("apply - --prune --dry-run", &null).succeeded().out, "", "{entry}");
        node.run("apply -", FILE).succeeded();
    }
    let mut expected = FILE.to_owned();
    for [file, old, new] in UPDATES {
        node.run("apply -", file).succeeded();
        assert!(expected.contains(old), "{old}");
        expected = expected.replacen(old, new, 1);
        assert_eq!(export(), expected, "{file}");
    }

    // Both jobs have survived, and a filter that excludes them needs a confirmation.
    let filtered = "queues: {billing: {filter: key == \"b\"}}";
    let unconfirmed = node.run("apply - -o jsonl", filtered);
    let row: serde_json::Value = serde_json::from_str(&unconfirmed.out).unwrap();
    let effect = ["kind", "name", "count"].map(|key| &row["effects"][0][key]);
    assert_eq!(
        (unconfirmed.code, json!(effect)),
        (Some(2), json!(["jobs", "billing", 2])),
        "{unconfirmed:?}"
    );
    assert_eq!(export(), expected);
    node.run("apply - --yes", filtered).succeeded();

    // Two changes delete the record only together, so no dry run lists that, and the second is refused.
    node.run("apply -", "queues: {held: , owner: }\ntopics: {ledger: }").succeeded();
    node.run("queue send held job", "").succeeded();
    node.run("produce ledger", "record\n").succeeded();
    until("the record to be older than the retention", async || {
        let listed = node.run("apply - --dry-run", "topics: {ledger: {retention: 1s}}").out;
        if listed.contains("1 record of topic ledger") { Ok(()) } else { Err(listed) }
    })
    .await;
    assert_eq!(node.run("apply -", "topics: {ledger: {retention: 1s}}").code, Some(2));
    let both = "topics: {held: {retention: 1s}}\nqueues: {held: {hold_retention: false}}";
    let stopped = node.run("apply - --yes", both);
    assert!(stopped.code == Some(1) && stopped.errors.contains("only 1 of 2 requests"), "{stopped:?}");
    let repeated = node.run("apply -", both);
    assert!(
        repeated.code == Some(2) && repeated.out.contains("1 unsettled job of queue held"),
        "{repeated:?}"
    );
    assert!(node.run("queue receive held -n 1 --ack", "").succeeded().out.contains("job"));

    // The node has created this topic for its queue.
    node.run("queue delete owner --yes", "").succeeded();
    assert!(!export().contains("  owner:\n"));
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
        ("topics: {no: {partitions: 2}}", "", "expected at least the current count, 3"),
        ("topics: {a: {replication_factor: 3}}", "", "exceeds the number of nodes"),
        ("topics: {}", " --prune --yes", "would delete topic emails"),
        (
            "topics: {c: {cleanup: compact}}\nqueues: {a: {dead_letter_topic: c}}",
            "",
            "cannot store dead letters",
        ),
        ("queues: {}\nschedules: {}\ntopics: {}", " --prune --yes", "which consumer group analytics uses"),
        ("topics: {'010': {retention: 1d}}", "", "use compact+delete"),
        ("queues: {a: {backoff: 1h}}", "", "backoff"),
        ("topics: {b: }\nqueues: {a: {topics: [b], backoff: 1h}}", "", "backoff"),
        ("queues: {billing: {fair_by: 'header:a'}}", "", "fair_by"),
        ("schedules: {s: {topic: emails}}", "", "either `cron`"),
        ("schedules: {s: {every: 1h}}", "", "has a `topic`"),
        ("schemas: {new: {owner: a}}", "", "has no versions"),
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
    let taken = node.run("apply -", "schema_compatibility: full\nqueues: {analytics: {topics: [read]}}");
    assert!(taken.code == Some(5) && taken.errors.contains("stdin:2: "), "{taken:?}");
    assert_eq!(node.run_as("operator", "export", "").succeeded().out, before);

    // The owner of a topic may list a group that reads it, but not describe that group.
    node.run("access grant tenant create,describe,alter,read topic:read", "").succeeded();
    node.run("queue create read -g foreign", "").succeeded();
    let token = node.run("token create tenant", "").succeeded().out;
    std::fs::write(node.1.path().join("tenant"), token).unwrap();
    node.run_as("tenant", "apply -", "topics: {read: {retention: 30d}}").succeeded();

    node.run("access deny operator describe topic:totals", "").succeeded();
    for principal in ["operator", "billing"] {
        for line in ["export", "apply - --prune --yes"] {
            let refused = node.run_as(principal, line, if line == "export" { "" } else { "queues: {}" });
            assert_eq!((refused.code, refused.out.as_str()), (Some(4), ""), "{refused:?}");
        }
    }
}
