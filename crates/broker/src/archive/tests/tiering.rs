//! Remote chunks: sealing, the local retention and reads.

use super::site::{DAY, SECOND, Site, keyed, orders, tiered};
use crate::fetch::kafka::tests::consume;
use crate::produce;
use crate::testing::{context, create, fetch_request};
use flotilla_store::bucket::{Cause, Fault, Operation};
use flotilla_testkit::{eventually, until};
use flotilla_types::topic::{Cleanup, Retention, TopicSettings};
use flotilla_types::{NodeId, Offset, TopicName};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn both_apis_and_a_queue_group_read_exactly_the_committed_remote_records() {
    let site = Site::start(3, tiered()).await;
    let mut committed = site.write(20).await;
    site.transact("aborted", Some(false)).await;
    committed.push(site.transact("committed", Some(true)).await);
    site.transact("last", Some(false)).await;
    site.await_remote().await;
    assert!(site.state().await.chunks().len() > 1);
    committed.extend(site.write(2).await);
    assert_eq!(site.read().await, committed);

    let ((leader, shard), mut offsets, mut next) = (site.leader().await, Vec::new(), 0);
    while next < shard.progress().last_stable.get() {
        let fetched = leader.fetch_kafka(&context(), fetch_request(&[(&orders(), 0, next)])).await.remove(0);
        let (read, position) = consume(&fetched);
        assert!(position > next && !fetched.compacted, "{fetched:?}");
        offsets.extend(read);
        next = position;
    }
    assert_eq!(offsets, committed);
    site.create_queue().await;
    assert_eq!(site.work(committed.len()).await, committed);
    for node in site.cluster.ids() {
        let store = &site.cluster.broker(node).core.serving().unwrap().store;
        assert_eq!(store.chunks().list(shard.id()), Ok(Vec::new()));
        until("a purge", async || store.shard_marks(shard.id()).unwrap().purged.is_some()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_bucket_is_reported_and_stops_only_the_local_retention() {
    let site = Site::start(1, tiered()).await;
    for cause in
        [Cause::NoBucket, Cause::Full, Cause::Denied("403".into()), Cause::Unavailable("reset".into())]
    {
        site.fail(Some(cause.clone()));
        let first = site.write(10).await[0];
        site.await_problem(&cause.to_string()).await;
        sleep(20 * SECOND).await;
        assert_eq!(site.state().await.entries_start(), Offset(first), "{cause}");
        site.fail(None);
        site.await_remote().await;
        assert_eq!(site.read().await.len() as u64, first + 10, "{cause}");
    }
    site.fail(Some(Cause::Unavailable("reset".into())));
    site.write(10).await;
    site.configure(TopicSettings { retention: Some(Retention::For(SECOND)), ..tiered() }).await;
    // The retention waits for the archive only while the disk has room.
    site.cluster.store(NodeId(1)).set_disk_bytes(5 << 30);
    site.await_state("the retention", |state| state.log_start() == state.next_offset()).await;
}

#[tokio::test(start_paused = true)]
async fn hanging_uploads_do_not_stop_compaction() {
    let site =
        Site::start(1, TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() }).await;
    let uploads = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&uploads);
    site.bucket.set_faults(move |operation, key| {
        let hangs = operation == Operation::Put && key.contains("/chunks/");
        *counter.lock() += usize::from(hangs);
        Fault { delay: 86_400 * SECOND * u32::from(hangs), ..Fault::default() }
    });
    for name in ["first", "second"] {
        site.create(create(name)).await;
        site.produce(produce::Request { topic: TopicName::new(name).unwrap(), ..keyed(0, None) })
            .await
            .unwrap();
    }
    eventually("both uploads", || *uploads.lock() >= 2).await;
    site.write(9).await;
    site.compact().await;
    assert_eq!(site.read().await, [6, 7, 8]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_chunk_is_named_and_is_never_a_gap() {
    for is_corrupt in [false, true] {
        let site = Site::start(1, tiered()).await;
        site.write(20).await;
        site.await_remote().await;
        site.flush().await;
        let key = site.keys("/chunks/").remove(0);
        site.bucket.with_objects(|objects| {
            let mut content = objects.remove(&key).unwrap().to_vec();
            content[0] ^= 1;
            objects.extend(is_corrupt.then(|| (key.clone(), content.into())));
        });
        let failure = site.try_read().await.unwrap_err();
        assert!(failure.message.contains(&key), "{failure}");
        site.await_problem(&key).await;
        let problems = site.verify().await;
        assert!(problems.len() == 1 && problems[0].contains(&key), "{problems:?}");
        site.write(1).await;
        site.await_remote().await;
    }
}

#[tokio::test(start_paused = true)]
async fn records_stay_in_the_log_for_their_queue_group_and_until_their_chunk_is_intact() {
    let site = Site::start(1, tiered()).await;
    site.create_queue().await;
    let written = site.write(20).await;
    site.await_state("the chunks", |state| state.sealed_to() == state.next_offset()).await;
    site.bucket.with_objects(|objects| objects.retain(|key, _| !key.contains("/chunks/")));
    sleep(10 * SECOND).await;
    assert_eq!(site.state().await.entries_start(), Offset(0));
    assert_eq!(site.work(20).await, written);
    site.await_remote().await;
    assert_eq!(site.read().await, written);
}

#[tokio::test(start_paused = true)]
async fn a_slow_download_outlasts_its_fetch_and_is_not_repeated() {
    // Without further points, no verification reads the chunks.
    let site = Site::start_with(1, tiered(), |archive| archive.interval = DAY).await;
    let written = site.write(3).await;
    site.await_remote().await;
    sleep(5 * SECOND).await;
    let downloads = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&downloads);
    site.bucket.set_faults(move |operation, key| {
        let is_read = operation == Operation::Get && key.contains("/chunks/");
        *counter.lock() += usize::from(is_read);
        Fault { delay: 10 * SECOND * u32::from(is_read), ..Fault::default() }
    });
    assert!(site.try_read().await.unwrap_err().retry_after.is_some());
    assert_eq!(site.read().await, written);
    let chunks = site.state().await.chunks().len();
    assert_eq!(*downloads.lock(), chunks, "one request for each small chunk");
}

#[tokio::test(start_paused = true)]
async fn a_record_in_the_log_and_in_a_chunk_counts_once() {
    let site =
        Site::start(1, TopicSettings { retention_bytes: Some(3500), ..TopicSettings::default() }).await;
    site.write(40).await;
    site.await_state("the chunks", |state| state.sealed_to() == state.next_offset()).await;
    sleep(5 * SECOND).await;
    let state = site.state().await;
    assert!(state.bytes() + state.chunks().remote_bytes() > 3500);
    assert_eq!((state.log_start(), state.bytes()), (Offset(0), state.log_bytes()));
}

#[tokio::test(start_paused = true)]
async fn remote_records_stay_readable_without_the_archive_and_can_be_compacted() {
    let site = Site::start(1, tiered()).await;
    let mut written = site.write(21).await;
    site.await_remote().await;
    site.configure(TopicSettings { archive: Some(false), ..tiered() }).await;
    written.extend(site.write(1).await);
    // Every point with the topic expires.
    sleep(40 * SECOND).await;
    assert_eq!((site.read().await, site.state().await.sealed_to()), (written, Offset(21)));

    site.configure(TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() }).await;
    site.compact().await;
    assert_eq!(site.read().await, [19, 20, 21]);
    assert!(!site.state().await.chunks().has_remote());
    site.flush().await;
    assert_eq!(site.verify().await, Vec::<String>::new());
}
