//! A share group holds retention and keeps dead letters unless it opts out, or its topic is compacted.

use super::*;
use crate::tests::compaction::{compact, keyed};
use flotilla_types::record::kafka::testing::framed;

const HOLD: GroupConfig = ("share.retention.hold.enable", "true");
const NO_HOLD: GroupConfig = (HOLD.0, "false");
const NO_LETTERS: GroupConfig = ("errors.deadletterqueue.enable", "false");
const LETTER_TOPIC: GroupConfig = ("errors.deadletterqueue.topic.name", "dead");

impl Consumer {
    async fn alter_topic(&mut self, key: &'static str, value: &'static str) -> i16 {
        self.client.call(1, &admin::alter(TOPIC, &[(key, 0, value)])).await.responses[0].error_code
    }

    /// Writes a batch with a record for each word.
    async fn write_keys(&mut self, keys: &str) {
        let body = keyed(&keys.split(' ').map(Some).collect::<Vec<_>>());
        assert_eq!(self.client.produce(&produce_request(0, framed(&body).to_vec())).await.0, 0);
    }

    async fn await_start_offset(&mut self, expected: i64) {
        until("the group's start offset", async || {
            let described = self.client.call(0, &describe_offsets()).await.groups.remove(0);
            let topic = described.topics.iter().find(|topic| topic.topic_name.as_str() == TOPIC).unwrap();
            let start = topic.partitions[0].start_offset;
            if start == expected { Ok(()) } else { Err(start) }
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn retention_waits_unless_the_group_opts_out() {
    for (opt_in, start) in [
        (OptIn::Nothing, 0),
        (OptIn::ConfigBefore(NO_LETTERS), 0),
        (OptIn::QueueCreate, 0),
        (OptIn::ConfigBefore(NO_HOLD), 5),
        (OptIn::ConfigAfter(NO_HOLD), 5),
    ] {
        let mut consumer = Consumer::from_start_with(opt_in).await;
        assert_eq!(consumer.alter_topic("retention.ms", "2000").await, 0);
        sleep(6 * SECOND).await;
        assert_eq!(
            consumer.client.fetch(&fetch_request(&[(0, 5)])).await[0].log_start_offset,
            start,
            "{opt_in:?}"
        );
        consumer.write_keys("f").await;
        assert_eq!(
            consumer.fetch(&[]).await,
            (0, (start..6).map(|offset| (offset, 1)).collect()),
            "{opt_in:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_record_is_stored_unless_the_group_opts_out() {
    for (opt_in, created) in [
        (OptIn::Nothing, Some("orders.workers.dlq")),
        (OptIn::ConfigBefore(NO_HOLD), Some("orders.workers.dlq")),
        (OptIn::QueueCreate, Some("orders.workers.dlq")),
        (OptIn::ConfigBefore(NO_LETTERS), None),
        (OptIn::ConfigAfter(NO_LETTERS), None),
        (OptIn::Disable("dead_letters"), None),
        (OptIn::ConfigBefore(LETTER_TOPIC), Some("dead")),
        (OptIn::ConfigAfter(LETTER_TOPIC), Some("dead")),
    ] {
        let mut consumer = Consumer::from_start_with(opt_in).await;
        consumer.fetch(&[]).await;
        assert_eq!(consumer.fetch(&[(0, 2, &[ACCEPT]), (3, 4, &[REJECT, ACCEPT])]).await, (0, vec![]));
        consumer.await_start_offset(5).await;
        let (broker, topic) = (&consumer.node.broker, testing::create(TOPIC).name);
        let others: Vec<String> =
            broker.routes().topics.keys().map(ToString::to_string).filter(|name| name != TOPIC).collect();
        assert_eq!(others, created.as_slice(), "{opt_in:?}");
        let page =
            broker.list_dead_letters(&testing::context(), &group_id(), &topic, ListLetters::default()).await;
        let offsets: Vec<u64> = page.unwrap().letters.iter().map(|letter| letter.offset.get()).collect();
        assert_eq!(offsets, created.and(Some(3_u64)).as_slice(), "{opt_in:?}");
    }
}

/// The pass leaves gaps at the start, inside a batch, and in place of a whole batch.
#[tokio::test(start_paused = true)]
async fn a_compacted_topic_delivers_its_remaining_records_and_settles_the_gaps() {
    for (policy, pass) in [
        ("compact,delete", "never"),
        ("compact,delete", "before the group"),
        ("compact", "before the group"),
        ("compact", "before the fetch"),
        ("compact", "while leased"),
    ] {
        let mut consumer = Consumer::start().await;
        consumer.node.topic("plain", 1, Default::default()).await;
        consumer.configure(EARLIEST).await;
        assert_eq!(consumer.alter_topic("cleanup.policy", policy).await, 0);
        for keys in ["a b c", "a a", "c a a"] {
            consumer.write_keys(keys).await;
        }
        if pass == "before the group" {
            compact(&consumer.node).await;
        }
        consumer.subscribe(&[TOPIC, "plain"]).await;
        if pass == "before the fetch" {
            compact(&consumer.node).await;
        }
        let (_, mut acquired) = consumer.fetch(&[]).await;
        if pass == "while leased" {
            assert_eq!(acquired.len(), 8);
            compact(&consumer.node).await;
            consumer.node.forget_tail();
            let (code, again) = consumer.fetch(&[(0, 0, &[ACCEPT]), (1, 7, &[RELEASE])]).await;
            assert_eq!(code, 0);
            acquired = again;
        }
        acquired.extend(consumer.fetch(&[]).await.1);
        let offsets: Vec<i64> = acquired.iter().map(|(offset, _)| *offset).collect();
        let expected: Vec<i64> = if pass == "never" { (0..8).collect() } else { vec![1, 5, 7] };
        assert_eq!(offsets, expected, "{policy} {pass}");
        for offset in offsets {
            assert_eq!(consumer.fetch(&[(offset, offset, &[ACCEPT])]).await, (0, vec![]), "{policy} {pass}");
        }
        consumer.await_start_offset(8).await;
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_excludes_only_a_group_that_holds_retention() {
    let mut consumer = Consumer::join(&[HOLD]).await;
    assert_eq!(consumer.alter_topic("cleanup.policy", "compact").await, 40);
    consumer.configure((HOLD.0, "false")).await;
    assert_eq!(consumer.alter_topic("cleanup.policy", "compact").await, 0);
    assert_eq!(configure(&mut consumer.client, HOLD.0, HOLD.1).await, 40);
    assert_eq!(config_value(&mut consumer.client, HOLD.0).await, "false");
    consumer.write_keys("f").await;
    assert_eq!(consumer.fetch(&[]).await, (0, vec![(5, 1)]));
}
