//! Settlements in transactions: a commit requires all of them, and the worker continues after every outcome.

use crate::mock::groups::GroupFault;
use crate::mock::queue::State;
use crate::mock::{Mock, TOPIC};
use crate::queue::{connect, fill, next};
use flotilla_client::TransactionalProducer;
use flotilla_client::queue::{HandlerError, LeasedRecord, QueueConsumer};
use flotilla_client::transactions::Ended;
use flotilla_client::types::{Failure, Reason};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use std::sync::Arc;
use std::time::Duration;

const ID: &str = "billing-0";

async fn producer_of(mock: &Mock) -> TransactionalProducer {
    connect(mock).await.transactional_producer(ID).start().await.unwrap()
}

async fn start(records: u32, concurrency: usize) -> (Mock, QueueConsumer, TransactionalProducer) {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..records).await;
    let worker =
        client.queue("billing").topics([TOPIC]).concurrency(concurrency).prefetch(0).start().unwrap();
    let producer = producer_of(&mock).await;
    (mock, worker, producer)
}

/// The worker's acknowledged, refused and unknown settlements.
fn counts(worker: &QueueConsumer) -> [u64; 3] {
    let counts = worker.settlements();
    [counts.acknowledged, counts.refused, counts.unknown]
}

fn refuse(reason: Reason) -> GroupFault {
    GroupFault::Refuse(Failure::new(reason, "by script"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepted_settlements_return_credit_and_take_effect_on_commit() {
    let (mock, mut worker, mut producer) = start(3, 1).await;
    mock.with_transactions(|t| t.add_faults.extend([GroupFault::Lose, GroupFault::DoAndLose]));
    let transaction = producer.begin().await.unwrap();
    let retry = HandlerError::retry_after(Duration::from_secs(3_600), "later");
    for result in [Ok(()), Err(HandlerError::reject("malformed")), Err(retry)] {
        transaction.settle_all([(next(&mut worker).await, result)]).await.unwrap();
    }
    transaction.ack_all(Vec::new()).await.unwrap();
    let handle = worker.handle();
    worker.close().await.unwrap();
    assert_eq!((handle.settlements().total(), mock.with_queue(|q| q.settled.len())), (0, 0));
    transaction.commit().await.unwrap();
    mock.with_queue(|q| {
        assert_eq!(q.settled, [(0, Outcome::Ack), (1, Outcome::Reject), (2, Outcome::Retry)]);
    });
    let counts = handle.settlements();
    assert_eq!([counts.acknowledged, counts.rejected, counts.retried, counts.total()], [1, 1, 1, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_redelivered_however_its_transaction_aborts() {
    for end in ["abort", "drop", "timeout", "fenced"] {
        let (mock, mut worker, mut producer) = start(1, 1).await;
        let transaction = producer.begin().await.unwrap();
        transaction.ack(next(&mut worker).await).await.unwrap();
        match end {
            "abort" => transaction.abort().await.unwrap(),
            "drop" => drop(transaction),
            "timeout" => {
                mock.time_out(ID);
                assert!(transaction.commit().await.unwrap_err().is_abortable());
            }
            _ => {
                producer_of(&mock).await;
                assert!(transaction.commit().await.unwrap_err().is_fatal());
            }
        }
        assert_eq!(counts(&worker), [0, 1, 0], "{end}");
        assert_eq!(next(&mut worker).await.attempt(), 2, "{end}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_request_prevents_the_commit_and_returns_the_record() {
    for (faults, attempt) in [
        (vec![refuse(Reason::InvalidArgument)], 2),
        (vec![GroupFault::DoAndLose, refuse(Reason::TransactionAbortable)], 2),
        (vec![refuse(Reason::PermissionDenied)], 1),
        (vec![refuse(Reason::UnsupportedVersion)], 1),
        (vec![refuse(Reason::ProducerFenced)], 1),
    ] {
        let (mock, mut worker, mut producer) = start(1, 1).await;
        mock.with_transactions(|t| t.add_faults.extend(faults));
        let transaction = producer.begin().await.unwrap();
        let error = transaction.ack(next(&mut worker).await).await.unwrap_err();
        assert_eq!(transaction.commit().await.unwrap_err(), error);
        assert_eq!(next(&mut worker).await.attempt(), attempt, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_expired_lease_fails_the_transaction() {
    let (mock, mut worker, mut producer) = start(2, 2).await;
    let records = [next(&mut worker).await, next(&mut worker).await];
    mock.with_queue(|q| q.take_back(0, 1));
    let transaction = producer.begin().await.unwrap();
    let error = transaction.ack_all(records).await.unwrap_err();
    assert_eq!(error.error().reason(), Some(Reason::LeaseExpired));
    assert!(error.to_string().contains("/0@1"), "{error}");
    assert!(transaction.commit().await.unwrap_err().is_abortable());
    let records = [next(&mut worker).await, next(&mut worker).await];
    let transaction = producer.begin().await.unwrap();
    transaction.ack_all(records).await.unwrap();
    transaction.commit().await.unwrap();
    eventually("each delivery is counted once", || counts(&worker) == [2, 2, 0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lease_is_extended_during_the_call_and_cancelling_it_prevents_the_commit() {
    for is_polled in [false, true] {
        let (mock, mut worker, mut producer) = start(1, 1).await;
        mock.with_transactions(|t| t.add_faults.extend(vec![GroupFault::Hang; 100]));
        let transaction = producer.begin().await.unwrap();
        let call = transaction.ack(next(&mut worker).await);
        if is_polled {
            tokio::select! {
                result = call => panic!("{result:?}"),
                () = eventually("an extension", || mock.with_queue(|q| !q.extensions.is_empty())) => {}
            }
        } else {
            drop(call);
        }
        assert!(transaction.commit().await.unwrap_err().is_abortable());
        assert_eq!(next(&mut worker).await.attempt(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_without_a_response_leaves_the_record_to_the_transaction() {
    for is_resolved in [true, false] {
        let (mock, mut worker, mut producer) = start(1, 1).await;
        let transaction = producer.begin().await.unwrap();
        transaction.ack(next(&mut worker).await).await.unwrap();
        mock.with_transactions(|t| t.end_faults.push_back(GroupFault::Hang));
        tokio::select! {
            result = transaction.commit() => panic!("{result:?}"),
            () = eventually("the request", || mock.with_transactions(|t| t.end_faults.is_empty())) => {}
        }
        assert_eq!((counts(&worker), worker.in_work()), ([0, 0, 0], 0));
        if is_resolved {
            assert_eq!(producer.outcome().await.unwrap(), Ended::Committed);
        }
        drop(producer);
        let (expected, state) =
            if is_resolved { ([1, 0, 0], State::Settled) } else { ([0, 0, 1], State::Pending) };
        eventually("the count", || counts(&worker) == expected).await;
        worker.close().await.unwrap();
        mock.with_queue(|q| assert_eq!(q.entries[&(0, 0)].state, state));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_succeeds_does_not_acknowledge_the_record_of_an_aborted_transaction() {
    let (mock, mut worker, producer) = start(1, 1).await;
    let (producer, handle) = (Arc::new(tokio::sync::Mutex::new(producer)), worker.handle());
    let done = eventually("the commit", || handle.settlements().acknowledged == 1);
    let handler = move |record: LeasedRecord| {
        let producer = Arc::clone(&producer);
        async move {
            let mut producer = producer.lock().await;
            let transaction = producer.begin().await?;
            let commits = record.attempt() > 1;
            transaction.ack(record).await?;
            if commits {
                transaction.commit().await?;
            }
            Ok::<(), HandlerError>(())
        }
    };
    worker.run_until(done, handler).await.unwrap();
    worker.close().await.unwrap();
    mock.with_queue(|q| assert_eq!(q.settled, [(0, Outcome::Retry), (0, Outcome::Ack)]));
    assert_eq!(handle.settlements().total(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_of_another_cluster_is_rejected() {
    let (_mock, mut worker, _) = start(1, 1).await;
    let other = Mock::start(1, 1);
    "second".clone_into(&mut other.cluster.id.lock());
    let mut producer = producer_of(&other).await;
    let transaction = producer.begin().await.unwrap();
    let error = transaction.ack(next(&mut worker).await).await.unwrap_err();
    assert!(
        error.to_string().contains("from cluster mock, but the transaction is in cluster second"),
        "{error}"
    );
}
