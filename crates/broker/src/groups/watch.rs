//! The task behind all groups of a node: takes coordinators over, ends sessions and revocations that are overdue,
//! tells of changes and of clients that have gone away. It sleeps until something changes or the first deadline comes.

use super::GroupCoordinator;
use super::lead::look;
use super::memory::{MemberKey, Timer};
use flotilla_machine::groups::{Answer, Cause, Command, GroupState, Member, MemberState, Overdue};
use flotilla_raft::Shard;
use flotilla_types::{GroupEpoch, GroupId, MemberId, Term};
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use std::time::Duration;

/// With nothing to do, it looks around this often all the same.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// Members that are proposed to be out at once.
const EXPIRED_AT_ONCE: usize = 64;
/// What could not be decided is tried again after this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

impl GroupCoordinator {
    pub(crate) async fn keep_groups(self: Arc<Self>) {
        loop {
            self.notice_coordinators();
            self.tell_changes();
            let gone = self.local.take_disconnected();
            if !gone.is_empty() {
                let coordinator = self.clone();
                self.background.spawn(async move { coordinator.tell_of_disconnected(gone).await });
            }
            let due = self.local.memory.due(self.clock.monotonic());
            if !due.is_empty() {
                // Their outcomes are not waited for: without a majority they would stop everything else.
                let coordinator = self.clone();
                self.background.spawn(async move { coordinator.expire(due).await });
            }
            let due = self.local.memory.due_classic(self.clock.monotonic());
            if !due.is_empty() {
                let coordinator = self.clone();
                self.background.spawn(async move { coordinator.expire_classic(due).await });
            }
            let next = self.local.memory.next_due();
            let wait = next.map_or(LOOK_EVERY, |at| at.since(self.clock.monotonic()).min(LOOK_EVERY));
            tokio::select! {
                () = self.local.work.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Takes over what this node leads since the last look, and lets go what it does not.
    pub(super) fn notice_coordinators(&self) {
        let routes = self.routes();
        for placed in &routes.coordinators {
            let _ = self.led_coordinator(placed.shard);
        }
    }

    /// A term of leadership begins: every member gets a full session, and every pending revocation its full
    /// time.
    pub(super) fn take_over(&self, shard: &Shard, term: Term) {
        // Noted from here on, so that nothing falls between this and the look.
        self.local.memory.begin(shard.id(), term);
        let now = self.clock.monotonic();
        let members = look(shard, |groups| {
            let mut members = Vec::new();
            let mut unsettled = Vec::new();
            for (id, group) in groups.iter() {
                if group.state() == GroupState::Reconciling {
                    unsettled.push(id.clone());
                }
                for (name, member) in group.members() {
                    let unrevoked = group.member_state(member) == MemberState::UnrevokedPartitions;
                    let time = unrevoked.then(|| rebalance_timeout(member));
                    let key = MemberKey { shard: shard.id(), group: id.clone(), member: name.clone() };
                    let is_configurable = member.kafka().is_some() && member.classic().is_none();
                    members.push((key, self.session_timeout(member), is_configurable, time));
                }
            }
            (members, unsettled)
        });
        let (members, unsettled) = members.unwrap_or_default();
        self.resume_rebalances(shard, unsettled);
        self.start_classic_timers(shard, None);
        tracing::info!(shard = %shard.id(), %term, members = members.len(), "became group coordinator");
        for (key, session, is_configurable, unrevoked) in members {
            let configured = is_configurable.then(|| self.configured_session_timeout(&key.group));
            let session = configured.flatten().unwrap_or(session);
            self.local.memory.expect(&key, now);
            self.local.memory.arm_if_absent(Timer::Session(key.clone()), now.plus(session));
            if let Some(time) = unrevoked {
                self.local.memory.arm_if_absent(Timer::Revocation(key), now.plus(time));
            }
        }
        self.local.nudge();
        self.topics_changed.notify_one();
    }

    /// Looks at members whose assignment changed, and tells of what changed in their groups.
    pub(super) fn tell_changes(&self) {
        let now = self.clock.monotonic();
        for key in self.local.memory.take_revised() {
            let Some(shard) = self.shard(key.shard) else { continue };
            let time = look(&shard, |groups| {
                let group = groups.get(&key.group)?;
                let member = group.members().get(&key.member)?;
                let unrevoked = group.member_state(member) == MemberState::UnrevokedPartitions;
                let session = member.classic().map(|_| self.session_timeout(member));
                Some((session, unrevoked.then(|| rebalance_timeout(member))))
            });
            // The members of a converted group have sent no request that would start their sessions.
            if let Ok(Some((Some(session), _))) = time {
                self.local.memory.arm_if_absent(Timer::Session(key.clone()), now.plus(session));
            }
            match time {
                // The first demand counts: others that come on top of it give no more time until the member has
                // released something.
                Ok(Some((_, Some(time)))) => {
                    self.local.memory.arm_if_absent(Timer::Revocation(key), now.plus(time));
                }
                Ok(Some((_, None))) => self.local.memory.disarm(&Timer::Revocation(key)),
                Ok(None) => self.local.memory.forget(&key),
                Err(_) => {}
            }
        }
        let (changes, dropped) = self.local.memory.take_changes();
        if dropped > 0 {
            self.metrics.group_events_dropped.inc_by(dropped);
        }
        for converted in changes.iter().filter(|changed| changed.change.cause == Cause::ProtocolChanged) {
            if let Some(shard) = self.shard(converted.shard) {
                self.start_classic_timers(&shard, Some(&converted.change.group));
            }
        }
        if !changes.is_empty() {
            self.report_changes(changes);
        }
    }

    /// A classic member has its own.
    pub(super) fn session_timeout(&self, member: &Member) -> Duration {
        let own = member
            .classic()
            .map(|session| Duration::from_millis(u64::from(session.profile.session_timeout_ms)));
        own.unwrap_or(self.config.groups.session_timeout)
    }

    pub(super) async fn expire(&self, due: Vec<Timer>) {
        stream::iter(due).for_each_concurrent(EXPIRED_AT_ONCE, |timer| self.expire_one(timer)).await;
    }

    async fn expire_one(&self, timer: Timer) {
        let key = timer.key().clone();
        let Some(shard) = self.led_coordinator(key.shard) else { return };
        let cause = match timer {
            // It was heard of in the very last moment.
            Timer::Session(_) if self.local.memory.is_armed(&timer) => return,
            Timer::Session(_) => Overdue::Session,
            Timer::Revocation(_) => Overdue::Revocation,
        };
        let overdue = look(&shard, |groups| {
            let group = groups.get(&key.group)?;
            let member = group.members().get(&key.member)?;
            let state = group.member_state(member);
            let counts = cause == Overdue::Session || state == MemberState::UnrevokedPartitions;
            counts.then(|| group.member_epoch(member))
        });
        let Ok(Some(epoch)) = overdue else {
            if cause == Overdue::Session {
                self.local.memory.forget(&key);
            }
            return;
        };
        match self.expire_member(&shard, &key.group, &key.member, epoch, cause).await {
            Ok(true) => self.local.memory.forget(&key),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(group = %key.group, member = %key.member, %error, "cannot remove the member yet");
                if self.local.memory.arm_if_absent(timer, self.clock.monotonic().plus(AGAIN_AFTER)) {
                    self.local.nudge();
                }
            }
        }
    }

    /// Whether the member is out now.
    async fn expire_member(
        &self,
        shard: &Shard,
        group: &GroupId,
        member: &MemberId,
        epoch: GroupEpoch,
        cause: Overdue,
    ) -> Result<bool, super::Error> {
        let now = self.clock.wall();
        let command = Command::Expire { group: group.clone(), member: member.clone(), epoch, cause, now };
        match self.decide(group, shard, command).await?.answer {
            Ok(Answer::NotOverdue) => Ok(false),
            // Also where it is no member any more.
            Ok(_) | Err(_) => Ok(true),
        }
    }
}

/// How long a member may take to give partitions up. The bound was kept when it joined.
pub(super) fn rebalance_timeout(member: &Member) -> Duration {
    Duration::from_millis(u64::from(member.subscription().rebalance_timeout_ms))
}
