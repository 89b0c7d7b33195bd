//! What callers must be allowed: an operation on a resource, or several.

use crate::groups::{CommitOffsets, OffsetCommit, Seek, SeekTo};
use crate::queue::UpdateQueue;
use flotilla_types::{GroupId, Operation, Resource, SubjectName, TopicName, TransactionalId};

pub(super) type Need<'a> = (Operation, Resource<'a>);

pub(super) const fn cluster(operation: Operation) -> Need<'static> {
    (operation, Resource::CLUSTER)
}

pub(super) fn topic(operation: Operation, topic: &TopicName) -> Need<'_> {
    (operation, Resource::topic(topic.as_str()))
}

pub(super) fn group(operation: Operation, group: &GroupId) -> Need<'_> {
    (operation, Resource::group(group.as_str()))
}

pub(super) fn subject(operation: Operation, subject: &SubjectName) -> Need<'_> {
    (operation, Resource::subject(subject.as_str()))
}

pub(super) fn transactional_id(operation: Operation, id: &TransactionalId) -> Need<'_> {
    (operation, Resource::transactional_id(id.as_str()))
}

/// Who stores offsets has read the records.
pub(super) fn of_commit(commit: &CommitOffsets) -> impl Iterator<Item = Need<'_>> {
    let topics = commit.offsets.iter().map(|offset| (Operation::Read, Resource::topic(&offset.topic)));
    std::iter::once(group(Operation::Read, &commit.group)).chain(topics)
}

/// Where partitions are named, the answer tells whether they exist.
pub(super) fn of_partitions(partitions: &[(String, i32)]) -> impl Iterator<Item = Need<'_>> {
    partitions.iter().map(|(topic, _)| (Operation::Describe, Resource::topic(topic)))
}

pub(super) fn of_seek(seek: &Seek) -> impl Iterator<Item = Need<'_>> {
    let offsets: &[OffsetCommit] = if let SeekTo::Offsets(offsets) = &seek.to { offsets } else { &[] };
    let other = if let SeekTo::LikeGroup(other) = &seek.to { Some(other) } else { None };
    let offsets = offsets.iter().map(|offset| (Operation::Describe, Resource::topic(&offset.topic)));
    std::iter::once(group(Operation::Alter, &seek.group))
        .chain(other.map(|other| group(Operation::Describe, other)))
        .chain(of_partitions(&seek.partitions))
        .chain(offsets)
}

/// The node writes dead letters for the group, so whoever chooses their topic must be allowed to write there.
pub(super) fn of_policy(update: &UpdateQueue) -> impl Iterator<Item = Need<'_>> {
    let letters = update.policy.dead_letter_topic.iter().map(|name| topic(Operation::Write, name));
    std::iter::once(group(Operation::Alter, &update.group))
        .chain(update.topics.iter().map(|name| topic(Operation::Read, name)))
        .chain(letters)
}
