//! Order by key and unique jobs hold within a partition, and adding partitions moves keys. It is therefore refused while such
//! a group has unsettled records in the topic: their successors would overtake or repeat them. Dead letters can stay, because
//! their replay follows the key.
//!
//! It is also refused while the topic compares message IDs that it would no longer find: see [`dedup`].

use crate::admin::{self, Topic, UpdateTopic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::forward::{Component, Wire, declare_request};
use crate::produce::dedup;
use crate::queue::{Error, QueueManager, letters_group, total_depth};
use flotilla_types::ShardId;
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, GroupId, NodeId, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the check waits for a partition's leader, and the interval between its attempts.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

declare_request! {
    /// The longest [`dedup::remaining_window`] of these partitions.
    struct DedupWindow { shards: Vec<ShardId> }
    wire: Wire::queue("DedupWindow", "Remaining"),
    handle: |request, queues: &QueueManager| -> Duration {
        request.shards.iter().try_fold(Duration::ZERO, |longest, shard| {
            let (shard, now) = (queues.led_place(*shard)?.1, queues.clock.wall());
            Ok(shard.read(|state| state.partition().map_or(longest, |of| dedup::remaining_window(of, now).max(longest))))
        })
    }
}

impl QueueManager {
    /// Updates a topic, unless that would break the order of a queue group.
    pub async fn update_topic(
        &self,
        context: &Context,
        update: UpdateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, admin::Error> {
        if let Some(after) = update.new_partition_count() {
            self.check_growth(&update, after).await?;
        }
        self.check_key_changes(&update).await?;
        self.admin.update_topic(context, update, assignment).await
    }

    async fn check_growth(&self, update: &UpdateTopic, after: u32) -> Result<(), admin::Error> {
        let topic = &update.name;
        let sets_window = update.lists("config.dedup_window") && update.config.dedup_window.is_some();
        self.admin.freshen().await?;
        let before = self.routes().topics.get(topic).map(|route| route.partitions.len() as u32);
        let Some(before) = before.filter(|before| *before < after) else { return Ok(()) };
        match self.ordered_backlog(topic).await {
            Ok(None) if sets_window && self.has_level(FeatureLevel::V0_5) => Ok(()),
            Ok(None) => self.check_message_ids(topic, before, after).await,
            Ok(Some((group, is_ordered, records))) => {
                let (promise, remedy) = if is_ordered {
                    ("orders by key", "order to none")
                } else {
                    ("keeps jobs unique", "unique to false")
                };
                let expected = format!(
                    "expected {before} while queue group {group} {promise} and has {records} unsettled records; \
                     stop the producers until its workers have settled them, or set its {remedy}"
                );
                Err(admin::Error::invalid("partition_count", after, expected))
            }
            Err(error) => Err(admin::Error::remote(error.describe())),
        }
    }

    async fn check_message_ids(
        &self,
        topic: &TopicName,
        before: u32,
        after: u32,
    ) -> Result<(), admin::Error> {
        let (routes, mut remaining) = (self.routes(), Duration::ZERO);
        // The controller refuses a topic with its own window.
        let Some(route) = routes
            .topics
            .get(topic)
            .filter(|route| route.config.dedup_window.is_none() && route.resolved.dedup_window.is_some())
        else {
            return Ok(());
        };
        let mut leaders = BTreeMap::<NodeId, Vec<ShardId>>::new();
        for placed in &route.partitions {
            leaders.entry(self.who_leads(placed).unwrap_or(self.info.id)).or_default().push(placed.shard);
        }
        for (node, shards) in leaders {
            let unavailable =
                |error: Error| admin::Error::remote(Error::Unavailable(error.to_string()).describe());
            remaining = remaining.max(self.send(node, DedupWindow { shards }).await.map_err(unavailable)?);
        }
        if remaining.is_zero() {
            return Ok(());
        }
        let expected = format!(
            "expected {before} while the topic deduplicates recent message IDs, whose retries would go to other \
             partitions; set its dedup_window to 0, or stop sending message IDs and retry in {}",
            flotilla_types::duration::format(Duration::from_secs(remaining.as_secs() + 1))
        );
        Err(admin::Error::invalid("partition_count", after, expected))
    }

    /// A group that depends on keys and has unsettled records in the topic, whether it orders them, and their number.
    async fn ordered_backlog(&self, topic: &TopicName) -> Result<Option<(GroupId, bool, u64)>, Error> {
        // Waits for the partitions' leaders. Statistics of any name do that.
        self.unsettled(&letters_group()?, topic).await?;
        let Some(groups) = self.groups_using(topic).await? else {
            return Err(Error::Unavailable(format!("a leader of {topic} did not list its queue groups")));
        };
        for listed in groups.into_iter().filter(|listed| listed.topics.contains(topic)) {
            let found = self.get_queue_group(&Context::internal(), &listed.group).await?;
            if let Some(group) = found.filter(|group| group.policy.order_by_key || group.settings.is_unique())
            {
                let records = self.unsettled(&listed.group, topic).await?;
                if records > 0 {
                    return Ok(Some((listed.group, group.policy.order_by_key, records)));
                }
            }
        }
        Ok(None)
    }

    async fn unsettled(&self, group: &GroupId, topic: &TopicName) -> Result<u64, Error> {
        let started = self.clock.monotonic();
        loop {
            let partitions = self.queue_stats(&Context::internal(), group, Some(topic)).await?;
            if let Some(total) = total_depth(&partitions) {
                return Ok(total);
            }
            if self.clock.monotonic().since(started) >= LEADER_TIMEOUT {
                let why = format!("adding partitions to {topic} requires a leader for each existing one");
                return Err(Error::Unavailable(why));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
