//! Offset commits: what is wrong with one of them is said of that one, the others are stored.
//!
//! Where a log ends is known to its leader only, and applying a command reads its own shard only. So it is asked
//! here: a commit beyond the end would skip records that are not written yet.

use super::ends::Want;
use super::routing::Coordinator;
use super::{CommitOffsets, Error, GroupCoordinator, Holder, OffsetCommit, PartitionFailure};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::groups::{self as rules, Answer as Decided, Command};
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupEpoch, GroupId, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Reason, ShardId,
    Term, TopicId, TopicName, limits,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long to wait before a partition's leader is looked for again.
const LEADER_PAUSE: Duration = Duration::from_millis(100);

/// A partition that an offset is for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub topic: TopicId,
    pub partition: PartitionId,
    pub shard: ShardId,
    pub leader: Option<NodeId>,
}

declare_request! {
    type CommitOffsets;
    wire: Wire::group("Commit", "Committed"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Never,
    handle: |request, groups: &GroupCoordinator| -> Vec<PartitionFailure> {
        groups.commit_here(request).await
    }
}

declare_request! {
    /// Commits or discards the offsets that a transaction stored in a group.
    struct EndTransaction { group: GroupId, producer: ProducerId, epoch: ProducerEpoch, commit: bool }
    wire: Wire::group("EndTransaction", "TransactionEnded"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Safe,
    handle: |request, groups: &GroupCoordinator| -> () {
        groups.end_in_group(request.group, (request.producer, request.epoch), request.commit).await
    }
}

impl GroupCoordinator {
    pub async fn commit_offsets(
        &self,
        context: &Context,
        commit: CommitOffsets,
    ) -> Result<Vec<PartitionFailure>, Error> {
        self.counted_group(check_count(commit.offsets.len()))?;
        let failures = self.counted_group(self.call_for(context, commit).await)?;
        for failure in &failures {
            crate::telemetry::metrics::count(&self.metrics.group_errors, failure.failure.reason);
        }
        Ok(failures)
    }

    async fn commit_here(&self, commit: CommitOffsets) -> Result<Vec<PartitionFailure>, Error> {
        let shard = self.coordinator(&commit.group)?;
        check_count(commit.offsets.len())?;
        if commit.member.is_none() {
            // A commit without a member may make the group.
            self.check_name(&shard, &commit.group, super::instead::OF_COMMIT).await?;
        }
        let (accepted, mut failures) = self.checked(&commit.offsets).await;
        let named: BTreeMap<(TopicId, PartitionId), &OffsetCommit> =
            accepted.iter().map(|(target, asked)| ((target.topic, target.partition), *asked)).collect();
        if !accepted.is_empty() || commit.offsets.is_empty() {
            let offsets = accepted.iter().map(|(target, asked)| rules::OffsetCommit {
                topic: target.topic,
                partition: target.partition,
                offset: Offset(asked.offset as u64),
                leader_epoch: asked.leader_epoch.and_then(|epoch| u64::try_from(epoch).ok()).map(Term),
                metadata: asked.metadata.clone(),
            });
            let (group, number, now) = (commit.group.clone(), commit.number, self.clock.wall());
            let member = commit.member.clone().map(|(member, epoch)| (member, GroupEpoch(epoch)));
            let offsets = offsets.collect();
            let command = match commit.transaction.clone() {
                None => Command::Commit { group, member, number, offsets, now },
                Some(Holder { id: transaction, producer, epoch: producer_epoch }) => Command::CommitPending {
                    group,
                    transaction,
                    producer,
                    producer_epoch,
                    member,
                    number,
                    offsets,
                    now,
                },
            };
            match self.decide(&commit.group, &shard, command).await?.answer {
                Ok(Decided::Committed { refused }) => {
                    for refused in refused {
                        let asked = named.get(&(refused.topic, refused.partition));
                        let failure = refused.refusal.describe();
                        failures.extend(asked.map(|asked| failed(asked, failure)));
                    }
                }
                Ok(_) => return Err(Error::unexpected("an offset commit")),
                Err(refusal) => return Err(Error::Rules(Box::new(refusal))),
            }
            self.metrics.group_commits.inc_by((commit.offsets.len() - failures.len()) as u64);
        }
        Ok(failures)
    }

    /// What a transaction stored counts, or does not.
    async fn end_in_group(
        &self,
        group: GroupId,
        (producer, epoch): (ProducerId, ProducerEpoch),
        commit: bool,
    ) -> Result<(), Error> {
        let shard = self.coordinator(&group)?;
        let now = self.clock.wall();
        let command = Command::EndTransaction { group: group.clone(), producer, epoch, commit, now };
        match self.decide(&group, &shard, command).await?.answer {
            Ok(Decided::TransactionEnded { .. }) => Ok(()),
            Ok(_) => Err(Error::unexpected("ending a transaction")),
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }

    /// Parts what can be stored from what cannot.
    pub(super) async fn checked<'a>(
        &self,
        offsets: &'a [OffsetCommit],
    ) -> (Vec<(Target, &'a OffsetCommit)>, Vec<PartitionFailure>) {
        let routes = self.routes();
        let mut failures = Vec::new();
        let mut targets = Vec::new();
        for asked in offsets {
            match check(&routes, asked) {
                Ok(target) => targets.push((target, asked)),
                Err(failure) => failures.push(failed(asked, failure)),
            }
        }
        // No leader has to be asked about offsets below a known watermark, or one of a replica here.
        let above = |(target, asked): &&(Target, &OffsetCommit)| {
            let here = self.shard(target.shard).map_or(0, |shard| shard.progress().high_watermark.get());
            asked.offset as u64 > here.max(self.watermarks.known(target.shard))
        };
        let unknown = targets.iter().filter(above).map(|(t, _)| (t.shard, t.leader, Want::Ends)).collect();
        let ends = self.ends(unknown).await;
        targets.retain(|entry| {
            let (target, asked) = *entry;
            let failure = match ends.get(&target.shard) {
                Some(end) if asked.offset as u64 > end.high_watermark => {
                    let message =
                        format!("offset {} is beyond the end offset {}", asked.offset, end.high_watermark);
                    Failure::new(Reason::OffsetOutOfRange, message).with("high_watermark", end.high_watermark)
                }
                None if above(&entry) => Failure::new(
                    Reason::LeaderNotAvailable,
                    "cannot get the end offset from the partition's leader",
                )
                .retry_after(LEADER_PAUSE),
                _ => return true,
            };
            failures.push(failed(asked, failure));
            false
        });
        (targets, failures)
    }
}

/// What is wrong with an offset by itself, or the partition it is for.
fn check(routes: &Routes, asked: &OffsetCommit) -> Result<Target, Failure> {
    let target = find(routes, &asked.topic, asked.partition, asked.topic_id)?;
    let invalid = |field, message| Err(Failure::new(Reason::InvalidArgument, message).with("field", field));
    if asked.offset < 0 {
        let message = format!("committed_offset is {}, expected at least 0", asked.offset);
        return invalid("committed_offset", message);
    }
    if let Some(epoch) = asked.leader_epoch.filter(|epoch| *epoch < 0) {
        let message = format!("committed_leader_epoch is {epoch}, expected at least 0");
        return invalid("committed_leader_epoch", message);
    }
    if asked.metadata.len() > limits::OFFSET_METADATA_MAX {
        let (len, most) = (asked.metadata.len(), limits::OFFSET_METADATA_MAX);
        return invalid("metadata", format!("metadata has {len} bytes, limit {most}"));
    }
    Ok(target)
}

/// The partition that is meant, as this node knows it.
pub(crate) fn find(
    routes: &Routes,
    topic: &str,
    partition: i32,
    id: Option<TopicId>,
) -> Result<Target, Failure> {
    let invalid =
        |field, message: String| Failure::new(Reason::InvalidArgument, message).with("field", field);
    let name = TopicName::new(topic).map_err(|error| invalid("topic", error.to_string()))?;
    let number = u32::try_from(partition)
        .map(PartitionId)
        .map_err(|_| invalid("partition", format!("partition is {partition}, expected at least 0")))?;
    let (route, placed) = routes.find(&name, number, id).map_err(|error| error.describe())?;
    let leader = placed.leader.map(|(node, _)| node);
    Ok(Target { topic: route.id, partition: number, shard: placed.shard, leader })
}

fn failed(asked: &OffsetCommit, failure: Failure) -> PartitionFailure {
    PartitionFailure { topic: asked.topic.clone(), partition: asked.partition, failure }
}

fn check_count(count: usize) -> Result<(), Error> {
    if count > limits::OFFSET_COMMITS_MAX {
        let expected = format!("expected at most {}", limits::OFFSET_COMMITS_MAX);
        return Err(Error::invalid("offsets", &count.to_string(), expected));
    }
    Ok(())
}
