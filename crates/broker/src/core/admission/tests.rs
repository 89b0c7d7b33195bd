//! Bounds hold, are given back, and shed by age only where there is a queue.

use super::*;

fn admission(shard_batches: u32) -> Admission {
    let config = Config {
        produce_in_flight_bytes: ByteSize(1000),
        produce_in_flight_shard_bytes: ByteSize(600),
        produce_in_flight_shard_batches: shard_batches,
        admission_wait: Duration::from_millis(10),
        ..Config::default()
    };
    Admission::new(&config, Metrics::default())
}

fn at(ms: u64) -> impl Fn() -> Monotonic {
    move || Monotonic(Duration::from_millis(ms))
}

#[tokio::test]
async fn a_full_node_sheds_and_recovers() {
    let admission = admission(10);
    let first = admission.admit(800, Duration::MAX).await.unwrap();
    let refused = admission.admit(300, Duration::MAX).await.unwrap_err();
    assert_eq!(refused.limit, "1000", "{refused}");
    assert_eq!(admission.in_flight(), 800);
    drop(first);
    assert_eq!(admission.in_flight(), 0);
    assert!(admission.admit(300, Duration::MAX).await.is_ok());
    assert_eq!(admission.metrics.produce_in_flight_bytes.get(), 0);
}

#[tokio::test]
async fn a_waiting_batch_gets_the_room_that_comes_free() {
    let admission = Arc::new(admission(10));
    let first = admission.admit(1000, Duration::MAX).await.unwrap();
    let (second, ()) = tokio::join!(admission.admit(10, Duration::MAX), async {
        tokio::task::yield_now().await;
        drop(first);
    });
    assert!(second.is_ok());
}

#[tokio::test]
async fn one_partition_cannot_take_the_nodes_room() {
    let admission = admission(2);
    let shard = ShardId(1024);
    let first = admission.enter(shard, 500, Duration::MAX, at(0)).await.unwrap();
    assert!(admission.enter(shard, 500, Duration::MAX, at(0)).await.is_err());
    let _second = admission.enter(shard, 1, Duration::MAX, at(0)).await.unwrap();
    assert!(admission.enter(shard, 1, Duration::MAX, at(0)).await.is_err(), "two batches at most");
    assert!(admission.enter(ShardId(1025), 500, Duration::MAX, at(0)).await.is_ok());
    drop(first);
    assert!(admission.enter(shard, 500, Duration::MAX, at(0)).await.is_ok());
}

#[tokio::test]
async fn an_old_queue_sheds_but_a_lone_old_batch_does_not() {
    let admission = admission(64);
    let shard = ShardId(1024);
    let mut permits = vec![admission.enter(shard, 1, Duration::MAX, at(0)).await.unwrap()];
    assert!(admission.enter(shard, 1, Duration::MAX, at(10_000)).await.is_ok());
    for _ in 0..8 {
        permits.push(admission.enter(shard, 1, Duration::MAX, at(400)).await.unwrap());
    }
    assert!(admission.enter(shard, 1, Duration::MAX, at(501)).await.is_err());
    permits.remove(0);
    assert!(admission.enter(shard, 1, Duration::MAX, at(501)).await.is_ok());
}

#[tokio::test]
async fn a_backlog_of_old_batches_sheds_only_once_it_stops_advancing() {
    let admission = admission(64);
    let shard = ShardId(1024);
    let mut permits = Vec::new();
    for _ in 0..20 {
        permits.push(admission.enter(shard, 1, Duration::MAX, at(0)).await.unwrap());
    }
    for ms in [400, 800, 1_200, 1_600] {
        permits.remove(0);
        assert!(admission.enter(shard, 1, Duration::MAX, at(ms)).await.is_ok(), "{ms} ms");
    }
    assert!(admission.enter(shard, 1, Duration::MAX, at(2_100)).await.is_ok());
    assert!(admission.enter(shard, 1, Duration::MAX, at(2_101)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn requests_wait_at_every_limit_while_the_queue_advances() {
    const INTERVALS: usize = capacity::INTERVALS_MAX as usize;
    // Each request takes the whole limit. The queue advances in each interval of 10 ms unless a request takes longer.
    for (limit, shard_batches) in [("node bytes", 64), ("partition bytes", 64), ("partition batches", 1)] {
        for (hold_ms, requests, expected) in [(8, 10, 10), (15, 10, 1), (9, 40, INTERVALS * 10 / 9 + 1)] {
            let admission = &admission(shard_batches);
            let request = || async move {
                let _permits = match limit {
                    "node bytes" => (Some(admission.admit(1000, Duration::MAX).await?), None),
                    "partition bytes" => {
                        (None, Some(admission.enter(ShardId(1024), 600, Duration::MAX, at(0)).await?))
                    }
                    _ => (None, Some(admission.enter(ShardId(1024), 1, Duration::MAX, at(0)).await?)),
                };
                tokio::time::sleep(Duration::from_millis(hold_ms)).await;
                Ok::<_, Overloaded>(())
            };
            let results = futures::future::join_all((0..requests).map(|_| request())).await;
            let admitted = results.iter().filter(|result| result.is_ok()).count();
            assert_eq!(admitted, expected, "{limit}, {requests} requests of {hold_ms} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_ends_the_wait_at_every_limit_and_counts_as_shedding() {
    let timeout = Duration::from_millis(28);
    for (bound, shard_batches) in [("node_bytes", 64), ("shard_bytes", 64), ("shard_batches", 1)] {
        let admission = &admission(shard_batches);
        let request = || async move {
            let _permits = match bound {
                "node_bytes" => (Some(admission.admit(1000, timeout).await?), None),
                "shard_bytes" => (None, Some(admission.enter(ShardId(1024), 600, timeout, at(0)).await?)),
                _ => (None, Some(admission.enter(ShardId(1024), 1, timeout, at(0)).await?)),
            };
            tokio::time::sleep(Duration::from_millis(8)).await;
            Ok::<_, Overloaded>(())
        };
        let results = futures::future::join_all((0..10).map(|_| request())).await;
        let admitted = results.iter().filter(|result| result.is_ok()).count();
        let shed =
            admission.metrics.shed.get_or_create(&crate::telemetry::metrics::BoundLabel { bound }).get();
        assert_eq!((admitted, shed), (4, 6), "{bound}");
    }
}
