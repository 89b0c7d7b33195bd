//! Progress during a fault: while one link is cut, transactions, groups, queues and dead letters continue.

use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::params::Params;
use crate::run::{create, name, summarize};
use crate::trace::Trace;
use crate::transactors::{Fate, Transactor};
use crate::workers::make_group;
use crate::{audit, batches, leases};
use flotilla_broker::fetch::Isolation;
use flotilla_broker::groups::{CommitOffsets, OffsetCommit};
use flotilla_broker::queue::{Outcome, Pull, Settlement, Side};
use flotilla_types::error::Describe;
use flotilla_types::{
    FeatureLevel, GroupId, PartitionId, ProducerStamp, Sequence, TopicName, TransactionalId,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const ROUNDS: u64 = 3;
const PARTITIONS: u32 = 3;
/// The time that the cluster has to adapt to a cut link.
const RECOVERY: Duration = Duration::from_secs(10);
/// The time for one kind of work after that.
const WORK: Duration = Duration::from_secs(5);

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    let admin = Caller::new(&cluster, 1);
    let has_level =
        |id| cluster.running(id).is_some_and(|(broker, _)| broker.has_level(FeatureLevel::LATEST));
    cluster.until(Duration::from_secs(60), || cluster.ids().into_iter().all(has_level)).await;
    for round in 0..ROUNDS {
        let (topic, queue) = (name(&format!("round-{round}")), group(&format!("jobs-{round}")));
        create(&admin, &topic, PARTITIONS, 3, None).await;
        make_group(&admin, &queue, &topic, Vec::new()).await;
        let ids = cluster.ids();
        let first = admin.below(ids.len() as u64) as usize;
        let (a, b) = (ids[first], ids[(first + 1 + round as usize % 2) % ids.len()]);
        cluster.trace.fault("cut link");
        cluster.net.cut(a, b);
        cluster.net.cut(b, a);
        sleep(RECOVERY).await;
        if let Err(what) = Box::pin(work(&cluster, &topic, &queue)).await {
            cluster.find(format!("liveness: with the link between nodes {a} and {b} cut, {what}"));
        }
        cluster.net.heal();
        sleep(RECOVERY).await;
    }
    audit::replicas(&cluster).await;
    let mut found: Vec<String> = std::mem::take(&mut *cluster.findings.lock()).into_iter().collect();
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

fn group(name: &str) -> GroupId {
    GroupId::new(name).expect("a name")
}

async fn work(cluster: &Arc<Cluster>, topic: &TopicName, queue: &GroupId) -> Result<(), String> {
    let caller = Arc::new(Caller::new(cluster, 2));
    let late = |what: &str| format!("{what} took longer than {WORK:?}");
    timeout(WORK, transact(&caller, topic)).await.map_err(|_| late("a transaction"))??;
    timeout(WORK, commit_offsets(&caller, topic)).await.map_err(|_| late("committing offsets"))??;
    timeout(WORK, reject_all(&caller, topic, queue)).await.map_err(|_| late("settling jobs"))??;
    let stored = async {
        while leases::dead_letters(&caller, queue, topic).await.map_or(0, |all| all.len())
            < PARTITIONS as usize
        {
            sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(WORK, stored).await.map_err(|_| late("storing dead letters"))
}

/// Commits one record to each partition, and reads them.
async fn transact(caller: &Arc<Caller>, topic: &TopicName) -> Result<(), String> {
    let id = TransactionalId::new(topic.as_str()).expect("a name");
    let transactor =
        Transactor { caller: caller.clone(), id: id.clone(), topic: topic.clone(), partitions: PARTITIONS };
    let holder = transactor.hold().await.ok_or("a transactional id was refused")?;
    let stamp = ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
    for partition in (0..PARTITIONS).map(PartitionId) {
        let batch = batches::transactional(batches::request(topic, partition, &[1], Some(stamp), 0), &id);
        transactor.deliver(batch).await.map_err(|why| format!("a batch failed: {why}"))?;
    }
    if transactor.end(&holder, true).await.0 != Fate::Committed {
        return Err("a commit failed".to_owned());
    }
    for partition in (0..PARTITIONS).map(PartitionId) {
        let (_, _, records) = audit::scan(caller, topic, partition, Isolation::ReadCommitted).await?;
        if records.len() != 1 {
            return Err(format!("partition {partition} has {} committed records", records.len()));
        }
    }
    Ok(())
}

/// Commits an offset through every node.
async fn commit_offsets(caller: &Caller, topic: &TopicName) -> Result<(), String> {
    for node in caller.cluster.ids() {
        let offset = OffsetCommit {
            topic: topic.to_string(),
            partition: 0,
            offset: 1,
            leader_epoch: None,
            metadata: String::new(),
            topic_id: None,
        };
        let group = group(&format!("{topic}-{node}"));
        let commit =
            CommitOffsets { group, member: None, number: 0, transaction: None, offsets: vec![offset] };
        let committed = caller.ask(node, WORK, |broker| async move {
            let failures =
                broker.commit_offsets(&context(), commit).await.map_err(|error| error.describe())?;
            failures.into_iter().next().map_or(Ok(()), |failure| Err(failure.failure))
        });
        committed.await.map_err(|why| format!("node {node} refused an offset: {why}"))?;
    }
    Ok(())
}

async fn reject_all(caller: &Caller, topic: &TopicName, queue: &GroupId) -> Result<(), String> {
    let mut rejected = 0;
    while rejected < PARTITIONS as usize {
        let pull = Pull {
            group: queue.clone(),
            topic: topic.clone(),
            max_records: 10,
            max_wait: Duration::from_millis(300),
            side: Side::Stable,
            lease: None,
        };
        let queue = queue.clone();
        let settled = caller.ask_any(|broker| async move {
            let jobs = broker.pull(&context(), pull).await.map_err(|error| error.describe())?;
            let reject = |job: flotilla_broker::queue::Delivery| Settlement {
                id: job.id,
                outcome: Outcome::Reject,
                delay: None,
                reason: String::new(),
                unprocessed: false,
            };
            let settlements: Vec<Settlement> = jobs.into_iter().map(reject).collect();
            if settlements.is_empty() {
                return Ok(0);
            }
            let failures =
                broker.settle(&context(), &queue, settlements).await.map_err(|error| error.describe())?;
            failures.iter().flatten().next().cloned().map_or(Ok(failures.len()), Err)
        });
        rejected += settled.await.map_err(|why| format!("a worker failed: {why}"))?;
    }
    Ok(())
}
