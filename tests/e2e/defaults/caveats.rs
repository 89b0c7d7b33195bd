//! Mistaken filters, republished dead letters and Avro values without a schema ID.

use super::Row;
use flotilla_testkit::eventually;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;

pub(super) const ROWS: &[Row] = &[
    Row {
        fault: "a mistaken filter skips every job",
        entrance: "queue create, update",
        check: mistaken_filter,
    },
    Row { fault: "a republished job is skipped", entrance: "dead-letter replay", check: excluded_letter },
    Row { fault: "an Avro value changes its meaning", entrance: "produce, consume", check: avro_without_id },
];

fn out(cluster: &Cluster, line: &str, input: &str) -> String {
    flotilla(cluster, line, input).succeeded().out
}

fn assert_fails(cluster: &Cluster, line: &str, input: &str, text: &str) {
    let ended = flotilla(cluster, line, input);
    assert!(ended.code == Some(1) && ended.errors.contains(text), "{ended:?}");
}

/// The CLI sends the value of `--set` unchecked, so these are the node's errors.
fn mistaken_filter(cluster: &Cluster) {
    assert_fails(cluster, "queue create caveats-filter --set filter=route('a,b')", "", "is one pattern");
    out(cluster, "queue create caveats-filter --route a --route b", "");
    assert_fails(
        cluster,
        "queue update caveats-filter --set filter=timestamp<1769860800",
        "",
        "is in seconds",
    );
}

fn excluded_letter(cluster: &Cluster) {
    out(cluster, "queue create caveats-letters -p 1 --route a", "");
    out(cluster, "produce caveats-letters --routing-key a", "job\n");
    out(cluster, "queue receive caveats-letters --reject bug -n 1", "");
    let is_listed = || flotilla(cluster, "dead-letter list caveats-letters", "").out.contains("bug");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(eventually("the dead letter", is_listed));
    let republish = "dead-letter replay caveats-letters --republish";
    out(cluster, "queue update caveats-letters --route b --yes", "");
    assert_fails(cluster, republish, "", "would skip the record");
    out(cluster, "queue update caveats-letters --route a --yes", "");
    out(cluster, republish, "");
    assert_eq!(out(cluster, "queue receive caveats-letters --ack -n 1", ""), "job\n");
}

fn avro_without_id(cluster: &Cluster) {
    let register = |first: &str, second: &str| {
        let fields = [first, second].map(|name| serde_json::json!({"name": name, "type": "int"}));
        let schema = serde_json::json!({"type": "record", "name": "Caveat", "fields": fields});
        out(cluster, "schema register caveats-avro /dev/stdin --format avro", &schema.to_string());
    };
    register("cents", "quantity");
    out(cluster, "topic create caveats-avro -p 1", "");
    out(cluster, "produce caveats-avro --raw", "\x14\x04");
    out(cluster, "topic update caveats-avro --schema-subject caveats-avro --yes", "");
    assert_fails(cluster, "produce caveats-avro --raw", "\x14\x04", "which Avro needs");

    let consume = || flotilla(cluster, "consume caveats-avro --until-end --decode", "");
    assert_eq!(consume().succeeded().out, "{\"cents\":10,\"quantity\":2}\n");
    register("quantity", "cents");
    let ended = consume();
    assert!(!ended.out.contains("cents") && ended.errors.contains("has no schema id"), "{ended:?}");
}
