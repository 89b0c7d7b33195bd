//! What consume–transform–produce promises, against nodes that fail by script: every input counts exactly
//! once, also when members are fenced, partitions move, answers are lost and processes die.

use crate::mock::groups::GroupFault;
use crate::mock::{Fault, Mock, PROGRESS, TOPIC};
use flotilla_client::groups::{GroupBuilder, OffsetReset};
use flotilla_client::transactions::{ProcessError, Processor, Step, Transaction, TransactionOptions};
use flotilla_client::types::{Failure, PartitionId, Random, Reason};
use flotilla_client::{Client, ConsumedRecord, Options, ProducerOptions, Record};
use flotilla_testkit::eventually;
use flotilla_types::random::Seeded;
use std::time::{Duration, Instant};

const OUT: PartitionId = PartitionId(2);
const SOON: Duration = Duration::from_millis(200);

/// Two partitions to read, one to write to.
fn cluster(nodes: usize) -> Mock {
    let mock = Mock::start(nodes, 3);
    mock.with_group(|g| {
        g.readable = Some(2);
        g.interval = Duration::from_millis(200);
    });
    mock
}

async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

/// Values `from..to`, evenly over the two partitions.
async fn fill(client: &Client, values: std::ops::Range<u32>) {
    let producer = client.producer(ProducerOptions { batch_records: 5, ..ProducerOptions::default() });
    for n in values {
        drop(producer.send_to(TOPIC, PartitionId(n % 2), Record::new(n.to_string())).await.unwrap());
    }
    producer.close().await.unwrap();
}

fn members(client: &Client) -> GroupBuilder {
    let options = flotilla_client::GroupOptions { poll_records: 7, ..Default::default() };
    client.group("copying").topics([TOPIC]).options(options)
}

fn options() -> TransactionOptions {
    TransactionOptions {
        call_timeout: Duration::from_secs(2),
        producer: ProducerOptions {
            batch_records: 4,
            request_timeout: Duration::from_millis(300),
            ..ProducerOptions::default()
        },
        ..TransactionOptions::default()
    }
}

async fn processor(client: &Client, id: &str) -> Processor {
    let built = client.process(id, members(client)).options(options());
    built.commit_every(Duration::from_millis(20)).start().await.unwrap()
}

/// Writes each value on.
async fn copy(records: &[ConsumedRecord], transaction: &Transaction<'_>) -> Result<(), ProcessError> {
    for record in records {
        let value = record.value.clone().unwrap_or_default();
        drop(transaction.send_to(TOPIC, OUT, Record::new(value)).await?);
    }
    Ok(())
}

/// What a reader of the output sees, sorted.
fn out(mock: &Mock) -> Vec<u32> {
    let mut values: Vec<u32> = mock.committed(2).iter().map(|value| value.parse().unwrap()).collect();
    values.sort_unstable();
    values
}

/// Runs until so many records are out, and counts aborted transactions.
async fn until_out(mock: &Mock, processor: &mut Processor, count: usize) -> usize {
    let (begun, mut aborted) = (Instant::now(), 0);
    while mock.committed(2).len() < count {
        assert!(begun.elapsed() < PROGRESS, "{} of {count}", mock.committed(2).len());
        if let Step::Aborted(_) = processor.step(&mut copy).await.unwrap() {
            aborted += 1;
        }
    }
    aborted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_runs_in_a_task_until_it_is_stopped() {
    let mock = cluster(2);
    let client = connect(&mock).await;
    fill(&client, 0..100).await;
    let mut processor = processor(&client, "copying-1").await;
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(async move {
        let stopped = async {
            let _ = stopped.await;
        };
        let ended =
            processor.run_until(stopped, async |records, transaction| copy(records, transaction).await);
        ended.await?;
        processor.close().await.map_err(ProcessError::Group)
    });
    eventually("all is out", || out(&mock).len() == 100).await;
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    assert_eq!(out(&mock), (0..100).collect::<Vec<_>>());
    mock.with_group(|g| {
        assert_eq!((g.offsets[&0], g.offsets[&1]), (50, 50));
        assert!(g.members.is_empty() && g.stable_looks > 0);
        g.assert_forward();
    });
}

/// Random faults of every kind, and processes that die in the midst: each input is out exactly once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_counts_once_whatever_fails() {
    futures::future::join_all((1..=3).map(storm)).await;
}

async fn storm(seed: u64) {
    let random = Seeded::new(seed);
    let mock = cluster(3);
    let client = connect(&mock).await;
    let writing = async {
        for n in 0..40 {
            fill(&client, n * 10..n * 10 + 10).await;
            tokio::time::sleep(Duration::from_millis(random.below(100))).await;
        }
    };
    let copying = async {
        let (begun, mut lives, mut aborted) = (Instant::now(), 0, 0);
        while mock.committed(2).len() < 400 {
            let mut processor = processor(&client, "copying-1").await;
            lives += 1;
            let id = processor.group().member_id().to_owned();
            let life = async {
                while mock.committed(2).len() < 400 {
                    assert!(begun.elapsed() < PROGRESS, "seed {seed}: {} out", out(&mock).len());
                    match processor.step(&mut copy).await {
                        Ok(Step::Aborted(_)) => aborted += 1,
                        Ok(_) => {}
                        Err(error) => panic!("seed {seed}: {error}"),
                    }
                }
            };
            // Dies anywhere: in a poll, a send, a commit.
            let _ = tokio::time::timeout(Duration::from_millis(100 + random.below(500)), life).await;
            drop(processor);
            mock.with_group(|g| g.throw_out(&id, 2));
        }
        println!("seed {seed}: {lives} lives, {aborted} transactions aborted and done again");
    };
    let trouble = async {
        loop {
            tokio::time::sleep(Duration::from_millis(random.below(25))).await;
            let refuse = |reason| GroupFault::Refuse(Failure::new(reason, "by script"));
            let fault = match random.below(7) {
                0 => GroupFault::DoAndLose,
                1 => GroupFault::Lose,
                2 => refuse(Reason::ConcurrentTransactions),
                3 => refuse(Reason::CoordinatorLoading),
                4 => refuse(Reason::TransactionAbortable),
                5 => refuse(Reason::StaleMemberEpoch),
                _ => refuse(Reason::NotCoordinator),
            };
            // A pile of faults would only be one long failure.
            let quiet = mock.with_transactions(|t| t.add_faults.is_empty() && t.end_faults.is_empty())
                && mock.cluster.faults.lock().is_empty();
            match random.below(6) {
                _ if !quiet => {}
                0 => {}
                1 => mock.with_transactions(|t| t.add_faults.push_back(fault)),
                2 if !matches!(&fault, GroupFault::Refuse(f) if f.reason == Reason::StaleMemberEpoch) => {
                    mock.with_transactions(|t| t.end_faults.push_back(fault));
                }
                3 => mock.script([Fault::StoreAndBreak]),
                4 => mock.script([Fault::OutcomeUnknown]),
                _ => mock.lead(2, Some(random.below(3) as usize)),
            }
        }
    };
    let ((), ()) = tokio::select! {
        both = async { tokio::join!(writing, copying) } => both,
        () = trouble => unreachable!(),
    };
    assert_eq!(out(&mock), (0..400).collect::<Vec<_>>(), "seed {seed}");
    mock.with_group(|g| g.assert_forward());
}

/// A member is thrown out in the midst of its transaction. Another member will read those records, so neither
/// their output nor their positions are committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_fenced_commits_nothing() {
    let mock = cluster(1);
    let client = connect(&mock).await;
    fill(&client, 0..40).await;
    let mut processor = processor(&client, "copying-1").await;
    let id = processor.group().member_id().to_owned();
    let mut thrown_out = false;
    let aborted = loop {
        let mut work = async |records: &[ConsumedRecord], transaction: &Transaction<'_>| {
            copy(records, transaction).await?;
            if !std::mem::replace(&mut thrown_out, true) {
                mock.with_group(|g| g.throw_out(&id, 2));
            }
            Ok(())
        };
        if let Step::Aborted(why) = processor.step(&mut work).await.unwrap() {
            break why;
        }
        assert!(mock.committed(2).is_empty());
    };
    assert!(
        matches!(aborted.error().reason(), Some(Reason::UnknownMemberId | Reason::FencedMemberEpoch)),
        "{aborted}"
    );
    assert_eq!(out(&mock), []);
    assert!(mock.with_group(|g| g.offsets.is_empty()));
    until_out(&mock, &mut processor, 40).await;
    assert_eq!(out(&mock), (0..40).collect::<Vec<_>>());
    processor.close().await.unwrap();
}

/// A rebalance waits for records in an open transaction: it is committed at once, not when its time is up,
/// and the next owner goes on behind it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebalance_ends_the_transaction_early_and_nothing_is_done_twice() {
    let mock = cluster(2);
    let client = connect(&mock).await;
    fill(&client, 0..40).await;
    let slow = client.process("copying-1", members(&client)).options(options());
    let mut first = slow.commit_every(Duration::from_secs(20)).start().await.unwrap();
    let handle = first.group();
    let step = async {
        let mut steps = Vec::new();
        while !matches!(steps.last(), Some(Step::Committed(_))) {
            steps.push(first.step(&mut copy).await.unwrap());
        }
        steps
    };
    let joining = async {
        eventually("all is read", || mock.values(2).len() == 40).await;
        processor(&client, "copying-2").await
    };
    let (steps, mut second) = tokio::join!(step, joining);
    assert!(matches!(steps.last(), Some(Step::Committed(40))), "{steps:?}");
    eventually("it has the other half", || second.group().assignment().len() == 1).await;
    fill(&client, 40..60).await;
    until_out(&mock, &mut second, 50).await;
    assert_eq!(handle.assignment().len(), 1, "the first has kept its half");
    first.close().await.unwrap();
    eventually("the second has both", || second.group().assignment().len() == 2).await;
    until_out(&mock, &mut second, 60).await;
    assert_eq!(out(&mock), (0..60).collect::<Vec<_>>());
}

/// The last owner's transaction is decided and not carried out yet, or will be: its offsets are waited for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_begins_where_it_is_decided_not_where_it_was() {
    let mock = cluster(1);
    let client = connect(&mock).await;
    fill(&client, 0..40).await;
    mock.with_group(|g| {
        g.offsets.insert(0, 5);
        g.undecided.insert(0);
    });
    let mut processor = processor(&client, "copying-1").await;
    until_out(&mock, &mut processor, 20).await;
    assert!(out(&mock).iter().all(|value| value % 2 == 1), "the other partition waits");
    mock.with_group(|g| {
        g.undecided.clear();
        g.offsets.insert(0, 15);
    });
    until_out(&mock, &mut processor, 25).await;
    let even: Vec<u32> = out(&mock).into_iter().filter(|value| value % 2 == 0).collect();
    assert_eq!(even, [30, 32, 34, 36, 38]);
    processor.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_loops_with_one_id_the_older_ends() {
    let mock = cluster(2);
    let client = connect(&mock).await;
    fill(&client, 0..30).await;
    let mut first = processor(&client, "copying-1").await;
    until_out(&mock, &mut first, 1).await;
    let mut second = processor(&client, "copying-1").await;
    fill(&client, 30..60).await;
    let begun = Instant::now();
    let ended = loop {
        assert!(begun.elapsed() < PROGRESS);
        if let Err(error) = first.step(&mut copy).await {
            break error;
        }
        second.step(&mut copy).await.unwrap();
    };
    let ProcessError::Transaction(error) = ended else { panic!("{ended}") };
    assert!(error.is_fatal(), "{error}");
    first.close().await.unwrap();
    until_out(&mock, &mut second, 60).await;
    assert_eq!(out(&mock), (0..60).collect::<Vec<_>>());
}

/// Others' aborted records are not handed out. The group goes on behind them all the same, at the end of a
/// partition too, or it would seem to lag for ever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_goes_on_behind_what_was_aborted() {
    let mock = cluster(2);
    let client = connect(&mock).await;
    fill(&client, 0..10).await;
    let mut other = client.transactional_producer("other").options(options()).start().await.unwrap();
    let transaction = other.begin().await.unwrap();
    for value in 100..110u32 {
        let record = Record::new(value.to_string());
        drop(transaction.send_to(TOPIC, PartitionId(value % 2), record).await.unwrap());
    }
    eventually("all is stored", || mock.values(0).len() + mock.values(1).len() == 20).await;
    transaction.abort().await.unwrap();
    let committed = |group: &crate::mock::groups::Group| [0, 1].map(|p| group.offsets.get(&p).copied());

    let mut processor = processor(&client, "copying-1").await;
    let begun = Instant::now();
    while mock.with_group(|g| committed(g)) != [Some(10), Some(10)] {
        assert!(begun.elapsed() < PROGRESS, "{:?}", mock.with_group(|g| committed(g)));
        processor.step(&mut copy).await.unwrap();
    }
    assert_eq!(out(&mock), (0..10).collect::<Vec<_>>());
    processor.close().await.unwrap();

    // A member that commits by itself does the same.
    let transaction = other.begin().await.unwrap();
    drop(transaction.send_to(TOPIC, PartitionId(0), Record::new("200")).await.unwrap());
    eventually("it is stored", || mock.values(0).len() == 11).await;
    transaction.abort().await.unwrap();
    let options = flotilla_client::GroupOptions {
        auto_commit: Some(Duration::from_millis(50)),
        ..flotilla_client::GroupOptions::default()
    };
    let mut consumer = client.group("copying").topics([TOPIC]).options(options).start().unwrap();
    let begun = Instant::now();
    while mock.with_group(|g| committed(g)) != [Some(11), Some(10)] {
        assert!(begun.elapsed() < PROGRESS, "{:?}", mock.with_group(|g| committed(g)));
        let none = consumer.poll(Duration::from_millis(50)).await.unwrap();
        assert!(none.is_empty(), "{none:?}");
    }
}

/// A group that begins at the end reads its first records, and their transaction is aborted: they come again,
/// although nothing was ever committed and the end has moved.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abort_before_the_first_commit_goes_back_to_where_reading_began() {
    let mock = cluster(1);
    let client = connect(&mock).await;
    fill(&client, 0..10).await;
    let group = members(&client).offset_reset(OffsetReset::Latest);
    let built = client.process("copying-1", group).options(options());
    let mut processor = built.commit_every(Duration::from_millis(20)).start().await.unwrap();
    let (begun, handle) = (Instant::now(), processor.group());
    while (0..2).any(|p| handle.position(TOPIC, PartitionId(p)).is_none()) {
        assert!(begun.elapsed() < PROGRESS);
        assert!(matches!(processor.step(&mut copy).await.unwrap(), Step::Idle));
    }
    fill(&client, 10..20).await;
    let refusal = GroupFault::Refuse(Failure::new(Reason::TransactionAbortable, "by script"));
    mock.with_transactions(|t| t.end_faults.push_back(refusal));
    let aborted = until_out(&mock, &mut processor, 10).await;
    assert_eq!((aborted, out(&mock)), (1, (10..20).collect()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_that_gives_up_aborts_and_its_records_stay() {
    let mock = cluster(1);
    let client = connect(&mock).await;
    fill(&client, 0..10).await;
    let mut one = processor(&client, "copying-1").await;
    let ended = one
        .run(async |records, transaction| {
            copy(records, transaction).await?;
            Err(ProcessError::application("no such currency"))
        })
        .await
        .unwrap_err();
    assert_eq!(ended.to_string(), "no such currency");
    one.close().await.unwrap();
    assert_eq!(out(&mock), []);
    let mut two = processor(&client, "copying-1").await;
    until_out(&mock, &mut two, 10).await;
    assert_eq!(out(&mock), (0..10).collect::<Vec<_>>());
}

/// A member that commits its offsets itself would commit what the transaction may abort.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_of_a_member_that_commits_itself_are_refused() {
    let mock = cluster(1);
    let client = connect(&mock).await;
    fill(&client, 0..10).await;
    let mut consumer = members(&client).start().unwrap();
    let mut producer = client.transactional_producer("copying-1").start().await.unwrap();
    let mut records = Vec::new();
    while records.is_empty() {
        records = consumer.poll(SOON).await.unwrap();
    }
    let transaction = producer.begin().await.unwrap();
    copy(&records, &transaction).await.unwrap();
    let error = transaction.send_offsets(&consumer.handle()).await.unwrap_err();
    assert_eq!(error.error().reason(), Some(Reason::InvalidArgument));
    assert!(transaction.commit().await.unwrap_err().is_abortable(), "it was spoilt");
    assert_eq!(out(&mock), []);
}
