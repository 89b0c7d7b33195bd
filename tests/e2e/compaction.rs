//! A compacted topic from the command line, on a real node.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;

/// Prints the offset, key and value of each record.
const CONSUME: &str = "consume prices -f %o:%k=%v{json};";

fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    flotilla(cluster, line, input).succeeded().out
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_value_of_each_key_keeps_its_offset_through_passes_and_a_crash() {
    let mut cluster = Cluster::start(1, "").await;
    run(&cluster, "topic create prices -p 1 --cleanup compact", "");
    run(&cluster, r"produce prices -f %k,%v\n", "a,1\nb,2\nempty,\na,3\nc,4\n");
    run(&cluster, "produce prices --key b --transactional-id x", "5\n");
    run(&cluster, "produce prices --key c --tombstone", "\n");
    let keyless = flotilla(&cluster, "produce prices", "6\n");
    assert_ne!(keyless.code, Some(0), "{keyless:?}");
    assert!(keyless.errors.contains("no key"), "{keyless:?}");

    let values = r#"2:empty="";3:a="3";5:b="5";"#;
    let all = format!("{values}6:c=null;");
    compact_to(&cluster, &all).await;
    // An expired tombstone is kept while it is the partition's last record.
    run(&cluster, "topic update prices --tombstone-retention 1ms --yes", "");
    compact_to(&cluster, &all).await;

    let trim = flotilla(&cluster, "topic trim prices --before -4 --yes", "");
    assert!(trim.code == Some(2) && trim.errors.contains("is compacted"), "{trim:?}");

    // The partition now starts with a gap.
    cluster.node(1).kill();
    cluster.start_all().await;
    for (options, expected) in [
        ("--until-end", all.as_str()),
        ("--until-end -o 4", r#"5:b="5";6:c=null;"#),
        ("--until-end -o 7", ""),
        ("-g cache -n 3", values),
    ] {
        assert_eq!(run(&cluster, &format!("{CONSUME} {options}"), ""), expected, "{options}");
    }
    run(&cluster, "produce prices --key a", "7\n");
    compact_to(&cluster, r#"2:empty="";5:b="5";7:a="7";"#).await;
    cluster.assert_healthy();
}

/// Repeats passes until the topic has these records. A pass can precede a transaction's marker or a tombstone's expiry.
async fn compact_to(cluster: &Cluster, expected: &str) {
    until(&format!("compaction to {expected}"), async || {
        run(cluster, "topic compact prices --wait", "");
        let records = run(cluster, &format!("{CONSUME} --until-end"), "");
        if records == expected { Ok(()) } else { Err(records) }
    })
    .await;
}
