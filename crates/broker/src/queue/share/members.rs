//! The members of the share groups that a node coordinates. A new coordinator knows none, and they join again.

use super::configs::Timing;
use super::departure::{Departure, Gone};
use crate::access::Denied;
use crate::core::reserve::{Reserve, Table};
use crate::queue::types::error::Error;
use flotilla_types::limits::SUBSCRIPTION_MAX_TOPICS;
use flotilla_types::{GroupId, MemberId, Monotonic, TimestampMs, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval at which a heartbeat checks that the queue group still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The limit on the members of all groups that a node coordinates, and on their subscriptions together.
const MEMBERS_MAX: usize = 16_384;
const SUBSCRIPTIONS_MAX: usize = 100_000;
/// The member epochs with which a member joins and leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// Joins a group, renews a member's session, or leaves.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group: GroupId,
    /// The id that the client has generated.
    pub member: MemberId,
    /// 0 joins, and -1 leaves.
    pub epoch: i32,
    pub client_id: String,
    /// `None` if the subscription is unchanged.
    pub topics: Option<BTreeSet<TopicName>>,
}

/// The response to a [`ShareHeartbeat`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatResponse {
    /// The member's epoch.
    pub epoch: i32,
    /// The time until its next heartbeat.
    pub interval: Duration,
    /// `None` if the member has it already.
    pub assignment: Option<Vec<AssignedTopic>>,
}

impl ShareHeartbeatResponse {
    pub(super) const fn left() -> Self {
        Self { epoch: LEAVE, interval: Duration::ZERO, assignment: None }
    }
}

/// All partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedTopic {
    pub name: TopicName,
    pub id: TopicId,
    /// The number of its partitions.
    pub partitions: u32,
}

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMember {
    pub id: MemberId,
    /// The group's epoch when its assignment last changed.
    pub epoch: i32,
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// Its subscription.
    pub topics: BTreeSet<TopicName>,
    /// Those of its topics that exist.
    pub assigned: Vec<AssignedTopic>,
    expires_at: Monotonic,
    /// When its leases from earlier leaders end without another heartbeat. `None` once that time has passed.
    silent_at: Option<Monotonic>,
    subscribed_at: TimestampMs,
}

/// Why a heartbeat failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum HeartbeatError {
    /// The member must join again.
    #[error("the group has no such member; join again")]
    UnknownMember,
    /// The member must join again.
    #[error("the member's epoch is not one that the coordinator has assigned; join again")]
    FencedEpoch,
    /// The coordinator has reached a limit.
    #[error(
        "the node coordinates its limit of {MEMBERS_MAX} share group members or {SUBSCRIPTIONS_MAX} subscriptions"
    )]
    Full,
    /// The rest of a limit is reserved for other applications.
    #[error("{0}")]
    Reserved(String),
    /// Any other error.
    #[error(transparent)]
    Queue(#[from] Error),
}

impl From<Denied> for HeartbeatError {
    fn from(denied: Denied) -> Self {
        Self::Queue(denied.into())
    }
}

/// The state of a member after its heartbeat.
pub(super) struct Renewed {
    pub topics: BTreeSet<TopicName>,
    pub assigned: Vec<AssignedTopic>,
    /// When the member last changed its subscription.
    pub since: TimestampMs,
    /// Whether this heartbeat checks that the queue group still exists.
    pub must_check: bool,
}

struct Group {
    epoch: i32,
    checked_at: Monotonic,
    session_timeout: Duration,
    /// When the leaders next get the list of members. By then, those of an earlier coordinator have joined or are silent.
    list_at: Monotonic,
    members: BTreeMap<MemberId, ShareMember>,
}

#[derive(Default)]
pub(super) struct Members {
    groups: BTreeMap<GroupId, Group>,
    /// At most as many as there can be members. The leases of further ones expire.
    departures: Vec<Departure>,
}

impl Members {
    /// Returns `None` if the member has left.
    pub fn renew(
        &mut self,
        request: &ShareHeartbeat,
        host: &str,
        (now, wall): (Monotonic, TimestampMs),
        timing: Timing,
        reserve: &Reserve,
    ) -> Result<Option<Renewed>, HeartbeatError> {
        if request.epoch == LEAVE {
            self.remove(request);
            // A new coordinator may not know the member.
            self.add_departures([Departure::of(&request.group, request.member.clone(), now, Gone::Left)]);
            return Ok(None);
        }
        self.check_limits(request, reserve)?;
        if request.epoch == JOIN {
            let new = || Group {
                epoch: 0,
                checked_at: now,
                session_timeout: timing.session_timeout,
                list_at: now.plus(timing.silence()),
                members: BTreeMap::new(),
            };
            let member = ShareMember {
                id: request.member.clone(),
                epoch: JOIN,
                client_id: request.client_id.clone(),
                client_host: host.to_owned(),
                topics: BTreeSet::new(),
                assigned: Vec::new(),
                expires_at: now,
                silent_at: None,
                subscribed_at: wall,
            };
            self.groups
                .entry(request.group.clone())
                .or_insert_with(new)
                .members
                .insert(member.id.clone(), member);
        }
        let group = self.groups.get_mut(&request.group).ok_or(HeartbeatError::UnknownMember)?;
        let member = group.members.get_mut(&request.member).ok_or(HeartbeatError::UnknownMember)?;
        if !(JOIN..=member.epoch).contains(&request.epoch) {
            return Err(HeartbeatError::FencedEpoch);
        }
        (member.expires_at, group.session_timeout) =
            (now.plus(timing.session_timeout), timing.session_timeout);
        member.silent_at = Some(now.plus(timing.silence()));
        if let Some(topics) = request.topics.as_ref().filter(|topics| **topics != member.topics) {
            (member.topics, member.subscribed_at) = (topics.clone(), wall);
        }
        let must_check = now.since(group.checked_at) >= CHECK_INTERVAL;
        if must_check {
            group.checked_at = now;
        }
        Ok(Some(Renewed {
            topics: member.topics.clone(),
            assigned: member.assigned.clone(),
            since: member.subscribed_at,
            must_check,
        }))
    }

    /// A member that has missed a response has an earlier epoch, and gets its assignment again.
    pub fn assign(
        &mut self,
        request: &ShareHeartbeat,
        assigned: Vec<AssignedTopic>,
        interval: Duration,
    ) -> Result<ShareHeartbeatResponse, HeartbeatError> {
        let group = self.groups.get_mut(&request.group).ok_or(HeartbeatError::UnknownMember)?;
        let member = group.members.get_mut(&request.member).ok_or(HeartbeatError::UnknownMember)?;
        if member.epoch == JOIN || member.assigned != assigned {
            group.epoch = group.epoch.saturating_add(1);
            (member.epoch, member.assigned) = (group.epoch, assigned);
        }
        let needs_assignment = request.epoch != member.epoch || request.topics.is_some();
        let assignment = needs_assignment.then(|| member.assigned.clone());
        Ok(ShareHeartbeatResponse { epoch: member.epoch, interval, assignment })
    }

    /// Removes a member whose first heartbeat has failed.
    pub fn abort_join(&mut self, request: &ShareHeartbeat) {
        if request.epoch == JOIN {
            self.remove(request);
        }
    }

    pub fn describe(&self, group: &GroupId) -> (i32, Vec<ShareMember>) {
        self.groups
            .get(group)
            .map(|group| (group.epoch, group.members.values().cloned().collect()))
            .unwrap_or_default()
    }

    /// Removes the expired members, and reports the silent ones. Those of a group that has another coordinator have not left it.
    pub fn expire(&mut self, now: Monotonic, is_coordinator: impl Fn(&GroupId) -> bool) {
        let mut departures = Vec::new();
        self.groups.retain(|id, group| {
            is_coordinator(id) && {
                let expired = group.members.extract_if(.., |_, member| member.expires_at <= now);
                departures.extend(expired.map(|(member, _)| Departure::of(id, member, now, Gone::Expired)));
                for member in group.members.values_mut() {
                    if member.silent_at.take_if(|at| *at <= now).is_some() {
                        departures.push(Departure::of(id, member.id.clone(), now, Gone::Expired));
                    }
                }
                if now >= group.list_at {
                    group.list_at = now.plus(group.session_timeout);
                    departures.push(Departure::of_all_except(id, group.members.keys()));
                }
                !group.members.is_empty()
            }
        });
        self.add_departures(departures);
    }

    pub fn add_departures(&mut self, departures: impl IntoIterator<Item = Departure>) {
        let room = MEMBERS_MAX.saturating_sub(self.departures.len());
        self.departures.extend(departures.into_iter().take(room));
    }

    /// Omits the members that have sent a heartbeat since.
    pub fn take_departures(&mut self) -> Vec<Departure> {
        let mut departures = std::mem::take(&mut self.departures);
        departures.retain(|left| {
            let group = self.groups.get(&left.group).zip(left.member.as_ref());
            group.is_none_or(|(group, (member, _))| {
                group.members.get(member).is_none_or(|of| of.silent_at.is_none())
            })
        });
        departures
    }

    fn remove(&mut self, request: &ShareHeartbeat) {
        if let Some(group) = self.groups.get_mut(&request.group) {
            group.members.remove(&request.member);
            if group.members.is_empty() {
                self.groups.remove(&request.group);
            }
        }
    }

    fn check_limits(&self, request: &ShareHeartbeat, reserve: &Reserve) -> Result<(), HeartbeatError> {
        let Some(topics) = &request.topics else {
            let missing = || {
                Error::invalid(
                    "subscribed_topic_names",
                    format_args!("absent"),
                    "a list of topics, to join the group",
                )
            };
            return if request.epoch == JOIN { Err(missing().into()) } else { Ok(()) };
        };
        if topics.len() > SUBSCRIPTION_MAX_TOPICS {
            let expected = format!("at most {SUBSCRIPTION_MAX_TOPICS} topics");
            return Err(Error::invalid("subscribed_topic_names", topics.len(), expected).into());
        }
        let others = self
            .groups
            .values()
            .flat_map(|group| group.members.values())
            .filter(|member| member.id != request.member);
        let (members, subscriptions) =
            others.fold((1, topics.len()), |(count, sum), member| (count + 1, sum + member.topics.len()));
        if members > reserve.capacity(MEMBERS_MAX) || subscriptions > reserve.capacity(SUBSCRIPTIONS_MAX) {
            return Err(HeartbeatError::Full);
        }
        let known = self.groups.get(&request.group).and_then(|group| group.members.get(&request.member));
        let admit = |name, used, max, size: fn(&ShareMember) -> usize| {
            let sizes = self
                .groups
                .iter()
                .map(|(id, group)| (id.as_str(), group.members.values().map(size).sum::<usize>()));
            let admitted = Table::new(name, used, max, sizes).admit(request.group.as_str(), reserve);
            admitted.map_err(|failure| HeartbeatError::Reserved(failure.message))
        };
        if known.is_none() {
            admit("share_members", members - 1, MEMBERS_MAX, |_| 1)?;
        }
        if known.is_none_or(|member| member.topics.len() < topics.len()) {
            admit("share_subscriptions", subscriptions - topics.len(), SUBSCRIPTIONS_MAX, |member| {
                member.topics.len()
            })?;
        }
        Ok(())
    }
}
