//! Stores the offsets at which a group starts.
//!
//! A member commits nothing in an empty partition, so its start is stored. The group would otherwise not notice if later records
//! were deleted before it has read them.
//!
//! For members that set `start_at_end`, a missing offset can mean that the group is new to a topic, or that the partition is
//! new to the group. Only the first starts at the end. The coordinator separates the two by storing offsets:
//!
//! 1. Before a subscription takes effect, it stores the end of every partition of each topic that the group starts to
//!    read, in one command.
//! 2. Any other partition without an offset starts at its first record. That offset is stored before the assignment is
//!    sent, so that a later join does not apply step 1 to a topic that was created while the group was reading.
//!
//! A group's creation time is not stored. A group without offsets therefore skips the records of a topic that was created
//! between the crash of its last member and the expiry of that member's session.

use super::describe::subscribed;
use super::ends::Want;
use super::lead::look;
use super::memory::MemberKey;
use super::{Assigned, Error, GroupCoordinator, HeartbeatAnswer};
use crate::forward::RequestError;
use crate::routes::{PartitionRoute, Routes, TopicRoute};
use flotilla_machine::groups::{Command, Groups as Rules, OffsetCommit, Refusal, TopicMetadata};
use flotilla_raft::Shard;
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{
    Failure, GroupEpoch, GroupId, NodeId, Offset, PartitionId, Reason, ShardId, TimestampMs, TopicId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// An assignment does not wait longer for a leader to report whether its partition is empty.
const EMPTY_CHECK_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(250);

/// One lock per coordinator, held from the check for missing offsets until they are stored. Without it, concurrent
/// heartbeats could overwrite an offset from which a member already reads.
#[derive(Debug, Default)]
pub(super) struct StartLocks(parking_lot::Mutex<BTreeMap<ShardId, Arc<Mutex<()>>>>);

impl StartLocks {
    async fn lock(&self, coordinator: ShardId) -> OwnedMutexGuard<()> {
        let lock = Arc::clone(self.0.lock().entry(coordinator).or_default());
        lock.lock_owned().await
    }
}

impl GroupCoordinator {
    /// Step 1, for the topics in `metadata`. Fails with a retriable error while one of their partitions has no leader.
    pub(super) async fn store_end_offsets(
        &self,
        shard: &Shard,
        group: &GroupId,
        metadata: &TopicMetadata,
    ) -> Result<(), Error> {
        let routes = self.routes();
        let topics = look(shard, |groups| topics_to_start(groups, group, metadata, &routes))?;
        if topics.is_empty() {
            return Ok(());
        }
        let queries: Vec<_> = topics.iter().flat_map(|topic| &topic.partitions).map(bounds_query).collect();
        let ends = self.ends(queries).await;
        let _lock = self.local.start_locks.lock(shard.id()).await;
        self.settled(group, shard).await?;
        // A topic is never divided between commands: half of its offsets would mark the other partitions as new.
        let mut commands: Vec<Vec<OffsetCommit>> = Vec::new();
        for topic in look(shard, |groups| topics_to_start(groups, group, metadata, &routes))? {
            let mut offsets = Vec::with_capacity(topic.partitions.len());
            for (number, placed) in (0..).zip(&topic.partitions) {
                let Some(end) = ends.get(&placed.shard) else {
                    let message = format!(
                        "group {group} cannot start at the end of {}/{number}: the partition has no reachable leader",
                        topic.name
                    );
                    return Err(Error::remote(Failure::new(Reason::LeaderNotAvailable, message)));
                };
                offsets.push(start_offset(topic.id, PartitionId(number), end.last_stable));
            }
            match commands.last_mut() {
                Some(last) if last.len() + offsets.len() <= OFFSET_COMMITS_MAX => last.extend(offsets),
                _ => commands.push(offsets),
            }
        }
        for offsets in commands {
            let command = Command::Seek { group: group.clone(), offsets, now: self.clock.wall() };
            self.store_starts(shard, group, command).await?;
        }
        Ok(())
    }

    /// Step 2, for the assignment in `response`. Without `start_at_end`, it applies only to empty partitions.
    pub(super) async fn store_first_offsets(
        &self,
        shard: &Shard,
        key: &MemberKey,
        response: &mut HeartbeatAnswer,
        start_at_end: bool,
    ) -> Result<(), Error> {
        let epoch = GroupEpoch(response.member_epoch);
        let Some(assignment) = &mut response.assignment else { return Ok(()) };
        let entries = &mut assignment.entries;
        if entries.iter().all(|entry| entry.committed.is_some()) {
            return Ok(());
        }
        let routes = self.routes();
        let queries: Vec<_> = entries
            .iter()
            .filter(|entry| entry.committed.is_none())
            .filter_map(|entry| route_of(&routes, entry))
            .map(bounds_query)
            .collect();
        let ends = self.ends_within(queries, (!start_at_end).then_some(EMPTY_CHECK_TIMEOUT)).await;
        let _lock = self.local.start_locks.lock(shard.id()).await;
        let offsets = look(shard, |groups| {
            let group = groups.get(&key.group);
            let mut offsets = Vec::new();
            for entry in entries.iter_mut().filter(|entry| entry.committed.is_none()) {
                let (topic, partition) = (entry.topic_id, entry.partition);
                if let Some(stored) = group.and_then(|group| group.offset(topic, partition)) {
                    entry.committed = Some(stored.offset.get());
                } else if groups.pending(&key.group, topic, partition).is_none() {
                    // A partition that was just created has no leader yet, and starts at 0.
                    let end = route_of(&routes, entry).and_then(|placed| ends.get(&placed.shard));
                    if !start_at_end && end.is_none_or(|end| end.log_start < end.last_stable) {
                        continue;
                    }
                    let first = end.map_or(0, |end| end.log_start);
                    entry.committed = Some(first);
                    offsets.push(start_offset(topic, partition, first));
                }
            }
            offsets
        })?;
        for chunk in offsets.chunks(OFFSET_COMMITS_MAX) {
            let command = Command::Commit {
                group: key.group.clone(),
                member: Some((key.member.clone(), epoch)),
                number: 0,
                offsets: chunk.to_vec(),
                now: self.clock.wall(),
            };
            self.store_starts(shard, &key.group, command).await?;
        }
        Ok(())
    }

    /// Starts the groups without members at 0 in the partitions that were recently added to their topics.
    pub(super) async fn store_added_offsets(&self, shard: &Shard, now: TimestampMs) {
        let routes = self.routes();
        let added = |topic: &Arc<TopicRoute>| {
            let first = topic
                .earlier_counts
                .iter()
                .filter(|(_, until)| *until > now)
                .map(|(count, _)| *count)
                .min()?;
            Some((topic.id, first..topic.partitions.len() as u32))
        };
        for (topic, partitions) in routes.topics.values().filter_map(added).collect::<Vec<_>>() {
            let missing = |groups: &Rules, id: &GroupId| {
                let Some(group) = groups.get(id).filter(|group| group.member_count() == 0) else {
                    return Vec::new();
                };
                let has_read = group.offsets().keys().any(|(of, _)| *of == topic);
                let is_missing = |partition: &PartitionId| {
                    has_read
                        && group.offset(topic, *partition).is_none()
                        && groups.pending(id, topic, *partition).is_none()
                };
                let starts = partitions.clone().map(PartitionId).filter(is_missing).take(OFFSET_COMMITS_MAX);
                starts.map(|partition| start_offset(topic, partition, 0)).collect()
            };
            let ids = look(shard, |groups| {
                let ids = groups.iter().map(|(id, _)| id).filter(|id| !missing(groups, id).is_empty());
                ids.cloned().collect::<Vec<_>>()
            });
            for group in ids.unwrap_or_default() {
                let offsets = look(shard, |groups| missing(groups, &group)).unwrap_or_default();
                if !offsets.is_empty() {
                    let command =
                        Command::Commit { group: group.clone(), member: None, number: 0, offsets, now };
                    // The next round repeats it after a failure.
                    self.store_starts(shard, &group, command).await.ok();
                }
            }
        }
    }

    async fn store_starts(&self, shard: &Shard, group: &GroupId, command: Command) -> Result<(), Error> {
        match self.decide(group, shard, command).await?.answer {
            Ok(_) => Ok(()),
            Err(Refusal::ClassicMembers { .. }) => {
                let why = "a Kafka member has just joined, or is revoking partitions of the topic".to_owned();
                Err(Error::Loading { group: group.clone(), why })
            }
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }
}

/// The topics of a subscription that start at the end: those that the group does not read yet and that are older than
/// the group.
fn topics_to_start(
    groups: &Rules,
    id: &GroupId,
    metadata: &TopicMetadata,
    routes: &Routes,
) -> Vec<Arc<TopicRoute>> {
    let topics = metadata.topics.keys().filter_map(|name| routes.topics.get(name));
    let Some(group) = groups.get(id) else { return topics.cloned().collect() };
    let mut in_use = subscribed(groups, group);
    // The coordinator may not have matched a new topic to its members' patterns yet.
    for (pattern, matches) in &metadata.patterns {
        if group.members().values().any(|member| member.subscription().pattern.as_ref() == Some(pattern)) {
            in_use.extend(matches.iter().cloned());
        }
    }
    let with_offsets: BTreeSet<TopicId> = group.offsets().keys().map(|(topic, _)| *topic).collect();
    // A group's creation time is not stored. This is the earliest time at which it is known to have existed.
    let existed_at =
        group.offsets().values().map(|offset| offset.committed_at).chain(group.empty_since()).min();
    topics
        .filter(|topic| !in_use.contains(&topic.name) && !with_offsets.contains(&topic.id))
        .filter(|topic| existed_at.is_none_or(|existed_at| topic.created_at < existed_at))
        .filter(|topic| {
            let mut partitions = (0..topic.partitions.len() as u32).map(PartitionId);
            partitions.all(|partition| groups.pending(id, topic.id, partition).is_none())
        })
        .cloned()
        .collect()
}

fn route_of<'a>(routes: &'a Routes, entry: &Assigned) -> Option<&'a PartitionRoute> {
    routes.find(&entry.topic, entry.partition, Some(entry.topic_id)).ok().map(|(_, placed)| placed)
}

fn bounds_query(placed: &PartitionRoute) -> (ShardId, Option<NodeId>, Want) {
    (placed.shard, placed.leader.map(|(node, _)| node), Want::Ends)
}

fn start_offset(topic: TopicId, partition: PartitionId, offset: u64) -> OffsetCommit {
    OffsetCommit { topic, partition, offset: Offset(offset), leader_epoch: None, metadata: String::new() }
}
