//! When a pass starts.

use super::fixture::{Fixture, RETENTION, compacted, manual};
use crate::config::CompactionConfig;
use flotilla_machine::partitions::Partition;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Offset, Reason, TopicName};
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_millis(200);

fn automatic() -> CompactionConfig {
    CompactionConfig { interval: INTERVAL, min_dirty_bytes: ByteSize(50), max_delay: RETENTION, ..manual() }
}

#[tokio::test(start_paused = true)]
async fn size_age_and_tombstones_start_passes_and_then_the_shard_stays_quiesced() {
    let (topic, value) = (Fixture::start(automatic(), compacted()).await, "x".repeat(100));
    for (why, records, sealed_to) in [
        ("below the minimum size", "a=1".to_owned(), 0),
        ("above the minimum size", format!("a={value} b={value}"), 3),
        ("below the compacted size", format!("b a={value}"), 3),
    ] {
        topic.write(&records).await;
        sleep(INTERVAL * 5).await;
        assert_eq!(topic.state(Partition::sealed_to), Offset(sealed_to), "{why}");
    }
    assert!(topic.leader().core.metrics.compaction_dirty_bytes.get() > 100);
    for (passes, expected) in [(2, "-b@3 a@4"), (3, "a@4")] {
        topic.cluster.until("a pass", |_| topic.passes("completed") == passes).await;
        assert_eq!(topic.read().await, expected);
    }
    let shard = topic.leader().core.shard(topic.shard).unwrap();
    topic.cluster.until("quiescence", |_| shard.is_quiesced()).await;
    for _ in 0..50 {
        sleep(INTERVAL).await;
        assert!(shard.is_quiesced());
    }
    assert_eq!(topic.passes("completed"), 3);
}

#[tokio::test(start_paused = true)]
async fn no_pass_starts_until_records_are_eligible() {
    let lagging = TopicSettings { min_compaction_lag: Some(Duration::from_secs(3600)), ..compacted() };
    for settings in [TopicSettings::default(), lagging] {
        let topic = Fixture::start(automatic(), settings).await;
        topic.write(&"a=1 ".repeat(20)).await;
        sleep(RETENTION + INTERVAL * 5).await;
        assert_eq!(topic.state(|state| state.checkpoints().count()), 0);
        topic.configure(compacted()).await;
        topic.cluster.until("a pass", |_| topic.passes("completed") == 1).await;
        assert_eq!(topic.read().await, "a@19");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_partition_is_reported_and_retried_with_backoff() {
    let topic = Fixture::start(automatic(), compacted()).await;
    let core = &topic.leader().core;
    topic.cluster.store(core.node()).set_chunks_full(true);
    topic.write(&"a=1 ".repeat(20)).await;
    sleep(INTERVAL * 28).await;
    assert_eq!((topic.passes("failed"), core.metrics.compaction_failing_partitions.get()), (5, 1));
    topic.cluster.store(core.node()).set_chunks_full(false);
    topic.cluster.until("recovery", |_| core.metrics.compaction_failing_partitions.get() == 0).await;
    assert_eq!(topic.read().await, "a@19");
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_rejected() {
    let topic = Fixture::start(manual(), compacted()).await;
    let (compactor, name) = (&topic.leader().compactor, &topic.target.topic);
    let absent = TopicName::new("absent").unwrap();
    for (name, token, reason) in [
        (&absent, "", Reason::NotFound),
        (name, "?", Reason::InvalidArgument),
        (name, "[0,{}]", Reason::NotFound),
    ] {
        assert_eq!(compactor.compact(name, token).await.unwrap_err().describe().reason, reason, "{token}");
    }
    topic.configure(TopicSettings::default()).await;
    let error = compactor.compact(name, "").await.unwrap_err();
    assert_eq!(error.to_string(), "topic prices is not compacted: set its cleanup to compact first");
}

#[tokio::test(start_paused = true)]
async fn an_expired_tombstone_at_the_end_starts_one_pass() {
    let topic = Fixture::start(automatic(), compacted()).await;
    topic.write("a=1 a").await;
    sleep(RETENTION * 6).await;
    assert_eq!((topic.read().await.as_str(), topic.passes("completed")), ("-a@1", 2));
}

#[tokio::test(start_paused = true)]
async fn automatic_passes_leave_the_active_segment_of_a_kafka_topic() {
    let batch = format!("a={}", "x".repeat(100));
    // Five batches of about 100 bytes, a second apart.
    for (label, value, expected) in [
        ("kafka.segments", "true", "a@0 a@1 a@2 a@3 a@4"),
        ("kafka.segment.ms", "60000", "a@0 a@1 a@2 a@3 a@4"),
        ("kafka.segment.ms", "2500", "a@2 a@3 a@4"),
        ("kafka.max.compaction.lag.ms", "2500", "a@2 a@3 a@4"),
        ("kafka.segment.ms", "1", "a@3 a@4"),
        ("kafka.segment.bytes", "1000", "a@0 a@1 a@2 a@3 a@4"),
        ("kafka.segment.bytes", "350", "a@2 a@3 a@4"),
        ("owner", "payments", "a@4"),
    ] {
        let topic = Fixture::start(automatic(), compacted()).await;
        topic.configure_with_labels(compacted(), [(label.to_owned(), value.to_owned())].into()).await;
        for _ in 0..5 {
            topic.write(&batch).await;
            sleep(Duration::from_secs(1)).await;
        }
        sleep(RETENTION * 2).await;
        assert_eq!(topic.read().await, expected, "{label}={value}");
        assert_eq!(topic.compact_and_read().await, "a@4", "a request compacts everything");
    }
}

#[tokio::test(start_paused = true)]
async fn the_maximum_lag_of_a_topic_only_shortens_the_delay() {
    for (max_lag_ms, delay) in [(2000, Duration::from_secs(2)), (i64::MAX, RETENTION)] {
        let topic = Fixture::start(automatic(), compacted()).await;
        let labels = [("kafka.max.compaction.lag.ms", max_lag_ms), ("kafka.segment.ms", 1)];
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_string()));
        topic.configure_with_labels(compacted(), labels.into()).await;
        topic.write("a=1 a=2").await;
        sleep(INTERVAL).await;
        topic.write("a=3").await;
        for (wait, sealed_to) in [(delay / 2, 0), (delay, 2)] {
            sleep(wait).await;
            assert_eq!(topic.state(Partition::sealed_to), Offset(sealed_to), "{max_lag_ms} ms");
        }
    }
}
