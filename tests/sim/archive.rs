//! A cluster archives under the faults of the nemesis and of its bucket. The bucket is copied at random times, as if the site
//! were lost then, and a point of each copy is [restored] into a new node and compared with the final records.
//!
//! - The source has committed each record at the same offset. A point has everything that was readable before a flush that it
//!   follows.
//! - Each transaction is complete or absent, and no committed offset is beyond its partition's end.
//! - A settled job has exactly one result or dead letter, and an unsettled job has no result.

pub mod damage;
mod restored;

use crate::audit;
use crate::calls::{Caller, context};
use crate::clock::BEGUN_AT;
use crate::cluster::Cluster;
use crate::members::Member;
use crate::nemesis::Nemesis;
use crate::params::{Params, WITH_DAMAGED_ARCHIVE};
use crate::processors::{Pipeline, Processor};
use crate::producers::Producer;
use crate::record::Record;
use crate::run::{create_with, name, summarize};
use crate::trace::Trace;
use crate::transactors::{Transaction, Transactor, judge};
use crate::workers::make_group;
use flotilla_broker::config::ArchiveConfig;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::testing::copy_bucket;
use flotilla_store::MemoryBucket;
use flotilla_store::bucket::{Cause, Fault};
use flotilla_tests::dice::Dice;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{GroupId, Offset, PartitionId, ShardId, TimestampMs, TransactionalId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[RESTORED, REMOTE, FLUSHED, SETTLED, EXPIRED, damage::FOUND, damage::MERGED];
const RESTORED: &str = "archive: a point was restored";
const REMOTE: &str = "archive: a restored partition had remote chunks";
const FLUSHED: &str = "archive: a restored point followed a flush";
const SETTLED: &str = "archive: a restored job was settled";
const EXPIRED: &str = "archive: a point was restored after earlier ones had expired";

/// The jobs, the records of the transactors, and the results of the jobs.
const TOPICS: [&str; 3] = ["log", "tx", "results"];
/// The most copies of the bucket, and the longest time between two of them.
const COPIES_MAX: usize = 10;
const COPY_GAP: Duration = Duration::from_secs(8);
/// Limit for the transactors to end, and for the last point.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The committed value at each offset, by topic and partition.
type Scans = BTreeMap<&'static str, BTreeMap<u32, BTreeMap<u64, u64>>>;

/// A request for a restore point.
struct Flush {
    /// Every complete point from this number on must have `ends`.
    number: u64,
    /// The last stable offset and the high watermark of each partition's leader, before the request.
    ends: BTreeMap<ShardId, (Offset, Offset)>,
}

/// What was recorded during the run.
#[derive(Default)]
struct Observed {
    flushes: Vec<Flush>,
    /// Each with the time to restore, or `None` for the newest complete point.
    copies: Vec<(MemoryBucket, Option<TimestampMs>)>,
}

/// Frequent points and small chunks. In every second seed, points expire during the run.
pub fn config(seed: u64) -> ArchiveConfig {
    let mut dice = Dice::new(seed ^ 0xa2c4_17e5);
    let config = ArchiveConfig {
        interval: Duration::from_secs(dice.between(1, 2)),
        retention: Duration::from_secs(if seed.is_multiple_of(2) { 8 } else { 3600 }),
        chunk_bytes: ByteSize(dice.one_of(&[500, 2000])),
        seal_after: Duration::from_secs(dice.one_of(&[2, 8])),
        ..ArchiveConfig::default()
    };
    if seed < WITH_DAMAGED_ARCHIVE {
        return config;
    }
    // Small chunks are merged.
    ArchiveConfig { chunk_bytes: ByteSize(1 << 20), seal_after: Duration::from_secs(2), ..config }
}

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    println!("{:?}", config(params.seed));
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    let result = if cluster.params.seed >= WITH_DAMAGED_ARCHIVE {
        Box::pin(damage::run_steps(&cluster)).await
    } else {
        Box::pin(run_steps(&cluster)).await
    };
    let mut found = result.unwrap_or_else(|why| vec![why]);
    found.extend(std::mem::take(&mut *cluster.findings.lock()));
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

async fn run_steps(cluster: &Arc<Cluster>) -> Result<Vec<String>, String> {
    let (admin, params) = (Caller::new(cluster, 1), &cluster.params);
    let settings = TopicSettings {
        retention: Some(Retention::Unlimited),
        local_retention: Some(Duration::from_secs(2)),
        // Unlike the time, the size does not wait for the queue group.
        local_retention_bytes: (params.seed % 4 >= 2).then_some(1024),
        ..TopicSettings::default()
    };
    for topic in TOPICS {
        create_with(&admin, &name(topic), params.partitions, 3, &settings).await;
    }
    let pipeline = pipeline();
    make_group(&admin, &pipeline.group, &pipeline.input, Vec::new()).await;

    let record = Arc::new(Record::new(cluster.trace.clone()));
    let (stop, stopped) = watch::channel(false);
    let (transactors, mut clients) = start_clients(cluster, &record, &stopped);
    let observed: Arc<Mutex<Observed>> = Arc::default();
    clients.spawn(run_flushes(Caller::new(cluster, 2), observed.clone()));
    clients.spawn(run_copies(Caller::new(cluster, 3), observed.clone()));
    let mut faults = JoinSet::new();
    faults.spawn(run_bucket_faults(Caller::new(cluster, 4)));
    Nemesis::new(cluster.clone(), record, pipeline.input).run(params.unsafe_for).await;
    faults.shutdown().await;
    cluster.bucket.set_faults(|_, _| Fault::default());
    tokio::time::sleep(params.healed_for).await;

    stop.send_replace(true);
    let ended = tokio::time::timeout(TIMEOUT, transactors.join_all()).await;
    let transactions = ended.map_err(|_| "liveness: the transactors did not end".to_owned())?.concat();
    clients.shutdown().await;
    let last = tokio::time::timeout(TIMEOUT, await_point(&admin)).await;
    let last =
        last.map_err(|_| "liveness: there is no complete restore point after the faults".to_owned())?;
    let mut observed = std::mem::take(&mut *observed.lock());
    observed.flushes.push(last);
    observed.copies.push((copy_bucket(&cluster.bucket), None));

    let scans = scan(&admin, &TOPICS).await?;
    let mut found = judge(&transactions, &scans["tx"]);
    audit::replicas(cluster).await;
    // The restores take simulated time, in which the source would only cost real time.
    for node in cluster.ids() {
        cluster.end(node, crate::cluster::End::Process);
    }
    let source = restored::Source::new(&cluster.trace, &scans, &transactions, &observed.flushes);
    for (bucket, at) in &observed.copies {
        found.extend(Box::pin(source.check(bucket, *at)).await);
    }
    Ok(found)
}

async fn scan(admin: &Caller, topics: &[&'static str]) -> Result<Scans, String> {
    let mut scans = Scans::new();
    for &topic in topics {
        for partition in 0..admin.cluster.params.partitions {
            let (_, _, records) =
                audit::scan(admin, &name(topic), PartitionId(partition), Isolation::ReadCommitted).await?;
            scans.entry(topic).or_default().insert(partition, records);
        }
    }
    Ok(scans)
}

fn pipeline() -> Pipeline {
    Pipeline { group: GroupId::new("mail").expect("a name"), input: name("log"), output: name("results") }
}

/// Returns the transactors, and the other clients.
fn start_clients(
    cluster: &Arc<Cluster>,
    record: &Arc<Record>,
    stopped: &watch::Receiver<bool>,
) -> (JoinSet<Vec<Transaction>>, JoinSet<()>) {
    let (params, mut transactors, mut others) = (&cluster.params, JoinSet::new(), JoinSet::new());
    for number in 0..params.partitions {
        let (caller, partition) = (Arc::new(Caller::new(cluster, 10 + number)), PartitionId(number));
        let producer = Producer { caller, record: record.clone(), topic: name("log"), partition };
        others.spawn(producer.run(stopped.clone()));
    }
    for number in 0..params.transactors {
        let transactor = Transactor {
            caller: Arc::new(Caller::new(cluster, 200 + number)),
            id: TransactionalId::new(&format!("copier-{number}")).expect("a name"),
            topic: name("tx"),
            partitions: params.partitions,
        };
        transactors.spawn(transactor.run(stopped.clone()));
    }
    let unread = Arc::new(Mutex::new((0..params.partitions).collect()));
    for number in 0..params.members {
        let member = Member {
            caller: Caller::new(cluster, 300 + number),
            record: record.clone(),
            group: GroupId::new("billing").expect("a name"),
            topic: name("log"),
            unread: unread.clone(),
            state: Default::default(),
        };
        others.spawn(member.run(stopped.clone()));
    }
    for number in 0..params.processors {
        others.spawn(Processor::new(cluster, pipeline(), number).run(stopped.clone()));
    }
    (transactors, others)
}

/// Alternates between a bucket that fails now and then, and one that is slow or down.
async fn run_bucket_faults(caller: Caller) {
    for (is_outage, longest) in [(false, 16), (true, 3)].into_iter().cycle() {
        let (failed_percent, delay_ms) = match (is_outage, caller.below(2)) {
            (false, _) => (2, 30),
            (true, 0) => (100, 30),
            (true, _) => (10, 1500),
        };
        let dice = Mutex::new(Dice::new(caller.below(u64::MAX)));
        caller.cluster.bucket.set_faults(move |_, _| {
            let mut dice = dice.lock();
            Fault {
                delay: Duration::from_millis(dice.between(1, delay_ms)),
                error: (dice.below(100) < failed_percent).then(|| Cause::Unavailable("simulated".to_owned())),
                takes_effect: dice.below(2) == 0,
            }
        });
        if is_outage {
            caller.cluster.trace.fault("bucket outage");
        }
        caller.pause(Duration::from_secs(longest)).await;
    }
}

async fn run_copies(caller: Caller, observed: Arc<Mutex<Observed>>) {
    for _ in 0..COPIES_MAX {
        caller.pause(COPY_GAP).await;
        let now = BEGUN_AT + (caller.cluster.trace.at() / 1_000_000) as i64;
        let at = (caller.below(2) == 0).then(|| now - caller.below(10_000) as i64);
        observed.lock().copies.push((copy_bucket(&caller.cluster.bucket), at));
    }
}

async fn run_flushes(caller: Caller, observed: Arc<Mutex<Observed>>) {
    loop {
        caller.pause(Duration::from_secs(4)).await;
        let flush = flush(&caller).await;
        observed.lock().flushes.extend(flush);
    }
}

async fn flush(caller: &Caller) -> Option<Flush> {
    let mut ends: BTreeMap<ShardId, (Offset, Offset)> = BTreeMap::new();
    for (_, host) in caller.cluster.ids().into_iter().filter_map(|node| caller.cluster.running(node)) {
        for shard in host.shards().iter().filter(|shard| shard.leadership().is_leader) {
            let (progress, end) = (shard.progress(), ends.entry(shard.id()).or_default());
            *end = (end.0.max(progress.last_stable), end.1.max(progress.high_watermark));
        }
    }
    let requested = caller.ask_any(|broker| async move {
        broker.flush_archive(&context()).await.map_err(|error| error.describe())
    });
    Some(Flush { number: requested.await.ok()?, ends })
}

/// Flushes, and waits for a complete point.
async fn await_point(caller: &Caller) -> Flush {
    let mut requested = None;
    loop {
        if requested.is_none() {
            requested = flush(caller).await;
        }
        let status = caller.ask_any(|broker| async move {
            broker.archive_status(&context()).await.map_err(|error| error.describe())
        });
        let complete = status.await.ok().and_then(|status| status.last_complete).map(|point| point.number);
        if let Some(flush) = requested.take_if(|flush| complete >= Some(flush.number)) {
            return flush;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
