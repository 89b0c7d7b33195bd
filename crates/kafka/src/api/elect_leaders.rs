//! ElectLeaders: moves the leadership of partitions to their first replicas.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_types::{Permission, Resource};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

pub(super) const LAYOUT: &[Field] = &[
    field("election_type", Fixed(1)).since(1),
    field("topic_partitions", Structs(TOPIC)),
    field("timeout_ms", Fixed(4)),
];
const TOPIC: &[Field] = &[field("topic", Text), field("partitions", Array(&Fixed(4)))];

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

impl Handler for ElectLeadersRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let changes = Changes::new(&call, self.timeout_ms);
        let mut response = ElectLeadersResponse::default().with_throttle_time_ms(call.throttle_ms());
        let permitted = admin::authorize_cluster_change(&call, "transfer_leadership", Permission::Alter);
        let requested: Vec<(TopicName, Vec<i32>)> = match &self.topic_partitions {
            Some(topics) => {
                topics.iter().map(|topic| (topic.topic.clone(), topic.partitions.clone())).collect()
            }
            None if permitted.is_ok() => all_partitions(&call),
            None => Vec::new(),
        };
        for (name, partitions) in requested {
            let mut topic = ReplicaElectionResult::default().with_topic(name);
            for index in partitions {
                let mut result = permitted.clone();
                if result.is_ok() {
                    result = elect(&call, &changes, &topic.topic, index, self.election_type).await;
                }
                let is_not_needed = result.as_ref().is_err_and(|error| error.code == Code::ElectionNotNeeded);
                if self.topic_partitions.is_some() || !is_not_needed {
                    let mut partition = PartitionResult::default().with_partition_id(index);
                    (partition.error_code, partition.error_message) = admin::status(&mut call, result);
                    topic.partition_result.push(partition);
                }
            }
            response.replica_election_results.push(topic);
        }
        if call.version >= 1 {
            response.error_code = admin::status(&mut call, permitted).0;
        }
        call.respond(&response)
    }
}

/// `kafka:alter` covers all topics, and the native `alter` those that the caller may describe.
fn all_partitions(call: &Call<'_>) -> Vec<(TopicName, Vec<i32>)> {
    let broker = &call.service.broker;
    let topics = if broker.may(&call.context, Permission::AlterAccess, &Resource::CLUSTER) {
        broker.routes().topics.values().cloned().collect()
    } else {
        broker.metadata(&call.context, &Default::default(), None).map(|all| all.topics).unwrap_or_default()
    };
    topics
        .iter()
        .map(|topic| (ids::topic_name(&topic.name), (0..topic.partitions.len() as i32).collect()))
        .collect()
}

async fn elect(
    call: &Call<'_>,
    changes: &Changes<'_>,
    topic: &str,
    index: i32,
    kind: i8,
) -> Result<(), Error> {
    let (broker, topic, partition) = (&call.service.broker, ids::topic(topic)?, ids::partition(index)?);
    let routes = broker.routes();
    let (_, placed) =
        routes.find(&topic, partition, None).map_err(|error| admin::error(&error, Code::InvalidRequest))?;
    let (leader, preferred) = (placed.leader.map(|(node, _)| node), placed.replicas.first().copied());
    let not_needed = || Error::new(Code::ElectionNotNeeded, "the partition already has that leader");
    match kind {
        PREFERRED if leader == preferred => Err(not_needed()),
        PREFERRED => {
            changes.start()?;
            let moved = broker.transfer_leadership(&call.context, &topic, partition, preferred).await;
            moved.map(drop).map_err(|error| admin::cluster_error(&error, Code::PreferredLeaderNotAvailable))
        }
        UNCLEAN if leader.is_some() => Err(not_needed()),
        UNCLEAN => Err(Error::new(
            Code::EligibleLeadersNotAvailable,
            "a leader needs a majority of the replicas; start their nodes, or accept data loss with `flotilla cluster recover`",
        )),
        _ => Err(Error::new(Code::InvalidRequest, format!("election type is {kind}, expected 0 or 1"))),
    }
}
