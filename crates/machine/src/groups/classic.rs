//! Kafka's classic group protocol. The members elect a leader, which computes the assignment.
//!
//! The rules follow Kafka's `GroupMetadataManager`. Every join, sync, leave and timeout is a command. A request that
//! has to wait leaves its [`Ticket`] in the state, and the command that completes it returns the [`Response`]. The
//! coordinator's leader only delivers responses and runs the timers in [`Effects`].
//!
//! Protocol metadata and assignments are opaque bytes here.
//!
//! Kafka stores only the finished generation. Replicating each step costs two log entries per member and rebalance. In
//! return, commits are fenced in log order, and a new leader continues a rebalance in any phase. Only the leader decodes the
//! `consumer` protocol, so a change to that decoder cannot make replicas diverge. Classic members would ignore a seek, a
//! pause or a filter, so these are rejected.

mod commit;
mod consumer;
mod join;
mod limits;
mod rebalance;
mod request;
mod response;
mod rows;
mod state;

pub(super) use consumer::encode_stored_assignment;
pub use consumer::{CONSUMER, encode_assignment, encode_subscription};
pub use limits::{COORDINATOR_MAX_BYTES, GROUP_MAX_BYTES, MEMBER_MAX_BYTES, PROTOCOLS_MAX, SYNC_MAX_BYTES};
pub use request::{Commit, Identity, Join, JoinAs, PendingCommit, Request, SyncGroup, Ticket, Timeout};
pub use response::{Effects, Error, Joined, JoinedMember, Response, Synced};
pub use state::{Classic, Member, Profile, State};

pub(super) use rows::{delete_rows, write_changes};

use super::{Answer, Change, Group, Groups, Refusal, Step};
use crate::row::{self, RowKind};
use flotilla_types::{GroupEpoch, GroupId, TimestampMs};
use rebalance::Transition;

impl Group {
    /// The classic membership, if the group's current or most recent members use that protocol.
    pub fn classic(&self) -> Option<&Classic> {
        self.classic.as_deref()
    }

    pub fn has_classic_members(&self) -> bool {
        self.classic().is_some_and(|classic| !classic.members.is_empty())
    }

    /// The number of members of either protocol.
    pub fn member_count(&self) -> usize {
        self.classic().map_or(self.members.len(), |classic| classic.members.len())
    }
}

impl Groups {
    pub fn classic(&self, id: &GroupId) -> Option<&Classic> {
        self.all.get(id)?.classic()
    }

    /// Rejects an operation that classic members would ignore. `operation` is a verb phrase.
    pub fn check_no_classic_members(&self, id: &GroupId, operation: &'static str) -> Result<(), Refusal> {
        if self.all.get(id).is_some_and(Group::has_classic_members) {
            return Err(Refusal::ClassicMembers { group: id.clone(), operation });
        }
        Ok(())
    }

    /// Rejects a member that needs server-side assignment while the group has classic members.
    pub fn check_server_assignment(&self, id: &GroupId) -> Result<(), Refusal> {
        if self.all.get(id).is_some_and(Group::has_classic_members) {
            let why = "its members use Kafka's classic protocol; stop them, or use another group id";
            return Err(Refusal::ProtocolMismatch { group: id.clone(), why });
        }
        Ok(())
    }

    pub(super) fn apply_classic(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        request.check()?;
        match request {
            Request::Join(join) => {
                self.check_classic_join(id, step.now)?;
                self.transition(step, id, |next| next.join(join))
            }
            Request::Commit(commit) => self.commit_classic(step, id, commit),
            // The group was converted after the leader had read it.
            Request::Sync(_) if self.all.get(id).is_some_and(Group::is_mixed) => {
                Err(Error::RebalanceInProgress.into())
            }
            _ if self.classic(id).is_none() => Err(Error::UnknownMemberId.into()),
            Request::Sync(sync) => self.transition(step, id, |next| next.sync(sync)),
            Request::Leave(members) => self.transition(step, id, |next| {
                next.leave(members);
                Ok(())
            }),
            Request::Expire(timeout) => self.transition(step, id, |next| {
                next.expire(timeout);
                Ok(())
            }),
            Request::ExpireTopics { generation, subscribed, retention_ms } => {
                let current = self.classic(id).map(|classic| (classic.state(), classic.generation()));
                if current != Some((State::Stable, *generation)) {
                    return Ok(Answer::OffsetsExpired { groups: 0, offsets: 0, more: false });
                }
                Ok(self.expire_topics_of(step, id, subscribed, *retention_ms))
            }
        }
    }

    fn check_classic_join(&self, id: &GroupId, now: TimestampMs) -> Result<(), Refusal> {
        let Some(group) = self.all.get(id) else { return self.check_new_group() };
        if !group.members.is_empty() {
            let why = "its members do not use Kafka's classic protocol; stop them, or use another group id";
            return Err(Refusal::ProtocolMismatch { group: id.clone(), why });
        }
        self.check_unpaused(id, now)?;
        self.check_unfiltered(id)
    }

    /// Rejects a classic member while the group is paused.
    pub(super) fn check_unpaused(&self, id: &GroupId, now: TimestampMs) -> Result<(), Refusal> {
        if self.all.get(id).and_then(Group::paused_until).is_some_and(|until| until > now) {
            let why = "it is paused, which Kafka's classic protocol does not support; resume it";
            return Err(Refusal::ProtocolMismatch { group: id.clone(), why });
        }
        Ok(())
    }

    /// Applies `change` to a copy of the membership, so that a rejected request has no effect. The rows and timers to
    /// update are derived from the difference.
    fn transition(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        change: impl FnOnce(&mut Transition) -> Result<(), Error>,
    ) -> Result<Answer, Refusal> {
        let mut next = Transition::new(self.classic(id).cloned().unwrap_or_default());
        change(&mut next)?;
        let Transition { group: mut after, responses, left, cause, starts_rebalance } = next;
        after.measure();
        self.check_classic_size(id, after.bytes)?;

        let group = self.all.entry(id.clone()).or_insert_with(|| Group::after(*step.last_epoch));
        let before = group.classic.take();
        rows::write_changes(id, before.as_deref(), &after, step.changes);
        let before = before.unwrap_or_default();
        let (old, new) = (before.timeouts(), after.timeouts());
        let stopped = old.keys().filter(|timeout| !new.contains_key(*timeout)).cloned().collect();
        let started = new.into_iter().filter(|(timeout, _)| !old.contains_key(timeout)).collect();
        let removed = before.members.keys().filter(|id| !after.members.contains_key(*id)).cloned().collect();
        let has_changed = before.head != after.head || before.members.keys().ne(after.members.keys());

        let head = group.head.clone();
        group.head.epoch = GroupEpoch(head.epoch.get().saturating_add(u64::from(starts_rebalance)));
        group.head.empty_since = after.members.is_empty().then(|| head.empty_since.unwrap_or(step.now));
        if group.head != head {
            row::put(step.changes, RowKind::Group, id.as_str().as_bytes(), &group.head);
        }
        group.classic = Some(Box::new(after));
        step.events.extend(cause.filter(|_| has_changed).map(|cause| Change {
            group: id.clone(),
            epoch: group.epoch(),
            cause,
            state: group.state(),
            moved: Vec::new(),
            revised: Vec::new(),
            removed,
        }));
        Ok(Answer::Classic(Box::new(Effects { group: id.clone(), responses, left, started, stopped })))
    }
}
