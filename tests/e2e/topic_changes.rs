//! Commands that read a topic while it gets more partitions.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;

const RECORDS: usize = 600;

/// Raises topic `t` to six partitions and produces keyed records to all of them.
fn grow_and_produce(cluster: &Cluster) {
    run(cluster, &["topic", "update", "t", "-p", "6"], "").succeeded();
    let lines: Vec<String> = (0..RECORDS).map(|number| format!("key-{number}\t{number}\n")).collect();
    run(cluster, &["produce", "t", "-f", "%k\\t%v\\n"], &lines.concat()).succeeded();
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
    let consume = ["consume", "t", "-g", "g", "-o", "end", "--idle-timeout"];
    assert_eq!(run(&cluster, &[&consume[..], &["3s"]].concat(), "").succeeded().out, "");
    grow_and_produce(&cluster);
    let second = run(&cluster, &[&consume[..], &["60s", "-n", "600"]].concat(), "").succeeded();
    assert_all_records(second.out.lines());
    cluster.assert_healthy();
}
