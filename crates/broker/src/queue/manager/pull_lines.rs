//! The pulls that wait on this node. Those of one group and topic wait in a line, and share one long poll of each leader.
//!
//! A record therefore wakes one pull of each node, and idle pulls cost the leaders nothing. Leaders could instead wake one
//! pull per record, but they cannot tell whether another leader has already served it.

use crate::queue::types::request::Side;
use flotilla_types::{GroupId, NodeId, ShardId, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

type Key = (GroupId, TopicName, usize);
type Line = Arc<tokio::sync::Mutex<Polls>>;

/// Each line, with the number of its pulls.
#[derive(Debug, Default)]
pub(in crate::queue) struct PullLines(Mutex<BTreeMap<Key, (usize, Line)>>);

/// A pull's place in its line. The polls end with the last one.
pub(in crate::queue) struct Place<'a> {
    lines: &'a PullLines,
    key: Key,
    /// A fair lock, held by the pull that the next response wakes.
    pub polls: Line,
}

/// The long polls in flight. They outlive the pull that started them.
#[derive(Debug, Default)]
pub(in crate::queue) struct Polls {
    shards: BTreeMap<NodeId, Vec<ShardId>>,
    tasks: JoinSet<NodeId>,
}

impl PullLines {
    pub fn join(&self, group: &GroupId, topic: &TopicName, side: Side) -> Place<'_> {
        let (key, mut lines) = ((group.clone(), topic.clone(), side as usize), self.0.lock());
        let (pulls, polls) = lines.entry(key.clone()).or_default();
        *pulls += 1;
        Place { lines: self, key, polls: Arc::clone(polls) }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut lines = self.lines.0.lock();
        match lines.get_mut(&self.key) {
            Some((pulls @ 2.., _)) => *pulls -= 1,
            _ => _ = lines.remove(&self.key),
        }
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
