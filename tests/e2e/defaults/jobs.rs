//! The CLI's jobs, keys and message IDs.

use super::Row;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;

pub(super) const ROWS: &[Row] = &[
    Row { fault: "a job precedes its group", entrance: "queue send", check: job_without_group },
    Row { fault: "a delay exceeds the retention", entrance: "produce", check: delay_without_group },
    Row { fault: "a message ID is ignored", entrance: "produce", check: message_ids },
    Row { fault: "a copy omits a reused message ID", entrance: "produce -f json", check: copied_ids },
    Row { fault: "a file undoes the growth of replicas", entrance: "export", check: exported_replicas },
    Row { fault: "a key is split", entrance: "produce, queue send", check: partitioners },
    Row { fault: "a deleted key returns", entrance: "topic update", check: compacted_growth },
];

fn refused(cluster: &Cluster, line: &str, input: &str, remedy: &str) {
    let ended = flotilla(cluster, line, input);
    assert!(ended.code != Some(0) && ended.errors.contains(remedy), "{ended:?}");
}

fn job_without_group(cluster: &Cluster) {
    flotilla(cluster, "topic create early", "").succeeded();
    assert_eq!(flotilla(cluster, "queue send early job --delay 9d", "").succeeded().out, "early/0@0\n");
    assert_eq!(flotilla(cluster, "queue job early/0@0 -o json", "").json()["state"], "DELAYED");
    flotilla(cluster, "queue create early --max-deliveries 2", "").succeeded();
    flotilla(cluster, "topic create relayed", "").succeeded();
    flotilla(cluster, "queue send relayed job --forward", "").succeeded();
    assert_eq!(flotilla(cluster, "queue job relayed/0@0 -o json", "").json()["state"], "WAITING");
}

fn delay_without_group(cluster: &Cluster) {
    flotilla(cluster, "topic create late", "").succeeded();
    refused(cluster, "produce late --deliver-after 9d", "job\n", "flotilla queue create late");
}

fn message_ids(cluster: &Cluster) {
    for (create, stored) in [("resent", "a\n"), ("reused --dedup-window 0", "a\na\n")] {
        let topic = create.split(' ').next().expect("it has a name");
        flotilla(cluster, &format!("topic create {create}"), "").succeeded();
        for _ in 0..2 {
            let record = r#"{"value": "a", "message_id": "1"}"#;
            flotilla(cluster, &format!("produce {topic} -f json"), record).succeeded();
        }
        assert_eq!(flotilla(cluster, &format!("consume {topic} --until-end"), "").out, stored);
    }
    refused(cluster, "topic update resent -p 2", "", "set its dedup_window to 0");
    flotilla(cluster, "topic update resent -p 2 --dedup-window 0", "").succeeded();
}

fn copied_ids(cluster: &Cluster) {
    flotilla(cluster, "topic create original --dedup-window 0", "").succeeded();
    let records = ["a", "b"].map(|value| format!("{{\"value\": \"{value}\", \"message_id\": \"1\"}}\n"));
    flotilla(cluster, "produce original -f json", &records.concat()).succeeded();
    let copy = flotilla(cluster, "consume original --until-end -f json", "").succeeded().out;
    for (topic, settings, options, stored) in [
        ("copied", "", "", "a\nb\n"),
        ("copied-forwarded", "", "--forward", "a\nb\n"),
        ("copied-atomically", "", "--transactional-id copier", "a\nb\n"),
        ("copied-once", "--dedup-window 5m", "", "a\n"),
    ] {
        flotilla(cluster, format!("topic create {topic} {settings}").trim(), "").succeeded();
        flotilla(cluster, format!("produce {topic} -f json {options}").trim(), &copy).succeeded();
        assert_eq!(flotilla(cluster, &format!("consume {topic} --until-end"), "").out, stored, "{topic}");
    }
}

fn exported_replicas(cluster: &Cluster) {
    for create in ["growing", "single -r 1"] {
        flotilla(cluster, &format!("topic create {create}"), "").succeeded();
    }
    let file = flotilla(cluster, "export", "").succeeded().out;
    let has_factor =
        |topic| file.contains(&format!("  {topic}:\n    partitions: 1\n    replication_factor: 1\n"));
    assert!(file.contains("  growing:\n") && !has_factor("growing") && has_factor("single"), "{file}");
}

/// Of seven partitions, only CRC-32 selects 6 for the key 21.
fn partitioners(cluster: &Cluster) {
    flotilla(cluster, "queue create hashed -p 7 --order key", "").succeeded();
    let produce = "produce hashed --key 21 --partitioner crc32";
    refused(cluster, produce, "open\n", "flotilla topic update hashed --partitioner");
    flotilla(cluster, "topic update hashed --partitioner crc32", "").succeeded();
    flotilla(cluster, produce, "open\n").succeeded();
    assert_eq!(flotilla(cluster, "queue send hashed close --key 21", "").succeeded().out, "hashed/6@1\n");
    flotilla(cluster, "produce hashed --key 21", "again\n").succeeded();
}

fn compacted_growth(cluster: &Cluster) {
    flotilla(cluster, "topic create state --cleanup compact", "").succeeded();
    flotilla(cluster, "produce state --key a", "1\n").succeeded();
    refused(cluster, "topic update state -p 4", "", "copy the records to a new topic");
}
