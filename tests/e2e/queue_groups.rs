//! Every `flotilla group` command and every `Groups` call works for a queue group, or names the command to use instead.

use flotilla_client::types::Reason;
use flotilla_proto::v1;
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::wire::{Wire, told};
use std::collections::BTreeSet;

/// A part of the output, or of the `GROUP_TYPE_MISMATCH` error.
type Expected = Result<&'static str, &'static str>;

/// A call, the command that makes it, and the result. The rows run in order on a group with three records. A call without
/// a command is sent directly.
const TABLE: &[(&str, &str, Expected)] = &[
    ("ListGroups", "list --lag =3 -o jsonl", Ok(r#""group_type":"QUEUE""#)),
    ("GetGroup", "describe g -o jsonl", Ok(r#""lag":3"#)),
    ("UpdateGroup", "update g --pause 1h -o jsonl", Ok(r#""paused_until":"2"#)),
    ("UpdateGroup", "update g --max-rate 10/m -o jsonl", Ok(r#""max_rate":"10/m""#)),
    ("UpdateGroup", "update g --canary 2.5% --no-max-rate -o jsonl", Ok(r#""canary_percent":2.5"#)),
    ("UpdateGroup", "update g --no-canary -o jsonl", Ok(r#""max_rate":null"#)),
    ("ExplainGroup", "explain g", Ok("PAUSED")),
    ("UpdateGroup", "update g --resume -o jsonl", Ok(r#""paused_until":null"#)),
    ("SeekGroup", "seek g --to end --dry-run -o jsonl", Ok(r#""to_offset":3"#)),
    ("SeekGroup", "seek g --to +2 --yes -o jsonl", Ok(r#""from_offset":0"#)),
    ("GetGroup", "lag g -o jsonl", Ok(r#""committed_offset":2"#)),
    ("SeekGroup", "seek g --to 1 --yes -o jsonl", Ok(r#""moved_by":-1"#)),
    ("GetGroup", "lag g -o jsonl", Ok(r#""lag":2"#)),
    ("DeleteOffsets", "delete-offsets g --topic t -p 0 --yes", Err("`flotilla group seek`")),
    ("Heartbeat", "", Err("`flotilla queue receive`")),
    ("CommitOffsets", "", Err("`flotilla group seek`")),
    ("FetchOffsets", "", Err("`flotilla group lag`")),
    ("DeleteGroup", "delete g --yes", Ok("")),
];

/// Makes a call that must fail, and returns its reason and message.
async fn refusal(wire: &mut Wire, call: &str) -> String {
    let (group_id, topic) = ("g".to_owned(), "t".to_owned());
    let status = match call {
        "Heartbeat" => {
            let subscription =
                Some(v1::heartbeat_request::Subscription { topics: vec![topic], ..Default::default() });
            let join = v1::HeartbeatRequest {
                group_id,
                member_id: "m".to_owned(),
                subscription,
                ..Default::default()
            };
            wire.groups.heartbeat(join).await.err()
        }
        "CommitOffsets" => {
            let offsets = vec![v1::OffsetCommit { topic, ..Default::default() }];
            wire.groups
                .commit_offsets(v1::CommitOffsetsRequest { group_id, offsets, ..Default::default() })
                .await
                .err()
        }
        "FetchOffsets" => {
            wire.groups.fetch_offsets(v1::FetchOffsetsRequest { group_id, ..Default::default() }).await.err()
        }
        other => panic!("{other} has no request"),
    };
    let status = status.unwrap_or_else(|| panic!("{call} succeeded"));
    format!("{}: {}", told(&status).1, status.message())
}

fn assert_complete(cluster: &Cluster) {
    let proto = flotilla_tests::root().join("proto/flotilla/v1/groups.proto");
    let proto = std::fs::read_to_string(proto).expect("the file exists");
    let calls: BTreeSet<&str> =
        proto.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next()).collect();
    assert_eq!(TABLE.iter().map(|(call, ..)| *call).collect::<BTreeSet<_>>(), calls);

    let help = flotilla(cluster, "group --help", "").succeeded().out;
    let listed =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let commands: BTreeSet<&str> = names.filter(|name| !["", "help"].contains(name)).collect();
    let covered = TABLE.iter().filter_map(|(_, command, _)| command.split_whitespace().next());
    assert_eq!(covered.collect::<BTreeSet<_>>(), commands);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_group_command_and_call_handles_a_queue_group() {
    let cluster = Cluster::start(1, "").await;
    assert_complete(&cluster);
    flotilla(&cluster, "topic create t", "").succeeded();
    flotilla(&cluster, "queue create t -g g", "").succeeded();
    flotilla(&cluster, "produce t", "a\nb\nc\n").succeeded();

    let mut wire = Wire::to(&cluster.nodes[0].client());
    for (call, command, expected) in TABLE {
        let result = if command.is_empty() {
            Err(refusal(&mut wire, call).await)
        } else {
            let ended = flotilla(&cluster, &format!("group {command}"), "");
            if ended.code == Some(0) { Ok(ended.out) } else { Err(ended.errors) }
        };
        let is_expected = match (&result, *expected) {
            (Ok(out), Ok(text)) => out.contains(text),
            (Err(error), Err(text)) => error.contains("GROUP_TYPE_MISMATCH") && error.contains(text),
            _ => false,
        };
        assert!(is_expected, "{call} {command}: {result:?}, expected {expected:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_belong_to_the_group_and_a_worker_does_not_recreate_it() {
    let cluster = Cluster::start(1, "").await;
    let run = |command: &str| flotilla(&cluster, command, "");
    let until_output = async |command: &str, text: &str| {
        until(command, async || {
            let ended = run(command);
            if ended.out.contains(text) { Ok(()) } else { Err(ended.errors) }
        })
        .await;
    };
    run("topic create t").succeeded();
    for region in ["us", "eu"] {
        flotilla(&cluster, &format!("produce t --routing-key {region}"), region).succeeded();
    }
    until_output("queue create t -g g --route eu -o jsonl", "route(").await;
    let refused = run("queue receive t -g g --route us --ack -n 1").errors;
    assert!(refused.contains(r#"route("eu")"#) && refused.contains(r#"route("us")"#), "{refused}");
    assert_eq!(run("queue receive t -g g --ack -n 1").succeeded().out, "eu\n");
    assert_eq!(run("queue receive t -g preview --route eu -n 1").succeeded().out, "eu\n");

    let client = flotilla_tests::workload::client(&cluster).await;
    for (group, setting) in [
        ("default", "--unset order"),
        ("custom", "--order key"),
        ("kafka", "--set hold_retention=false --set dead_letters=false --yes"),
    ] {
        run(&format!("queue create t -g {group} --route eu")).succeeded();
        let updated = run(&format!("queue update -g {group} {setting} -o json")).result();
        let described = run(&format!("queue describe -g {group} -o jsonl"));
        assert_eq!(described.json(), updated);
        let before = described.out;
        assert!(before.contains("route("), "{before}");
        let mut worker = client.queue(group).topics(["t"]).start().unwrap();
        worker.receive().await.unwrap().ack().await.unwrap();
        if group != "kafka" {
            run(&format!("group delete {group} --force --yes")).succeeded();
            assert_eq!(worker.receive().await.unwrap_err().reason(), Some(Reason::NotFound));
            assert_eq!(run(&format!("queue describe -g {group}")).code, Some(3));
        }
        worker.close().await.unwrap();
    }
    assert!(run("queue update -g g --unset filter -o jsonl").succeeded().out.contains(r#""filter":null"#));

    let remedy = "queue update -g kafka --set hold_retention=true --set dead_letters=true";
    for (command, code) in [("create t", 5), ("create t --if-not-exists", 0), ("describe", 0)] {
        let ended = run(&format!("queue {command} -g kafka"));
        assert!(ended.code == Some(code) && ended.errors.contains(remedy), "{ended:?}");
    }
    for (command, expected) in
        [("queue update -g kafka --unset hold-retention", ["true", "false"]), (remedy, ["true", "true"])]
    {
        let updated = run(&format!("{command} -o json")).json();
        assert_eq!(
            ["hold_retention", "dead_letters"].map(|name| updated["settings"][name].as_str().unwrap()),
            expected
        );
    }

    run("queue create t -g new --canary 100% --max-rate 50/s").succeeded();
    assert_eq!(run("queue receive t -g new --canary --ack -n 2").succeeded().out, "us\neu\n");
    let sides = run("queue canary -g new -o jsonl").succeeded().out;
    assert!(sides.lines().last().unwrap().contains(r#""acknowledged":2"#), "{sides}");
}
