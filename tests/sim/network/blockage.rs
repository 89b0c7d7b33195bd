//! Faults of one kind of connection in one direction. The other connections of the two nodes are not affected.

use super::{LOOK, Net, RECONNECT, SENT_AGAIN, State};
use crate::clock::now;
use flotilla_raft::{Inbound, Lane, PeerState};
use flotilla_types::NodeId;
use std::time::Duration;
use tokio::time::sleep;

/// A kind of connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    Control,
    Data,
    /// Forwarded calls and their responses.
    Calls,
}

impl Channel {
    pub const ALL: &[Self] = &[Self::Control, Self::Data, Self::Calls];
}

impl From<Lane> for Channel {
    fn from(lane: Lane) -> Self {
        match lane {
            Lane::Control => Self::Control,
            Lane::Data => Self::Data,
        }
    }
}

/// One direction of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    pub from: NodeId,
    pub to: NodeId,
    pub channel: Channel,
}

/// What a path does not deliver. As in TCP, a blocked frame also blocks the frames behind it.
#[derive(Clone, Copy, Debug)]
pub struct Blockage {
    /// Larger messages are blocked. With 0, so is the handshake of a new connection.
    pub above_bytes: usize,
    /// The sender closes a connection that has been blocked for this long, and reconnects.
    pub keepalive: Option<Duration>,
}

impl Blockage {
    /// Nothing arrives, and the connection stays open.
    pub const SILENT: Self = Self { above_bytes: 0, keepalive: None };
}

impl Net {
    pub fn block(&self, from: NodeId, to: NodeId, channels: &[Channel], blockage: Blockage) {
        self.trace.note(format_args!("blocked from node {from} to node {to}: {channels:?} {blockage:?}"));
        let paths = channels.iter().map(|channel| (Path { from, to, channel: *channel }, blockage));
        self.state.lock().blocked.extend(paths);
    }

    /// Unblocks both directions.
    pub fn unblock(&self, a: NodeId, b: NodeId, channels: &[Channel]) {
        self.trace.note(format_args!("unblocked between nodes {a} and {b}: {channels:?}"));
        self.state.lock().blocked.retain(|path, _| {
            super::pair(path.from, path.to) != super::pair(a, b) || !channels.contains(&path.channel)
        });
    }

    /// Waits while a message is blocked. Returns true if the keepalive expires first.
    pub(super) async fn times_out(&self, path: Path, number: u64, bytes: usize) -> bool {
        if self.blockage(path, number, bytes).is_none() {
            return false;
        }
        let since = now();
        while let Some(blockage) = self.blockage(path, number, bytes) {
            if blockage.keepalive.is_some_and(|keepalive| now() - since >= keepalive) {
                return true;
            }
            self.random_delay(SENT_AGAIN).await;
        }
        false
    }

    /// Closes a path until a handshake passes. Only the sender is notified.
    pub(super) async fn reconnect(&self, path: Path, number: u64) {
        self.trace.sometimes(crate::stalls::RESET, 1);
        let was_up = !self.has_closed(path, number);
        self.state.lock().closed.insert((path, number));
        if was_up {
            self.notify_sender(path, PeerState::Down);
        }
        while self.blockage(path, number, 1).is_some() {
            sleep(LOOK).await;
        }
        self.random_delay(RECONNECT).await;
        self.state.lock().closed.remove(&(path, number));
        if self.connection(path.from, path.to) == Some(number) && !self.has_closed(path, number) {
            self.notify_sender(path, PeerState::Up);
        }
    }

    fn blockage(&self, path: Path, number: u64, bytes: usize) -> Option<Blockage> {
        let blockage = self.state.lock().blocked.get(&path).copied()?;
        (bytes > blockage.above_bytes && self.connection(path.from, path.to) == Some(number))
            .then_some(blockage)
    }

    fn has_closed(&self, path: Path, number: u64) -> bool {
        self.state.lock().has_closed(path.from, path.to, number)
    }

    fn notify_sender(&self, path: Path, state: PeerState) {
        self.trace.note(format_args!("{path:?} is {state:?}"));
        if let Some(host) = self.running(path.from).and_then(|running| running.host.upgrade()) {
            host.peer_changed(path.to, state);
        }
    }

    async fn random_delay(&self, (least_ms, most_ms): (u64, u64)) {
        let delay = Duration::from_millis(self.state.lock().dice.between(least_ms, most_ms));
        sleep(delay).await;
    }
}

impl State {
    /// Whether a keepalive has closed any path in this direction.
    pub(super) fn has_closed(&self, from: NodeId, to: NodeId, number: u64) -> bool {
        self.closed.iter().any(|(path, closed)| (path.from, path.to, *closed) == (from, to, number))
    }
}
