//! Money is sent from branch to branch in transactions while nodes are killed, tellers give transfers up and others
//! take over their ids: readers of committed records find the same sum at every moment.

use flotilla_client::transactions::{Ended, Transaction};
use flotilla_client::{
    Client, ConsumerOptions, Position, Record, TransactionError, TransactionOptions, TransactionalProducer,
    types,
};
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::eventually;
use flotilla_tests::bank::{Books, Change};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::dice::Dice;
use flotilla_tests::history::machine_time;
use flotilla_tests::settings::number;
use flotilla_tests::strikes;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::client;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

const TOPIC: &str = "accounts";
const BRANCHES: usize = 4;
const TELLERS: u32 = 3;
const START: i64 = 1000;

async fn begin(client: &Client, teller: u32) -> TransactionalProducer {
    let options =
        TransactionOptions { transaction_timeout: Duration::from_secs(30), ..TransactionOptions::default() };
    loop {
        match client.transactional_producer(format!("teller-{teller}")).options(options.clone()).start().await
        {
            Ok(producer) => return producer,
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
}

/// Tells every branch; what it is told of the last ones may be missing if the transfer is given up.
async fn tell(
    transaction: &Transaction<'_>,
    change: Change,
    amounts: [i64; BRANCHES],
    branches: usize,
) -> Result<(), TransactionError> {
    for (branch, amount) in (0..).zip(amounts).take(branches) {
        let record = Record::new(Change { amount, ..change }.to_string());
        let delivery = transaction.send_to(TOPIC, types::PartitionId(branch), record).await?;
        if branches < BRANCHES {
            // So that there is something to abort.
            drop(delivery.await);
        }
    }
    Ok(())
}

/// Makes transfers until it is stopped; how many counted.
async fn transfer(client: Client, teller: u32, seed: u64, stopped: watch::Receiver<bool>) -> (u64, u64) {
    let mut dice = Dice::new(seed);
    let mut producer = begin(&client, teller).await;
    let (mut number, mut given_up) = (0, 0);
    while !*stopped.borrow() {
        let mut amounts = [0; BRANCHES];
        let amount = dice.between(1, 50) as i64;
        let from = dice.below(BRANCHES as u64) as usize;
        amounts[from] -= amount;
        amounts[(from + dice.between(1, BRANCHES as u64 - 1) as usize) % BRANCHES] += amount;
        let change = Change { teller, number, amount: 0 };
        let kind = dice.below(10);
        let transaction = match producer.begin().await {
            Ok(transaction) => transaction,
            Err(error) => {
                assert!(!error.is_fatal(), "teller {teller}: {error}");
                continue;
            }
        };
        let branches = if kind < 2 { dice.between(1, BRANCHES as u64 - 1) as usize } else { BRANCHES };
        let told = tell(&transaction, change, amounts, branches).await;
        if kind < 2 {
            given_up += 1;
            // In order, or by leaving it open to the next holder of the id, like a process that died.
            match kind {
                0 => drop(transaction.abort().await),
                _ => {
                    std::mem::forget(transaction);
                    producer = begin(&client, teller).await;
                }
            }
            continue;
        }
        let ended = match told {
            Ok(()) => transaction.commit().await,
            Err(error) => {
                drop(transaction);
                Err(error)
            }
        };
        let mut doubtful = match ended {
            Ok(()) => {
                number += 1;
                continue;
            }
            Err(error) => error,
        };
        // Its outcome may still be unknown.
        loop {
            assert!(!doubtful.is_fatal(), "teller {teller}: {doubtful}");
            match producer.outcome().await {
                Ok(Ended::Committed) if doubtful.is_retriable() => break number += 1,
                Ok(_) => break,
                Err(error) if error.is_fatal() => doubtful = error,
                Err(_) => {}
            }
        }
    }
    (number, given_up)
}

/// Reads along, and looks at the sum after every record.
async fn audit(client: Client, whole: Arc<Vec<AtomicU64>>, stopped: watch::Receiver<bool>) -> (Books, u64) {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for branch in 0..BRANCHES as u32 {
        consumer.assign(TOPIC, types::PartitionId(branch), Position::Start).expect("a valid name");
    }
    let mut books = Books::new(BRANCHES, START);
    let mut looks = 0;
    while !*stopped.borrow() {
        let Ok(records) = consumer.poll(Duration::from_millis(50)).await else { continue };
        for record in records {
            let change = Change::parse(record.value.as_deref().unwrap_or_default()).expect("a teller's");
            let place = (record.partition, record.offset);
            books
                .read(record.partition.get() as usize, change)
                .unwrap_or_else(|wrong| panic!("{place:?}: {wrong}"));
            assert_eq!(books.sum(), START * BRANCHES as i64, "after {change:?} at {place:?}");
            looks += 1;
            whole[change.teller as usize].store(books.whole(change.teller), Ordering::Relaxed);
        }
    }
    (books, looks)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn the_sum_is_the_same_at_every_moment() {
    let seed = number("FLOTILLA_TEST_SEED").unwrap_or_else(machine_time);
    println!("FLOTILLA_TEST_SEED={seed}");
    let mut dice = Dice::new(seed);
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, BRANCHES as i32, 3, TopicConfig::default())
        .await;
    let own = client(&cluster).await;
    let whole: Arc<Vec<AtomicU64>> = Arc::new((0..TELLERS).map(|_| AtomicU64::new(0)).collect());
    let (stop_tellers, told) = watch::channel(false);
    let (stop_audit, audited) = watch::channel(false);
    let mut tellers = JoinSet::new();
    for teller in 0..TELLERS {
        let (client, told, seed) = (own.clone(), told.clone(), dice.below(u64::MAX));
        tellers.spawn(async move { (teller, transfer(client, teller, seed, told).await) });
    }
    let mut auditor = JoinSet::new();
    auditor.spawn(audit(own.clone(), Arc::clone(&whole), audited));
    let of = |teller: u32| whole[teller as usize].load(Ordering::Relaxed);

    eventually("before any blow", || (0..TELLERS).all(|teller| of(teller) > 5)).await;
    for blow in 0..6 {
        let nodes = match blow % 3 {
            0 => vec![cluster.leader(TOPIC, dice.below(BRANCHES as u64) as i32).await],
            1 => {
                let id = format!("teller-{}", dice.below(u64::from(TELLERS)));
                vec![strikes::coordinator(&mut cluster, &id).await]
            }
            _ => strikes::majority(&mut dice),
        };
        strikes::kill(&mut cluster, &nodes);
        tokio::time::sleep(Duration::from_millis(dice.below(400))).await;
        strikes::restart(&mut cluster, &nodes).await;
        let before: Vec<u64> = (0..TELLERS).map(of).collect();
        eventually(&format!("every teller after blow {blow} to {nodes:?}"), || {
            (0..TELLERS).zip(&before).all(|(teller, before)| of(teller) > *before)
        })
        .await;
    }
    stop_tellers.send_replace(true);
    let (mut transfers, mut given_up) = (0, 0);
    while let Some(ended) = tellers.join_next().await {
        let (teller, (counted, gave_up)) = ended.expect("tellers do not panic");
        (transfers, given_up) = (transfers + counted, given_up + gave_up);
        eventually(&format!("all that teller {teller} was told is committed"), || of(teller) == counted)
            .await;
    }
    strikes::stable(&mut cluster, TOPIC, BRANCHES as u32, Duration::from_secs(10)).await;
    stop_audit.send_replace(true);
    let (books, looks) = auditor.join_next().await.expect("one").expect("auditors do not panic");
    assert_eq!(books.in_part(), 0, "no transfer is known to some branches only");
    assert!(given_up > 0, "nothing was given up");
    cluster.assert_healthy();
    println!(
        "figure: {transfers} transfers and {given_up} given up, the sum was right in each of {looks} looks"
    );
}
