//! Each config of a share group has its effect.

use super::*;
use flotilla_types::Clock;
use flotilla_types::record::kafka::testing::batch as timed_batch;

#[tokio::test(start_paused = true)]
async fn configs_are_validated_and_read_back() {
    let mut consumer = Consumer::join(&[("share.delivery.count.limit", "7")]).await;
    for (key, value) in [
        ("share.delivery.count.limit", "0"),
        ("share.isolation.level", "read_uncommitted"),
        ("share.retention.hold.enable", "yes"),
        ("errors.deadletterqueue.enable", ""),
        ("share.unknown", "1"),
    ] {
        assert_eq!(configure(&mut consumer.client, key, value).await, 40, "{key}");
    }
    for (key, value) in [
        ("share.delivery.count.limit", "7"),
        ("share.release.backoff.mode", "off"),
        ("share.retention.hold.enable", "true"),
        ("errors.deadletterqueue.enable", "true"),
    ] {
        assert_eq!(config_value(&mut consumer.client, key).await, value, "{key}");
    }
    let group = consumer.node.broker.get_queue_group(&testing::context(), &group_id()).await;
    assert_eq!(group.unwrap().unwrap().policy.max_deliveries, 7);
}

#[tokio::test(start_paused = true)]
async fn a_duration_selects_the_start_by_the_timestamps_of_the_records() {
    for (reset, start) in
        [("by_duration:PT3H", 0), ("by_duration:PT1H", 1), ("by_duration:PT1M", 3), ("latest", 3)]
    {
        let mut consumer = Consumer::start().await;
        let now = consumer.node.clock.wall();
        for minutes in [120, 30, 90] {
            let batch = timed_batch(&["a"], now - minutes * 60_000, None).to_vec();
            assert_eq!(consumer.client.produce(&produce_request(0, batch)).await.0, 0);
        }
        sleep(SECOND).await;
        consumer.configure((EARLIEST.0, reset)).await;
        consumer.subscribe(&[TOPIC]).await;
        assert_eq!(consumer.fetch(&[]).await, (0, (start..3).map(|offset| (offset, 1)).collect()), "{reset}");
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_can_be_disabled() {
    for (enable, code) in [("true", 0), ("false", INVALID_RECORD_STATE)] {
        let mut consumer = Consumer::join(&[EARLIEST, ("share.renew.acknowledge.enable", enable)]).await;
        consumer.fetch(&[]).await;
        assert_eq!(read(&consumer.renew(0).await).0, code);
        assert_eq!(consumer.fetch(&[(0, 4, &[ACCEPT])]).await, (0, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_reports_the_lock_duration_of_its_records() {
    let mut consumer = Consumer::join(&[]).await;
    let (request, mut admin) = (consumer.next(&[]).with_max_wait_ms(10_000), consumer.client.another());
    let waiting = consumer.client.send(1, &request).await;
    sleep(SECOND).await;
    assert_eq!(configure(&mut admin, "share.record.lock.duration.ms", "25000").await, 0);
    assert_eq!(admin.produce(&produce_request(0, batch("f"))).await, (0, 5));
    let response = consumer.client.receive::<ShareFetchRequest>(1, waiting).await;
    assert_eq!((read(&response).1, response.acquisition_lock_timeout_ms), (vec![(5, 1)], 25_000));
}

#[tokio::test(start_paused = true)]
async fn heartbeats_follow_the_interval_and_the_session_timeout() {
    for (interval, session, expected_ms, survives) in [
        ("5000", "45000", 5_000, true),
        ("15000", "60000", 15_000, true),
        ("15000", "9000", 3_000, false),
        ("0", "0", 100, false),
    ] {
        let mut consumer = Consumer::join(&[
            ("share.heartbeat.interval.ms", interval),
            ("share.session.timeout.ms", session),
        ])
        .await;
        assert_eq!(consumer.client.call(1, &heartbeat(1)).await.heartbeat_interval_ms, expected_ms);
        sleep(40 * SECOND).await;
        assert_eq!(consumer.client.call(1, &heartbeat(1)).await.error_code == 0, survives, "{session}");
    }
    let mut consumer = Consumer::start().await;
    for (interval, expected_ms) in [("3000", 3_000), ("60000", 5_000)] {
        consumer.configure(("consumer.heartbeat.interval.ms", interval)).await;
        let join = consumers::join("a").with_group_id(groups::id(GROUP));
        assert_eq!(consumer.client.call(1, &join).await.heartbeat_interval_ms, expected_ms);
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_partition_has_no_start_offset() {
    let mut consumer = Consumer::from_start().await;
    let described = consumer.client.call(0, &describe_offsets()).await.groups.remove(0).topics.remove(0);
    assert_eq!(
        described.partitions.iter().map(|partition| partition.start_offset).collect::<Vec<_>>(),
        [0, -1, -1]
    );
}
