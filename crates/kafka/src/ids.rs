//! Converts names, ids, epochs and addresses between Kafka's types and the broker's.

use crate::errors::{Code, Error};
use flotilla_broker::fetch::Isolation;
use flotilla_broker::routes::Routes;
use flotilla_types::{ClusterId, GroupEpoch, NodeId, PartitionId, Term, TopicId, TopicName};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use std::time::Duration;
use uuid::Uuid;

/// A topic with an invalid name cannot exist.
pub(crate) fn topic(name: &str) -> Result<TopicName, Error> {
    TopicName::new(name).map_err(|_| Error::new(Code::UnknownTopicOrPartition, "invalid topic name"))
}

pub(crate) fn topic_name(name: &TopicName) -> kafka_protocol::messages::TopicName {
    StrBytes::from_string(name.to_string()).into()
}

pub(crate) fn partition(index: i32) -> Result<PartitionId, Error> {
    let unknown = |_| Error::new(Code::UnknownTopicOrPartition, format!("partition {index} is negative"));
    u32::try_from(index).map(PartitionId).map_err(unknown)
}

/// A negative epoch is absent.
pub(crate) fn term(epoch: i32) -> Option<Term> {
    u64::try_from(epoch).ok().map(Term)
}

/// A term that does not fit is reported as absent, which disables the client's epoch checks.
pub(crate) fn epoch(term: Term) -> i32 {
    i32::try_from(term.get()).unwrap_or(-1)
}

pub(crate) fn group_epoch(epoch: GroupEpoch) -> Result<i32, Error> {
    i32::try_from(epoch.get()).map_err(|_| {
        let message = format!("group epoch is {epoch}, limit {}; use the classic protocol", i32::MAX);
        Error::new(Code::UnknownServerError, message)
    })
}

pub(crate) fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(node.get() as i32)
}

pub(crate) fn millis(milliseconds: i32) -> Duration {
    Duration::from_millis(milliseconds.max(0) as u64)
}

pub(crate) fn isolation(level: i8) -> Result<Isolation, Error> {
    match level {
        0 => Ok(Isolation::ReadUncommitted),
        1 => Ok(Isolation::ReadCommitted),
        _ => Err(Error::new(Code::InvalidRequest, format!("isolation level {level} is not 0 or 1"))),
    }
}

/// The upper half of the cluster id, followed by the topic id.
pub(crate) fn topic_uuid(cluster: ClusterId, topic: TopicId) -> Uuid {
    Uuid::from_u64_pair(cluster.0.as_u64_pair().0, topic.get())
}

/// `None` for a topic of another cluster.
pub(crate) fn topic_id(cluster: ClusterId, uuid: Uuid) -> Option<TopicId> {
    let id = TopicId(uuid.as_u64_pair().1);
    (topic_uuid(cluster, id) == uuid).then_some(id)
}

/// The topic that has a Kafka topic id.
pub(crate) fn find_topic(routes: &Routes, uuid: Uuid) -> Result<(TopicName, TopicId), Error> {
    let id = routes.cluster.and_then(|cluster| topic_id(cluster, uuid));
    match id.and_then(|id| routes.topics.by_id(id)) {
        Some(topic) => Ok((topic.name.clone(), topic.id)),
        None => Err(Error::new(Code::UnknownTopicId, format!("topic id {uuid} is unknown"))),
    }
}

/// The Kafka listener of a node.
pub(crate) struct Endpoint {
    pub id: BrokerId,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

impl Endpoint {
    /// `None` if the node does not have this listener. The default listener has the empty name.
    pub fn find(routes: &Routes, node: NodeId, listener: &str) -> Option<Self> {
        let rack = &routes.nodes.get(&node)?.rack;
        let rack = (!rack.is_empty()).then(|| StrBytes::from_string(rack.clone()));
        Some(Self { rack, ..Self::select(node, routes.kafka_addresses.get(&node)?, listener)? })
    }

    /// Selects a listener from the addresses that a node has registered.
    pub fn select(node: NodeId, addresses: &str, listener: &str) -> Option<Self> {
        let mut entries = addresses.split(',').map(|entry| entry.split_once('=').unwrap_or(("", entry)));
        Self::parse(node, entries.find(|(name, _)| *name == listener)?.1)
    }

    /// Kafka sends IPv6 addresses without brackets.
    pub fn parse(node: NodeId, address: &str) -> Option<Self> {
        let (host, port) = address.rsplit_once(':')?;
        let host = StrBytes::from_string(host.trim_matches(['[', ']']).to_owned());
        Some(Self { id: broker_id(node), host, port: port.parse().ok()?, rack: None })
    }

    /// The leader that an error redirects to, and its epoch (KIP-951).
    pub fn redirect(routes: &Routes, error: &Error, listener: &str) -> Option<(Self, i32)> {
        let is_redirect = matches!(error.code, Code::NotLeaderOrFollower | Code::FencedLeaderEpoch);
        let leader = error.failure.leader.as_ref().filter(|_| is_redirect)?;
        Some((Self::find(routes, leader.node, listener)?, epoch(leader.term)))
    }
}
