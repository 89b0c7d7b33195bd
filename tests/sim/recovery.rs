//! Seeds that lose nodes permanently and continue with a forced recovery.
//!
//! The other seeds assume that nothing is ever lost, so these have their own workload ([`clients`]) and their own checker
//! ([`history`]), which permits exactly the losses that the plans have printed.
//!
//! 1. Three or five nodes serve producers, transactions and offset commits, with a replication factor of 1 to 3.
//! 2. The future survivors lag because of network faults or crashes. The other nodes, usually a majority, are lost.
//! 3. An operator plans and applies on random survivors, which crash up to three times, until the plan is empty.
//! 4. In half of the seeds, a lost node returns with its old disk. It must neither connect nor register.
//! 5. The lost nodes start with empty disks and heal. The placement must converge and the replicas must be identical.
//!
//! After steps 3 and 5, the checker requires:
//!
//! - An acknowledged record is at its offset, unless it was sent before the loss and a plan prints a `first_missing_offset`
//!   at or below it. No record is stored twice.
//! - A transaction's stored records are all visible or all aborted. They are visible after an acknowledged commit, unless a
//!   plan lists the transaction as uncertain, and never without a request to commit. No transaction stays open.
//! - No group offset is pending or beyond the recovered end of its partition.
//! - No topic is missing unless a plan names the controller. Topic, shard and producer ids are not issued twice.
//! - Every partition accepts new records. After step 5, new topics, producers and transactions work.

mod clients;
mod history;
mod operator;

use crate::calls::Caller;
use crate::cluster::{Cluster, End};
use crate::params::Params;
use crate::record::Record;
use crate::registration::Origin;
use crate::run::{create, name, summarize};
use crate::scenario::Scenario;
use crate::trace::Trace;
use crate::{audit, builds, losses, placement};
use clients::{Client, TRANSACTIONAL_IDS};
use flotilla_broker::routes::TopicRoute;
use flotilla_types::{FeatureLevel, NodeId, PartitionId, ShardId, TopicName};
use history::{History, Partition};
use operator::Operator;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Limit for the cluster to form, and for a topic to be created.
const TIMEOUT: Duration = Duration::from_secs(60);

type Topics = BTreeMap<TopicName, Arc<TopicRoute>>;

/// Runs a seed and prints its report. Returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    println!("{params:?}");
    let trace = Arc::new(Trace::new(is_traced));
    let cluster = Cluster::start(params, trace.clone()).await;
    let scenario = Scenario {
        cluster: cluster.clone(),
        caller: Caller::new(&cluster, 1),
        record: Arc::new(Record::new(trace.clone())),
        kind: "forced recovery",
    };
    let history: Arc<Mutex<History>> = Arc::default();
    lose_and_recover(&scenario, &history).await;
    cluster.count_running();

    let mut found: Vec<String> = std::mem::take(&mut *cluster.findings.lock()).into_iter().collect();
    found.extend(cluster.ledger.violations());
    println!("{}", history.lock().summary());
    summarize(&trace, &found);
    found
}

async fn lose_and_recover(scenario: &Scenario, history: &Arc<Mutex<History>>) {
    let (cluster, caller) = (&scenario.cluster, &scenario.caller);
    let mut partitions = create_topics(scenario).await;
    let client = |process: u32, partitions: &[Partition]| Client {
        caller: Caller::new(cluster, process),
        history: history.clone(),
        partitions: partitions.to_vec(),
    };
    let (mut producers, mut others) = (JoinSet::new(), JoinSet::new());
    for (process, partition) in (10..).zip(&partitions) {
        producers.spawn(client(process, &partitions).run_producer(partition.clone()));
    }
    for (process, id) in (200..).zip(TRANSACTIONAL_IDS) {
        others.spawn(client(process, &partitions).run_transactions(id));
    }
    others.spawn(client(300, &partitions).run_commits());
    await_metadata(cluster, &partitions).await;
    tokio::time::sleep(Duration::from_millis(1000 + caller.below(2000))).await;

    let (survivors, lost) = choose_lost(scenario);
    others.spawn(create_late_topics(Caller::new(cluster, 2)));
    delay_survivors(scenario, &survivors).await;
    let mut earlier = Topics::new();
    for &node in &lost {
        earlier.extend(known_topics(cluster));
        scenario.report(&format!("node {node} is lost"));
        cluster.roster.state.lock().dead.insert(node);
        cluster.end(node, if caller.below(2) == 0 { End::Process } else { End::Power });
        scenario.short_delay().await;
    }
    history.lock().is_after_loss = true;
    others.shutdown().await;
    // New records can hide an offset beyond the end, so only half of the seeds produce during the recovery.
    if caller.below(2) == 0 {
        producers.shutdown().await;
    }
    cluster.net.heal();
    for &node in &survivors {
        cluster.start_node(node);
    }
    cluster.await_started().await;
    caller.pause(Duration::from_secs(4)).await;

    let operator = Operator { scenario, history, survivors: &survivors, lost: &lost };
    let is_recovered = operator.recover().await;
    producers.shutdown().await;
    if !is_recovered {
        return;
    }
    // The first audit precedes the next use of the transactional ids, which would abort a forgotten transaction.
    let auditor = client(3, &partitions);
    if !auditor.audit().await {
        return;
    }
    auditor.write_to_all().await;
    if caller.below(2) == 0 {
        operator.return_lost_node().await;
    }

    for &node in &lost {
        scenario.report(&format!("node {node} starts with an empty disk"));
        cluster.roster.state.lock().dead.remove(&node);
        cluster.replace_disk(node, End::Process, cluster.new_disk(node), Origin::Empty);
        scenario.short_delay().await;
    }
    losses::recover(cluster).await;
    let has_lost_metadata = history.lock().has_forced(ShardId::CONTROLLER);
    partitions.extend(check_topics(scenario, &earlier, has_lost_metadata).await);
    let auditor = client(4, &partitions);
    auditor.write_to_all().await;
    auditor.start_new_producers().await;
    placement::audit(cluster).await;
    auditor.audit().await;
    audit::replicas(cluster).await;
    builds::audit(cluster);
}

async fn create_topics(scenario: &Scenario) -> Vec<Partition> {
    let cluster = &scenario.cluster;
    // Topics are placed on the nodes that are online.
    let is_ready = |node: NodeId| cluster.running(node).is_some_and(|(broker, _)| broker.is_ready());
    cluster.until(TIMEOUT, || cluster.ids().into_iter().all(is_ready)).await;
    let mut partitions = Vec::new();
    for topic in ["orders", "payments", "shipments"].map(name) {
        let count = 1 + scenario.caller.below(2) as u32;
        let factor = scenario.choose(&[1, 2, 3, 3, 3]).unwrap_or(3);
        println!("topic {topic}: {count} partitions, replication factor {factor}");
        create(&scenario.caller, &topic, count, factor, None).await;
        partitions.extend((0..count).map(|number| (topic.clone(), PartitionId(number))));
    }
    partitions
}

/// Waits until any node can be the only survivor. A plan cannot name the partitions of a topic that no survivor knows.
async fn await_metadata(cluster: &Cluster, partitions: &[Partition]) {
    let is_current = |node: NodeId| {
        cluster.running(node).is_some_and(|(broker, _)| {
            let routes = broker.routes();
            cluster.disk(node).level() == FeatureLevel::LATEST
                && !routes.coordinators.is_empty()
                && partitions.iter().all(|(topic, _)| routes.topics.contains_key(topic))
        })
    };
    if !cluster.until(TIMEOUT, || cluster.ids().into_iter().all(is_current)).await {
        cluster.find("liveness: the initial metadata did not reach all nodes".to_owned());
    }
}

/// Issues topic and shard ids that the survivors may never see.
async fn create_late_topics(caller: Caller) {
    for topic in ["late-a", "late-b"].map(name) {
        caller.pause(Duration::from_secs(3)).await;
        let factor = 1 + caller.below(3) as u32;
        create(&caller, &topic, 1, factor, None).await;
    }
}

/// Returns the survivors and the lost nodes, which are a majority in most seeds.
fn choose_lost(scenario: &Scenario) -> (Vec<NodeId>, BTreeSet<NodeId>) {
    let (caller, mut survivors) = (&scenario.caller, scenario.cluster.ids());
    let nodes = survivors.len() as u64;
    let least = if caller.below(4) == 0 { 1 } else { nodes / 2 + 1 };
    let mut lost = BTreeSet::new();
    for _ in 0..least + caller.below(nodes - least) {
        let index = caller.below(survivors.len() as u64) as usize;
        lost.insert(survivors.remove(index));
    }
    println!("lost nodes: {lost:?}");
    (survivors, lost)
}

/// Causes the survivors to lag, each from a different time.
async fn delay_survivors(scenario: &Scenario, survivors: &[NodeId]) {
    let (cluster, caller) = (&scenario.cluster, &scenario.caller);
    for &node in survivors {
        let peers = cluster.ids().into_iter().filter(|peer| *peer != node);
        match caller.below(5) {
            0 => {}
            1 => {
                scenario.report(&format!("node {node} is isolated"));
                for peer in peers {
                    cluster.net.cut(node, peer);
                    cluster.net.cut(peer, node);
                }
            }
            2 => {
                let delay = Duration::from_millis(100 + caller.below(1000));
                scenario.report(&format!("frames to node {node} take {} ms longer", delay.as_millis()));
                for peer in peers {
                    cluster.net.slow(peer, node, delay);
                }
            }
            kind => {
                scenario.report(&format!("node {node} crashes"));
                cluster.end(node, if kind == 3 { End::Process } else { End::Power });
            }
        }
        scenario.short_delay().await;
    }
    caller.pause(Duration::from_secs(6)).await;
}

/// The topics that any running node has applied.
fn known_topics(cluster: &Cluster) -> Topics {
    let running = cluster.ids().into_iter().filter_map(|node| cluster.running(node));
    let tables: Vec<_> = running.map(|(broker, _)| broker.routes()).collect();
    tables
        .iter()
        .flat_map(|routes| routes.topics.iter())
        .map(|(name, topic)| (name.clone(), topic.clone()))
        .collect()
}

/// Creates a topic, compares its ids with those of the topics from before the loss, and returns its partition.
async fn check_topics(scenario: &Scenario, earlier: &Topics, has_lost_metadata: bool) -> Option<Partition> {
    let (cluster, topic) = (&scenario.cluster, name("new"));
    if tokio::time::timeout(TIMEOUT, create(&scenario.caller, &topic, 1, 3, None)).await.is_ok() {
        cluster.until(TIMEOUT, || known_topics(cluster).contains_key(&topic)).await;
    }
    let current = known_topics(cluster);
    let Some(new) = current.get(&topic) else {
        cluster.find("liveness: no topic can be created after the recovery".to_owned());
        return None;
    };
    let shard = new.partitions[0].shard;
    for old in earlier.values() {
        if old.id >= new.id || old.partitions.iter().any(|partition| partition.shard >= shard) {
            cluster.find(format!(
                "recovery: the new topic has id {} and shard {shard}, which are not above those of topic {}",
                new.id, old.name
            ));
        }
        if !current.contains_key(&old.name) {
            cluster.trace.sometimes("a recovery lost a topic", 1);
            if !has_lost_metadata {
                cluster.find(format!(
                    "recovery: topic {} is missing, but no plan names the controller",
                    old.name
                ));
            }
        }
    }
    Some((topic, PartitionId(0)))
}
