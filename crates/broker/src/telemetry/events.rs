//! What happened on this node that people watch for: rebalances, changes of leaders.
//!
//! The latest are kept in memory for late subscribers. A subscriber that reads too slowly loses the oldest and is
//! told how many; no other task waits for it.

use flotilla_types::{NodeId, TimestampMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::broadcast;

/// Events kept for late subscribers, and events that may wait for a slow one.
const KEPT: usize = 1024;

/// Kinds of events.
pub mod kind {
    /// A group's members or what they are to own changed; every step of it is one event.
    pub const GROUP_REBALANCE: &str = "GROUP_REBALANCE";
    /// A group's members own what they are to own again.
    pub const GROUP_STABLE: &str = "GROUP_STABLE";
    /// A shard got another leader, as this node sees it.
    pub const LEADER_CHANGE: &str = "LEADER_CHANGE";
    /// The subscriber was too slow; `count` tells how many events it lost.
    pub const EVENTS_DROPPED: &str = "EVENTS_DROPPED";
    /// All there are, for filters.
    pub const ALL: [&str; 4] = [GROUP_REBALANCE, GROUP_STABLE, LEADER_CHANGE, EVENTS_DROPPED];
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When, by the clock of the node that noticed.
    pub time: TimestampMs,
    /// One of [`kind`].
    pub kind: String,
    /// The node that noticed.
    pub node: NodeId,
    /// For people.
    pub message: String,
    /// For programs.
    pub attributes: Vec<(String, String)>,
}

/// The events of this node.
#[derive(Debug)]
pub(crate) struct Events {
    recent: Mutex<Recent>,
    sender: broadcast::Sender<(u64, Arc<Event>)>,
}

#[derive(Debug, Default)]
struct Recent {
    /// The number of the next event. Starts at 1.
    next: u64,
    kept: VecDeque<Arc<Event>>,
}

impl Default for Events {
    fn default() -> Self {
        let recent = Recent { next: 1, kept: VecDeque::new() };
        Self { recent: Mutex::new(recent), sender: broadcast::Sender::new(KEPT) }
    }
}

impl Events {
    /// Keeps an event and sends it to all subscribers.
    pub fn publish(&self, event: Event) {
        let event = Arc::new(event);
        let mut recent = self.recent.lock();
        if recent.kept.len() == KEPT {
            recent.kept.pop_front();
        }
        recent.kept.push_back(event.clone());
        let number = recent.next;
        recent.next += 1;
        // Having no subscriber is no error. Sent under the lock, so that a subscriber misses none.
        let _ = self.sender.send((number, event));
    }

    /// The latest `recent` ones, then every later one.
    pub fn subscribe(&self, recent: usize) -> Subscriber {
        let kept = self.recent.lock();
        let skip = kept.kept.len().saturating_sub(recent);
        let waiting = kept.kept.iter().skip(skip).cloned().collect();
        Subscriber { waiting, receiver: self.sender.subscribe() }
    }

    /// Those after `number` that are still kept, and the number of the last there is.
    pub fn after(&self, number: u64) -> (Vec<Arc<Event>>, u64) {
        let kept = self.recent.lock();
        let last = kept.next - 1;
        let first = kept.next - kept.kept.len() as u64;
        let skip = (number + 1).saturating_sub(first) as usize;
        (kept.kept.iter().skip(skip).cloned().collect(), last)
    }

    /// The number of the last event.
    pub fn last(&self) -> u64 {
        self.recent.lock().next - 1
    }
}

/// One that listens.
#[derive(Debug)]
pub(crate) struct Subscriber {
    waiting: VecDeque<Arc<Event>>,
    receiver: broadcast::Receiver<(u64, Arc<Event>)>,
}

/// What a subscriber is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    Event(Arc<Event>),
    /// So many were lost, because they were not taken in time.
    Dropped(u64),
}

impl Subscriber {
    /// The next one; `None` when there will be none.
    #[crate::boxed]
    pub async fn next(&mut self) -> Option<News> {
        if let Some(event) = self.waiting.pop_front() {
            return Some(News::Event(event));
        }
        match self.receiver.recv().await {
            Ok((_, event)) => Some(News::Event(event)),
            Err(broadcast::error::RecvError::Lagged(count)) => Some(News::Dropped(count)),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(number: i64) -> Event {
        Event {
            time: number,
            kind: kind::LEADER_CHANGE.to_owned(),
            node: NodeId(1),
            message: String::new(),
            attributes: Vec::new(),
        }
    }

    async fn time(subscriber: &mut Subscriber) -> i64 {
        match subscriber.next().await {
            Some(News::Event(event)) => event.time,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn a_late_watcher_gets_the_latest_and_misses_none_after() {
        let events = Events::default();
        (1..=5).for_each(|n| events.publish(event(n)));
        let mut subscriber = events.subscribe(2);
        events.publish(event(6));
        assert_eq!(
            [time(&mut subscriber).await, time(&mut subscriber).await, time(&mut subscriber).await],
            [4, 5, 6]
        );
        let (after, last) = events.after(4);
        assert_eq!((after.len(), last), (2, 6));
        assert_eq!(events.after(6).0, []);
    }

    #[tokio::test]
    async fn a_slow_subscriber_loses_the_oldest_and_is_told_how_many() {
        let events = Events::default();
        let mut subscriber = events.subscribe(0);
        (0..KEPT as i64 + 7).for_each(|n| events.publish(event(n)));
        assert_eq!(subscriber.next().await, Some(News::Dropped(7)));
        assert_eq!(time(&mut subscriber).await, 7);
        assert_eq!(events.after(0).0.len(), KEPT, "only so many are kept");
    }
}
