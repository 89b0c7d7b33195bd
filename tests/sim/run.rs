//! One seed: a cluster with its clients, faults, a heal, an end, and what was found.

use crate::audit;
use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::members::Member;
use crate::nemesis::{self, Nemesis};
use crate::params::{
    Params, WITH_ARCHIVE, WITH_COMPACTION, WITH_JOBS, WITH_LINKS, WITH_PROCESSORS, WITH_RECOVERY,
    WITH_SETTINGS, WITH_STALLS, WITH_SUBSCRIBERS,
};
use crate::probes::Probe;
use crate::producers::Producer;
use crate::readers::Reader;
use crate::record::Record;
use crate::trace::Trace;
use crate::transactors::{self, Fate, Transactor};
use crate::workers::{Deliveries, Worker, make_group};
use crate::{exactly_once, filters, kafka, leases, processors};
use flotilla_broker::admin::{CreateTopic, UpdateTopic};
use flotilla_broker::fetch::Isolation;
use flotilla_tests::checkers::check_all;
use flotilla_tests::digest::{Digest, Outcome};
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::error::Describe;
use flotilla_types::topic::{KeyHash, Retention, TopicSettings};
use flotilla_types::{GroupId, PartitionId, Reason, TopicName, TransactionalId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Partitions of the topic that is written in transactions.
const TRANSACTED: u32 = 2;
/// Its partitions' numbers in the history begin here.
const TRANSACTED_FROM: u32 = 100;
/// Clients end within this time once they are told to.
const END: Duration = Duration::from_secs(90);

/// Runs a seed and prints its report. What was found wrong.
pub async fn run(seed: u64, is_traced: bool) -> Vec<String> {
    let all_kinds = nemesis::kinds();
    let params = Params::of(seed, all_kinds.len());
    if (WITH_RECOVERY..WITH_PROCESSORS).contains(&seed) {
        return Box::pin(crate::recovery::run(params, is_traced)).await;
    }
    let kinds: Vec<&str> = params.faults.iter().map(|kind| all_kinds[*kind]).collect();
    println!("{params:?}\nfaults: {kinds:?}");
    match seed {
        WITH_STALLS.. => return Box::pin(crate::stalls::run(params, is_traced)).await,
        WITH_JOBS..WITH_STALLS => return Box::pin(crate::jobs::run(params, is_traced)).await,
        WITH_ARCHIVE..WITH_SUBSCRIBERS => return Box::pin(crate::archive::run(params, is_traced)).await,
        WITH_LINKS..WITH_ARCHIVE => return Box::pin(crate::links::run(params, is_traced)).await,
        WITH_SETTINGS..WITH_LINKS => return Box::pin(crate::settings::run(params, is_traced)).await,
        WITH_COMPACTION..WITH_SETTINGS => return Box::pin(crate::compaction::run(params, is_traced)).await,
        _ => {}
    }
    let trace = Arc::new(Trace::new(is_traced));
    let record = Arc::new(Record::new(trace.clone()));
    let cluster = Cluster::start(params.clone(), trace.clone()).await;
    let admin = Caller::new(&cluster, 1);
    let (log, transacted) = (name("log"), name("tx"));
    create(&admin, &log, params.partitions, 3, params.retention_bytes).await;
    let mut background = JoinSet::new();
    if params.order_by_key {
        background.spawn(allow_keys_everywhere(Caller::new(&cluster, 1), log.clone()));
    }
    create(&admin, &transacted, TRANSACTED, 3, None).await;
    let (queue, deliveries) = (GroupId::new("mail").expect("a name"), Deliveries::default());
    if params.workers > 0 {
        make_group(&admin, &queue, &log, crate::workers::settings(&params)).await;
    }
    let pipeline = processors::Pipeline { group: queue.clone(), input: log.clone(), output: name("results") };
    if params.processors > 0 || params.has_kafka {
        create(&admin, &pipeline.output, params.partitions, 3, None).await;
    }
    if params.processors > 0 {
        make_group(&admin, &queue, &log, processors::settings(&params)).await;
    }
    trace.note(format_args!("set up"));

    let mut clients = Clients::start(&cluster, &record, &log, &transacted);
    clients.start_workers(&cluster, &queue, &log, &deliveries);
    if params.processors > 0 {
        clients.start_processors(&cluster, &pipeline);
    }
    if seed >= WITH_SUBSCRIBERS {
        clients.members.spawn(crate::subscribers::run(
            cluster.clone(),
            log.clone(),
            clients.stop_working.subscribe(),
        ));
    }
    if params.has_kafka {
        clients.start_kafka(&cluster, &pipeline, &transacted);
    }
    let _flips = crate::flips::start(&cluster);
    Nemesis::new(cluster.clone(), record.clone(), log.clone()).run(params.unsafe_for).await;
    let committed = trace.at();
    // Workers may need a dead-letter topic, which gets the replication factor of its source.
    crate::operator::unblock_drains(&admin).await;
    tokio::time::sleep(params.healed_for).await;
    let transactions = clients.end(&cluster).await;
    trace.note(format_args!("clients ended, {} ms after the heal", (trace.at() - committed) / 1_000_000));

    let (mut scans, mut stored) = (BTreeMap::new(), BTreeMap::new());
    for partition in 0..params.partitions {
        match audit::scan(&admin, &log, PartitionId(partition), Isolation::ReadCommitted).await {
            Ok((start, end, records)) => {
                stored.extend(records.iter().map(|(offset, value)| ((partition, *offset), *value)));
                let records = records.into_iter().collect();
                record.add(u32::MAX, Stage::Ok, Operation::Scan { partition, start, end, records });
            }
            Err(why) => cluster.find(why),
        }
    }
    for partition in 0..TRANSACTED {
        match audit::scan(&admin, &transacted, PartitionId(partition), Isolation::ReadCommitted).await {
            Ok((_, _, records)) => drop(scans.insert(partition, records)),
            Err(why) => cluster.find(why),
        }
    }
    if params.processors > 0 {
        let wrong = exactly_once::audit(&admin, &pipeline, &stored).await.unwrap_or_else(|why| vec![why]);
        wrong.into_iter().for_each(|what| cluster.find(format!("exactly once: {what}")));
    }
    if params.has_kafka
        && let Err(what) = kafka::processor::audit(&cluster, &log, &pipeline.output).await
    {
        cluster.find(format!("exactly once: {what}"));
    }
    if params.workers > 0 {
        let deliveries = deliveries.lock().clone();
        let wrong = leases::audit(&admin, (&queue, &log), stored, deliveries).await;
        wrong.into_iter().for_each(|what| cluster.find(what));
    }
    audit::cluster(&admin).await;

    let events = record.events();
    let mut found: Vec<String> = std::mem::take(&mut *cluster.findings.lock()).into_iter().collect();
    found.extend(cluster.ledger.violations());
    found.extend(check_all(&events));
    found.extend(transactors::judge(&transactions, &scans));
    report(&cluster, &events, &transactions, &found);
    found
}

/// Converts a valid topic name.
pub fn name(name: &str) -> TopicName {
    TopicName::new(name).expect("a name")
}

/// Retries until the topic exists.
pub async fn create(
    admin: &Caller,
    topic: &TopicName,
    partition_count: u32,
    replication_factor: u32,
    retention_bytes: Option<u64>,
) {
    let settings =
        TopicSettings { retention: Some(Retention::Unlimited), retention_bytes, ..TopicSettings::default() };
    create_with(admin, topic, partition_count, replication_factor, &settings).await;
}

/// The clients use the same keys in each partition. Retries until the cluster has the feature level of that setting.
pub async fn allow_keys_everywhere(admin: Caller, topic: TopicName) {
    let update = UpdateTopic {
        name: topic,
        id: None,
        fields: vec!["config.partitioner".to_owned()],
        config: TopicSettings { partitioner: Some(KeyHash::Any), ..TopicSettings::default() },
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    loop {
        let update = update.clone();
        let updated = admin.ask_any(|broker| async move {
            broker.update_topic(&context(), update).await.map_err(|error| error.describe())
        });
        if updated.await.is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Like [`create`], with any settings.
pub async fn create_with(
    admin: &Caller,
    topic: &TopicName,
    partition_count: u32,
    replication_factor: u32,
    settings: &TopicSettings,
) {
    loop {
        let create = CreateTopic {
            name: topic.clone(),
            partition_count,
            replication_factor,
            config: settings.clone(),
            labels: BTreeMap::new(),
            validate_only: false,
        };
        let made = admin.ask(admin.any(), Duration::from_secs(20), |broker| async move {
            broker.create_topic(&context(), create).await.map_err(|error| error.describe())
        });
        match made.await {
            Ok(_) => return,
            Err(crate::calls::Unanswered::Refused(failure)) if failure.reason == Reason::AlreadyExists => {
                return;
            }
            Err(why) => admin.cluster.trace.note(format_args!("topic {topic} is not made yet: {why}")),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// All clients of the cluster.
struct Clients {
    writers: JoinSet<Vec<transactors::Transaction>>,
    members: JoinSet<()>,
    workers: JoinSet<()>,
    readers: JoinSet<Vec<String>>,
    stop_writing: watch::Sender<bool>,
    stop_working: watch::Sender<bool>,
    stop_reading: watch::Sender<bool>,
}

impl Clients {
    fn start(cluster: &Arc<Cluster>, record: &Arc<Record>, log: &TopicName, transacted: &TopicName) -> Self {
        let params = &cluster.params;
        let (stop_writing, write) = watch::channel(false);
        let (stop_working, work) = watch::channel(false);
        let (stop_reading, read) = watch::channel(false);
        let (mut writers, mut members, mut readers) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        for producer in 0..params.producers {
            for partition in 0..params.partitions {
                let caller = Arc::new(Caller::new(cluster, 10 + producer * 10 + partition));
                let (record, topic) = (record.clone(), log.clone());
                let producer = Producer { caller, record, topic, partition: PartitionId(partition) };
                let stopped = write.clone();
                writers.spawn(async move {
                    producer.run(stopped).await;
                    Vec::new()
                });
            }
        }
        for number in 0..params.transactors {
            // In half of the seeds they take one id from each other.
            let id = if params.seed.is_multiple_of(2) { 0 } else { number };
            let transactor = Transactor {
                caller: Arc::new(Caller::new(cluster, 200 + number)),
                id: TransactionalId::new(&format!("copier-{id}")).expect("a name"),
                topic: transacted.clone(),
                partitions: TRANSACTED,
            };
            writers.spawn(transactor.run(write.clone()));
        }
        let of = |topic: &TopicName, count: u32, from: u32| {
            (0..count).map(|number| (topic.clone(), number, from + number)).collect::<Vec<_>>()
        };
        let all = [of(log, params.partitions, 0), of(transacted, TRANSACTED, TRANSACTED_FROM)].concat();
        // The last reader of each partition has a rack.
        for number in 0..=params.readers {
            for (topic, partition, place) in all.clone() {
                let mut caller = Caller::new(cluster, 1_000_000 + number * 1000 + place);
                caller.neighbor = (number == params.readers).then(|| caller.any());
                let reader = Reader {
                    caller,
                    record: record.clone(),
                    is_told: place < TRANSACTED_FROM,
                    topic,
                    partition: PartitionId(partition),
                    place,
                };
                let stopped = read.clone();
                readers.spawn(async move { reader.run(stopped).await.1 });
            }
        }
        for node in cluster.slots() {
            let caller = Caller::new(cluster, 500 + node.get());
            let probe = Probe { caller, record: record.clone(), topic: log.clone(), node };
            let stopped = read.clone();
            readers.spawn(async move {
                probe.run(stopped).await;
                Vec::new()
            });
        }
        // A group must find everything: it is there where nothing is removed.
        let count = if params.retention_bytes.is_none() { params.members } else { 0 };
        let unread = Arc::new(Mutex::new((0..params.partitions).collect()));
        for number in 0..count {
            let member = Member {
                caller: Caller::new(cluster, 300 + number),
                record: record.clone(),
                group: GroupId::new("billing").expect("a name"),
                topic: log.clone(),
                unread: unread.clone(),
                state: Default::default(),
            };
            members.spawn(member.run(work.clone()));
        }
        let workers = JoinSet::new();
        Self { writers, members, workers, readers, stop_writing, stop_working, stop_reading }
    }

    fn start_workers(
        &mut self,
        cluster: &Arc<Cluster>,
        queue: &GroupId,
        log: &TopicName,
        deliveries: &Deliveries,
    ) {
        for number in 0..cluster.params.workers {
            // Half of them have streams, and the others see to all partitions.
            let partition = PartitionId(number / 2 % cluster.params.partitions);
            let worker = Worker {
                caller: Caller::new(cluster, 400 + number),
                group: queue.clone(),
                topic: log.clone(),
                partition: (number % 2 == 1).then_some(partition),
                deliveries: deliveries.clone(),
                state: Default::default(),
            };
            self.workers.spawn(worker.run(self.stop_working.subscribe()));
        }
    }

    fn start_processors(&mut self, cluster: &Arc<Cluster>, pipeline: &processors::Pipeline) {
        for number in 0..cluster.params.processors {
            let processor = processors::Processor::new(cluster, pipeline.clone(), number);
            self.workers.spawn(processor.run(self.stop_working.subscribe()));
        }
        for partition in 0..cluster.params.partitions {
            let (caller, stopped) = (Caller::new(cluster, 450 + partition), self.stop_reading.subscribe());
            self.readers.spawn(filters::read(
                caller,
                pipeline.input.clone(),
                PartitionId(partition),
                stopped,
            ));
        }
    }

    fn start_kafka(
        &mut self,
        cluster: &Arc<Cluster>,
        pipeline: &processors::Pipeline,
        transacted: &TopicName,
    ) {
        for number in 0..kafka::transactor::IDS.len() {
            let (topic, stopped) = ((transacted.clone(), TRANSACTED), self.stop_writing.subscribe());
            self.writers.spawn(kafka::transactor::run(cluster.clone(), number, topic, stopped));
        }
        for number in 0..kafka::processor::IDS.len() {
            let (input, output) = (pipeline.input.clone(), pipeline.output.clone());
            let processor = kafka::processor::Processor::new(cluster, number, input, output);
            self.members.spawn(processor.run(self.stop_working.subscribe()));
        }
        for partition in 0..TRANSACTED {
            let stopped = self.stop_reading.subscribe();
            self.readers.spawn(kafka::reader::run(cluster.clone(), transacted.clone(), partition, stopped));
        }
    }

    /// Ends all clients: writers first, then readers, which must have read all of it.
    async fn end(mut self, cluster: &Cluster) -> Vec<transactors::Transaction> {
        let mut transactions = Vec::new();
        self.stop_writing.send_replace(true);
        let ended = async {
            while let Some(ended) = self.writers.join_next().await {
                transactions.extend(ended.expect("producers do not panic"));
            }
        };
        if tokio::time::timeout(END, ended).await.is_err() {
            cluster.find(format!("liveness: producers did not end within {END:?}"));
        }
        // What is late of them arrives meanwhile.
        tokio::time::sleep(Duration::from_secs(6)).await;
        self.stop_working.send_replace(true);
        let ended = async { while self.members.join_next().await.is_some() {} };
        if tokio::time::timeout(END, ended).await.is_err() {
            cluster.find(format!("liveness: members had not read everything after {END:?}"));
        }
        let ended = async { while self.workers.join_next().await.is_some() {} };
        if tokio::time::timeout(END, ended).await.is_err() {
            cluster.find(format!("liveness: workers had not settled everything after {END:?}"));
        }
        self.stop_reading.send_replace(true);
        let ended = async {
            while let Some(found) = self.readers.join_next().await {
                found.expect("readers do not panic").into_iter().for_each(|what| cluster.find(what));
            }
        };
        if tokio::time::timeout(END, ended).await.is_err() {
            cluster.find(format!("liveness: readers did not end within {END:?}"));
        }
        transactions
    }
}

fn report(
    cluster: &Cluster,
    events: &[flotilla_tests::history::Event],
    transactions: &[transactors::Transaction],
    found: &[String],
) {
    let digest = Digest::of(events);
    let sent = |wanted: fn(&Outcome) -> bool| digest.sent.iter().filter(|sent| wanted(&sent.outcome)).count();
    let acknowledged = sent(|outcome| matches!(outcome, Outcome::Acknowledged(_)));
    let (failed, unknown) = (sent(|o| *o == Outcome::Failed), sent(|o| *o == Outcome::Unknown));
    let fate = |wanted: Fate| transactions.iter().filter(|transaction| transaction.fate == wanted).count();
    println!(
        "records: {acknowledged} acknowledged, {failed} refused, {unknown} unknown; transactions: {} committed, {} \
         aborted, {} unknown; {} leaderships, {} lives",
        fate(Fate::Committed),
        fate(Fate::Aborted),
        fate(Fate::Unknown),
        cluster.leaderships(),
        cluster.lives()
    );
    summarize(&cluster.trace, found);
}

/// Prints the end of a report, which [`crate::seeds`] parses.
pub fn summarize(trace: &Trace, found: &[String]) {
    let faults = trace.faults();
    println!("faults made: {} {faults:?}", faults.values().sum::<u64>());
    for (what, times) in trace.happened().iter().filter(|(_, times)| **times > 0) {
        println!("sometimes: {times} {what}");
    }
    for what in found {
        println!("FOUND: {what}");
    }
    let (hash, lines) = trace.sum();
    println!("simulated: {} ms", trace.at() / 1_000_000);
    println!("trace: {hash:016x} of {lines} lines");
}
