//! Where queue requests go: to the leader of a partition.

use crate::forward::{Component, Leader, LeaderRequest, Peers, RequestError};
use crate::queue::{Error, QueueManager};
use crate::routes::PartitionRoute;
use flotilla_types::{Action, Failure, GroupId, NodeId, Reason, ShardId, TopicName};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

/// The number of partitions with a request in flight.
pub(in crate::queue) const CONCURRENCY: usize = 64;

pub(in crate::queue) type Leaders = BTreeMap<NodeId, Vec<ShardId>>;

impl Component for QueueManager {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

pub(crate) struct PartitionLeader(pub ShardId);

impl Leader<QueueManager> for PartitionLeader {
    fn find(&self, queues: &QueueManager) -> Result<Option<NodeId>, Error> {
        queues.leader_of(self.0)
    }

    fn no_leader(&self, _last: Option<Error>) -> Error {
        Error::Unavailable("it currently has no leader".to_owned())
    }
}

impl QueueManager {
    /// Sends all requests, even if some fail. Returns one result per request, in order.
    pub(in crate::queue) async fn call_each<R>(&self, requests: Vec<R>) -> Vec<Result<R::Response, Error>>
    where
        R: LeaderRequest<Component = Self, Leader = PartitionLeader>,
    {
        let mut results = Vec::with_capacity(requests.len());
        for chunk in requests.chunks(CONCURRENCY) {
            let mut calls = Vec::with_capacity(chunk.len());
            for request in chunk {
                calls.push(match self.check_online(request.leader().0) {
                    Ok(()) => self.call(request.clone()),
                    Err(error) => Box::pin(std::future::ready(Err(error))),
                });
            }
            results.extend(join_all(calls).await);
        }
        results
    }

    /// Fails if a partition cannot elect a leader, so that the caller does not wait for one.
    fn check_online(&self, shard: ShardId) -> Result<(), Error> {
        let routes = self.routes();
        let Some((topic, partition, placed)) = routes.of_shard(shard) else { return Ok(()) };
        let is_online = |node: NodeId| node == self.info.id || self.is_online(node);
        let (online, all) =
            (placed.replicas.iter().filter(|node| is_online(**node)).count(), placed.replicas.len());
        if 2 * online > all || self.who_leads(placed).is_some_and(is_online) {
            return Ok(());
        }
        Err(Error::Unavailable(format!("{}/{partition} has {online} of {all} replicas online", topic.name)))
    }

    /// The partitions of these topics that have a leader, by that leader.
    pub(in crate::queue) fn leaders_of(&self, topics: &BTreeSet<&TopicName>) -> Result<Leaders, Error> {
        let routes = topics.iter().map(|topic| self.topic_route(topic)).collect::<Result<Vec<_>, _>>()?;
        Ok(self.leaders_among(routes.iter().flat_map(|route| &route.partitions)))
    }

    pub(crate) fn leaders_among<'a>(&self, partitions: impl Iterator<Item = &'a PartitionRoute>) -> Leaders {
        let mut leaders = Leaders::new();
        for (node, shard) in partitions.filter_map(|placed| Some((self.who_leads(placed)?, placed.shard))) {
            leaders.entry(node).or_default().push(shard);
        }
        leaders
    }

    /// The partitions of all topics of a group.
    pub(in crate::queue) fn partitions_of(&self, group: &GroupId) -> Vec<PartitionRoute> {
        let (routes, topics) = (self.routes(), self.queue_record(group).topics);
        topics
            .keys()
            .filter_map(|id| routes.topics.by_id(*id))
            .flat_map(|topic| topic.partitions.iter().cloned())
            .collect()
    }

    /// The last known leader of a partition.
    fn leader_of(&self, id: ShardId) -> Result<Option<NodeId>, Error> {
        if self.led(id).is_some() {
            return Ok(Some(self.info.id));
        }
        let routes = self.serving_routes()?;
        match routes.of_shard(id) {
            Some((_, _, placed)) => Ok(self.who_leads(placed)),
            // The shard id was allocated, so its topic has been deleted.
            None if id < routes.next_shard => {
                let why = "the record's partition no longer exists";
                Err(Error::remote(Failure::new(Reason::UnknownTopicOrPartition, why).action(Action::Fail)))
            }
            None => Ok(None),
        }
    }
}
