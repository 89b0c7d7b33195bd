//! A compacted partition under the faults of the nemesis, power cuts during a pass, and damaged chunks.
//!
//! Readers repeatedly read it from the start, and [`History::check`] compares each read with the writes.
//!
//! At the end, each replica must store exactly the listed chunks, intact, and must have purged the records from its log.

mod chunks;
mod faults;
mod readers;
mod writers;

use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::nemesis::Nemesis;
use crate::params::Params;
use crate::record::Record;
use crate::run::{create_with, name, summarize};
use crate::trace::Trace;
use crate::{audit, flips, operator, placement};
use flotilla_broker::config::CompactionConfig;
use flotilla_broker::fetch::Isolation;
use flotilla_tests::compaction::{Fate, History};
use flotilla_tests::dice::Dice;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::topic::{Cleanup, TopicSettings};
use flotilla_types::{PartitionId, ShardId, TopicName};
use readers::{Protocol, Reader};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[
    "compaction: a chunk was replaced during a read",
    "compaction: a chunk was rewritten by a later leader",
    "compaction: a damaged chunk was repaired",
    "compaction: a deleted chunk was restored",
    "compaction: a Kafka batch was thinned",
    "compaction: a moved replica copied a chunk",
    "compaction: a native batch was thinned",
    "compaction: a new disk copied a chunk",
    "compaction: a tombstone expired during the faults",
    "compaction: an aborted record was removed",
    "compaction: power failed between a chunk and its seal",
];

const PARTITION: PartitionId = PartitionId(0);
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(200);
/// Late requests arrive within this time.
const LATE: Duration = Duration::from_secs(6);
/// Limit for each step that runs without faults.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Frequent passes and small chunks. In some seeds, the key map is too small for one pass.
pub fn config(seed: u64) -> CompactionConfig {
    let mut dice = Dice::new(seed ^ 0xc0a1_e5ce);
    CompactionConfig {
        interval: Duration::from_millis(250),
        min_dirty_bytes: ByteSize(0),
        max_delay: Duration::from_millis(dice.one_of(&[500, 2000])),
        chunk_bytes: ByteSize(dice.one_of(&[1000, 4000])),
        map_bytes: ByteSize(dice.one_of(&[1024, 65_536])),
    }
}

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    println!("{:?}", config(params.seed));
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    let mut found = Box::pin(run_steps(&cluster)).await.unwrap_or_else(|why| vec![why]);
    found.extend(std::mem::take(&mut *cluster.findings.lock()));
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

async fn run_steps(cluster: &Arc<Cluster>) -> Result<Vec<String>, String> {
    let admin = Caller::new(cluster, 1);
    let shard = in_time("creating the topic", create_topic(&admin)).await?;
    let (stop, stopped) = watch::channel(false);
    let writers = writers::start(cluster, &stopped);
    let mut readers = JoinSet::new();
    for (process, protocol) in [(20, Protocol::Native(Isolation::ReadCommitted)), (21, Protocol::Kafka)] {
        readers.spawn(Reader::new(cluster, shard, process, protocol).run(stopped.clone()));
    }
    let mut background = flips::start(cluster);
    background.spawn(chunks::observe(cluster.clone(), shard));
    if cluster.params.min_replicas >= 3 {
        background.spawn(faults::damage_chunks(cluster.clone(), shard));
    }
    let nemesis = Nemesis::new(cluster.clone(), Arc::new(Record::new(cluster.trace.clone())), topic());
    futures::future::join(nemesis.run(cluster.params.unsafe_for), faults::interrupt_passes(cluster, shard))
        .await;
    operator::unblock_drains(&admin).await;
    tokio::time::sleep(cluster.params.healed_for).await;

    stop.send_replace(true);
    let mut history = History {
        tombstone_retention: TOMBSTONE_RETENTION,
        writes: in_time("the writers", writers.join_all()).await?.concat(),
        reads: in_time("the readers", readers.join_all()).await?.concat(),
        final_reads: Vec::new(),
    };
    // The first pass seals the last tombstones, and the second one removes them.
    for delay in [LATE, TOMBSTONE_RETENTION + BACKOFF] {
        tokio::time::sleep(delay).await;
        in_time("a requested pass", compact(&admin)).await?;
    }
    // Aborted records are now gone at both isolation levels.
    for protocol in [
        Protocol::Native(Isolation::ReadCommitted),
        Protocol::Native(Isolation::ReadUncommitted),
        Protocol::Kafka,
    ] {
        let mut reader = Reader::new(cluster, shard, 22, protocol);
        history
            .final_reads
            .push(in_time(&format!("the final read ({protocol:?})"), reader.read(Duration::ZERO)).await?);
    }
    audit::cluster(&admin).await;
    chunks::audit(cluster, shard).await;
    report(&cluster.trace, &history);
    Ok(history.check())
}

fn topic() -> TopicName {
    name("table")
}

async fn in_time<T>(what: &str, step: impl Future<Output = T>) -> Result<T, String> {
    tokio::time::timeout(TIMEOUT, step)
        .await
        .map_err(|_| format!("liveness: {what} did not finish within {TIMEOUT:?}"))
}

/// Returns the shard of its only partition.
async fn create_topic(admin: &Caller) -> ShardId {
    let settings = TopicSettings {
        cleanup: Some(Cleanup::Compact),
        tombstone_retention: Some(TOMBSTONE_RETENTION),
        ..TopicSettings::default()
    };
    create_with(admin, &topic(), 1, 3, &settings).await;
    loop {
        let mut shards = placement::all(&admin.cluster).unwrap_or_default().into_keys();
        if let Some(shard) = shards.find(|shard| shard.is_partition()) {
            return shard;
        }
        tokio::time::sleep(BACKOFF).await;
    }
}

/// Requests passes until one reaches the end of the partition.
async fn compact(admin: &Caller) {
    let mut token = String::new();
    loop {
        let sent = std::mem::take(&mut token);
        let page =
            operator::call(
                admin,
                |broker| async move { broker.compact_topic(&context(), &topic(), &sent).await },
            );
        if let Ok(page) = page.await {
            for partition in page.partitions {
                admin.cluster.trace.note(format_args!("requested pass: {:?}", partition.result));
                if partition
                    .result
                    .is_ok_and(|status| status.is_done && status.compacted_to == status.end_offset)
                {
                    return;
                }
            }
            token = page.next_page_token;
        }
        tokio::time::sleep(BACKOFF).await;
    }
}

fn report(trace: &Trace, history: &History) {
    let stored = |fate: Fate| {
        let writes = history.writes.iter().filter(|write| write.fate == fate);
        writes.flat_map(|write| &write.records).filter(|(offset, _)| offset.is_some()).count() as u64
    };
    trace.sometimes("compaction: an aborted record was removed", stored(Fate::Aborted));
    println!(
        "records: {} committed, {} aborted, {} unknown, {} kept; {} full reads",
        stored(Fate::Committed),
        stored(Fate::Aborted),
        stored(Fate::Unknown),
        history.final_reads[0].records.len(),
        history.reads.len()
    );
}
