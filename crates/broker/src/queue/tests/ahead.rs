//! Leases that are committed in the round of their job.

use super::backlogs::{HOUR_MS, by_key, first_shard, timed};
use super::filters::{keyed, set};
use super::*;
use crate::queue::partition::read_queue;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::{Clock, ProducerEpoch, ProducerId, ProducerStamp, Selector, Sequence};
use tokio::task::JoinSet;

/// Longer than an unused lease is kept.
const LATER: Duration = Duration::from_secs(2);

async fn node_for(policy: Policy) -> Node {
    let node = node_with(&[]).await;
    configure(&node.broker, policy).await;
    node
}

/// A stream that is first in line. The task returns its next records.
async fn waiting(broker: &Broker, member: &str, credit: usize) -> JoinSet<Result<Vec<Delivery>, Error>> {
    let stream = broker.receive(&context(), open(member, Vec::new())).await.unwrap();
    let mut task = JoinSet::new();
    task.spawn(async move {
        match stream.next(Room { records: credit, bytes: 1 << 20 }).await? {
            Event::Records(records) => Ok(records),
            other => panic!("{other:?}"),
        }
    });
    let queue = broker.queues.local.current(first_shard(broker).id(), &group()).unwrap();
    until("a waiting stream", async || queue.lock().waiting.clone()).await;
    task
}

/// The used and the unused leases.
fn counts(broker: &Broker) -> (u64, u64) {
    (broker.metrics().queue_leases_ahead.get(), broker.metrics().queue_leases_ahead_unused.get())
}

/// The worker and the end of each replicated lease.
fn leases(broker: &Broker) -> Vec<(String, i64)> {
    let find = |state: &flotilla_machine::queue::Queue| {
        state.leases(Offset(0)).map(|(_, lease)| (lease.worker.clone(), lease.until)).collect()
    };
    read_queue(&first_shard(broker), &group(), find).unwrap()
}

#[tokio::test(start_paused = true)]
async fn only_records_that_the_stream_will_receive_are_leased_ahead() {
    let (plain, once) = (Policy::default, || Policy { max_deliveries: 1, ..Policy::default() });
    let filter = Setting::Filter(Some(r#"key == "a""#.to_owned()));
    // The keys of a batch, the stream's credit, the records that it receives, and those of them that were leased ahead.
    for (policy, setting, keys, credit, received, ahead) in [
        (plain(), None, "a", 1, 1, 1),
        (plain(), None, "aab", 5, 3, 3),
        (plain(), None, "aab", 2, 2, 0),
        (plain(), Some(Setting::FairBy(Some(Selector::Key))), "aab", 5, 3, 3),
        (plain(), Some(filter), "ba", 5, 1, 0),
        (plain(), Some(Setting::Unique(Some(true))), "a", 5, 1, 1),
        (plain(), Some(Setting::Unique(Some(true))), "aa", 5, 1, 0),
        (Policy { max_in_flight: 1, ..plain() }, None, "ab", 5, 1, 0),
        (by_key(), None, "a", 5, 1, 1),
        (by_key(), None, "aa", 5, 1, 0),
        (once(), None, "a", 5, 1, 0),
    ] {
        let case = format!("{policy:?}, {setting:?}, {keys}, {credit}");
        let node = node_for(policy).await;
        if let Some(setting) = setting {
            set(&node.broker, setting).await;
        }
        let worker = waiting(&node.broker, "a", credit).await;
        append(&node, &keys.chars().map(|key| keyed(&key.to_string())).collect::<Vec<_>>()).await;
        let jobs = worker.join_all().await.remove(0).unwrap();
        let promised: Vec<_> = jobs.iter().map(|job| ("a".to_owned(), job.lease_expires)).collect();
        assert_eq!((jobs.len(), leases(&node.broker)), (received, promised), "{case}");
        tokio::time::sleep(LATER).await;
        assert_eq!(counts(&node.broker), (ahead, 0), "{case}");
        for job in &jobs {
            assert_eq!((job.delivery_count, job.acquire_count), (1, 1), "{case}");
            assert_eq!(settle(&node.broker, says(job, Outcome::Acknowledge)).await, None, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_duplicate_or_delayed_batch_leaves_no_lease() {
    let node = node_for(Policy::default()).await;
    let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    let stamped = || batch(&topic(), &["first"], Some(stamp));
    node.produce(stamped()).await.unwrap();
    let first = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&first, Outcome::Acknowledge)).await, None);

    let worker = waiting(&node.broker, "a", 1).await;
    assert!(node.produce(stamped()).await.unwrap().duplicate);
    let misplaced =
        crate::produce::Request { expected_offset: Some(Offset(9)), ..batch(&topic(), &["x"], None) };
    node.produce(misplaced).await.unwrap_err();
    append(&node, &[timed(DELIVER_AT_MS, node.clock.wall() + HOUR_MS)]).await;
    tokio::time::sleep(LATER).await;
    assert_eq!((leases(&node.broker), counts(&node.broker)), (Vec::new(), (0, 0)));

    append(&node, &[keyed("a")]).await;
    assert_eq!(offsets(&worker.join_all().await.remove(0).unwrap()), [2]);
    assert_eq!(counts(&node.broker), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_job_of_a_stream_that_vanishes_goes_to_one_other_worker_without_losing_an_attempt() {
    for is_taken_at_once in [true, false] {
        let node = node_for(Policy::default()).await;
        let worker = waiting(&node.broker, "a", 1).await;
        let pending = node.begin(batch(&topic(), &["job"], None)).await;
        drop(worker);
        pending.await.unwrap();
        until("the lease", async || leases(&node.broker).pop()).await;
        if !is_taken_at_once {
            tokio::time::sleep(LATER).await;
            assert_eq!(leases(&node.broker), []);
        }
        let job = take(&node.broker, 1).await.remove(0);
        assert_eq!(job.delivery_count, 1);
        tokio::time::sleep(LATER).await;
        assert_eq!(counts(&node.broker), (0, u64::from(!is_taken_at_once)));
        assert_eq!(leases(&node.broker), [(context().client.to_string(), job.lease_expires)]);
        assert!(take_now(&node.broker).await.is_empty());
        assert_eq!(settle(&node.broker, says(&job, Outcome::Acknowledge)).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_ahead_needs_a_majority_and_outlasts_its_leader() {
    for is_committed in [true, false] {
        let cluster = leaders::start(&["first"]).await;
        let (leader, others) = leaders::leader_and_others(&cluster);
        let broker = cluster.broker(leader);
        let first = take(broker, 1).await.remove(0);
        assert_eq!(settle(broker, says(&first, Outcome::Acknowledge)).await, None);
        let worker = waiting(broker, "a", 1).await;
        if !is_committed {
            cluster.silence(leader);
        }
        let request = batch(&topic(), &["job"], None);
        let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
        assert_eq!(broker.produce(&context(), request, permit).await.await.is_ok(), is_committed);
        let received = worker.join_all().await.remove(0);
        assert_eq!((received.is_ok(), counts(broker).0), (is_committed, u64::from(is_committed)));

        cluster.silence(leader);
        let at_once = || Pull { max_wait: Duration::ZERO, ..pull(1) };
        assert!(
            until("a new leader", async || others[0].pull(&context(), at_once()).await.ok()).await.is_empty()
        );
        for job in received.unwrap_or_default() {
            assert_eq!(settle(&others[0], says(&job, Outcome::Acknowledge)).await, None);
        }
    }
}
