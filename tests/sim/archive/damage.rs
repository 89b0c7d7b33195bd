//! The bucket loses, corrupts and hides objects, and nodes get private buckets, while producers write.
//!
//! - Once a verification has run, either health is not good, or the newest point restores every record that it covers.
//! - No local copy is released for a bad remote one: only chunks that are still in the log are destroyed, so all records must be
//!   readable at the end.

use super::{TIMEOUT, await_point, restored, scan};
use crate::calls::{Caller, context};
use crate::cluster::{Cluster, End};
use crate::producers::Producer;
use crate::record::Record;
use crate::run::{create_with, name};
use flotilla_broker::health::Status;
use flotilla_broker::testing::copy_bucket;
use flotilla_store::MemoryBucket;
use flotilla_store::bucket::Fault;
use flotilla_tests::dice::Dice;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{Chunk, PartitionId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub const FOUND: &str = "archive: a verification found damage";
pub const MERGED: &str = "archive: released chunks were merged";

const TIERED: &str = "tiered";
const LOCAL: &str = "local";
/// Longer than the time between two seals, so the release of the newest chunk has not started.
const LOCAL_RETENTION: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// One of the newest objects in this directory is lost or corrupt.
    Object(&'static str),
    /// A chunk of the topic without local retention is.
    Chunk,
    /// The newest tiered chunk is corrupt, and no operator verifies it before its release.
    UnnoticedChunk,
    /// A released chunk is absent for a while.
    HiddenChunk,
    /// A node has a private directory for a while.
    Unmounted { has_copy: bool },
}

struct Scenario {
    admin: Caller,
    /// The bucket at times at which health was good after a verification.
    healthy: Vec<MemoryBucket>,
}

pub(super) async fn run_steps(cluster: &Arc<Cluster>) -> Result<Vec<String>, String> {
    let mut scenario = Scenario { admin: Caller::new(cluster, 1), healthy: Vec::new() };
    let dice = Mutex::new(Dice::new(cluster.params.seed));
    cluster.bucket.set_faults(move |_, _| Fault {
        delay: Duration::from_millis(dice.lock().between(1, 20)),
        ..Fault::default()
    });
    let ((_stop, stopped), mut producers) = (watch::channel(false), JoinSet::new());
    for (process, topic, local_retention) in [(10, TIERED, Some(LOCAL_RETENTION)), (11, LOCAL, None)] {
        let settings = TopicSettings {
            retention: Some(Retention::Unlimited),
            local_retention,
            ..TopicSettings::default()
        };
        create_with(&scenario.admin, &name(topic), 1, 3, &settings).await;
        let (caller, record) =
            (Arc::new(Caller::new(cluster, process)), Arc::new(Record::new(cluster.trace.clone())));
        producers.spawn(
            Producer { caller, record, topic: name(topic), partition: PartitionId(0) }.run(stopped.clone()),
        );
    }
    sleep(2 * LOCAL_RETENTION).await;
    let mut remaining = vec![
        Damage::Object("/packs/"),
        Damage::Object("/packs/"),
        Damage::Object("/points/"),
        Damage::Chunk,
        Damage::UnnoticedChunk,
        Damage::HiddenChunk,
        Damage::Unmounted { has_copy: false },
        Damage::Unmounted { has_copy: true },
    ];
    while !remaining.is_empty() {
        let damage = remaining.swap_remove(scenario.admin.below(remaining.len() as u64) as usize);
        cluster.trace.note(format_args!("archive: {damage:?}"));
        if timeout(TIMEOUT, scenario.episode(damage)).await.is_err() {
            return Err(format!(
                "the archive is not repaired after {damage:?}: {:?}",
                scenario.health().await
            ));
        }
    }
    producers.shutdown().await;
    let scans = scan(&scenario.admin, &[TIERED, LOCAL]).await?;
    let is_merged = |(chunk, _): &(Chunk, String)| chunk.last_append_time - chunk.first_append_time > 15_000;
    cluster.trace.sometimes(MERGED, u64::from(scenario.chunks(TIERED, true).iter().any(is_merged)));
    for node in cluster.ids() {
        cluster.end(node, End::Process);
    }
    let (source, mut found) = (restored::Source::new(&cluster.trace, &scans, &[], &[]), Vec::new());
    for bucket in &scenario.healthy {
        found.extend(
            Box::pin(source.check(bucket, None))
                .await
                .into_iter()
                .map(|what| format!("with good health, {what}")),
        );
    }
    if found.is_empty()
        && cluster.trace.happened().get(super::RESTORED) != Some(&(scenario.healthy.len() as u64))
    {
        found.push("with good health, the archive had no complete point".to_owned());
    }
    Ok(found)
}

impl Scenario {
    async fn episode(&mut self, damage: Damage) {
        let cluster = Arc::clone(&self.admin.cluster);
        let is_lost = self.admin.below(2) == 0;
        match damage {
            Damage::Object(directory) => {
                let keys = cluster.bucket.with_objects(|objects| {
                    objects.keys().rev().filter(|key| key.contains(directory)).take(4).cloned().collect()
                });
                self.destroy(self.choose(keys), is_lost);
            }
            Damage::Chunk => {
                self.destroy(self.choose(self.chunks(LOCAL, false)).map(|(_, key)| key), is_lost);
            }
            Damage::UnnoticedChunk => {
                let newest = || self.chunks(TIERED, false).pop();
                let before = newest().map(|(chunk, _)| chunk.end);
                cluster.until(TIMEOUT, || newest().map(|(chunk, _)| chunk.end) > before).await;
                self.destroy(newest().map(|(_, key)| key), false);
                sleep(LOCAL_RETENTION + Duration::from_secs(1)).await;
            }
            Damage::HiddenChunk => {
                let key = self.choose(self.chunks(TIERED, true)).map(|(_, key)| key);
                let hidden = cluster.bucket.with_objects(|objects| objects.remove_entry(&key?));
                await_point(&self.admin).await;
                self.verify_and_observe().await;
                cluster.bucket.with_objects(|objects| objects.extend(hidden));
            }
            Damage::Unmounted { has_copy } => {
                let mount = &cluster.mounts[&self.admin.any()];
                mount.unmount(
                    cluster
                        .bucket
                        .with_objects(|objects| if has_copy { objects.clone() } else { BTreeMap::new() }),
                );
                self.admin.pause(2 * LOCAL_RETENTION).await;
                self.verify_and_observe().await;
                mount.remount();
            }
        }
        // A verification covers only the objects of its point.
        await_point(&self.admin).await;
        if self.verify_and_observe().await {
            return;
        }
        if self.admin.below(2) == 0 {
            let node = self.admin.any();
            cluster.end(node, End::Process);
            self.admin.pause(Duration::from_secs(2)).await;
            cluster.start_node(node);
            cluster.await_started().await;
        }
        while !self.observe().await {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Verifies the newest point on any node on which that is possible. Returns whether health is good then.
    async fn verify_and_observe(&mut self) -> bool {
        let mut token = String::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let Some((broker, _)) = self.admin.cluster.running(self.admin.any()) else { continue };
            let Ok(page) = broker.verify_archive(&context(), None, true, &std::mem::take(&mut token)).await
            else {
                continue;
            };
            self.admin.cluster.trace.sometimes(FOUND, page.problems.len() as u64);
            token = page.next_page_token;
            if token.is_empty() {
                return self.observe().await;
            }
        }
    }

    async fn observe(&mut self) -> bool {
        let is_healthy = self.health().await.is_ok();
        self.healthy.extend(is_healthy.then(|| copy_bucket(&self.admin.cluster.bucket)));
        is_healthy
    }

    async fn health(&self) -> Result<(), String> {
        let (broker, _) = self.admin.cluster.running(self.admin.any()).ok_or("the node is down")?;
        let checks = broker.health(&context()).await.map_err(|error| error.to_string())?.checks;
        let check = checks.into_iter().find(|check| check.name == "archive").ok_or("there is no check")?;
        if check.status == Status::Healthy && broker.is_ready() { Ok(()) } else { Err(check.detail) }
    }

    /// The chunks that the topic's leader lists, with their keys.
    fn chunks(&self, topic: &str, is_released: bool) -> Vec<(Chunk, String)> {
        let cluster = &self.admin.cluster;
        let of_leader = cluster.ids().into_iter().find_map(|node| {
            let (broker, host) = cluster.running(node)?;
            let id = broker.routes().topics.get(&name(topic))?.partitions[0].shard;
            host.shard(id).filter(|shard| shard.leadership().can_serve())?.read(|state| {
                let partition = state.partition()?;
                let chunks =
                    partition.chunks().iter().filter(|chunk| partition.is_released(chunk) == is_released);
                Some(
                    chunks
                        .map(|chunk| (*chunk, format!("{}/chunks/{id}/{}", broker.cluster(), chunk.id)))
                        .collect(),
                )
            })
        });
        of_leader.unwrap_or_default()
    }

    fn choose<T>(&self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.admin.below(items.len() as u64) as usize))
    }

    fn destroy(&self, key: Option<String>, is_lost: bool) {
        self.admin
            .cluster
            .trace
            .note(format_args!("archive: {key:?} is {}", if is_lost { "lost" } else { "corrupt" }));
        self.admin.cluster.bucket.with_objects(|objects| {
            if let Some((key, content)) = key.and_then(|key| objects.remove_entry(&key))
                && !is_lost
            {
                let (position, mut content) = (self.admin.below(content.len() as u64), content.to_vec());
                content[position as usize] ^= 1;
                objects.insert(key, content.into());
            }
        });
    }
}
