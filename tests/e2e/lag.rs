//! A group's lag in seconds, as the nodes report it: it grows while no member reads, and is 0 once one has caught up.

#![expect(clippy::disallowed_methods, reason = "it measures with the machine's own clock")]

use flotilla_proto::v1::TopicConfig;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;
use flotilla_tests::samples::of_page;
use flotilla_tests::wire::Wire;
use std::time::Instant;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";

/// The series of whichever node shows it.
fn shown(cluster: &Cluster, series: &str) -> Option<f64> {
    let mut pages = cluster.nodes.iter().filter_map(|node| node.get("/metrics"));
    pages.find_map(|(_, page)| of_page(&page).get(series).copied())
}

async fn until(cluster: &Cluster, series: &str, what: &str, holds: impl Fn(f64) -> bool) -> f64 {
    let check = async || {
        let value = shown(cluster, series);
        value.filter(|value| holds(*value)).ok_or(format!("{series} is {value:?}"))
    };
    flotilla_testkit::until(what, check).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn a_stopped_consumer_lags_by_the_time_it_is_stopped_and_by_nothing_once_it_has_caught_up() {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 2, 3, TopicConfig::default()).await;
    let command = |arguments: &[&str], input: &str| {
        let ended = run(&cluster, arguments, input);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended
    };
    command(&["produce", TOPIC, "-p", "0"], "a\nb\n");
    let consumed = ["consume", TOPIC, "--group", GROUP, "-o", "start", "-n"];
    command(&[&consumed[..], &["2"]].concat(), "");
    // The consumer is gone; what comes now waits.
    let appended = Instant::now();
    command(&["produce", TOPIC, "-p", "0"], "c\nd\ne\n");

    let of_group = format!("flotilla_group_lag_seconds{{group=\"{GROUP}\"}}");
    let of_place = |name: &str, partition: u32| {
        format!(
            "flotilla_group_partition_lag_{name}{{group=\"{GROUP}\",partition=\"{partition}\",topic=\"{TOPIC}\"}}"
        )
    };
    let first = until(&cluster, &of_group, "above 0", |seconds| seconds > 0.0).await;
    let second = until(&cluster, &of_group, "longer than before", |seconds| seconds > first + 5.0).await;
    let waited = appended.elapsed().as_secs_f64();
    println!("figure: shown {first:.1} s, then {second:.1} s, when {waited:.1} s had passed");
    assert!(second <= waited + 1.0, "the record waits for {waited} s, not for {second}");
    assert!(second >= waited - 20.0, "a round is missing: {second} of {waited} s");
    let at = until(&cluster, &of_place("seconds", 0), "as old", |seconds| seconds >= second).await;
    assert!(at <= appended.elapsed().as_secs_f64() + 1.0, "{at}");
    assert_eq!(shown(&cluster, &of_place("records", 0)), Some(3.0));

    let described = command(&["group", "describe", GROUP, "-o", "json"], "").json();
    let position = &described["positions"][0];
    assert_eq!((&position["partition"], &position["lag"]), (&0.into(), &3.into()), "{described}");
    assert_eq!(described["time_lag"], position["time_lag"], "{described}");
    assert!(described["time_lag"].is_string(), "{described}");

    command(&[&consumed[..], &["3"]].concat(), "");
    until(&cluster, &of_group, "0", |seconds| seconds <= 0.0).await;
    assert_eq!(shown(&cluster, &of_place("records", 0)), Some(0.0));
    assert_eq!(shown(&cluster, &of_place("seconds", 0)), Some(0.0));
    cluster.assert_healthy();
}
