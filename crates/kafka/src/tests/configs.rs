//! Describing and altering configs.

use super::admin::{Text, alter, create, describe, replace};
use super::metadata::connect_to_cluster;
use super::{Client, TOPIC, batch, produce_request, service, start};
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::testing::{self, Cluster};
use flotilla_types::topic::{Cleanup, Retention, TopicSettings};
use futures::future::join_all;
use std::time::Duration;

const LIST: &str = "leader.replication.throttled.replicas";

/// The configs that are set on the topic, as `name=value` separated by spaces.
async fn overrides(client: &mut Client, topic: Text) -> String {
    let configs = client.call(4, &describe(2, topic)).await.results.remove(0).configs;
    let set = configs.iter().filter(|config| config.config_source == 1);
    set.map(|config| [config.name.as_str(), config.value.as_deref().unwrap()].join("="))
        .collect::<Vec<_>>()
        .join(" ")
}

#[tokio::test(start_paused = true)]
async fn all_apis_validate_values_alike() {
    let (_node, mut client) = super::start_latest().await;
    let table: &[(Text, &[Text], &[Text])] = &[
        (
            "retention.ms",
            &["-1", "0", "999", "60000", "9223372036854775807"],
            &["-2", "1h", "", "9223372036854775808"],
        ),
        ("retention.bytes", &["-5", "-1", "0", "4096", "9223372036854775807"], &["1.5"]),
        (
            "max.message.bytes",
            &["0", "1023", "1024", "2000000", "67108864", "2147483647"],
            &["-1", "2147483648"],
        ),
        (
            "cleanup.policy",
            &["delete", "compact", "delete,compact", "compact,delete", ""],
            &["compact+delete", "Delete"],
        ),
        ("delete.retention.ms", &["0", "100", "9223372036854775807"], &["-1"]),
        ("min.compaction.lag.ms", &["0", "100", "9223372036854775807"], &["-1"]),
        ("message.timestamp.type", &["CreateTime", "LogAppendTime"], &["now"]),
        ("message.format.version", &["2.8", "0.10.0-IV1"], &["", "new"]),
        ("message.downconversion.enable", &["false"], &["0"]),
        ("message.timestamp.difference.max.ms", &["0"], &["-1"]),
        ("remote.storage.enable", &["false", "true"], &["1"]),
        ("local.retention.ms", &["-2", "-1", "0", "60000"], &["-3"]),
        ("local.retention.bytes", &["-2", "-1", "4096"], &["-3"]),
        ("compression.type", &["zstd"], &["none"]),
        ("compression.gzip.level", &["-1", "9"], &["0", "10"]),
        ("min.cleanable.dirty.ratio", &["0.01", "1.0"], &["1.1", "NaN"]),
        ("min.insync.replicas", &["2"], &["0"]),
        ("segment.bytes", &["14", "1048576"], &["13", "2147483648"]),
        ("preallocate", &["true"], &["1"]),
        (LIST, &["", "*", "0:1,1:2"], &["0", "*,0:1", "a:b"]),
        ("unknown", &[], &["1"]),
    ];
    for &(key, valid, invalid) in table {
        for &value in valid.iter().chain(invalid) {
            let before = overrides(&mut client, TOPIC).await;
            let created = client
                .call(7, &create("new", &[(key, value)]).with_validate_only(true))
                .await
                .topics
                .remove(0);
            let codes = [
                created.error_code,
                client.call(2, &replace(TOPIC, &[(key, value)])).await.responses[0].error_code,
                client.call(1, &alter(TOPIC, &[(key, 0, value)])).await.responses[0].error_code,
            ];
            let expected =
                if valid.contains(&value) { ([0; 3], format!("{key}={value}")) } else { ([40; 3], before) };
            assert_eq!((codes, overrides(&mut client, TOPIC).await), expected, "{key}={value}");
            assert!(created.error_message.is_none_or(|message| message.contains(key)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_local_retention_applies_only_with_remote_storage() {
    let (node, mut client) = super::start_latest().await;
    let steps: [(Text, Text, Option<u64>); 8] = [
        ("local.retention.ms", "60000", None),
        ("remote.storage.enable", "true", Some(60)),
        ("remote.storage.enable", "false", None),
        ("remote.storage.enable", "true", Some(60)),
        ("local.retention.ms", "0", Some(1)),
        ("local.retention.ms", "-2", None),
        ("local.retention.ms", "-1", None),
        ("local.retention.ms", "9223372036854775807", None),
    ];
    for (key, value, seconds) in steps {
        assert_eq!(client.call(1, &alter(TOPIC, &[(key, 0, value)])).await.responses[0].error_code, 0);
        assert!(overrides(&mut client, TOPIC).await.contains(&format!("{key}={value}")));
        let resolved =
            node.broker.routes().topics.values().find(|topic| topic.name.as_str() == TOPIC).unwrap().resolved;
        assert_eq!(
            (resolved.local_retention, resolved.archive),
            (seconds.map(Duration::from_secs), true),
            "{key}={value}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn every_version_reports_defaults_synonyms_and_types() {
    let (_node, mut client) = start().await;
    client.call(0, &alter(TOPIC, &[("max.message.bytes", 0, " +2048 ")])).await;
    assert_eq!(client.produce(&produce_request(0, batch(&"a".repeat(2500)))).await, (10, -1));
    for version in 1..=4 {
        let mut request =
            describe(2, TOPIC).with_include_synonyms(true).with_include_documentation(version == 4);
        request.resources[0].configuration_keys =
            Some(vec!["retention.ms".into(), "max.message.bytes".into(), "x".into()]);
        let configs = client.call(version, &request).await.results.remove(0).configs;
        let values: Vec<_> =
            configs.iter().map(|config| (config.value.as_deref().unwrap(), config.config_source)).collect();
        assert_eq!(values, [("2048", 1), ("604800000", 5)]);
        let synonyms: Vec<_> =
            configs[0].synonyms.iter().map(|synonym| (synonym.name.as_str(), synonym.source)).collect();
        assert_eq!(synonyms, [("max.message.bytes", 1), ("message.max.bytes", 5)]);
        if version >= 3 {
            assert_eq!((configs[0].config_type, configs[1].config_type), (3, 5));
            assert_eq!(configs[0].documentation.is_some(), version == 4);
        }
    }
    let mut request = describe(2, TOPIC);
    request.resources = vec![request.resources[0].clone(); 102];
    let results = client.call(4, &request).await.results;
    assert_eq!((results[100].error_code, results[101].error_code), (0, 42));
}

#[tokio::test(start_paused = true)]
async fn broker_configs_other_than_topic_defaults_are_read_only() {
    let (_node, mut client) = start().await;
    let configs = client.call(4, &describe(4, "1")).await.results.remove(0).configs;
    for (key, value) in [
        ("log.cleanup.policy", "delete"),
        ("advertised.listeners", "DEFAULT://[::1]:9001"),
        ("broker.id", "1"),
        ("default.replication.factor", "1"),
    ] {
        let config = configs.iter().find(|config| config.name.as_str() == key).unwrap();
        assert_eq!((config.value.as_deref(), config.read_only), (Some(value), key != "log.cleanup.policy"));
    }
    for (resource_type, name, code) in
        [(4, "", 0), (4, "2", 42), (4, "x", 42), (8, "1", 42), (16, "billing", 42)]
    {
        let result = client.call(4, &describe(resource_type, name)).await.results.remove(0);
        assert_eq!((result.error_code, result.configs.len()), (code, 0));
        let mut request = alter(name, &[("num.partitions", 0, "2")]);
        request.resources[0].resource_type = resource_type;
        assert_eq!(client.call(1, &request).await.responses[0].error_code, 42);
    }
}

#[tokio::test(start_paused = true)]
async fn incremental_changes_are_atomic() {
    let (_node, mut client) = start().await;
    let table = [
        (vec![(LIST, 2, "0:1, 0:2")], 0, "0:1,0:2"),
        (vec![(LIST, 2, "0:2,0:3")], 0, "0:1,0:2,0:3"),
        (vec![(LIST, 3, "0:1,0:3,0:9")], 0, "0:2"),
        (vec![(LIST, 1, ""), ("retention.ms", 2, "1")], 40, "0:2"),
        (vec![("segment.ms", 3, "1")], 40, "0:2"),
        (vec![("cleanup.policy", 2, "other")], 40, "0:2"),
        (vec![("unknown", 1, "")], 0, "0:2"),
        (vec![("cleanup.policy", 0, "other")], 40, "0:2"),
        (vec![("min.compaction.lag.ms", 0, "2"), ("max.compaction.lag.ms", 0, "1")], 40, "0:2"),
        (vec![(LIST, 1, ""), (LIST, 0, "*")], 42, "0:2"),
        (vec![(LIST, 4, "*")], 42, "0:2"),
    ];
    for (configs, code, list) in table {
        assert_eq!(
            client.call(1, &alter(TOPIC, &configs)).await.responses[0].error_code,
            code,
            "{configs:?}"
        );
        assert_eq!(overrides(&mut client, TOPIC).await, format!("{LIST}={list}"));
    }
    for (operation, code) in [(0, 42), (1, 0)] {
        let mut request = alter(TOPIC, &[(LIST, operation, "")]);
        request.resources[0].configs[0].value = None;
        assert_eq!(client.call(1, &request).await.responses[0].error_code, code);
    }
    assert_eq!(overrides(&mut client, TOPIC).await, "");
}

#[tokio::test(start_paused = true)]
async fn replacing_configs_keeps_other_settings_and_labels() {
    let (node, mut client) = start().await;
    let kept = TopicSettings {
        dedup_window: Some(Duration::from_secs(60)),
        max_backlog: Some(9),
        ..Default::default()
    };
    let labels = [("team", "blue"), ("kafka.cleanup.policy", "compact"), ("kafka.retention.bytes", "1")];
    let topic = CreateTopic {
        config: TopicSettings { retention_bytes: Some(4096), ..kept.clone() },
        labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        ..testing::create("mixed")
    };
    node.broker.create_topic(&testing::context(), topic).await.unwrap();
    assert_eq!(overrides(&mut client, "mixed").await, "retention.bytes=4096");
    for (version, millis, seconds, labels) in [(0, "5000", 5, 1), (1, "1", 1, 2), (2, "1000", 1, 1)] {
        client.call(version, &replace("mixed", &[("retention.ms", millis)])).await;
        let routes = node.broker.routes();
        let (topic, retention) =
            (&routes.topics["mixed"], Some(Retention::For(Duration::from_secs(seconds))));
        assert_eq!(topic.config, TopicSettings { retention, ..kept.clone() });
        assert_eq!((topic.labels["team"].as_str(), topic.labels.len()), ("blue", labels));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_changes_through_different_nodes_are_all_applied() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (_, mut client) = connect_to_cluster(&cluster, true).await;
    let items = ["0:1", "0:2", "0:3", "0:4", "0:5", "0:6"];
    let services = join_all(cluster.brokers().chain(cluster.brokers()).map(service)).await;
    let appends = services.into_iter().zip(items).map(|(service, item)| async move {
        let mut client = Client::connect(service, testing::context());
        client.call(1, &alter(TOPIC, &[(LIST, 2, item)])).await.responses[0].error_code
    });
    assert_eq!(join_all(appends).await, [0; 6]);
    let list = overrides(&mut client, TOPIC).await;
    assert!(items.iter().all(|item| list.contains(item)), "{list}");
}

#[tokio::test(start_paused = true)]
async fn the_cleanup_policy_decides_whether_the_retention_applies() {
    let (node, mut client) = start().await;
    let created =
        client.call(7, &create("new", &[("cleanup.policy", "compact"), ("retention.ms", "1000")])).await;
    assert_eq!(created.topics[0].error_code, 0);
    let second = Some(Duration::from_secs(1));
    for (change, policy, cleanup, retention) in [
        (("retention.ms", 0, "1000"), "compact", Cleanup::Compact, None),
        (("cleanup.policy", 2, "delete"), "compact,delete", Cleanup::CompactDelete, second),
        (("cleanup.policy", 3, "compact"), "delete", Cleanup::Delete, second),
        (("cleanup.policy", 2, "compact"), "delete,compact", Cleanup::CompactDelete, second),
        (("cleanup.policy", 3, "delete"), "compact", Cleanup::Compact, None),
    ] {
        assert_eq!(client.call(1, &alter("new", &[change])).await.responses[0].error_code, 0, "{change:?}");
        assert_eq!(overrides(&mut client, "new").await, format!("cleanup.policy={policy} retention.ms=1000"));
        let resolved = node.broker.routes().topics["new"].resolved;
        assert_eq!((resolved.cleanup, resolved.retention), (cleanup, retention), "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_times_take_effect_and_are_reported_as_set() {
    let (node, mut client) = start().await;
    client.call(1, &alter(TOPIC, &[("cleanup.policy", 0, "compact")])).await;
    let max = 36_500 * 86_400_000;
    for (text, expected) in
        [("100", (100, 100)), ("0", (1, 0)), ("9223372036854775807", (max, max)), ("7", (7, 7))]
    {
        client
            .call(1, &alter(TOPIC, &[("delete.retention.ms", 0, text), ("min.compaction.lag.ms", 0, text)]))
            .await;
        let reported =
            format!("cleanup.policy=compact delete.retention.ms={text} min.compaction.lag.ms={text}");
        assert_eq!(overrides(&mut client, TOPIC).await, reported);
        let resolved = node.broker.routes().topics[TOPIC].resolved;
        assert_eq!(
            (resolved.tombstone_retention.as_millis(), resolved.min_compaction_lag.as_millis()),
            expected
        );
    }
    client.call(2, &replace(TOPIC, &[])).await;
    assert_eq!(overrides(&mut client, TOPIC).await, "");
}
