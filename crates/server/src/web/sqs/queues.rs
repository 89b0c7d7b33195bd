//! Creates, lists, describes, changes, purges and deletes queues.

use super::attributes::{Definition, UNSUPPORTED};
use super::batch::is_identifier;
use super::error::{Error, Kind, failed, invalid};
use super::request::{OfQueue, Request, has_fifo_name, missing, required, within};
use super::tags;
use flotilla_broker::admin::{CreateTopic, UpdateTopic};
use flotilla_broker::groups::{Seek, SeekTo};
use flotilla_broker::queue::{Depth, Settings};
use flotilla_types::error::Describe;
use flotilla_types::sqs::{MESSAGE_MAX_BYTES, boolean};
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{GroupId, Permission, Reason, Resource, TopicId, TopicName, dead_letter};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const NAME_MAX_LEN: usize = 80;
const PAGE_MAX: u32 = 1_000;
/// The largest message fits with the headers that do not count toward its size.
const BATCH_MAX_BYTES: u32 = MESSAGE_MAX_BYTES + (64 << 10);
/// Retention does not wait for the group. Unlike `hold_retention=false`, this counts and reports the jobs that it deletes.
const RETENTION_DELAY: Duration = Duration::from_secs(1);
/// The counts of messages. One that waits for an earlier message of its group is visible.
const COUNTS: [(&str, Count); 3] = [
    ("ApproximateNumberOfMessages", |depth| depth.available + depth.blocked),
    ("ApproximateNumberOfMessagesNotVisible", |depth| depth.acquired),
    ("ApproximateNumberOfMessagesDelayed", |depth| depth.delayed),
];

type Count = fn(&Depth) -> u64;

/// The parameters of all actions of this file.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    queue_name: Option<String>,
    queue_url: Option<String>,
    attributes: Option<BTreeMap<String, String>>,
    attribute_names: Option<Vec<String>>,
    #[serde(rename = "tags")]
    tags: Option<BTreeMap<String, String>>,
    queue_name_prefix: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

pub(super) async fn create(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let Request { broker, context, .. } = *request;
    let (given, attributes) = (input.queue_name.unwrap_or_default(), input.attributes.unwrap_or_default());
    let name = TopicName::new(&given).map_err(|_| invalid_name(&given))?;
    if let Some(existing) = broker.find_queue(context, &name, true).await.map_err(failed)? {
        let current = Definition::of(&existing);
        check_equal(&current, &current.clone().with(request, &attributes).await?)?;
        return Ok(json!({"QueueUrl": request.url(&name)}));
    }
    let is_fifo = attributes.get("FifoQueue").is_some_and(|value| boolean(value) == Ok(true));
    let stem = if is_fifo { given.strip_suffix(".fifo").unwrap_or_default() } else { &given };
    if given.len() > NAME_MAX_LEN || !is_identifier(stem, NAME_MAX_LEN) || is_fifo != has_fifo_name(&name) {
        return Err(invalid_name(&given));
    }
    let definition = Definition::new(name.clone()).with(request, &attributes).await?;
    let group = GroupId::new(&given).map_err(|_| invalid_name(&given))?;
    // A denial of the group must not leave a topic behind.
    let target = definition.policy.dead_letter_topic.as_ref().map(TopicName::as_str);
    let needs = [(Permission::Alter, Resource::group(&given)), (Permission::Read, Resource::topic(&given))];
    for (permission, resource) in
        needs.into_iter().chain(target.map(|name| (Permission::Write, Resource::topic(name))))
    {
        broker.authorize(context, permission, resource).map_err(failed)?;
    }
    let topic = CreateTopic {
        name: name.clone(),
        // Deduplication IDs are compared within a partition. 0 selects the cluster's default.
        partition_count: u32::from(
            is_fifo && !definition.settings.sqs.unwrap_or_default().deduplicates_per_group,
        ),
        replication_factor: 0,
        config: TopicSettings {
            max_batch_bytes: Some(BATCH_MAX_BYTES),
            max_retention_delay: Some(RETENTION_DELAY),
            ..retention_of(&definition)
        },
        labels: tags::to_labels(input.tags.unwrap_or_default())?,
        validate_only: false,
    };
    match broker.create_topic(context, topic).await {
        // It is from an interrupted or concurrent request, or has other users, so it keeps its settings.
        Err(error) if error.describe().reason == Reason::AlreadyExists => {
            let topic = broker.get_topic(context, &name).await.map_err(failed)?;
            let existing = Definition { retention: topic.config.resolved().retention, ..definition.clone() };
            if attributes.contains_key("MessageRetentionPeriod") && existing != definition {
                // The cluster has created it for the dead letters of a queue whose dead-letter queue was deleted.
                match topic.labels.contains_key(dead_letter::LABEL) {
                    true => set_retention(request, &definition, topic.id).await?,
                    false => check_equal(&existing, &definition)?,
                }
            }
        }
        result => _ = result.map_err(failed)?,
    }
    broker
        .update_queue_group(context, definition.update(group, &Settings::default()))
        .await
        .map_err(failed)?;
    Ok(json!({"QueueUrl": request.url(&name)}))
}

fn invalid_name(name: &str) -> Error {
    invalid(format!(
        "QueueName is \"{name:.300}\", expected 1 to {NAME_MAX_LEN} characters of A-Z a-z 0-9 _ -, which end with .fifo \
         exactly if FifoQueue is true"
    ))
}

fn check_equal(existing: &Definition, requested: &Definition) -> Result<(), Error> {
    let (old, new) = (existing.attributes(""), requested.attributes(""));
    let Some(name) = old.keys().chain(new.keys()).find(|name| old.get(*name) != new.get(*name)) else {
        return Ok(());
    };
    let value = old.get(name).map_or("not set", String::as_str);
    let message =
        format!("queue {} already exists, and its {name} is {value}; use SetQueueAttributes", existing.name);
    Err(Error::new(Kind::QueueNameExists, message))
}

fn retention_of(definition: &Definition) -> TopicSettings {
    let retention = definition.retention.map_or(Retention::Unlimited, Retention::For);
    TopicSettings { retention: Some(retention), ..TopicSettings::default() }
}

pub(super) async fn url(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let queue = request.named(&required("QueueName", input.queue_name)?, false).await?;
    Ok(json!({"QueueUrl": request.url(&queue.topic.name)}))
}

pub(super) async fn list(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let prefix = input.queue_name_prefix.as_deref().unwrap_or_default();
    let names = request.broker.queue_names(request.context, prefix, None).await.map_err(failed)?;
    let mut response = page(request, &input, "QueueUrls", names)?;
    if response["QueueUrls"] == json!([]) {
        response = json!({});
    }
    Ok(response)
}

pub(super) async fn list_sources(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let queue = request.queue(input.queue_url.as_deref()).await?;
    let names =
        request.broker.queue_names(request.context, "", Some(&queue.topic.name)).await.map_err(failed)?;
    page(request, &input, "queueUrls", names)
}

/// Without `MaxResults`, it has all names. SQS then omits those beyond its limit.
fn page(
    request: &Request<'_>,
    input: &Input,
    field: &str,
    mut names: Vec<TopicName>,
) -> Result<Value, Error> {
    let size =
        within("MaxResults", input.max_results, 1..=PAGE_MAX)?.map_or(usize::MAX, |size| size as usize);
    names.retain(|name| Some(name.as_str()) > input.next_token.as_deref());
    let mut response =
        json!({field: names.iter().take(size).map(|name| request.url(name)).collect::<Value>()});
    if names.len() > size {
        response["NextToken"] = names[size - 1].as_str().into();
    }
    Ok(response)
}

pub(super) async fn get_attributes(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let (queue, names) =
        (request.queue(input.queue_url.as_deref()).await?, input.attribute_names.unwrap_or_default());
    let group = request.broker.get_queue_group(request.context, &queue.group).await.map_err(failed)?;
    // That has waited for the controller.
    let queue = request.queue(input.queue_url.as_deref()).await?;
    let (prefix, created) = (request.arn_prefix(), (queue.topic.created_at / 1000).to_string());
    let mut all = Definition::of(&queue).attributes(&prefix);
    all.insert("QueueArn", format!("{prefix}{}", queue.topic.name));
    all.extend([("CreatedTimestamp", created.clone()), ("LastModifiedTimestamp", created)]);
    let is_requested = |name: &str| names.iter().any(|given| given == name || given == "All");
    let partitions =
        group.iter().flat_map(|group| &group.partitions).filter(|of| of.topic == queue.topic.name);
    for (name, count) in COUNTS.into_iter().filter(|(name, _)| is_requested(name)) {
        // An autoscaler must not mistake an outage for an empty queue.
        let counts = partitions.clone().map(|of| of.summary.as_ref().map(|summary| count(&summary.depth)));
        all.insert(
            name,
            counts.sum::<Result<u64, _>>().map_err(|failure| Error::from(failure.clone()))?.to_string(),
        );
    }
    let is_known = |name: &str| {
        let unset = UNSUPPORTED.iter().map(|(name, ..)| *name).chain(["All", "RedrivePolicy"]);
        unset.chain(all.keys().copied()).any(|known| known == name)
    };
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        let message =
            format!("queue {} has no attribute {name:.80}; All returns those that it has", queue.topic.name);
        return Err(Error::new(Kind::InvalidAttributeName, message));
    }
    all.retain(|name, _| is_requested(name));
    Ok(if all.is_empty() { json!({}) } else { json!({"Attributes": all}) })
}

pub(super) async fn set_attributes(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let Request { broker, context, .. } = *request;
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    let before = Definition::of(&queue);
    let after = before.clone().with(request, &input.attributes.ok_or_else(|| missing("Attributes"))?).await?;
    broker.update_queue_group(context, after.update(queue.group, &before.settings)).await.map_err(failed)?;
    if after.retention != before.retention {
        set_retention(request, &after, queue.topic.id).await?;
    }
    broker.await_propagation(&[]).await;
    Ok(json!({}))
}

async fn set_retention(request: &Request<'_>, definition: &Definition, id: TopicId) -> Result<(), Error> {
    let update = UpdateTopic {
        name: definition.name.clone(),
        id: Some(id),
        fields: vec!["config.retention".to_owned()],
        config: retention_of(definition),
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    request.broker.update_topic(request.context, update).await.map(drop).map_err(failed)
}

pub(super) async fn purge(request: &Request<'_>, input: OfQueue) -> Result<Value, Error> {
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    // The group may read other topics too.
    let partitions =
        (0..queue.topic.partitions.len() as i32).map(|index| (queue.topic.name.to_string(), index)).collect();
    let seek = Seek { group: queue.group, partitions, to: SeekTo::Latest, validate_only: false };
    let mut seeked = request.broker.skip_queue_records(request.context, seek).await.map_err(failed)?;
    seeked.errors.pop().map_or(Ok(json!({})), |partition| Err(partition.failure.into()))
}

pub(super) async fn delete(request: &Request<'_>, input: OfQueue) -> Result<Value, Error> {
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    request.broker.delete_queue(request.context, &queue.group, true, false).await.map_err(failed)?;
    request.broker.await_propagation(&[]).await;
    Ok(json!({}))
}
