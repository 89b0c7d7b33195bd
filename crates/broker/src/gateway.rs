//! Serves records on any node, for clients that cannot or do not want to connect to partition leaders.
//!
//! `produce`, `fetch` and `receive` forward the requests of the client libraries to the leaders. On top of them, `send`,
//! `read` and `subscribe` do the work of a library: batching, retries, decompression and the tracking of acknowledgements.
//! `redrive` does that of a worker.
//!
//! The node that receives a request authorizes it and charges the quota. The leader validates it like any other.

mod cursor;
pub(crate) mod feed;
pub(crate) mod fetch;
mod packed;
pub(crate) mod produce;
mod read;
pub(crate) mod receive;
pub(crate) mod redrive;
mod send;
pub(crate) mod subscribe;
mod varint;

pub use feed::{ReadLimits, Skipped};
pub use produce::{Forwarded, Rejected};
pub use read::{Read, ReadPage};
pub use receive::WorkerStream;
pub use redrive::{Redrive, RedriveState, StartRedrive};
pub use subscribe::{Acks, Subscribe, Subscribed, Update, with_keepalives};

use crate::admin::Error;
use crate::core::Core;
use crate::core::control::{ControlComponent, find_topic};
use crate::fetch::Reader;
use crate::forward::{Component, Handler, Request, RequestError};
use crate::produce::Writer;
use crate::queue::QueueManager;
use crate::routes::TopicRoute;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, NodeId, PartitionId, Reason, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Gateway>] = &[
    Handler::of::<produce::ForwardProduce>(),
    Handler::of::<fetch::ForwardFetch>(),
    Handler::of::<fetch::PackedFetch>(),
    Handler::of::<fetch::ForwardOffsets>(),
    Handler::of::<receive::OpenStream>(),
    Handler::of::<receive::PollStream>(),
    Handler::of::<receive::InterruptStream>(),
    Handler::of::<receive::CloseStream>(),
    Handler::of::<redrive::GetRedrives>(),
];

/// A request ends this long before the caller's deadline, so that the caller receives its result.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);

pub(crate) type Partition = (TopicName, PartitionId);

pub(crate) struct Gateway {
    core: Arc<Core>,
    writer: Arc<Writer>,
    reader: Arc<Reader>,
    queues: Arc<QueueManager>,
    /// The share of the produce budget that forwarded requests may hold. If they could hold all of it, nodes that forward
    /// to each other would admit nothing.
    forwarded_bytes: Arc<Semaphore>,
    identities: send::Identities,
    streams: Arc<receive::Streams>,
    /// Those that this node has started, oldest first.
    redrives: parking_lot::Mutex<Vec<Redrive>>,
    /// When a subscription last noticed that readers lack memory.
    pub starved_at: parking_lot::Mutex<Option<flotilla_types::Monotonic>>,
}

impl ControlComponent for Gateway {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Gateway {
    pub fn new(writer: Arc<Writer>, reader: Arc<Reader>, queues: Arc<QueueManager>) -> Self {
        let core = Arc::clone(&writer.core);
        let forwarded_bytes = Arc::new(Semaphore::new(produce::forwarding_budget(&core.config)));
        let (identities, streams, redrives, starved_at) = Default::default();
        Self { core, writer, reader, queues, forwarded_bytes, identities, streams, redrives, starved_at }
    }

    /// Catches up with the controller before it reports an unknown topic, which another node may have just created.
    pub async fn find_topic(&self, name: &TopicName) -> Result<Arc<TopicRoute>, Error> {
        if !self.core.serving_routes().map_err(failed)?.topics.contains_key(name) {
            self.core.freshen().await?;
        }
        find_topic(&self.core.routes(), name).cloned()
    }

    fn leader_of(&self, (topic, partition): &Partition) -> Result<NodeId, Failure> {
        let routes = self.core.serving_routes().map_err(|error| error.describe())?;
        let (_, route) = routes.find(topic, *partition, None).map_err(|error| error.describe())?;
        let leader = self.core.who_leads(route).filter(|node| self.core.is_online(*node));
        leader.ok_or_else(|| unavailable(format!("partition {topic}/{partition} has no reachable leader")))
    }

    /// Sends a request once. It stops waiting when `node` no longer leads the partition, because a node that hangs does
    /// not report that.
    async fn call_leader<R: Request<Component = Self>>(
        &self,
        node: NodeId,
        partition: &Partition,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        let mut routes = self.core.watch_routes();
        let replaced = async {
            while routes.changed().await.is_ok() {
                if self.leader_of(partition).ok() != Some(node) {
                    return;
                }
            }
            std::future::pending::<()>().await;
        };
        let result = tokio::select! {
            biased;
            result = self.send_within(node, request, timeout) => result,
            () = replaced, if node != self.core.info.id => {
                Err(Error::outcome_unknown(format!("node {node} lost its leadership before it responded")))
            }
        };
        result.map_err(|error| error.describe())
    }

    /// Like [`Self::call_leader`], for a request that can be repeated whatever its outcome.
    async fn query_leader<R: Request<Component = Self>>(
        &self,
        node: NodeId,
        partition: &Partition,
        request: R,
        long_poll: Duration,
    ) -> Result<R::Response, Failure> {
        let timeout = long_poll + self.core.peers.timeout;
        let deadline = self.core.clock.monotonic().plus(timeout);
        let result = self.call_leader(node, partition, request, timeout).await;
        result.map_err(|failure| {
            if failure.outcome_unknown {
                self.core
                    .too_busy(node, deadline)
                    .unwrap_or_else(|| unavailable(format!("node {node} did not respond")))
            } else {
                failure
            }
        })
    }
}

fn failed(error: impl Describe) -> Error {
    Error::remote(error.describe())
}

pub(crate) fn unavailable(message: String) -> Failure {
    Failure::new(Reason::LeaderNotAvailable, message).retry_after(Duration::from_millis(50))
}

/// The error for a caller that knows no leaders, and so must not be redirected to one.
pub(crate) fn without_redirect(failure: Failure) -> Failure {
    match failure.reason {
        Reason::NotLeader | Reason::NotCoordinator => {
            Failure { reason: Reason::LeaderNotAvailable, action: Action::Retry, leader: None, ..failure }
        }
        _ => failure,
    }
}

fn check_partition(topic: &TopicRoute, partition: PartitionId) -> Result<PartitionId, Error> {
    let last = topic.partitions.len() as u32 - 1;
    if partition.get() > last {
        return Err(Error::invalid("partition", partition.get(), format!("expected 0 to {last}")));
    }
    Ok(partition)
}

/// Applies the default to 0, and checks the limit.
fn count_or(field: &'static str, count: usize, default: usize, limit: usize) -> Result<usize, Error> {
    match count {
        0 => Ok(default),
        _ if count > limit => Err(Error::invalid(field, count, format!("expected at most {limit}"))),
        _ => Ok(count),
    }
}

#[cfg(test)]
mod tests;
