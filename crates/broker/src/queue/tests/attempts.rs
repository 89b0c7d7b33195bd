//! A record that only waited at a worker does not use up its attempts.

use super::*;
use flotilla_types::NodeId;

const ROOM: Room = Room { records: 10, bytes: 1 << 20 };

#[derive(Clone, Copy, Debug)]
enum Worker {
    Pull,
    Stream,
    ConfirmingStream,
}

/// The worker receives what it can, starts the first record and dies.
async fn crash(node: &Node, worker: Worker) -> Vec<Delivery> {
    let confirms_start = match worker {
        Worker::Pull => return take(&node.broker, 10).await,
        Worker::Stream => false,
        Worker::ConfirmingStream => true,
    };
    let mut request = open("a", Vec::new());
    request.options.confirms_start = confirms_start;
    let stream = node.broker.receive(&context(), request).await.unwrap();
    let Event::Records(mut held) = stream.next(ROOM).await.unwrap() else { panic!("expected records") };
    while let Ok(Ok(Event::Records(more))) =
        tokio::time::timeout(Duration::from_secs(1), stream.next(ROOM)).await
    {
        held.extend(more);
    }
    if held[0].confirm_start {
        assert_eq!(settle(&node.broker, says(&held[0], Outcome::Extend)).await, None);
    }
    held
}

#[tokio::test(start_paused = true)]
async fn with_one_attempt_only_the_record_that_ran_becomes_a_dead_letter() {
    for (worker, delivered) in [(Worker::Pull, 1), (Worker::Stream, 1), (Worker::ConfirmingStream, 3)] {
        let node = node_with(&["poison", "b", "c"]).await;
        configure(&node.broker, Policy { max_deliveries: 1, ..Policy::default() }).await;
        assert_eq!(crash(&node, worker).await.len(), delivered, "{worker:?}");
        assert_eq!(until_letters(&node.broker, 1).await[0].offset, Offset(0), "{worker:?}");
        for offset in [1, 2] {
            let next = take(&node.broker, 1).await.remove(0);
            assert_eq!((next.offset, next.delivery_count), (Offset(offset), 1), "{worker:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_record_is_charged_at_most_its_first_attempt() {
    let node = node_with(&["poison", "b"]).await;
    // Attempt numbers of both records, and whether their start must be confirmed.
    for expected in [[(1, false), (1, false)], [(2, true), (2, true)], [(3, true), (2, true)]] {
        let held = crash(&node, Worker::ConfirmingStream).await;
        let found: Vec<_> = held.iter().map(|one| (one.delivery_count, one.confirm_start)).collect();
        assert_eq!(found, expected);
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_does_not_take_the_last_attempt_of_a_neighbor_that_has_only_failed() {
    let node = node_with(&["flaky", "poison"]).await;
    configure(&node.broker, Policy { max_deliveries: 2, ..Policy::default() }).await;
    let retry =
        Settlement { delay: Some(Duration::ZERO), ..says(&take(&node.broker, 1).await[0], Outcome::Retry) };
    assert_eq!(settle(&node.broker, retry).await, None);
    assert_eq!(offsets(&crash(&node, Worker::Pull).await), [0, 1]);
    let alone = take(&node.broker, 10).await;
    assert_eq!((offsets(&alone), alone[0].delivery_count), (vec![0], 2));
    assert_eq!(settle(&node.broker, says(&alone[0], Outcome::Acknowledge)).await, None);
    assert_eq!(offsets(&crash(&node, Worker::Pull).await), [1]);
    assert_eq!(until_letters(&node.broker, 1).await[0].offset, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_worker_runs_the_isolated_jobs_of_two_partitions_in_turn() {
    let node =
        backlogs::node_after(Policy { max_deliveries: 2, ..Policy::default() }, &[backlogs::Step::Plain(1)])
            .await;
    backlogs::add_partition_with(&node, Vec::new()).await;
    let mut streams = Vec::new();
    for partition in [0, 1] {
        take(&node.broker, 1).await;
        let request = Open { partitions: vec![(topic(), PartitionId(partition))], ..open("a", Vec::new()) };
        streams.push(node.broker.receive(&context(), request).await.unwrap());
    }
    let Event::Records(first) = streams[0].next(ROOM).await.unwrap() else { panic!("expected records") };
    tokio::time::timeout(Duration::from_secs(10), streams[1].next(ROOM)).await.unwrap_err();
    assert_eq!(settle(&node.broker, says(&first[0], Outcome::Acknowledge)).await, None);
    let Event::Records(second) = streams[1].next(ROOM).await.unwrap() else { panic!("expected records") };
    assert_eq!((first[0].delivery_count, second[0].delivery_count), (2, 2));
}

/// The records that a stream receives within this many seconds.
async fn received_within(stream: &Receiver, seconds: u64) -> Vec<Delivery> {
    let next = stream.next(Room { records: 1, ..ROOM });
    let Ok(event) = tokio::time::timeout(Duration::from_secs(seconds), next).await else { return Vec::new() };
    let Event::Records(records) = event.unwrap() else { panic!("expected records") };
    records
}

#[tokio::test(start_paused = true)]
async fn an_isolated_job_shares_its_worker_with_no_job_of_another_leader() {
    // How long the worker's ordinary job has run, and whether it started after the isolated one became ready.
    for (age, drains) in [(0, true), (10, true), (10, false), (400, false)] {
        let (cluster, broker) = registry::two_topics().await;
        let (other, scratch) = (cluster.broker(NodeId(3)), TopicName::new("scratch").unwrap());
        let request = batch(&scratch, &["a", "b", "c"], None);
        let permit = other.admit(request.body.len(), request.timeout).await.unwrap();
        other.produce(&context(), request, permit).await.await.unwrap();
        configure(&broker, Policy { max_deliveries: 2, lease_ms: 3_600_000, ..Policy::default() }).await;
        let acknowledge = async |jobs: &[Delivery]| {
            for job in jobs {
                assert_eq!(settle(&broker, says(job, Outcome::Acknowledge)).await, None);
            }
        };
        let short = Pull { lease: Some(Duration::from_secs(1)), ..pull(2) };
        acknowledge(&broker.pull(&context(), short).await.unwrap()[1..]).await;
        tokio::time::sleep(Duration::from_secs(if drains { 10 } else { 0 })).await;

        let isolated = broker.receive(&context(), open("a", Vec::new())).await.unwrap();
        let request = Open { partitions: vec![(scratch, PartitionId(0))], ..open("a", Vec::new()) };
        let ordinary = other.receive(&context(), request).await.unwrap();
        let mut held = received_within(&ordinary, 10).await;
        tokio::time::sleep(Duration::from_secs(age)).await;
        assert!(received_within(&isolated, 1).await.is_empty(), "{age}");
        held.extend(received_within(&ordinary, 1).await);
        assert_eq!(held.len(), if drains { 1 } else { 2 }, "{age}");
        acknowledge(&held).await;

        let alone = received_within(&isolated, 10).await;
        assert_eq!((alone[0].offset, alone[0].delivery_count), (Offset(0), 2));
        assert!(received_within(&ordinary, 20).await.is_empty(), "{age}");
        acknowledge(&alone).await;
        assert_eq!(received_within(&ordinary, 10).await[0].delivery_count, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_text_of_a_failure_has_no_effect() {
    use flotilla_machine::queue::{CONNECTION_LOST, CONSUMER_CLOSED, CONSUMER_RELEASED};
    for text in ["boom", LEASE_EXPIRED, CONNECTION_LOST, CONSUMER_CLOSED, CONSUMER_RELEASED] {
        let node = node_with(&["a", "b", "c", "d"]).await;
        for _ in 0..4 {
            let (job, reason) = (take(&node.broker, 1).await.remove(0), with_stack(text.to_owned(), ""));
            let retry = Settlement { delay: Some(Duration::ZERO), reason, ..says(&job, Outcome::Retry) };
            assert_eq!(settle(&node.broker, retry).await, None);
        }
        let job = jobs::get(&node, 0).await;
        assert_eq!((job.attempts, &*job.last_error, &*job.stack), (4, text, ""));
        assert_eq!(take_now(&node.broker).await, [0, 1, 2, 3], "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_no_library_claims_from_a_new_leader_keeps_its_attempt() {
    for (has_new_leader, attempt) in [(false, 2), (true, 1)] {
        let mut cluster = leaders::start(&["a"]).await;
        let (leader, others) = leaders::leader_and_others(&cluster);
        let request =
            Open { options: StreamOptions { sequence: 1, ..Default::default() }, ..open("a", Vec::new()) };
        let stream = cluster.broker(leader).receive(&context(), request).await.unwrap();
        assert_eq!(received_within(&stream, 10).await.len(), 1);
        drop(stream);
        if has_new_leader {
            cluster.kill(leader);
        }
        assert_eq!(take(&others[0], 1).await[0].delivery_count, attempt);
    }
}
