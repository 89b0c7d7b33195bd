//! A record does not reach its delivery limit because of another record.

use super::departure::connect;
use super::*;
use crate::tests::metadata::connect_to_cluster;
use flotilla_broker::testing::Cluster;
use flotilla_types::{FeatureLevel, PartitionId};

const RECORDS: i64 = 50;
const BAD: i64 = 25;

/// A consumer of [`RECORDS`] records.
async fn start(configs: &[GroupConfig]) -> Consumer {
    let mut consumer = Consumer::join(&[configs, &[EARLIEST]].concat()).await;
    let records = vec![(0, "a"); RECORDS as usize - 5];
    assert_eq!(consumer.client.produce(&produce_request(0, batch_of(&records, None))).await, (0, 5));
    consumer
}

/// A circuit breaker would add its probes to the polls.
async fn disable_breaker(consumer: &Consumer) {
    let changes = vec![Setting::CircuitBreaker(Some(false))];
    consumer.node.broker.change_queue_settings(&testing::context(), &group_id(), changes).await.unwrap();
}

/// Releases each poll that has the bad record, until ten polls are empty. Returns the accepted offsets, and the sizes of the
/// released polls.
async fn consume(consumer: &mut Consumer) -> (Vec<i64>, Vec<usize>) {
    let (mut accepted, mut sizes, mut acks, mut empty) = (Vec::new(), Vec::new(), Vec::<Ack<'_>>::new(), 0);
    while empty < 10 {
        let request =
            consumer.next(&acks).with_max_records(500).with_max_bytes(1 << 20).with_max_wait_ms(1_000);
        let (code, acquired) = read(&consumer.client.call(1, &request).await);
        assert_eq!(code, 0);
        let offsets: Vec<i64> = acquired.iter().map(|(offset, _)| *offset).collect();
        let kind: &[i8] = if offsets.contains(&BAD) { &[RELEASE] } else { &[ACCEPT] };
        acks = offsets.iter().map(|offset| (*offset, *offset, kind)).collect();
        empty = if offsets.is_empty() { empty + 1 } else { 0 };
        if kind == [RELEASE] { sizes.push(offsets.len()) } else { accepted.extend(offsets) }
    }
    accepted.sort_unstable();
    (accepted, sizes)
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_releases_whole_polls_processes_every_healthy_record() {
    const LIMIT: &str = "share.delivery.count.limit";
    let cases: [(&[GroupConfig], Option<&[usize]>); 6] = [
        (&[], Some(&[50, 50, 50, 25, 1])),
        (&[(LIMIT, "10")], Some(&[50, 50, 50, 50, 50, 25, 12, 6, 3, 1])),
        (&[(LIMIT, "3")], Some(&[50, 50, 1])),
        (&[(LIMIT, "2")], Some(&[50, 1])),
        (&[(LIMIT, "1")], Some(&[1])),
        (&[("share.release.backoff.ms", "500")], None),
    ];
    for (configs, expected) in cases {
        let healthy: Vec<_> = (0..RECORDS).filter(|offset| *offset != BAD).collect();
        assert_eq!(consume(&mut start(configs).await).await.0, healthy, "{configs:?}");
        let mut consumer = start(configs).await;
        disable_breaker(&consumer).await;
        let (accepted, sizes) = consume(&mut consumer).await;
        assert_eq!(accepted, healthy, "{configs:?}");
        assert!(
            expected.is_none_or(|expected| sizes == expected) && sizes.ends_with(&[1]),
            "{configs:?} {sizes:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_last_attempt_after_failures_in_other_workers_is_repeated_alone() {
    use flotilla_broker::queue::{Outcome, Settlement};
    let mut consumer = start(&[("share.delivery.count.limit", "2")]).await;
    disable_breaker(&consumer).await;
    let (broker, context, topic) = (&consumer.node.broker, testing::context(), testing::create(TOPIC).name);
    let pull =
        Pull { group: group_id(), topic, max_records: 50, max_wait: SECOND, side: Side::Stable, lease: None };
    let failed = broker.pull(&context, pull).await.unwrap().into_iter().map(|delivery| Settlement {
        id: delivery.id,
        outcome: Outcome::Retry,
        delay: None,
        reason: "failed".to_owned(),
        unprocessed: false,
    });
    assert_eq!(broker.settle(&context, &group_id(), failed.collect()).await.unwrap(), vec![None; 50]);
    let (accepted, sizes) = consume(&mut consumer).await;
    assert_eq!((accepted.len(), sizes), (49, vec![50, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_record_that_makes_its_consumer_close_reaches_the_limit_without_its_neighbors() {
    let mut consumer = Consumer::from_start().await;
    let (mut counts, mut accepted) = (Vec::new(), Vec::new());
    for _ in 0..15 {
        consumer.epoch = 0;
        let mut acks: Vec<Ack<'_>> = Vec::new();
        for (offset, count) in consumer.fetch(&[]).await.1 {
            if offset == 0 {
                counts.push(count);
                break;
            }
            accepted.push(offset);
            acks.push((offset, offset, &[ACCEPT]));
        }
        assert_eq!(
            read(&consumer.client.call(1, &share_fetch(consumer.topic, -1, &acks)).await),
            (0, vec![])
        );
    }
    accepted.sort_unstable();
    assert_eq!((counts, accepted), (vec![1, 2, 3, 4, 5], vec![1, 2, 3, 4]));
}

#[tokio::test(start_paused = true)]
async fn an_only_attempt_is_polled_alone_and_its_leaders_take_turns() {
    const OTHER: &str = "other";
    let cluster = Cluster::start(3, |_| {}).await;
    eventually("the feature level", || {
        cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))
    })
    .await;
    let (first, session) = connect_to_cluster(&cluster, true).await;
    let (broker, context) = (cluster.broker(first), testing::context());
    let create = flotilla_broker::admin::CreateTopic { replication_factor: 3, ..testing::create(OTHER) };
    broker.create_topic(&context, create).await.unwrap();
    let leader = || Some(broker.routes().topics.get(OTHER)?.partitions[0].leader?.0);
    eventually("a leader", || leader().is_some()).await;
    if leader() == Some(first) {
        broker
            .transfer_leadership(&context, &testing::create(OTHER).name, PartitionId(0), None)
            .await
            .unwrap();
        eventually("another leader", || leader().is_some_and(|node| node != first)).await;
    }
    let mut member = connect(&cluster, cluster.coordinator(&group_id()).await).await;
    for (key, value) in [EARLIEST, ("share.delivery.count.limit", "1")] {
        assert_eq!(configure(&mut member, key, value).await, 0);
    }
    let mut sessions = [session, connect(&cluster, leader().unwrap()).await];
    for (session, topic) in sessions.iter_mut().zip([TOPIC, OTHER]) {
        let mut request = produce_request(0, batch_of(&vec![(0, "a"); RECORDS as usize], None));
        request.topic_data[0].name = name(topic);
        assert_eq!(session.produce(&request).await, (0, 0));
    }
    let topics =
        [subscribe(&mut member, &[TOPIC, OTHER]).await, subscribe(&mut member, &[OTHER, TOPIC]).await];

    // Like Java's consumer, it fetches from both nodes at once. Each record is held until the next fetch at its node.
    let (held, order) = (&std::cell::Cell::new(false), &std::cell::RefCell::new(Vec::new()));
    let consumers = sessions.iter_mut().zip(topics).map(|(session, topic)| async move {
        let (mut accepted, mut acks) = (Vec::new(), Vec::<Ack<'_>>::new());
        for epoch in 0..1_000 {
            let (code, acquired) = read(&session.call(1, &share_fetch(topic, epoch, &acks)).await);
            assert_eq!(code, 0);
            acks.clear();
            if accepted.len() == RECORDS as usize {
                break;
            }
            for (offset, count) in acquired {
                assert!(!held.replace(true), "two records could share a poll");
                sleep(Duration::from_millis(50)).await;
                held.set(false);
                order.borrow_mut().push(topic);
                accepted.push((offset, count));
                acks.push((offset, offset, &[ACCEPT]));
            }
        }
        accepted
    });
    for mut accepted in futures::future::join_all(consumers).await {
        accepted.sort_unstable();
        assert_eq!(accepted, (0..RECORDS).map(|offset| (offset, 1)).collect::<Vec<_>>());
    }
    let order = order.take();
    assert!(topics.iter().all(|topic| order[..RECORDS as usize / 2].contains(topic)), "{order:?}");
}
