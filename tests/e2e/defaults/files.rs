//! The CLI's jobs, lists, copies and input files.

use super::Row;
use flotilla_testkit::eventually;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{ended, flotilla, run};
use serde_json::Value;
use std::path::Path;

pub(super) const ROWS: &[Row] = &[
    Row {
        fault: "a job is acknowledged while it runs",
        entrance: "queue receive --exec",
        check: background_job,
    },
    Row { fault: "a list stops at 100 items", entrance: "queue jobs, dead-letter list", check: long_lists },
    Row {
        fault: "a copy changes its meaning",
        entrance: "produce -f json",
        check: |cluster| copy(cluster, "json"),
    },
    Row {
        fault: "a copy changes its meaning",
        entrance: "produce -f csv",
        check: |cluster| copy(cluster, "csv"),
    },
    Row { fault: "a blank cell deletes its key", entrance: "produce -f csv", check: blank_cell },
    Row { fault: "a value becomes a formula", entrance: "consume -f csv", check: formula },
    Row { fault: "a misspelled subject passes", entrance: "schema check", check: misspelled_subject },
    Row { fault: "a saved file is misread", entrance: "produce", check: misread_lines },
    Row { fault: "a blank line becomes a job", entrance: "queue send", check: blank_line },
    Row { fault: "null becomes text", entrance: "apply", check: null_value },
    Row { fault: "a dry run omits the topics", entrance: "queue create, queue update", check: dry_run },
];

fn out(cluster: &Cluster, line: &str, input: &str) -> String {
    flotilla(cluster, line, input).succeeded().out
}

fn assert_refused(cluster: &Cluster, line: &str, input: &str, cause: &str) {
    let ended = flotilla(cluster, line, input);
    assert!(ended.code == Some(1) && ended.errors.contains(cause), "{ended:?}");
}

fn background_job(cluster: &Cluster) {
    out(cluster, "queue create files-exec -p 1", "");
    out(cluster, "queue send files-exec a", "");
    let arguments = ["queue", "receive", "files-exec", "-n", "1", "--exec", "(sleep 0.5; echo done) &"];
    let ended = run(cluster, &arguments, "").succeeded();
    assert!(ended.out == "done\n" && ended.errors.contains("1 acknowledged"), "{ended:?}");
}

fn long_lists(cluster: &Cluster) {
    out(cluster, "queue create files-lists -p 1", "");
    out(cluster, "queue send files-lists", &"a\n".repeat(150));
    let lines = |line: &str| out(cluster, line, "").lines().count();
    assert_eq!(lines("queue jobs files-lists -o jsonl"), 150);
    out(cluster, "queue receive files-lists --reject no -n 150", "");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(eventually("all dead letters", || lines("dead-letter list files-lists -f json") == 150));
    assert_eq!(lines("dead-letter list files-lists"), 151);

    let mut terminal = binaries::command(Path::new("script"));
    terminal.args(["-qec", "\"$CLI\" dead-letter list files-lists --no-progress", "/dev/null"]);
    terminal.env("CLI", &binaries::plain().cli).env("SHELL", "/bin/sh");
    let shown = ended(terminal.env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(",")), &[], "").succeeded();
    assert!(shown.out.contains("showing 100 of 150"), "{shown:?}");
}

/// The export gets the ID of a schema whose fields are swapped, as it could in another cluster.
fn copy(cluster: &Cluster, format: &str) {
    let (source, target) = (format!("files-{format}-source"), format!("files-{format}-target"));
    let create = |name: &str, first: &str, second: &str| {
        let schema = format!("syntax = 'proto3'; message Order {{ int32 {first} = 1; int32 {second} = 2; }}");
        let line = format!("schema register {name} /dev/stdin --format protobuf -o json");
        let id = flotilla(cluster, &line, &schema).json()["schema_id"].to_string();
        out(cluster, &format!("topic create {name} -p 1 --schema-subject {name}"), "");
        id
    };
    let (source_id, target_id) = (create(&source, "cents", "quantity"), create(&target, "quantity", "cents"));
    out(cluster, &format!("produce {source}"), r#"{"cents":1250,"quantity":2}"#);
    let export = out(cluster, &format!("consume {source} -n 1 -f {format}"), "");
    out(cluster, &format!("produce {source} -f {format}"), &export);

    let cell =
        |id: &str| if format == "csv" { format!(",{id},\"{{") } else { format!("\"schema_id\":{id},") };
    let moved = export.replace(&cell(&source_id), &cell(&target_id));
    assert_ne!(moved, export);
    let produce = format!("produce {target} -f {format}");
    assert_refused(cluster, &produce, &moved, "differs from decoded");
    out(cluster, &format!("{produce} --schema {target}"), &moved);
    let stored = flotilla(cluster, &format!("consume {target} --until-end"), "").json();
    assert_eq!((&stored["cents"], &stored["quantity"]), (&Value::from(1250), &Value::from(2)));
}

fn blank_cell(cluster: &Cluster) {
    out(cluster, "topic create files-blank -p 1 --cleanup compact", "");
    assert_refused(cluster, "produce files-blank -f csv", "key,value\na,\n", "the value is blank");
    out(cluster, "produce files-blank -f csv --tombstone", "key,value\na,\n");
    out(cluster, "produce files-blank -f csv", "key,value\nb,\"\"\n");
    // A spreadsheet saves an empty string as a blank cell.
    let saved = out(cluster, "consume files-blank --until-end -f csv", "").replace("\"\"", "");
    out(cluster, "topic create files-blank-copy -p 1", "");
    out(cluster, "produce files-blank-copy -f csv", &saved);
    assert_eq!(out(cluster, "consume files-blank-copy --until-end -f %k=%v{json};", ""), "a=null;b=\"\";");
}

fn formula(cluster: &Cluster) {
    out(cluster, "topic create files-formula -p 1", "");
    out(cluster, "produce files-formula -H a=x;=1+1;y", "x;=1+1;y\n");
    let export = out(cluster, "consume files-formula -n 1 -f csv", "");
    assert!(!export.contains(";="), "{export}");
    out(cluster, "produce files-formula -f csv", &export);
    assert_eq!(out(cluster, "consume files-formula -o 1 -n 1 -f %h,%v", ""), "a=x;=1+1;y,x;=1+1;y");
}

fn misspelled_subject(cluster: &Cluster) {
    let check = flotilla(cluster, "schema check files-misspelled /dev/stdin --format avro", "\"int\"");
    assert_eq!(check.code, Some(3), "{check:?}");
}

fn misread_lines(cluster: &Cluster) {
    out(cluster, "topic create files-lines -p 1", "");
    assert_refused(cluster, "produce files-lines", "a\rb\r", "a CR without LF");
    assert_refused(cluster, "produce files-lines", "a\0\n\0b\0\n\0", "UTF-16 with a byte order mark");
    assert_eq!(out(cluster, "consume files-lines --until-end", ""), "");
}

fn blank_line(cluster: &Cluster) {
    out(cluster, "queue create files-send -p 1", "");
    assert_eq!(out(cluster, "queue send files-send", "a\n\n"), "files-send/0@0\n");
}

fn null_value(cluster: &Cluster) {
    let file = "topics: {files-null: {partitions: 1}}\nschedules: {files-null: {topic: files-null, every: 1h, value: null}}";
    out(cluster, "apply -", file);
    let listed = flotilla(cluster, "schedule list --topic files-null -o json", "").json();
    assert_eq!((listed[0]["name"].as_str(), &listed[0]["value"]), (Some("files-null"), &Value::Null));
}

fn dry_run(cluster: &Cluster) {
    let topics =
        |line: &str| flotilla(cluster, &format!("{line} --dry-run -o json"), "").json()["topics"].to_string();
    assert_eq!(topics("queue create files-dry"), r#"["files-dry"]"#);
    out(cluster, "queue create files-dry -p 1", "");
    assert_eq!(topics("queue update files-dry --max-attempts 3"), r#"["files-dry"]"#);
}
