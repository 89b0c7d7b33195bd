//! A restored cluster does not reuse the offsets of lost records.

use super::restores::{finish, restore};
use super::site::{SECOND, Site, compacted, orders, tiered, workers};
use crate::admin::Trim;
use crate::fetch::{Isolation, first_lost_offset, offsets};
use crate::gateway::{Read, ReadLimits};
use crate::groups::{CommitOffsets, Seek, SeekTo};
use crate::queue::JobState;
use crate::testing::{context, copy_bucket, fetch_request, offset_commit};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{GroupId, Offset, PartitionId};
use std::time::Duration;
use tokio::time::sleep;

/// Restores the offsets 0 to 2, and loses 3 to 5.
async fn restored(config: TopicSettings) -> Site {
    let site = Site::start_with(1, config.clone(), |_| {}).await;
    if config == TopicSettings::default() {
        site.create_queue().await;
    }
    site.write(3).await;
    let offsets = vec![offset_commit("orders", 0, 1)];
    let commit = CommitOffsets {
        group: GroupId::new("billing").unwrap(),
        member: None,
        number: 0,
        transaction: None,
        offsets,
    };
    assert_eq!(site.broker().commit_offsets(&context(), commit).await.unwrap(), []);
    site.flush().await;
    let (bucket, source) = (copy_bucket(&site.bucket), site.broker().cluster().0.as_u128());
    assert_eq!(site.write(3).await, [3, 4, 5]);
    site.lose();
    let site = restore(bucket, source).await;
    finish(&site, None).await;
    site
}

/// The offsets of the batches, or the first lost offset, for the native protocol and for Kafka's.
async fn fetch(site: &Site, position: u64) -> Result<Vec<u64>, Option<Offset>> {
    let request = fetch_request(&[(&orders(), 0, position)]);
    let native = site.broker().fetch(&context(), request.clone()).await.unwrap().partitions.remove(0);
    let kafka = site.broker().fetch_kafka(&context(), request).await.remove(0);
    let [native, kafka] = [native, kafka].map(|fetched| match fetched.error {
        Some(failure) => Err(first_lost_offset(&failure)),
        None => Ok(fetched.batches.iter().map(|batch| batch.base_offset.get()).collect()),
    });
    assert_eq!(native, kafka, "at {position}");
    native
}

#[tokio::test(start_paused = true)]
async fn a_lost_position_names_no_other_record() {
    let site = restored(TopicSettings::default()).await;
    assert_eq!((site.state().await.next_offset(), fetch(&site, 5).await), (Offset(3), Err(None)));
    let new = site.write(4).await;
    for (position, expected) in [
        (3, Ok(new.clone())),
        (4, Err(Some(Offset(3)))),
        (6, Err(Some(Offset(3)))),
        (new[0] - 10, Ok(new.clone())),
    ] {
        assert_eq!(fetch(&site, position).await, expected, "at {position}");
    }
    let broker = site.broker();
    for (offset, state) in
        [(2, JobState::Waiting), (3, JobState::Unknown), (5, JobState::Unknown), (new[0], JobState::Waiting)]
    {
        let job = broker.get_job(&context(), &workers(), &orders(), (PartitionId(0), Offset(offset))).await;
        assert_eq!(job.unwrap().state, state, "job {offset}");
    }
    let lags = broker.group_lags(&context()).await.unwrap().groups;
    assert_eq!(
        lags.iter().map(|lag| (lag.group.as_str(), lag.records)).collect::<Vec<_>>(),
        [("billing", 6), ("workers", 7)]
    );
    assert_eq!(site.work(7).await, [&[0, 1, 2], &new[..]].concat());

    // A reader at the old end has missed nothing if only the old records are deleted.
    let trim = vec![Trim { topic: orders(), partition: PartitionId(0), before: Some(Offset(new[0])) }];
    assert!(broker.trim(&context(), trim).await.unwrap().is_empty());
    assert_eq!(fetch(&site, 3).await, Ok(new));
}

#[tokio::test(start_paused = true)]
async fn relative_positions_and_counts_omit_the_skipped_offsets() {
    let site = restored(TopicSettings::default()).await;
    let (all, broker) = ([vec![0, 1, 2], site.write(3).await].concat(), site.broker());
    for (from, first) in [("-2", 4), ("-3", 3), ("-5", 1), ("-9", 0), ("+2", 2), ("+3", 3), ("+4", 4)] {
        let read = Read {
            topic: orders(),
            partition: None,
            cursor: String::new(),
            from: from.to_owned(),
            max_records: 0,
            max_wait: Duration::ZERO,
            filter: None,
            limits: ReadLimits::default(),
        };
        let records = broker.read_records(&context(), read).await.unwrap().records;
        assert_eq!(
            records.iter().map(|record| record.offset.get()).collect::<Vec<_>>(),
            all[first..],
            "{from}"
        );
    }
    // The group has committed offset 1.
    for (by, expected) in [(4, all[5]), (-3, all[2]), (-9, 0)] {
        let (group, to) = (GroupId::new("billing").unwrap(), SeekTo::ShiftBy(by));
        let seek = Seek { group, partitions: vec![("orders".to_owned(), 0)], to, validate_only: false };
        assert_eq!(broker.seek_group(&context(), seek).await.unwrap().moves[0].to, expected, "by {by}");
    }
    // The CLI and the console compute their positions from these ranges.
    let query =
        offsets::Query { topic: orders(), partition: PartitionId(0), position: offsets::Position::Latest };
    let request = offsets::Request { queries: vec![query], isolation: Isolation::ReadCommitted };
    let found = broker.list_offsets(&context(), request).await.unwrap().remove(0);
    assert_eq!(found.skipped.count_between(0, found.offset.unwrap().get()), 6);
    let range = broker.offset_ranges(&context(), &orders(), None).await.unwrap().remove(0).unwrap();
    assert_eq!(range.skipped, found.skipped);
}

#[tokio::test(start_paused = true)]
async fn skipped_offsets_survive_transactions_chunks_and_another_restore() {
    for config in [tiered(), compacted()] {
        let site = restored(config.clone()).await;
        site.transact("aborted", Some(false)).await;
        let new = site.write(3).await;
        let expected = if config.cleanup.is_some() {
            site.compact().await;
            new.clone()
        } else {
            site.await_remote().await;
            [&[0, 1, 2], &new[..]].concat()
        };
        assert_eq!((site.read().await, fetch(&site, 4).await), (expected.clone(), Err(Some(Offset(3)))));
        site.flush().await;
        sleep(SECOND).await;
        let source = site.broker().cluster().0.as_u128();
        let site = restore(site.lose(), source).await;
        finish(&site, None).await;
        assert_eq!(site.read().await, expected);
        assert!(site.write(1).await[0] > new[2] + 100_000_000);
    }
}
