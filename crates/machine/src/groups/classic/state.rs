//! The replicated membership of a classic group.

use super::consumer::CONSUMER;
use super::request::{Identity, Ticket, Timeout};
use super::response::Error;
use crate::encoding::Variants;
use bytes::Bytes;
use flotilla_types::{InstanceId, MemberId};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Classic {
    pub(super) head: Head,
    pub(super) members: BTreeMap<MemberId, Member>,
    /// Member ids that were issued and have not joined yet (KIP-394), with their session timeouts in milliseconds.
    pub(super) reserved: BTreeMap<MemberId, u32>,
    /// The size that counts against the limits. Derived from the members.
    pub(super) bytes: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub state: State,
    pub generation: i32,
    /// Set by the first member, and kept when the group becomes empty.
    pub protocol_type: String,
    /// The protocol that was elected for this generation.
    pub protocol: String,
    pub leader: Option<MemberId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Variants)]
#[repr(u8)]
pub enum State {
    #[default]
    Empty = 0,
    /// Waiting for all members to join.
    PreparingRebalance = 1,
    /// Waiting for the leader's assignment.
    CompletingRebalance = 2,
    Stable = 3,
}

/// Each field has its own row. Comparing two copies of an `Arc` does not read its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub(super) profile: Arc<Profile>,
    pub(super) progress: Progress,
    pub(super) assignment: Arc<Bytes>,
}

/// What a member specifies when it joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    pub instance: Option<InstanceId>,
    pub client_id: String,
    /// The client's address.
    pub peer: String,
    pub session_timeout_ms: u32,
    pub rebalance_timeout_ms: u32,
    /// Names and metadata, in order of preference.
    pub protocols: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// A join in [`State::PreparingRebalance`], or a sync in [`State::CompletingRebalance`].
    pub waiting: Option<Ticket>,
    /// Whether the member has sent a sync in this generation.
    pub has_synced: bool,
}

impl Classic {
    /// A group of consumers with their most recent assignments, which must all join again.
    pub(in crate::groups) fn rebalancing(
        generation: i32,
        members: impl Iterator<Item = (MemberId, Arc<Profile>, Bytes)>,
    ) -> Self {
        let members = members.map(|(id, profile, assignment)| {
            (id, Member { profile, progress: Progress::default(), assignment: Arc::new(assignment) })
        });
        let mut group = Self { members: members.collect(), ..Self::default() };
        group.head = Head {
            state: State::PreparingRebalance,
            generation,
            protocol_type: CONSUMER.to_owned(),
            protocol: String::new(),
            leader: group.members.keys().next().cloned(),
        };
        group.head.protocol = group.elect_protocol().map(str::to_owned).unwrap_or_default();
        group.measure();
        group
    }

    pub fn state(&self) -> State {
        self.head.state
    }

    /// The size that counts against the limits.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn generation(&self) -> i32 {
        self.head.generation
    }

    pub fn protocol_type(&self) -> &str {
        &self.head.protocol_type
    }

    /// Empty if the current generation has no members.
    pub fn protocol(&self) -> &str {
        &self.head.protocol
    }

    pub fn members(&self) -> &BTreeMap<MemberId, Member> {
        &self.members
    }

    /// Finds a member of the current generation.
    pub fn check(&self, identity: &Identity) -> Result<(&MemberId, &Member), Error> {
        let found = self.find(&identity.member, identity.instance.as_ref())?;
        if identity.generation == self.head.generation { Ok(found) } else { Err(Error::IllegalGeneration) }
    }

    /// Whether the group has neither members nor reserved ids.
    pub fn is_vacant(&self) -> bool {
        self.members.is_empty() && self.reserved.is_empty()
    }

    /// The members that a rebalance is waiting for.
    pub fn blockers(&self) -> impl Iterator<Item = &MemberId> {
        let blockers = self.members.iter().filter(|(id, member)| match self.head.state {
            State::PreparingRebalance => !member.is_waiting(),
            State::CompletingRebalance => self.is_leader(id),
            State::Empty | State::Stable => false,
        });
        blockers.map(|(id, _)| id)
    }

    /// The timers that must be running, with their durations in milliseconds.
    pub fn timeouts(&self) -> BTreeMap<Timeout, u32> {
        let sessions = self.members.keys().chain(self.reserved.keys()).cloned().map(Timeout::Session);
        let all = sessions.chain([Timeout::Join(self.head.generation), Timeout::Sync(self.head.generation)]);
        all.filter_map(|timeout| self.timeout_ms(&timeout).map(|ms| (timeout, ms))).collect()
    }

    /// The duration of a timer, or `None` if it does not apply in the current state.
    pub fn timeout_ms(&self, timeout: &Timeout) -> Option<u32> {
        let is_preparing = self.head.state == State::PreparingRebalance;
        let applies = match timeout {
            Timeout::Session(id) => {
                // A member cannot send heartbeats while its connection waits for a response.
                let member = self.members.get(id).filter(|member| !member.is_waiting());
                let session = member.map(|member| member.profile.session_timeout_ms);
                return session.or_else(|| self.reserved.get(id).copied());
            }
            Timeout::Join(generation) => is_preparing && *generation == self.head.generation,
            Timeout::Sync(generation) => {
                !is_preparing
                    && *generation == self.head.generation
                    && self.members.values().any(|member| !member.progress.has_synced)
            }
        };
        self.members.values().map(|member| member.profile.rebalance_timeout_ms).max().filter(|_| applies)
    }

    pub(super) fn find(
        &self,
        id: &str,
        instance: Option<&InstanceId>,
    ) -> Result<(&MemberId, &Member), Error> {
        let found = self.members.get_key_value(id);
        let Some(instance) = instance else { return found.ok_or(Error::UnknownMemberId) };
        found.filter(|(_, member)| member.profile.instance.as_ref() == Some(instance)).ok_or_else(|| {
            if self.holder(instance).is_some() { Error::FencedInstanceId } else { Error::UnknownMemberId }
        })
    }

    /// The static member with this instance id.
    pub(in crate::groups) fn holder(&self, instance: &InstanceId) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.profile.instance.as_ref() == Some(instance)).map(|(id, _)| id)
    }

    pub(super) fn is_leader(&self, id: &MemberId) -> bool {
        self.head.leader.as_ref() == Some(id)
    }

    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.members.values().all(|member| member.metadata(protocol).is_some())
    }

    /// Each member votes for the first of its protocols that all members support. The leader's order breaks a tie.
    pub(super) fn elect_protocol(&self) -> Option<&str> {
        let leader = self.members.get(self.head.leader.as_ref()?)?;
        let candidates: Vec<&str> = leader.protocols().filter(|name| self.all_support(name)).collect();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(name) = member.protocols().find(|name| candidates.contains(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        candidates.into_iter().rev().max_by_key(|name| votes.get(name).copied())
    }
}

impl Member {
    pub(super) fn new(profile: Profile) -> Self {
        Self { profile: Arc::new(profile), progress: Progress::default(), assignment: Arc::default() }
    }

    pub fn profile(&self) -> &Profile {
        &self.profile
    }

    /// The most recent assignment. During a rebalance, it belongs to an earlier generation.
    pub fn assignment(&self) -> &Bytes {
        &self.assignment
    }

    /// Whether the member is waiting for the response to a join or a sync.
    pub fn is_waiting(&self) -> bool {
        self.progress.waiting.is_some()
    }

    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.profile.metadata(protocol)
    }

    fn protocols(&self) -> impl Iterator<Item = &str> {
        self.profile.protocols.iter().map(|(name, _)| name.as_str())
    }
}

impl Profile {
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }
}

impl State {
    /// The name in Kafka's API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}
