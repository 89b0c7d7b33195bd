//! DeleteTopics: deletes topics by name or by id.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_types::{Permission, Resource, TopicId, TopicName};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{self, DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;

pub(super) const LAYOUT: &[Field] = &[
    field("topics", Structs(TOPIC)).since(6),
    field("topic_names", Array(&Text)).until(5),
    field("timeout_ms", Fixed(4)),
];
const TOPIC: &[Field] = &[field("name", Text), field("topic_id", Fixed(16))];

impl Handler for DeleteTopicsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, self.timeout_ms);
        let mut response = DeleteTopicsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut topics = self.topics.clone();
        topics.extend(
            self.topic_names.iter().map(|name| DeleteTopicState::default().with_name(Some(name.clone()))),
        );
        let topics = admin::unique(&topics, |topic| (topic.name.clone(), topic.topic_id));
        for (topic, mut result) in topics {
            let mut deleted =
                DeletableTopicResult::default().with_name(topic.name.clone()).with_topic_id(topic.topic_id);
            if result.is_ok() {
                result = match (&topic.name, topic.topic_id.is_nil()) {
                    (Some(name), true) => delete_by_name(&call, &mut changes, name, &mut deleted).await,
                    (None, false) => delete_by_id(&call, &mut changes, &mut deleted).await,
                    _ => Err(Error::new(Code::InvalidRequest, "specify either a topic name or a topic id")),
                };
            }
            (deleted.error_code, deleted.error_message) = admin::status(&mut call, result);
            response.responses.push(deleted);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

async fn delete_by_name(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    name: &str,
    result: &mut DeletableTopicResult,
) -> Result<(), Error> {
    let (broker, name) = (&call.service.broker, ids::topic(name)?);
    let id = broker.routes().topics.get(&name).map(|topic| ids::topic_uuid(broker.cluster(), topic.id));
    delete(call, changes, &name, None).await?;
    result.topic_id = id.unwrap_or_default();
    Ok(())
}

async fn delete_by_id(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    result: &mut DeletableTopicResult,
) -> Result<(), Error> {
    let broker = &call.service.broker;
    changes.start()?;
    let routes = broker.current_routes().await.map_err(|error| admin::error(&error, Code::InvalidRequest))?;
    let (name, id) = ids::find_topic(&routes, result.topic_id)?;
    if broker.may(&call.context, Permission::Describe, &Resource::topic(name.as_str())) {
        result.name = Some(messages::TopicName(StrBytes::from_string(name.to_string())));
    }
    delete(call, changes, &name, Some(id)).await.map_err(|mut error| {
        // The broker's message would reveal the name.
        if result.name.is_none() {
            error.failure.message = format!("cannot delete the topic with id {}", result.topic_id);
        }
        error.replace(Code::UnknownTopicOrPartition, Code::UnknownTopicId)
    })
}

async fn delete(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    name: &TopicName,
    id: Option<TopicId>,
) -> Result<(), Error> {
    changes.back_up(name).await;
    let deleted = call.service.broker.delete_topic(changes.start()?, name, id).await;
    deleted.map_err(|error| admin::error(&error, Code::InvalidRequest))?;
    changes.applied(None);
    Ok(())
}
