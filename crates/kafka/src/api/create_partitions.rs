//! CreatePartitions: increases the partition count of topics.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::admin::UpdateTopic;
use flotilla_types::{Permission, Resource};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("topics", Structs(TOPIC)), field("timeout_ms", Fixed(4)), field("validate_only", Fixed(1))];
const TOPIC: &[Field] =
    &[field("name", Text), field("count", Fixed(4)), field("assignments", Structs(ASSIGNMENT))];
const ASSIGNMENT: &[Field] = &[field("broker_ids", Array(&Fixed(4)))];

impl Handler for CreatePartitionsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, self.timeout_ms);
        let mut response = CreatePartitionsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let topics = admin::unique(&self.topics, |topic| topic.name.clone());
        for (topic, mut result) in topics {
            if result.is_ok() {
                result = grow(&call, &mut changes, topic, self.validate_only).await;
            }
            let mut grown = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
            (grown.error_code, grown.error_message) = admin::status(&mut call, result);
            response.results.push(grown);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

async fn grow(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), Error> {
    let (broker, context, name) = (&call.service.broker, changes.start()?, ids::topic(&topic.name)?);
    let mut nodes = Vec::new();
    for partition in topic.assignments.iter().flatten() {
        nodes.push(admin::replicas(&partition.broker_ids)?);
    }
    let assignment = (!nodes.is_empty()).then_some(nodes.as_slice());
    // Unlike Kafka, the broker accepts the current count. An unauthorized request continues, so that its denial is audited.
    if broker.may(context, Permission::Alter, &Resource::topic(name.as_str())) {
        let routes =
            broker.current_routes().await.map_err(|error| admin::error(&error, Code::InvalidRequest))?;
        let current = routes.topics.get(&name).map(|route| route.partitions.len() as i32);
        if let Some(current) = current.filter(|current| *current >= topic.count) {
            let message = format!(
                "partition count is {}, expected more than the current count, {current}",
                topic.count
            );
            return Err(Error::new(Code::InvalidPartitions, message));
        }
    }
    let update = UpdateTopic {
        name,
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: Default::default(),
        labels: Default::default(),
        partition_count: topic.count.max(0) as u32,
        replication_factor: 0,
        validate_only,
    };
    let updated = broker.update_topic_on(context, update, assignment).await;
    let updated = updated.map_err(|error| admin::error(&error, Code::InvalidPartitions))?;
    if !validate_only {
        changes.applied(Some(updated.name));
    }
    Ok(())
}
