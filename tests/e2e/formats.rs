//! Data directories that earlier versions have written open whole. `formats/make` writes one with the programs of any version.

mod clusters;

use flotilla_testkit::until;
use flotilla_tests::binaries;
use flotilla_tests::clock_offset::set_wall_clock;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{ended, flotilla, run};
use flotilla_types::FeatureLevel;
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// As in `formats/make` and `formats/make-cluster`.
const CLUSTER_ID: &str = "f0071a00-0000-4000-8000-000000000001";
/// Only an administrator can list passwords and quotas.
const TOKEN_FILE: &str = "admin.token";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A node on a copy of the packed directory. Its clock starts a minute after the directory was written, so message ids
/// and committed offsets have not expired, whatever today's date is.
fn cluster(packed: &Path, data: &Path, bucket: &Path) -> Cluster {
    unpack(packed, data);
    let mut settings = String::new();
    if data.join("bucket").exists() {
        std::fs::rename(data.join("bucket"), bucket).expect("both are temporary directories");
        settings = format!("[archive]\nurl = \"file://{}\"\n{}", bucket.display(), create_token(data));
    }
    let mut cluster = Cluster::with_data(1, &settings, |_| Some(data.to_owned()));
    let written = std::fs::metadata(data.join("marker")).expect("every format has a marker").mtime();
    set_wall_clock(&mut cluster.nodes[0], (written + 60) * 1000);
    set_cluster(&cluster, &format!("cluster_id = \"{CLUSTER_ID}\""));
    cluster
}

fn unpack(packed: &Path, directory: &Path) {
    let unpacked = Command::new("tar").arg("-xzf").arg(packed).arg("-C").arg(directory).status();
    assert!(unpacked.expect("tar is there").success(), "{}", packed.display());
}

/// Writes [`TOKEN_FILE`], and returns the settings with which a node accepts it.
fn create_token(directory: &Path) -> String {
    let token = directory.join(TOKEN_FILE);
    let generated =
        ended(binaries::command(&binaries::plain().cli).args(["token", "generate"]), &["token"], "")
            .succeeded();
    std::fs::write(&token, generated.out).expect("a temporary directory");
    format!("[auth]\nmode = \"optional\"\nadmin_token_file = \"{}\"\n", token.display())
}

/// Replaces the line with `cluster_id` in each node's configuration.
fn set_cluster(cluster: &Cluster, lines: &str) {
    for node in &cluster.nodes {
        let text = std::fs::read_to_string(node.config()).expect("it was written");
        let id = text.lines().find(|line| line.starts_with("cluster_id = ")).expect("a node has a cluster");
        std::fs::write(node.config(), text.replace(id, lines)).expect("it can be written again");
    }
}

/// The format in the identity file.
fn format(data: &Path) -> u32 {
    let identity = std::fs::read(data.join("identity")).expect("every format has an identity file");
    u32::from_le_bytes(identity[8..12].try_into().expect("four bytes"))
}

fn format_at(level: FeatureLevel) -> u32 {
    3 + level.get()
}

/// Everything that was acknowledged is there, in order and with its positions.
fn assert_whole(cluster: &Cluster, format: u32) {
    let read = run(cluster, &["consume", "orders", "--until-end", "-f", "%p %k=%v{json}\\n"], "").succeeded();
    for partition in ["0 ", "1 "] {
        let keys = read.out.lines().filter_map(|line| line.strip_prefix(partition)?.strip_prefix("key "));
        let numbers: Vec<u32> = keys.filter_map(|rest| rest.split('=').next()?.parse().ok()).collect();
        assert!(numbers.len() > 200 && numbers.is_sorted(), "partition {partition}: {numbers:?}");
    }
    for number in 1..=520 {
        let zeros = if number > 500 { "0".repeat(2000) } else { String::new() };
        let expected = format!("key {number}=\"value {number}{zeros}\"");
        assert_eq!(read.out.lines().filter(|line| line[2..] == expected).count(), 1, "{expected:.40}");
    }
    let topics = run(cluster, &words("topic list -o json"), "").json();
    let names: Vec<&str> =
        topics.as_array().into_iter().flatten().filter_map(|t| t["topic"].as_str()).collect();
    let mut expected = vec!["once", "orders"];
    if format >= 11 {
        expected.push("typed");
        let versions = run(cluster, &words("schema list typed-value -o json"), "").json();
        assert_eq!(versions.as_array().map(Vec::len), Some(2), "{versions}");
        let decoded = run(cluster, &words("consume typed --until-end"), "").json();
        assert_eq!(decoded["cents"], 1250, "{decoded}");
    }
    if format >= 17 {
        expected.push("prices");
        assert_eq!(output(cluster, "consume prices --until-end -f %k,%v\\n"), "pear,20\napple,12\n");
    }
    if format >= 18 {
        expected.extend(["jobs", "shared", "tiered", "trimmed"]);
        assert_level_15_state(cluster);
    }
    if format >= 19 {
        expected.extend(["tasks", "tasks.mail.dlq"]);
        assert_level_16_state(cluster);
    }
    if format >= 20 {
        expected.extend(["recovered", "reminders", "sqs", "widened"]);
        assert_level_17_state(cluster);
    }
    expected.sort_unstable();
    assert_eq!(names, expected, "what was deleted stays away");
    let lag = run(cluster, &words("group lag billing --by group -o json"), "").json();
    assert_eq!(lag[0]["lag"], 420, "the group goes on where it was: {lag}");
}

fn output(cluster: &Cluster, line: &str) -> String {
    flotilla(cluster, line, "").succeeded().out
}

fn assert_tiered_records(cluster: &Cluster, topic: &str) {
    let read = output(cluster, &format!("consume {topic} --until-end"));
    assert!(read.lines().map(str::parse::<u32>).eq((1..=50).map(Ok)), "{topic}: {read}");
}

fn assert_level_15_state(cluster: &Cluster) {
    assert_tiered_records(cluster, "tiered");
    let offsets = output(cluster, "consume shared --until-end -f %o\\n");
    assert!(offsets.lines().map(str::parse::<u32>).eq((0..200).map(Ok)), "{offsets}");
    let repeated = flotilla(cluster, "produce trimmed -f %i,%v\\n -o json", "id-1,again\n").json();
    assert_eq!(repeated["duplicates"], 1, "a message id outlives its record");
    let fields = [
        ("queue describe -g render", "/priority_by", json!("header:priority")),
        ("queue describe -g render", "/max_in_flight_per_tenant", json!(5)),
        ("queue stats jobs -g render", "/0/total", json!(2)),
        ("schedule list", "/0/zone", json!("Europe/Berlin")),
        ("schedule list", "/0/state", json!("PAUSED")),
        ("access password list", "/0/principal", json!("billing")),
        ("quota list", "/0/requests_per_second", json!(1000)),
    ];
    assert_fields(cluster, &fields);
}

fn assert_level_16_state(cluster: &Cluster) {
    let jobs = "queue jobs tasks -g mail";
    let fields = [
        (jobs, "/0/last_error", json!("malformed")),
        (jobs, "/1/state", json!("CANCELLED")),
        (jobs, "/2/state", json!("RUNNING")),
        (jobs, "/3/state", json!("DELAYED")),
        ("queue describe -g mail", "/settings/hold_retention", json!("false")),
        ("schedule list", "/1/expire_after", json!("1h")),
        ("access list", "/0/denied", json!(["write"])),
        ("quota list", "/1/client_id", json!("nightly")),
    ];
    assert_fields(cluster, &fields);
}

fn assert_level_17_state(cluster: &Cluster) {
    let (jobs, lag) = ("queue jobs reminders", format!("group lag {:0300} --by group", 0));
    let fields = [
        (jobs, "/0/state", json!("RETRYING")),
        (jobs, "/0/stack", json!("at remind")),
        (jobs, "/1/state", json!("DELAYED")),
        (jobs, "/2/state", json!("SKIPPED")),
        ("queue describe reminders", "/settings/unique", json!("true")),
        ("queue describe sqs", "/settings/sqs", json!("DelaySeconds=5")),
        ("topic describe widened", "/partition_count", json!(3)),
        (&lag, "/0/lag", json!(0)),
    ];
    assert_fields(cluster, &fields);
    assert_eq!(output(cluster, "consume recovered --until-end -f %k,%v\\n"), "pear,20\napple,12\nplum,30\n");
}

/// Runs the jobs that were parked.
fn use_level_17_state(cluster: &Cluster) {
    for (offset, value) in [(0, "failing\n"), (1, "later\n")] {
        output(cluster, &format!("queue retry reminders/0@{offset}"));
        assert_eq!(output(cluster, "queue receive reminders --ack -n 1"), value);
    }
}

/// Each row has a command, a JSON pointer into its output, and the expected value.
fn assert_fields(cluster: &Cluster, fields: &[(&str, &str, Value)]) {
    let token = cluster.nodes[0].data.join(TOKEN_FILE);
    for (command, field, value) in fields {
        let found =
            flotilla(cluster, &format!("{command} -o json --token-file {}", token.display()), "").json();
        assert_eq!(found.pointer(field), Some(value), "{command}: {found}");
    }
}

/// Restores a topic from the packed restore point, and drains the queue.
async fn use_level_15_state(cluster: &Cluster) {
    let points = until("the moved archive", async || {
        let listed = flotilla(cluster, "archive list --topic tiered -o json", "");
        if listed.code == Some(0) { Ok(listed.json()) } else { Err(listed.errors) }
    })
    .await;
    let oldest = points.as_array().and_then(|points| points.last()).expect("a restore point");
    let time = oldest["time"].as_str().expect("the point is readable");
    output(cluster, &format!("archive verify --full --point {}", oldest["number"]));
    // Waits until the cluster has adopted the new URL.
    output(cluster, "archive flush");
    output(cluster, &format!("topic restore tiered --as restored --at {time}"));
    assert_tiered_records(cluster, "restored");
    output(cluster, "archive flush");
    output(cluster, "archive verify --full");
    output(cluster, "schedule run nightly");
    assert_eq!(output(cluster, "queue receive jobs -g render --ack -n 3"), "urgent\nscheduled\nroutine\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_earlier_versions_have_written_opens_whole() {
    let formats = flotilla_tests::root().join("tests/e2e/formats");
    let files = std::fs::read_dir(formats).expect("it is there").map(|file| file.expect("readable").path());
    let packed: Vec<_> = files.filter(|file| file.extension().is_some_and(|is| is == "gz")).collect();
    assert!(!packed.is_empty());
    for packed in packed {
        println!("{}", packed.display());
        let data = tempfile::tempdir().expect("temporary directory");
        let bucket = tempfile::tempdir().expect("temporary directory");
        let mut cluster = cluster(&packed, data.path(), bucket.path());
        let written = format(data.path());
        cluster.start_all().await;
        assert_whole(&cluster, written);
        let again =
            run(&cluster, &words("produce once -f %i,%v\\n -o json"), "id-7,once 7\nid-11,once 11\n").json();
        assert_eq!(
            (&again["records"], &again["duplicates"]),
            (&2.into(), &1.into()),
            "message ids are remembered"
        );
        let migrated = written.max(format_at(FeatureLevel::OLDEST));
        assert_eq!(format(data.path()), migrated, "a higher format waits for its feature level");
        run(&cluster, &words("cluster upgrade finalize"), "").succeeded();
        assert_eq!(format(data.path()), format_at(FeatureLevel::LATEST));
        // Adds an index row of the latest format to a partition with older ones.
        run(&cluster, &words("produce once -f %i,%v\\n"), "id-12,once 12\n").succeeded();
        // This version has written to it meanwhile.
        cluster.nodes[0].kill();
        cluster.start_all().await;
        assert_whole(&cluster, written);
        let once = run(&cluster, &words("consume once --until-end -f %v\\n"), "").succeeded();
        assert_eq!(once.out.lines().count(), 12, "{}", once.out);
        if written >= 18 {
            use_level_15_state(&cluster).await;
        }
        if written >= 20 {
            use_level_17_state(&cluster);
        }
        cluster.assert_healthy();
    }
}
