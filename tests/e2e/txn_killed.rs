//! Read, transform, write, while processes and nodes are killed at random moments: each record of the input counts
//! exactly once, nothing aborted is read, nothing is visible in part, and readers are never held back for long.
//!
//! By default a short piece. `FLOTILLA_TEST_KILLS` and `FLOTILLA_TEST_RECORDS` make it as long as you like:
//!
//! ```text
//! FLOTILLA_TEST_KILLS=200 FLOTILLA_TEST_RECORDS=1000000 \
//!     cargo test --release -p flotilla-tests --test e2e txn_killed -- --include-ignored --test-threads=1 --nocapture
//! ```

use flotilla_client::{
    Client, ConsumerOptions, Delivery, Isolation, Position, ProducerOptions, Record, types,
};
use flotilla_proto::v1::TopicConfig;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::dice::Dice;
use flotilla_tests::exactly_once::{Facts, Seen, Written, check};
use flotilla_tests::history::machine_time;
use flotilla_tests::settings::number;
use flotilla_tests::strikes::{self, Strike};
use flotilla_tests::wire::Wire;
use flotilla_tests::worker::{Task, Worker};
use flotilla_tests::workload::{client, decode, encode};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) const INPUT: &str = "orders";
pub(crate) const OUTPUT: &str = "totals";
const GROUP: &str = "adding-up";
pub(crate) const PARTITIONS: u32 = 4;
const WORKERS: usize = 2;
pub(crate) const WORKER: &str = env!("CARGO_BIN_EXE_flotilla-test-worker");
/// Members that died are out soon, so that the others need not wait for long.
const SETTINGS: &str = "[broker.groups]\nsession_timeout = \"1500ms\"\nheartbeat_interval = \"300ms\"\n";

/// What who reads along has got.
#[derive(Debug, Default)]
struct Along {
    seen: Mutex<Vec<Seen>>,
    results: AtomicU64,
}

/// Reads the output at read-committed for as long as it is written.
async fn read_along(client: Client, along: Arc<Along>, stopped: watch::Receiver<bool>) {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for partition in 0..PARTITIONS {
        consumer.assign(OUTPUT, types::PartitionId(partition), Position::Start).expect("a valid name");
    }
    while !*stopped.borrow() {
        let Ok(records) = consumer.poll(Duration::from_millis(100)).await else { continue };
        for record in records {
            let written = Written::parse(record.value.as_deref().unwrap_or_default());
            let written = written.expect("nobody else writes here");
            if matches!(written, Written::Result { .. }) {
                along.results.fetch_add(1, Ordering::Relaxed);
            }
            along.seen.lock()[record.partition.get() as usize].push((record.offset.get(), written));
        }
    }
}

/// Writes values `0..` into the input, as many as are allowed.
async fn fill(client: Client, mut allowed: watch::Receiver<u64>) {
    let options =
        ProducerOptions { delivery_timeout: Duration::from_secs(300), ..ProducerOptions::default() };
    let producer = client.producer(options);
    let mut waiting: VecDeque<Delivery> = VecDeque::new();
    let mut next = 0;
    while allowed.wait_for(|allowed| *allowed > next).await.is_ok() {
        let until = *allowed.borrow();
        while next < until {
            let partition = types::PartitionId((next % u64::from(PARTITIONS)) as u32);
            waiting.push_back(
                producer.send_to(INPUT, partition, Record::new(encode(next, 32))).await.expect("taken"),
            );
            next += 1;
            while waiting.len() > 2000 {
                waiting.pop_front().expect("not empty").await.expect("every fault is shorter than its time");
            }
        }
        for delivery in waiting.drain(..) {
            delivery.await.expect("every fault is shorter than its time");
        }
    }
}

/// Everything in a topic, as a reader of this isolation gets it: it has an end when nothing is open.
pub(crate) async fn scan(client: &Client, topic: &str, isolation: Isolation) -> Vec<Vec<(u64, Vec<u8>)>> {
    let mut consumer = client.consumer(ConsumerOptions { isolation, ..ConsumerOptions::default() });
    let mut found = vec![Vec::new(); PARTITIONS as usize];
    for partition in (0..PARTITIONS).map(types::PartitionId) {
        consumer.assign(topic, partition, Position::Start).expect("a valid name");
    }
    let at_end = |consumer: &flotilla_client::Consumer| {
        (0..PARTITIONS).map(types::PartitionId).all(|partition| {
            let end = consumer.end(topic, partition);
            end.is_some() && consumer.position(topic, partition) >= end
        })
    };
    while !at_end(&consumer) {
        for record in consumer.poll(Duration::from_millis(100)).await.expect("everybody is there") {
            let value = record.value.map(|value| value.to_vec()).unwrap_or_default();
            found[record.partition.get() as usize].push((record.offset.get(), value));
        }
    }
    found
}

struct Run {
    cluster: Cluster,
    dice: Dice,
    workers: Vec<(Worker, Task)>,
    started: u32,
    given_up: BTreeSet<u64>,
}

impl Run {
    async fn start(dice: Dice) -> Self {
        let cluster = Cluster::start(3, SETTINGS).await;
        let mut wire = Wire::to(&cluster.nodes[0].client());
        for topic in [INPUT, OUTPUT] {
            wire.create_topic(topic, PARTITIONS as i32, 3, TopicConfig::default()).await;
        }
        let mut run = Self { cluster, dice, workers: Vec::new(), started: 0, given_up: BTreeSet::new() };
        for place in 0..WORKERS {
            let worker = run.worker(place);
            run.workers.push(worker);
        }
        run
    }

    /// The next process of the worker at this place.
    fn worker(&mut self, place: usize) -> (Worker, Task) {
        self.started += 1;
        let task = Task {
            endpoints: self.cluster.endpoints(),
            id: format!("adding-up-{place}"),
            group: GROUP.to_owned(),
            input: INPUT.to_owned(),
            output: OUTPUT.to_owned(),
            partitions: PARTITIONS,
            incarnation: self.started,
            give_up: 10,
            commit_every: Duration::from_millis(50),
            records: 2000,
        };
        let log = self.cluster.path().join(format!("worker-{place}.log"));
        let log =
            std::fs::File::options().create(true).append(true).open(log).expect("the cluster's directory");
        (Worker::start(WORKER, &task, log), task)
    }

    /// Kills one process or more; gives how many.
    async fn strike(&mut self, strike: Strike) -> u64 {
        let nodes = match strike {
            Strike::Process => {
                let place = self.dice.below(WORKERS as u64) as usize;
                let given_up = self.workers[place].0.kill();
                self.given_up.extend(given_up);
                let next = self.worker(place);
                self.workers[place] = next;
                return 1;
            }
            Strike::Leader => {
                let topic = self.dice.one_of(&[INPUT, OUTPUT]);
                let partition = self.dice.below(u64::from(PARTITIONS)) as i32;
                vec![self.cluster.leader(topic, partition).await]
            }
            Strike::Coordinator => {
                let place = self.dice.below(WORKERS as u64) as usize;
                let id = self.workers[place].1.id.clone();
                vec![strikes::coordinator(&mut self.cluster, &id).await]
            }
            Strike::Majority => strikes::majority(&mut self.dice),
        };
        strikes::kill(&mut self.cluster, &nodes);
        tokio::time::sleep(Duration::from_millis(self.dice.below(400))).await;
        strikes::restart(&mut self.cluster, &nodes).await;
        nodes.len() as u64
    }

    fn assert_workers_run(&mut self) {
        for (worker, task) in &mut self.workers {
            assert!(worker.runs(), "{} ended by itself: see its log", task.id);
        }
    }
}

/// Waits until who reads along has got so many results.
async fn until(along: &Along, results: u64, what: &str) {
    flotilla_testkit::eventually(what, || along.results.load(Ordering::Relaxed) >= results).await;
}

/// Checks everything; how many aborted records there are.
pub(crate) async fn judge(client: &Client, records: u64, live: Vec<Seen>, given_up: BTreeSet<u64>) -> usize {
    let input = scan(client, INPUT, Isolation::ReadCommitted).await;
    let input: Vec<u64> = input.into_iter().flatten().map(|(_, value)| decode(&value)).collect();
    assert_eq!(input.iter().collect::<BTreeSet<_>>().len() as u64, records, "each was acknowledged");
    let written = |seen: Vec<(u64, Vec<u8>)>| -> Seen {
        seen.into_iter()
            .map(|(offset, value)| (offset, Written::parse(&value).expect("a worker's")))
            .collect()
    };
    let output: Vec<Seen> =
        scan(client, OUTPUT, Isolation::ReadCommitted).await.into_iter().map(written).collect();
    let stored: Vec<Seen> =
        scan(client, OUTPUT, Isolation::ReadUncommitted).await.into_iter().map(written).collect();
    let count = |seen: &[Seen]| seen.iter().map(Vec::len).sum::<usize>();
    let aborted = count(&stored) - count(&output);
    let facts = Facts { input, output, live, given_up };
    let found = check(&facts);
    assert!(found.is_empty(), "{} findings:\n  {}", found.len(), found[..found.len().min(20)].join("\n  "));
    // Else nothing was tried.
    let given_up =
        stored.iter().flatten().filter(|(_, record)| facts.given_up.contains(&record.work())).count();
    assert!(given_up > 0 && aborted >= given_up, "{given_up} records given up, {aborted} aborted");
    aborted
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn each_record_counts_exactly_once_whichever_process_dies() {
    let seed = number("FLOTILLA_TEST_SEED").unwrap_or_else(machine_time);
    let kills = number("FLOTILLA_TEST_KILLS").unwrap_or(16);
    let records = number("FLOTILLA_TEST_RECORDS").unwrap_or(40_000);
    println!("FLOTILLA_TEST_SEED={seed} FLOTILLA_TEST_KILLS={kills} FLOTILLA_TEST_RECORDS={records}");
    let begun = machine_time();
    let mut run = Run::start(Dice::new(seed)).await;
    let own = client(&run.cluster).await;
    let along = Arc::new(Along::default());
    along.seen.lock().resize(PARTITIONS as usize, Seen::new());
    let (stop, stopped) = watch::channel(false);
    let (allow, allowed) = watch::channel(records / (kills + 1));
    let mut beside = JoinSet::new();
    beside.spawn(read_along(own.clone(), Arc::clone(&along), stopped));
    beside.spawn(fill(own.clone(), allowed));

    until(&along, 1, "before any blow").await;
    let (mut killed, mut slowest) = (0, 0);
    for blow in 0.. {
        tokio::time::sleep(Duration::from_millis(run.dice.below(500))).await;
        let before = along.results.load(Ordering::Relaxed);
        let strike = Strike::next(blow, &mut run.dice);
        killed += run.strike(strike).await;
        let healed = machine_time();
        run.assert_workers_run();
        // More input than is done already, so that there is something to go on with.
        let share = records * (killed + 1) / (kills + 1);
        allow.send_replace(share.min(records));
        until(&along, (before + 1).min(records), &format!("after blow {blow}, {strike:?}")).await;
        slowest = slowest.max(machine_time() - healed);
        if killed >= kills {
            break;
        }
    }
    allow.send_replace(records);
    until(&along, records, "after the last blow").await;
    for topic in [INPUT, OUTPUT] {
        strikes::stable(&mut run.cluster, topic, PARTITIONS, Duration::from_secs(10)).await;
    }
    let mut workers = std::mem::take(&mut run.workers);
    workers.iter_mut().for_each(|(worker, _)| run.given_up.extend(worker.kill()));
    stop.send_replace(true);
    drop(allow);
    while let Some(ended) = beside.join_next().await {
        ended.expect("neither writer nor reader panics");
    }

    let live = std::mem::take(&mut *along.seen.lock());
    let aborted = judge(&own, records, live, std::mem::take(&mut run.given_up)).await;
    run.cluster.assert_healthy();
    println!(
        "figure: {records} records counted exactly once over {killed} kills in {:.0?}; {aborted} records of aborted \
         transactions read by nobody; the longest wait for a commit after a blow {:.1?}",
        Duration::from_nanos(machine_time() - begun),
        Duration::from_nanos(slowest),
    );
}
