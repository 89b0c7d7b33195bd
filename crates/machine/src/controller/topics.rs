//! Topics and their partitions. A topic's id is the log index of the command that created it, so a topic that
//! is deleted and created again has another id. Numbers of partitions' shards are never reused.

use super::nodes::Nodes;
use super::outcome::{Outcome, Refusal};
use super::placement::{self, PlacedPartition, Replica};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{LogIndex, NodeId, PartitionId, ShardId, TimestampMs, TopicId, TopicName, WriteSet};
use std::collections::{BTreeMap, BTreeSet};

/// Most partitions in all topics together.
pub const PARTITIONS_MAX: u64 = 200_000;
pub const LABELS_MAX: usize = 64;
/// Longest value of a label, in bytes. Keys follow the rule of names.
pub const LABEL_VALUE_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// A topic that is deleted and created again has another id.
    pub id: TopicId,
    pub config: TopicSettings,
    pub labels: BTreeMap<String, String>,
    pub partitions: Vec<PlacedPartition>,
    /// The proposer's clock when it created the topic.
    pub created_at: TimestampMs,
    /// The request that created it; 0 = unknown.
    pub request: u128,
    /// Recent partition counts, oldest first, each with the time until which its partitions may have message IDs.
    pub earlier_counts: Vec<(u32, TimestampMs)>,
}

/// A topic's row. Its partitions have rows of their own.
#[derive(Debug)]
struct StoredTopic {
    name: TopicName,
    config: TopicSettings,
    labels: BTreeMap<String, String>,
    created_at: TimestampMs,
    request: u128,
}

fields!(StoredTopic { name, config, labels, created_at, request });

/// A partition's row.
#[derive(Debug)]
struct StoredPartition {
    topic: TopicId,
    partition: PartitionId,
    replicas: Vec<Replica>,
}

fields!(StoredPartition { topic, partition, replicas });

/// The partitions that are placed on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeCounts {
    pub replicas: u32,
    /// Those of which it is the preferred leader.
    pub leaders: u32,
}

impl NodeCounts {
    /// Counts a replica. A `change` of -1 removes it.
    pub fn add(&mut self, is_leader: bool, change: i32) {
        self.replicas = self.replicas.saturating_add_signed(change);
        self.leaders = self.leaders.saturating_add_signed(if is_leader { change } else { 0 });
    }
}

/// The counts of the nodes that have a replica.
#[derive(Clone, Debug, Default, PartialEq)]
struct Counts(BTreeMap<NodeId, NodeCounts>);

impl Counts {
    fn add(&mut self, replicas: &[Replica], change: i32) {
        for (position, replica) in replicas.iter().enumerate() {
            let counts = self.0.entry(replica.node).or_default();
            counts.add(position == 0, change);
            if counts.replicas == 0 {
                self.0.remove(&replica.node);
            }
        }
    }
}

/// All topics, found by name, by id and by a partition's shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Topics {
    by_name: BTreeMap<TopicName, Topic>,
    names: BTreeMap<TopicId, TopicName>,
    shards: BTreeMap<ShardId, (TopicId, PartitionId)>,
    counts: Counts,
    /// The topics that have fewer replicas than the default only because the cluster had too few nodes.
    awaiting_replicas: BTreeSet<TopicId>,
    /// Partitions read before their topic, while loading.
    loading: BTreeMap<(TopicId, PartitionId), PlacedPartition>,
}

pub(super) struct NewTopic<'a> {
    pub name: &'a TopicName,
    pub config: &'a TopicSettings,
    pub labels: &'a BTreeMap<String, String>,
    pub placement: &'a [Vec<NodeId>],
    pub now: TimestampMs,
    pub request: u128,
}

impl Topics {
    pub fn all(&self) -> &BTreeMap<TopicName, Topic> {
        &self.by_name
    }

    pub fn by_id(&self, id: TopicId) -> Option<(&TopicName, &Topic)> {
        self.by_name.get_key_value(self.names.get(&id)?)
    }

    pub fn by_shard(&self, shard: ShardId) -> Option<(&TopicName, PartitionId, &PlacedPartition)> {
        let (topic, partition) = self.shards.get(&shard)?;
        let (name, topic) = self.by_id(*topic)?;
        Some((name, *partition, topic.partitions.get(partition.get() as usize)?))
    }

    /// Number of partitions in all topics.
    pub fn partitions(&self) -> usize {
        self.shards.len()
    }

    pub fn counts_on(&self, node: NodeId) -> NodeCounts {
        self.counts.0.get(&node).copied().unwrap_or_default()
    }

    pub fn create(
        &mut self,
        at: LogIndex,
        new: &NewTopic<'_>,
        nodes: &Nodes,
        next_shard: &mut ShardId,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if let Some(topic) = self.by_name.get(new.name) {
            if topic.request != 0 && topic.request == new.request {
                let shards = topic.partitions.iter().map(|partition| partition.shard).collect();
                return Ok(Outcome::TopicCreated { topic: topic.id, shards });
            }
            return Err(Refusal::TopicExists { name: new.name.clone(), topic: topic.id });
        }
        new.config.check()?;
        check_labels(new.labels)?;
        self.check_placement(0, new.placement, nodes, *next_shard)?;
        let id = TopicId(at.get());
        let topic = Topic {
            id,
            config: new.config.clone(),
            labels: new.labels.clone(),
            partitions: Vec::with_capacity(new.placement.len()),
            created_at: new.now,
            request: new.request,
            earlier_counts: Vec::new(),
        };
        put_topic(new.name, &topic, changes);
        self.by_name.insert(new.name.clone(), topic);
        self.names.insert(id, new.name.clone());
        Ok(Outcome::TopicCreated {
            topic: id,
            shards: self.place(id, at, new.placement, next_shard, changes),
        })
    }

    pub fn update(
        &mut self,
        id: TopicId,
        config: &TopicSettings,
        labels: &BTreeMap<String, String>,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let unknown = Refusal::TopicUnknown { topic: id };
        let Some(name) = self.names.get(&id) else { return Err(unknown) };
        let Some(topic) = self.by_name.get_mut(name) else { return Err(unknown) };
        config.check()?;
        check_labels(labels)?;
        if topic.config != *config || topic.labels != *labels {
            topic.config = config.clone();
            topic.labels = labels.clone();
            put_topic(name, topic, changes);
        }
        Ok(Outcome::TopicUpdated { topic: id })
    }

    /// The settings must be valid.
    pub fn set_config(&mut self, id: TopicId, config: TopicSettings, changes: &mut WriteSet) {
        let Some(name) = self.names.get(&id) else { return };
        if let Some(topic) = self.by_name.get_mut(name).filter(|topic| topic.config != config) {
            topic.config = config;
            put_topic(name, topic, changes);
        }
    }

    pub fn add_partitions(
        &mut self,
        at: LogIndex,
        (id, from): (TopicId, u32),
        placement: &[Vec<NodeId>],
        nodes: &Nodes,
        next_shard: &mut ShardId,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let (_, topic) = self.by_id(id).ok_or(Refusal::TopicUnknown { topic: id })?;
        let actual = topic.partitions.len();
        // A repeat: the new partitions exist already.
        if !placement.is_empty() && actual == (from as usize).saturating_add(placement.len()) {
            let added = topic.partitions.iter().skip(from as usize);
            return Ok(Outcome::PartitionsAdded { topic: id, shards: added.map(|p| p.shard).collect() });
        }
        if actual != from as usize {
            let (expected, actual) = (from, actual as u32);
            return Err(Refusal::PartitionCountChanged { topic: id, expected, actual });
        }
        self.check_placement(actual, placement, nodes, *next_shard)?;
        let shards = self.place(id, at, placement, next_shard, changes);
        Ok(Outcome::PartitionsAdded { topic: id, shards })
    }

    /// Adds an earlier partition count, and removes those that have expired.
    pub fn record_growth(
        &mut self,
        id: TopicId,
        earlier: (u32, TimestampMs),
        now: TimestampMs,
        changes: &mut WriteSet,
    ) {
        let Some(Topic { earlier_counts, .. }) = self.by_id_mut(id) else { return };
        earlier_counts.retain(|(count, until)| *count != earlier.0 && *until > now);
        earlier_counts.push(earlier);
        row::put(changes, RowKind::TopicGrowth, &id.get().to_be_bytes(), earlier_counts);
    }

    pub fn awaiting_replicas(&self) -> &BTreeSet<TopicId> {
        &self.awaiting_replicas
    }

    /// Has no effect on a deleted topic.
    pub fn set_awaiting_replicas(&mut self, id: TopicId, is_awaiting: bool, changes: &mut WriteSet) {
        let key = id.get().to_be_bytes();
        if is_awaiting && self.names.contains_key(&id) && self.awaiting_replicas.insert(id) {
            row::put(changes, RowKind::AwaitingReplicas, &key, &());
        } else if !is_awaiting && self.awaiting_replicas.remove(&id) {
            row::delete(changes, RowKind::AwaitingReplicas, &key);
        }
    }

    pub fn awaiting_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let row = |id: &TopicId| row::row(RowKind::AwaitingReplicas, &id.get().to_be_bytes(), &());
        out.extend(self.awaiting_replicas.iter().map(row));
    }

    pub fn delete(&mut self, at: LogIndex, id: TopicId, changes: &mut WriteSet) -> Result<Outcome, Refusal> {
        if id.get() >= at.get() {
            return Err(Refusal::TopicUnknown { topic: id });
        }
        let topic = self.names.remove(&id).and_then(|name| self.by_name.remove(&name));
        // Ids are never reused, so a topic that is not there was deleted. This is the answer to a repeat.
        let Some(topic) = topic else { return Ok(Outcome::TopicDeleted { topic: id, shards: Vec::new() }) };
        row::delete(changes, RowKind::Topic, &id.get().to_be_bytes());
        self.set_awaiting_replicas(id, false, changes);
        if !topic.earlier_counts.is_empty() {
            row::delete(changes, RowKind::TopicGrowth, &id.get().to_be_bytes());
        }
        let shards: Vec<ShardId> = topic.partitions.iter().map(|partition| partition.shard).collect();
        for PlacedPartition { shard, replicas } in &topic.partitions {
            self.counts.add(replicas, -1);
            self.shards.remove(shard);
            row::delete(changes, RowKind::PlacedPartition, &shard.get().to_be_bytes());
        }
        Ok(Outcome::TopicDeleted { topic: id, shards })
    }

    pub fn place_replicas(
        &mut self,
        at: LogIndex,
        shard: ShardId,
        from: Option<&[NodeId]>,
        replicas: &[NodeId],
        nodes: &Nodes,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let unknown = Refusal::ShardUnknown { shard };
        let Some((_, _, placed)) = self.by_shard(shard) else { return Err(unknown) };
        placement::check(nodes, replicas)?;
        // A repeat finds the replicas at their new places.
        if placed.nodes().eq(replicas.iter().copied()) {
            return Ok(Outcome::ReplicasPlaced { shard });
        }
        if from.is_some_and(|from| !placed.nodes().eq(from.iter().copied())) {
            return Err(Refusal::PlacementChanged { shard });
        }
        let places = placement::places(&placed.replicas, replicas, at);
        let Some((topic, partition)) = self.shards.get(&shard).copied() else { return Err(unknown) };
        let stored = StoredPartition { topic, partition, replicas: places.clone() };
        row::put(changes, RowKind::PlacedPartition, &shard.get().to_be_bytes(), &stored);
        self.counts.add(&places, 1);
        if let Some(placed) = self.placed_mut(topic, partition) {
            let before = std::mem::replace(&mut placed.replicas, places);
            self.counts.add(&before, -1);
        }
        Ok(Outcome::ReplicasPlaced { shard })
    }

    fn by_id_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.by_name.get_mut(self.names.get(&id)?)
    }

    fn placed_mut(&mut self, topic: TopicId, partition: PartitionId) -> Option<&mut PlacedPartition> {
        self.by_id_mut(topic)?.partitions.get_mut(partition.get() as usize)
    }

    /// Refuses partitions that cannot be added to a topic that has `existing` ones.
    fn check_placement(
        &self,
        existing: usize,
        placement: &[Vec<NodeId>],
        nodes: &Nodes,
        next_shard: ShardId,
    ) -> Result<(), Refusal> {
        let count = existing.saturating_add(placement.len());
        if placement.is_empty() || count > TOPIC_MAX_PARTITIONS as usize {
            return Err(Refusal::Invalid {
                field: "partition_count",
                value: count.to_string(),
                expected: "expected at least one new partition and at most 10000",
            });
        }
        let added = placement.len() as u64;
        if self.shards.len() as u64 + added > PARTITIONS_MAX {
            return Err(Refusal::LimitReached { what: "partitions", limit: PARTITIONS_MAX });
        }
        if u64::from(next_shard.get()) + added > u64::from(u32::MAX) {
            return Err(Refusal::LimitReached { what: "shards", limit: u64::from(u32::MAX) });
        }
        placement.iter().try_for_each(|replicas| placement::check(nodes, replicas))
    }

    /// Adds partitions that were checked, and returns their shards.
    fn place(
        &mut self,
        id: TopicId,
        at: LogIndex,
        placement: &[Vec<NodeId>],
        next_shard: &mut ShardId,
        changes: &mut WriteSet,
    ) -> Vec<ShardId> {
        let Some(topic) = self.names.get(&id).and_then(|name| self.by_name.get_mut(name)) else {
            return Vec::new();
        };
        let mut shards = Vec::with_capacity(placement.len());
        for nodes in placement {
            let partition = PartitionId(topic.partitions.len() as u32);
            let (shard, replicas) = (*next_shard, placement::places(&[], nodes, at));
            *next_shard = ShardId(shard.get().saturating_add(1));
            let stored = StoredPartition { topic: id, partition, replicas: replicas.clone() };
            row::put(changes, RowKind::PlacedPartition, &shard.get().to_be_bytes(), &stored);
            self.counts.add(&replicas, 1);
            topic.partitions.push(PlacedPartition { shard, replicas });
            self.shards.insert(shard, (id, partition));
            shards.push(shard);
        }
        shards
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (id, name) in &self.names {
            if let Some(topic) = self.by_name.get(name) {
                out.push(row::row(RowKind::Topic, &id.get().to_be_bytes(), &stored(name, topic)));
            }
        }
        for (shard, (topic, partition)) in &self.shards {
            if let Some((_, _, placed)) = self.by_shard(*shard) {
                let replicas = placed.replicas.clone();
                let stored = StoredPartition { topic: *topic, partition: *partition, replicas };
                out.push(row::row(RowKind::PlacedPartition, &shard.get().to_be_bytes(), &stored));
            }
        }
    }

    pub fn growth_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let topics = self.names.values().filter_map(|name| self.by_name.get(name));
        for topic in topics.filter(|topic| !topic.earlier_counts.is_empty()) {
            out.push(row::row(RowKind::TopicGrowth, &topic.id.get().to_be_bytes(), &topic.earlier_counts));
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        if row.kind == RowKind::Topic {
            let id = TopicId(row.id_u64()?);
            let StoredTopic { name, config, labels, created_at, request } = row.value()?;
            let (partitions, earlier_counts) = Default::default();
            let topic = Topic { id, config, labels, partitions, created_at, request, earlier_counts };
            self.names.insert(id, name.clone());
            if let Some(other) = self.by_name.insert(name.clone(), topic) {
                return Err(Broken::new(format!("topics {} and {id} are both called {name}", other.id)));
            }
        } else if row.kind == RowKind::AwaitingReplicas {
            row.value::<()>()?;
            self.awaiting_replicas.insert(TopicId(row.id_u64()?));
        } else if row.kind == RowKind::TopicGrowth {
            self.by_id_mut(TopicId(row.id_u64()?)).ok_or_else(|| row.bad_key())?.earlier_counts =
                row.value()?;
        } else {
            let shard = ShardId(row.id_u32()?);
            let StoredPartition { topic, partition, replicas } = row.value()?;
            self.shards.insert(shard, (topic, partition));
            self.loading.insert((topic, partition), PlacedPartition { shard, replicas });
        }
        Ok(())
    }

    /// Moves loaded partitions to their topics.
    pub fn check_loaded(&mut self, next_shard: ShardId) -> Result<(), Broken> {
        if let Some((last, _)) = self.shards.last_key_value()
            && *last >= next_shard
        {
            return Err(Broken::new(format!("shard {last} is placed, the next one is {next_shard}")));
        }
        let mut loaded = 0;
        for ((id, partition), placed) in std::mem::take(&mut self.loading) {
            let topic = self.names.get(&id).and_then(|name| self.by_name.get_mut(name));
            let topic = topic.ok_or_else(|| Broken::new(format!("partition of no topic {id}")))?;
            if topic.partitions.len() != partition.get() as usize {
                return Err(Broken::new(format!("topic {id} lacks a partition before {partition}")));
            }
            self.counts.add(&placed.replicas, 1);
            topic.partitions.push(placed);
            loaded += 1;
        }
        if loaded != self.shards.len() {
            return Err(Broken::new("two shards hold the same partition"));
        }
        Ok(())
    }
}

fn put_topic(name: &TopicName, topic: &Topic, changes: &mut WriteSet) {
    row::put(changes, RowKind::Topic, &topic.id.get().to_be_bytes(), &stored(name, topic));
}

fn stored(name: &TopicName, topic: &Topic) -> StoredTopic {
    let Topic { config, labels, created_at, request, .. } = topic.clone();
    StoredTopic { name: name.clone(), config, labels, created_at, request }
}

fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Refusal> {
    if labels.len() > LABELS_MAX {
        return Err(Refusal::LimitReached { what: "labels", limit: LABELS_MAX as u64 });
    }
    for (key, value) in labels {
        if flotilla_types::name::check(key).is_err() || value.len() > LABEL_VALUE_MAX {
            let key: String = key.chars().take(80).collect();
            return Err(Refusal::Invalid {
                field: "labels",
                value: format!("{key:?} with {} bytes", value.len()),
                expected: "expected keys of A-Z a-z 0-9 . _ - and values of at most 1024 bytes",
            });
        }
    }
    Ok(())
}
