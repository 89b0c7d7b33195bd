//! Consumer groups: members, the owners of partitions, and committed offsets.
//!
//! A group's epoch rises with every change of its members, their subscriptions or its topics, and with every
//! seek. Each epoch has a target assignment (`assign`). Members reach it step by step: a member revokes
//! partitions and acknowledges that, only then are they reassigned (`reconcile`). So no partition ever has
//! two owners, and a member never stops reading what it keeps.
//!
//! Nothing here measures time: the leader does ([`Command::Expire`]). Nothing here looks up topics: the
//! leader sends their metadata with the commands ([`TopicMetadata`]).
//!
//! Alternatively, all members of a group use Kafka's [`classic`] protocol. A [`mixed`] group has both kinds.
//!
//! - A member that rejoins owns no partitions but keeps its target, so a lost response or the restart of a static member
//!   moves no partitions. An absent static member keeps its partitions until its session expires, unless they are reassigned.
//! - A commit is accepted if its epoch is between the assignment's and the member's, and the member has not rejoined since.
//!   Sequence numbers keep a delayed commit from overwriting a later one. A seek raises the assignment's epoch, which fences
//!   commits for records that were read before it.
//! - A recreated topic has a new id, and inherits no offsets.

mod assign;
pub mod classic;
mod command;
mod filter;
mod group;
pub mod kafka;
mod limits;
mod member;
mod membership;
pub mod mixed;
mod offsets;
mod outcome;
mod pending;
mod reconcile;
mod refusal;
mod topics;
mod unsubscribed;

pub use command::{Assignor, Command, Join, OffsetCommit, Overdue, Subscription, TopicInfo, TopicMetadata};
pub use group::{Committed, Group, TopicPartition};
pub use limits::{GROUPS_MAX, MEMBERS_MAX, TEXT_MAX};
pub use member::{ClassicSession, Member, Owned, Partitions, each};
pub use outcome::{
    Answer, AssignedPartition, Assignment, Cause, Change, GroupState, MemberState, Move, Moved, Outcome,
    RefusedOffset,
};
pub use pending::{ENDED_KEPT_MS, PENDING_MAX, PENDING_OFFSETS_MAX, PendingTransaction};
pub use refusal::Refusal;
pub use topics::{Known, Matches, PATTERN_TOPICS_MAX};

pub(crate) use limits::shown;

use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    FeatureLevel, GroupEpoch, GroupId, LogIndex, MemberId, Mutant, PartitionId, TimestampMs, TopicId,
    TopicName, WriteSet, planted,
};
use pending::{Of, Pending};
use std::collections::{BTreeMap, BTreeSet};
use topics::Topics;

/// All groups of a coordinator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Groups {
    all: BTreeMap<GroupId, Group>,
    topics: Topics,
    pending: Pending,
    /// The feature level that the coordinator has adopted.
    pub(crate) level: FeatureLevel,
}

/// The context in which a command is applied.
pub(crate) struct Step<'a> {
    /// The command's log index.
    pub at: LogIndex,
    /// Log time: the command's or a later one.
    pub now: TimestampMs,
    /// Highest epoch of any deleted group. New groups start above it, so old members stay fenced.
    pub last_epoch: &'a mut GroupEpoch,
    /// The rows to write.
    pub changes: &'a mut WriteSet,
    /// The changes that other members or logs need to know.
    pub events: Vec<Change>,
}

impl Groups {
    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.all.iter()
    }

    pub fn get(&self, group: &GroupId) -> Option<&Group> {
        self.all.get(group)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Finds a member and checks the epoch that it sent. Any from its join to the current one is valid, as it
    /// may not know the latest yet. A member that is away has to join again: its partitions may have been
    /// reassigned.
    pub fn check(
        &self,
        group: &GroupId,
        member: &MemberId,
        epoch: GroupEpoch,
    ) -> Result<(&Group, &Member), Refusal> {
        match self.find(group, member, epoch)? {
            (_, found) if found.away() => {
                Err(Refusal::MemberUnknown { group: group.clone(), member: member.clone() })
            }
            found => Ok(found),
        }
    }

    /// Like [`Groups::check`], but also finds a member that is away.
    fn find(
        &self,
        group: &GroupId,
        member: &MemberId,
        epoch: GroupEpoch,
    ) -> Result<(&Group, &Member), Refusal> {
        let found = self.all.get(group).and_then(|group| Some((group, group.members.get(member)?)));
        let (of, found) =
            found.ok_or_else(|| Refusal::MemberUnknown { group: group.clone(), member: member.clone() })?;
        let (joined, current) = (found.joined(), of.member_epoch(found));
        if !(joined..=current).contains(&epoch) && !planted(Mutant::GroupEpochNotChecked) {
            return Err(Refusal::Fenced { member: member.clone(), given: epoch, joined, current });
        }
        Ok((of, found))
    }

    /// The assignment to send to a member.
    pub fn assignment(&self, group: &GroupId, member: &MemberId) -> Option<Assignment> {
        let group = self.all.get(group)?;
        Some(group.assignment(group.members.get(member)?, &self.topics))
    }

    /// Known topics to which members subscribe. Absent = no metadata yet.
    pub fn topics(&self) -> &BTreeMap<TopicName, Known> {
        self.topics.known()
    }

    /// The topics that members' patterns match. Absent = no metadata yet.
    pub fn patterns(&self) -> &BTreeMap<String, Matches> {
        self.topics.patterns()
    }

    /// Whether a member subscribes to this topic.
    pub fn wanted(&self, topic: &TopicName) -> bool {
        self.topics.wanted(topic)
    }

    /// Topic names in members' subscriptions, known or not.
    pub fn wanted_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.wanted_names()
    }

    /// Patterns in members' subscriptions, known or not.
    pub fn wanted_patterns(&self) -> impl Iterator<Item = &str> {
        self.topics.wanted_patterns()
    }

    /// The name of a topic to which a member subscribes.
    pub fn topic_name(&self, topic: TopicId) -> Option<&TopicName> {
        self.topics.name(topic)
    }

    /// All topics with committed offsets. Walks all groups.
    pub fn offset_topics(&self) -> BTreeSet<TopicId> {
        self.all.values().flat_map(Group::offset_topics).collect()
    }

    pub(crate) fn apply(&mut self, step: &mut Step<'_>, command: &Command) -> Result<Answer, Refusal> {
        match command {
            Command::Join(join) => self.join(step, join, None),
            Command::KafkaJoin(join, profile) => self.join(step, join, Some(profile)),
            Command::KafkaResubscribe(request, profile) => {
                let sender = (&request.group, &request.member, request.epoch);
                self.resubscribe(step, sender, &request.subscription, &request.metadata, Some(profile))
            }
            Command::Upgrade(upgrade) => self.upgrade(step, upgrade),
            Command::ClassicJoin(request) => self.join_mixed(step, request),
            Command::Classic { group, request, now: _ } => self.apply_classic(step, group, request),
            Command::Resubscribe { group, member, epoch, subscription, metadata, now: _ } => {
                self.resubscribe(step, (group, member, *epoch), subscription, metadata, None)
            }
            Command::Acknowledge { group, member, epoch, revision, owned, now: _ } => {
                self.acknowledge(step, (group, member, *epoch), *revision, owned)
            }
            Command::Leave { group, member, epoch, temporary, now: _ } => {
                self.leave(step, (group, member, *epoch), *temporary)
            }
            Command::Expire { group, member, epoch, cause, now: _ } => {
                Ok(self.expire(step, (group, member, *epoch), *cause))
            }
            Command::Commit { group, member: Some((member, epoch)), number, offsets, now: _ } => {
                self.commit(step, (group, member, *epoch), *number, offsets)
            }
            Command::Commit { group, member: None, number: _, offsets, now: _ } => {
                self.commit_without_member(step, group, offsets)
            }
            Command::CommitPending {
                group,
                transaction,
                producer,
                producer_epoch,
                member,
                number,
                offsets,
                now: _,
            } => {
                let of = Of { id: transaction, producer: *producer, epoch: *producer_epoch };
                let member = member.as_ref().map(|(member, epoch)| (group, member, *epoch));
                self.commit_pending(step, group, of, member, (*number, offsets))
            }
            Command::CommitKafkaPending { group, commit, now: _ } => {
                self.commit_kafka_pending(step, group, commit)
            }
            Command::EndTransaction { group, producer, epoch, commit, now: _ } => {
                self.end_transaction(step, group, (*producer, *epoch), *commit)
            }
            Command::Seek { group, offsets, now: _ } => self.seek(step, group, offsets),
            Command::Configure { group, paused_until, now: _ } => self.configure(step, group, *paused_until),
            Command::SetFilter { group, filter, create, now: _ } => {
                self.set_filter(step, group, filter.as_deref(), *create)
            }
            Command::InitFilter { group, filter, now: _ } => self.init_filter(step, group, filter),
            Command::Delete { group, force, now: _ } => self.delete(step, group, *force),
            Command::TopicsChanged { metadata, now: _ } => {
                limits::check_topic_metadata(metadata)?;
                self.update_topics(step, metadata, None);
                Ok(Answer::TopicsUpdated)
            }
            Command::ExpireOffsets { retention_ms, now: _ } => Ok(self.expire_offsets(step, *retention_ms)),
            Command::ExpireTopics { retention_ms, now: _ } => Ok(self.expire_topics(step, *retention_ms)),
            Command::DeleteOffsets { group, topic, partitions, now: _ } => {
                self.delete_offsets(step, group, *topic, partitions)
            }
        }
    }

    fn configure(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        paused_until: Option<TimestampMs>,
    ) -> Result<Answer, Refusal> {
        let group = self.all.get_mut(id).ok_or_else(|| Refusal::GroupUnknown { group: id.clone() })?;
        if paused_until.is_some() && (group.has_classic_members() || group.is_mixed()) {
            return Err(Refusal::ClassicMembers { group: id.clone(), operation: "pause" });
        }
        if group.head.paused_until != paused_until {
            group.head.paused_until = paused_until;
            row::put(step.changes, RowKind::Group, id.as_str().as_bytes(), &group.head);
        }
        Ok(Answer::Configured)
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let id = |id: &GroupId| id.as_str().as_bytes().to_vec();
        out.extend(self.all.iter().map(|(group, of)| row::row(RowKind::Group, &id(group), &of.head)));
        let members = || self.all.iter().flat_map(|(id, of)| of.members.iter().map(move |m| (id, m)));
        out.extend(members().map(|(group, (member, of))| {
            row::row(RowKind::GroupMember, &member_key(group, member), &of.identity)
        }));
        out.extend(members().map(|(group, (member, of))| {
            row::row(RowKind::GroupHolding, &member_key(group, member), &of.holding)
        }));
        let offsets = self.all.iter().flat_map(|(id, of)| of.offsets.iter().map(move |o| (id, o)));
        out.extend(offsets.map(|(group, (place, committed))| {
            row::row(RowKind::GroupOffset, &offset_key(group, *place), committed)
        }));
        self.topics.rows(out);
        self.pending.rows(out);
        self.unsubscribed_rows(out);
        let filters = self.all.iter().filter_map(|(group, of)| Some((group, of.filter.as_ref()?)));
        out.extend(filters.map(|(group, filter)| row::row(RowKind::GroupFilter, &id(group), filter)));
        self.classic_rows(out);
        self.kafka_rows(out);
    }

    /// Rows come in key order: groups before their members, members before their partitions.
    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let unknown = |what: &str| Broken::new(format!("state row {:?} belongs to no {what}", row.kind));
        match row.kind {
            RowKind::Group => {
                self.all.insert(group_id(&row)?, Group::new(row.value()?));
            }
            RowKind::GroupMember => {
                let (group, member) = member_ids(&row)?;
                let group = self.all.get_mut(&group).ok_or_else(|| unknown("group"))?;
                group.members.insert(member, Member::new(row.value()?, member::Holding::default(), None));
            }
            RowKind::GroupHolding => {
                let (group, member) = member_ids(&row)?;
                let member = self.all.get_mut(&group).and_then(|group| group.members.get_mut(&member));
                let member = member.ok_or_else(|| unknown("member"))?;
                member.holding = row.value()?;
            }
            RowKind::GroupOffset => {
                let (group, place) = offset_place(&row)?;
                let group = self.all.get_mut(&group).ok_or_else(|| unknown("group"))?;
                group.offsets.insert(place, row.value()?);
            }
            RowKind::GroupFilter => {
                let group = self.all.get_mut(&group_id(&row)?).ok_or_else(|| unknown("group"))?;
                group.filter = Some(row.value()?);
            }
            RowKind::ClassicGroup
            | RowKind::ClassicMember
            | RowKind::ClassicProgress
            | RowKind::ClassicAssignment
            | RowKind::ReservedMember => self.load_classic(&row)?,
            RowKind::KafkaGroup | RowKind::KafkaMember | RowKind::ClassicSession => self.load_kafka(&row)?,
            RowKind::GroupTransaction => self.pending.load_head(&row)?,
            RowKind::PendingOffset => self.pending.load_offset(&row)?,
            RowKind::UnsubscribedTopic => self.load_unsubscribed(&row)?,
            RowKind::KnownTopic => {
                let name = TopicName::new(&row.id_text()?).map_err(|bad| Broken::new(bad.to_string()))?;
                self.topics.load_known(name, row.value()?).map_err(Broken::new)?;
            }
            RowKind::TopicPattern => self.topics.load_pattern(row.id_text()?, row.value()?),
            _ => return Err(row.misplaced()),
        }
        Ok(())
    }

    pub(crate) fn check_loaded(&mut self) -> Result<(), Broken> {
        for (id, group) in &mut self.all {
            group.index().map_err(|why| Broken::new(format!("group {id}: {why}")))?;
            for member in group.members.values() {
                self.topics.want(id, member.subscription());
            }
        }
        self.topics.check_loaded().map_err(Broken::new)
    }
}

/// Names have no zero byte, so that keys sort as groups and members do.
fn member_key(group: &GroupId, member: &MemberId) -> Vec<u8> {
    [group.as_str().as_bytes(), &[0], member.as_str().as_bytes()].concat()
}

fn offset_key(group: &GroupId, (topic, partition): TopicPartition) -> Vec<u8> {
    let (topic, partition) = (topic.get().to_be_bytes(), partition.get().to_be_bytes());
    [group.as_str().as_bytes(), &[0], &topic, &partition].concat()
}

fn named<T>(row: &Row<'_>, bytes: &[u8], name: impl Fn(&str) -> Option<T>) -> Result<T, Broken> {
    std::str::from_utf8(bytes).ok().and_then(name).ok_or_else(|| row.bad_key())
}

fn group_id(row: &Row<'_>) -> Result<GroupId, Broken> {
    named(row, row.id, |name| GroupId::new(name).ok())
}

fn member_ids(row: &Row<'_>) -> Result<(GroupId, MemberId), Broken> {
    let at = row.id.iter().position(|byte| *byte == 0).ok_or_else(|| row.bad_key())?;
    let (group, member) = row.id.split_at_checked(at).ok_or_else(|| row.bad_key())?;
    let group = named(row, group, |name| GroupId::new(name).ok())?;
    let member = member.get(1..).ok_or_else(|| row.bad_key())?;
    Ok((group, named(row, member, |name| MemberId::new(name).ok())?))
}

fn offset_place(row: &Row<'_>) -> Result<(GroupId, TopicPartition), Broken> {
    let (rest, partition) = row.id.split_last_chunk::<4>().ok_or_else(|| row.bad_key())?;
    let (rest, topic) = rest.split_last_chunk::<8>().ok_or_else(|| row.bad_key())?;
    let (zero, group) = rest.split_last().ok_or_else(|| row.bad_key())?;
    if *zero != 0 {
        return Err(row.bad_key());
    }
    let place = (TopicId(u64::from_be_bytes(*topic)), PartitionId(u32::from_be_bytes(*partition)));
    Ok((named(row, group, |name| GroupId::new(name).ok())?, place))
}
