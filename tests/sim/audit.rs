//! What must be true at the end: every replica has the same state and the same records, and nothing is broken.

use crate::calls::{Caller, PATIENCE, Unanswered, context};
use crate::cluster::Cluster;
use crate::readers::fetch;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::offsets::{Position, Query, Request};
use flotilla_machine::queue::parked::{Index, Key, Verifier};
use flotilla_raft::Shard;
use flotilla_store::Store;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Offset, PartitionId, Reason, ShardId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Replicas are equal within this time after everything is quiet.
const CONVERGE: Duration = Duration::from_secs(20);

pub const PARKED: &str = "jobs: a job was parked";

/// Checks placement, disks and replicas after the clients have ended.
pub async fn cluster(admin: &Caller) {
    let cluster = &admin.cluster;
    // For the requests that were in flight at the heal.
    crate::operator::unblock_drains(admin).await;
    crate::balancer::audit(admin).await;
    crate::placement::audit(cluster).await;
    crate::flips::audit(cluster).await;
    crate::operator::audit(admin).await;
    replicas(cluster).await;
    crate::builds::audit(cluster);
    cluster.count_running();
}

/// Waits until all replicas are equal; says which are not.
pub async fn replicas(cluster: &Arc<Cluster>) {
    let equal = cluster.until(CONVERGE, || differences(cluster).is_empty()).await;
    if !equal {
        for difference in differences(cluster) {
            cluster.find(format!("replicas: {difference}"));
        }
    }
    // What was applied is on disk soon.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let shards: BTreeSet<ShardId> =
        hosts(cluster).into_iter().flat_map(|(_, shards)| shards.into_keys()).collect();
    for shard in shards {
        rows(cluster, shard);
    }
    for (node, shards) in hosts(cluster) {
        for (id, shard) in shards {
            if let Some(why) = shard.broken() {
                cluster.find(format!("shard {id} is broken on node {node}: {why}"));
            }
            for why in parked_jobs(cluster, cluster.disk(node).rows(), &shard) {
                cluster.find(format!("the parked jobs of shard {id} are wrong on node {node}: {why}"));
            }
        }
    }
}

/// Compares the rows of a replica's parked jobs with the totals in its state.
fn parked_jobs(cluster: &Cluster, store: &dyn Store, shard: &Shard) -> Vec<String> {
    let groups: Vec<_> = shard.read(|state| {
        let all = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
        all.map(|(_, queue)| (queue.parking().id(), *queue.parking().totals()))
            .filter(|(id, _)| *id > 0)
            .collect()
    });
    cluster.trace.sometimes(PARKED, groups.len() as u64);
    let differences = groups.into_iter().filter_map(|(id, expected)| {
        let ((from, to), mut verifier) = (Key::all(id, id), Verifier::default());
        let scanned = store.scan_job_rows(shard.id(), &from[..]..&to[..], &mut |key, value| {
            verifier.add(key, value);
            true
        });
        let found = scanned.map_err(|error| error.to_string()).and_then(|()| verifier.finish());
        (found != Ok(expected)).then(|| format!("{found:?} instead of {expected:?}"))
    });
    differences.collect()
}

/// Whether a group has finished a job, which is not the case if it is parked.
pub fn is_settled(store: &dyn Store, shard: &Shard, group: &flotilla_types::GroupId, offset: Offset) -> bool {
    let closed = shard.read(|state| {
        let queue = state.partition()?.queues().get(group).filter(|queue| queue.is_closed(offset))?;
        Some(Key::new(Index::Jobs, 0, offset).encode(queue.parking().id()))
    });
    closed.is_some_and(|key| store.job_row(shard.id(), &key).expect("an intact store").is_none())
}

type Hosted = BTreeMap<ShardId, Arc<Shard>>;

fn hosts(cluster: &Cluster) -> Vec<(flotilla_types::NodeId, Hosted)> {
    let running = cluster.ids().into_iter().filter_map(|id| Some((id, cluster.running(id)?.1)));
    running
        .map(|(id, host)| (id, host.shards().into_iter().map(|shard| (shard.id(), shard)).collect()))
        .collect()
}

fn differences(cluster: &Cluster) -> Vec<String> {
    let mut states: BTreeMap<ShardId, BTreeMap<String, Vec<u32>>> = BTreeMap::new();
    let mut led = BTreeSet::new();
    for (node, shards) in hosts(cluster) {
        for (id, shard) in shards {
            let state = shard.read(|machine| format!("{:?} {:032x}", machine.applied(), machine.hash()));
            states.entry(id).or_default().entry(state).or_default().push(node.get());
            if shard.leadership().is_leader {
                led.insert(id);
            }
        }
    }
    let mut found: Vec<String> = states
        .iter()
        .filter(|(_, states)| states.len() > 1)
        .map(|(shard, states)| format!("shard {shard} differs: {states:?}"))
        .collect();
    found.extend(states.keys().filter(|id| !led.contains(id)).map(|id| format!("shard {id} has no leader")));
    found
}

/// Compares what two disks have of the same place.
fn rows(cluster: &Cluster, shard: ShardId) {
    let mut known: BTreeMap<u64, (u32, String)> = BTreeMap::new();
    for id in cluster.ids() {
        for (index, row) in cluster.disk(id).log(shard) {
            match known.get(&index) {
                Some((other, there)) if *there != row => cluster.find(format!(
                    "disks: shard {shard} has {there} on node {other} and {row} on node {id} at {index}"
                )),
                Some(_) => {}
                None => drop(known.insert(index, (id.get(), row))),
            }
        }
    }
}

/// Waits until no transaction is open in a partition. Returns its start and end offsets, and the value at each offset.
pub async fn scan(
    caller: &Caller,
    topic: &TopicName,
    partition: PartitionId,
    isolation: Isolation,
) -> Result<(u64, u64, BTreeMap<u64, u64>), String> {
    let mut why = String::new();
    for _ in 0..200 {
        match try_scan(caller, topic, partition, isolation).await {
            Ok(scanned) => return Ok(scanned),
            Err(error) => why = error.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(format!("{topic}/{partition} cannot be read: {why}"))
}

async fn try_scan(
    caller: &Caller,
    topic: &TopicName,
    partition: PartitionId,
    isolation: Isolation,
) -> Result<(u64, u64, BTreeMap<u64, u64>), Unanswered> {
    let committed = Isolation::ReadCommitted;
    let start = bound(caller, topic, partition, Position::Earliest, committed).await?;
    let end = bound(caller, topic, partition, Position::Latest, committed).await?;
    if bound(caller, topic, partition, Position::Latest, Isolation::ReadUncommitted).await? != end {
        return Err(later("a transaction is open"));
    }
    let mut records = BTreeMap::new();
    let mut next = start;
    while next < end {
        let fetched = fetch(caller, topic, partition, next, Duration::ZERO, isolation).await?;
        records.extend(crate::batches::records_from(&fetched.batches, next));
        if fetched.next_offset.get() <= next {
            return Err(later(&format!("nothing came at {next}")));
        }
        next = fetched.next_offset.get();
    }
    Ok((start, end, records))
}

fn later(why: &str) -> Unanswered {
    Unanswered::Refused(Failure::new(Reason::RequestTimedOut, why))
}

async fn bound(
    caller: &Caller,
    topic: &TopicName,
    partition: PartitionId,
    position: Position,
    isolation: Isolation,
) -> Result<u64, Unanswered> {
    let leader = caller.leader(topic, partition).await;
    let of = topic.clone();
    let found = caller.ask(leader, PATIENCE, move |broker| async move {
        let queries = vec![Query { topic: of, partition, position }];
        let request = Request { queries, isolation };
        let found =
            broker.list_offsets(&context(), request).await.map_err(|error| error.describe())?.remove(0);
        match found.error {
            Some(failure) => Err(failure),
            None => Ok(found.offset.map_or(0, |offset| offset.get())),
        }
    });
    let found = found.await;
    if let Err(why) = &found {
        caller.forget(topic, partition, why);
    }
    found
}
