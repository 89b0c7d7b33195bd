//! Commands that read a topic while it gets more partitions.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, run};
use flotilla_tests::workload::client;

const RECORDS: usize = 600;

/// Raises topic `t` to six partitions and produces keyed records to all of them.
fn grow_and_produce(cluster: &Cluster) {
    run(cluster, &["topic", "update", "t", "-p", "6"], "").succeeded();
    let lines: Vec<String> = (0..RECORDS).map(|number| format!("key-{number}\t{number}\n")).collect();
    run(cluster, &["produce", "t", "-f", "%k\\t%v\\n"], &lines.concat()).succeeded();
}

async fn wait_for_lines(name: &str, command: &Going, count: usize) -> Vec<String> {
    until(name, async || {
        let lines = command.lines();
        if lines.len() >= count {
            Ok(lines)
        } else {
            Err(format!("{} lines; {}", lines.len(), command.errors()))
        }
    })
    .await
}

fn assert_all_records<'a>(lines: impl Iterator<Item = &'a str>) {
    let mut values: Vec<usize> = lines.map(|line| line.parse().expect("a number")).collect();
    values.sort_unstable();
    assert_eq!(values, (0..RECORDS).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_started_at_the_end_reads_added_partitions_from_their_start() {
    let mut cluster = Cluster::start(3, "").await;
    run(&cluster, &["topic", "create", "t", "-p", "1"], "").succeeded();
    run(&cluster, &["produce", "t"], "before the group\n").succeeded();
    let consume = ["consume", "t", "-g", "g", "-o", "end"];
    let first = Going::start(&cluster, "first", &consume);
    let admin = client(&cluster).await.admin();
    until("the start offset is stored", async || {
        let offsets = admin.group_offsets("g", &[]).await.map_err(|error| error.to_string())?;
        if offsets.is_empty() { Err("no offsets".to_owned()) } else { Ok(()) }
    })
    .await;
    assert!(first.lines().is_empty(), "{:?}", first.lines());
    first.terminate();
    grow_and_produce(&cluster);
    let until_done = ["--idle-timeout", "60s", "-n", "600"];
    let second = run(&cluster, &[&consume[..], &until_done[..]].concat(), "").succeeded();
    assert_all_records(second.out.lines());
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn running_consumers_read_added_partitions() {
    let mut cluster = Cluster::start(3, "").await;
    run(&cluster, &["topic", "create", "t", "-p", "1"], "").succeeded();
    run(&cluster, &["produce", "t"], "first\n").succeeded();
    let commands: [(&str, &[&str]); 5] = [
        ("consume", &["consume", "t"]),
        ("relative", &["consume", "t", "-o", "-1"]),
        ("time", &["consume", "t", "-o", "@-1h"]),
        ("tail", &["tail", "t"]),
        ("group", &["consume", "t", "-g", "g"]),
    ];
    let running = commands.map(|(name, arguments)| (name, Going::start(&cluster, name, arguments)));
    for (name, command) in &running {
        wait_for_lines(name, command, 1).await;
    }
    grow_and_produce(&cluster);
    for (name, command) in &running {
        let lines = wait_for_lines(name, command, 1 + RECORDS).await;
        assert_all_records(lines[1..].iter().map(String::as_str));
    }
    cluster.assert_healthy();
}
