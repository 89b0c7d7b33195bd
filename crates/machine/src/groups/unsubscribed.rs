//! Offsets of topics to which no member of the group subscribes any more: they expire, or are deleted.
//!
//! Their retention starts when [`super::Command::ExpireTopics`] first finds such a topic, which is noted in a
//! row. The time of the offsets cannot be used: where nothing is appended for long, offsets are old and still
//! needed. Groups without members are skipped, because they expire as a whole.

use super::group::{Group, TopicPartition};
use super::outcome::Answer;
use super::refusal::Refusal;
use super::{Groups, Step, named, offset_key};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupId, PartitionId, TimestampMs, TopicId, WriteSet};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Most topics that one command handles.
const TOPICS_AT_ONCE: usize = 1_000;
/// A command handles no more topics after forgetting this many offsets.
const OFFSETS_AT_ONCE: usize = 20_000;

/// What is to be done about a topic of a group.
enum Due {
    /// No member subscribes to it from now on.
    Note,
    /// A member subscribes to it again.
    Clear,
    /// No member has subscribed to it for long.
    Forget(Vec<TopicPartition>),
}

/// The work of one command.
#[derive(Default)]
struct Batch {
    due: Vec<(GroupId, TopicId, Due)>,
    offsets: usize,
    more: bool,
}

impl Batch {
    fn of<'a>(all: impl Iterator<Item = (&'a GroupId, TopicId, Due)>) -> Self {
        let mut due: Vec<(GroupId, TopicId, Due)> = Vec::new();
        let (mut offsets, mut more) = (0usize, false);
        for (id, topic, what) in all {
            if due.len() >= TOPICS_AT_ONCE || offsets >= OFFSETS_AT_ONCE {
                more = true;
                break;
            }
            if let Due::Forget(places) = &what {
                offsets = offsets.saturating_add(places.len());
            }
            due.push((id.clone(), topic, what));
        }
        Self { due, offsets, more }
    }
}

/// All partitions of a topic.
fn all_of(topic: TopicId) -> RangeInclusive<TopicPartition> {
    (topic, PartitionId(0))..=(topic, PartitionId(u32::MAX))
}

fn key(id: &GroupId, topic: TopicId) -> Vec<u8> {
    [id.as_str().as_bytes(), &[0], &topic.get().to_be_bytes()].concat()
}

impl Groups {
    /// Whether [`super::Command::ExpireTopics`] has something to do at this time.
    pub fn has_topics_to_expire(&self, now: TimestampMs, retention_ms: u64) -> bool {
        self.due_topics(now, retention_ms).next().is_some()
    }

    fn due_topics(
        &self,
        now: TimestampMs,
        retention_ms: u64,
    ) -> impl Iterator<Item = (&GroupId, TopicId, Due)> {
        let in_use =
            self.all.iter().filter(|(_, group)| !group.members.is_empty() && !group.offsets.is_empty());
        in_use.flat_map(move |(id, group)| {
            let wanted = self.topics.wanted_of(&group.members);
            let due = move |topic: TopicId| {
                let is_wanted = wanted.contains(&topic);
                Some((id, topic, self.due_topic((id, group), (topic, is_wanted), now, retention_ms)?))
            };
            group.offset_topics().into_iter().filter_map(due)
        })
    }

    fn due_topic(
        &self,
        (id, group): (&GroupId, &Group),
        (topic, is_wanted): (TopicId, bool),
        now: TimestampMs,
        retention_ms: u64,
    ) -> Option<Due> {
        let since = group.unsubscribed.get(&topic).copied();
        if is_wanted {
            return since.map(|_| Due::Clear);
        }
        let is_old = |at: TimestampMs| now.saturating_sub(at).max(0) as u64 > retention_ms;
        let Some(since) = since else { return Some(Due::Note) };
        if !is_old(since) {
            return None;
        }
        // A seek may have stored an offset since, and pending ones stay until their transactions are decided.
        let all = group.offsets.range(all_of(topic));
        let old = all.filter(|((topic, partition), committed)| {
            is_old(committed.committed_at) && self.pending(id, *topic, *partition).is_none()
        });
        let old: Vec<TopicPartition> = old.map(|(place, _)| *place).collect();
        (!old.is_empty()).then_some(Due::Forget(old))
    }

    pub(super) fn expire_topics(&mut self, step: &mut Step<'_>, retention_ms: u64) -> Answer {
        let batch = Batch::of(self.due_topics(step.now, retention_ms));
        self.expire_batch(step, batch)
    }

    /// Like [`Groups::has_topics_to_expire`], for a classic group with these subscriptions.
    pub fn has_topics_to_expire_in(
        &self,
        id: &GroupId,
        subscribed: &BTreeSet<TopicId>,
        now: TimestampMs,
        retention_ms: u64,
    ) -> bool {
        !self.batch_of(id, subscribed, now, retention_ms).due.is_empty()
    }

    pub(super) fn expire_topics_of(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        subscribed: &BTreeSet<TopicId>,
        retention_ms: u64,
    ) -> Answer {
        let batch = self.batch_of(id, subscribed, step.now, retention_ms);
        self.expire_batch(step, batch)
    }

    fn batch_of(
        &self,
        id: &GroupId,
        subscribed: &BTreeSet<TopicId>,
        now: TimestampMs,
        retention_ms: u64,
    ) -> Batch {
        let Some(group) = self.all.get(id) else { return Batch::default() };
        Batch::of(group.offset_topics().into_iter().filter_map(|topic| {
            let due = self.due_topic((id, group), (topic, subscribed.contains(&topic)), now, retention_ms)?;
            Some((id, topic, due))
        }))
    }

    fn expire_batch(&mut self, step: &mut Step<'_>, Batch { due, offsets, more }: Batch) -> Answer {
        for (id, topic, what) in due {
            let Some(group) = self.all.get_mut(&id) else { continue };
            match what {
                Due::Note => {
                    group.unsubscribed.insert(topic, step.now);
                    row::put(step.changes, RowKind::UnsubscribedTopic, &key(&id, topic), &step.now);
                }
                Due::Clear => group.clear_note(&id, topic, step.changes),
                Due::Forget(places) => group.forget_offsets(&id, topic, &places, step.changes),
            }
        }
        Answer::OffsetsExpired { groups: 0, offsets: offsets as u32, more }
    }

    /// Forgets offsets of one topic: of these partitions, or (if there are none) of all.
    pub(super) fn delete_offsets(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        topic: TopicId,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<Answer, Refusal> {
        let group = self.all.get(id).ok_or_else(|| Refusal::GroupUnknown { group: id.clone() })?;
        if let Some(name) = self.topics.name(topic).filter(|_| self.topics.wanted_by(id, topic)) {
            return Err(Refusal::Subscribed { group: id.clone(), topic: name.clone() });
        }
        let all = group.offsets.range(all_of(topic)).map(|(place, _)| *place);
        let places: Vec<TopicPartition> =
            all.filter(|place| partitions.is_empty() || partitions.contains(&place.1)).collect();
        if let Some(transaction) = places.iter().find_map(|place| self.pending(id, place.0, place.1)) {
            let transaction = transaction.clone();
            return Err(Refusal::OffsetsPending { group: id.clone(), transaction });
        }
        if let Some(group) = self.all.get_mut(id) {
            group.forget_offsets(id, topic, &places, step.changes);
        }
        Ok(Answer::OffsetsDeleted { offsets: places.len() as u32 })
    }

    pub(super) fn unsubscribed_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (id, group) in &self.all {
            let notes = group.unsubscribed.iter();
            out.extend(notes.map(|(topic, at)| row::row(RowKind::UnsubscribedTopic, &key(id, *topic), at)));
        }
    }

    pub(super) fn load_unsubscribed(&mut self, row: &Row<'_>) -> Result<(), Broken> {
        let (rest, topic) = row.id.split_last_chunk::<8>().ok_or_else(|| row.bad_key())?;
        let group = rest.strip_suffix(&[0]).ok_or_else(|| row.bad_key())?;
        let group = named(row, group, |name| GroupId::new(name).ok())?;
        let unknown = || Broken::new("an unsubscribed topic of no group");
        let group = self.all.get_mut(&group).ok_or_else(unknown)?;
        group.unsubscribed.insert(TopicId(u64::from_be_bytes(*topic)), row.value()?);
        Ok(())
    }
}

impl Group {
    /// Topics with committed offsets.
    pub(super) fn offset_topics(&self) -> BTreeSet<TopicId> {
        let mut found = BTreeSet::new();
        let mut from = (TopicId(0), PartitionId(0));
        while let Some(((topic, _), _)) = self.offsets.range(from..).next() {
            found.insert(*topic);
            let Some(next) = topic.get().checked_add(1) else { break };
            from = (TopicId(next), PartitionId(0));
        }
        found
    }

    /// Deletes offsets. With the last one of a topic, the note that no member subscribes to it is deleted
    /// too.
    pub(super) fn forget_offsets(
        &mut self,
        id: &GroupId,
        topic: TopicId,
        places: &[TopicPartition],
        changes: &mut WriteSet,
    ) {
        for place in places {
            self.offsets.remove(place);
            row::delete(changes, RowKind::GroupOffset, &offset_key(id, *place));
        }
        if self.offsets.range(all_of(topic)).next().is_none() {
            self.clear_note(id, topic, changes);
        }
    }

    fn clear_note(&mut self, id: &GroupId, topic: TopicId, changes: &mut WriteSet) {
        if self.unsubscribed.remove(&topic).is_some() {
            row::delete(changes, RowKind::UnsubscribedTopic, &key(id, topic));
        }
    }

    /// Deletes the notes of a group that is being deleted.
    pub(super) fn clear_notes(&self, id: &GroupId, changes: &mut WriteSet) {
        for topic in self.unsubscribed.keys() {
            row::delete(changes, RowKind::UnsubscribedTopic, &key(id, *topic));
        }
    }
}
