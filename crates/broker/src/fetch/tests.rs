//! On a whole node: memory and disk give the same bytes, waiting ends when there is something, and readers
//! outside the log are told where it is.

pub(crate) mod gaps;
mod rounds;

use super::*;
use crate::admin::{CreateTopic, Trim};
use crate::offsets::{self, Position, Query};
use crate::testing::{Cluster, Node, batch, config, context, create, fetch_request};
use bytes::Bytes;
use flotilla_store::{Store, Write};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{PartitionId, Reason, TopicName};

async fn filled(batches: u64) -> (Node, TopicName) {
    let node = Node::start(config()).await;
    let topic = node.topic("orders", 1, TopicSettings::default()).await;
    for number in 0..batches {
        let value = format!("value {number}");
        node.produce(batch(&topic, &[&value, "and another"], None)).await.unwrap();
    }
    (node, topic)
}

#[tokio::test(start_paused = true)]
async fn memory_and_disk_give_the_same() {
    let (node, topic) = filled(40).await;
    let mut offset = 0;
    while offset < 80 {
        let tail = node.fetch(&topic, offset, Duration::ZERO).await;
        assert!(tail.error.is_none() && tail.next_offset == Offset(80), "{tail:?}");
        offset += 7;
    }
    let from_tail = node.fetch(&topic, 3, Duration::ZERO).await;
    wait_until_stored(&node, 80).await;
    node.forget_tail();
    let from_store = node.fetch(&topic, 3, Duration::ZERO).await;
    assert_eq!(from_tail.batches, from_store.batches);
    assert_eq!(from_tail.batches[0].base_offset, Offset(2), "the batch that holds the offset comes whole");
    assert_eq!(from_store.next_offset, Offset(80));
}

async fn wait_until_stored(node: &Node, end: u64) {
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    let shard = node.broker.core.shard(shard).unwrap();
    flotilla_testkit::eventually("the index rows", || shard.stored_to() >= Offset(end)).await;
}

#[tokio::test(start_paused = true)]
async fn small_answers_go_on_where_the_last_ended() {
    let (node, topic) = filled(20).await;
    for in_memory in [true, false] {
        if !in_memory {
            wait_until_stored(&node, 40).await;
            node.forget_tail();
        }
        let (mut offset, mut rounds) = (0, 0);
        while offset < 40 {
            let request = Request { max_bytes: 1, ..fetch_request(&[(&topic, 0, offset)]) };
            let answer = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
            assert_eq!(answer.batches.len(), 1, "the first batch comes even if it is larger than asked");
            assert_eq!(answer.batches[0].base_offset, Offset(offset));
            offset = answer.next_offset.get();
            rounds += 1;
        }
        assert_eq!(rounds, 20);
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_from_disk_takes_one_look_at_it() {
    let (node, topic) = filled(20).await;
    wait_until_stored(&node, 40).await;
    node.forget_tail();
    let all = node.fetch(&topic, 0, Duration::ZERO).await.batches;
    let store = metrics::SourceLabel { source: "store" };
    let looks = || node.broker.core.metrics.fetch_reads.get_or_create(&store).get();
    assert_eq!((all.len(), looks()), (20, 1));
    for (fit, looked) in [(3, 2), (18, 3)] {
        let max_bytes = 1 + all[..fit].iter().map(FetchedBatch::weight).sum::<usize>();
        let request = Request { max_bytes, ..fetch_request(&[(&topic, 0, 0)]) };
        let answer = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
        assert_eq!((&answer.batches[..], looks()), (&all[..fit], looked));
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_read_ahead_is_given_once_and_only_as_far_as_a_read_would_go() {
    let (node, topic) = filled(20).await;
    wait_until_stored(&node, 40).await;
    node.forget_tail();
    let all = node.fetch(&topic, 10, Duration::ZERO).await.batches;
    let mut ahead = all[..3].to_vec();
    ahead.iter_mut().for_each(|batch| batch.append_time = 1);
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    let read_ahead = || {
        let tell = node.broker.reader.ahead.begin(shard, Offset(10)).unwrap();
        tell.send(source::Stored { batches: ahead.clone(), ..Default::default() }).unwrap();
    };
    read_ahead();
    let answer = node.fetch(&topic, 10, Duration::ZERO).await;
    assert_eq!(answer.batches, [&ahead[..], &all[3..]].concat(), "it goes on behind them");
    assert_eq!(node.fetch(&topic, 10, Duration::ZERO).await.batches, all);

    read_ahead();
    let request = Request { max_bytes: 1, ..fetch_request(&[(&topic, 0, 10)]) };
    let answer = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
    assert_eq!(answer.batches, ahead[..1]);

    read_ahead();
    let trim =
        crate::admin::Trim { topic: topic.clone(), partition: PartitionId(0), before: Some(Offset(12)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    let answer = node.fetch(&topic, 10, Duration::ZERO).await;
    assert!(answer.batches.is_empty(), "they are removed");
    assert_eq!(answer.error.unwrap().reason, Reason::OffsetOutOfRange);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_reader_wakes_when_there_is_something() {
    let (node, topic) = filled(0).await;
    let waiting = node.fetch(&topic, 0, Duration::from_secs(3600));
    let writing = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.produce(batch(&topic, &["x"], None)).await.unwrap();
    };
    let (answer, ()) = tokio::join!(waiting, writing);
    assert_eq!(answer.batches.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn min_bytes_are_waited_for_but_not_beyond_the_time() {
    let (node, topic) = filled(1).await;
    let request = Request {
        min_bytes: 1 << 20,
        max_wait: Duration::from_millis(100),
        ..fetch_request(&[(&topic, 0, 0)])
    };
    let begun = node.broker.core.clock.monotonic();
    let asking = context();
    let fetching = node.broker.fetch(&asking, request);
    let writing = node.produce(batch(&topic, &["more"], None));
    let (answer, _) = tokio::join!(fetching, writing);
    assert!(node.broker.core.clock.monotonic().since(begun) >= Duration::from_millis(100));
    assert_eq!(
        answer.unwrap().partitions[0].batches.len(),
        2,
        "what came while waiting is in the answer, once"
    );
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_takes_no_more_waits_for_nothing() {
    let (node, topic) = filled(5).await;
    let weight = node.fetch(&topic, 0, Duration::ZERO).await.batches[0].weight();
    let most = weight * 2 + weight / 2;
    for (of_all, of_one) in [(most, 0), (0, most)] {
        let mut request = Request {
            min_bytes: most,
            max_bytes: of_all,
            max_wait: Duration::from_secs(20),
            ..fetch_request(&[(&topic, 0, 0)])
        };
        request.partitions[0].max_bytes = of_one;
        let begun = node.broker.core.clock.monotonic();
        let answer = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
        let took = node.broker.core.clock.monotonic().since(begun);
        assert_eq!(answer.next_offset, Offset(4), "two batches fit");
        assert!(took < Duration::from_secs(1), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_read_before_a_trim_is_handed_out() {
    let (node, topic) = filled(1).await;
    let request = fetch_request(&[(&topic, 0, 0)]);
    let (reader, asked) = (&node.broker.reader, request.partitions[0].clone());
    let mut answer = empty(&asked);
    let mut reading = reader
        .begin_reading(&reader.routes(), &request, &asked, &mut answer, flotilla_types::BatchFormat::Native)
        .await
        .expect("it is led here");
    let mut limits = Limits { scan: None, records: None, if_full: crate::memory::IfFull::Wait };
    let mut read_on = async |one_fits| {
        reader.read_on(&mut reading, &mut answer, &request, &mut limits, 1 << 20, one_fits).await.unwrap()
    };
    assert!(read_on(true).await > 0);
    node.produce(batch(&topic, &["c", "d"], None)).await.unwrap();
    let trim = Trim { topic: topic.clone(), partition: PartitionId(0), before: Some(Offset(4)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!(read_on(false).await, 0);
    assert_eq!((answer.batches.len(), answer.next_offset), (1, Offset(2)));
    assert!(is_full(&[answer], &[Some(reading)]), "it is not held any longer");
}

#[tokio::test(start_paused = true)]
async fn records_that_the_store_has_lost_are_an_error_and_no_gap() {
    let (node, topic) = filled(5).await;
    wait_until_stored(&node, 10).await;
    node.forget_tail();
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    let rows = node.store.index_range(shard, Offset(0), 5).unwrap();
    let (upto, index_below) = (rows[1].log_index, rows[2].base_offset);
    let (tell, purged) = tokio::sync::oneshot::channel();
    let purge = Write::Purge { shard, upto, mark: Bytes::new(), index_below };
    node.store.submit(purge, Box::new(move |_| _ = tell.send(())));
    purged.await.unwrap();
    let answer = node.fetch(&topic, 0, Duration::ZERO).await;
    assert_eq!(answer.error.map(|failure| failure.reason), Some(Reason::StorageFailure));
    assert_eq!((answer.batches.len(), answer.next_offset), (0, Offset(0)));
}

#[tokio::test(start_paused = true)]
async fn many_partitions_wait_for_their_elections_together() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let [one, two, three] = cluster.ids()[..] else { panic!("three nodes were started") };
    let many = CreateTopic { partition_count: 8, replication_factor: 3, ..create("orders") };
    let topic = cluster.broker(one).create_topic(&context(), many).await.unwrap().name;
    cluster.kill(two);
    cluster.kill(three);
    let alone = cluster.broker(one);
    let all: Vec<_> = (0..8).map(|partition| (&topic, partition, 0)).collect();
    let ends = |partition| Query {
        topic: topic.clone(),
        partition: PartitionId(partition),
        position: Position::Latest,
    };
    let ends = offsets::Request { queries: (0..8).map(ends).collect(), isolation: Isolation::ReadCommitted };
    for _ in 0..30 {
        let begun = alone.core.clock.monotonic();
        let answers = alone.fetch(&context(), fetch_request(&all)).await.unwrap();
        assert_eq!(alone.list_offsets(&context(), ends.clone()).await.unwrap().len(), 8);
        let took = alone.core.clock.monotonic().since(begun);
        assert!(answers.partitions.len() == 8 && took < Duration::from_secs(2), "{took:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_is_far_ahead_of_its_quota_waits_as_long_as_it_asked_to_and_gets_nothing() {
    let (node, topic) = filled(1).await;
    let reader = node.reader_ahead_by(Duration::from_secs(10)).await;
    for wait in [0, 2] {
        let wait = Duration::from_secs(wait);
        let request = Request { max_wait: wait, ..fetch_request(&[(&topic, 0, 0)]) };
        let begun = node.broker.core.clock.monotonic();
        let answer = node.broker.fetch(&reader, request).await.unwrap().partitions.remove(0);
        let took = node.broker.core.clock.monotonic().since(begun);
        assert!((wait..wait + Duration::from_millis(100)).contains(&took), "{took:?}");
        assert!(answer.error.is_none() && answer.batches.is_empty(), "{answer:?}");
        assert_eq!((answer.next_offset, answer.high_watermark), (Offset(0), Offset(2)));
    }
    let request = Request { max_wait: Duration::from_secs(20), ..fetch_request(&[(&topic, 0, 0)]) };
    let answer = node.broker.fetch(&reader, request).await.unwrap().partitions.remove(0);
    assert_eq!(answer.next_offset, Offset(2), "the quota has room again before the time is over");
}

#[tokio::test(start_paused = true)]
async fn outside_the_log_readers_are_told_where_it_is() {
    let (node, topic) = filled(5).await;
    let answer = node.fetch(&topic, 11, Duration::from_secs(5)).await;
    let failure = answer.error.unwrap();
    assert_eq!(failure.reason, Reason::OffsetOutOfRange);
    assert!(failure.metadata.contains(&("high_watermark", "10".to_owned())), "{failure:?}");
    assert!(failure.metadata.contains(&("log_start_offset", "0".to_owned())));
    let at_end = node.fetch(&topic, 10, Duration::ZERO).await;
    assert!(at_end.error.is_none() && at_end.batches.is_empty() && at_end.next_offset == Offset(10));
}

#[tokio::test(start_paused = true)]
async fn stale_and_future_leader_epochs_are_fenced() {
    let (node, topic) = filled(1).await;
    let now = node.fetch(&topic, 0, Duration::ZERO).await.leader_epoch;
    let asked = |epoch| {
        let mut request = fetch_request(&[(&topic, 0, 0)]);
        request.partitions[0].leader_epoch = Some(epoch);
        request
    };
    for (epoch, reason) in [
        (Term(now.get() + 1), Some(Reason::UnknownLeaderEpoch)),
        (now, None),
        (Term(now.get() - 1), Some(Reason::FencedLeaderEpoch)),
    ] {
        let answer = node.broker.fetch(&context(), asked(epoch)).await.unwrap().partitions.remove(0);
        assert_eq!(answer.error.map(|failure| failure.reason), reason);
    }
}

#[tokio::test(start_paused = true)]
async fn partitions_that_fail_do_not_hold_up_the_others() {
    let (node, topic) = filled(2).await;
    let other = TopicName::new("nothing").unwrap();
    let request = Request {
        max_wait: Duration::from_secs(20),
        ..fetch_request(&[(&other, 0, 0), (&topic, 0, 0), (&topic, 5, 0)])
    };
    let answers = node.broker.fetch(&context(), request).await.unwrap().partitions;
    assert_eq!(answers.iter().map(|answer| answer.error.is_some()).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(answers[1].batches.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_of_nothing_waits_for_nothing() {
    let node = Node::start(config()).await;
    let request = Request { max_wait: Duration::from_secs(20), ..fetch_request(&[]) };
    let begun = node.broker.core.clock.monotonic();
    assert!(node.broker.fetch(&context(), request).await.unwrap().partitions.is_empty());
    assert!(node.broker.core.clock.monotonic().since(begun) < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn draining_ends_the_waiting() {
    let (node, topic) = filled(0).await;
    let waiting = node.fetch(&topic, 0, Duration::from_secs(20));
    let draining = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.broker.core.draining.send_replace(true);
    };
    let both = async { tokio::join!(waiting, draining) };
    tokio::time::timeout(Duration::from_secs(120), both).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn offsets_are_found_by_time_in_memory_and_on_disk() {
    let (node, topic) = filled(3).await;
    node.clock.advance(Duration::from_secs(100));
    let middle = node.broker.core.clock.wall();
    node.produce(batch(&topic, &["late"], None)).await.unwrap();
    let ask = |position| offsets::Request {
        queries: vec![Query { topic: topic.clone(), partition: PartitionId(0), position }],
        isolation: Isolation::ReadCommitted,
    };
    for in_memory in [true, false] {
        if !in_memory {
            wait_until_stored(&node, 7).await;
            node.forget_tail();
        }
        for (position, offset) in [
            (Position::Earliest, Some(0)),
            (Position::Latest, Some(7)),
            (Position::At(0), Some(0)),
            (Position::At(middle), Some(6)),
            (Position::At(middle + 1_000_000), None),
        ] {
            let found = node.broker.list_offsets(&context(), ask(position)).await.unwrap().remove(0);
            assert!(found.error.is_none(), "{found:?}");
            assert_eq!(found.offset, offset.map(Offset), "{position:?} in memory: {in_memory}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn everything_acknowledged_is_there_after_a_restart() {
    let (node, topic) = filled(25).await;
    let before = node.fetch(&topic, 0, Duration::ZERO).await;
    node.broker.shutdown().await;
    let Node { store, .. } = node;
    store.crash();
    let node = Node::start_on(config(), store).await;
    let led = async {
        while node.fetch(&topic, 0, Duration::ZERO).await.error.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), led).await.expect("the partition is led again");
    let after = node.fetch(&topic, 0, Duration::from_secs(1)).await;
    assert_eq!(before.batches, after.batches, "{:?}", after.error);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_returns_no_records_after_its_permission_is_revoked() {
    let node = Node::start(config()).await;
    node.topic("orders", 1, Default::default()).await;
    let (caller, orders) = (node.reader_ahead_by(Duration::ZERO).await, TopicName::new("orders").unwrap());
    let request = Request { max_wait: Duration::from_secs(20), ..fetch_request(&[(&orders, 0, 0)]) };
    let revoke_and_produce = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (resource, operations) = ("topic:*".parse().unwrap(), "read".parse().unwrap());
        let rule = crate::admin::Rule { principal: "billing".to_owned(), resource, operations };
        node.broker.revoke(&crate::testing::administrator(), rule).await.unwrap();
        node.produce(batch(&orders, &["secret"], None)).await.unwrap();
    };
    let (fetched, ()) = tokio::join!(node.broker.fetch(&caller, request), revoke_and_produce);
    assert!(matches!(fetched, Err(Error::Denied(_))), "{fetched:?}");
}
