//! The events of all nodes, as one stream.

use super::Broker;
use crate::core::Core;
use crate::forward::{Handler, Wire, declare_request};
use crate::telemetry::events::{Event, News, Subscriber, kind};
use flotilla_types::NodeId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Events on their way to one listener, besides those that are kept for it.
const WAITING: usize = 64;
/// Another node is asked for its events anew after this.
const HOLD: Duration = Duration::from_secs(10);
/// A node that did not answer is asked again after this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

pub(super) const HANDLERS: &[Handler<Broker>] = &[Handler::of::<PollEvents>()];

declare_request! {
    /// A long poll for the events after a sequence number. Without a number, it returns only the last event's.
    struct PollEvents { after: Option<u64>, wait_ms: u64 }
    wire: Wire::new("Events", "Events"),
    handle: |request, broker: &Broker| -> PolledEvents { Ok(broker.events_here(request).await) }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PolledEvents {
    events: Vec<Event>,
    last: u64,
}

impl Broker {
    /// Merges the events of all nodes, starting with the last `recent` events of this node. Other nodes' events arrive
    /// one round trip later, and are missing while a node is unreachable.
    pub(super) fn subscribe_events(&self, recent: usize) -> mpsc::Receiver<Event> {
        let (sender, receiver) = mpsc::channel(WAITING);
        let own = self.core.notices.events.subscribe(recent);
        self.core.background.spawn(send_own_events(Arc::clone(&self.core), own, sender.clone()));
        for node in self.core.routes().nodes.keys().filter(|node| **node != self.core.info.id) {
            self.core.background.spawn(poll_events_of(Arc::clone(&self.core), *node, sender.clone()));
        }
        receiver
    }

    /// This node's events, for another one.
    async fn events_here(&self, PollEvents { after, wait_ms }: PollEvents) -> PolledEvents {
        let events = &self.core.notices.events;
        let Some(after) = after else {
            return PolledEvents { events: Vec::new(), last: events.last() };
        };
        let mut subscriber = events.subscribe(0);
        let after = after.min(events.last());
        if events.last() == after {
            let wait = Duration::from_millis(wait_ms).min(HOLD);
            let _ = tokio::time::timeout(wait, subscriber.next()).await;
        }
        let (found, last) = events.after(after);
        PolledEvents { events: found.iter().map(|event| Event::clone(event)).collect(), last }
    }
}

/// Ends with its listener.
async fn send_own_events(core: Arc<Core>, mut from: Subscriber, to: mpsc::Sender<Event>) {
    loop {
        let news = tokio::select! {
            news = from.next() => news,
            () = to.closed() => return,
        };
        let event = match news {
            None => return,
            Some(News::Event(event)) => Event::clone(&event),
            Some(News::Dropped(count)) => {
                core.metrics.events_dropped.inc_by(count);
                dropped(&core, count)
            }
        };
        // Waits for a slow listener; what comes meanwhile is kept for it up to a bound, then dropped.
        if to.send(event).await.is_err() {
            return;
        }
    }
}

fn dropped(core: &Core, count: u64) -> Event {
    Event {
        time: core.clock.wall(),
        kind: kind::EVENTS_DROPPED.to_owned(),
        node: core.info.id,
        message: format!("{count} events were dropped because the watcher did not read them in time"),
        attributes: vec![("count".to_owned(), count.to_string())],
    }
}

async fn poll_events_of(core: Arc<Core>, node: NodeId, to: mpsc::Sender<Event>) {
    let mut after = None;
    loop {
        let poll = PollEvents { after, wait_ms: HOLD.as_millis() as u64 };
        let limit = core.config.forward_timeout + HOLD;
        let response = tokio::select! {
            response = core.peers.send(node, &poll, limit) => response,
            () = to.closed() => return,
        };
        match response {
            Ok(PolledEvents { events, last }) => {
                // A node that started again counts from the beginning.
                after = Some(last);
                for event in events {
                    if to.send(event).await.is_err() {
                        return;
                    }
                }
            }
            Err(_) => tokio::time::sleep(AGAIN_AFTER).await,
        }
    }
}
