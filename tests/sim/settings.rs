//! Topic settings change while links are cut. No record may be deleted by a setting whose change was acknowledged before
//! the record was sent.
//!
//! Each round has its own topic, whose settings change only once, so a request that arrives late cannot restore them.

use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::params::Params;
use crate::run::{create_with, name, summarize};
use crate::trace::Trace;
use crate::{audit, batches};
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::fetch::Isolation;
use flotilla_types::error::Describe;
use flotilla_types::topic::{Cleanup, Retention, TopicSettings};
use flotilla_types::{FeatureLevel, NodeId, PartitionId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[
    "settings: a leader with outdated settings acknowledged a record",
    "settings: retention waited for the controller",
];

const PARTITION: PartitionId = PartitionId(0);
const ROUNDS: u64 = 5;
/// Records per round. They exceed [`SHORT_BYTES`].
const RECORDS: u64 = 40;
const SHORT_TIME: Duration = Duration::from_secs(1);
const SHORT_BYTES: u64 = 1024;
/// Several rounds of retention and compaction.
const HOLD: Duration = Duration::from_secs(4);
const BACKOFF: Duration = Duration::from_millis(200);
const UPDATE_ATTEMPTS: usize = 20;

/// Runs a seed, prints its report and returns the violations.
pub async fn run(params: Params, is_traced: bool) -> Vec<String> {
    let cluster = Cluster::start(params, Arc::new(Trace::new(is_traced))).await;
    let admin = Caller::new(&cluster, 1);
    let has_level =
        |id| cluster.running(id).is_some_and(|(broker, _)| broker.has_level(FeatureLevel::LATEST));
    cluster.until(Duration::from_secs(60), || cluster.ids().into_iter().all(has_level)).await;
    let mut protected = Vec::new();
    for round in 0..ROUNDS {
        let topic = name(&format!("round-{round}"));
        let records = Box::pin(change_and_write(&admin, &topic, cluster.params.seed + round)).await;
        protected.push((topic, records));
    }
    let mut found = Vec::new();
    for (topic, records) in protected {
        match audit::scan(&admin, &topic, PARTITION, Isolation::ReadCommitted).await {
            Ok((start, _, stored)) => {
                let lost = records.iter().filter(|(offset, value)| stored.get(offset) != Some(value)).count();
                found.extend((lost > 0).then(|| {
                    format!(
                        "outdated settings: {topic} has lost {lost} of {} records, and starts at {start}",
                        records.len()
                    )
                }));
            }
            Err(why) => found.push(why),
        }
    }
    audit::replicas(&cluster).await;
    found.extend(std::mem::take(&mut *cluster.findings.lock()));
    found.extend(cluster.ledger.violations());
    summarize(&cluster.trace, &found);
    found
}

/// Settings that delete the records of a round, and settings that keep them.
fn change(number: u64) -> (TopicSettings, TopicSettings) {
    let keep = TopicSettings { retention: Some(Retention::Unlimited), ..TopicSettings::default() };
    let by_time = TopicSettings { retention: Some(Retention::For(SHORT_TIME)), ..TopicSettings::default() };
    let by_size = TopicSettings { retention_bytes: Some(SHORT_BYTES), ..keep.clone() };
    let compacted = TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() };
    match number % 4 {
        0 => (by_time, keep),
        1 => (by_size, keep),
        2 => (compacted, keep),
        _ => (by_time, TopicSettings { min_compaction_lag: Some(HOLD * 1000), ..compacted }),
    }
}

/// Returns the value at each offset that was acknowledged after the change.
async fn change_and_write(admin: &Caller, topic: &TopicName, number: u64) -> BTreeMap<u64, u64> {
    let (cluster, (before, after)) = (&admin.cluster, change(number));
    create_with(admin, topic, 1, 3, &before).await;
    let controller = cut_leader_off(admin, topic).await;
    let mut records = BTreeMap::new();
    if update(admin, controller, topic, &after).await {
        for value in 0..RECORDS {
            let Ok(stored) = admin.produce(batches::request(topic, PARTITION, &[value], None, 3)).await
            else {
                continue;
            };
            records.insert(stored.base_offset.get(), value);
        }
        let leader = cluster.running(admin.leader(topic, PARTITION).await).map(|(broker, _)| broker);
        let is_outdated = leader.as_ref().is_some_and(|leader| {
            leader.routes().topics.get(topic).is_some_and(|route| route.config == before)
        });
        cluster.trace.sometimes(PROBES[0], u64::from(is_outdated && !records.is_empty()));
        tokio::time::sleep(HOLD).await;
        if let Some(leader) = leader
            && let Ok(health) = leader.health(&context()).await
        {
            let is_waiting =
                health.checks.iter().any(|check| check.name == "retention" && !check.partitions.is_empty());
            cluster.trace.sometimes(PROBES[1], u64::from(is_waiting));
        }
    }
    cluster.net.heal();
    tokio::time::sleep(HOLD).await;
    records
}

/// Moves the partition's leadership away from the controller's leader, and cuts the link between the two in one direction or
/// both. Returns the controller's leader.
async fn cut_leader_off(admin: &Caller, topic: &TopicName) -> NodeId {
    let cluster = &admin.cluster;
    let routes = admin
        .ask_any(|broker| async move { broker.current_routes().await.map_err(|error| error.describe()) });
    let Ok(routes) = routes.await else { return admin.any() };
    let controller = routes.controller.map_or_else(|| admin.any(), |(node, _)| node);
    let replicas =
        routes.topics.get(topic).map(|route| route.partitions[0].replicas.clone()).unwrap_or_default();
    let Some(leader) = replicas.into_iter().find(|node| *node != controller) else { return controller };
    let topic = topic.clone();
    let transfer = admin.ask_any(move |broker| async move {
        broker
            .transfer_leadership(&context(), &topic, PARTITION, Some(leader))
            .await
            .map_err(|error| error.describe())
    });
    let is_moved = transfer.await.is_ok();
    cluster.trace.note(format_args!("cutting node {leader} (leader: {is_moved}) off from node {controller}"));
    cluster.trace.fault("cut link");
    cluster.net.cut(controller, leader);
    if admin.below(3) > 0 {
        cluster.net.cut(leader, controller);
    }
    controller
}

/// Returns whether the change was acknowledged.
async fn update(admin: &Caller, mut node: NodeId, topic: &TopicName, config: &TopicSettings) -> bool {
    for _ in 0..UPDATE_ATTEMPTS {
        let update = UpdateTopic {
            name: topic.clone(),
            id: None,
            fields: vec!["config".to_owned(), "config.cleanup".to_owned()],
            config: config.clone(),
            labels: BTreeMap::new(),
            partition_count: 0,
            replication_factor: 0,
            validate_only: false,
        };
        let updated = admin.ask(node, Duration::from_secs(20), |broker| async move {
            broker.update_topic(&context(), update).await.map_err(|error| error.describe())
        });
        if updated.await.is_ok() {
            return true;
        }
        node = admin.any();
        tokio::time::sleep(BACKOFF).await;
    }
    false
}
