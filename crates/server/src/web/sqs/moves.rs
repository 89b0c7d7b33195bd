//! The tasks that move messages out of a dead-letter queue.

use super::error::{Error, Kind, failed, invalid};
use super::request::{Request, is_fifo, require_own_topic, required, within};
use flotilla_broker::NamedQueue;
use flotilla_broker::gateway::{Redrive, RedriveState, StartRedrive};
use flotilla_types::{Rate, TopicName};
use serde::Deserialize;
use serde_json::{Value, json};

const RATE_MAX: u32 = 500;
const LISTED_MAX: u32 = 10;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<i64>,
    max_results: Option<i64>,
    task_handle: Option<String>,
}

pub(super) async fn start(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let Request { broker, context, .. } = *request;
    let queue = source(request, &input).await?;
    let name = topic_of(&queue)?;
    let rate = within("MaxNumberOfMessagesPerSecond", input.max_number_of_messages_per_second, 1..=RATE_MAX)?;
    if broker.queue_names(context, "", Some(name)).await.map_err(failed)?.is_empty() {
        return Err(invalid(format!(
            "queue {name} is not the dead-letter queue of a queue that you may describe"
        )));
    }
    let mut destination = None;
    if let Some(arn) = input.destination_arn.filter(|arn| !arn.is_empty()) {
        let found = request.queue_of_arn("DestinationArn", &arn).await?;
        if is_fifo(&found) != is_fifo(&queue) || found.group == queue.group {
            return Err(invalid("the destination must be another queue of the same type"));
        }
        destination = Some(topic_of(&found)?.clone());
    }
    let start = StartRedrive {
        source: name.clone(),
        group: queue.group.clone(),
        destination,
        rate: rate.and_then(Rate::per_second),
    };
    let id = broker.start_redrive(context, &start).await.map_err(failed)?;
    Ok(json!({"TaskHandle": handle(&queue, id)}))
}

pub(super) async fn list(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let (queue, prefix) = (source(request, &input).await?, request.arn_prefix());
    let count = within("MaxResults", input.max_results, 1..=LISTED_MAX)?.unwrap_or(1);
    let all = request.broker.list_redrives(request.context, topic_of(&queue)?).await.map_err(failed)?;
    let describe = |redrive: Redrive| {
        let (status, reason) = match &redrive.state {
            RedriveState::Running => ("RUNNING", None),
            RedriveState::Completed => ("COMPLETED", None),
            RedriveState::Cancelled => ("CANCELLED", None),
            RedriveState::Failed(reason) => ("FAILED", Some(reason)),
        };
        let mut fields = json!({
            "TaskHandle": (redrive.state == RedriveState::Running).then(|| handle(&queue, redrive.id)),
            "Status": status,
            "FailureReason": reason,
            "SourceArn": format!("{prefix}{}", queue.group),
            "DestinationArn": redrive.destination.as_ref().map(|name| format!("{prefix}{name}")),
            "MaxNumberOfMessagesPerSecond": redrive.rate.map(Rate::records),
            "ApproximateNumberOfMessagesMoved": redrive.moved,
            "ApproximateNumberOfMessagesToMove": redrive.total,
            "StartedTimestamp": redrive.started,
        });
        fields.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
        fields
    };
    Ok(json!({"Results": all.into_iter().take(count as usize).map(describe).collect::<Value>()}))
}

pub(super) async fn cancel(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let handle = required("TaskHandle", input.task_handle)?;
    let parts = handle.split_once(':').and_then(|(name, id)| Some((name, u64::from_str_radix(id, 16).ok()?)));
    let (name, id) = parts.ok_or_else(|| {
        invalid(format!("TaskHandle is \"{handle:.300}\", expected one from StartMessageMoveTask"))
    })?;
    let queue = request.named(name, false).await;
    let queue = queue.map_err(|error| error.rekind(Kind::QueueDoesNotExist, Kind::ResourceNotFound))?;
    match request
        .broker
        .cancel_redrive(request.context, &queue.group, topic_of(&queue)?, id)
        .await
        .map_err(failed)?
    {
        // A request that is retried finds it cancelled.
        Some(Redrive { state: RedriveState::Running | RedriveState::Cancelled, moved, .. }) => {
            Ok(json!({"ApproximateNumberOfMessagesMoved": moved}))
        }
        _ => Err(Error::new(Kind::ResourceNotFound, format!("task {handle} is not running"))),
    }
}

async fn source(request: &Request<'_>, input: &Input) -> Result<NamedQueue, Error> {
    request.queue_of_arn("SourceArn", required("SourceArn", input.source_arn.as_deref())?).await
}

fn topic_of(queue: &NamedQueue) -> Result<&TopicName, Error> {
    let purpose = "cannot be part of a move task; use `flotilla dead-letter replay`";
    Ok(&require_own_topic(queue, purpose)?.name)
}

fn handle(queue: &NamedQueue, id: u64) -> String {
    format!("{}:{id:016x}", queue.group)
}
