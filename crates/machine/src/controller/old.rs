//! The commands for the controller that only earlier releases proposed. Logs and archives still contain them, so their
//! encodings and effects never change.

use super::{Controller, NodeSpec, Outcome, Refusal};
use crate::encoding::Variants;
use flotilla_types::access::{AclOperations, KafkaOperations};
use flotilla_types::quota::QuotaLimits;
use flotilla_types::{LogIndex, NodeId, Operations, ResourcePattern, TopicId, WriteSet};

/// A [`super::Command`] that is no longer proposed.
#[derive(Clone, Debug, PartialEq, Variants)]
pub enum OldCommand {
    /// Changes a node's addresses and rack.
    #[kind(34, OLDEST)]
    UpdateNode { node: NodeSpec },
    /// Removes a node without replicas permanently: its id is never accepted again.
    #[kind(35, OLDEST)]
    RetireNode { node: NodeId },
    /// Adds partitions at the end.
    #[kind(38, OLDEST)]
    AddPartitions {
        topic: TopicId,
        /// The number of partitions before. If the topic has these and the new ones already, nothing is
        /// added.
        from: u32,
        /// The nodes of each new partition.
        placement: Vec<Vec<NodeId>>,
    },
    /// Takes operations on a resource away from a principal. Other rules may still allow them.
    #[kind(48, OLDEST)]
    Revoke { principal: String, resource: ResourcePattern, operations: Operations },
    /// Changes the listed limits of a quota, and keeps the others. 0 removes a limit.
    #[kind(128, OLDEST)]
    AlterQuota { principal: String, produce_bytes: Option<u64>, fetch_bytes: Option<u64> },
    /// Grants and revokes operations that only Kafka has.
    #[kind(130, OLDEST)]
    ChangeKafkaRule {
        principal: String,
        resource: ResourcePattern,
        granted: KafkaOperations,
        revoked: KafkaOperations,
    },
}

impl Controller {
    pub(super) fn apply_old(
        &mut self,
        at: LogIndex,
        command: &OldCommand,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let Self { head, nodes, topics, access, kafka_addresses, .. } = self;
        match command {
            OldCommand::UpdateNode { node } => nodes.update(node, changes),
            OldCommand::RetireNode { node } => {
                let outcome = nodes.retire(*node, topics.counts_on(*node).replicas as usize, changes)?;
                kafka_addresses.remove(*node, changes);
                Ok(outcome)
            }
            OldCommand::AddPartitions { topic, from, placement } => {
                topics.add_partitions(at, (*topic, *from), placement, nodes, &mut head.next_shard, changes)
            }
            OldCommand::Revoke { principal, resource, operations } => {
                access.change_acl((principal.as_str(), resource), None, Some((*operations).into()), changes)
            }
            OldCommand::AlterQuota { principal, produce_bytes, fetch_bytes } => {
                let given =
                    QuotaLimits { produce_bytes: *produce_bytes, fetch_bytes: *fetch_bytes, requests: None };
                let quotas = access.quotas_mut();
                // The result inherits nothing.
                let quota = given.resolve(quotas.get(principal, ""));
                quotas.set(principal, quota.into(), changes)
            }
            OldCommand::ChangeKafkaRule { principal, resource, granted, revoked } => {
                let revoked = AclOperations::from(*revoked);
                let granted =
                    Some(AclOperations::from(*granted).without(revoked)).filter(|all| !all.is_empty());
                access.change_acl((principal.as_str(), resource), granted, Some(revoked), changes)
            }
        }
    }
}
