//! The state of the node and of the controller, for Kafka's admin tools.

use crate::access::Denied;
use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::cluster;
use crate::context::Context;
use crate::core::control::shard_state::Role;
use flotilla_machine::partitions::Partition;
use flotilla_types::{LogIndex, NodeId, Permission, Resource, ShardId, Term, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The partitions on this node, and its disk.
#[derive(Clone, Debug)]
pub struct LocalReplicas {
    /// The topics that the caller may list, with the index and the retained bytes of each local partition.
    pub topics: Vec<(TopicName, Vec<(u32, u64)>)>,
    /// The size of the volume.
    pub total_bytes: u64,
    /// Its free space.
    pub free_bytes: u64,
}

/// The controller's replicas, as its leader reports them.
#[derive(Clone, Debug)]
pub struct Quorum {
    pub leader: NodeId,
    pub term: Term,
    /// The replicas, including the leader's.
    pub replicas: Vec<QuorumReplica>,
}

/// A replica of the controller.
#[derive(Clone, Copy, Debug)]
pub struct QuorumReplica {
    pub node: NodeId,
    /// Whether it votes.
    pub is_voter: bool,
    /// Its last entry.
    pub matched: LogIndex,
    /// How long it has been behind the leader.
    pub lag: Duration,
}

#[crate::operations]
impl Broker {
    /// Requires `describe` on the cluster.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub fn local_replicas(&self, context: &Context) -> Result<LocalReplicas, Denied> {
        let routes = self.core.routes();
        let size = |shard| {
            Some(self.core.shard(shard)?.read(|state| state.partition().map_or(0, Partition::retained_bytes)))
        };
        let listed = routes
            .topics
            .values()
            .filter(|topic| self.core.may_list(context, &Resource::topic(topic.name.as_str())));
        let topics = listed.filter_map(|topic| {
            let partitions = (0..).zip(&topic.partitions);
            let sizes: Vec<_> =
                partitions.filter_map(|(index, placed)| Some((index, size(placed.shard)?))).collect();
            (!sizes.is_empty()).then(|| (topic.name.clone(), sizes))
        });
        let usage = self.core.disk.usage();
        Ok(LocalReplicas { topics: topics.collect(), total_bytes: usage.total, free_bytes: usage.free })
    }

    /// Requires `describe` on the cluster.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn quorum(&self, context: &Context) -> Result<Quorum, admin::Error> {
        let no_leader = || admin::Error::NoLeader("the controller".to_owned());
        let (leader, _) = self.core.routes().controller.ok_or_else(no_leader)?;
        let mut reports = self.core.reports([leader], Some(&BTreeSet::from([ShardId::CONTROLLER]))).await;
        let report = reports.remove(&leader).ok_or_else(no_leader)?;
        let mut states = report.controller.into_iter().chain(report.led);
        let state = states.find(|state| state.shard == ShardId::CONTROLLER).ok_or_else(no_leader)?;
        let replicas = state.replicas.iter().map(|replica| QuorumReplica {
            node: replica.node,
            is_voter: matches!(replica.role, Role::Leader | Role::Follower),
            matched: replica.matched,
            lag: Duration::from_millis(replica.lag_ms),
        });
        Ok(Quorum { leader, term: state.term, replicas: replicas.collect() })
    }
}
