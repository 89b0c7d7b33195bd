//! A group as people see it: its members, and how far it is in each partition.

use super::classic::view;
use super::ends::{End, Want};
use super::lead::look;
use super::memory::MemberKey;
use super::routing::Coordinator;
use super::{Error, Group, GroupCoordinator, GroupState, Member, MemberState, Position};
use crate::context::Context;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::groups::{self as rules, Groups as Rules};
use flotilla_types::{GroupId, MemberId, NodeId, PartitionId, ShardId, TimestampMs, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A consumer group, its filter and its topics.
pub(crate) type GroupTopics = (GroupId, Option<String>, BTreeSet<TopicName>);

/// What a group has to do with in one partition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stand {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
    pub shard: ShardId,
    pub leader: Option<NodeId>,
    pub committed: Option<u64>,
    pub owner: Option<MemberId>,
}

/// Whether it is worth a look at the disk, how long records have waited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timed {
    Yes,
    No,
}

declare_request! {
    struct GetGroup { group: GroupId }
    wire: Wire::group("Get", "Group"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Safe,
    handle: |request, groups: &GroupCoordinator| -> Group { groups.describe_here(&request.group).await }
}

impl GroupCoordinator {
    pub async fn get_group(&self, context: &Context, group: GroupId) -> Result<Group, Error> {
        self.counted_group(self.call_for(context, GetGroup { group }).await)
    }

    pub(super) async fn describe_here(&self, id: &GroupId) -> Result<Group, Error> {
        let shard = self.coordinator(id)?;
        self.settled(id, &shard).await?;
        let routes = self.routes();
        let looked = look(&shard, |groups| {
            let group = groups.get(id)?;
            let mut members: Vec<Member> = group
                .members()
                .iter()
                .map(|(name, member)| self.member(groups, group, name, member))
                .collect();
            members
                .extend(group.classic().map(|classic| view::members(classic, &routes)).unwrap_or_default());
            let stands = stands(groups, group, (&routes, &by_id(&routes)));
            let filter = group.filter().map(str::to_owned);
            Some((Group { filter, ..self.summary(groups, id, group) }, members, stands))
        })?;
        let (mut group, mut members, stands) = looked.ok_or_else(|| Error::NotFound(id.clone()))?;
        for member in &mut members {
            let key = MemberKey { shard: shard.id(), group: id.clone(), member: member.id.clone() };
            let heard = self.local.memory.last_heard(&key);
            member.last_heartbeat = heard.at.or_else(|| {
                self.local
                    .memory
                    .classic(key.shard, |sessions| sessions.last_heartbeat(id, &key.member))
                    .flatten()
            });
            if !heard.peer.is_empty() {
                member.peer = heard.peer;
            }
        }
        group.positions = self.positions(&stands, Timed::Yes).await;
        group.lag = Total::of(&group.positions).whole();
        group.members = members;
        Ok(group)
    }

    /// Each group of a coordinator with its filter, and the topics that it subscribes to or has offsets in. `None`
    /// unless this node is the leader.
    pub(crate) fn topics_by_group(&self, coordinator: ShardId) -> Option<Vec<GroupTopics>> {
        let (shard, routes) = (self.led(coordinator)?, self.routes());
        let ids = by_id(&routes);
        let found = look(&shard, |groups| {
            let all = groups.iter().map(|(name, group)| {
                let mut topics = subscribed(groups, group);
                topics.extend(stands(groups, group, (&routes, &ids)).into_iter().map(|stand| stand.topic));
                (name.clone(), group.filter().map(str::to_owned), topics)
            });
            all.collect::<Vec<_>>()
        });
        found.ok()
    }

    /// Without members and positions.
    pub(super) fn summary(&self, groups: &Rules, id: &GroupId, group: &rules::Group) -> Group {
        Group {
            id: id.clone(),
            state: state(group.state()),
            group_epoch: group.epoch().get(),
            assignor: group.classic().map_or_else(|| group.assignor().name().to_owned(), view::assignor),
            coordinator: self.info.id,
            member_count: group.member_count() as u32,
            members: Vec::new(),
            positions: Vec::new(),
            lag: None,
            topics: subscribed(groups, group).into_iter().collect(),
            paused_until: group.paused_until(),
            filter: None,
            committed_topics: Vec::new(),
        }
    }

    pub(super) fn member(
        &self,
        groups: &Rules,
        group: &rules::Group,
        id: &MemberId,
        member: &rules::Member,
    ) -> Member {
        let named = |topic: &TopicId, partitions: &mut dyn Iterator<Item = PartitionId>| {
            let name = groups.topic_name(*topic).cloned();
            let named: Vec<_> = partitions.filter_map(|p| Some((name.clone()?, p))).collect();
            named
        };
        // It still owns what it has yet to revoke.
        let mut assigned: Vec<_> = [member.assigned(), member.revoking()]
            .into_iter()
            .flatten()
            .flat_map(|(topic, partitions)| named(topic, &mut partitions.keys().copied()))
            .collect();
        assigned.sort();
        let target = member.target().iter();
        let mut target: Vec<_> =
            target.flat_map(|(topic, partitions)| named(topic, &mut partitions.iter().copied())).collect();
        target.sort();
        let subscription = member.subscription();
        Member {
            id: id.clone(),
            instance: member.instance().cloned(),
            client_id: subscription.client.clone(),
            peer: member.peer().to_owned(),
            rack: subscription.rack.clone().unwrap_or_default(),
            epoch: group.member_epoch(member).get(),
            state: match group.member_state(member) {
                rules::MemberState::Stable => MemberState::Stable,
                rules::MemberState::UnrevokedPartitions => MemberState::Unrevoked,
                rules::MemberState::UnreleasedPartitions => MemberState::Unreleased,
            },
            assigned,
            target,
            last_heartbeat: None,
            topics: wanted(groups, member).into_iter().collect(),
            pattern: subscription.pattern.clone().unwrap_or_default(),
        }
    }

    /// How far a group is, with what the partitions' leaders say.
    pub(super) async fn positions(&self, stands: &[Stand], timed: Timed) -> Vec<Position> {
        let want = |stand: &Stand| match timed {
            // Without a commit, the first record there is would be the next.
            Timed::Yes => Want::TimeOf(stand.committed.unwrap_or(0)),
            Timed::No => Want::Ends,
        };
        // Many groups read the same partition, which is asked about once.
        let asked: BTreeMap<ShardId, _> =
            stands.iter().map(|stand| (stand.shard, (stand.leader, want(stand)))).collect();
        let asked = asked.into_iter().map(|(shard, (leader, want))| (shard, leader, want));
        let ends = self.ends_within(asked.collect(), Some(self.report_timeout())).await;
        let now = self.clock.wall();
        stands.iter().map(|stand| position(stand, ends.get(&stand.shard), now)).collect()
    }
}

fn position(stand: &Stand, end: Option<&End>, now: TimestampMs) -> Position {
    let next = end.map(|end| stand.committed.unwrap_or(end.log_start).max(end.log_start));
    let lag = end.zip(next).map(|(end, next)| end.skipped.count_between(next, end.last_stable));
    let since = end.and_then(|end| end.time).filter(|_| lag.is_some_and(|lag| lag > 0));
    let time_lag = if lag == Some(0) { Some(Duration::ZERO) } else { since.map(|since| waited(since, now)) };
    Position {
        topic: stand.topic.clone(),
        partition: stand.partition,
        committed: stand.committed,
        end: end.map(|end| end.last_stable),
        next,
        lag,
        time_lag,
        member: stand.owner.clone(),
    }
}

/// How long ago that was; nothing, where another node's clock is ahead of this one's.
pub(crate) fn waited(since: TimestampMs, now: TimestampMs) -> Duration {
    Duration::from_millis(now.saturating_sub(since).max(0) as u64)
}

/// Topics by their ids.
pub(super) type ById<'a> = BTreeMap<TopicId, &'a TopicName>;

pub(super) fn by_id(routes: &Routes) -> ById<'_> {
    routes.topics.values().map(|topic| (topic.id, &topic.name)).collect()
}

/// Everything a group has to do with: all partitions of the topics that it reads, and what it has offsets of besides. A
/// group without members reads the topics that it has offsets of.
pub(super) fn stands(
    groups: &Rules,
    group: &rules::Group,
    (routes, ids): (&Routes, &ById<'_>),
) -> Vec<Stand> {
    let mut topics = subscribed(groups, group);
    let mut places: BTreeSet<(&TopicName, PartitionId)> = BTreeSet::new();
    for (topic, partition) in group.offsets().keys() {
        let Some(name) = ids.get(topic) else { continue };
        places.insert((*name, *partition));
        if group.member_count() == 0 && !topics.contains(*name) {
            topics.insert((*name).clone());
        }
    }
    for route in topics.iter().filter_map(|topic| routes.topics.get(topic)) {
        places.extend((0..route.partitions.len() as u32).map(|n| (&route.name, PartitionId(n))));
    }
    let classic_owners = group.classic().map(view::owners).unwrap_or_default();
    let stand = |(topic, partition): (&TopicName, PartitionId)| {
        let route = routes.topics.get(topic)?;
        let classic_owner = classic_owners.get(&(route.name.as_str(), partition)).copied();
        let placed = route.partitions.get(partition.get() as usize)?;
        Some(Stand {
            topic: topic.clone(),
            topic_id: route.id,
            partition,
            shard: placed.shard,
            leader: placed.leader.map(|(node, _)| node),
            committed: group.offset(route.id, partition).map(|committed| committed.offset.get()),
            owner: group.owner(route.id, partition).or(classic_owner).cloned(),
        })
    };
    places.into_iter().filter_map(stand).collect()
}

/// What a group's members want, patterns resolved.
pub(super) fn subscribed(groups: &Rules, group: &rules::Group) -> BTreeSet<TopicName> {
    if let Some(classic) = group.classic() {
        return view::topics(classic);
    }
    // Most members have the same subscription, which counts once.
    let distinct: BTreeMap<_, _> = group
        .members()
        .values()
        .map(|member| {
            let visible = member.kafka().and_then(|kafka| kafka.visible.as_ref());
            ((&member.subscription().topics, &member.subscription().pattern, visible), member)
        })
        .collect();
    distinct.into_values().flat_map(|member| wanted(groups, member)).collect()
}

/// What a member wants, its pattern resolved.
fn wanted(groups: &Rules, member: &rules::Member) -> BTreeSet<TopicName> {
    let subscription = member.subscription();
    let mut topics = subscription.topics.clone();
    let matches = subscription.pattern.as_ref().and_then(|pattern| groups.patterns().get(pattern));
    let matches = matches.into_iter().flat_map(|matches| &matches.topics);
    topics.extend(matches.filter(|topic| member.can_see(topic)).cloned());
    topics
}

pub(super) fn state(state: rules::GroupState) -> GroupState {
    match state {
        rules::GroupState::Empty => GroupState::Empty,
        rules::GroupState::Reconciling => GroupState::Reconciling,
        rules::GroupState::Stable => GroupState::Stable,
    }
}

/// What lags come to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Total {
    /// Records, of the partitions whose leaders answered.
    pub known: u64,
    /// Partitions whose leaders did not answer.
    pub unknown: usize,
    /// How long the first record not consumed has been there, where it was the longest; `None` = it is known of no
    /// partition.
    pub longest: Option<Duration>,
}

impl Total {
    pub fn of<'a>(positions: impl IntoIterator<Item = &'a Position>) -> Self {
        positions.into_iter().fold(Self::default(), |sum, position| {
            let sum = Self { longest: sum.longest.max(position.time_lag), ..sum };
            match position.lag {
                Some(lag) => Self { known: sum.known.saturating_add(lag), ..sum },
                None => Self { unknown: sum.unknown + 1, ..sum },
            }
        })
    }

    /// The sum, if it is all of it.
    pub fn whole(self) -> Option<u64> {
        (self.unknown == 0).then_some(self.known)
    }
}
