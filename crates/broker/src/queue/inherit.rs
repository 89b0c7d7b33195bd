//! Adds the queue groups of a topic's first partition to its other partitions, once they have records. Otherwise a
//! partition that was added later would get a group only from its next worker, and its records would not expire.

use super::QueueManager;
use super::error::Error;
use super::list::{ListQueues, visible_groups};
use super::partition::read_queue;
use super::sweep::SWEEP_INTERVAL;
use crate::forward::Component;
use crate::routes::TopicRoute;
use flotilla_machine::queue::GROUPS_MAX;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Monotonic, ShardId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// While records are appended, the groups of a first partition without a local replica are requested this often.
const REQUEST_INTERVAL: Duration = Duration::from_secs(60);

/// The groups that the leader of a topic's first partition reported.
#[derive(Debug)]
struct Reported {
    groups: Vec<GroupId>,
    at: Monotonic,
    /// The number of non-empty partitions that this node led at that time, and the sum of their end offsets.
    partitions: usize,
    records: u64,
}

/// The state that is kept between rounds.
#[derive(Debug, Default)]
struct Round {
    reported: BTreeMap<TopicId, Reported>,
    /// Partitions that lacked a group. It is added only if it is missing twice, because a deletion may be in flight.
    incomplete: BTreeSet<ShardId>,
}

impl QueueManager {
    pub(super) async fn run_inheritance(&self) {
        let mut previous = Round::default();
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let (routes, mut next) = (self.routes(), Round::default());
            for topic in routes.topics.values() {
                if let Err(error) = self.inherit(topic, &mut previous, &mut next).await {
                    tracing::debug!(topic = %topic.name, %error, "cannot add queue groups to new partitions yet");
                }
            }
            previous = next;
        }
    }

    async fn inherit(&self, topic: &TopicRoute, previous: &mut Round, next: &mut Round) -> Result<(), Error> {
        let Some(first) = topic.partitions.first().filter(|_| topic.partitions.len() > 1) else {
            return Ok(());
        };
        // A local replica may lag, so it only decides whether a request to the leader is necessary.
        let local = self.shard(first.shard).map(|replica| visible_groups(&replica));
        if local.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let shards = self.led_with_records(topic);
        if shards.is_empty() {
            return Ok(());
        }
        let groups = match local {
            Some(groups) => groups,
            None => {
                let reported =
                    self.reported_groups(topic, &shards, previous.reported.remove(&topic.id)).await?;
                let groups = reported.groups.clone();
                next.reported.insert(topic.id, reported);
                groups
            }
        };
        for shard in &shards {
            if missing(shard, &groups).is_empty() {
                continue;
            }
            let confirmed = self.missing_groups(topic, shard).await?;
            if confirmed.is_empty() {
                next.reported.remove(&topic.id);
            } else if previous.incomplete.contains(&shard.id()) {
                self.add_groups(shard.id(), &confirmed).await?;
            } else {
                next.incomplete.insert(shard.id());
            }
        }
        Ok(())
    }

    /// The partitions after the first that this node leads and that have records.
    fn led_with_records(&self, topic: &TopicRoute) -> Vec<Arc<Shard>> {
        let led = topic.partitions.iter().skip(1).filter_map(|placed| self.led(placed.shard));
        led.filter(|shard| shard.progress().log_start < shard.progress().high_watermark).collect()
    }

    /// The groups of a first partition that has no local replica. An idle topic causes no request.
    async fn reported_groups(
        &self,
        topic: &TopicRoute,
        shards: &[Arc<Shard>],
        known: Option<Reported>,
    ) -> Result<Reported, Error> {
        let (at, partitions) = (self.clock.monotonic(), shards.len());
        let records: u64 = shards.iter().map(|shard| shard.progress().high_watermark.get()).sum();
        if let Some(known) = known
            && known.partitions == partitions
            && (known.records == records || at.since(known.at) < REQUEST_INTERVAL)
        {
            return Ok(known);
        }
        Ok(Reported { groups: self.groups_of_topic(topic).await?, at, partitions, records })
    }

    /// The groups of the topic's first partition that this partition lacks.
    pub(crate) async fn missing_groups(
        &self,
        topic: &TopicRoute,
        shard: &Shard,
    ) -> Result<Vec<GroupId>, Error> {
        if topic.partitions.first().is_none_or(|first| first.shard == shard.id()) {
            return Ok(Vec::new());
        }
        Ok(missing(shard, &self.groups_of_topic(topic).await?))
    }

    /// Requests the groups of the topic's first partition from its leader.
    async fn groups_of_topic(&self, topic: &TopicRoute) -> Result<Vec<GroupId>, Error> {
        let Some(first) = topic.partitions.first().map(|placed| placed.shard) else { return Ok(Vec::new()) };
        // One attempt, so that a partition without a leader does not delay the round.
        let leader = self.leader_of(first)?.filter(|node| self.is_online(*node));
        let leader = leader.ok_or_else(|| Error::Unavailable("partition 0 has no leader".to_owned()))?;
        let list = ListQueues { after: None, limit: GROUPS_MAX as u32, shard: Some(first) };
        let listed = self.send(leader, list).await?;
        let groups = listed.into_iter().filter(|listed| listed.topics.contains(&topic.name));
        Ok(groups.map(|listed| listed.group).collect())
    }

    /// Creates these groups in a partition, with the policy and pause that they have elsewhere. Fails if one was deleted.
    pub(crate) async fn add_groups(&self, shard: ShardId, groups: &[GroupId]) -> Result<(), Error> {
        for group in groups {
            self.ensure_group(shard, group, true).await?;
        }
        Ok(())
    }
}

fn missing(shard: &Shard, groups: &[GroupId]) -> Vec<GroupId> {
    groups.iter().filter(|group| read_queue(shard, group, |_| ()).is_none()).cloned().collect()
}
