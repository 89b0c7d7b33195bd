//! A member as its coordinator's leader sees it, besides what is replicated.

use crate::groups::kafka::Ownership;
use flotilla_types::{LogIndex, Monotonic, NodeId, TimestampMs};
use tokio::sync::watch;

/// A call of a member: the node that took it from the client, and its number there.
pub type CallId = (NodeId, u64);

/// A member as its coordinator's leader sees it.
#[derive(Debug)]
pub struct Seen {
    /// Changes whenever its heartbeats must be looked at again.
    pub news: watch::Sender<u64>,
    pub last_sent: Option<LastSent>,
    pub heard: Option<(Monotonic, TimestampMs)>,
    /// When a heartbeat of it was last here: when it came, or when it was not held any more.
    pub present: Option<Monotonic>,
    pub peer: String,
    /// The call that brought its last heartbeat.
    pub call: Option<CallId>,
    /// The highest number of a heartbeat that has come.
    pub number: u64,
    /// Since when the client of that call is gone.
    pub disconnected: Option<Monotonic>,
    /// Heartbeats of it that are held.
    pub held: u32,
    /// Whether its client applies filters. Unknown until its first heartbeat in this term.
    pub supports_filter: Option<bool>,
    /// From its last heartbeat.
    pub unacknowledged: Option<Box<crate::groups::Unacknowledged>>,
    /// Used only for Kafka members.
    pub(super) ownership: Ownership,
}

impl Default for Seen {
    fn default() -> Self {
        Self {
            news: watch::Sender::new(0),
            last_sent: None,
            heard: None,
            present: None,
            peer: String::new(),
            call: None,
            number: 0,
            disconnected: None,
            held: 0,
            supports_filter: None,
            unacknowledged: None,
            ownership: Ownership::default(),
        }
    }
}

/// What a member was sent last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSent {
    /// The revision of its assignment.
    pub revision: LogIndex,
    /// That it has nothing to read meanwhile.
    pub paused: bool,
}

/// When a member was heard of last, and from where.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heard {
    pub at: Option<TimestampMs>,
    pub peer: String,
}
