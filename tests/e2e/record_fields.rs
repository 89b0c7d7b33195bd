//! The fields of a record on a real node: they survive a copy, and those without an effect cause a warning.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;

/// Every field that a producer sets.
const FIELDS: &str = r"%k{json}\t%v{json}\t%h{json}\t%i{json}\t%d\t%D\t%E\n";
/// The first record may be delivered at once, and expires in the year 9000.
const INPUT: &str = concat!(
    r#"{"value": "/w==", "value_encoding": "base64", "message_id": "m-1", "timestamp_ms": 0, "#,
    r#""deliver_at_ms": 5, "expire_at_ms": 221845392000000, "headers": {"a": "1"}}"#,
    "\n",
    r#"{"key": "", "value": null, "timestamp_ms": 1793527200123}"#,
    "\n",
);
const PRINTED: &str = concat!(
    "null\t{\"base64\":\"/w==\"}\t[{\"encoding\":\"utf-8\",\"key\":\"a\",\"value\":\"1\"}]\t\"m-1\"\t0\t5\t221845392000000\n",
    "\"\"\tnull\t[]\tnull\t1793527200123\t\t\n",
);

#[tokio::test(flavor = "multi_thread")]
async fn every_field_survives_copies_queues_and_dead_letters() {
    let cluster = Cluster::start(1, "").await;
    let run = |line: &str, input: &str| flotilla(&cluster, line, input).succeeded().out;
    for topic in ["source", "json", "csv"] {
        run(&format!("topic create {topic}"), "");
    }
    run("produce source -f json", INPUT);
    for format in ["json", "csv"] {
        let printed = run(&format!("consume source --until-end --output {format}"), "");
        run(&format!("produce {format} -f {format}"), &printed);
        assert_eq!(run(&format!("consume {format} --until-end -f {FIELDS}"), ""), PRINTED, "{format}");
    }
    assert_eq!(run(&format!("queue receive source -g g --reject test -n 2 -f {FIELDS}"), ""), PRINTED);
    until("both dead letters", async || {
        let listed = run(&format!("dead-letter list source -g g -f {FIELDS}"), "");
        let is_complete = PRINTED.lines().all(|line| listed.lines().any(|found| found == line));
        if is_complete { Ok(()) } else { Err(listed) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn input_without_an_effect_is_reported() {
    let cluster = Cluster::start(1, "").await;
    flotilla(&cluster, "topic create plain --dedup-window 0", "").succeeded();
    flotilla(&cluster, "topic create spread -p 6 --dedup-window 10m", "").succeeded();
    for (line, warning) in [
        (r"produce plain -f %i,%v\n", "has no deduplication window"),
        (r"produce plain -f %i,%v\n --transactional-id x", "has no deduplication window"),
        (r"produce spread -f %i,%v\n -k key", "deduplicated per partition"),
        (r"produce spread -f %i,%v\n -p 1", "deduplicated per partition"),
        ("produce plain --deliver-after 2h --expire-after 1h", "expires before it can be delivered"),
    ] {
        // The producer skips the check if a slow node does not return the topic's settings in time.
        until(line, async || {
            let errors = flotilla(&cluster, line, "a,1\nb,2\n").succeeded().errors;
            assert!(errors.matches(warning).count() <= 1, "{errors}");
            if errors.contains(warning) { Ok(()) } else { Err(errors) }
        })
        .await;
    }
    let routed_by_id = flotilla(&cluster, r"produce spread -f %i,%v\n", "c,3\n").succeeded();
    assert!(!routed_by_id.errors.contains("warning"), "{routed_by_id:?}");

    for offset in ["9999999", "9999999 --until-end", "9999999:end"] {
        let failed = flotilla(&cluster, &format!("consume plain --output json -o {offset}"), "");
        let is_out_of_range = failed.code == Some(1) && failed.errors.contains("OFFSET_OUT_OF_RANGE");
        assert!(is_out_of_range, "{failed:?}");
    }
    assert_eq!(flotilla(&cluster, "consume plain -o 2:1", "").code, Some(2));
}
