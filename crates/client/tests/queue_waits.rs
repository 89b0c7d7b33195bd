//! A wait for jobs repeats the node's long poll until the jobs have ended or the caller's timeout has passed.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::queue::admin::{Job, JobAddress, JobState};
use flotilla_client::types::{Offset, PartitionId, Reason};
use flotilla_client::{Client, Options, ProducerOptions, Record};
use flotilla_testkit::eventually;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Stores two jobs in the queue `bill`.
async fn start(nodes: usize) -> (Mock, Client) {
    let mock = Mock::start(nodes, 1);
    mock.with_queue(|queue| queue.names.declare("bill", &[TOPIC]));
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let producer = client.producer(ProducerOptions::default());
    for value in ["good", "bad"] {
        producer.send(TOPIC, Record::new(value)).await.unwrap().await.unwrap();
    }
    (mock, client)
}

fn addresses(offsets: impl IntoIterator<Item = u64>) -> Vec<JobAddress> {
    let address =
        |offset| JobAddress { topic: TOPIC.to_owned(), partition: PartitionId(0), offset: Offset(offset) };
    offsets.into_iter().map(address).collect()
}

fn wait_indefinitely(
    client: &Client,
    jobs: Vec<JobAddress>,
) -> JoinHandle<flotilla_client::Result<Vec<Job>>> {
    let admin = client.admin();
    tokio::spawn(async move { admin.wait_for_jobs("bill", &jobs, None).await })
}

/// Returns the node of the next long poll that is for this number of jobs.
async fn next_poll(mock: &Mock, jobs: usize) -> usize {
    mock.with_queue(|queue| queue.waits.clear());
    let find = || {
        let waits = mock.with_queue(|queue| queue.waits.clone());
        let mut polls =
            waits.into_iter().filter(|(_, request)| request.max_wait.is_some_and(|wait| wait.seconds > 0));
        polls.find(|(_, request)| request.jobs.len() == jobs).map(|(node, _)| node)
    };
    eventually("a long poll", find).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_survives_the_loss_of_its_node_and_returns_states_and_errors_in_order() {
    let (mut mock, client) = start(3).await;
    let waiting = wait_indefinitely(&client, addresses([1, 0]));
    let node = next_poll(&mock, 2).await;
    mock.kill(node);
    mock.lead(0, Some((node + 1) % 3));
    while next_poll(&mock, 2).await == node {}

    let mut worker = client.queue("bill").start().unwrap();
    worker.receive().await.unwrap().ack().await.unwrap();
    // A job that has ended is not requested again.
    next_poll(&mock, 1).await;
    worker.receive().await.unwrap().reject("no such card").await.unwrap();

    let jobs = tokio::time::timeout(PROGRESS, waiting).await.unwrap().unwrap().unwrap();
    let ends: Vec<_> = jobs
        .iter()
        .map(|job| (job.offset.get(), job.state, job.is_final, job.last_error.as_deref()))
        .collect();
    assert_eq!(ends, [(1, JobState::Dead, true, Some("no such card")), (0, JobState::Finished, true, None)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_returns_the_latest_state_of_any_number_of_jobs() {
    let (_mock, client) = start(1).await;
    let mut worker = client.queue("bill").start().unwrap();
    worker.receive().await.unwrap().ack().await.unwrap();
    for (count, timeout) in [(0, None), (2, Some(Duration::ZERO)), (2_500, Some(Duration::from_millis(300)))]
    {
        let jobs = client.admin().wait_for_jobs("bill", &addresses(0..count), timeout).await.unwrap();
        let found: Vec<_> = jobs.iter().map(|job| (job.offset.get(), job.is_final)).collect();
        assert_eq!(found, (0..count).map(|offset| (offset, offset == 0)).collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_permanent_error_or_an_unread_state_fails_a_wait() {
    let (mock, _) = start(1).await;
    let options = Options { call_timeout: Duration::from_millis(500), ..Options::default() };
    let impatient = Client::open(mock.endpoints(), PROGRESS, options, false).await.unwrap();
    let waiting = wait_indefinitely(&impatient, addresses([0]));
    next_poll(&mock, 1).await;

    // Together, these calls outlast the call timeout of the first wait.
    mock.lead(0, None);
    for _ in 0..4 {
        let unread = impatient.admin().wait_for_jobs("bill", &addresses([0, 1]), Some(Duration::ZERO)).await;
        assert_eq!(unread.unwrap_err().reason(), Some(Reason::LeaderNotAvailable));
    }
    mock.lead(0, Some(0));
    next_poll(&mock, 1).await;
    assert!(!waiting.is_finished());

    mock.with_queue(|queue| queue.names.queues.clear());
    let error = tokio::time::timeout(PROGRESS, waiting).await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.reason(), Some(Reason::NotFound));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_wait_can_be_repeated() {
    let (mock, client) = start(1).await;
    let waiting = wait_indefinitely(&client, addresses([0]));
    next_poll(&mock, 1).await;
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());

    let mut worker = client.queue("bill").start().unwrap();
    worker.receive().await.unwrap().ack().await.unwrap();
    let jobs = client.admin().wait_for_jobs("bill", &addresses([0]), None).await.unwrap();
    assert_eq!(jobs[0].state, JobState::Finished);
}
