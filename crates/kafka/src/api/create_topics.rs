//! CreateTopics: creates topics, and responds when their partitions have leaders.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::configs::topic::{self, Change};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::admin::{CreateTopic, Topic};
use flotilla_types::limits::{REPLICATION_MAX, TOPIC_MAX_PARTITIONS};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, Permission, Resource};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] =
    &[field("topics", Structs(TOPIC)), field("timeout_ms", Fixed(4)), field("validate_only", Fixed(1))];
const TOPIC: &[Field] = &[
    field("name", Text),
    field("num_partitions", Fixed(4)),
    field("replication_factor", Fixed(2)),
    field("assignments", Structs(ASSIGNMENT)),
    field("configs", Structs(CONFIG)),
];
const ASSIGNMENT: &[Field] = &[field("partition_index", Fixed(4)), field("broker_ids", Array(&Fixed(4)))];
const CONFIG: &[Field] = &[field("name", Text), field("value", Text)];

/// Kafka's limit for all topics of a request together. It also bounds the size of the response.
const REQUEST_MAX_PARTITIONS: u64 = 10_000;

impl Handler for CreateTopicsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, self.timeout_ms);
        let mut response = CreateTopicsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let size = check_size(&call, &self.topics);
        let topics = admin::unique(&self.topics, |topic| topic.name.clone());
        for (topic, check) in topics {
            let mut created = CreatableTopicResult::default().with_name(topic.name.clone());
            let mut result = check.and(size.clone());
            if result.is_ok() {
                let outcome = create(&call, &mut changes, topic, self.validate_only).await;
                result = outcome.map(|topic| describe(&call, &topic, self.validate_only, &mut created));
            }
            (created.error_code, created.error_message) = admin::status(&mut call, result);
            response.topics.push(created);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

fn check_size(call: &Call<'_>, topics: &[CreatableTopic]) -> Result<(), Error> {
    let default = u64::from(call.service.broker.settings().default_partitions);
    let partitions = |topic: &CreatableTopic| match topic.assignments.len() {
        0 => u64::try_from(topic.num_partitions).unwrap_or(default),
        assigned => assigned as u64,
    };
    let total: u64 = topics.iter().map(partitions).sum();
    if total > REQUEST_MAX_PARTITIONS {
        let message =
            format!("the request has {total} partitions, expected at most {REQUEST_MAX_PARTITIONS}");
        return Err(Error::new(Code::PolicyViolation, message));
    }
    Ok(())
}

async fn create(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    requested: &CreatableTopic,
    validate_only: bool,
) -> Result<Topic, Error> {
    let denied_or = |invalid: Error| denial(call, &requested.name).unwrap_or(invalid);
    let assignment = parse_assignment(requested).map_err(denied_or)?;
    let mut create = parse(call, requested, validate_only).map_err(denied_or)?;
    if let Some(nodes) = &assignment {
        (create.partition_count, create.replication_factor) = (nodes.len() as u32, nodes[0].len() as u32);
    }
    let created = call.service.broker.create_topic_on(changes.start()?, create, assignment.as_deref()).await;
    let topic = created.map_err(|error| admin::error(&error, Code::InvalidConfig))?;
    if !validate_only {
        changes.applied(Some(topic.name.clone()));
    }
    Ok(topic)
}

/// A denial takes precedence over a validation error, which can quote the cluster's defaults.
fn denial(call: &Call<'_>, name: &str) -> Option<Error> {
    let name = admin::topic_name(name).ok()?;
    let resource = Resource::topic(name.as_str());
    let permitted =
        call.service.broker.authorize_change(&call.context, "create_topic", Permission::Create, resource);
    permitted.err().map(|denied| admin::error(&denied, Code::InvalidRequest))
}

fn parse(call: &Call<'_>, requested: &CreatableTopic, validate_only: bool) -> Result<CreateTopic, Error> {
    let name = admin::topic_name(&requested.name)?;
    let mut configs = Vec::new();
    for config in &requested.configs {
        let name = config.name.as_str();
        let null = || Error::new(Code::InvalidConfig, format!("config {name:?} has a null value"));
        configs.push((name, Change::Set(config.value.as_deref().ok_or_else(null)?)));
    }
    let defaults = &call.service.broker.routes().topic_defaults;
    let edit = topic::edit(&TopicSettings::default(), &BTreeMap::new(), &configs, defaults)
        .map_err(|why| Error::new(Code::InvalidConfig, why))?;
    let replication_factor =
        count("replication factor", requested.replication_factor.into(), REPLICATION_MAX)
            .map_err(|why| Error::new(Code::InvalidReplicationFactor, why))?;
    let partition_count = count("number of partitions", requested.num_partitions, TOPIC_MAX_PARTITIONS)
        .map_err(|why| Error::new(Code::InvalidPartitions, why))?;
    let config = edit.settings.into_iter().collect();
    Ok(CreateTopic { name, partition_count, replication_factor, config, labels: edit.labels, validate_only })
}

/// Returns the nodes of each partition, if the topic has a manual assignment.
fn parse_assignment(requested: &CreatableTopic) -> Result<Option<Vec<Vec<NodeId>>>, Error> {
    if requested.assignments.is_empty() {
        return Ok(None);
    }
    if (requested.num_partitions, requested.replication_factor) != (-1, -1) {
        let message = "with a manual assignment, the partition count and the replication factor must be -1";
        return Err(Error::new(Code::InvalidRequest, message));
    }
    let mut partitions: Vec<_> = requested.assignments.iter().collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let mut nodes = Vec::new();
    for (expected, partition) in (0i32..).zip(partitions) {
        let index = partition.partition_index;
        if index != expected {
            let message = format!("assigned partition is {index}, expected {expected}; number them from 0");
            return Err(Error::new(Code::InvalidReplicaAssignment, message));
        }
        nodes.push(admin::replicas(&partition.broker_ids)?);
    }
    Ok(Some(nodes))
}

/// The default is -1 in Kafka, and 0 in the broker.
fn count(name: &str, value: i32, max: u32) -> Result<u32, String> {
    match value {
        -1 => Ok(0),
        1.. if value as u32 <= max => Ok(value as u32),
        _ => Err(format!("{name} is {value}, expected 1 to {max}, or -1 for the default")),
    }
}

fn describe(call: &Call<'_>, created: &Topic, validate_only: bool, result: &mut CreatableTopicResult) {
    let broker = &call.service.broker;
    if !validate_only {
        result.topic_id = ids::topic_uuid(broker.cluster(), created.id);
    }
    if !broker.may(&call.context, Permission::DescribeConfigs, &Resource::topic(created.name.as_str())) {
        result.topic_config_error_code = Code::TopicAuthorizationFailed.code();
        return;
    }
    result.num_partitions = created.partition_count as i32;
    result.replication_factor = created.replication_factor as i16;
    let configs = topic::describe(&created.config, &created.labels, &broker.routes().topic_defaults)
        .into_iter()
        .map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(entry.name.into())
                .with_value(Some(StrBytes::from_string(entry.value)))
                .with_config_source(entry.source as i8)
        });
    result.configs = Some(configs.collect());
}
