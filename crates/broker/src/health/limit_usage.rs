//! Measures how much of each limit the shards led by this node use, for a metric and the health check `limits`. Entries that
//! would be evicted to make room do not count.

use crate::core::Core;
use crate::core::notices::Usage;
use crate::core::reserve::{SUBSCRIPTIONS_MAX, Table};
use crate::groups::abandoned::is_abandoned;
use crate::groups::offsets_budget::{measure_offsets, offsets_table};
use crate::queue::share;
use crate::telemetry::metrics::LimitLabel;
use crate::transactions::eviction::{evictable, id_table};
use flotilla_machine::controller::{self, Controller};
use flotilla_machine::coordinator::Coordinator;
use flotilla_machine::partitions::{Partition, TRANSACTIONS_MAX};
use flotilla_machine::{groups, message_ids, queue};
use flotilla_types::limits::{GROUP_OFFSETS_MAX, PARTITION_MAX_CHUNKS};
use flotilla_types::{ShardId, TimestampMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(crate) const INTERVAL: Duration = Duration::from_secs(15);
/// Health warns from this share on.
const WARNING_RATIO: f64 = 0.8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Limit {
    pub name: &'static str,
    pub remedy: &'static str,
}

macro_rules! limits {
    ($($constant:ident = $name:literal, $remedy:literal;)*) => {
        $(const $constant: Limit = Limit { name: $name, remedy: $remedy };)*
        pub(crate) const ALL: &[Limit] = &[$($constant),*];
    };
}

limits! {
    REPLICAS = "replicas", "delete topics, add nodes or memory, or raise broker.replicas_max";
    PARTITIONS = "partitions", "delete topics";
    TOKENS = "tokens", "revoke unused tokens";
    ACLS = "acls", "replace ACLs with prefixes";
    QUOTAS = "quotas", "replace quotas with the default quota";
    PASSWORDS = "passwords", "delete unused passwords";
    NODE_IDS = "node_ids", "replace a node's disk instead of the node, which keeps its id";
    SCHEMA_BYTES = "schema_bytes", "delete unused schema versions permanently";
    GROUPS = "groups", "delete unused groups, or set broker.groups.offsets_expiry";
    GROUP_MEMBERS = "group_members", "raise broker.groups.members_max";
    PATTERN_TOPICS = "pattern_topics", "subscribe with narrower patterns, because further topics are not read";
    MEMBER_BYTES = "member_bytes", "stop unused Kafka consumers, or use group.protocol=consumer";
    SUBSCRIPTIONS = "subscriptions", "spread Subscribe streams over more nodes";
    GROUP_OFFSETS = "group_offsets", "split the group, or delete its unused offsets";
    OFFSETS_BYTES = "offsets_bytes", "delete unused groups, or raise broker.groups.offsets_bytes";
    TRANSACTIONAL_IDS = "transactional_ids", "reuse transactional ids";
    PRODUCERS = "producers", "reuse producers, or raise broker.producers_burst";
    MESSAGE_IDS = "message_ids", "lower the topic's dedup_window, or add partitions";
    TRANSACTIONS = "transactions", "abort fewer transactions, or lower the topic's retention";
    CHUNKS = "chunks", "raise broker.compaction.chunk_bytes, or add partitions";
    QUEUE_GROUPS = "queue_groups", "delete unused queue groups";
    QUEUE_RETRIES = "queue_retries", "let the workers finish the replayed jobs";
    QUEUE_DEAD_LETTERS = "queue_dead_letters", "check the dead-letter topic";
    SCHEDULES = "schedules", "delete unused schedules";
    SHARE_PARTITIONS = "share_partitions", "use fewer share consumers, or raise broker.read_bytes";
    GROUP_CONFIGS = "group_configs", "delete the Kafka configs of unused share groups";
}

/// A limit, how much of it is used, and its value.
type Measured = (Limit, usize, usize);

fn ratio(used: usize, max: usize) -> f64 {
    used as f64 / max.max(1) as f64
}

impl Core {
    pub(crate) async fn run_limit_measurements(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.measure_limits();
        }
    }

    pub(crate) fn measure_limits(&self) {
        let Ok(serving) = self.serving() else { return };
        let mut highest: BTreeMap<Limit, (Option<ShardId>, usize, usize)> = BTreeMap::new();
        let (now, mut offsets) = (self.clock.wall(), BTreeMap::new());
        for shard in serving.host.shards().into_iter().filter(|shard| shard.leadership().is_leader) {
            let measured = shard.read(|state| {
                let partition = state.partition().map(|partition| self.of_partition(partition, now));
                let coordinator = || {
                    state.coordinator().map(|coordinator| {
                        let usage = measure_offsets(
                            coordinator.groups(),
                            self.config.groups.offsets_bytes.get(),
                            &*self.clock,
                        );
                        let measured = self.of_coordinator(coordinator, usage.used - usage.abandoned, now);
                        offsets.insert(shard.id(), usage);
                        measured
                    })
                };
                partition
                    .or_else(coordinator)
                    .or_else(|| state.controller().map(|all| of_controller(all, now)))
            });
            for (limit, used, max) in measured.unwrap_or_default() {
                if highest.get(&limit).is_none_or(|(_, other, of)| ratio(used, max) > ratio(*other, *of)) {
                    highest.insert(limit, (Some(shard.id()), used, max));
                }
            }
        }
        *self.notices.offsets.lock() = offsets;
        let subscriptions = self.notices.subscriptions.lock().values().sum();
        highest.insert(SUBSCRIPTIONS, (None, subscriptions, SUBSCRIPTIONS_MAX));
        let share_partitions = self.notices.share_partitions.load(Ordering::Relaxed)
            + self.notices.refused_share_partitions.swap(0, Ordering::Relaxed);
        highest.insert(SHARE_PARTITIONS, (None, share_partitions, share::partitions_max(&self.config)));
        if self.config.replicas_max > 0 {
            let own = self.read_controller(|controller| controller.counts_on(self.info.id).replicas);
            highest.insert(REPLICAS, (None, own.unwrap_or(0) as usize, self.config.replicas_max as usize));
        }
        let ratios = highest
            .iter()
            .map(|(limit, (_, used, max))| (LimitLabel { limit: limit.name }, ratio(*used, *max)));
        self.metrics.limit_usage.show(ratios);
        let near = highest.into_iter().filter(|(_, (_, used, max))| ratio(*used, *max) >= WARNING_RATIO);
        let usage = |(limit, (shard, used, max)): (Limit, (Option<ShardId>, usize, usize))| Usage {
            limit: limit.name.to_owned(),
            shard,
            used: used as u64,
            max: max as u64,
            largest: self.largest_application((limit, used, max), shard),
        };
        *self.notices.near_limits.lock() = near.map(usage).collect();
    }

    /// `None` unless applications share the limit.
    fn largest_application(
        &self,
        (limit, used, max): Measured,
        shard: Option<ShardId>,
    ) -> Option<(String, usize)> {
        match limit {
            SUBSCRIPTIONS => Table::subscriptions(&self.notices.subscriptions.lock()).largest(),
            OFFSETS_BYTES => offsets_table(self.notices.offsets.lock().get(&shard?)?, max).largest(),
            _ => self.shard(shard?)?.read(|state| {
                let table = match (limit, state.partition()) {
                    (GROUPS, _) => Table::groups(state.coordinator()?.groups()),
                    (MEMBER_BYTES, _) => Table::member_bytes(state.coordinator()?.groups()),
                    (TRANSACTIONAL_IDS, _) => id_table(state.coordinator()?.transactions(), used, max),
                    (QUEUE_GROUPS, Some(partition)) => Table::new(
                        limit.name,
                        used,
                        max,
                        partition.queues().iter().map(|(id, _)| (id.as_str(), 1)),
                    ),
                    (QUEUE_GROUPS, None) => Table::queue_groups(state.controller()?),
                    (GROUP_CONFIGS, _) => Table::group_configs(state.controller()?),
                    (SCHEDULES, _) => Table::schedules(state.controller()?),
                    (SCHEMA_BYTES, _) => Table::schema_bytes(state.controller()?),
                    _ => return None,
                };
                table.largest()
            }),
        }
    }

    fn of_partition(&self, partition: &Partition, now: TimestampMs) -> Vec<Measured> {
        let queues = || partition.queues().iter().map(|(_, queue)| queue);
        let highest = |count: fn(&queue::Queue) -> usize| queues().map(count).max().unwrap_or(0);
        let producers_max = self.config.producers_max.saturating_mul(self.config.producers_burst);
        vec![
            (PRODUCERS, partition.producers().active(now), producers_max as usize),
            (MESSAGE_IDS, partition.message_ids().len(), message_ids::REMEMBERED_MAX),
            (TRANSACTIONS, partition.transactions().tracked_count(), TRANSACTIONS_MAX),
            (CHUNKS, partition.chunks().len(), PARTITION_MAX_CHUNKS),
            (QUEUE_GROUPS, queues().count(), queue::GROUPS_MAX),
            (QUEUE_RETRIES, highest(queue::Queue::returned_count), queue::RETURNED_MAX),
            (
                QUEUE_DEAD_LETTERS,
                highest(|of| of.dead_count() + of.parking().totals().dead as usize),
                queue::DEAD_MAX,
            ),
        ]
    }

    fn of_coordinator(
        &self,
        coordinator: &Coordinator,
        offsets_bytes: usize,
        now: TimestampMs,
    ) -> Vec<Measured> {
        let (all, ids, config) = (coordinator.groups(), coordinator.transactions(), &self.config);
        let highest =
            |count: fn(&groups::Group) -> usize| all.iter().map(|(_, group)| count(group)).max().unwrap_or(0);
        vec![
            (GROUPS, all.iter().filter(|(_, group)| !is_abandoned(group, now)).count(), groups::GROUPS_MAX),
            (GROUP_MEMBERS, highest(groups::Group::member_count), config.groups.members_max as usize),
            (
                PATTERN_TOPICS,
                all.patterns().values().map(|of| of.topics.len()).max().unwrap_or(0),
                groups::PATTERN_TOPICS_MAX,
            ),
            (GROUP_OFFSETS, highest(|group| group.offsets().len()), GROUP_OFFSETS_MAX),
            (MEMBER_BYTES, Table::member_bytes(all).used(), groups::classic::COORDINATOR_MAX_BYTES),
            (OFFSETS_BYTES, offsets_bytes, config.groups.offsets_bytes.get()),
            (
                TRANSACTIONAL_IDS,
                ids.len() - evictable(ids, now).count(),
                config.transactions.ids_max as usize,
            ),
        ]
    }
}

fn of_controller(state: &Controller, now: TimestampMs) -> Vec<Measured> {
    let access = state.access();
    vec![
        (PARTITIONS, state.partition_count(), controller::PARTITIONS_MAX as usize),
        (
            TOKENS,
            access.tokens().values().filter(|token| !token.has_ended(now)).count(),
            controller::TOKENS_MAX,
        ),
        (ACLS, access.acls().usage(), controller::RULES_MAX),
        (PASSWORDS, access.passwords().len(), controller::PASSWORDS_MAX),
        (QUOTAS, access.quotas().count(), controller::QUOTAS_MAX),
        (SCHEDULES, state.schedules_weight(), controller::schedules_max(state.level())),
        (QUEUE_GROUPS, state.queue_groups().all().len(), controller::QUEUE_GROUPS_MAX),
        (GROUP_CONFIGS, state.group_configs().len(), controller::CONFIGURED_GROUPS_MAX),
        (NODE_IDS, state.nodes().len(), controller::NODES_MAX),
        (SCHEMA_BYTES, state.schemas().bytes(), controller::schemas::REGISTRY_MAX_BYTES),
    ]
}

#[cfg(test)]
mod tests;
