//! The pulls that wait on this node. Those of one group and topic wait in a line, and share one long poll of each leader.
//!
//! A record therefore wakes one pull of each node, and idle pulls cost the leaders nothing. Leaders could instead wake one
//! pull per record, but they cannot tell whether another leader has already served it.

use flotilla_types::{NodeId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// A fair lock for each key. Its value lasts while a caller has joined its line.
#[derive(Debug)]
pub(in crate::queue) struct Lines<K, T>(Mutex<BTreeMap<K, Weak<tokio::sync::Mutex<T>>>>);

impl<K, T> Default for Lines<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

/// The long polls in flight, held by the pull that the next response wakes. They end with the last pull of their line.
#[derive(Debug, Default)]
pub(in crate::queue) struct Polls {
    shards: BTreeMap<NodeId, Vec<ShardId>>,
    tasks: JoinSet<NodeId>,
}

impl<K: Ord, T: Default> Lines<K, T> {
    pub fn join(&self, key: K) -> Arc<tokio::sync::Mutex<T>> {
        let mut lines = self.0.lock();
        let known = lines.entry(key).or_default();
        let line = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&line);
        line
    }

    pub fn remove_unused(&self) {
        self.0.lock().retain(|_, line| line.strong_count() > 0);
    }
}

impl Polls {
    /// Polls the leaders that have no poll in flight, and returns the first one that responds. `None` without leaders.
    pub async fn next<F: Future<Output = NodeId> + Send + 'static>(
        &mut self,
        leaders: BTreeMap<NodeId, Vec<ShardId>>,
        runtime: &Handle,
        poll: impl Fn(NodeId, Vec<ShardId>) -> F,
    ) -> Option<NodeId> {
        if self.shards.iter().any(|(node, shards)| leaders.get(node) != Some(shards)) {
            *self = Self::default();
        }
        for (node, shards) in leaders {
            self.shards.entry(node).or_insert_with(|| {
                self.tasks.spawn_on(poll(node, shards.clone()), runtime);
                shards
            });
        }
        let Some(Ok(node)) = self.tasks.join_next().await else {
            *self = Self::default();
            return None;
        };
        self.shards.remove(&node);
        Some(node)
    }
}
