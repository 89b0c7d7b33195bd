//! A client that goes away while its heartbeat is held, or whose connection closes between two heartbeats: its process has
//! died, or it has closed the connection or the call. The node that took the call tells the member's coordinator, which
//! gives the member `reconnect_timeout` to be heard of again, instead of its whole session. Between two heartbeats it may
//! take a `heartbeat_interval` more: a client may use a connection for each.
//!
//! If the coordinator moves, its next leader does not know that the client is gone. So the node that took the call tells
//! each new leader, until one had the time to remove the member, or says that the member was heard of since.
//!
//! Only that node can tell. For the coordinator, a call that was passed on also breaks off when the node in between dies
//! or is cut off, and then the client lives. The coordinator therefore ignores a broken call. If the notification
//! is lost, the member's session expires normally.

use super::super::lead::look;
use super::super::memory::{CallId, MemberKey};
use super::super::{Error, GroupCoordinator, Heartbeat, Local};
use crate::context::Context;
use crate::forward::{Component, Wire, declare_request};
use flotilla_machine::groups::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, MemberId, Monotonic, NodeId, Reason, Term};
use futures::future;
use futures::stream::{self, StreamExt};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Maximum number of queued notifications. Further members are removed when their sessions expire.
const WAITING_MAX: usize = 16 * 1024;
/// Members that coordinators are told of at once.
const TOLD_AT_ONCE: usize = 64;
/// A call that ends this close to its deadline has timed out, on the client's clock or on this node's.
const TIMED_OUT_WITHIN: Duration = Duration::from_millis(500);

/// A member whose client did not wait for the answer to a heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Disconnected {
    group: GroupId,
    member: MemberId,
    call: CallId,
    /// The call named an instance: the member's partitions wait for its whole session.
    is_static: bool,
    /// The call was answered, and the next one had not come yet.
    #[serde(default)]
    is_between: bool,
}

declare_request! {
    type Disconnected;
    wire: Wire::group("Disconnected", "Noted"),
    handle: |request, groups: &GroupCoordinator| -> () { groups.disconnected_here(&request) }
}

/// The coordinator's leader that was told of a disconnected member, and when.
#[derive(Clone, Debug)]
struct Told {
    leader: (NodeId, Term),
    at: Monotonic,
}

/// Members by the address of the client that sent their last heartbeat here.
pub(crate) type Connections = HashMap<Arc<str>, HashMap<(GroupId, MemberId), Disconnected>>;

/// Connections whose members are remembered; those of more are left to the sessions.
const CONNECTIONS_MAX: usize = 16 * 1024;

/// A client that waits for the answer to a heartbeat. Dropped before the answer is there, it has gone away.
pub(super) struct Client<'a> {
    coordinator: &'a GroupCoordinator,
    /// Sent to the coordinator on drop; `None` after the response.
    notification: Option<Disconnected>,
    /// A member that leaves says so itself.
    leaves: bool,
    address: Arc<str>,
    deadline: Option<Monotonic>,
}

impl Client<'_> {
    /// Records that the response is ready. From now on, closing the connection reports the member as disconnected.
    pub(super) fn answered(mut self) {
        let Some(notification) = self.notification.take() else { return };
        let mut connections = self.coordinator.local.connections.lock();
        let key = (notification.group.clone(), notification.member.clone());
        if !self.leaves {
            if connections.len() < CONNECTIONS_MAX || connections.contains_key(&self.address) {
                let notification = Disconnected { is_between: true, ..notification };
                connections.entry(Arc::clone(&self.address)).or_default().insert(key, notification);
            }
        } else if let Some(members) = connections.get_mut(&self.address) {
            members.remove(&key);
        }
    }
}

impl Drop for Client<'_> {
    fn drop(&mut self) {
        let Some(notification) = self.notification.take().filter(|_| !self.leaves) else { return };
        let now = self.coordinator.clock.monotonic();
        let has_timed_out = self.deadline.is_some_and(|deadline| deadline.since(now) < TIMED_OUT_WITHIN);
        // A node that stops closes its connections itself.
        if !has_timed_out && !self.coordinator.is_draining() {
            self.coordinator.local.note_disconnected(notification);
        }
    }
}

impl Local {
    fn note_disconnected(&self, notification: Disconnected) {
        let mut waiting = self.disconnected.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push(notification);
        }
        drop(waiting);
        self.nudge();
    }

    /// Takes the members whose clients have gone away since the last time.
    pub(in crate::groups) fn take_disconnected(&self) -> Vec<Disconnected> {
        std::mem::take(&mut *self.disconnected.lock())
    }
}

impl GroupCoordinator {
    /// Numbers a heartbeat, and notices if its client goes away. A member that leaves says so itself.
    pub(super) fn watch_client(&self, context: &Context, heartbeat: &mut Heartbeat) -> Client<'_> {
        let call = (self.info.id, self.local.calls.fetch_add(1, Relaxed));
        heartbeat.call = Some(call);
        let notification = Disconnected {
            group: heartbeat.group.clone(),
            member: heartbeat.member.clone(),
            call,
            is_static: heartbeat.instance.is_some(),
            is_between: false,
        };
        Client {
            coordinator: self,
            notification: Some(notification),
            leaves: heartbeat.leave.is_some(),
            address: Arc::clone(&context.client),
            deadline: context.deadline,
        }
    }

    pub fn client_closed(&self, address: &str) {
        let members = self.local.connections.lock().remove(address);
        // A node that stops closes its connections itself.
        if !self.is_draining() {
            members
                .into_iter()
                .flatten()
                .for_each(|(_, notification)| self.local.note_disconnected(notification));
        }
    }

    /// Tells the coordinators of these members that their clients have gone away, and again where a coordinator moves
    /// before it can have removed the member.
    pub(in crate::groups) async fn tell_of_disconnected(&self, gone: Vec<Disconnected>) {
        let ends = self.clock.monotonic().plus(self.config.groups.session_timeout);
        let mut moves = self.watch_routes();
        let mut left: Vec<_> = gone.into_iter().map(|notification| (notification, None)).collect();
        while !left.is_empty() && self.clock.monotonic() < ends {
            moves.mark_unchanged();
            let told =
                stream::iter(left).map(|(notification, told)| self.tell_coordinator(notification, told));
            left = told.buffer_unordered(TOLD_AT_ONCE).filter_map(future::ready).collect().await;
            // A change may have come before it can be seen here, so there is a look without one too.
            let _ = tokio::time::timeout(self.config.groups.heartbeat_interval, moves.changed()).await;
        }
    }

    /// Gives back what must still be told if the coordinator moves, and who was told.
    async fn tell_coordinator(
        &self,
        mut notification: Disconnected,
        told: Option<Told>,
    ) -> Option<(Disconnected, Option<Told>)> {
        let routes = self.routes();
        let leader = routes.coordinator_of(&notification.group).and_then(|placed| self.leadership_of(placed));
        let Some(leader) = leader else { return Some((notification, told)) };
        let now = self.clock.monotonic();
        if let Some(told) = told.as_ref().filter(|told| told.leader == leader) {
            let config = &self.config.groups;
            let is_over = now.since(told.at) > config.reconnect_timeout + config.heartbeat_interval * 2;
            return (!is_over).then(|| (notification, Some(told.clone())));
        }
        // The client, if it lives, may have sent its last heartbeat to the earlier leader.
        notification.is_between |= told.is_some();
        match self.send(leader.0, notification.clone()).await {
            Ok(()) => Some((notification, Some(Told { leader, at: now }))),
            Err(error) if error.describe().reason == Reason::UnknownMemberId => None,
            Err(error) => {
                let (member, node) = (&notification.member, leader.0);
                tracing::debug!(%member, %node, %error, "cannot notify the coordinator that a client disconnected");
                Some((notification, told))
            }
        }
    }

    /// As the member's coordinator: its session ends after `reconnect_timeout`, unless it is heard of again.
    fn disconnected_here(&self, notification: &Disconnected) -> Result<(), Error> {
        let grace = self.config.groups.reconnect_timeout;
        if grace.is_zero() {
            return Ok(());
        }
        let shard = self.coordinator(&notification.group)?;
        let is_static = look(&shard, |groups| {
            let member =
                groups.get(&notification.group).and_then(|group| group.members().get(&notification.member));
            member.is_some_and(|member| member.instance().is_some())
        })?;
        let (group, member) = (notification.group.clone(), notification.member.clone());
        let key = MemberKey { shard: shard.id(), group: group.clone(), member: member.clone() };
        let now = self.clock.monotonic();
        let grace =
            if notification.is_between { grace + self.config.groups.heartbeat_interval } else { grace };
        // A static member's partitions wait for it; but another process may take its place now.
        let ends = (!notification.is_static && !is_static).then(|| now.plus(grace));
        match self.local.memory.disconnected(&key, notification.call, now, ends) {
            Some(true) => self.local.nudge(),
            Some(false) => {}
            None => return Err(Error::Rules(Box::new(Refusal::MemberUnknown { group, member }))),
        }
        Ok(())
    }
}
