//! Creates, lists, describes, changes, purges and deletes queues.

use super::attributes::{Definition, UNSUPPORTED};
use super::batch::is_identifier;
use super::error::{Error, Kind, failed, invalid};
use super::request::{
    OfQueue, Request, Target, has_fifo_name, missing, name_in_url, own_topic, require_own_topic, required,
    within,
};
use super::tags;
use flotilla_broker::NamedQueue;
use flotilla_broker::groups::{Seek, SeekTo};
use flotilla_broker::queue::{CreateQueue, Depth, PartitionStats, PolicyField, QueueChange};
use flotilla_types::error::Describe;
use flotilla_types::sqs::{BATCH_MAX_BYTES, RETENTION_DELAY, boolean};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{FeatureLevel, GroupId, Reason, TopicName, dead_letter};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const NAME_MAX_LEN: usize = 80;
const PAGE_MAX: u32 = 1_000;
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
    let find = || async {
        let Some(existing) = request.find(&given, true).await?.filter(|queue| !awaits_creation(queue)) else {
            return Ok(None);
        };
        let current = Definition::of(&existing);
        check_equal(&current, &current.clone().with(request, &attributes).await?)?;
        Ok::<_, Error>(Some(json!({"QueueUrl": request.url(&given)})))
    };
    if let Some(response) = find().await? {
        return Ok(response);
    }
    let is_fifo = attributes.get("FifoQueue").is_some_and(|value| boolean(value) == Ok(true));
    let stem = if is_fifo { given.strip_suffix(".fifo").unwrap_or_default() } else { &given };
    if given.len() > NAME_MAX_LEN || !is_identifier(stem, NAME_MAX_LEN) || is_fifo != has_fifo_name(&given) {
        return Err(invalid_name(&given));
    }
    let name = TopicName::new(&given).map_err(|_| invalid_name(&given))?;
    let mut definition = Definition::new(&given).with(request, &attributes).await?;
    // Clients fail messages on purpose, and expect the next ones. Below this level, the other settings imply it.
    definition.settings.circuit_breaker = broker.has_level(FeatureLevel::V0_5).then_some(false);
    let group = GroupId::new(&given).map_err(|_| invalid_name(&given))?;
    let mut queue = QueueChange {
        policy: definition.policy.clone(),
        fields: PolicyField::ALL.to_vec(),
        settings: definition.settings.entries(),
        ..QueueChange::new(group)
    };
    // An existing topic may have other users, so it keeps its settings.
    if attributes.contains_key("MessageRetentionPeriod")
        && let Some(topic) =
            broker.routes().topics.get(&name).filter(|topic| topic.resolved.retention != definition.retention)
    {
        // The cluster has created it for the dead letters of a queue whose dead-letter queue was deleted.
        if topic.labels.contains_key(dead_letter::LABEL) {
            queue.retention = Some(definition.topic_retention());
        } else {
            let retention =
                broker.get_topic(context, &name).await.map_err(failed)?.config.resolved().retention;
            check_equal(&Definition { retention, ..definition.clone() }, &definition)?;
        }
    }
    let create = CreateQueue {
        // Deduplication IDs are compared within a partition. 0 selects the cluster's default.
        partition_count: u32::from(
            is_fifo && !definition.settings.sqs.unwrap_or_default().deduplicates_per_group,
        ),
        config: TopicSettings {
            max_batch_bytes: Some(BATCH_MAX_BYTES),
            max_retention_delay: Some(RETENTION_DELAY),
            retention: Some(definition.topic_retention()),
            ..TopicSettings::default()
        },
        labels: tags::to_labels(input.tags.unwrap_or_default())?,
        ..CreateQueue::new(queue)
    };
    match broker.create_queue(context, create).await {
        // A concurrent request has created it, or the caller cannot see it.
        Err(error) if error.describe().reason == Reason::AlreadyExists => find().await?.ok_or_else(|| {
            let message = format!(
                "queue {name} already exists, and reads topics that you may not describe; choose another name"
            );
            Error::new(Kind::QueueNameExists, message)
        }),
        result => result.map(|_| json!({"QueueUrl": request.url(&given)})).map_err(failed),
    }
}

/// Whether a worker has created the group on the topic of its name, so that it gets the policy of a new queue.
fn awaits_creation(queue: &NamedQueue) -> bool {
    queue.settings.implicit.is_some() && queue.topics.len() == 1 && own_topic(queue).is_some()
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

pub(super) async fn url(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let name = required("QueueName", input.queue_name)?;
    request.target(&name, false).await?;
    Ok(json!({"QueueUrl": request.url(&name)}))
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
    let mut names = BTreeSet::new();
    for topic in &queue.topics {
        names.extend(
            request.broker.queue_names(request.context, "", Some(&topic.name)).await.map_err(failed)?,
        );
    }
    page(request, &input, "queueUrls", Vec::from_iter(names))
}

/// Without `MaxResults`, it has all names. SQS then omits those beyond its limit.
fn page(request: &Request<'_>, input: &Input, field: &str, mut names: Vec<GroupId>) -> Result<Value, Error> {
    let size =
        within("MaxResults", input.max_results, 1..=PAGE_MAX)?.map_or(usize::MAX, |size| size as usize);
    names.retain(|name| Some(name.as_str()) > input.next_token.as_deref());
    let mut response =
        json!({field: names.iter().take(size).map(|name| request.url(name.as_str())).collect::<Value>()});
    if names.len() > size {
        response["NextToken"] = names[size - 1].as_str().into();
    }
    Ok(response)
}

pub(super) async fn get_attributes(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let (name, names) = (name_in_url(input.queue_url.as_deref())?, input.attribute_names.unwrap_or_default());
    let (target, partitions) = describe(request, &name).await?;
    let (definition, created_at) = match &target {
        Target::Queue(queue) => {
            (Definition::of(queue), own_topic(queue).unwrap_or(&queue.topics[0]).created_at)
        }
        Target::Topic(topic) => (Definition::of_topic(topic), topic.created_at),
    };
    let (prefix, created) = (request.arn_prefix(), (created_at / 1000).to_string());
    let mut all = definition.attributes(&prefix);
    all.insert("QueueArn", format!("{prefix}{name}"));
    all.extend([("CreatedTimestamp", created.clone()), ("LastModifiedTimestamp", created)]);
    let is_requested = |name: &str| names.iter().any(|given| given == name || given == "All");
    let is_queue = matches!(target, Target::Queue(_));
    for (name, count) in COUNTS.into_iter().filter(|(name, _)| is_queue && is_requested(name)) {
        // An autoscaler must not mistake an outage for an empty queue.
        let counts = partitions.iter().map(|of| of.summary.as_ref().map(|summary| count(&summary.depth)));
        all.insert(
            name,
            counts.sum::<Result<u64, _>>().map_err(|failure| Error::from(failure.clone()))?.to_string(),
        );
    }
    let is_known = |name: &str| {
        let unset = UNSUPPORTED.iter().map(|(name, ..)| *name).chain(["All", "RedrivePolicy"]);
        unset.chain(all.keys().copied()).any(|known| known == name)
    };
    if let Some(unknown) = names.iter().find(|name| !is_known(name)) {
        let kind = if is_queue { "queue" } else { "topic" };
        let message = format!("{kind} {name} has no attribute {unknown:.80}; All returns those that it has");
        return Err(Error::new(Kind::InvalidAttributeName, message));
    }
    all.retain(|name, _| is_requested(name));
    Ok(if all.is_empty() { json!({}) } else { json!({"Attributes": all}) })
}

/// The current state of a queue or a topic. Only a queue has statistics.
async fn describe(request: &Request<'_>, name: &str) -> Result<(Target, Vec<PartitionStats>), Error> {
    let is_new = request.find(name, false).await?.is_none();
    let queue = match request.target(name, is_new).await? {
        Target::Queue(queue) => queue,
        topic @ Target::Topic(_) => return Ok((topic, Vec::new())),
    };
    let group = request.broker.get_queue_group(request.context, &queue.group).await.map_err(failed)?;
    // That has waited for the controller.
    Ok((request.target(name, false).await?, group.map(|group| group.partitions).unwrap_or_default()))
}

pub(super) async fn set_attributes(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let Request { broker, context, .. } = *request;
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    let attributes = input.attributes.ok_or_else(|| missing("Attributes"))?;
    let current = Definition::of(&queue);
    let mut change =
        current.clone().with(request, &attributes).await?.change(queue.group.clone(), &attributes);
    // Frameworks repeat all attributes, and need no permission on the topic for that.
    change.retention.take_if(|retention| retention.limit() == current.retention);
    if change.retention.is_some() {
        require_own_topic(&queue, "has the retention of that topic; change it with `flotilla topic update`")?;
    }
    broker.change_queue(context, change).await.map_err(failed)?;
    broker.await_propagation(&[]).await;
    Ok(json!({}))
}

pub(super) async fn purge(request: &Request<'_>, input: OfQueue) -> Result<Value, Error> {
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    let seek = Seek { group: queue.group, partitions: Vec::new(), to: SeekTo::Latest, validate_only: false };
    let mut seeked = request.broker.skip_queue_records(request.context, seek).await.map_err(failed)?;
    seeked.errors.pop().map_or(Ok(json!({})), |partition| Err(partition.failure.into()))
}

pub(super) async fn delete(request: &Request<'_>, input: OfQueue) -> Result<Value, Error> {
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    request.broker.delete_queue(request.context, &queue.group, true, false).await.map_err(failed)?;
    request.broker.await_propagation(&[]).await;
    Ok(json!({}))
}
