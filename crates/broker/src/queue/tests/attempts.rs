//! A record that only waited at a worker does not use up its attempts.

use super::*;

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
