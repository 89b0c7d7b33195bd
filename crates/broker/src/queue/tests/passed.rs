//! Jobs that retention has passed, whose offsets are below the log start.

use super::backlogs::{HOUR_MS, first_shard, summary, timed};
use super::classes::work;
use super::control::{at, seek, seek_request};
use super::retention::replay_letter;
use super::*;
use crate::admin::{Trim, UpdateTopic};
use crate::fetch::kafka::tests::produce_kafka;
use crate::groups::SeekTo;
use crate::testing::record;
use flotilla_types::Clock;
use flotilla_types::record::field::{DELIVER_AT_MS, OFFSET_DELTA};
use flotilla_types::record::kafka::{Builder, Codec, testing};
use flotilla_types::topic::Retention;

const JOBS: u64 = 4;
const END: u64 = JOBS + 80;

#[derive(Clone, Debug)]
enum Operation {
    Seek(SeekTo),
    Trim(u64),
    LimitDelay(Duration),
}

async fn start() -> Node {
    let node = Node::start(crate::Config { retention_interval: Duration::from_secs(1), ..config() }).await;
    let retention = Some(Retention::For(Duration::from_secs(5)));
    node.topic("orders", 1, TopicSettings { retention, ..TopicSettings::default() }).await;
    configure(&node.broker, Policy::default()).await;
    node
}

/// Appends and acknowledges 100 kB at a time, and waits until retention has emptied the log.
async fn pass_jobs(node: &Node, batches: usize, what: &str) {
    for _ in 0..batches {
        append(node, &vec![record(&[7; 10_000], None); 10]).await;
        work(&node.broker, 10, 10).await;
    }
    let progress = || first_shard(&node.broker).progress();
    until(&format!("an empty log after {what}"), async || progress().log_start == progress().high_watermark)
        .await;
}

/// A node with an empty log, and delayed jobs at the first offsets.
async fn node_with_passed_jobs() -> Node {
    let node = start().await;
    let job = [record(b"job", None), timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS)].concat();
    append(&node, &vec![job; JOBS as usize]).await;
    pass_jobs(&node, 8, "delayed jobs").await;
    node
}

async fn limit_delay(broker: &Broker, delay: Duration) {
    let update = UpdateTopic {
        name: topic(),
        id: None,
        fields: vec!["config.max_retention_delay".to_owned()],
        config: TopicSettings { max_retention_delay: Some(delay), ..TopicSettings::default() },
        labels: std::collections::BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    broker.update_topic(&context(), update).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_operation_removes_only_the_jobs_before_its_target() {
    // The operation, the group's position after it, and the number of dropped jobs.
    for (operation, start, dropped) in [
        (Operation::Seek(SeekTo::Earliest), 0, 0),
        (Operation::Seek(SeekTo::Time(1)), 0, 0),
        (Operation::Seek(SeekTo::ShiftBy(-1)), 0, 0),
        (Operation::Seek(SeekTo::ShiftBy(0)), 0, 0),
        (Operation::Seek(SeekTo::ShiftBy(1)), 1, 0),
        (Operation::Seek(at(2)), 2, 0),
        (Operation::Seek(at(END as i64)), END, 0),
        (Operation::Seek(SeekTo::Latest), END, 0),
        (Operation::Trim(3), 3, 3),
        (Operation::LimitDelay(Duration::from_secs(86_400)), 0, 0),
        (Operation::LimitDelay(Duration::from_secs(1)), END, JOBS),
    ] {
        let node = node_with_passed_jobs().await;
        let broker = &node.broker;
        match operation.clone() {
            Operation::Seek(to) => {
                for validate_only in [true, false] {
                    let moves = seek(broker, seek_request(group(), to.clone(), validate_only)).await.moves;
                    assert_eq!((moves[0].from, moves[0].to), (Some(0), start), "{operation:?}");
                }
            }
            Operation::Trim(before) => {
                let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(before)) };
                assert!(broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
            }
            Operation::LimitDelay(delay) => limit_delay(broker, delay).await,
        }
        tokio::time::sleep(Duration::from_secs(10)).await;
        let (found, left) = (summary(broker).await, (start..JOBS).collect::<Vec<_>>());
        let expected = (Offset(start), left.len() as u64, dropped);
        assert_eq!((found.start, found.depth.total(), found.dropped), expected, "{operation:?}");
        node.skip(Duration::from_secs(3_600));
        if !left.is_empty() {
            assert_eq!(offsets(&take(broker, 10).await), left, "{operation:?}");
        }
    }
}

/// As in a compacted topic, a record that is not the first of its batch has an offset delta.
fn without_delta(record: &[u8]) -> Vec<u8> {
    flotilla_types::record::without(record, |field, _| field == OFFSET_DELTA).unwrap()
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Native,
    Replayed,
    /// Its header has a null value, which the native format lacks.
    Kafka(Codec),
}

#[tokio::test(start_paused = true)]
async fn retention_passes_every_kind_of_job_and_keeps_up_afterwards() {
    const HOUR: Duration = Duration::from_secs(3_600);
    for kind in [Kind::Native, Kind::Replayed, Kind::Kafka(Codec::None), Kind::Kafka(Codec::Gzip)] {
        let node = start().await;
        let (broker, values) = (&node.broker, [b"a", b"b", b"c", b"d"]);
        if let Kind::Kafka(codec) = kind {
            let mut builder = Builder::new(1000);
            for (index, value) in (0..).zip(values) {
                builder.push(index, 0, None, Some(value), &[(b"null", None)]);
            }
            produce_kafka(&node, &testing::compressed(&builder.finish(), codec)).await;
        } else {
            append(&node, &values.map(|value| record(value, None))).await;
        }
        let shard = first_shard(broker);
        let queue = broker.queues.open_partition(shard.id(), &group(), false).await.unwrap();
        let mut jobs = take(broker, 4).await;
        assert_eq!(settle(broker, says(&jobs.remove(2), Outcome::Acknowledge)).await, None);
        if let Kind::Replayed = kind {
            assert_eq!(settle(broker, says(&jobs[0], Outcome::Reject)).await, None);
            for job in jobs.split_off(1) {
                assert_eq!(settle(broker, says(&job, Outcome::Acknowledge)).await, None);
            }
            until_letters(broker, 1).await;
            replay_letter(&node, 0).await;
            jobs[0] = take(broker, 1).await.remove(0);
        }
        let mut expected = Vec::new();
        for job in &jobs {
            expected.extend(queue.kafka_batches(std::slice::from_ref(job)).await.unwrap());
            assert_eq!(
                settle(broker, Settlement { delay: Some(HOUR), ..says(job, Outcome::Retry) }).await,
                None
            );
        }
        pass_jobs(&node, 8, &format!("{kind:?}")).await;
        pass_jobs(&node, 1, &format!("{kind:?} and a few more records")).await;

        node.skip(HOUR);
        let mut again = Vec::new();
        while again.len() < jobs.len() {
            again.extend(take(broker, 4).await);
        }
        again.sort_by_key(|job| job.offset);
        let content = |jobs: &[Delivery]| {
            jobs.iter().map(|job| (job.offset, without_delta(&job.record), job.timestamp)).collect::<Vec<_>>()
        };
        assert_eq!(content(&again), content(&jobs), "{kind:?}");
        let bodies = |batches: Vec<crate::fetch::FetchedBatch>| {
            batches
                .into_iter()
                .map(|batch| (batch.base_offset, batch.end_offset(), batch.body))
                .collect::<Vec<_>>()
        };
        assert_eq!(bodies(queue.kafka_batches(&again).await.unwrap()), bodies(expected), "{kind:?}");
        let last = again.last().unwrap();
        assert_eq!(settle(broker, says(last, Outcome::Reject)).await, None);
        until("the dead letter", async || {
            let page = letters(broker, "").await.unwrap();
            let value = flotilla_types::record::find_value;
            page.letters.iter().any(|letter| value(&letter.record) == value(&last.record))
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn deliveries_do_not_wait_for_all_copies_of_a_large_batch() {
    const RETRIED: usize = 20;
    let node = start().await;
    let broker = &node.broker;
    let mut builder = Builder::new(1000);
    for index in 0..900 {
        builder.push(index, 0, None, Some(&[7; 1_000]), &[(b"null", None)]);
    }
    produce_kafka(&node, &testing::compressed(&builder.finish(), Codec::None)).await;
    for job in take(broker, RETRIED as u32).await {
        let retry = Settlement { delay: Some(Duration::from_secs(3_600)), ..says(&job, Outcome::Retry) };
        assert_eq!(settle(broker, retry).await, None);
    }
    work(broker, 900 - RETRIED, 1_000).await;

    // The lock is fair, so this task runs between any two pages.
    let queue = broker.queues.open_partition(first_shard(broker).id(), &group(), false).await.unwrap();
    let mut positions = std::collections::BTreeSet::new();
    let mut progress = queue.shard.watch_progress();
    let watch = async {
        while positions.last().is_none_or(|to| *to < Offset(RETRIED as u64)) {
            progress.changed().await.unwrap();
            let _delivering = queue.delivery_lock.lock().await;
            positions.insert(queue.read_state(|state| state.parking().copied_to()).unwrap());
        }
    };
    tokio::time::timeout(Duration::from_secs(60), watch).await.expect("the copies of all jobs");
    assert!(positions.range(Offset(1)..Offset(RETRIED as u64)).count() >= 2, "{positions:?}");
}
