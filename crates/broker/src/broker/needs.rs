//! The permissions that declarations require.

use crate::groups::{CommitOffsets, Heartbeat, OffsetCommit, Seek, SeekTo, prefix_of};
use crate::queue::{PolicyField, QueueChange, UpdateQueue};
use flotilla_types::{GroupId, Permission, Resource, SubjectName, TopicName, TransactionalId};

pub(super) type Need<'a> = (Permission, Resource<'a>);

pub(super) const fn cluster(permission: Permission) -> Need<'static> {
    (permission, Resource::CLUSTER)
}

pub(super) fn topic(permission: Permission, topic: &TopicName) -> Need<'_> {
    (permission, Resource::topic(topic.as_str()))
}

pub(super) fn group(permission: Permission, group: &GroupId) -> Need<'_> {
    (permission, Resource::group(group.as_str()))
}

pub(super) fn subject(permission: Permission, subject: &SubjectName) -> Need<'_> {
    (permission, Resource::subject(subject.as_str()))
}

pub(super) fn transactional_id(permission: Permission, id: &TransactionalId) -> Need<'_> {
    (permission, Resource::transactional_id(id.as_str()))
}

/// What the native `alter` stands for. Changes that Kafka's `ALTER` does not cover require it.
const fn manage(resource: Resource<'_>) -> [Need<'_>; 2] {
    [(Permission::Alter, resource), (Permission::AlterConfigs, resource)]
}

pub(super) const fn manage_cluster() -> [Need<'static>; 2] {
    manage(Resource::CLUSTER)
}

pub(super) fn manage_topic(topic: &TopicName) -> [Need<'_>; 2] {
    manage(Resource::topic(topic.as_str()))
}

pub(super) fn manage_group(group: &GroupId) -> [Need<'_>; 2] {
    manage(Resource::group(group.as_str()))
}

pub(super) fn of_reader<'a>(
    id: &'a GroupId,
    topics: impl IntoIterator<Item = &'a TopicName>,
) -> impl Iterator<Item = Need<'a>> {
    topics.into_iter().map(|name| topic(Permission::Read, name)).chain([group(Permission::Read, id)])
}

/// A pattern also matches topics that are created later, so every name with its prefix must be allowed.
pub(super) fn pattern_prefix(heartbeat: &Heartbeat) -> Option<String> {
    heartbeat.subscription.as_ref().filter(|of| !of.pattern.is_empty()).map(|of| prefix_of(&of.pattern))
}

pub(super) fn of_heartbeat<'a>(
    heartbeat: &'a Heartbeat,
    prefix: Option<&'a str>,
) -> impl Iterator<Item = Need<'a>> {
    let topics = heartbeat.subscription.iter().flat_map(|subscription| &subscription.topics);
    std::iter::once(group(Permission::Read, &heartbeat.group))
        .chain(topics.map(|name| topic(Permission::Read, name)))
        .chain(prefix.map(|prefix| (Permission::Read, Resource::topics(prefix))))
}

/// A commit requires read access to the records.
pub(super) fn of_commit(commit: &CommitOffsets) -> impl Iterator<Item = Need<'_>> {
    let topics = commit.offsets.iter().map(|offset| (Permission::Read, Resource::topic(&offset.topic)));
    std::iter::once(group(Permission::Read, &commit.group)).chain(topics)
}

/// Where partitions are named, the answer tells whether they exist.
pub(super) fn of_partitions(partitions: &[(String, i32)]) -> impl Iterator<Item = Need<'_>> {
    partitions.iter().map(|(topic, _)| (Permission::Describe, Resource::topic(topic)))
}

pub(super) fn of_seek(seek: &Seek) -> impl Iterator<Item = Need<'_>> {
    let offsets: &[OffsetCommit] = if let SeekTo::Offsets(offsets) = &seek.to { offsets } else { &[] };
    let other = if let SeekTo::LikeGroup(other) = &seek.to { Some(other) } else { None };
    let offsets = offsets.iter().map(|offset| (Permission::Describe, Resource::topic(&offset.topic)));
    std::iter::once(group(Permission::Alter, &seek.group))
        .chain(other.map(|other| group(Permission::Describe, other)))
        .chain(of_partitions(&seek.partitions))
        .chain(offsets)
}

/// The node writes dead letters for the group, so whoever chooses their topic must be allowed to write there.
pub(super) fn of_policy(update: &UpdateQueue) -> impl Iterator<Item = Need<'_>> {
    let letters = update.policy.dead_letter_topic.iter().map(|name| topic(Permission::Write, name));
    manage_group(&update.group)
        .into_iter()
        .chain(update.topics.iter().map(|name| topic(Permission::Read, name)))
        .chain(letters)
}

/// Like [`of_policy`]. With `reads_own`, the queue reads the topic of its name.
pub(super) fn of_queue_change(change: &QueueChange, reads_own: bool) -> impl Iterator<Item = Need<'_>> {
    let letters = change
        .policy
        .dead_letter_topic
        .iter()
        .filter(|_| change.fields.contains(&PolicyField::DeadLetterTopic));
    manage_group(&change.group)
        .into_iter()
        .chain(reads_own.then(|| (Permission::Read, Resource::topic(change.group.as_str()))))
        .chain(change.topics.iter().map(|name| topic(Permission::Read, name)))
        .chain(letters.map(|name| topic(Permission::Write, name)))
}
