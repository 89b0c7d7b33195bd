//! Members join, resubscribe, acknowledge revocations, leave and expire.

use super::command::{Join, Overdue, Subscription, TopicMetadata};
use super::group::{Group, TopicPartition};
use super::kafka::Profile;
use super::limits;
use super::member::{Identity, Member, Partitions, each};
use super::outcome::{Answer, Assignment, Cause, MemberState};
use super::reconcile::Touched;
use super::refusal::Refusal;
use super::{Groups, Step, member_key};
use crate::row::{self, RowKind};
use flotilla_types::{GroupEpoch, GroupId, LogIndex, MemberId};
use std::collections::BTreeSet;

/// A member and the epoch it sent.
pub(super) type Sender<'a> = (&'a GroupId, &'a MemberId, GroupEpoch);

impl Groups {
    pub(super) fn join(
        &mut self,
        step: &mut Step<'_>,
        join: &Join,
        kafka: Option<&Profile>,
    ) -> Result<Answer, Refusal> {
        match kafka {
            Some(_) => self.check_unfiltered(&join.group)?,
            None => limits::check_not_empty(&join.subscription)?,
        }
        limits::check_join(join)?;
        self.check_server_assignment(&join.group)?;
        let existing = self.all.get(&join.group);
        if existing.is_none() {
            self.check_new_group()?;
        }
        let holder = existing.map(|group| other_holder(group, join)).transpose()?.flatten();
        let rejoins = existing.is_some_and(|group| group.members.contains_key(&join.member));
        let limit = join.members_max.min(limits::MEMBERS_MAX);
        let count = existing.map_or(0, |group| group.members.len());
        if !rejoins && holder.is_none() && count >= limit as usize {
            return Err(Refusal::GroupFull { group: join.group.clone(), limit });
        }
        // Register the new subscription before dropping the old, so shared topics are never unloaded.
        self.topics.want(&join.group, &join.subscription);
        let concerned = self.update_topics(step, &join.metadata, Some(&join.group));
        let mut touched = Touched::new(step.at);
        let mut group = self.all.remove(&join.group).unwrap_or_else(|| Group::after(*step.last_epoch));
        super::classic::delete_rows(&join.group, &group, step.changes);
        group.classic = None;
        if kafka.is_some() {
            group.mark_kafka(&join.group, step.changes);
        }
        let before = group.begin_epoch(&mut touched);
        let identity = Identity {
            joined: group.epoch(),
            instance: join.instance.clone(),
            away: false,
            subscription: join.subscription.clone(),
            peer: limits::cut(&join.peer),
        };
        // The member takes over the partitions of the instance's last holder, or its own from before: neither
        // a restart nor a lost answer moves any.
        let predecessor = holder.as_ref().or_else(|| rejoins.then_some(&join.member));
        let had = predecessor.and_then(|id| group.members.get(id));
        let unchanged =
            had.is_some_and(|had| had.subscription() == &join.subscription && had.kafka() == kafka);
        let mut holding = had.map(|had| had.holding.clone()).unwrap_or_default();
        // The member reads nothing yet, so there is no revocation to wait for.
        let freed: Vec<TopicPartition> = each(&std::mem::take(&mut holding.revoking)).collect();
        holding.held = None;
        let member = Member::new(identity, holding, kafka.cloned());
        for out in holder.iter().chain(rejoins.then_some(&join.member)) {
            self.drop_member(&join.group, &mut group, out, step, &mut touched);
        }
        touched.removed.retain(|removed| *removed != join.member);
        group.add_member(&join.member, member);
        group.head.empty_since = None;
        touched.identities.insert(join.member.clone());
        self.all.insert(join.group.clone(), group);
        let moves = concerned || !unchanged || (rejoins && holder.is_some());
        self.with(&join.group, |group, topics| {
            if moves {
                group.rebalance_since(before, Some(&join.member), topics, &mut touched);
            } else {
                group.release(&freed, &mut touched);
                // Also partitions that were free and only waited for this member's revocation.
                group.grant(&join.member, &mut touched);
            }
            group.revise(&join.member, &mut touched);
        });
        let member = join.member.clone();
        let cause = match holder {
            Some(old) => Cause::Replaced { old, new: member },
            None if rejoins => Cause::Rejoined(member),
            None => Cause::Joined(member),
        };
        self.conclude(step, &join.group, cause, touched);
        self.member_answer(&join.group, &join.member)
    }

    pub(super) fn resubscribe(
        &mut self,
        step: &mut Step<'_>,
        sender: Sender<'_>,
        subscription: &Subscription,
        metadata: &TopicMetadata,
        kafka: Option<&Profile>,
    ) -> Result<Answer, Refusal> {
        let (id, member, epoch) = sender;
        if kafka.is_none() {
            limits::check_not_empty(subscription)?;
        }
        limits::check_subscription(subscription)?;
        limits::check_topic_metadata(metadata)?;
        let (_, found) = self.check(id, member, epoch)?;
        if found.kafka().is_some() != kafka.is_some() {
            return Err(Refusal::MemberUnknown { group: id.clone(), member: member.clone() });
        }
        let unchanged = found.subscription() == subscription && found.kafka() == kafka;
        // As with a join. Where nothing changed, the old subscription equals the new one.
        self.topics.want(id, subscription);
        let concerned = self.update_topics(step, metadata, Some(id));
        let mut touched = Touched::new(step.at);
        let old = self.with(id, |group, _| group.resubscribe(member, subscription, kafka)).flatten();
        self.topics.unwant(id, old.as_ref().unwrap_or(subscription), step.changes);
        if concerned || !unchanged {
            touched.identities.insert(member.clone());
            self.with(id, |group, topics| {
                group.rebalance(topics, &mut touched);
                group.revise(member, &mut touched);
            });
            self.conclude(step, id, Cause::Resubscribed(member.clone()), touched);
        }
        self.member_answer(id, member)
    }

    pub(super) fn acknowledge(
        &mut self,
        step: &mut Step<'_>,
        (id, member, epoch): Sender<'_>,
        revision: LogIndex,
        owned: &Partitions,
    ) -> Result<Answer, Refusal> {
        let (_, found) = self.check(id, member, epoch)?;
        if found.revision() == revision && !found.revoking().is_empty() {
            let mut touched = Touched::new(step.at);
            self.with(id, |group, _| group.acknowledge_revocation(member, epoch, owned, &mut touched));
            self.conclude(step, id, Cause::Acknowledged(member.clone()), touched);
        }
        self.member_answer(id, member)
    }

    pub(super) fn leave(
        &mut self,
        step: &mut Step<'_>,
        (id, member, epoch): Sender<'_>,
        temporary: bool,
    ) -> Result<Answer, Refusal> {
        let found = self.all.get(id).and_then(|group| group.members.get(member));
        let Some(found) = found else { return Ok(Answer::Left) };
        if epoch > GroupEpoch(0) {
            self.find(id, member, epoch)?;
        }
        if temporary && found.instance().is_some() {
            if !found.away() {
                let mut touched = Touched::new(step.at);
                self.with(id, |group, _| {
                    if let Some(member) = group.members.get_mut(member) {
                        member.identity.away = true;
                    }
                    touched.identities.insert(member.clone());
                    // A member that has left reads nothing: that acknowledges its revocations.
                    let now = group.epoch();
                    group.acknowledge_revocation(member, now, &Partitions::new(), &mut touched);
                });
                self.conclude(step, id, Cause::Away(member.clone()), touched);
            }
            return Ok(Answer::Left);
        }
        self.remove(step, id, member, Cause::Left(member.clone()));
        Ok(Answer::Left)
    }

    pub(super) fn expire(
        &mut self,
        step: &mut Step<'_>,
        (id, member, epoch): Sender<'_>,
        cause: Overdue,
    ) -> Answer {
        let Some(group) = self.all.get(id) else { return Answer::Expired };
        let Some(found) = group.members.get(member) else { return Answer::Expired };
        let unrevoked = group.member_state(found) == MemberState::UnrevokedPartitions;
        let joined_since = epoch < found.joined();
        // If the member's epoch advanced, it finished the revocation this timer was for.
        let acknowledged = !unrevoked || epoch < group.member_epoch(found);
        if joined_since || (cause == Overdue::Revocation && acknowledged) {
            return Answer::NotOverdue;
        }
        self.remove(step, id, member, Cause::Expired(member.clone(), cause));
        Answer::Expired
    }

    /// Removes a member. Its partitions are reassigned at once.
    fn remove(&mut self, step: &mut Step<'_>, id: &GroupId, member: &MemberId, cause: Cause) {
        let mut touched = Touched::new(step.at);
        let Some(mut group) = self.all.remove(id) else { return };
        self.drop_member(id, &mut group, member, step, &mut touched);
        if group.members.is_empty() {
            group.head.empty_since = Some(step.now);
        }
        self.all.insert(id.clone(), group);
        self.with(id, |group, topics| group.rebalance(topics, &mut touched));
        self.conclude(step, id, cause, touched);
        self.downgrade_if_classic(step, id);
    }

    /// Removes a member from the group's state, without a rebalance.
    pub(super) fn drop_member(
        &mut self,
        id: &GroupId,
        group: &mut Group,
        member: &MemberId,
        step: &mut Step<'_>,
        touched: &mut Touched,
    ) {
        let Some(gone) = group.members.remove(member) else { return };
        if let Some(instance) = gone.instance()
            && group.instances.get(instance) == Some(member)
        {
            group.instances.remove(instance);
        }
        if gone.kafka().is_some() {
            row::delete(step.changes, RowKind::KafkaMember, &member_key(id, member));
        }
        if gone.classic().is_some() {
            row::delete(step.changes, RowKind::ClassicSession, &member_key(id, member));
        }
        group.disown(gone.assigned());
        group.disown(gone.revoking());
        for (topic, partitions) in gone.target() {
            for partition in partitions {
                group.targets.remove(&(*topic, *partition));
            }
        }
        self.topics.unwant(id, gone.subscription(), step.changes);
        touched.removed.push(member.clone());
    }

    /// Updates the known topics and rebalances the groups concerned, except `but`: returns whether the caller
    /// must rebalance that one.
    pub(super) fn update_topics(
        &mut self,
        step: &mut Step<'_>,
        metadata: &TopicMetadata,
        but: Option<&GroupId>,
    ) -> bool {
        let updated = self.topics.update(metadata, step.changes);
        let ids: Vec<GroupId> = if updated.ended.is_empty() {
            updated.groups.iter().cloned().collect()
        } else {
            self.all.keys().cloned().collect()
        };
        for id in &ids {
            let mut touched = Touched::new(step.at);
            let concerned = updated.groups.contains(id);
            self.with(id, |group, topics| {
                let owners = group.end_topics(&updated.ended, &mut touched);
                if concerned && but != Some(id) {
                    group.rebalance(topics, &mut touched);
                }
                if !concerned {
                    // These partitions have no member in the target, but an owner's revocation of them may
                    // have held up its target.
                    owners.iter().for_each(|owner| group.grant(owner, &mut touched));
                }
            });
            self.end_offsets(step, id, &updated.ended);
            self.conclude(step, id, Cause::TopicsChanged, touched);
        }
        but.is_some_and(|but| updated.groups.contains(but))
    }

    pub(super) fn with<T>(
        &mut self,
        id: &GroupId,
        act: impl FnOnce(&mut Group, &super::topics::Topics) -> T,
    ) -> Option<T> {
        let Self { all, topics, .. } = self;
        all.get_mut(id).map(|group| act(group, topics))
    }

    pub(super) fn conclude(&mut self, step: &mut Step<'_>, id: &GroupId, cause: Cause, touched: Touched) {
        if let Some(group) = self.all.get(id) {
            step.events.extend(group.finish(id, cause, touched, step.changes));
        }
    }

    pub(super) fn member_answer(&self, id: &GroupId, member: &MemberId) -> Result<Answer, Refusal> {
        Ok(Answer::Member(Box::new(self.member_assignment(id, member)?)))
    }

    /// Like [`Groups::assignment`], but an unknown member is an error.
    pub fn member_assignment(&self, id: &GroupId, member: &MemberId) -> Result<Assignment, Refusal> {
        self.assignment(id, member)
            .ok_or_else(|| Refusal::MemberUnknown { group: id.clone(), member: member.clone() })
    }
}

/// The other member with the instance id, which the joining one replaces: it is away, or the leader has
/// stopped hearing from it. A static classic member never reports that it leaves, so it is always replaced.
fn other_holder(group: &Group, join: &Join) -> Result<Option<MemberId>, Refusal> {
    let Some(instance) = &join.instance else { return Ok(None) };
    let holder = group.instances.get(instance).filter(|holder| **holder != join.member);
    let Some(holder) = holder else { return Ok(None) };
    let is_replaceable =
        group.members.get(holder).is_some_and(|held| held.away() || held.classic().is_some());
    if !is_replaceable && !join.holder_gone {
        return Err(Refusal::InstanceHeld { instance: instance.clone(), holder: holder.clone() });
    }
    Ok(Some(holder.clone()))
}

pub(super) fn all_members(group: &Group) -> BTreeSet<MemberId> {
    group.members.keys().cloned().collect()
}
