//! The requests, bytes and simulated time that points, reads and restores need in an old or slow archive.

use super::site::{DAY, SECOND, Site, compacted, keyed, orders, read_restored, record_reads, tiered};
use crate::admin::CreateTopic;
use crate::archive::restore::cluster::RestoreCluster;
use crate::produce;
use crate::testing::{batch_of, body, context, copy_bucket, create, fetch_request, record, restore_store};
use flotilla_testkit::until;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Compression, PartitionId, TopicName};
use std::time::Duration;
use tokio::time::sleep;

const LATENCY: Duration = Duration::from_millis(50);

#[tokio::test(start_paused = true)]
async fn the_requests_of_a_restore_do_not_grow_with_the_points_or_the_seals() {
    let unsealed = TopicSettings { min_compaction_lag: Some(DAY), ..compacted() };
    for settings in [tiered(), TopicSettings::default(), unsealed] {
        let site = Site::start_with(1, settings, |archive| archive.chunk_bytes = ByteSize(1 << 20)).await;
        let mut written = Vec::new();
        for _ in 0..60 {
            written.extend(site.write(1).await);
            sleep(2 * SECOND).await;
        }
        assert_eq!(site.read().await, written);
        let bucket = copy_bucket(&site.lose());
        assert_eq!(read_restored(&bucket).await, written);
        let reads = record_reads(&bucket, LATENCY);
        restore_store(&bucket, RestoreCluster::default(), 8).await.unwrap();
        assert!(reads.lock().len() <= 26, "{:#?}", reads.lock());
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_large_pieces_is_restored() {
    let site = Site::start_with(1, tiered(), |archive| {
        (archive.chunk_bytes, archive.seal_after) = (ByteSize(64 << 20), DAY);
    })
    .await;
    let mut written = Vec::new();
    for bytes in [10, 600_000, 10, 600_000, 600_000, 10, 10, 10, 10, 10, 10, 10, 10] {
        let batch = batch_of(&orders(), &body(&[record(&vec![1; bytes], None)]), 1, Compression::None, None);
        written.push(site.produce(batch).await.unwrap());
        site.flush().await;
    }
    assert_eq!(read_restored(&site.bucket).await, written);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_returns_what_it_has_and_downloads_small_chunks_ahead() {
    let site = Site::start_with(1, tiered(), |archive| archive.interval = DAY).await;
    let (written, local) = (site.write(250).await, TopicName::new("local").unwrap());
    site.await_remote().await;
    site.create(create("local")).await;
    site.produce(produce::Request { topic: local.clone(), ..keyed(0, None) }).await.unwrap();
    let (chunks, broker) = (site.state().await.chunks().len() as u32, site.broker());
    record_reads(&site.bucket, LATENCY);
    let (started, request) =
        (broker.core.clock.monotonic(), || fetch_request(&[(&orders(), 0, 0), (&local, 0, 0)]));
    let elapsed = || broker.core.clock.monotonic().since(started);
    let native = broker.fetch(&context(), request()).await.unwrap().partitions;
    for fetched in [native, broker.fetch_kafka(&context(), request()).await] {
        let counts: Vec<_> =
            fetched.iter().map(|partition| (partition.batches.len(), partition.error.is_some())).collect();
        assert_eq!(counts, [(0, false), (1, false)]);
    }
    assert!(elapsed() < LATENCY);
    assert_eq!(site.try_read().await.unwrap(), written);
    assert!(chunks > 50 && elapsed() < LATENCY * chunks / 8, "{chunks} chunks in {:?}", elapsed());
}

#[tokio::test(start_paused = true)]
async fn many_partitions_that_exceed_the_cache_are_downloaded_about_once() {
    const BATCHES: u64 = 12;
    let site = Site::start_with(1, tiered(), |archive| {
        (archive.interval, archive.chunk_bytes, archive.cache_bytes) =
            (DAY, ByteSize(64 << 20), ByteSize(16 << 20));
    })
    .await;
    site.create(CreateTopic { partition_count: 32, config: tiered(), ..create("wide") }).await;
    let (wide, broker, records) =
        (TopicName::new("wide").unwrap(), site.broker(), body(&[record(&vec![1; 100_000], None)]));
    for partition in (0..32).map(PartitionId) {
        for _ in 0..BATCHES {
            site.produce(produce::Request {
                partition,
                ..batch_of(&wide, &records, 1, Compression::None, None)
            })
            .await
            .unwrap();
        }
    }
    for placed in &broker.routes().topics[&wide].partitions {
        until("the release", async || {
            broker.core.shard(placed.shard).unwrap().progress().entries_start.get() == BATCHES
        })
        .await;
    }
    record_reads(&site.bucket, LATENCY);
    let mut positions: Vec<_> = (0..32).map(|partition| (&wide, partition, 0)).collect();
    while positions.iter().any(|(_, _, offset)| *offset < BATCHES) {
        let mut request = fetch_request(&positions);
        request.partitions.iter_mut().for_each(|partition| partition.max_bytes = 150_000);
        for (position, fetched) in
            positions.iter_mut().zip(broker.fetch(&context(), request).await.unwrap().partitions)
        {
            assert_eq!(fetched.error, None);
            position.2 = fetched.next_offset.get();
        }
    }
    let percent = 100 * broker.core.metrics.archive_downloaded_bytes.get() / (32 * BATCHES * 100_000);
    assert!((100..110).contains(&percent), "{percent}%");
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_causes_no_further_hold() {
    let site = Site::start_with(3, TopicSettings::default(), |archive| archive.interval = DAY).await;
    site.flush().await;
    let broker = site.cluster.broker(site.broker().routes().controller.unwrap().0);
    let slow = site.cluster.ids().into_iter().find(|node| *node != broker.node()).unwrap();
    for leader in [broker.node(), slow] {
        for placed in broker.routes().placed() {
            let led = site.cluster.brokers().find_map(|broker| broker.core.led(placed.shard)).unwrap();
            led.transfer_leadership(leader).await.unwrap();
        }
        for round_trip in [70, 300, 600].map(Duration::from_millis) {
            site.cluster.delay_requests(slow, round_trip / 2);
            // The first cut measures the latency.
            broker.archiver.cut().await.unwrap();
            let (started, cut) = (broker.core.clock.monotonic(), broker.archiver.cut().await.unwrap());
            let elapsed = || broker.core.clock.monotonic().since(started);
            let limit = if leader == slow { 2 * round_trip } else { LATENCY } + Duration::from_millis(10);
            assert!(elapsed() <= limit, "{:?} with {round_trip:?} and leader {leader}", elapsed());
            assert!(cut.sources.values().all(Result::is_ok));
        }
    }
}
