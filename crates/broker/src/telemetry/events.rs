//! The events of this node that clients can watch, such as rebalances and leader changes.
//!
//! The latest events are kept in memory for new subscribers. A subscriber that reads too slowly loses the oldest events and
//! receives their count. No other task waits for it.

use flotilla_types::{NodeId, TimestampMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::broadcast;

/// The number of events that are kept for new subscribers, and that are buffered for a slow one.
const KEPT: usize = 1024;

/// Kinds of events.
pub mod kind {
    /// A group's members or their target assignment changed. Each step is one event.
    pub const GROUP_REBALANCE: &str = "GROUP_REBALANCE";
    /// A group's members have reached their target assignment.
    pub const GROUP_STABLE: &str = "GROUP_STABLE";
    /// This node has observed a new leader of a shard.
    pub const LEADER_CHANGE: &str = "LEADER_CHANGE";
    /// The subscriber was too slow. `count` is the number of lost events.
    pub const EVENTS_DROPPED: &str = "EVENTS_DROPPED";
    /// All kinds, for validating filters.
    pub const ALL: [&str; 4] = [GROUP_REBALANCE, GROUP_STABLE, LEADER_CHANGE, EVENTS_DROPPED];
}

/// An event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time on the node that observed it.
    pub time: TimestampMs,
    /// One of [`kind`].
    pub kind: String,
    /// The node that observed it.
    pub node: NodeId,
    /// A description for operators.
    pub message: String,
    /// The details as key-value pairs.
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
        // It is not an error if there is no subscriber. Sent under the lock, so that a new subscriber misses no event.
        let _ = self.sender.send((number, event));
    }

    /// Subscribes to the latest `recent` events and all later ones.
    pub fn subscribe(&self, recent: usize) -> Subscriber {
        let kept = self.recent.lock();
        let skip = kept.kept.len().saturating_sub(recent);
        let waiting = kept.kept.iter().skip(skip).cloned().collect();
        Subscriber { waiting, receiver: self.sender.subscribe() }
    }

    /// The stored events after `number`, and the number of the last event.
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

/// A subscriber's stream of events.
#[derive(Debug)]
pub(crate) struct Subscriber {
    waiting: VecDeque<Arc<Event>>,
    receiver: broadcast::Receiver<(u64, Arc<Event>)>,
}

/// An item of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    Event(Arc<Event>),
    /// The number of events that were lost because the subscriber was too slow.
    Dropped(u64),
}

impl Subscriber {
    /// The next item, or `None` when the node stops.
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
