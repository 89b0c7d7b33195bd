//! Translates a Kafka member's heartbeat into the steps of a gRPC member.

use super::ownership::{Ownership, Step};
use super::{Heartbeat, HeartbeatResponse, Intent, Partitions};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::classic::{Error, MembershipError, member_id, sanitize};
use crate::groups::heartbeat::check_subscription;
use crate::groups::lead::{look, precheck};
use crate::groups::memory::{LastSent, MemberKey, Timer};
use crate::groups::{self, GroupCoordinator, HeartbeatAnswer, Subscription, prefix_of};
use flotilla_machine::groups::kafka::{Profile, Resubscribe};
use flotilla_machine::groups::{self as rules, Command, Member, Refusal};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::limits::NAME_MAX_LEN;
use flotilla_types::{Failure, GroupEpoch, MemberId, Permission, Reason, Resource};
use std::time::Duration;

/// A heartbeat that is being processed.
struct Call<'a> {
    groups: &'a GroupCoordinator,
    context: &'a Context,
    shard: &'a Shard,
    key: MemberKey,
    request: Heartbeat,
}

impl GroupCoordinator {
    pub async fn kafka_heartbeat(
        &self,
        context: &Context,
        request: Heartbeat,
    ) -> Result<HeartbeatResponse, Error> {
        let shard = self.coordinator(&request.group)?;
        // A deposed leader would keep a removed member consuming, or reject a member that joined elsewhere.
        self.confirm(&request.group, &shard).await?;
        let member = request.member.clone().unwrap_or_else(|| {
            MemberId::new(&member_id(&request.client_id, self.ticket(&shard)))
                .expect("the prefix is sanitized")
        });
        let key = MemberKey { shard: shard.id(), group: request.group.clone(), member };
        let call = Call { groups: self, context, shard: &shard, key, request };
        if call.request.intent != Intent::Join {
            call.check_identity()?;
        }
        let response = call.run().await;
        call.apply_session_timeout();
        // The conversion with `From` would drop the message, which this response can carry.
        response.map_err(|error| Error::Other(error.describe()))
    }
}

impl Call<'_> {
    fn check_identity(&self) -> Result<(), Error> {
        look(self.shard, |groups| -> Result<(), MembershipError> {
            let group = groups.get(&self.key.group).ok_or(MembershipError::UnknownMemberId)?;
            let (_, member) = group.identify(self.key.member.as_str(), self.request.instance.as_ref())?;
            let uses_protocol = member.kafka().is_some() && member.classic().is_none();
            uses_protocol.then_some(()).ok_or(MembershipError::UnknownMemberId)
        })??;
        Ok(())
    }

    /// The shared steps renew a session with the node's timeout, which the group may override.
    fn apply_session_timeout(&self) {
        let Some(timeout) = self.groups.configured_session_timeout(&self.key.group) else { return };
        let (memory, timer) = (&self.groups.local.memory, Timer::Session(self.key.clone()));
        if let Some(heard) = memory.heard_at(&self.key)
            && memory.is_armed(&timer)
            && memory.arm(timer, heard.plus(timeout))
        {
            self.groups.local.nudge();
        }
    }

    async fn run(&self) -> Result<HeartbeatResponse, groups::Error> {
        match self.request.intent {
            Intent::Join => self.join().await,
            Intent::Renew(epoch) => self.renew(epoch).await,
            Intent::Leave(leave) => {
                self.groups.leave(self.shard, &self.key, &self.native(None), leave).await?;
                Ok(self.response(None, None))
            }
        }
    }

    async fn join(&self) -> Result<HeartbeatResponse, groups::Error> {
        let client_id = sanitize(&self.request.client_id, NAME_MAX_LEN);
        let wanted = self.updated(Subscription { client_id, ..Subscription::default() });
        self.check(&wanted)?;
        precheck(self.shard, |groups| groups.check_unfiltered(&self.key.group))?;
        let profile = self.profile(&wanted.pattern)?;
        let joined =
            self.groups.join(self.shard, &self.key, &self.native(Some(wanted)), Some(profile)).await?;
        self.ownership(|ownership| *ownership = Ownership::joined())?;
        self.send(joined)
    }

    async fn renew(&self, epoch: GroupEpoch) -> Result<HeartbeatResponse, groups::Error> {
        let (mut member, mut current, mut paused) = self.member(epoch)?;
        self.groups.is_heard(&self.key, &self.native(None));
        if !self.ownership(|ownership| ownership.advance(epoch))? {
            let message = format!("member {} has already sent an epoch above {epoch}", self.key.member);
            return Err(groups::Error::remote(Failure::new(Reason::FencedMemberEpoch, message)));
        }
        let last_sent = self.groups.local.memory.last_sent(&self.key);
        if let Some(command) = self.resubscription(&member, epoch)? {
            self.groups.decided(self.shard, &self.key, command).await?;
            (member, current, paused) = self.member(epoch)?;
        }
        let revision = member.revision();
        match self.ownership(|ownership| ownership.step(&member, self.request.owned.as_ref()))? {
            Step::Release => {
                let command = Command::Acknowledge {
                    group: self.key.group.clone(),
                    member: self.key.member.clone(),
                    epoch: current,
                    revision,
                    owned: Partitions::new(),
                    now: self.groups.clock.wall(),
                };
                self.send(self.groups.decided(self.shard, &self.key, command).await?)
            }
            Step::RequestReport => {
                // After this error, clients keep their partitions and send all fields.
                let message = "the coordinator has changed; send a full heartbeat";
                Err(groups::Error::remote(Failure::new(Reason::NotCoordinator, message)))
            }
            Step::Renew if !paused && last_sent == Some(LastSent { revision, paused }) => {
                Ok(self.response(Some(current), None))
            }
            Step::Renew | Step::SendAssignment => {
                let assignment =
                    look(self.shard, |groups| groups.member_assignment(&self.key.group, &self.key.member))?;
                self.send(self.groups.tell(self.shard, &self.key, assignment.map_err(rejected)?)?)
            }
        }
    }

    /// Checks the epoch. Returns the member, its current epoch, and whether the group is paused.
    fn member(&self, epoch: GroupEpoch) -> Result<(Member, GroupEpoch, bool), groups::Error> {
        look(self.shard, |groups| {
            let (group, member) = groups.check(&self.key.group, &self.key.member, epoch).map_err(rejected)?;
            Ok((member.clone(), group.member_epoch(member), self.groups.is_paused(group)))
        })?
    }

    /// The command to propose if the subscription, or the part of it that the client may describe, has changed.
    fn resubscription(&self, member: &Member, epoch: GroupEpoch) -> Result<Option<Command>, groups::Error> {
        let previous = as_request(member.subscription());
        let wanted = self.updated(previous.clone());
        if wanted != previous {
            self.check(&wanted)?;
        }
        let (subscription, profile) = (self.groups.subscription(&wanted)?, self.profile(&wanted.pattern)?);
        if *member.subscription() == subscription && member.kafka() == Some(&profile) {
            return Ok(None);
        }
        let request = Resubscribe {
            group: self.key.group.clone(),
            member: self.key.member.clone(),
            epoch,
            metadata: self.groups.topic_metadata(&subscription)?,
            subscription,
            now: self.groups.clock.wall(),
        };
        Ok(Some(Command::KafkaResubscribe(Box::new(request), profile)))
    }

    fn check(&self, wanted: &Subscription) -> Result<(), groups::Error> {
        check_subscription(wanted)?;
        if wanted.pattern.is_empty() {
            return Ok(());
        }
        self.groups.local.check_matches(&wanted.pattern, &self.groups.routes(), |topic| {
            self.groups.may(self.context, Permission::Describe, &Resource::topic(topic.as_str()))
        })
    }

    /// Applies the fields that the request has.
    fn updated(&self, previous: Subscription) -> Subscription {
        let request = &self.request;
        Subscription {
            topics: request.topics.clone().unwrap_or(previous.topics),
            pattern: request.pattern.clone().unwrap_or(previous.pattern),
            assignor: request.assignor.clone().unwrap_or(previous.assignor),
            rack: request.rack.clone().unwrap_or(previous.rack),
            rebalance_timeout: request.rebalance_timeout.or(previous.rebalance_timeout),
            client_id: previous.client_id,
        }
    }

    /// As in Kafka, a pattern matches only topics that the client may describe.
    fn profile(&self, pattern: &str) -> Result<Profile, groups::Error> {
        let may_describe =
            |resource: &Resource<'_>| self.groups.may(self.context, Permission::Describe, resource);
        if pattern.is_empty() || may_describe(&Resource::topics(&prefix_of(pattern))) {
            return Ok(Profile::default());
        }
        self.groups.permit_list(self.context)?;
        let known =
            look(self.shard, |groups| groups.patterns().get(pattern).map(|known| known.topics.clone()))?;
        let mut visible = match known {
            Some(topics) => topics,
            None => self.groups.matching_topics(pattern, &self.groups.routes())?,
        };
        visible.retain(|topic| may_describe(&Resource::topic(topic.as_str())));
        Ok(Profile { visible: Some(visible) })
    }

    fn native(&self, subscription: Option<Subscription>) -> groups::Heartbeat {
        groups::Heartbeat {
            group: self.key.group.clone(),
            member: self.key.member.clone(),
            member_epoch: 0,
            instance: self.request.instance.clone(),
            subscription,
            owned: None,
            leave: None,
            max_wait: Duration::ZERO,
            peer: self.context.client.to_string(),
            call: None,
            unacknowledged: None,
            number: 0,
            start_at_end: false,
            filter: None,
        }
    }

    fn ownership<T>(&self, access: impl FnOnce(&mut Ownership) -> T) -> Result<T, groups::Error> {
        self.groups
            .local
            .memory
            .ownership(&self.key, access)
            .ok_or_else(|| self.groups.elsewhere(&self.key.group))
    }

    /// Converts a response with an assignment, and records that the client may receive it.
    fn send(&self, response: HeartbeatAnswer) -> Result<HeartbeatResponse, groups::Error> {
        let mut assignment = Partitions::new();
        for entry in response.assignment.into_iter().flat_map(|assignment| assignment.entries) {
            assignment.entry(entry.topic_id).or_default().insert(entry.partition);
        }
        self.ownership(|ownership| ownership.note_sent(&assignment))?;
        Ok(self.response(Some(GroupEpoch(response.member_epoch)), Some(assignment)))
    }

    fn response(&self, epoch: Option<GroupEpoch>, assignment: Option<Partitions>) -> HeartbeatResponse {
        let interval = self.groups.kafka_heartbeat_interval(&self.key.group);
        HeartbeatResponse { member: self.key.member.clone(), epoch, interval, assignment }
    }
}

fn as_request(stored: &rules::Subscription) -> Subscription {
    Subscription {
        topics: stored.topics.iter().cloned().collect(),
        pattern: stored.pattern.clone().unwrap_or_default(),
        assignor: stored.assignor.map_or("", rules::Assignor::name).to_owned(),
        rack: stored.rack.clone().unwrap_or_default(),
        rebalance_timeout: Some(Duration::from_millis(u64::from(stored.rebalance_timeout_ms))),
        client_id: stored.client.clone(),
    }
}

fn rejected(refusal: Refusal) -> groups::Error {
    groups::Error::Rules(Box::new(refusal))
}
