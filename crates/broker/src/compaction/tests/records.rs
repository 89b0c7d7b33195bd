//! Which records a pass keeps.

use super::fixture::{Fixture, RETENTION, compacted, manual, small};
use crate::fetch::Request;
use crate::fetch::kafka::tests::consume;
use crate::testing::{context, fetch_request};
use flotilla_machine::partitions::Partition;
use flotilla_types::Offset;
use flotilla_types::record::kafka::{self, Codec};
use flotilla_types::topic::TopicSettings;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn the_last_record_of_each_key_keeps_its_offset_and_the_log_is_purged() {
    for config in [manual(), small()] {
        let mut topic = Fixture::start(config, compacted()).await;
        assert_eq!(topic.compact_and_read().await, "");
        topic.write("a=1 b=1 a=2, c=1, d=1 c=2").await;
        assert_eq!(topic.compact_and_read().await, "b@1 a@2 d@4 c@5");
        topic.write("a=3, d=2 e=1").await;
        assert_eq!(topic.compact_and_read().await, "b@1 c@5 a@6 d@7 e@8");
        assert_eq!(topic.state(Partition::log_bytes), 0);
        assert_eq!(topic.leader().core.metrics.compaction_removed_records.get(), 4);
        topic.kill_leader().await;
        topic.write("b=2").await;
        assert_eq!(topic.compact_and_read().await, "c@5 a@6 d@7 e@8 b@9");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_expires_after_its_first_sealing_and_an_empty_value_never() {
    let topic = Fixture::start(manual(), compacted()).await;
    topic.write("a=1 empty= b=1 a").await;
    sleep(RETENTION).await;
    assert_eq!(topic.compact_and_read().await, "empty@1 b@2 -a@3");
    sleep(RETENTION / 2).await;
    topic.write("b").await;
    assert_eq!(topic.compact_and_read().await, "empty@1 -a@3 -b@4");
    sleep(RETENTION / 2).await;
    assert_eq!(topic.compact_and_read().await, "empty@1 -b@4");
    sleep(RETENTION / 2).await;
    assert_eq!(topic.compact_and_read().await, "empty@1 -b@4", "the last record of a partition is kept");
    topic.write("c=1").await;
    assert_eq!(topic.compact_and_read().await, "empty@1 c@5");
}

#[tokio::test(start_paused = true)]
async fn a_slow_copy_does_not_shorten_the_tombstone_retention() {
    let topic = Fixture::start(manual(), compacted()).await;
    topic.write("a=1 a b=1").await;
    let block_copies = |is_blocked| {
        for node in topic.cluster.ids() {
            topic.cluster.store(node).set_chunks_full(is_blocked && node != topic.leader().core.node());
        }
    };
    block_copies(true);
    let page = topic.leader().compactor.compact(&topic.target.topic, "").await.unwrap();
    sleep(RETENTION).await;
    assert_eq!(topic.read().await, "a@0 -a@1 b@2");
    block_copies(false);
    assert!(topic.resume(page.next_page_token).await.unwrap().is_done);
    // The second rewrite reads the time that the first one has stored.
    for expected in ["-a@1 b@3", "-a@1 b@4"] {
        topic.write("b=2").await;
        assert_eq!(topic.compact_and_read().await, expected);
    }
    sleep(RETENTION).await;
    assert_eq!(topic.compact_and_read().await, "b@4");
}

#[tokio::test(start_paused = true)]
async fn kafka_batches_keep_their_offsets_and_codec_through_two_passes() {
    let topic = Fixture::start(manual(), compacted()).await;
    for codec in Codec::ALL {
        let base = topic.state(Partition::next_offset).get();
        let [kept, replaced, deleted, last] = [1, 2, 3, 4].map(|delta| base + delta);
        topic.write_kafka("a=1 b=1 a=2 c", codec).await;
        assert_eq!(
            topic.compact_and_read().await,
            format!("b@{kept} a@{replaced} -c@{deleted}"),
            "{codec:?}"
        );
        topic.write("a=3").await;
        assert_eq!(topic.compact_and_read().await, format!("b@{kept} -c@{deleted} a@{last}"), "{codec:?}");
        let request = fetch_request(&[(&topic.target.topic, 0, base)]);
        let batch = topic.leader().fetch_kafka(&context(), request).await.remove(0).batches.remove(0);
        assert_eq!((kafka::codec(&batch.body).unwrap(), batch.header.record_count), (codec, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn only_committed_records_supersede_others() {
    for (commit, expected) in [(true, "a@3 -b@4 c@5"), (false, "a@0 b@1 c@5")] {
        let topic = Fixture::start(manual(), compacted()).await;
        topic.write("a=1 b=1 c=1").await;
        let holder = topic.write_in_transaction("t", "a=2 b").await;
        topic.write("c=2").await;
        assert_eq!(topic.compact().await.unwrap().compacted_to, Offset(3));
        assert_eq!(topic.read().await, "a@0 b@1 c@2 a@3 -b@4 c@5");
        topic.end_transaction(holder, commit).await;
        assert_eq!(topic.compact_and_read().await, expected);

        let holder = topic.write_in_transaction("u", "c=3").await;
        topic.end_transaction(holder, false).await;
        assert_eq!(topic.compact_and_read().await, expected, "the new range has only aborted records");
        assert!(topic.state(|state| state.transactions().aborted_between(Offset(0), Offset(7)).is_empty()));
    }
}

#[tokio::test(start_paused = true)]
async fn records_within_the_minimum_lag_are_not_compacted() {
    let settings = TopicSettings { min_compaction_lag: Some(RETENTION / 2), ..compacted() };
    let topic = Fixture::start(manual(), settings).await;
    topic.write("a=1, a=2").await;
    assert_eq!(topic.compact_and_read().await, "a@0 a@1");
    sleep(RETENTION).await;
    topic.write("a=3, a=4").await;
    assert_eq!(topic.compact_and_read().await, "a@1 a@2 a@3");
}

#[tokio::test(start_paused = true)]
async fn records_without_a_key_from_before_the_policy_are_kept() {
    let topic = Fixture::start(manual(), TopicSettings::default()).await;
    topic.write("=1 a=1 =2 a=2").await;
    topic.configure(compacted()).await;
    assert_eq!(topic.compact_and_read().await, "@0 @2 a@3");
    topic.write("a=3").await;
    assert_eq!(topic.compact_and_read().await, "@0 @2 a@4");
}

#[tokio::test(start_paused = true)]
async fn a_request_takes_several_passes_if_the_keys_exceed_the_map() {
    let topic = Fixture::start(small(), compacted()).await;
    topic.write("a= b= c= d= e= f= g= h= i= j=, a= b= c= d= e=, e= f= g= h= i=").await;
    assert_eq!(topic.compact_and_read().await, "j@9 a@10 b@11 c@12 d@13 e@15 f@16 g@17 h@18 i@19");
    assert_eq!(topic.passes("completed"), 3);
}

#[tokio::test(start_paused = true)]
async fn small_chunks_are_joined_and_an_unaffected_chunk_is_not_rewritten() {
    let topic = Fixture::start(manual(), compacted()).await;
    let mut first_ids = Vec::new();
    for (record, chunks) in [("a=1", 1), ("b=1", 2), ("c=1", 2), ("d=1", 2)] {
        topic.write(record).await;
        assert_eq!(topic.compact().await.unwrap().chunks, chunks);
        first_ids.push(topic.state(|state| state.chunks().iter().next().unwrap().id));
    }
    assert_eq!(first_ids[0], first_ids[1]);
    assert_eq!(topic.read().await, "a@0 b@1 c@2 d@3");
}

#[tokio::test(start_paused = true)]
async fn a_kafka_consumer_gets_no_control_batch_without_transactions() {
    let topic = Fixture::start(small(), compacted()).await;
    let value = "x".repeat(100);
    let batches: Vec<String> = (0..16).map(|index| format!("k{}={value}", index % 2 * index)).collect();
    topic.write(&batches.join(",")).await;
    topic.compact().await.unwrap();
    let expected: Vec<u64> = (0..16).filter(|offset| offset % 2 == 1 || *offset == 14).collect();
    for max_bytes in [1, 300, 500, 1 << 20] {
        let (mut position, mut delivered) = (0, Vec::new());
        while position < 16 {
            let request = Request { max_bytes, ..fetch_request(&[(&topic.target.topic, 0, position)]) };
            let response = topic.leader().fetch_kafka(&context(), request).await.remove(0);
            assert!(response.compacted && response.last_stable.get() == 16);
            let (offsets, end) = consume(&response);
            let records: u32 = response.batches.iter().map(|batch| batch.header.record_count).sum();
            assert!(records as usize == offsets.len() && end > position, "{response:?}");
            delivered.extend(offsets);
            position = end;
        }
        assert_eq!(delivered, expected, "{max_bytes} bytes per fetch");
    }
}
