//! Finds the consumer group of a coordinator that is furthest behind in each partition, for `max_backlog`.

use super::classic::view;
use super::lead::look;
use super::{Error, GroupCoordinator};
use crate::core::gather::PARTITIONS_PER_REQUEST;
use crate::forward::{Component, RequestError, Wire, declare_request};
use crate::routes::{PartitionRoute, Routes};
use flotilla_machine::groups::{Groups, TopicPartition};
use flotilla_types::{Failure, GroupId, Offset, PartitionId, Reason, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An unresponsive coordinator delays the next query of the others by at most this.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The group with the lowest committed offset in a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slowest {
    pub group: GroupId,
    /// 0 if the group subscribes to the topic and has not committed an offset.
    pub offset: Offset,
}

declare_request! {
    struct GetSlowest { coordinator: ShardId, partitions: BTreeSet<TopicPartition> }
    wire: Wire::new("Slowest", "Slowest"),
    handle: |request, groups: &GroupCoordinator| -> Vec<(TopicPartition, Slowest)> { groups.slowest_here(&request) }
}

impl GroupCoordinator {
    /// Omits partitions without a group. Returns `None` if the coordinator is unavailable.
    pub(crate) async fn slowest_groups(
        &self,
        coordinator: &PartitionRoute,
        partitions: &[TopicPartition],
    ) -> Option<BTreeMap<TopicPartition, Slowest>> {
        let (leader, _) = coordinator.leader.filter(|(node, _)| self.is_online(*node))?;
        let mut found = BTreeMap::new();
        for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let request =
                GetSlowest { coordinator: coordinator.shard, partitions: chunk.iter().copied().collect() };
            found.extend(self.send_within(leader, request, TIMEOUT).await.ok()?);
        }
        Some(found)
    }

    /// Does not confirm leadership: stale offsets only delay producers, and an idle coordinator stays quiescent.
    fn slowest_here(&self, request: &GetSlowest) -> Result<Vec<(TopicPartition, Slowest)>, Error> {
        let shard = self.led(request.coordinator).ok_or_else(|| {
            let message = format!("coordinator {} is led by another node", request.coordinator);
            Error::remote(Failure::new(Reason::NotCoordinator, message))
        })?;
        let routes = self.routes();
        look(&shard, |groups| slowest(groups, &routes, &request.partitions, self.clock.wall()))
    }
}

fn slowest(
    groups: &Groups,
    routes: &Routes,
    partitions: &BTreeSet<TopicPartition>,
    now: flotilla_types::TimestampMs,
) -> Vec<(TopicPartition, Slowest)> {
    let topics: BTreeSet<_> = partitions.iter().map(|(topic, _)| *topic).collect();
    let mut lowest = BTreeMap::new();
    for (id, group) in groups.iter().filter(|(_, group)| !super::abandoned::is_abandoned(group, now)) {
        let names = group.classic().map(view::topics).unwrap_or_default();
        let classic_topics: BTreeSet<_> =
            names.iter().filter_map(|name| Some(routes.topics.get(name)?.id)).collect();
        for topic in &topics {
            let all = (*topic, PartitionId(0))..=(*topic, PartitionId(u32::MAX));
            let committed =
                group.offsets().range(all.clone()).map(|(key, committed)| (*key, committed.offset));
            let classic = classic_topics.contains(topic).then(|| partitions.range(all.clone()));
            let subscribed =
                group.targets().range(all).map(|(key, _)| key).chain(classic.into_iter().flatten());
            let uncommitted = subscribed.filter(|key| !group.offsets().contains_key(*key));
            let positions = committed.chain(uncommitted.map(|key| (*key, Offset(0))));
            for (key, offset) in positions.filter(|(key, _)| partitions.contains(key)) {
                let entry = lowest.entry(key).or_insert((offset, id));
                *entry = (*entry).min((offset, id));
            }
        }
    }
    lowest.into_iter().map(|(key, (offset, group))| (key, Slowest { group: group.clone(), offset })).collect()
}
