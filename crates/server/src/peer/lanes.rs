//! The connections to one peer: one for the control lane, and several for the data lane. A shard always uses the same
//! one, so its frames stay in order.

use crate::peer::queue::Queue;
use flotilla_raft::transport::data_connection;
use flotilla_raft::{Frame, Lane};
use std::sync::Arc;
use tokio::sync::Notify;

#[derive(Debug)]
pub(super) struct Lanes {
    control: Arc<Connection>,
    data: Vec<Arc<Connection>>,
}

/// The state that outlasts a connection's reconnects.
#[derive(Debug)]
pub(super) struct Connection {
    pub lane: Lane,
    pub queue: Queue,
    /// Notified when the peer has opened a stream to this node, which ends the reconnect backoff.
    pub knocked: Notify,
}

impl Lanes {
    /// The connections of a lane share `queue_bytes`.
    pub fn new(data_connections: usize, queue_bytes: usize) -> Self {
        let connection =
            |lane, bytes| Arc::new(Connection { lane, queue: Queue::new(bytes), knocked: Notify::new() });
        let share = queue_bytes.div_ceil(data_connections);
        Self {
            control: connection(Lane::Control, queue_bytes),
            data: (0..data_connections).map(|_| connection(Lane::Data, share)).collect(),
        }
    }

    pub fn queue_for(&self, frame: &Frame) -> &Queue {
        let connections = self.of(frame.lane);
        &connections[data_connection(frame.shard, connections.len())].queue
    }

    pub fn data_connections(&self) -> usize {
        self.data.len()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Connection>> {
        std::iter::once(&self.control).chain(&self.data)
    }

    /// Whether all connections of the lane are established.
    pub fn is_open(&self, lane: Lane) -> bool {
        self.of(lane).iter().all(|connection| connection.queue.is_open())
    }

    pub fn is_any_open(&self) -> bool {
        self.all().any(|connection| connection.queue.is_open())
    }

    /// The bytes that are queued for the lane.
    pub fn waiting(&self, lane: Lane) -> usize {
        self.of(lane).iter().map(|connection| connection.queue.waiting()).sum()
    }

    fn of(&self, lane: Lane) -> &[Arc<Connection>] {
        match lane {
            Lane::Control => std::slice::from_ref(&self.control),
            Lane::Data => &self.data,
        }
    }
}
