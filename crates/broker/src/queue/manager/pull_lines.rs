//! The pulls that wait on this node. Those of one group and topic wait in a line, and share one long poll of each leader.
//!
//! A record therefore wakes one pull of each node, and idle pulls cost the leaders nothing. Leaders could instead wake one
//! pull per record, but they cannot tell whether another leader has already served it.

use crate::queue::types::request::Side;
use flotilla_types::{GroupId, NodeId, ShardId, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

type Key = (GroupId, TopicName, usize);
/// A fair lock, held by the pull that the next response wakes. The polls end with the last pull.
type Line = tokio::sync::Mutex<Polls>;

#[derive(Debug, Default)]
pub(in crate::queue) struct PullLines(Mutex<BTreeMap<Key, Weak<Line>>>);

/// The long polls in flight. They outlive the pull that started them.
#[derive(Debug, Default)]
pub(in crate::queue) struct Polls {
    shards: BTreeMap<NodeId, Vec<ShardId>>,
    tasks: JoinSet<NodeId>,
}

impl PullLines {
    pub fn join(&self, group: &GroupId, topic: &TopicName, side: Side) -> Arc<Line> {
        let mut lines = self.0.lock();
        let known = lines.entry((group.clone(), topic.clone(), side as usize)).or_default();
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
