//! The phases of a rebalance, and the syncs, leaves and timeouts that advance them.

use super::request::{SyncGroup, Ticket, Timeout};
use super::response::{Error, Response, Synced};
use super::state::{Classic, Member, State};
use crate::groups::{Cause, Overdue};
use flotilla_types::{InstanceId, MemberId};
use std::sync::Arc;

/// A membership while one request is applied to it.
pub(super) struct Transition {
    pub group: Classic,
    pub responses: Vec<(Ticket, Response)>,
    pub left: Vec<Result<(), Error>>,
    pub cause: Option<Cause>,
    pub starts_rebalance: bool,
}

impl Transition {
    pub fn new(group: Classic) -> Self {
        Self { group, responses: Vec::new(), left: Vec::new(), cause: None, starts_rebalance: false }
    }

    pub fn sync(&mut self, sync: &SyncGroup) -> Result<(), Error> {
        let id = self.group.check(&sync.identity)?.0.clone();
        if sync.protocol_type.as_deref().is_some_and(|name| name != self.group.protocol_type())
            || sync.protocol.as_deref().is_some_and(|name| name != self.group.protocol())
        {
            return Err(Error::InconsistentGroupProtocol);
        }
        if self.group.state() == State::PreparingRebalance {
            return Err(Error::RebalanceInProgress);
        }
        self.wait(&id, sync.ticket);
        if let Some(member) = self.group.members.get_mut(&id) {
            member.progress.has_synced = true;
        }
        if self.group.state() == State::CompletingRebalance {
            if !self.group.is_leader(&id) {
                return Ok(());
            }
            for (id, member) in &mut self.group.members {
                member.assignment = Arc::new(sync.assignments.get(id).cloned().unwrap_or_default());
            }
            self.group.head.state = State::Stable;
            self.cause = Some(Cause::Acknowledged(id));
        }
        for member in self.group.members.values_mut() {
            let Some(ticket) = member.progress.waiting.take() else { continue };
            let synced = Synced {
                protocol_type: self.group.head.protocol_type.clone(),
                protocol: self.group.head.protocol.clone(),
                assignment: member.assignment().clone(),
            };
            self.responses.push((ticket, Response::Synced(synced)));
        }
        Ok(())
    }

    pub fn leave(&mut self, members: &[(String, Option<InstanceId>)]) {
        for (member, instance) in members {
            let found = match (instance, self.group.reserved.get_key_value(member.as_str())) {
                (_, Some((id, _))) => Ok(id),
                (Some(instance), _) if member.is_empty() => {
                    self.group.holder(instance).ok_or(Error::UnknownMemberId)
                }
                _ => self.group.find(member, instance.as_ref()).map(|(id, _)| id),
            };
            let result = found.cloned().map(|id| self.remove(&id, Cause::Left(id.clone())));
            self.left.push(result);
        }
        self.complete_join_if_ready();
    }

    pub fn expire(&mut self, timeout: &Timeout) {
        if self.group.timeout_ms(timeout).is_none() {
            return;
        }
        let (expired, overdue) = match timeout {
            Timeout::Session(id) => (vec![id.clone()], Overdue::Session),
            // A static member that has not joined remains until its session expires.
            Timeout::Join(_) => (
                self.select(|member| !member.is_waiting() && member.profile.instance.is_none()),
                Overdue::Revocation,
            ),
            Timeout::Sync(_) => (self.select(|member| !member.progress.has_synced), Overdue::Revocation),
        };
        for id in expired {
            self.remove(&id, Cause::Expired(id.clone(), overdue));
        }
        if matches!(timeout, Timeout::Join(_)) {
            self.complete_join();
        } else {
            self.complete_join_if_ready();
        }
    }

    /// Starts the join phase, unless it is in progress.
    pub fn prepare_rebalance(&mut self) {
        if self.group.state() == State::PreparingRebalance {
            return;
        }
        for id in self.select(Member::is_waiting) {
            self.respond(&id, Response::Failed(Error::RebalanceInProgress));
        }
        self.group.head.state = State::PreparingRebalance;
        self.starts_rebalance = true;
    }

    /// Also waits for reserved member ids, so that clients that start together join the same generation.
    pub fn complete_join_if_ready(&mut self) {
        let Classic { members, reserved, .. } = &self.group;
        let is_ready =
            members.is_empty() || (reserved.is_empty() && members.values().all(Member::is_waiting));
        if is_ready && self.group.state() == State::PreparingRebalance {
            self.complete_join();
        }
    }

    /// Starts the next generation, unless none of the remaining members has joined and can lead it.
    fn complete_join(&mut self) {
        let joined = self.select(Member::is_waiting);
        let group = &mut self.group;
        if joined.is_empty() && !group.members.is_empty() {
            return;
        }
        group.head.leader = joined.iter().find(|id| group.is_leader(id)).or(joined.first()).cloned();
        group.head.protocol = group.elect_protocol().map(str::to_owned).unwrap_or_default();
        group.head.generation = group.head.generation.checked_add(1).unwrap_or(1);
        group.head.state = if joined.is_empty() { State::Empty } else { State::CompletingRebalance };
        for member in group.members.values_mut() {
            member.progress.has_synced = false;
        }
        for id in joined {
            self.respond(&id, Response::Joined(self.group.joined(&id)));
        }
    }

    /// Registers a member's request. It replaces an earlier one, which the client has abandoned.
    pub fn wait(&mut self, id: &MemberId, ticket: Ticket) {
        self.respond(id, Response::Failed(Error::RebalanceInProgress));
        if let Some(member) = self.group.members.get_mut(id) {
            member.progress.waiting = Some(ticket);
        }
    }

    /// Completes a member's waiting request, if it has one.
    pub fn respond(&mut self, id: &MemberId, response: Response) {
        let ticket = self.group.members.get_mut(id).and_then(|member| member.progress.waiting.take());
        self.responses.extend(ticket.map(|ticket| (ticket, response)));
    }

    /// Removes a member or a reserved member id.
    fn remove(&mut self, id: &MemberId, cause: Cause) {
        self.respond(id, Response::Failed(Error::UnknownMemberId));
        self.group.reserved.remove(id);
        if self.group.members.remove(id).is_some() {
            self.cause.get_or_insert(cause);
            self.prepare_rebalance();
        }
    }

    fn select(&self, matches: impl Fn(&Member) -> bool) -> Vec<MemberId> {
        self.group.members.iter().filter(|(_, member)| matches(member)).map(|(id, _)| id.clone()).collect()
    }
}
