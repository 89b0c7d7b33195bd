//! Which record goes out when: delays, expiry, keys, records that fail often, transactions.

use super::*;
use crate::transactions::{Holder, InitProducer};
use flotilla_types::{Clock, ProducerStamp, Sequence, TransactionalId};

/// Field of a record's key.
const KEY: u64 = 3;

fn with_number(field: u64, number: i64) -> Vec<u8> {
    let mut made = Vec::new();
    record::add_number(&mut made, field, number);
    made
}

#[tokio::test(start_paused = true)]
async fn producers_say_when_a_record_may_go_out_and_until_when() {
    let node = node_with(&[]).await;
    let now = node.clock.wall();
    let later = with_number(record::field::DELIVER_AT_MS, now + 10_000);
    let over = with_number(record::field::EXPIRE_AT_MS, now - 1);
    append(&node, &[later, over, Vec::new()]).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [2]);
    assert_eq!(offsets(&take(&node.broker, 10).await), [0]);
    assert!(node.clock.wall() >= now + 10_000);
    let dead = until_letters(&node.broker, 1).await;
    assert_eq!((dead[0].offset, dead[0].known_cause()), (Offset(1), Some(Cause::Expired)));
    assert_eq!((dead[0].attempts, dead[0].first_delivery), (0, None));
}

#[tokio::test(start_paused = true)]
async fn delays_end_although_the_clock_was_set_back() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    node.clock.set_back(Duration::from_secs(24 * 3600));
    let delay = Duration::from_secs(10);
    let retry = Settlement { delay: Some(delay), ..says(&held, Outcome::Retry) };
    assert_eq!(settle(&node.broker, retry).await, None);
    let begun = node.clock.monotonic();
    take(&node.broker, 1).await;
    let waited = node.clock.monotonic().since(begun);
    assert!((delay..3 * delay).contains(&waited), "{waited:?}: not before its end, and not a day later");
}

#[tokio::test(start_paused = true)]
async fn records_of_a_key_follow_each_other_also_over_retries() {
    let node = node_with(&[]).await;
    configure(&node.broker, Policy { order_by_key: true, ..Policy::default() }).await;
    let keyed = |key: &str| {
        let mut made = Vec::new();
        record::add_bytes(&mut made, KEY, key.as_bytes());
        made
    };
    append(&node, &["x", "x", "y", "x"].map(keyed)).await;
    let first = take(&node.broker, 10).await;
    assert_eq!(offsets(&first), [0, 2]);
    let retry = Settlement { delay: Some(Duration::from_secs(1)), ..says(&first[0], Outcome::Retry) };
    assert_eq!(settle(&node.broker, retry).await, None);
    for expected in [0, 1, 3] {
        let next = take(&node.broker, 10).await;
        assert_eq!(offsets(&next), [expected]);
        assert_eq!(settle(&node.broker, says(&next[0], Outcome::Acknowledge)).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_is_delivered_alone_after_three_expired_leases() {
    let node = node_with(&["bad", "good", "good"]).await;
    for _ in 0..3 {
        let bad = take(&node.broker, 1).await.remove(0);
        assert_eq!(bad.offset, Offset(0));
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    assert_eq!(offsets(&take(&node.broker, 10).await), [0]);
    assert_eq!(offsets(&take(&node.broker, 10).await), [1, 2], "other workers go on");
}

#[tokio::test(start_paused = true)]
async fn records_of_aborted_transactions_go_to_no_worker() {
    let node = node_with(&["a"]).await;
    let id = TransactionalId::new("copier").unwrap();
    let started = async || {
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        node.broker.init_transactional(&context(), init).await.ok()
    };
    let (mut producer, mut epoch) = until("a coordinator", started).await;
    for (commits, free) in [(false, vec![0]), (true, vec![])] {
        let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
        let appended = async || {
            let mut request = batch(&topic(), &["b", "c"], Some(stamp));
            request.transactional_id = Some(id.clone());
            request.header.transactional = true;
            request.has_checksum = false;
            node.produce(request).await.ok()
        };
        until("a place in the log", appended).await;
        assert_eq!(take_now(&node.broker).await, free, "what is not decided stays");
        let holder = Holder { id: id.clone(), producer, epoch };
        (producer, epoch) = node.broker.end_transaction(&context(), holder, commits).await.unwrap();
    }
    let taken = take(&node.broker, 10).await;
    assert_eq!(offsets(&taken), [3, 4]);
}

#[tokio::test(start_paused = true)]
async fn partitions_are_not_added_while_a_group_with_key_order_has_unsettled_records() {
    let delayed = Some(Duration::from_secs(3_600));
    // Whether the group orders by key, what a worker has done with the record, and whether the update is refused.
    for (order_by_key, outcome, is_refused) in [
        (true, None, true),
        (true, Some((Outcome::Extend, None)), true),
        (true, Some((Outcome::Retry, delayed)), true),
        (true, Some((Outcome::Acknowledge, None)), false),
        (false, None, false),
    ] {
        let node = node_with(&["a"]).await;
        configure(&node.broker, Policy { order_by_key, ..Policy::default() }).await;
        if let Some((outcome, delay)) = outcome {
            let held = take(&node.broker, 1).await.remove(0);
            assert_eq!(settle(&node.broker, Settlement { delay, ..says(&held, outcome) }).await, None);
        }
        for (partition_count, validate_only) in [(1, false), (6, true), (6, false)] {
            let update = crate::admin::UpdateTopic {
                name: topic(),
                id: None,
                fields: vec!["partition_count".to_owned()],
                config: TopicSettings::default(),
                labels: BTreeMap::new(),
                partition_count,
                replication_factor: 0,
                validate_only,
            };
            let refusal =
                node.broker.update_topic(&context(), update).await.err().map(|error| error.describe());
            assert_eq!(refusal.is_some(), is_refused && partition_count > 1, "{outcome:?}: {refusal:?}");
            if let Some(refusal) = refusal {
                assert_eq!(refusal.reason, Reason::InvalidArgument);
                assert!(
                    refusal.message.contains("group workers orders by key and has 1 unsettled"),
                    "{refusal:?}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_follows_its_key_to_an_added_partition() {
    use super::backlogs::{add_partition_with, node_after};
    use super::filters::keyed;
    use flotilla_filter::key_hash::partition_for;
    let key_in = |partition| {
        (0..100).map(|n| format!("k{n}")).find(|key| partition_for(key.as_bytes(), 2).get() == partition)
    };
    // Whether the group orders by key, the key's new partition, the destination, and the partition of the replayed job.
    for (order_by_key, moves_to, to, expected) in [
        (true, 1, ReplayTo::Topic, Some(1)),
        (true, 1, ReplayTo::Group, None),
        (true, 0, ReplayTo::Topic, Some(0)),
        (true, 0, ReplayTo::Group, Some(0)),
        (false, 1, ReplayTo::Topic, Some(0)),
        (false, 1, ReplayTo::Group, Some(0)),
    ] {
        for copy_value in [true, false] {
            let case = format!("{order_by_key} {moves_to} {to:?} {copy_value}");
            let node = node_after(Policy { order_by_key, copy_value, ..Policy::default() }, &[]).await;
            let broker = &node.broker;
            append(&node, &[keyed(&key_in(moves_to).unwrap())]).await;
            assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Reject)).await, None);
            until_letters(broker, 1).await;
            until("no job", async || super::backlogs::summary(broker).await.depth.total() == 0).await;
            add_partition_with(&node, Vec::new()).await;
            assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Acknowledge)).await, None);

            let selection =
                LetterSelection { group: group(), topic: topic(), filter: String::new(), offsets: vec![] };
            let mut run = broker.replay_dead_letters(&context(), selection, to, None, false).await.unwrap();
            assert_eq!(run.next().await.unwrap().unwrap().done, u64::from(expected.is_some()), "{case}");
            match expected {
                Some(partition) => {
                    assert_eq!(take(broker, 1).await[0].partition, PartitionId(partition), "{case}");
                }
                None => {
                    assert!(run.failures().any(|(cause, _)| cause.ends_with("republish instead")), "{case}");
                }
            }
        }
    }
}
