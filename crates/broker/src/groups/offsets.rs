//! Stored offsets, read after everything that was committed before the call.

use super::commit::find;
use super::lead::look;
use super::routing::Coordinator;
use super::{Error, FetchOffsets, FetchedOffsets, GroupCoordinator, OffsetCommit, PartitionFailure};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::groups::Committed;
use flotilla_types::{Failure, PartitionId, Reason, TopicId, TopicName, limits};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long to wait before offsets that a transaction holds are asked for again.
const UNSTABLE_PAUSE: Duration = Duration::from_millis(50);

declare_request! {
    type FetchOffsets;
    wire: Wire::group("Fetch", "Fetched"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Safe,
    handle: |request, groups: &GroupCoordinator| -> FetchedOffsets { groups.fetch_here(request).await }
}

impl GroupCoordinator {
    pub async fn fetch_offsets(
        &self,
        context: &Context,
        fetch: FetchOffsets,
    ) -> Result<FetchedOffsets, Error> {
        let count = fetch.partitions.len();
        let response = if count > limits::OFFSET_COMMITS_MAX {
            let expected = format!("expected at most {}", limits::OFFSET_COMMITS_MAX);
            Err(Error::invalid("partitions", &count.to_string(), expected))
        } else {
            self.call_for(context, fetch).await
        };
        self.counted_group(response)
    }

    pub(super) async fn fetch_here(&self, fetch: FetchOffsets) -> Result<FetchedOffsets, Error> {
        let shard = self.coordinator(&fetch.group)?;
        self.settled(&fetch.group, &shard).await?;
        let routes = self.routes();
        let mut fetched = FetchedOffsets::default();
        let mut asked = Vec::with_capacity(fetch.partitions.len());
        for (topic, partition) in &fetch.partitions {
            match find(&routes, topic, *partition, None) {
                Ok(target) => asked.push((target.topic, target.partition)),
                Err(failure) => {
                    let (topic, partition) = (topic.clone(), *partition);
                    fetched.errors.push(PartitionFailure { topic, partition, failure });
                }
            }
        }
        let found = look(&shard, |groups| {
            let Some(group) = groups.get(&fetch.group) else {
                return Err(Error::NotFound(fetch.group.clone()));
            };
            if let Some(epoch) = fetch.member_epoch.filter(|epoch| *epoch > group.epoch().get()) {
                let message =
                    format!("member epoch {epoch} is ahead of group {}, at {}", fetch.group, group.epoch());
                return Err(Error::remote(Failure::new(Reason::StaleMemberEpoch, message)));
            }
            let all = fetch.partitions.is_empty();
            let offsets: Vec<((TopicId, PartitionId), Committed)> = if all {
                group.offsets().iter().map(|(place, committed)| (*place, committed.clone())).collect()
            } else {
                let one = |place: &(TopicId, PartitionId)| {
                    group.offset(place.0, place.1).map(|committed| (*place, committed.clone()))
                };
                asked.iter().filter_map(one).collect()
            };
            let pending = |place: &(TopicId, PartitionId)| {
                groups.pending(&fetch.group, place.0, place.1).map(|id| (*place, id.clone()))
            };
            let unstable: Vec<_> = match fetch.require_stable {
                false => Vec::new(),
                true if all => routes
                    .partitions()
                    .filter_map(|(topic, partition, _)| pending(&(topic.id, partition)))
                    .collect(),
                true => asked.iter().filter_map(pending).collect(),
            };
            Ok((offsets, unstable))
        })??;
        let (mut found, unstable) = found;
        let names: BTreeMap<TopicId, &TopicName> =
            routes.topics.values().map(|topic| (topic.id, &topic.name)).collect();
        let held: BTreeSet<_> = unstable.iter().map(|(place, _)| *place).collect();
        found.retain(|(place, _)| !held.contains(place));
        for ((topic, partition), transaction) in unstable {
            let Some(topic) = names.get(&topic) else { continue };
            let message =
                format!("transaction {transaction} has a pending offset and is not committed or aborted yet");
            let failure = Failure::new(Reason::UnstableOffsetCommit, message)
                .with("transactional_id", transaction)
                .retry_after(UNSTABLE_PAUSE);
            let (topic, partition) = (topic.to_string(), partition.get() as i32);
            fetched.errors.push(PartitionFailure { topic, partition, failure });
        }
        // An offset of a topic that is gone has no name any more.
        let named = found.into_iter().filter_map(|((topic, partition), committed)| {
            let name = names.get(&topic)?;
            Some(OffsetCommit {
                topic: name.to_string(),
                partition: partition.get() as i32,
                offset: committed.offset.get() as i64,
                leader_epoch: committed.leader_epoch.map(|term| term.get() as i64),
                metadata: committed.metadata,
                topic_id: Some(topic),
            })
        });
        fetched.offsets = named.collect();
        fetched.offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(fetched)
    }
}
