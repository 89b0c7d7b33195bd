//! The topics of a routing table. A copy shares their structure, so a change costs time only for the topics that it affects.

use super::{PartitionRoute, TopicRoute};
use flotilla_types::{NodeId, PartitionId, ShardId, TopicId, TopicName};
use rpds::RedBlackTreeMapSync as Map;
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Index;
use std::sync::Arc;

/// A watcher that has missed more changes compares all topics.
const HISTORY_MAX: u64 = 4096;

/// All topics in order of their names, which can also be found by id and by shard.
#[derive(Clone, Default)]
pub struct Topics {
    by_name: Map<TopicName, Arc<TopicRoute>>,
    by_id: Map<TopicId, TopicName>,
    /// The first partition of each run of consecutive shards.
    runs: Map<ShardId, (TopicName, usize)>,
    totals: Totals,
    /// The topics of the latest changes, by the number of the change.
    history: Map<u64, TopicName>,
    changes: u64,
}

/// Sums over all topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub partitions: usize,
    /// The partitions that each node leads.
    pub leaders: BTreeMap<NodeId, usize>,
    /// The partitions that another node leads than the preferred one.
    pub displaced: usize,
    pub read_only_topics: usize,
    pub compacted_topics: usize,
    /// The topics with a `max_backlog`.
    pub limited_topics: usize,
}

impl Totals {
    fn add(&mut self, topic: &TopicRoute, sign: isize) {
        let add = |total: &mut usize, count: usize| {
            *total = total.saturating_add_signed(sign * count.cast_signed());
        };
        add(&mut self.partitions, topic.partitions.len());
        add(&mut self.read_only_topics, topic.is_read_only().into());
        add(&mut self.compacted_topics, topic.resolved.cleanup.is_compacted().into());
        add(&mut self.limited_topics, topic.resolved.max_backlog.is_some().into());
        for placed in &topic.partitions {
            if let Some((node, _)) = placed.leader {
                add(self.leaders.entry(node).or_default(), 1);
                add(&mut self.displaced, (placed.replicas.first() != Some(&node)).into());
            }
        }
        self.leaders.retain(|_, count| *count > 0);
    }
}

impl Topics {
    /// The topic with this name.
    pub fn get<Q: Ord + ?Sized>(&self, name: &Q) -> Option<&Arc<TopicRoute>>
    where
        TopicName: Borrow<Q>,
    {
        self.by_name.get(name)
    }

    /// Whether a topic has this name.
    pub fn contains_key<Q: Ord + ?Sized>(&self, name: &Q) -> bool
    where
        TopicName: Borrow<Q>,
    {
        self.by_name.contains_key(name)
    }

    /// The topic with this id.
    pub fn by_id(&self, id: TopicId) -> Option<&Arc<TopicRoute>> {
        self.get(self.by_id.get(&id)?)
    }

    /// The number of topics.
    pub fn len(&self) -> usize {
        self.by_name.size()
    }

    /// Whether there are no topics.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The topics with their names.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&TopicName, &Arc<TopicRoute>)> {
        self.by_name.iter()
    }

    /// The names.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &TopicName> {
        self.by_name.keys()
    }

    /// The topics.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &Arc<TopicRoute>> {
        self.by_name.values()
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(super) fn of_shard(
        &self,
        shard: ShardId,
    ) -> Option<(&Arc<TopicRoute>, PartitionId, &PartitionRoute)> {
        let (start, (name, first)) = self.runs.range(..=shard).next_back()?;
        let (topic, number) = (self.get(name)?, first + (shard.get() - start.get()) as usize);
        let placed = topic.partitions.get(number).filter(|placed| placed.shard == shard)?;
        Some((topic, PartitionId(number as u32), placed))
    }

    /// Adds or replaces a topic, unless it is unchanged.
    pub(crate) fn insert(&mut self, topic: Arc<TopicRoute>) {
        let old = self.get(&topic.name).cloned();
        if old.as_ref() == Some(&topic) {
            return;
        }
        let has_same_shards =
            old.as_ref().is_some_and(|old| old.id == topic.id && shards(old).eq(shards(&topic)));
        if let Some(old) = &old {
            self.totals.add(old, -1);
        }
        if !has_same_shards {
            if let Some(old) = &old {
                self.unindex(old);
            }
            self.by_id.insert_mut(topic.id, topic.name.clone());
            for (shard, number) in runs(&topic) {
                self.runs.insert_mut(shard, (topic.name.clone(), number));
            }
        }
        self.totals.add(&topic, 1);
        self.record(&topic.name);
        self.by_name.insert_mut(topic.name.clone(), topic);
    }

    pub(super) fn remove(&mut self, name: &TopicName) {
        let Some(old) = self.get(name).cloned() else { return };
        self.totals.add(&old, -1);
        self.unindex(&old);
        self.record(name);
        self.by_name.remove_mut(name);
    }

    fn unindex(&mut self, topic: &TopicRoute) {
        self.by_id.remove_mut(&topic.id);
        for (shard, _) in runs(topic) {
            self.runs.remove_mut(&shard);
        }
    }

    fn record(&mut self, name: &TopicName) {
        self.history.insert_mut(self.changes, name.clone());
        if let Some(expired) = self.changes.checked_sub(HISTORY_MAX) {
            self.history.remove_mut(&expired);
        }
        self.changes += 1;
    }

    /// The names of the topics that may differ from those of `before`, an earlier version of the same table.
    pub(crate) fn changed_since<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a TopicName> {
        match self.changes.checked_sub(before.changes) {
            Some(0) => BTreeSet::new(),
            Some(..=HISTORY_MAX) => self.history.range(before.changes..).map(|(_, name)| name).collect(),
            _ => self.keys().chain(before.keys()).collect(),
        }
    }

    pub(super) fn is_same_version(&self, other: &Self) -> bool {
        self.changes == other.changes
    }
}

fn shards(topic: &TopicRoute) -> impl Iterator<Item = ShardId> {
    topic.partitions.iter().map(|placed| placed.shard)
}

/// The shard and number of each partition whose shard does not follow that of the previous one.
fn runs(topic: &TopicRoute) -> impl Iterator<Item = (ShardId, usize)> {
    let follows = |number: usize, shard: ShardId| {
        number > 0 && topic.partitions[number - 1].shard.get().checked_add(1) == Some(shard.get())
    };
    shards(topic).zip(0..).filter(move |(shard, number)| !follows(*number, *shard))
}

impl<Q: Ord + ?Sized> Index<&Q> for Topics
where
    TopicName: Borrow<Q>,
{
    type Output = Arc<TopicRoute>;

    fn index(&self, name: &Q) -> &Self::Output {
        &self.by_name[name]
    }
}

impl FromIterator<Arc<TopicRoute>> for Topics {
    fn from_iter<I: IntoIterator<Item = Arc<TopicRoute>>>(all: I) -> Self {
        let mut topics = Self::default();
        for topic in all {
            topics.insert(topic);
        }
        topics
    }
}

impl PartialEq for Topics {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl std::fmt::Debug for Topics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
