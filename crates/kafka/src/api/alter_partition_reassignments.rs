//! AlterPartitionReassignments: starts and cancels moves of partitions.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::membership::{CancelMoves, MovePartition};
use flotilla_types::Permission;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("timeout_ms", Fixed(4)),
    field("allow_replication_factor_change", Fixed(1)).since(1),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[field("partition_index", Fixed(4)), field("replicas", Array(&Fixed(4)))];

impl Handler for AlterPartitionReassignmentsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let (mut changes, any_factor) =
            (Changes::new(&call, self.timeout_ms), self.allow_replication_factor_change);
        let mut response = AlterPartitionReassignmentsResponse::default()
            .with_throttle_time_ms(call.throttle_ms())
            .with_allow_replication_factor_change(any_factor);
        let permitted = admin::authorize_cluster_change(&call, "move_partition", Permission::Alter);
        let topics = if permitted.is_ok() { self.topics.as_slice() } else { &[] };
        for topic in topics {
            let mut results = ReassignableTopicResponse::default().with_name(topic.name.clone());
            for partition in &topic.partitions {
                let result = reassign(&call, &mut changes, &topic.name, partition, any_factor).await;
                let mut reassigned =
                    ReassignablePartitionResponse::default().with_partition_index(partition.partition_index);
                (reassigned.error_code, reassigned.error_message) = admin::status(&mut call, result);
                results.partitions.push(reassigned);
            }
            response.responses.push(results);
        }
        changes.finish().await;
        (response.error_code, response.error_message) = admin::status(&mut call, permitted);
        call.respond(&response)
    }
}

async fn reassign(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    topic: &str,
    requested: &ReassignablePartition,
    any_factor: bool,
) -> Result<(), Error> {
    let (broker, topic, partition) =
        (&call.service.broker, ids::topic(topic)?, ids::partition(requested.partition_index)?);
    let failed = |error| admin::cluster_error(&error, Code::InvalidReplicaAssignment);
    if let Some(replicas) = &requested.replicas {
        let (to, routes) = (admin::replicas(replicas)?, broker.routes());
        if let Some(unknown) = to.iter().find(|node| !routes.nodes.contains_key(node)) {
            return Err(Error::new(
                Code::InvalidReplicaAssignment,
                format!("broker {unknown} is not a member of the cluster"),
            ));
        }
        let factor =
            routes.find(&topic, partition, None).map_or(to.len(), |(_, placed)| placed.replicas.len());
        if !any_factor && factor != to.len() {
            let message =
                format!("the request would change the replication factor from {factor} to {}", to.len());
            return Err(Error::new(Code::InvalidReplicationFactor, message));
        }
        let request = MovePartition { topic, partition, to, unpin: false, validate_only: false, any_factor };
        broker.move_partition(changes.start()?, request).await.map_err(failed)?;
    } else {
        let request = CancelMoves { partition: Some((topic, partition)) };
        if broker.cancel_moves(changes.start()?, request).await.map_err(failed)?.shards == 0 {
            return Err(Error::new(Code::NoReassignmentInProgress, "the partition is not moving"));
        }
    }
    changes.applied(None);
    Ok(())
}
