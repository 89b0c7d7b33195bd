//! A worker's stream with a partition's leader. When the stream ends, the worker opens one with the next leader, and
//! names the records that it has.

use crate::calls::{Caller, PATIENCE, Unanswered, context};
use flotilla_broker::Broker;
use flotilla_broker::queue::{Event, Open, Receiver, Room};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, NodeId, PartitionId, Reason, TopicName};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A stream without a sequence that is not open after this is cancelled, because a later arrival would release the jobs of
/// the worker's next stream. Shorter than [`PATIENCE`], after which the node goes on alone.
const OPEN: Duration = Duration::from_secs(2);
/// A worker listens for so long before it does something else.
const LISTEN: Duration = Duration::from_millis(300);
/// Records that a worker takes at once.
const ROOM: Room = Room { records: 10, bytes: 1 << 20 };

/// A worker's stream, if it has one.
#[derive(Debug, Default)]
pub struct Stream(Option<Connected>);

#[derive(Clone, Debug)]
struct Connected {
    node: NodeId,
    /// The stream ends with this life of its node.
    broker: Weak<Broker>,
    receiver: Arc<Receiver>,
    /// When the worker first listened since it last received records.
    waiting_since: Option<u64>,
}

impl Stream {
    /// When the next records were requested. A delivery that is being committed continues between two calls of `next`.
    pub fn requested_at(&self, now: u64) -> u64 {
        self.0.as_ref().and_then(|connected| connected.waiting_since).unwrap_or(now)
    }

    /// What the leader of a partition tells the worker. Opens the stream first if there is none.
    pub async fn next(
        &mut self,
        caller: &Caller,
        (topic, partition): (&TopicName, PartitionId),
        open: Open,
    ) -> Option<Event> {
        let told = match &mut self.0 {
            Some(connected) => {
                connected.waiting_since.get_or_insert(caller.cluster.trace.at());
                let event = listen(caller, connected.clone()).await;
                connected.waiting_since.take_if(|_| matches!(event, Ok(Some(Event::Records(_)))));
                event
            }
            None => {
                let leader = caller.leader(topic, partition).await;
                if open.options.sequence != 0 && caller.below(4) == 0 {
                    caller.abandon(leader, async move |broker| drop(broker.receive(&context(), open).await));
                    return None;
                }
                connect(caller, leader, open).await.map(|connected| {
                    self.0 = Some(connected);
                    None
                })
            }
        };
        told.unwrap_or_else(|why| {
            caller.forget(topic, partition, &why);
            self.0 = None;
            None
        })
    }
}

async fn connect(caller: &Caller, node: NodeId, open: Open) -> Result<Connected, Unanswered> {
    let has_records = !open.held.is_empty();
    let connected = caller.ask(node, PATIENCE, move |broker| async move {
        let (of, context) = (Arc::downgrade(&broker), context());
        match tokio::time::timeout(OPEN, broker.receive(&context, open)).await {
            Ok(Ok(receiver)) => {
                Ok(Connected { node, broker: of, receiver: Arc::new(receiver), waiting_since: None })
            }
            Ok(Err(error)) => Err(error.describe()),
            Err(_) => Err(Failure::new(Reason::RequestTimedOut, "the stream is not open yet")),
        }
    });
    let connected = connected.await?;
    caller.cluster.trace.sometimes("a worker took records along to another stream", u64::from(has_records));
    Ok(connected)
}

async fn listen(caller: &Caller, stream: Connected) -> Result<Option<Event>, Unanswered> {
    let Connected { node, broker: of, receiver, .. } = stream;
    let told = caller.ask(node, PATIENCE, move |broker| async move {
        if !of.ptr_eq(&Arc::downgrade(&broker)) {
            return Err(Failure::new(Reason::LeaderNotAvailable, "the stream ended with its node's process"));
        }
        let context = context();
        match tokio::time::timeout(LISTEN, broker.receive_next(&context, &receiver, ROOM)).await {
            Ok(event) => event.map(Some).map_err(|error| error.describe()),
            Err(_) => Ok(None),
        }
    });
    told.await
}
