//! The command line as a worker of a queue, and its dead letters: what is printed, what becomes of records, exit codes.

use crate::mock::queue::{QueueFault, State};
use crate::mock::{Mock, TOPIC};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_proto::v1::{ErrorAction, ErrorReason};
use flotilla_tests::command::{Ended, run_at};
use serde_json::Value;

/// One node with these values in one partition.
fn queue(values: &[&str]) -> Mock {
    let mock = Mock::start(1, 1);
    run(&mock, &["produce", TOPIC], &values.join("\n")).succeeded();
    mock
}

fn run(mock: &Mock, arguments: &[&str], input: &str) -> Ended {
    run_at(&mock.endpoints().join(","), arguments, input)
}

fn receive(mock: &Mock, more: &[&str]) -> Ended {
    run(mock, &[&["queue", "receive", TOPIC, "-g", "billing"], more].concat(), "")
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_were_looked_at_stay_in_the_queue_and_acknowledged_ones_do_not() {
    let mock = queue(&["a", "b", "c"]);
    run(&mock, &["queue", "create", TOPIC, "-g", "billing"], "").succeeded();
    let looked = receive(&mock, &["-n", "2", "-f", "%o %v\n"]).succeeded();
    assert_eq!(looked.out, "0 a\n1 b\n");
    assert!(looked.errors.contains("received 2 records and left them in the queue"), "{looked:?}");
    let untouched = |mock: &Mock| {
        mock.with_queue(|q| {
            q.entries.values().all(|entry| entry.state == State::Available && entry.failures == 0)
        })
    };
    assert!(untouched(&mock));

    let taken = receive(&mock, &["--ack", "-n", "3", "--output", "jsonl"]).succeeded();
    let records: Vec<Value> =
        taken.out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let values: Vec<_> = records.iter().map(|record| record["value"].as_str().expect("text")).collect();
    assert_eq!(values, ["a", "b", "c"]);
    assert_eq!((&records[0]["delivery_count"], &records[0]["leader_epoch"]), (&1.into(), &Value::Null));
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [0, 1, 2]);
    // What is printed can be produced again.
    run(&mock, &["produce", TOPIC, "-f", "jsonl"], &taken.out).succeeded();

    let stats = run(&mock, &["queue", "stats", TOPIC, "-g", "billing", "-o", "json"], "").json();
    assert_eq!((&stats[0]["available"], &stats[0]["oldest_age"]), (&3.into(), &"90s".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commands_exit_code_says_what_becomes_of_its_record() {
    let mock = queue(&["a", "b", "c"]);
    let command =
        r#"case "$(cat)" in a) ;; b) exit 65;; *) exit 75;; esac; echo "$RECORD_OFFSET $RECORD_ATTEMPT""#;
    let ended = receive(&mock, &["--exec", command, "-n", "3"]).succeeded();
    assert_eq!(ended.out, "0 1\n");
    assert!(
        ended.errors.contains("processed 3 records: 1 acknowledged, 1 to be retried, 1 dead-lettered"),
        "{ended:?}"
    );
    let settled = mock.with_queue(|q| [Outcome::Ack, Outcome::Reject, Outcome::Retry].map(|how| q.with(how)));
    assert_eq!(settled, [[0], [1], [2]]);

    let refused = receive(&mock, &["--exec", "./no-such-program"]);
    assert!(refused.code == Some(2) && refused.errors.contains("exit code 127"), "{refused:?}");
    assert_eq!(mock.with_queue(|q| q.entries[&(0, 2)].failures), 1, "that was no attempt");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_shown_sent_again_and_deleted() {
    let mock = queue(&["a", "b", "c"]);
    receive(&mock, &["--reject", "spoilt", "-n", "3"]).succeeded();
    let letters = |verb: &str, more: &[&str]| {
        run(&mock, &[&["dead-letter", verb, TOPIC, "-g", "billing", "-o", "json"], more].concat(), "")
    };
    let listed = letters("list", &["--cause", "rejected", "-n", "2"]);
    assert_eq!(listed.errors, "", "a program may read it");
    let listed = listed.json();
    assert_eq!((listed.as_array().expect("a list").len(), &listed[0]["reason"]), (2, &"spoilt".into()));
    assert_eq!(letters("show", &["1"]).json()["record"]["value"], "b");
    assert_eq!(letters("show", &["7"]).refused(), ("NOT_FOUND".to_owned(), 3));

    assert_eq!(letters("replay", &["0", "--dry-run"]).json()["done"], 0);
    assert_eq!(letters("replay", &["0"]).json()["done"], 1);
    assert_eq!(letters("purge", &[]).code, Some(2), "without a terminal it does not ask");
    assert_eq!(letters("purge", &["--yes"]).json()["done"], 2);
    assert!(letters("list", &[]).json().as_array().expect("a list").is_empty());
    assert_eq!(letters("replay", &["7"]).refused().1, 3, "there is none with this name");
    assert_eq!(receive(&mock, &["--ack", "-n", "1"]).succeeded().out, "a\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_made_with_its_policy_shown_changed_and_listed_by_its_type() {
    let mock = queue(&["a"]);
    let billing = |verb: &str, more: &[&str]| {
        run(&mock, &[&["queue", verb, "-g", "billing", "-o", "json"], more].concat(), "")
    };
    let missing = || ("NOT_FOUND".to_owned(), 3);
    assert_eq!(billing("describe", &[]).refused(), missing());
    assert_eq!(billing("update", &["--order", "key"]).refused(), missing());
    let letters = ["dead-letter", "list", TOPIC, "-g", "billing", "-o", "json"];
    assert_eq!(run(&mock, &letters, "").refused(), missing(), "no group, not no dead letters");

    let mut made = billing("create", &[TOPIC, "--max-deliveries", "9", "--lease-duration", "2m"]).json();
    assert_eq!((&made["max_deliveries"], &made["lease_duration"]), (&9.into(), &"2m".into()));
    assert_eq!(made["existing_records"].take(), 1);
    assert_eq!(billing("create", &[TOPIC]).refused(), ("ALREADY_EXISTS".to_owned(), 5));
    assert_eq!(billing("create", &[TOPIC, "--if-not-exists"]).json(), made);
    let changed = billing("update", &["--order", "key", "--unset", "lease-duration"]).result();
    assert_eq!((&changed["max_deliveries"], &changed["order"]), (&9.into(), &"KEY".into()));
    assert_eq!(changed["lease_duration"], Value::Null, "the cluster decides");
    assert_eq!(billing("describe", &[]).json(), changed);
    assert_eq!(billing("update", &[]).refused().1, 2, "nothing to change");
    assert_eq!(billing("update", &["--max-deliveries", "0"]).code, Some(2));
    assert!(run(&mock, &letters, "").json().as_array().expect("a list").is_empty());

    let listed = run(&mock, &["group", "list", "--type", "queue", "-o", "json"], "").json();
    assert_eq!((listed.as_array().expect("a list").len(), &listed[0]["group_type"]), (1, &"QUEUE".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_test_sends_the_next_record_once_a_worker_has_done_the_one_before() {
    const RECORDS: i64 = 30;
    let mock = Mock::start(1, 1);
    let records = RECORDS.to_string();
    let load = ["bench", "queue", TOPIC, "--workers", "2", "--rate", "0", "--window", "1", "-o", "json"];
    let report = run(&mock, &[&load[..], &["--records", records.as_str()]].concat(), "").json();
    assert_eq!(
        (&report["records"], &report["lost"], &report["repeated"]),
        (&RECORDS.into(), &0.into(), &0.into())
    );
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), (0..RECORDS).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_worker_that_settles_records_creates_its_group_and_reports_it() {
    let cases: [(&[&str], bool); 4] =
        [(&[], false), (&["--ack"], true), (&["--reject", "spoilt"], true), (&["--exec", "cat"], true)];
    for (flags, creates) in cases {
        let mock = queue(&["a"]);
        let ended = receive(&mock, &[flags, &["-n", "1"]].concat()).succeeded();
        assert_eq!(ended.out.trim(), "a", "{ended:?}");
        assert_eq!(mock.with_queue(|q| q.group("billing").is_some()), creates, "{flags:?}");
        assert_eq!(ended.errors.contains("queue group billing: created in topic"), creates, "{ended:?}");
        assert_eq!(ended.errors.contains("queue group billing does not exist"), !creates, "{ended:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_code_143_is_a_failed_attempt_unless_the_worker_is_interrupted() {
    for (command, failures) in [("exit 143", 1), ("kill -TERM $PPID; exit 143", 0)] {
        let mock = queue(&["a"]);
        let ended = receive(&mock, &["--exec", command, "-n", "1"]);
        assert_eq!(mock.with_queue(|q| q.entries[&(0, 0)].failures), failures, "{ended:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_summary_counts_only_settlements_that_the_cluster_confirmed() {
    let expired = QueueFault::Refuse(ErrorReason::LeaseExpired, ErrorAction::Fail);
    let (exec, ack): (&[&str], &[&str]) = (&["--exec", "true"], &["--ack"]);
    for (flags, fault, remembers, expected) in [
        (exec, QueueFault::SettleAndBreak, true, "1 acknowledged, 0 to be retried, 0 dead-lettered\n"),
        (
            exec,
            QueueFault::SettleAndBreak,
            false,
            "0 acknowledged, 0 to be retried, 0 dead-lettered, 1 with unknown",
        ),
        (exec, expired.clone(), true, "0 acknowledged, 0 to be retried, 0 dead-lettered, 1 not accepted"),
        (ack, expired, true, "received 1 record, 1 not accepted"),
        (ack, QueueFault::SettleAndBreak, true, "received 1 record\n"),
        (ack, QueueFault::SettleAndBreak, false, "received 1 record, 1 with unknown"),
    ] {
        let mock = queue(&["a"]);
        mock.with_queue(|q| {
            q.remembers_settlements = remembers;
            q.faults.push_back(fault);
        });
        let ended = receive(&mock, &[flags, &["-n", "1"]].concat());
        assert_eq!(ended.code, Some(if expected.contains("not accepted") { 5 } else { 0 }), "{ended:?}");
        assert!(ended.errors.contains(expected), "{expected}: {ended:?}");
    }
}
