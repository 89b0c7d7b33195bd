//! Backlogs that are many times larger than the lease table, with jobs that leave log order.

use super::backlogs::{HOUR_MS, Step, append_all, apply, by_key, first_shard, node_after, summary, timed};
use super::classes::{acknowledge, await_scan, header, job, work};
use super::filters::{keyed, set};
use super::*;
use crate::admin::Trim;
use crate::queue::partition::read_queue;
use crate::queue::state::budget::GAPS_MAX;
use crate::queue::table::WINDOW;
use crate::telemetry::metrics::SourceLabel;
use flotilla_machine::queue::DEAD_MAX;
use flotilla_types::Clock;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::topic::Retention;

const JOBS: usize = 10 * WINDOW;
const HOUR: Duration = Duration::from_secs(3_600);

/// The entries that the group has in the leader's table and in the memory of each replica.
pub(super) fn in_memory(broker: &Broker) -> usize {
    let shard = first_shard(broker);
    let table = broker
        .queues
        .local
        .current(shard.id(), &group())
        .map_or(0, |queue| queue.table().records_from(Offset(0)));
    let state = read_queue(&shard, &group(), |queue| {
        queue.pieces() + queue.returned_count() + queue.residents().len()
    });
    table + state.unwrap()
}

pub(super) fn parked(broker: &Broker) -> u64 {
    read_queue(&first_shard(broker), &group(), |queue| queue.parking().totals().jobs()).unwrap()
}

fn log_reads(broker: &Broker) -> u64 {
    ["tail", "store"]
        .map(|source| broker.metrics().fetch_reads.get_or_create(&SourceLabel { source }).get())
        .iter()
        .sum()
}

fn selection(target: JobSelector) -> JobSelection {
    JobSelection {
        group: group(),
        topic: topic(),
        target,
        validate_only: false,
        revoke_leases: false,
        page_token: String::new(),
    }
}

async fn state_of(broker: &Broker, offset: u64) -> JobState {
    broker.get_job(&context(), &group(), &topic(), (PartitionId(0), Offset(offset))).await.unwrap().state
}

#[tokio::test(start_paused = true)]
async fn due_jobs_between_delayed_ones_are_all_delivered_in_log_order() {
    let (node, pairs) = (node_after(Policy::default(), &[]).await, GAPS_MAX + 3 * WINDOW);
    let later = timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS);
    append_all(&node, &(0..pairs).flat_map(|_| [later.clone(), Vec::new()]).collect::<Vec<_>>()).await;
    await_scan(&node.broker).await;
    let depth = summary(&node.broker).await.depth;
    assert_eq!((depth.available, depth.delayed), (pairs as u64, pairs as u64));
    assert!(in_memory(&node.broker) <= GAPS_MAX + 2 * WINDOW, "{}", in_memory(&node.broker));

    let due = work(&node.broker, pairs, 1_000).await;
    assert!(due.into_iter().eq((0..pairs as u64).map(|pair| 2 * pair + 1)));
    assert_eq!(take_now(&node.broker).await, [0_u64; 0], "none is early");
    assert_eq!(in_memory(&node.broker), 0);
    node.skip(HOUR);
    let delayed = work(&node.broker, pairs, 1_000).await;
    assert!(delayed.into_iter().eq((0..pairs as u64).map(|pair| 2 * pair)));
    assert_eq!((summary(&node.broker).await.depth.total(), parked(&node.broker)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn retries_wait_in_the_store_with_their_attempts_and_errors() {
    let backoff = Backoff { initial_ms: HOUR_MS as u64, max_ms: HOUR_MS as u64, ..Backoff::default() };
    let node = node_after(Policy { backoff, ..Policy::default() }, &[Step::Plain(JOBS)]).await;
    let (broker, mut failed) = (&node.broker, Vec::new());
    while failed.len() < JOBS / 2 {
        let taken = take(broker, 1_000).await;
        let outcome = |of: &Delivery| {
            if of.offset.get().is_multiple_of(2) { Outcome::Retry } else { Outcome::Acknowledge }
        };
        let results = taken
            .iter()
            .map(|of| Settlement { reason: "outage".to_owned(), ..says(of, outcome(of)) })
            .collect();
        assert!(broker.settle(&context(), &group(), results).await.unwrap().iter().all(Option::is_none));
        failed.extend(taken.into_iter().filter(|of| outcome(of) == Outcome::Retry));
        assert!(
            in_memory(broker) < 6 * WINDOW,
            "{} entries after {} failures",
            in_memory(broker),
            failed.len()
        );
    }
    assert_eq!((summary(broker).await.depth.delayed, in_memory(broker)), (JOBS as u64 / 2, 0));
    let found = broker.get_job(&context(), &group(), &topic(), (PartitionId(0), Offset(2))).await.unwrap();
    assert_eq!((found.state, found.attempts, found.last_error.as_str()), (JobState::Retrying, 1, "outage"));
    assert_eq!(state_of(broker, 3).await, JobState::Finished);
    assert_eq!(settle(broker, says(&failed[0], Outcome::Acknowledge)).await, Some(Reason::LeaseExpired));

    node.skip(HOUR);
    assert!(summary(broker).await.depth.oldest_age >= Some(HOUR), "a backoff counts as waiting");
    let again = take(broker, 1_000).await;
    assert!(again.iter().all(|of| of.delivery_count == 2 && of.offset.get() % 2 == 0));
    acknowledge(broker, &again).await;
    work(broker, JOBS / 2 - again.len(), 1_000).await;
    assert_eq!(summary(broker).await.depth.total(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_due_job_passes_the_delayed_and_blocked_jobs_of_other_keys() {
    let node = node_after(by_key(), &[]).await;
    let later = timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS);
    let first = (0..JOBS / 2).map(|key| [keyed(&key.to_string()), later.clone()].concat());
    let second = (0..JOBS / 2).map(|key| keyed(&key.to_string()));
    append_all(&node, &first.chain(second).chain([keyed("other")]).collect::<Vec<_>>()).await;
    assert_eq!(work(&node.broker, 1, 10).await, [JOBS as u64]);
    let depth = summary(&node.broker).await.depth;
    assert_eq!((depth.delayed, depth.blocked, depth.available), (JOBS as u64 / 2, JOBS as u64 / 2, 0));

    node.skip(HOUR);
    let mut done = std::collections::BTreeSet::new();
    for offset in work(&node.broker, JOBS, 1_000).await {
        assert!(
            offset.checked_sub(JOBS as u64 / 2).is_none_or(|first| done.contains(&first)),
            "{offset} overtook its key"
        );
        assert!(done.insert(offset));
    }
}

#[tokio::test(start_paused = true)]
async fn urgent_jobs_between_others_are_first_also_if_the_group_is_ranked_later() {
    let jobs: Vec<_> = (0..JOBS).map(|number| job(if number % 4 == 3 { "9" } else { "" }, "")).collect();
    for is_ranked_later in [false, true] {
        let node = node_after(Policy::default(), &[]).await;
        set(&node.broker, Setting::PriorityBy(header(if is_ranked_later { "other" } else { "priority" })))
            .await;
        append_all(&node, &jobs).await;
        await_scan(&node.broker).await;
        set(&node.broker, Setting::PriorityBy(header("priority"))).await;
        let (urgent, others): (Vec<u64>, Vec<u64>) = (0..JOBS as u64).partition(|offset| offset % 4 == 3);
        assert!(work(&node.broker, urgent.len(), 1_000).await == urgent, "ranked later: {is_ranked_later}");
        assert!(work(&node.broker, others.len(), 1_000).await == others, "ranked later: {is_ranked_later}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_operation_on_one_parked_job_reads_at_most_its_own_batch() {
    let node = node_after(Policy::default(), &[]).await;
    let (broker, later) = (&node.broker, timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS));
    let jobs: Vec<_> = (0..JOBS).map(|number| [keyed(&number.to_string()), later.clone()].concat()).collect();
    for batch in jobs.chunks(100) {
        append(&node, batch).await;
    }
    await_scan(broker).await;
    // As after a change of the leader.
    broker.queues.forget_queue(&broker.queues.local.all()[0]).await;
    let before = log_reads(broker);

    let by_key = || JobSelector::Key(b"9000".to_vec());
    let list = ListJobs { selector: Some(by_key()), states: vec![JobState::Delayed], ..ListJobs::default() };
    let page = broker.list_jobs(&context(), &group(), &topic(), &list).await.unwrap();
    assert_eq!((page.jobs.len(), page.jobs[0].offset, page.next_page_token.as_str()), (1, Offset(9_000), ""));
    for (validate_only, state) in [(true, JobState::Delayed), (false, JobState::Cancelled)] {
        let page = broker
            .cancel_records(&context(), &JobSelection { validate_only, ..selection(by_key()) })
            .await
            .unwrap();
        assert_eq!((page.counts.cancelled, page.next_page_token.as_str()), (1, ""));
        assert_eq!(state_of(broker, 9_000).await, state);
    }
    let one = selection(JobSelector::Offsets(vec![(PartitionId(0), Offset(15_000))]));
    assert_eq!(
        broker.reschedule_jobs(&context(), &one, Due::After(Duration::ZERO)).await.unwrap().rescheduled,
        1
    );
    assert_eq!(work(broker, 1, 10).await, [15_000]);
    let depth = summary(broker).await.depth;
    assert_eq!((depth.delayed, depth.unscanned), (JOBS as u64 - 2, 0));
    assert!(log_reads(broker) - before <= 4, "{} reads", log_reads(broker) - before);
}

#[tokio::test(start_paused = true)]
async fn retention_passes_a_delayed_job_and_only_a_trim_deletes_it() {
    let config = crate::Config { retention_interval: Duration::from_secs(1), ..config() };
    let node = Node::start(config).await;
    let retention = Some(Retention::For(Duration::from_secs(5)));
    node.topic("orders", 1, TopicSettings { retention, ..TopicSettings::default() }).await;
    configure(&node.broker, Policy::default()).await;
    let (broker, later) = (&node.broker, timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS));
    let record = |value: &[u8]| crate::testing::record(value, None);
    append(&node, &[[record(b"dropped"), later.clone()].concat(), [record(b"kept"), later].concat()]).await;
    for _ in 0..80 {
        append(&node, &vec![record(&[7; 10_000]); 10]).await;
        work(broker, 10, 10).await;
    }
    let shard = first_shard(broker);
    let log =
        || shard.read(|state| state.partition().map(|of| (of.log_start().get(), of.log_bytes())).unwrap());
    until("the purge", async || log().0 == 802 && log().1 < 2 << 20).await;
    assert_eq!(
        (state_of(broker, 1).await, state_of(broker, 2).await),
        (JobState::Delayed, JobState::Deleted)
    );

    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(1)) };
    assert!(broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    let found = summary(broker).await;
    assert_eq!((found.depth.delayed, found.dropped, found.start), (1, 1, Offset(1)));
    node.skip(HOUR);
    let delivery = take(broker, 10).await.remove(0);
    assert_eq!((delivery.offset, record::find_value(&delivery.record)), (Offset(1), Ok(Some(&b"kept"[..]))));
    assert_eq!(settle(broker, says(&delivery, Outcome::Reject)).await, None);
    until_letters(broker, 1).await;
    until("no rows", async || {
        read_queue(&shard, &group(), |queue| queue.parking().written_after().is_none()).unwrap()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_no_result_and_unstored_dead_letters_wait_in_the_store() {
    const REJECTED: usize = DEAD_MAX + 2 * WINDOW;
    let node = node_after(Policy::default(), &[Step::Plain(REJECTED), Step::FillDisk]).await;
    let broker = &node.broker;
    assert!(node.produce(batch(&topic(), &["a"], None)).await.is_err());
    let mut rejected = 0;
    while rejected < REJECTED {
        let rejects: Vec<_> =
            take(broker, 1_000).await.iter().map(|one| says(one, Outcome::Reject)).collect();
        rejected += rejects.len();
        assert!(broker.settle(&context(), &group(), rejects).await.unwrap().iter().all(Option::is_none));
    }
    assert_eq!(summary(broker).await.depth.archiving, REJECTED as u64);
    assert!(parked(broker) > 0 && in_memory(broker) <= DEAD_MAX + 2);

    broker.core.disk.observe(flotilla_store::DiskUsage {
        total: 100 << 30,
        free: 90 << 30,
        used: 0,
        reserved: 0,
    });
    until("the dead letters", async || summary(broker).await.depth.total() == 0).await;
    assert_eq!(letters(broker, "").await.unwrap().total, REJECTED as u64);
}

#[tokio::test(start_paused = true)]
async fn a_trim_counts_the_parked_jobs_that_it_drops() {
    let node = node_after(Policy::default(), &[]).await;
    apply(&node, Step::Delayed(JOBS, HOUR_MS)).await;
    await_scan(&node.broker).await;
    apply(&node, Step::Trim(JOBS as u64 - 3)).await;
    let found = summary(&node.broker).await;
    assert_eq!((found.depth.delayed, found.dropped, found.depth.unscanned), (3, JOBS as u64 - 3, 0));
    node.skip(HOUR);
    assert!(work(&node.broker, 3, 10).await.into_iter().eq(JOBS as u64 - 3..JOBS as u64));
}
