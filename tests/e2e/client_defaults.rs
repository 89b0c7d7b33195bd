//! A default of the command line or the library does not override a setting of the cluster or of another member.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, flotilla};

#[tokio::test(flavor = "multi_thread")]
async fn only_explicit_options_override_the_cluster() {
    let cluster = Cluster::start(1, "[broker]\ndefault_partitions = 3").await;
    for (arguments, partitions) in [("t", 3), ("u -p 1", 1)] {
        let topic = flotilla(&cluster, &format!("topic create {arguments} -o json"), "").json();
        assert_eq!(topic["partition_count"], partitions, "{arguments}");
    }

    let _members = [
        Going::start(&cluster, "default", &["consume", "t", "-g", "g"]),
        Going::start(&cluster, "range", &["consume", "t", "-g", "g", "--assignor", "range"]),
    ];
    let group = until("two members", async || {
        let ended = flotilla(&cluster, "group describe g -o json", "");
        let group = (ended.code == Some(0)).then(|| ended.json());
        let is_complete = |group: &serde_json::Value| group["members"].as_array().map(Vec::len) == Some(2);
        group.filter(is_complete).ok_or(ended.errors)
    })
    .await;
    assert_eq!(group["assignor"], "range");
}
