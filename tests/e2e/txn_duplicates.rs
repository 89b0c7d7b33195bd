//! `flotilla produce` reports what it stored when its input repeats a message id.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_message_id_is_a_duplicate_with_and_without_a_transaction() {
    let mut cluster = Cluster::start(3, "").await;
    for (topic, more) in [("plain", &[][..]), ("transactional", &["--transactional-id", "x"][..])] {
        run(&cluster, &["topic", "create", topic, "--dedup-window", "10m"], "").succeeded();
        let produce = [&["produce", topic, "-f", "%i\\t%v\\n", "-o", "json"][..], more].concat();
        let summary = run(&cluster, &produce, "id1\ta\nid2\tb\nid1\ta\nid3\tc\n").json();
        assert_eq!(
            (summary["records"].as_u64(), summary["duplicates"].as_u64()),
            (Some(4), Some(1)),
            "{topic}"
        );
        let read = run(&cluster, &["consume", topic, "-n", "3", "--idle-timeout", "60s"], "").succeeded();
        assert_eq!(read.out, "a\nb\nc\n", "{topic}");
    }
    cluster.assert_healthy();
}
