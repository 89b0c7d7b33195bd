//! Kafka's requests to commit, fetch and delete offsets. Each partition is authorized separately.

use super::{Error, FetchedOffset, Identity, MembershipError, consumer};
use crate::context::Context;
use crate::groups::commit::find;
use crate::groups::ends::Want;
use crate::groups::lead::{look, precheck};
use crate::groups::{
    self, DeleteOffsets, FetchOffsets, FetchedOffsets, GroupCoordinator, Holder, OffsetCommit, instead,
};
use flotilla_machine::groups::classic::{CONSUMER, Commit, PendingCommit, Request};
use flotilla_machine::groups::{self as rules, Answer, Command, Groups, Refusal, TopicPartition};
use flotilla_raft::Shard;
use flotilla_types::limits::{OFFSET_COMMITS_MAX, OFFSET_METADATA_MAX};
use flotilla_types::{Failure, GroupId, Offset, PartitionId, Permission, Reason, Resource, Term, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// The offset that KafkaJS commits to reset a group to the start of a partition.
const EARLIEST_OFFSET: i64 = -2;

impl GroupCoordinator {
    /// Unlike a gRPC commit, this accepts offsets beyond the end of a partition, as Kafka does.
    pub async fn commit_kafka(
        &self,
        context: &Context,
        group: &GroupId,
        identity: Identity,
        transaction: Option<&Holder>,
        offsets: Vec<OffsetCommit>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let shard = self.coordinator(group)?;
        self.check_name(&shard, group, instead::OF_COMMIT).await?;
        let mut valid = BTreeMap::new();
        let mut checked = Vec::with_capacity(offsets.len());
        for offset in offsets {
            checked.push(self.readable_partition(context, &offset.topic, offset.partition).and_then(|key| {
                if offset.metadata.len() > OFFSET_METADATA_MAX {
                    return Err(Error::OffsetMetadataTooLarge);
                }
                if transaction.is_some() && offset.offset < 0 {
                    let message =
                        format!("the offset is {}, but must be at least 0 in a transaction", offset.offset);
                    return Err(Error::Other(Failure::new(Reason::InvalidArgument, message)));
                }
                valid.insert(key, offset);
                Ok(key)
            }));
        }
        self.resolve_earliest(&mut valid).await?;
        let mut rejected = BTreeSet::new();
        while !valid.is_empty() {
            let chunk = std::iter::from_fn(|| valid.pop_first()).take(OFFSET_COMMITS_MAX).collect();
            rejected.extend(self.store_offsets(&shard, group, &identity, transaction, chunk).await?);
        }
        let outcome =
            |key| if rejected.contains(&key) { Err(Error::InvalidCommitOffsetSize) } else { Ok(()) };
        Ok(checked.into_iter().map(|result| result.and_then(outcome)).collect())
    }

    /// Replaces each [`EARLIEST_OFFSET`] with the start offset of its partition.
    async fn resolve_earliest(
        &self,
        offsets: &mut BTreeMap<TopicPartition, OffsetCommit>,
    ) -> Result<(), Error> {
        let (mut queries, mut resets) = (Vec::new(), Vec::new());
        for commit in offsets.values_mut().filter(|commit| commit.offset == EARLIEST_OFFSET) {
            let target = find(&self.routes(), &commit.topic, commit.partition, None)
                .map_err(|_| Error::UnknownTopicOrPartition)?;
            queries.push((target.shard, target.leader, Want::Ends));
            resets.push((target.shard, commit));
        }
        let ends = self.ends(queries).await;
        for (shard, commit) in resets {
            let Some(end) = ends.get(&shard) else {
                let (topic, partition) = (&commit.topic, commit.partition);
                let message = format!("cannot get the start offset from the leader of {topic}/{partition}");
                // Clients retry a commit after this error, but not after a partition's leader error.
                return Err(Error::Other(Failure::new(Reason::CoordinatorLoading, message)));
            };
            commit.offset = end.log_start as i64;
            commit.leader_epoch = None;
        }
        Ok(())
    }

    /// Returns the partitions that exceed the group's limit.
    async fn store_offsets(
        &self,
        shard: &Shard,
        group: &GroupId,
        identity: &Identity,
        transaction: Option<&Holder>,
        offsets: Vec<(TopicPartition, OffsetCommit)>,
    ) -> Result<Vec<TopicPartition>, Error> {
        let count = offsets.len();
        let mut commit = Commit { identity: identity.clone(), offsets: Vec::new(), cleared: Vec::new() };
        for ((topic, partition), requested) in offsets {
            match u64::try_from(requested.offset) {
                Ok(offset) => commit.offsets.push(rules::OffsetCommit {
                    topic,
                    partition,
                    offset: Offset(offset),
                    leader_epoch: requested
                        .leader_epoch
                        .and_then(|epoch| u64::try_from(epoch).ok())
                        .map(Term),
                    metadata: requested.metadata,
                }),
                Err(_) => commit.cleared.push((topic, partition)),
            }
        }
        if let Some(holder) = transaction {
            return self.store_pending(shard, group, holder, commit).await.map(|()| Vec::new());
        }
        let outcome = match self.propose_classic(shard, group, Request::Commit(commit)).await {
            Err(Error::Membership(MembershipError::IllegalGeneration))
                if look(shard, |groups| groups.get(group).is_none())? =>
            {
                return Err(Error::GroupIdNotFound);
            }
            result => result?,
        };
        let Answer::Committed { refused } = outcome else { return Err(Error::unexpected()) };
        self.renew_session(shard, group, &identity.member);
        self.metrics.group_commits.inc_by((count - refused.len()) as u64);
        Ok(refused.into_iter().map(|offset| (offset.topic, offset.partition)).collect())
    }

    /// Stores offsets that take effect when the transaction commits.
    async fn store_pending(
        &self,
        shard: &Shard,
        group: &GroupId,
        holder: &Holder,
        commit: Commit,
    ) -> Result<(), Error> {
        let Holder { id: transaction, producer, epoch } = holder.clone();
        let Commit { identity, offsets, .. } = commit;
        let count = offsets.len();
        let commit = Box::new(PendingCommit { transaction, producer, epoch, identity, offsets });
        commit.check()?;
        let command = Command::CommitKafkaPending { group: group.clone(), commit, now: self.clock.wall() };
        self.decide(group, shard, command).await?.answer?;
        self.metrics.group_commits.inc_by(count as u64);
        Ok(())
    }

    pub async fn fetch_kafka(
        &self,
        context: &Context,
        group: &GroupId,
        requested: Option<Vec<(String, i32)>>,
        require_stable: bool,
    ) -> Result<Vec<FetchedOffset>, Error> {
        let mut partitions = requested.clone().unwrap_or_default();
        partitions.sort_unstable();
        partitions.dedup();
        let fetch = FetchOffsets { group: group.clone(), partitions, member_epoch: None, require_stable };
        let fetched = match self.fetch_here(fetch).await {
            Err(groups::Error::NotFound(_)) => FetchedOffsets::default(),
            result => result?,
        };
        // `None` marks an unstable offset.
        let mut found: BTreeMap<(String, i32), Option<OffsetCommit>> = BTreeMap::new();
        for offset in fetched.offsets {
            found.insert((offset.topic.clone(), offset.partition), Some(offset));
        }
        let unstable =
            fetched.errors.into_iter().filter(|error| error.failure.reason == Reason::UnstableOffsetCommit);
        found.extend(unstable.map(|error| ((error.topic, error.partition), None)));

        let is_visible = |topic: &str| self.may(context, Permission::Describe, &Resource::topic(topic));
        if requested.as_ref().is_none_or(|keys| keys.iter().any(|(topic, _)| !is_visible(topic))) {
            self.permit_list(context)?;
        }
        let keys = requested
            .unwrap_or_else(|| found.keys().filter(|(topic, _)| is_visible(topic)).cloned().collect());
        let results = keys.into_iter().map(|key| {
            let result = match found.get_mut(&key) {
                _ if !is_visible(&key.0) => Err(Error::TopicAuthorizationFailed),
                None => Ok(None),
                Some(None) => Err(Error::UnstableOffsetCommit),
                Some(Some(offset)) => {
                    // The metadata of a repeated partition is returned once, which bounds the response.
                    let metadata = std::mem::take(&mut offset.metadata);
                    Ok(Some(OffsetCommit { metadata, ..offset.clone() }))
                }
            };
            FetchedOffset { topic: key.0, partition: key.1, result }
        });
        Ok(results.collect())
    }

    pub async fn delete_kafka_offsets(
        &self,
        context: &Context,
        group: &GroupId,
        partitions: &[(String, i32)],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let shard = self.coordinator(group)?;
        self.confirm(group, &shard).await?;
        if look(&shard, |groups| groups.get(group).is_none())? {
            return Err(Error::GroupIdNotFound);
        }
        let mut results = Vec::with_capacity(partitions.len());
        let mut by_topic: BTreeMap<&str, (Vec<usize>, Vec<PartitionId>)> = BTreeMap::new();
        for (index, (topic, partition)) in partitions.iter().enumerate() {
            results.push(self.readable_partition(context, topic, *partition).map(|(_, partition)| {
                let (indexes, partitions) = by_topic.entry(topic.as_str()).or_default();
                indexes.push(index);
                partitions.push(partition);
            }));
        }
        for (name, (indexes, partitions)) in by_topic {
            let topic = TopicName::new(name).map_err(|_| Error::UnknownTopicOrPartition)?;
            let delete = DeleteOffsets { group: group.clone(), topic, partitions };
            match self.delete_offsets_here(delete).await.map_err(Error::from) {
                Ok(offsets) => {
                    tracing::info!(%group, topic = name, offsets, client = %context.client, "offsets deleted");
                }
                Err(error @ (Error::GroupSubscribedToTopic | Error::UnstableOffsetCommit)) => {
                    indexes.into_iter().for_each(|index| results[index] = Err(error.clone()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(results)
    }

    pub async fn delete_kafka_group(&self, context: &Context, group: &GroupId) -> Result<(), Error> {
        self.delete_group_here(group.clone(), false).await.map_err(|error| match Error::from(error) {
            // Clients do not expect that error for this request.
            Error::UnstableOffsetCommit => Error::NonEmptyGroup,
            other => other,
        })?;
        tracing::info!(%group, client = %context.client, "group deleted");
        Ok(())
    }

    /// Fails if a classic member may be reading the topic. The state machine cannot check that, because it does not
    /// decode subscriptions.
    pub(in crate::groups) async fn check_classic_unsubscribed(
        &self,
        shard: &Shard,
        group: &GroupId,
        topic: &TopicName,
    ) -> Result<(), groups::Error> {
        self.confirm(group, shard).await?;
        precheck(shard, |groups| check_unsubscribed(groups, group, topic))
    }

    fn readable_partition(
        &self,
        context: &Context,
        topic: &str,
        partition: i32,
    ) -> Result<TopicPartition, Error> {
        if !self.may(context, Permission::Read, &Resource::topic(topic)) {
            // A node that has just started may lack the ACL, which must not be a fatal error.
            self.permit_list(context)?;
            return Err(Error::TopicAuthorizationFailed);
        }
        let target =
            find(&self.routes(), topic, partition, None).map_err(|_| Error::UnknownTopicOrPartition)?;
        Ok((target.topic, target.partition))
    }
}

fn check_unsubscribed(groups: &Groups, id: &GroupId, topic: &TopicName) -> Result<(), Refusal> {
    let Some(classic) = groups.classic(id).filter(|classic| classic.protocol_type() == CONSUMER) else {
        return groups.check_no_classic_members(id, "delete offsets of");
    };
    if consumer::subscribed(classic).is_none_or(|topics| topics.contains(topic.as_str())) {
        return Err(Refusal::Subscribed { group: id.clone(), topic: topic.clone() });
    }
    Ok(())
}
