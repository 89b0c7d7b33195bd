//! Members: they join, heartbeat, get their assignment, acknowledge it, leave. All in one call, which is held
//! until there is a change to report.
//!
//! A heartbeat that changes nothing writes nothing: it moves a deadline in memory. The coordinator confirms its
//! leadership before it responds, or a member could keep partitions that a new coordinator has reassigned.

mod check;
mod disconnect;
mod hold;
mod routing;
mod step;

use super::lead::{look, precheck};
use super::memory::{LastSent, MemberKey, Timer};
use super::watch::rebalance_timeout;
use super::{Assigned, Assignment, Error, GroupCoordinator, Heartbeat, HeartbeatAnswer, Leave, Subscription};
use crate::context::Context;
use crate::forward::{Component, RequestError, Wire, declare_request};
use flotilla_machine::groups::{self as rules, Answer as Decided, Assignor, Cause, Command, Join, Refusal};
use flotilla_raft::Shard;
use flotilla_types::GroupEpoch;
use flotilla_types::error::Describe;
use std::time::Duration;
use step::Step;

pub(super) use check::check_subscription;
pub(crate) use disconnect::{Connections, Disconnected};

/// A static member without a heartbeat for so many intervals, and without a held one, may be replaced by
/// another process.
const SILENT_INTERVALS: u32 = 3;
/// How long a revocation may take where the member asks for no time.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(30);

declare_request! {
    type Heartbeat;
    wire: Wire::group("Heartbeat", "Heartbeat"),
    handle: |request, groups: &GroupCoordinator| -> HeartbeatAnswer { groups.heartbeat_here(request).await }
}

impl GroupCoordinator {
    pub async fn heartbeat(
        &self,
        context: &Context,
        mut heartbeat: Heartbeat,
    ) -> Result<HeartbeatAnswer, Error> {
        let client = self.watch_client(context, &mut heartbeat);
        let response = match check::check(&heartbeat) {
            Ok(()) => self.call_for(context, heartbeat).await,
            Err(error) => Err(error),
        };
        client.answered();
        self.counted_group(response)
    }

    async fn heartbeat_here(&self, heartbeat: Heartbeat) -> Result<HeartbeatAnswer, Error> {
        let shard = self.coordinator(&heartbeat.group)?;
        let (group, member) = (heartbeat.group.clone(), heartbeat.member.clone());
        let key = MemberKey { shard: shard.id(), group, member };
        if let Some(leave) = heartbeat.leave {
            return self.leave(&shard, &key, &heartbeat, leave).await;
        }
        let (start_at_end, supports_filter) = (heartbeat.start_at_end, heartbeat.filter.is_some());
        let mut response = if heartbeat.member_epoch == 0 {
            self.join(&shard, &key, &heartbeat, None).await?
        } else {
            let response = self.renew(&shard, &key, heartbeat).await?;
            self.confirm(&key.group, &shard).await?;
            response
        };
        if !supports_filter && let Some(Assignment { filter: Some(filter), .. }) = &response.assignment {
            return Err(Box::pin(self.evict_unfiltered(&shard, &key, filter)).await);
        }
        if response.assignment.is_some() {
            // Boxed, so that held heartbeats stay small.
            Box::pin(self.store_first_offsets(&shard, &key, &mut response, start_at_end)).await?;
        }
        Ok(response)
    }

    pub(super) async fn join(
        &self,
        shard: &Shard,
        key: &MemberKey,
        heartbeat: &Heartbeat,
        kafka: Option<rules::kafka::Profile>,
    ) -> Result<HeartbeatAnswer, Error> {
        let wanted = heartbeat
            .subscription
            .as_ref()
            .ok_or_else(|| Error::invalid("subscription", "", "required when joining"))?;
        let subscription = self.subscription(wanted)?;
        let metadata = self.topic_metadata(&subscription)?;
        self.check_name(shard, &key.group, super::instead::OF_JOIN).await?;
        let config = &self.config.groups;
        let patience = (config.reconnect_timeout, config.heartbeat_interval * SILENT_INTERVALS);
        // A delayed join would fence the member and free partitions that it still reads. A restarted client can wait.
        if self.local.memory.is_overtaken(key, heartbeat.number)
            && !self.local.memory.is_gone(key, self.clock.monotonic(), patience)
        {
            let why = format!("member {} is still sending heartbeats with higher numbers", key.member);
            return Err(Error::Loading { group: key.group.clone(), why });
        }
        let converts = kafka.is_some();
        if !converts && look(shard, |groups| groups.classic(&key.group).is_some())? {
            // Checked early, because the next steps would fail with a less specific error.
            Box::pin(self.confirm(&key.group, shard)).await?;
            precheck(shard, |groups| groups.check_server_assignment(&key.group))?;
        }
        Box::pin(self.check_join_filter(shard, &key.group, heartbeat.filter.as_ref())).await?;
        if heartbeat.start_at_end {
            Box::pin(self.store_end_offsets(shard, &key.group, &metadata)).await?;
        }
        let holder_gone = match &heartbeat.instance {
            None => false,
            Some(instance) => {
                let holder = look(shard, |groups| {
                    groups.get(&key.group).and_then(|group| group.instance(instance).cloned())
                })?;
                holder.is_some_and(|holder| {
                    let holder = MemberKey { shard: key.shard, group: key.group.clone(), member: holder };
                    self.local.memory.is_gone(&holder, self.clock.monotonic(), patience)
                })
            }
        };
        let join = Join {
            group: key.group.clone(),
            member: key.member.clone(),
            instance: heartbeat.instance.clone(),
            holder_gone,
            subscription,
            peer: heartbeat.peer.clone(),
            members_max: self.config.groups.members_max,
            metadata,
            now: self.clock.wall(),
        };
        let command = match kafka {
            Some(profile) => self.kafka_join_command(shard, join, profile)?,
            None => Command::Join(Box::new(join)),
        };
        // Before it is a member: its session then ends even if the client disconnects meanwhile.
        self.is_heard(key, heartbeat);
        let outcome = self.decide(&key.group, shard, command).await?;
        match outcome.answer {
            Ok(Decided::Member(assignment)) => self.tell(shard, key, *assignment),
            Ok(_) => Err(Error::unexpected("a join")),
            Err(refusal) => {
                let is_member = look(shard, |groups| {
                    groups.get(&key.group).is_some_and(|group| group.members().contains_key(&key.member))
                })?;
                if !is_member {
                    self.local.memory.forget(key);
                }
                if converts && matches!(refusal, Refusal::Classic(_) | Refusal::ProtocolMismatch { .. }) {
                    let why = "its classic members have changed during the join".to_owned();
                    return Err(Error::Loading { group: key.group.clone(), why });
                }
                Err(self.refused(refusal))
            }
        }
    }

    /// Why a client cannot join. Where another member has its instance id, it is told how long to retry: a
    /// holder that still heartbeats after that is alive.
    fn refused(&self, refusal: Refusal) -> Error {
        match refusal {
            Refusal::InstanceHeld { .. } => {
                let session = self.config.groups.session_timeout.as_millis();
                Error::remote(refusal.describe().with("timeout_ms", session))
            }
            refusal => Error::Rules(Box::new(refusal)),
        }
    }

    pub(super) async fn leave(
        &self,
        shard: &Shard,
        key: &MemberKey,
        heartbeat: &Heartbeat,
        leave: Leave,
    ) -> Result<HeartbeatAnswer, Error> {
        let temporary = leave == Leave::Temporarily;
        let command = Command::Leave {
            group: key.group.clone(),
            member: key.member.clone(),
            epoch: GroupEpoch(heartbeat.member_epoch),
            temporary,
            now: self.clock.wall(),
        };
        match self.decide(&key.group, shard, command).await?.answer {
            // A member that is already unknown has left.
            Ok(_) | Err(Refusal::MemberUnknown { .. } | Refusal::GroupUnknown { .. }) => {
                let stays = look(shard, |groups| {
                    groups.get(&key.group).is_some_and(|group| group.members().contains_key(&key.member))
                })?;
                if stays {
                    // It is expected back within a session from now.
                    self.is_heard(key, heartbeat);
                } else {
                    self.local.memory.forget(key);
                }
                Ok(self.answer(GroupEpoch(0), None, None))
            }
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }

    /// A heartbeat of a joined member: a new subscription, an acknowledgement, or only a renewal.
    async fn renew(
        &self,
        shard: &Shard,
        key: &MemberKey,
        heartbeat: Heartbeat,
    ) -> Result<HeartbeatAnswer, Error> {
        let arrived = self.clock.monotonic();
        let epoch = GroupEpoch(heartbeat.member_epoch);
        self.check_member(shard, key, epoch).await?;
        if self.local.memory.is_overtaken(key, heartbeat.number) {
            return Ok(self.answer(epoch, None, None));
        }
        self.local.memory.overtake(key, heartbeat.number);
        self.is_heard(key, &heartbeat);
        if let Some(wanted) = &heartbeat.subscription {
            let subscription = self.subscription(wanted)?;
            let differs = look(shard, |groups| {
                let member = groups.get(&key.group).and_then(|group| group.members().get(&key.member));
                member.is_none_or(|member| *member.subscription() != subscription)
            })?;
            if differs {
                let metadata = self.topic_metadata(&subscription)?;
                if heartbeat.start_at_end {
                    Box::pin(self.store_end_offsets(shard, &key.group, &metadata)).await?;
                }
                let (group, member, now) = (key.group.clone(), key.member.clone(), self.clock.wall());
                let command = Command::Resubscribe { group, member, epoch, subscription, metadata, now };
                return self.decided(shard, key, command).await;
            }
        }
        let last = self.local.memory.last_sent(key);
        let step = look(shard, |groups| self.step(groups, (key, last), &heartbeat))?;
        match step {
            Step::Acknowledge(command) => self.decided(shard, key, command).await,
            Step::Tell(assignment) => self.tell(shard, key, assignment),
            Step::Hold => {
                let most = self.config.groups.session_timeout / 3;
                let wait = heartbeat.max_wait.min(most);
                self.hold(shard, key, (epoch, heartbeat.number), arrived, wait).await
            }
        }
    }

    /// Applies a member's command and returns its assignment after it.
    pub(super) async fn decided(
        &self,
        shard: &Shard,
        key: &MemberKey,
        command: Command,
    ) -> Result<HeartbeatAnswer, Error> {
        let outcome = self.decide(&key.group, shard, command).await?;
        let has_released =
            outcome.changes.iter().any(|change| matches!(change.cause, Cause::Acknowledged(_)));
        match outcome.answer {
            Ok(Decided::Member(assignment)) => {
                if has_released && assignment.must_acknowledge {
                    self.restart_revocation(shard, key)?;
                }
                self.tell(shard, key, *assignment)
            }
            Ok(_) => Err(Error::unexpected("a heartbeat")),
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }

    /// A member has released the partitions that were revoked first. Those revoked since have their own time.
    fn restart_revocation(&self, shard: &Shard, key: &MemberKey) -> Result<(), Error> {
        let time = look(shard, |groups| {
            groups.get(&key.group).and_then(|group| group.members().get(&key.member)).map(rebalance_timeout)
        })?;
        if let Some(time) = time
            && self.local.memory.arm(Timer::Revocation(key.clone()), self.clock.monotonic().plus(time))
        {
            self.local.nudge();
        }
        Ok(())
    }

    /// Refuses unknown members and wrong epochs. A refusal costs a member all its partitions, so only a
    /// leader confirmed by a majority gives it.
    async fn check_member(&self, shard: &Shard, key: &MemberKey, epoch: GroupEpoch) -> Result<(), Error> {
        let check = || look(shard, |groups| groups.check(&key.group, &key.member, epoch).map(|_| ()));
        if check()?.is_ok() {
            return Ok(());
        }
        self.settled(&key.group, shard).await?;
        check()?.map_err(|refusal| Error::Rules(Box::new(refusal)))
    }

    /// Notes a heartbeat: the session counts from here.
    pub(super) fn is_heard(&self, key: &MemberKey, heartbeat: &Heartbeat) {
        let now = (self.clock.monotonic(), self.clock.wall());
        let session = self.config.groups.session_timeout;
        if self.local.memory.heard(key, (heartbeat.call, &heartbeat.peer), now, session) {
            self.local.nudge();
        }
        self.local.memory.record_heartbeat(key, heartbeat);
    }

    /// The answer that brings an assignment, remembered as told.
    pub(super) fn tell(
        &self,
        shard: &Shard,
        key: &MemberKey,
        assignment: rules::Assignment,
    ) -> Result<HeartbeatAnswer, Error> {
        let (paused, time, filter) = look(shard, |groups| {
            let group = groups.get(&key.group);
            let member = group.and_then(|group| group.members().get(&key.member));
            let filter = group.and_then(rules::Group::filter).map(str::to_owned);
            (group.is_some_and(|group| self.is_paused(group)), member.map(rebalance_timeout), filter)
        })?;
        self.local.memory.note_sent(key, LastSent { revision: assignment.revision, paused });
        if !assignment.must_acknowledge {
            self.local.memory.disarm(&Timer::Revocation(key.clone()));
        }
        // What it owns stays its own: it only has nothing to read meanwhile.
        let partitions = if paused { Vec::new() } else { assignment.partitions };
        let entries = partitions.into_iter().map(|p| Assigned {
            topic: p.topic,
            topic_id: p.topic_id,
            partition: p.partition,
            assignment_epoch: p.assignment_epoch.get(),
            committed: p.committed.map(flotilla_types::Offset::get),
            leader_epoch: p.leader_epoch.map(flotilla_types::Term::get),
        });
        let told =
            Assignment { group_epoch: assignment.group_epoch.get(), entries: entries.collect(), filter };
        Ok(self.answer(assignment.member_epoch, time, Some(told)))
    }

    /// Whether a group's members are to have nothing to read now.
    pub(super) fn is_paused(&self, group: &rules::Group) -> bool {
        group.paused_until().is_some_and(|until| until > self.clock.wall())
    }

    fn answer(
        &self,
        epoch: GroupEpoch,
        rebalance_timeout: Option<Duration>,
        assignment: Option<Assignment>,
    ) -> HeartbeatAnswer {
        HeartbeatAnswer {
            member_epoch: epoch.get(),
            heartbeat_interval: self.config.groups.heartbeat_interval,
            session_timeout: self.config.groups.session_timeout,
            rebalance_timeout,
            assignment,
        }
    }

    /// A subscription as the rules take it.
    pub(super) fn subscription(&self, wanted: &Subscription) -> Result<rules::Subscription, Error> {
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let assignor = some(&wanted.assignor).map(|name| Assignor::parse(&name)).transpose();
        let most = self.config.groups.rebalance_timeout_max;
        let time = wanted.rebalance_timeout.unwrap_or(REBALANCE_TIMEOUT).min(most);
        Ok(rules::Subscription {
            topics: wanted.topics.iter().cloned().collect(),
            pattern: some(&wanted.pattern),
            assignor: assignor.map_err(|refusal| Error::Rules(Box::new(refusal)))?,
            rack: some(&wanted.rack),
            rebalance_timeout_ms: time.as_millis() as u32,
            client: wanted.client_id.clone(),
        })
    }
}
