//! The command line in scripts and terminals: records in and out, answers that are "none", waits that say what for.

use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, Going, run};
use flotilla_tests::wire::Wire;
use serde_json::Value;

/// One node with these topics of one partition each.
async fn cluster(topics: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, "").await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    for topic in topics {
        wire.create_topic(topic, 1, 1, TopicConfig::default()).await;
    }
    cluster
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The records of a topic in JSON, without what they have got by being stored.
fn records(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let read = run(cluster, &words(&format!("consume {topic} --until-end --output jsonl")), "").succeeded();
    let record = |line: &str| {
        let mut record: Value = serde_json::from_str(line).expect("a line is a JSON value");
        let fields = record.as_object_mut().expect("a record is an object");
        for stored in ["topic", "partition", "offset", "leader_epoch", "producer_id", "producer_epoch"] {
            assert!(fields.remove(stored).is_some(), "{stored} in {line}");
        }
        record
    };
    read.out.lines().map(record).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_printed_can_be_produced_again() {
    let cluster = cluster(&["from", "to", "keyed"]).await;
    let given = concat!(
        r#"{"key": null, "value": "no key", "timestamp_ms": 1793527200123}"#,
        "\n",
        r#"{"key": "", "value": "", "message_id": "m-1"}"#,
        "\n",
        r#"{"key": "k", "value": null, "headers": [{"key": "a", "value": "1"}, {"key": "a", "value": "/w==", "encoding": "base64"}]}"#,
        "\n",
    );
    run(&cluster, &words("produce from -f json"), given).succeeded();
    let first = records(&cluster, "from");
    assert_eq!((first.len(), &first[0]["timestamp_ms"]), (3, &Value::from(1_793_527_200_123_i64)));
    assert_eq!(
        (&first[0]["key"], &first[1]["key"], &first[2]["value"]),
        (&Value::Null, &"".into(), &Value::Null)
    );

    let printed = run(&cluster, &words("consume from --until-end --output jsonl"), "").succeeded().out;
    run(&cluster, &words("produce to -f jsonl"), &printed).succeeded();
    assert_eq!(records(&cluster, "to"), first);

    let format = "%k{json}\\t%v{json}\\t%h{json}\\t%d\\n";
    let printed = run(&cluster, &["consume", "from", "--until-end", "-f", format], "").succeeded().out;
    run(&cluster, &["produce", "keyed", "-f", format], &printed).succeeded();
    let mut without_ids = first.clone();
    without_ids.iter_mut().for_each(|record| record["message_id"] = Value::Null);
    assert_eq!(records(&cluster, "keyed"), without_ids);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_from_windows_is_read_like_any_other_and_slips_are_named() {
    let cluster = cluster(&["lines", "raw"]).await;
    let saved = "\u{feff}first\r\nsecond\r\n";
    let told = run(&cluster, &words("produce lines"), saved).succeeded();
    assert!(told.errors.contains("--raw"), "{told:?}");
    assert_eq!(run(&cluster, &words("consume lines --until-end"), "").succeeded().out, "first\nsecond\n");
    run(&cluster, &words("produce raw --raw"), saved).succeeded();
    assert_eq!(run(&cluster, &words("consume raw --until-end"), "").succeeded().out, saved);

    let refused = run(&cluster, &words("produce lines -f json"), "{\"value\": \"third\"}\n{\"vlaue\": 1}\n");
    assert_eq!(refused.code, Some(1), "{refused:?}");
    let expected = ["line 2 of the input", "1 earlier record was stored"];
    assert!(expected.iter().all(|text| refused.errors.contains(text)), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn there_is_none_is_an_answer() {
    let cluster = cluster(&["old"]).await;
    run(&cluster, &words("produce old"), "one\n").succeeded();
    // Of a time to come there is no record, however slow the machine is.
    for place in ["@2100-01-01", "@2100-01-01:end", "@2099-01-01:2100-01-01"] {
        let read = run(&cluster, &["consume", "old", "--until-end", "-o", place], "").succeeded();
        assert_eq!(read.out, "", "{place}");
    }
    let offsets = run(&cluster, &words("topic offsets old --at 2100-01-01 -o json"), "").json();
    assert_eq!((&offsets[0]["offset_at"], &offsets[0]["high_watermark"]), (&Value::Null, &1.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_work_is_refused_and_what_is_tried_again_says_so() {
    let cluster = cluster(&[]).await;
    for (endpoint, meant) in
        [("::1:7401", "[::1]:7401"), ("http://127.0.0.1:7401", "expected 127.0.0.1:7401")]
    {
        let refused = flotilla_tests::command::run_at(endpoint, &words("topic list"), "");
        assert!(refused.code == Some(2) && refused.errors.contains(meant), "{refused:?}");
    }
    let refused: Ended = run(&cluster, &words("topic create wide -r 3 -X call_timeout=4s"), "");
    assert_ne!(refused.code, Some(0), "{refused:?}");
    let waits = Going::start(&cluster, "waits", &words("topic create wide -r 3 -X call_timeout=1h"));
    until("the reason of a wait", async || {
        let errors = waits.errors();
        if errors.contains("retrying: ") { Ok(()) } else { Err(errors) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_is_stopped_says_how_far_it_came() {
    let cluster = cluster(&["orders"]).await;
    run(&cluster, &words("produce orders"), "1\n2\n3\n").succeeded();
    let reader = Going::start(&cluster, "reader", &words("consume orders"));
    until("three records", async || {
        let lines = reader.lines();
        if lines.len() == 3 { Ok(()) } else { Err(lines.join(" ")) }
    })
    .await;
    assert_eq!(reader.terminate(), Some(130));
    let told = std::fs::read_to_string(cluster.path().join("reader.err")).expect("it is there");
    assert!(told.contains("consumed 3 records") && told.contains("interrupted"), "{told}");
}
