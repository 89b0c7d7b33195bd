//! What a group consumer's tasks and its application share: one short lock over the pure parts, and a version
//! that rises with every change, so that no task misses one.

use super::commits::Commits;
use super::config::{GroupOptions, OffsetReset, REBALANCE_TIMEOUT};
use super::coordinator::Coordinator;
use super::event::{Event, Listener, TopicPartition};
use super::filter::GroupFilter;
use super::member::{Leave, Member, Request, Subscription};
use super::subscription_state::{Key, Pending, SubscriptionState};
use crate::client::Inner;
use crate::error::Error;
use crate::outcomes::CommitBarrier;
use crate::traces::Trail;
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_types::{Clock, Monotonic};
use futures::Stream;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::BroadcastStream;

/// Events that a slow reader of the stream may be behind.
const EVENTS_MAX: usize = 256;

/// Everything behind the lock. Nothing is awaited while it is held.
#[derive(Debug)]
pub(crate) struct Inside {
    pub(crate) member: Member,
    pub(crate) subscriptions: SubscriptionState,
    pub(crate) filter: GroupFilter,
    /// The application is inside `poll` now.
    pub(crate) polling: bool,
    /// The latest [`EVENTS_MAX`] events, which each new stream receives first. `None` from the first poll on.
    pub(crate) early_events: Option<VecDeque<Event>>,
    /// When the application last polled.
    pub(crate) polled_at: Monotonic,
    /// When the session ends, counted from the sending of the last heartbeat that was answered. `None`: no heartbeat
    /// was answered since it joined.
    pub(crate) session_ends: Option<Monotonic>,
    /// The last membership ended because no heartbeat was answered.
    pub(crate) silenced: bool,
    /// Why the last heartbeat brought no answer, if it did not.
    pub(crate) heartbeat_error: Option<Error>,
    /// How long the coordinator waits for revoked partitions.
    pub(crate) rebalance_timeout: Duration,
}

impl Inside {
    /// Whether others may have this member's partitions by now.
    pub(crate) fn is_over(&self, now: Monotonic) -> bool {
        self.member.is_joined() && self.session_ends.is_some_and(|ends| now >= ends)
    }

    /// Begins to read those of `taken` (sorted by key) that are still assigned at the same epoch. Returns
    /// them, and those that have been revoked. What a seek has moved is in neither list: it is taken again.
    pub(crate) fn begin_reading(&mut self, taken: &[Key]) -> (Vec<Key>, Vec<Key>) {
        let Self { member, subscriptions, .. } = self;
        let (mut read, mut revoked) = (Vec::new(), Vec::new());
        for key in taken {
            match member.assigned_at(key) {
                None => revoked.push(key.clone()),
                at if at == subscriptions.assignment_epoch(key) => read.push(key.clone()),
                Some(_) => {}
            }
        }
        subscriptions.activate(|key| read.binary_search(key).is_ok());
        (read, revoked)
    }

    /// Whether a seek has moved the group away from a place since it was read. This member has heard of the seek, so its
    /// epoch is the new one, and a commit of the old place would undo the seek.
    pub(crate) fn was_moved(&self, pending: &Pending) -> bool {
        let assigned = self.subscriptions.assignment_epoch(&pending.key);
        assigned.is_some_and(|epoch| self.member.is_assigned_anew(&pending.key, epoch))
    }
}

pub(crate) struct Shared {
    pub(crate) client: Arc<Inner>,
    pub(crate) options: GroupOptions,
    pub(crate) group: String,
    /// Made once; a member that joins again keeps it.
    pub(crate) member_id: String,
    pub(crate) coordinator: Coordinator,
    pub(crate) commits: Commits,
    pub(crate) barrier: CommitBarrier,
    /// Where its records are traced.
    pub(crate) trail: Option<Arc<Trail>>,
    pub(crate) listener: Arc<dyn Listener>,
    events: broadcast::Sender<Event>,
    inside: Mutex<Inside>,
    version: watch::Sender<u64>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("group", &self.group)
            .field("member_id", &self.member_id)
            .finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn new(
        client: Arc<Inner>,
        group: String,
        subscription: Subscription,
        filter: Option<Filter>,
        options: GroupOptions,
        listener: Arc<dyn Listener>,
    ) -> Self {
        let random = &client.options.random;
        let member_id = uuid(random.bits(), random.bits());
        let options = options.bounded();
        let mut member = Member::new(subscription);
        member.start();
        let polled_at = client.options.clock.monotonic();
        let inside = Inside {
            member,
            subscriptions: SubscriptionState::default(),
            filter: GroupFilter::requested(filter),
            polling: false,
            early_events: Some(VecDeque::new()),
            polled_at,
            session_ends: None,
            silenced: false,
            heartbeat_error: None,
            rebalance_timeout: options.rebalance_timeout.min(REBALANCE_TIMEOUT),
        };
        Self {
            coordinator: Coordinator::new(Arc::clone(&client)),
            barrier: CommitBarrier::new(Arc::clone(&client.outcomes)),
            trail: Trail::new(&client.tracing, Some(&group)),
            client,
            options,
            group,
            member_id,
            commits: Commits::default(),
            listener,
            events: broadcast::Sender::new(EVENTS_MAX),
            inside: Mutex::new(inside),
            version: watch::Sender::new(0),
        }
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.client.options.clock
    }

    /// Reads, or changes what no task waits for.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&mut Inside) -> T) -> T {
        look(&mut self.inside.lock())
    }

    /// Changes something, and wakes waiting tasks.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Inside) -> T) -> T {
        let changed = change(&mut self.inside.lock());
        self.version.send_modify(|version| *version += 1);
        changed
    }

    /// Changes to come.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Waits until `check` gives something.
    pub(crate) async fn until<T>(&self, mut check: impl FnMut(&mut Inside) -> Option<T>) -> T {
        let mut versions = self.version.subscribe();
        loop {
            versions.borrow_and_update();
            if let Some(found) = self.look(&mut check) {
                return found;
            }
            // The sender lives in `self`.
            let _ = versions.changed().await;
        }
    }

    /// The coordinator does not know a membership any more: nothing of it is handed out from now on. One that has
    /// followed it is left alone.
    pub(crate) fn fence(&self, session: u64) {
        self.change(|inside| {
            let present = inside.member.session() == session;
            inside.member.fence(session);
            if present && inside.member.session() != session {
                inside.subscriptions.drain(|_| true);
            }
        });
    }

    /// Ends a membership whose session has expired by this client's clock: a process that was stopped, or cut
    /// off, must not read what others own by now.
    pub(crate) fn check_session(&self) {
        let now = self.clock().monotonic();
        if let Some(session) = self.look(|inside| inside.is_over(now).then(|| inside.member.session())) {
            tracing::warn!(
                group = %self.group, member = %self.member_id,
                "no heartbeat response within the session timeout; dropping the assignment"
            );
            self.change(|inside| inside.silenced = true);
            self.fence(session);
        }
    }

    /// Ends when the session has ended.
    pub(crate) async fn session_over(&self) {
        loop {
            let ends = self.until(|inside| inside.session_ends.filter(|_| inside.member.is_joined())).await;
            let left = ends.since(self.clock().monotonic());
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left).await;
        }
    }

    /// Sends an event to all readers of the stream.
    pub(crate) fn tell(&self, event: Event) {
        tracing::debug!(group = %self.group, member = %self.member_id, ?event, "rebalanced");
        // Under the lock, so that a new stream receives the event exactly once.
        self.look(|inside| {
            if let Some(early) = &mut inside.early_events {
                if early.len() == EVENTS_MAX {
                    early.pop_front();
                }
                early.push_back(event.clone());
            }
            let _ = self.events.send(event);
        });
    }

    /// The early events, followed by all future ones.
    pub(crate) fn events(&self) -> impl Stream<Item = Event> + Send + use<> {
        let (early, future) = self.look(|inside| (inside.early_events.clone(), self.events.subscribe()));
        tokio_stream::iter(early.unwrap_or_default())
            .chain(BroadcastStream::new(future).filter_map(Result::ok))
    }

    /// A heartbeat as it travels; `number` rises with each.
    pub(crate) fn heartbeat(
        &self,
        request: &Request,
        max_wait: Duration,
        number: i64,
    ) -> v1::HeartbeatRequest {
        let options = &self.options;
        let leave = |leave| match leave {
            Leave::Forever => v1::heartbeat_request::Leave::Forever as i32,
            Leave::Temporarily => v1::heartbeat_request::Leave::Temporarily as i32,
        };
        let subscription = |wanted: &Subscription| v1::heartbeat_request::Subscription {
            topics: wanted.topics.clone(),
            topic_regex: wanted.pattern.clone(),
            assignor: options.assignor.clone(),
            rack_id: options.rack_id.clone(),
            rebalance_timeout: prost_types::Duration::try_from(options.rebalance_timeout).ok(),
            client_id: options.client_id.clone(),
        };
        let is_join = request.epoch == 0 && request.leave.is_none();
        let (filter, is_assigned) = self.look(|inside| {
            (
                inside.filter.current.as_ref().filter(|_| is_join).map(filter_to_wire),
                inside.filter.is_assigned,
            )
        });
        v1::HeartbeatRequest {
            group_id: self.group.clone(),
            group_type: v1::GroupType::Consumer as i32,
            member_id: self.member_id.clone(),
            member_epoch: request.epoch,
            instance_id: options.instance_id.clone(),
            subscription: request.subscription.as_ref().map(subscription),
            owned: request
                .owned
                .as_ref()
                .map(|owned| v1::TopicPartitions { partitions: owned.iter().map(to_wire).collect() }),
            leave: request.leave.map(leave),
            max_wait_ms: if request.leave.is_some() { 0 } else { max_wait.as_millis() as i32 },
            heartbeat_number: number,
            start_at_end: options.offset_reset == OffsetReset::Latest,
            supports_filter: true,
            restore_filter: is_assigned && filter.is_some(),
            filter,
        }
    }
}

/// A partition as it travels.
pub(crate) fn to_wire((topic, partition): &Key) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.as_str().to_owned(), partition: partition.get() as i32 }
}

/// Partitions by name.
pub(crate) fn named<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Vec<TopicPartition> {
    keys.into_iter().map(TopicPartition::from).collect()
}

/// A UUID (version 4) of these random bits.
pub(crate) fn uuid(high: u64, low: u64) -> String {
    let high = (high & !0xf000) | 0x4000;
    let low = (low & !(0b11 << 62)) | (0b10 << 62);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        high >> 32,
        (high >> 16) & 0xffff,
        high & 0xffff,
        low >> 48,
        low & 0xffff_ffff_ffff
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn member_ids_are_uuids() {
        let id = super::uuid(u64::MAX, u64::MAX);
        assert_eq!(id, "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(super::uuid(0, 0), "00000000-0000-4000-8000-000000000000");
    }
}
