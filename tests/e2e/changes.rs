//! The commands that change or delete something, and the effects that the node reports for them.

use crate::definitions::Node;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, flotilla, run_at};
use serde_json::Value;

/// In each line, `$` stands for a name that only this case uses.
struct Case {
    setup: &'static [&'static str],
    command: &'static str,
    /// Whether it is refused without `--yes`.
    asks: bool,
    /// The kind and the count of each effect, sorted.
    effects: &'static str,
    /// A command whose output changes only if the change is made.
    state: &'static str,
}

/// A queue with two waiting jobs.
const QUEUE: &[&str] = &["queue create $ -p 1 --order key", "queue send $ a b"];
/// A topic with two records, and a consumer group with an offset.
const READER: &[&str] = &["topic create $ -p 1", "produce $", "group seek $ --topic $ --to 1 --yes"];
const SCHEDULED: &[&str] = &["queue create $ -p 1", "schedule create $ --topic $ --every 300d"];
const DENY: &[&str] = &["access deny $ read,write topic:t"];
const QUOTA: &[&str] = &["quota set $ --requests 10", "quota set $ --produce 1MiB"];
const JOBS: &str = "queue jobs $ -o jsonl";
const OFFSET: &str = "group seek $ --to +0 --dry-run";

const fn case(
    setup: &'static [&'static str],
    command: &'static str,
    asks: bool,
    effects: &'static str,
    state: &'static str,
) -> Case {
    Case { setup, command, asks, effects, state }
}

const CASES: &[Case] = &[
    case(
        READER,
        "topic update $ --cleanup compact",
        true,
        "protection, records 2",
        "topic describe $ -o csv",
    ),
    case(READER, "topic update $ --label a=b", false, "", "topic describe $ -o csv"),
    case(READER, "topic delete $", true, "offsets 1, topic 2", "topic offsets $"),
    case(SCHEDULED, "topic delete $", true, "queue, schedule, topic 0", "schedule list"),
    case(QUEUE, "topic trim $ --before 1", true, "jobs 1, records 1", "topic offsets $"),
    case(&[], "queue create $", false, "", "topic describe $"),
    case(QUEUE, "queue update $ --route other", true, "jobs 2", "queue describe $"),
    case(QUEUE, "queue update $ --unset order", false, "protection", "queue describe $"),
    case(QUEUE, "queue purge $", true, "jobs 2", JOBS),
    case(QUEUE, "queue delete $", true, "jobs 2, queue, topic 2", JOBS),
    case(QUEUE, "group update $ --route other", true, "jobs 2", "queue describe $"),
    case(QUEUE, "group seek $ --to +1", true, "jobs 1", OFFSET),
    case(QUEUE, "group delete $", true, "jobs 2, queue", JOBS),
    case(READER, "group update $ --route other", false, "", "group describe $"),
    case(READER, "group seek $ --to end", true, "", OFFSET),
    case(READER, "group delete $", true, "offsets 1", OFFSET),
    case(READER, "group delete-offsets $ --topic $", true, "offsets 1", OFFSET),
    case(SCHEDULED, "schedule create $ --topic $ --every 1d --replace", false, "", "schedule list"),
    case(SCHEDULED, "schedule delete $", false, "schedule", "schedule list"),
    case(DENY, "access revoke $ read topic:t --deny", false, "protection", "access list"),
    case(DENY, "access deny $ read topic:t --replace", false, "protection", "access list"),
    case(QUOTA, "quota set $ --requests unlimited", false, "protection", "quota list"),
    case(QUOTA, "quota remove $", false, "protection, protection", "quota list"),
];

/// The output is a list of effects, or its first item has them.
fn effects(ended: &Ended) -> Vec<Value> {
    let output = ended.json();
    let first = output.get(0).unwrap_or(&output);
    first.get("effects").unwrap_or(&output).as_array().expect("a list of effects").clone()
}

fn summary(effects: &[Value]) -> String {
    let text = |effect: &Value| {
        format!("{} {}", effect["kind"], effect["count"]).replace(" null", "").replace('"', "")
    };
    let mut texts: Vec<String> = effects.iter().map(text).collect();
    texts.sort();
    texts.join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_has_the_effects_of_its_dry_run_and_a_refusal_changes_nothing() {
    let node = Node::start().await;
    for (index, case) in CASES.iter().enumerate() {
        let run = |line: &str| node.run(&line.replace('$', &format!("case{index}")), "a\nb\n");
        for line in case.setup {
            run(line).succeeded();
        }
        let before = run(case.state).out;
        let planned = effects(&run(&format!("{} --dry-run -o json", case.command)));
        assert_eq!(summary(&planned), case.effects, "{}", case.command);
        if case.asks {
            let refused = run(case.command);
            assert!(refused.code == Some(2) && refused.errors.contains("--yes"), "{refused:?}");
            for effect in &planned {
                assert!(refused.errors.contains(effect["message"].as_str().unwrap()), "{refused:?}");
            }
        }
        assert_eq!(run(case.state).out, before, "{}", case.command);
        let made = run(&format!("{} -o json{}", case.command, if case.asks { " --yes" } else { "" }));
        assert_eq!(effects(&made), planned, "{}", case.command);
        assert_ne!(run(case.state).out, before, "{}", case.command);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_updates_of_different_fields_are_all_kept() {
    let cluster = Cluster::start(3, "").await;
    flotilla(&cluster, "queue create q -p 1 --order key", "").succeeded();
    let endpoints = cluster.endpoints();
    for round in 10..15 {
        let lines = [
            format!("queue update q --lease {round}s"),
            format!("queue update q --max-in-flight {round}"),
            format!("topic update q --label a={round}"),
            format!("topic update q --label b={round}"),
        ];
        std::thread::scope(|scope| {
            for (line, endpoint) in lines.iter().zip(endpoints.iter().cycle()) {
                scope.spawn(|| run_at(endpoint, &line.split(' ').collect::<Vec<_>>(), "").succeeded());
            }
        });
        let queue = flotilla(&cluster, "queue describe q -o json", "").json();
        let fields = ["lease_duration", "max_in_flight", "order"].map(|field| &queue[field]);
        assert_eq!(serde_json::json!(fields), serde_json::json!([format!("{round}s"), round, "KEY"]));
        let labels = &flotilla(&cluster, "topic describe q -o json", "").json()["labels"];
        assert_eq!(*labels, serde_json::json!({ "a": round.to_string(), "b": round.to_string() }));
    }
}
