//! What the shards of this node make known, for all its parts.

use crate::damage::DamagedEntries;
use crate::events::Events;
use flotilla_types::{NodeId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// Filled by the observer of the shards.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub events: Events,
    /// A shard has another leader.
    pub leaders_changed: Notify,
    /// Shards that stopped here, and why.
    pub broken: Mutex<BTreeMap<ShardId, String>>,
    /// Shards in which corrupt data was found before this start, and why.
    pub earlier_damage: Mutex<BTreeMap<ShardId, String>>,
    pub damaged_entries: DamagedEntries,
    /// Replicas that lost what they had acknowledged, and why.
    pub reverted: Mutex<BTreeMap<(ShardId, NodeId), String>>,
    /// Why valid credentials may be rejected on this node. Written by the server.
    pub auth_error: Mutex<Option<String>>,
    /// The authentication and TLS settings in words. Written by the server.
    pub security: Mutex<Option<String>>,
    /// Why the advertised client address does not lead to this node. Written by the server.
    pub address_error: Mutex<Option<String>>,
}
