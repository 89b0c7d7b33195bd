//! What a transactional producer promises, against a coordinator that follows the contract and fails by
//! script: all or nothing, one holder, one decision, and errors that say what to do.

use crate::mock::groups::GroupFault;
use crate::mock::{Fault, Mock, PROGRESS, TOPIC};
use flotilla_client::transactions::{Ended, Transaction, TransactionError, TransactionOptions};
use flotilla_client::types::{Failure, Offset, PartitionId, Reason};
use flotilla_client::{
    Client, ConsumerOptions, Isolation, Options, Position, ProducerOptions, Record, TransactionalProducer,
};
use flotilla_testkit::eventually;
use std::time::{Duration, Instant};

const P0: PartitionId = PartitionId(0);
const ID: &str = "transfers-1";

async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

/// Small batches, so that several are on the way.
fn options() -> TransactionOptions {
    TransactionOptions {
        call_timeout: Duration::from_secs(20),
        producer: ProducerOptions {
            batch_records: 3,
            request_timeout: Duration::from_millis(500),
            ..ProducerOptions::default()
        },
        ..TransactionOptions::default()
    }
}

async fn holder(client: &Client) -> TransactionalProducer {
    client.transactional_producer(ID).options(options()).start().await.unwrap()
}

async fn send(transaction: &Transaction<'_>, values: std::ops::Range<u32>) {
    for value in values {
        let partition = PartitionId(value % 2);
        drop(transaction.send_to(TOPIC, partition, Record::new(value.to_string())).await.unwrap());
    }
}

/// What readers see, in order of value.
fn seen(mock: &Mock) -> Vec<u32> {
    let all = [mock.committed(0), mock.committed(1)].concat();
    let mut all: Vec<u32> = all.iter().map(|value| value.parse().unwrap()).collect();
    all.sort_unstable();
    all
}

fn numbers(values: std::ops::Range<u32>) -> Vec<u32> {
    values.collect()
}

fn refuse(reason: Reason) -> GroupFault {
    GroupFault::Refuse(Failure::new(reason, "by script"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_committed_is_seen_at_once_and_what_is_aborted_never() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for round in 0..4u32 {
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round * 20..round * 20 + 20).await;
        eventually("all is stored", || {
            mock.values(0).len() + mock.values(1).len() == 20 * (round as usize + 1)
        })
        .await;
        let before = seen(&mock);
        assert!(before.iter().all(|value| *value < round * 20 && value / 20 % 2 == 0), "{before:?}");
        if round % 2 == 0 {
            transaction.commit().await.unwrap();
        } else {
            transaction.abort().await.unwrap();
        }
    }
    assert_eq!(seen(&mock), [numbers(0..20), numbers(40..60)].concat());
    assert_eq!(producer.outcome().await.unwrap(), Ended::Aborted);
    mock.with_transactions(|t| assert_eq!(t.ends, [(0, true), (1, false), (2, true), (3, false)]));
}

/// An abort that comes while the first batch is about to leave either stops it or tells the cluster: one that goes
/// untold would be the next transaction's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_right_after_a_send_leaves_nothing_to_the_next_transaction() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for round in 0..2_000u32 {
        let transaction = producer.begin().await.unwrap();
        drop(transaction.send_to(TOPIC, P0, Record::new("999999")).await.unwrap());
        drop(transaction.send_to(TOPIC, P0, Record::new("999999")).await.unwrap());
        // From nothing to about as long as it takes until the batch leaves.
        for _ in 0..round % 20 {
            tokio::task::yield_now().await;
        }
        transaction.abort().await.unwrap();
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round..round + 1).await;
        transaction.commit().await.unwrap_or_else(|error| panic!("round {round}: {error}"));
    }
    assert_eq!(seen(&mock), numbers(0..2_000));
}

/// Aborted records are left out by the leader, between others and at the end: readers of what is committed go
/// past them, and readers of everything see them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_go_past_what_is_aborted() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for round in 0..4u32 {
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round * 20..round * 20 + 20).await;
        if round % 2 == 0 {
            transaction.commit().await.unwrap();
        } else {
            eventually("all is stored", || {
                mock.values(0).len() + mock.values(1).len() == 20 * (round as usize + 1)
            })
            .await;
            transaction.abort().await.unwrap();
        }
    }
    for (isolation, expected) in [
        (Isolation::ReadCommitted, [numbers(0..20), numbers(40..60)].concat()),
        (Isolation::ReadUncommitted, numbers(0..80)),
    ] {
        let mut consumer = client.consumer(ConsumerOptions { isolation, ..ConsumerOptions::default() });
        consumer.assign_topic(TOPIC, Position::Start).await.unwrap();
        let begun = Instant::now();
        let mut values = Vec::new();
        let at_end = |consumer: &flotilla_client::Consumer| {
            (0..2).all(|p| consumer.position(TOPIC, PartitionId(p)) == Some(Offset(40)))
        };
        while !at_end(&consumer) {
            assert!(begun.elapsed() < PROGRESS, "{values:?} {:?}", consumer.trouble());
            for record in consumer.poll_up_to(7, Duration::from_millis(50)).await.unwrap() {
                let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
                values.push(value.parse::<u32>().unwrap());
            }
        }
        values.sort_unstable();
        assert_eq!(values, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_without_anything_in_it_costs_nothing() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    producer.begin().await.unwrap().commit().await.unwrap();
    producer.begin().await.unwrap().abort().await.unwrap();
    drop(producer.begin().await.unwrap());
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..4).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(0..4));
    mock.with_transactions(|t| assert_eq!(t.ends, [(0, true)]));
}

/// The answer to a commit is lost, whether it was carried out or not: it is asked for again under the same
/// epoch, and counts once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_answer_to_a_commit_is_asked_for_again_under_the_same_epoch() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for (round, fault) in [(0, GroupFault::DoAndLose), (1, GroupFault::Lose), (2, GroupFault::DoAndLose)] {
        mock.with_transactions(|t| {
            t.ends.clear();
            t.end_faults.extend([fault, GroupFault::Lose]);
        });
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round * 6..round * 6 + 6).await;
        transaction.commit().await.unwrap();
        mock.with_transactions(|t| assert!(t.ends.iter().all(|end| *end == (i64::from(round), true))));
    }
    assert_eq!(seen(&mock), numbers(0..18));
}

/// A commit gets no answer within the call timeout: it is retriable, its outcome unknown, and found out
/// later, in both cases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_nobody_answers_is_resolved_later_and_never_done_twice() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let hasty = TransactionOptions { call_timeout: Duration::from_millis(150), ..options() };
    let mut producer = client.transactional_producer(ID).options(hasty).start().await.unwrap();
    for (round, fault) in [(0, GroupFault::DoAndLose), (1, GroupFault::Lose)] {
        mock.with_transactions(|t| {
            t.end_faults.push_back(fault);
            t.end_faults.extend(std::iter::repeat_n(GroupFault::Lose, 1_000));
        });
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round * 6..round * 6 + 6).await;
        let error = transaction.commit().await.unwrap_err();
        assert!(error.is_retriable() && error.error().is_outcome_unknown(), "{error}");
        let error = producer.begin().await.unwrap_err();
        assert!(error.is_retriable(), "nothing begins before the last one has ended: {error}");
        mock.with_transactions(|t| t.end_faults.clear());
        assert_eq!(producer.outcome().await.unwrap(), Ended::Committed);
        assert_eq!(producer.outcome().await.unwrap(), Ended::Committed, "known from now on");
    }
    assert_eq!(seen(&mock), numbers(0..12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_retry_of_a_commit_is_abortable_only_if_it_rules_out_the_commit() {
    for (first, reason, is_unknown) in [
        (GroupFault::DoAndLose, Reason::ProducerStateExpired, true),
        (GroupFault::DoAndLose, Reason::PermissionDenied, true),
        (GroupFault::DoAndLose, Reason::ProducerFenced, true),
        (GroupFault::Lose, Reason::TransactionTimedOut, false),
        (GroupFault::Lose, Reason::TransactionAbortable, false),
    ] {
        let mock = Mock::start(1, 2);
        let client = connect(&mock).await;
        let mut producer = holder(&client).await;
        let refusal = GroupFault::Refuse(Failure::new(reason, "by script"));
        mock.with_transactions(|t| t.end_faults.extend([first, refusal]));
        let transaction = producer.begin().await.unwrap();
        send(&transaction, 0..2).await;
        let error = transaction.commit().await.unwrap_err();
        assert_eq!(
            (error.is_fatal(), error.error().is_outcome_unknown()),
            (is_unknown, is_unknown),
            "{error}"
        );
        assert_eq!(producer.outcome().await.ok(), (!is_unknown).then_some(Ended::Aborted), "{reason:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_was_cancelled_in_flight_has_an_unknown_outcome_after_a_takeover() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    mock.with_transactions(|t| t.end_faults.extend(std::iter::repeat_n(GroupFault::Hang, 100)));
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..2).await;
    tokio::select! {
        result = transaction.commit() => panic!("the commit has no response: {result:?}"),
        () = eventually("the commit is in flight", || mock.with_transactions(|t| t.end_faults.len() < 100)) => {}
    }
    mock.with_transactions(|t| t.end_faults.clear());
    let _successor = holder(&client).await;
    let error = producer.outcome().await.unwrap_err();
    assert!(error.is_fatal() && error.error().is_outcome_unknown(), "{error}");
}

/// The commit is not answered, and meanwhile the coordinator's timeout aborts: the refusal that comes then is
/// definite, and the producer goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_timed_out_is_abortable_and_the_producer_goes_on() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    // Heard of with the commit.
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..6).await;
    eventually("all is stored", || mock.values(0).len() + mock.values(1).len() == 6).await;
    mock.time_out(ID);
    let error = transaction.commit().await.unwrap_err();
    assert!(error.is_abortable(), "{error}");
    assert_eq!(error.error().reason(), Some(Reason::TransactionTimedOut));
    assert_eq!(producer.outcome().await.unwrap(), Ended::Aborted);
    // Heard of while sending.
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 6..8).await;
    eventually("all is stored", || mock.values(0).len() + mock.values(1).len() == 8).await;
    mock.time_out(ID);
    let delivery = transaction.send_to(TOPIC, P0, Record::new("8")).await.unwrap();
    assert_eq!(delivery.await.unwrap_err().reason(), Some(Reason::InvalidProducerEpoch));
    let error = transaction.send_to(TOPIC, P0, Record::new("9")).await.unwrap_err();
    assert!(error.is_abortable(), "{error}");
    let error = transaction.commit().await.unwrap_err();
    assert!(error.is_abortable(), "{error}");
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 20..26).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(20..26));
    mock.with_transactions(|t| assert_eq!(t.ids[ID].held_since, 0, "nobody was fenced"));
}

/// Two processes hold one id: the first one can commit nothing more and is told so for good; the second one
/// goes on. What the first had open is aborted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_holders_the_newer_goes_on_and_the_older_is_at_its_end() {
    let mock = Mock::start(2, 2);
    let (one, two) = (connect(&mock).await, connect(&mock).await);
    // Found out while sending, with the commit, with the abort.
    for way in 0..3u32 {
        let mut first = holder(&one).await;
        let transaction = first.begin().await.unwrap();
        send(&transaction, 100..106).await;
        for partition in [P0, PartitionId(1)] {
            transaction.send_to(TOPIC, partition, Record::new("107")).await.unwrap().await.unwrap();
        }
        let mut second = holder(&two).await;
        let theirs = second.begin().await.unwrap();
        send(&theirs, way * 6..way * 6 + 6).await;
        let ended = match way {
            0 => {
                let delivery = transaction.send_to(TOPIC, P0, Record::new("108")).await.unwrap();
                assert!(delivery.await.is_err());
                let _ = transaction.commit().await.unwrap_err();
                first.outcome().await.unwrap_err()
            }
            1 => transaction.commit().await.unwrap_err(),
            _ => transaction.abort().await.unwrap_err(),
        };
        assert!(ended.is_fatal(), "{ended}");
        assert_eq!(ended.error().reason(), Some(Reason::ProducerFenced));
        assert!(first.begin().await.unwrap_err().is_fatal());
        assert!(first.begin().await.unwrap_err().is_fatal(), "it stays so");
        theirs.commit().await.unwrap();
    }
    assert_eq!(seen(&mock), numbers(0..18));
}

/// A commit was carried out and its answer lost; then another process took the id over. Its outcome cannot be
/// found out any more, and the error says that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_in_doubt_that_finds_a_new_holder_stays_in_doubt() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let hasty = TransactionOptions { call_timeout: Duration::from_millis(150), ..options() };
    let mut first = client.transactional_producer(ID).options(hasty).start().await.unwrap();
    let transaction = first.begin().await.unwrap();
    send(&transaction, 0..6).await;
    mock.with_transactions(|t| {
        t.end_faults.push_back(GroupFault::DoAndLose);
        t.end_faults.extend(std::iter::repeat_n(GroupFault::Lose, 1_000));
    });
    assert!(transaction.commit().await.unwrap_err().is_retriable());
    let _second = holder(&client).await;
    mock.with_transactions(|t| t.end_faults.clear());
    let error = first.outcome().await.unwrap_err();
    assert!(error.is_fatal() && error.error().is_outcome_unknown(), "{error}");
    assert_eq!(seen(&mock), numbers(0..6));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_transaction_waits_for_the_last_one_to_be_carried_out() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    let begun = Instant::now();
    for round in 0..10u32 {
        let transaction = producer.begin().await.unwrap();
        mock.with_transactions(|t| t.ids.get_mut(ID).unwrap().concurrent = 4);
        send(&transaction, round * 6..round * 6 + 6).await;
        transaction.commit().await.unwrap();
    }
    println!("ten transactions, each told to wait four times: {:?}", begun.elapsed());
    assert_eq!(seen(&mock), numbers(0..60));
    mock.with_transactions(|t| t.end_faults.push_back(refuse(Reason::ConcurrentTransactions)));
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 60..62).await;
    transaction.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_that_moves_costs_time_and_nothing_else() {
    let mut mock = Mock::start(3, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..12).await;
    eventually("all is stored", || mock.values(0).len() + mock.values(1).len() == 12).await;
    mock.with_transactions(|t| {
        t.end_faults.extend([
            refuse(Reason::NotCoordinator),
            refuse(Reason::CoordinatorLoading),
            refuse(Reason::LeaderNotAvailable),
        ]);
    });
    (0..2).for_each(|p| mock.lead(p, Some(2)));
    mock.kill(0);
    mock.kill(1);
    transaction.commit().await.unwrap();
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 12..18).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(0..18));
}

/// Dropped while records are on their way without an answer: aborted in the background, at once, and what
/// still arrives is fenced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_dropped_while_sending_is_aborted() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    mock.script(vec![Fault::StoreAndSwallow; 100]);
    let transaction = producer.begin().await.unwrap();
    let delivery = transaction.send_to(TOPIC, P0, Record::new("0")).await.unwrap();
    send(&transaction, 1..20).await;
    eventually("something is stored", || !mock.values(0).is_empty()).await;
    drop(transaction);
    let error = tokio::time::timeout(Duration::from_secs(5), delivery).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), Some(Reason::TransactionAbortable));
    mock.clear_script();
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 20..30).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(20..30));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_dropped_with_its_transaction_leaves_nothing_open() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let fails = async {
        let mut producer = holder(&client).await;
        let transaction = producer.begin().await.unwrap();
        send(&transaction, 0..6).await;
        eventually("stored", || mock.values(0).len() + mock.values(1).len() == 6).await;
        mock.with_transactions(|t| t.end_faults.extend([GroupFault::Lose, GroupFault::DoAndLose]));
    };
    fails.await;
    eventually("aborted", || mock.with_transactions(|t| t.ids[ID].last_end.is_some())).await;
    assert_eq!(seen(&mock), []);
    eventually("nothing holds readers back", || mock.with_partition(0, |p| p.stable() == p.next_offset))
        .await;
}

/// A record that failed for good is never left out of a commit, whatever the application awaited.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_failed_spoils_the_commit() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for reason in [
        Reason::InvalidRecord,
        Reason::TransactionAbortable,
        Reason::OutOfOrderSequence,
        Reason::ProducerStateExpired,
        Reason::InvalidTxnState,
    ] {
        mock.script([Fault::Refuse(Failure::new(reason, "by script"))]);
        let transaction = producer.begin().await.unwrap();
        for value in 0..8 {
            // Refused from the moment on when the first refusal is known.
            drop(transaction.send_to(TOPIC, P0, Record::new(value.to_string())).await);
        }
        let error = transaction.commit().await.unwrap_err();
        assert!(error.is_abortable(), "{error}");
        assert_eq!(error.error().reason(), Some(reason));
        mock.clear_script();
    }
    // Also one that could never be sent.
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..2).await;
    assert!(transaction.send(TOPIC, Record::new(vec![0; 2 << 20])).await.unwrap_err().is_abortable());
    assert!(transaction.failure().is_some_and(|failure| failure.is_abortable()));
    assert!(transaction.send_to(TOPIC, P0, Record::new("3")).await.unwrap_err().is_abortable());
    assert!(transaction.commit().await.unwrap_err().is_abortable());
    assert_eq!(seen(&mock), []);
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..8).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(0..8));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_changes_in_the_midst_neither_loses_nor_repeats() {
    let mock = Mock::start(3, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    for round in 0..6u32 {
        mock.script([Fault::StoreAndBreak]);
        let transaction = producer.begin().await.unwrap();
        send(&transaction, round * 30..round * 30 + 15).await;
        mock.lead(0, None);
        send(&transaction, round * 30 + 15..round * 30 + 30).await;
        mock.lead(0, Some(round as usize % 3));
        transaction.commit().await.unwrap();
    }
    assert_eq!(seen(&mock), numbers(0..180));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_can_never_work_is_fatal_at_once() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    let long = "x".repeat(10_000);
    for id in ["", "a\nb", long.as_str()] {
        let error = client.transactional_producer(id).start().await.unwrap_err();
        assert!(error.is_fatal(), "{error}");
        assert_eq!(error.error().reason(), Some(Reason::InvalidArgument));
    }
    mock.with_transactions(|t| t.init_faults.push_back(refuse(Reason::InvalidArgument)));
    assert!(client.transactional_producer(ID).start().await.unwrap_err().is_fatal());
    mock.with_transactions(|t| t.down = true);
    let hasty = client.transactional_producer(ID).call_timeout(Duration::from_millis(100));
    assert!(hasty.start().await.unwrap_err().is_retriable());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_answer_to_the_beginning_costs_nothing() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    mock.with_transactions(|t| t.init_faults.extend([GroupFault::DoAndLose, GroupFault::Lose]));
    let mut producer = holder(&client).await;
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..4).await;
    transaction.commit().await.unwrap();
    assert_eq!(seen(&mock), numbers(0..4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_producers_get_their_id_from_the_cluster() {
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let producer = client.producer(ProducerOptions::default());
    for n in 0..10u32 {
        producer.send_to(TOPIC, PartitionId(n % 2), Record::new("x")).await.unwrap().await.unwrap();
    }
    let ids = |p| mock.with_partition(p, |p| p.producers.keys().copied().collect::<Vec<i64>>());
    assert_eq!((ids(0), ids(1)), (vec![1], vec![1]), "one id for all partitions");
    // One partition forgets it: it goes on there under another, and elsewhere as before.
    mock.with_partition(0, |p| p.producers.clear());
    for n in 0..10u32 {
        producer.send_to(TOPIC, PartitionId(n % 2), Record::new("x")).await.unwrap().await.unwrap();
    }
    assert_eq!((ids(0), ids(1)), (vec![2], vec![1]));
    // Records flow without the control plane: the node that gives ids may be down.
    mock.with_transactions(|t| t.down = true);
    let other = client.producer(ProducerOptions::default());
    other.send_to(TOPIC, P0, Record::new("y")).await.unwrap().await.unwrap();
    mock.with_transactions(|t| assert_eq!(t.plain, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_seen_and_aborted_from_outside() {
    use flotilla_client::transactions::admin::TransactionState;
    let mock = Mock::start(2, 2);
    let client = connect(&mock).await;
    let mut producer = holder(&client).await;
    let _other = client.transactional_producer("another").start().await.unwrap();
    let transaction = producer.begin().await.unwrap();
    send(&transaction, 0..6).await;
    eventually("stored", || mock.values(0).len() + mock.values(1).len() == 6).await;
    let admin = client.admin();
    let all = admin.transactions("").await.unwrap();
    assert_eq!(all.iter().map(|t| t.transactional_id.as_str()).collect::<Vec<_>>(), ["another", ID]);
    let open = admin.transaction(ID).await.unwrap();
    assert_eq!((open.state, open.partitions.len()), (TransactionState::Ongoing, 2));
    assert_eq!(open.age(1_007_005), Some(Duration::from_secs(7)));
    assert_eq!(admin.abort_transaction(ID).await.unwrap().state, TransactionState::CompleteAbort);
    let error = admin.transaction("nobody").await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::NotFound));
    let Err(TransactionError::Abortable(_)) = transaction.commit().await else { panic!("it was aborted") };
    assert_eq!(seen(&mock), []);
}
