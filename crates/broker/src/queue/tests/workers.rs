//! What a leader does for the capacity of its workers, for their cancelled jobs, and for the limits on a job's attempts.

use super::backlogs::{Step, by_key, node_after};
use super::classes::{header, job};
use super::filters::set;
use super::jobs::{at, get};
use super::late::change_leader;
use super::*;
use flotilla_types::Clock;
use futures::FutureExt;
use tokio::time::timeout;

const ONE: Room = Room { records: 1, bytes: 1 << 20 };
const FULL: Room = Room { records: 0, bytes: 0 };
const QUIET: Duration = Duration::from_secs(3);

fn modern(member: &str, held: Vec<bytes::Bytes>) -> Open {
    let options = StreamOptions { credit_limits: true, report_cancelled: true, ..StreamOptions::default() };
    Open { options, ..open(member, held) }
}

async fn next_job(stream: &Receiver) -> Delivery {
    match stream.next(ONE).await.unwrap() {
        Event::Records(mut deliveries) => deliveries.remove(0),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn new_credit_gets_one_response_and_withdrawn_credit_gets_no_job() {
    let node = node_after(Policy::default(), &[]).await;
    let stream = node.broker.receive(&context(), modern("w", Vec::new())).await.unwrap();
    for _ in 0..2 {
        assert_eq!(stream.next(ONE).await, Ok(Event::Empty));
        assert!(timeout(QUIET, stream.next(ONE)).await.is_err());
        assert!(timeout(QUIET, stream.next(FULL)).await.is_err());
    }
    append(&node, &[Vec::new()]).await;
    // The credit is withdrawn while the lease is being committed.
    let queue = node.broker.queues.local.find_any(&group()).unwrap();
    let mut delivery = stream.next(ONE).boxed();
    while queue.read_state(|state| state.lease(Offset(0)).is_none()).unwrap() {
        assert!(futures::poll!(&mut delivery).is_pending());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(delivery);
    assert!(timeout(QUIET, stream.next(FULL)).await.is_err());
    assert_eq!(take(&node.broker, 1).await[0].delivery_count, 1);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_a_full_worker_returns_does_not_use_up_the_rate() {
    let node = node_after(Policy::default(), &[Step::Plain(2)]).await;
    set(&node.broker, Setting::parse("max_rate", Some("1/m")).unwrap()).await;
    let stream = node.broker.receive(&context(), modern("w", Vec::new())).await.unwrap();
    let release = Settlement { unprocessed: true, ..says(&next_job(&stream).await, Outcome::Release) };
    assert_eq!(settle(&node.broker, release).await, None);
    assert_eq!(take_now(&node.broker).await, [0]);
    assert!(take_now(&node.broker).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn priorities_hold_across_topics_even_if_the_worker_was_full_for_long() {
    let node = node_after(Policy::default(), &[]).await;
    let other = TopicName::new("other").unwrap();
    node.topic("other", 1, TopicSettings::default()).await;
    let changes = vec![Setting::PriorityBy(header("priority"))];
    let update =
        UpdateQueue { group: group(), topics: vec![other.clone()], changes, policy: Policy::default() };
    node.broker.update_queue_group(&context(), update).await.unwrap();
    let of_other = Open { partitions: vec![(other.clone(), PartitionId(0))], ..modern("w", Vec::new()) };
    let urgent = node.broker.receive(&context(), of_other).await.unwrap();
    let normal = node.broker.receive(&context(), modern("w", Vec::new())).await.unwrap();
    append(&node, &[job("0", "")]).await;
    node.produce(batch_of(&other, &body(&[job("9", "")]), 1, Compression::None, None)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;

    assert_eq!(normal.next(ONE).await, Ok(Event::Empty));
    assert_eq!(next_job(&urgent).await.priority, Some(9));
    assert_eq!(next_job(&normal).await.priority, Some(0));
}

#[tokio::test(start_paused = true)]
async fn priorities_hold_across_partitions_under_a_rate_limit() {
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, Setting::PriorityBy(header("priority"))).await;
    super::backlogs::add_partition_with(&node, job("0", "")).await;
    set(&node.broker, Setting::parse("max_rate", Some("10/s")).unwrap()).await;
    append(&node, &vec![job("9", ""); 20]).await;
    let mut priorities = Vec::new();
    while priorities.len() < 21 {
        priorities.extend(take(&node.broker, 1).await.iter().map(|job| job.priority.unwrap()));
    }
    assert_eq!(priorities, [&[9; 20][..], &[0]].concat());
}

#[tokio::test(start_paused = true)]
async fn a_tenant_in_one_partition_gets_the_share_of_one_that_waits_in_six() {
    const DELIVERIES: usize = 200;
    for (is_stream, records, rate) in [
        (false, 1, None),
        (false, 5, None),
        (true, 1, None),
        (true, 5, None),
        (false, 1, Some("10/s")),
        (true, 1, Some("10/s")),
    ] {
        let node = Node::start(config()).await;
        node.topic("orders", 6, TopicSettings::default()).await;
        configure(&node.broker, Policy::default()).await;
        set(&node.broker, Setting::FairBy(header("tenant"))).await;
        set(&node.broker, Setting::parse("max_rate", rate).unwrap()).await;
        for (partition, tenant) in (0..6).map(|partition| (partition, "wide")).chain([(0, "narrow")]) {
            let jobs = vec![job("", tenant); 1_000];
            let mut request = batch_of(&topic(), &body(&jobs), 1_000, Compression::None, None);
            request.partition = PartitionId(partition);
            node.produce(request).await.unwrap();
        }
        tokio::time::sleep(QUIET).await;
        let partitions = (0..6).map(|partition| (topic(), PartitionId(partition))).collect();
        let stream =
            node.broker.receive(&context(), Open { partitions, ..open("w", Vec::new()) }).await.unwrap();
        let mut narrow = 0;
        for _ in 0..DELIVERIES {
            let jobs = match is_stream {
                true => match stream.next(Room { records, ..ONE }).await.unwrap() {
                    Event::Records(jobs) => jobs,
                    other => panic!("{other:?}"),
                },
                false => take(&node.broker, records as u32).await,
            };
            narrow += jobs.iter().filter(|job| job.offset >= Offset(1_000)).count();
            super::classes::acknowledge(&node.broker, &jobs).await;
        }
        let percent = 100 * narrow / (DELIVERIES * records);
        assert!(
            (40..=75).contains(&percent),
            "{percent} %, stream: {is_stream}, batches of {records}, rate: {rate:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_reaches_only_the_workers_that_request_it() {
    let node = node_after(Policy::default(), &[Step::Plain(3)]).await;
    let broker = &node.broker;
    let new = broker.receive(&context(), modern("new", Vec::new())).await.unwrap();
    let old = broker.receive(&context(), open("old", Vec::new())).await.unwrap();
    let held = [next_job(&new).await, next_job(&old).await, next_job(&new).await];
    for offset in [0, 1] {
        assert_eq!(broker.cancel_records(&context(), &at(offset)).await.unwrap().counts.leased, 1);
    }
    let notice = Ok(Event::Cancelled(vec![held[0].id.clone()]));
    assert_eq!(new.next(FULL).await, notice);
    assert!(timeout(QUIET, old.next(FULL)).await.is_err());

    change_leader(&node).await;
    let reopened = modern("new", vec![held[0].id.clone(), held[2].id.clone()]);
    assert_eq!(broker.receive(&context(), reopened).await.unwrap().next(FULL).await, notice);
    let extensions = held.each_ref().map(|job| says(job, Outcome::Extend));
    let found = broker.find_cancelled(&context(), &group(), &extensions).await.unwrap();
    assert_eq!(found, [held[0].id.clone(), held[1].id.clone()].into());
}

#[tokio::test(start_paused = true)]
async fn revoking_a_lease_frees_its_key_without_an_attempt() {
    for delay in [None, Some(Duration::ZERO), Some(Duration::from_secs(600))] {
        let node = node_after(Policy { lease_ms: 3_600_000, ..by_key() }, &[Step::Keyed(2)]).await;
        let broker = &node.broker;
        let stream = broker.receive(&context(), modern("dead", Vec::new())).await.unwrap();
        let (held, started) = (next_job(&stream).await, node.clock.wall());
        for (validate_only, revoke_leases) in [(true, false), (true, true), (false, true)] {
            let jobs = JobSelection { validate_only, revoke_leases, ..at(0) };
            let counts = match delay {
                None => broker
                    .cancel_records(&context(), &jobs)
                    .await
                    .map(|of| (of.counts.cancelled, of.counts.leased)),
                Some(delay) => {
                    let page = broker.reschedule_jobs(&context(), &jobs, Due::After(delay)).await;
                    page.map(|page| (page.rescheduled, page.leased))
                }
            };
            assert_eq!(counts, Ok((revoke_leases.into(), (!revoke_leases).into())), "{delay:?}");
            assert_eq!(get(&node, 0).await.state == JobState::Running, validate_only, "{delay:?}");
        }
        assert_eq!(stream.next(FULL).await, Ok(Event::Lost(vec![held.id.clone()])));
        assert_eq!(settle(broker, says(&held, Outcome::Acknowledge)).await, Some(Reason::LeaseExpired));
        tokio::time::sleep(delay.unwrap_or_default().saturating_sub(QUIET)).await;
        let next = take(broker, 2).await.remove(0);
        assert_eq!((next.offset.get(), next.delivery_count), (u64::from(delay.is_none()), 1), "{delay:?}");
        assert!(node.clock.wall() - started >= delay.unwrap_or_default().as_millis() as i64);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_change_the_limits_on_attempts_releases_and_crashes() {
    let backoff = Backoff { initial_ms: 60_000, max_ms: 60_000, multiplier: 1.0, jitter: 0.0 };
    // A setting, how often the job ends in which way, and its state and attempts afterwards.
    for (setting, times, outcome, state, attempts) in [
        (("unlimited_attempts", "false"), 2, Outcome::Retry, JobState::Dead, 2),
        (("unlimited_attempts", "true"), 8, Outcome::Retry, JobState::Retrying, 8),
        (("immediate_releases", "0"), 1, Outcome::Release, JobState::Delayed, 0),
        (("immediate_releases", "6"), 6, Outcome::Release, JobState::Waiting, 0),
        (("max_releases", "1"), 2, Outcome::Release, JobState::Retrying, 1),
        (("max_releases", "30"), 30, Outcome::Release, JobState::Delayed, 0),
    ] {
        let node =
            node_after(Policy { max_deliveries: 2, backoff, ..Policy::default() }, &[Step::Plain(1)]).await;
        set(&node.broker, Setting::parse(setting.0, Some(setting.1)).unwrap()).await;
        for _ in 0..times {
            assert_eq!(settle(&node.broker, says(&take(&node.broker, 1).await[0], outcome)).await, None);
        }
        let found = get(&node, 0).await;
        assert_eq!((found.state, found.attempts), (state, attempts), "{setting:?}");
    }
    for (isolate_after, delivered) in [(1, vec![0]), (2, vec![0, 1]), (0, vec![0, 1])] {
        let node = node_after(Policy::default(), &[Step::Plain(2)]).await;
        set(&node.broker, Setting::IsolateAfter(Some(isolate_after))).await;
        take(&node.broker, 1).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(offsets(&take(&node.broker, 2).await), delivered);
    }
}

#[tokio::test(start_paused = true)]
async fn without_isolation_every_expired_lease_uses_an_attempt() {
    for max_deliveries in [1, 2, 5] {
        let node = node_after(Policy { max_deliveries, ..Policy::default() }, &[Step::Plain(2)]).await;
        set(&node.broker, Setting::IsolateAfter(Some(0))).await;
        for attempt in 1..=max_deliveries {
            let counts: Vec<_> = take(&node.broker, 2).await.iter().map(|job| job.delivery_count).collect();
            assert_eq!(counts, [attempt; 2]);
            tokio::time::sleep(Duration::from_secs(60)).await;
        }
        assert_eq!([get(&node, 0).await.state, get(&node, 1).await.state], [JobState::Dead; 2]);
    }
}
