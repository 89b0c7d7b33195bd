//! Gets, lists, awaits, cancels and reschedules the jobs of a queue group.

use super::error::{failed, invalid};
use super::parameters::{self, Parameters};
use super::queues;
use crate::web::error::Error;
use crate::web::long_polls::LongPolls;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::queue::{Due, Job, JobAddress, JobSelection, JobSelector, JobState, ListJobs};
use flotilla_broker::{Broker, Context};
use flotilla_filter::Filter;
use flotilla_types::{GroupId, Offset, PartitionId, TimestampMs, TopicName};
use serde::Deserialize;
use serde_json::{Value, json};

const LIST_MAX: u32 = 1000;

/// The body of a request to cancel or reschedule jobs. A list has its selector in the query.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct JobsBody {
    topic: Option<String>,
    key: Option<String>,
    key_encoding: Option<String>,
    message_id: Option<String>,
    filter: Option<String>,
    positions: Option<Vec<Position>>,
    due_ms: Option<TimestampMs>,
    delay: Option<String>,
    validate_only: Option<bool>,
    revoke_leases: Option<bool>,
    page_token: Option<String>,
}

/// Other fields are ignored, so that a job or the result of a send is a valid position.
#[derive(Deserialize)]
struct Position {
    partition: PartitionId,
    offset: Offset,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitBody {
    jobs: Vec<Address>,
    wait: Option<String>,
}

/// Like a [`Position`], it ignores other fields.
#[derive(Deserialize)]
struct Address {
    topic: Option<String>,
    partition: PartitionId,
    offset: Offset,
}

pub(super) async fn get(
    broker: &Broker,
    context: &Context,
    group: &GroupId,
    topic: Option<&str>,
    position: (PartitionId, Offset),
) -> Result<Value, Error> {
    let topic = queues::topic(broker, context, group, topic).await?;
    Ok(to_json(&topic, &broker.get_job(context, group, &topic, position).await.map_err(failed)?))
}

pub(super) async fn wait(
    broker: &Broker,
    long_polls: &LongPolls,
    context: &Context,
    group: &GroupId,
    body: WaitBody,
) -> Result<Value, Error> {
    let (mut default_topic, mut addresses) = (None::<TopicName>, Vec::with_capacity(body.jobs.len()));
    for Address { topic, partition, offset } in body.jobs {
        let topic = match parameters::topic(topic.as_deref())?.or_else(|| default_topic.clone()) {
            Some(topic) => topic,
            None => default_topic.insert(queues::topic(broker, context, group, None).await?).clone(),
        };
        addresses.push(JobAddress { topic, partition, offset });
    }
    let poll = long_polls.admit(parameters::wait(body.wait.as_deref().unwrap_or_default())?);
    let jobs = broker.wait_jobs(context, group, &addresses, poll.max_wait).await.map_err(failed)?;
    let all_final = jobs.iter().all(|job| job.state.is_final());
    poll.finish(!all_final)?;
    let jobs: Value =
        addresses.iter().zip(&jobs).map(|(address, job)| to_json(&address.topic, job)).collect();
    Ok(json!({"jobs": jobs, "all_final": all_final}))
}

pub(super) async fn list(
    broker: &Broker,
    context: &Context,
    group: &GroupId,
    query: &Parameters,
) -> Result<Value, Error> {
    let topic = queues::topic(broker, context, group, query.optional("topic")).await?;
    let [key, key_encoding, message_id, filter] =
        ["key", "key_encoding", "message_id", "filter"].map(|name| query.optional(name).map(str::to_owned));
    let list = ListJobs {
        selector: JobsBody { key, key_encoding, message_id, filter, ..JobsBody::default() }.selector()?,
        states: query.text("state").split_terminator(',').map(parse_state).collect::<Result<_, _>>()?,
        page_size: parameters::limit(query.number("limit")?, LIST_MAX)?,
        page_token: query.text("page_token").to_owned(),
    };
    let page = broker.list_jobs(context, group, &topic, &list).await.map_err(failed)?;
    let jobs: Value = page.jobs.iter().map(|job| to_json(&topic, job)).collect();
    Ok(json!({"jobs": jobs, "next_page_token": page.next_page_token}))
}

pub(super) async fn cancel(
    broker: &Broker,
    context: &Context,
    group: GroupId,
    body: JobsBody,
) -> Result<Value, Error> {
    if body.due_ms.is_some() || body.delay.is_some() {
        return Err(invalid("a cancellation has no due_ms or delay; use reschedule to change the due time"));
    }
    let selection = body.into_selection(broker, context, group).await?;
    let page = broker.cancel_records(context, &selection).await.map_err(failed)?;
    Ok(json!({
        "cancelled": page.counts.cancelled,
        "leased": page.counts.leased,
        "pending_commit": page.counts.pending_commit,
        "replayed": page.counts.replayed,
        "archiving": page.counts.archiving,
        "covers_leased": true,
        "next_page_token": page.next_page_token,
    }))
}

pub(super) async fn reschedule(
    broker: &Broker,
    context: &Context,
    group: GroupId,
    body: JobsBody,
) -> Result<Value, Error> {
    let due = match (body.due_ms, &body.delay) {
        (Some(time), None) => Due::At(time),
        (None, Some(delay)) => Due::After(parameters::time("delay", delay)?),
        _ => return Err(invalid("specify exactly one of due_ms and delay")),
    };
    let selection = body.into_selection(broker, context, group).await?;
    let page = broker.reschedule_jobs(context, &selection, due).await.map_err(failed)?;
    Ok(
        json!({"rescheduled": page.rescheduled, "leased": page.leased, "next_page_token": page.next_page_token}),
    )
}

impl JobsBody {
    async fn into_selection(
        self,
        broker: &Broker,
        context: &Context,
        group: GroupId,
    ) -> Result<JobSelection, Error> {
        let target = self
            .selector()?
            .ok_or_else(|| invalid("specify one of key, message_id, filter and positions"))?;
        Ok(JobSelection {
            topic: queues::topic(broker, context, &group, self.topic.as_deref()).await?,
            group,
            target,
            validate_only: self.validate_only.unwrap_or(false),
            revoke_leases: self.revoke_leases.unwrap_or(false),
            page_token: self.page_token.unwrap_or_default(),
        })
    }

    fn selector(&self) -> Result<Option<JobSelector>, Error> {
        Ok(Some(match (&self.key, &self.message_id, &self.filter, &self.positions) {
            (None, None, None, None) => return Ok(None),
            (Some(key), None, None, None) => JobSelector::Key(decode_key(key, self.key_encoding.as_deref())?),
            (None, Some(id), None, None) if id.is_empty() => return Err(invalid("message_id is empty")),
            (None, Some(id), None, None) => JobSelector::MessageId(id.clone()),
            (None, None, Some(filter), None) => JobSelector::Filter(Filter::parse(filter).map_err(failed)?),
            (None, None, None, Some(all)) => {
                JobSelector::Offsets(all.iter().map(|at| (at.partition, at.offset)).collect())
            }
            _ => return Err(invalid("specify only one of key, message_id, filter and positions")),
        }))
    }
}

fn decode_key(key: &str, encoding: Option<&str>) -> Result<Vec<u8>, Error> {
    match encoding {
        None | Some("utf-8") => Ok(key.into()),
        Some("base64") => {
            BASE64_STANDARD.decode(key).map_err(|_| invalid(format!("key is \"{key:.80}\", expected base64")))
        }
        Some(other) => Err(invalid(format!("key_encoding is \"{other:.80}\", expected utf-8 or base64"))),
    }
}

fn parse_state(text: &str) -> Result<JobState, Error> {
    let found = JobState::NAMES.into_iter().find(|(_, name)| name.eq_ignore_ascii_case(text.trim()));
    found.map(|(state, _)| state).ok_or_else(|| {
        let names = JobState::NAMES.map(|(_, name)| name).join(", ");
        invalid(format!("state is \"{text:.80}\", expected a list of {names}"))
    })
}

fn to_json(topic: &TopicName, job: &Job) -> Value {
    let text = |text: &str| if text.is_empty() { Value::Null } else { Value::from(text) };
    let mut object = json!({
        "topic": topic.as_str(),
        "partition": job.partition,
        "offset": job.offset,
        "state": job.state.name(),
        "is_final": job.state.is_final(),
        "attempts": job.attempts,
        "last_error": text(&job.last_error),
        "stack": text(&job.stack),
        "worker": text(&job.worker),
        "due_ms": job.due,
        "lease_expires_ms": job.lease_expires,
        "cancel_requested": job.cancel_requested,
        "message_id": text(&job.message_id),
        "trace_id": text(&job.trace_id),
        "enqueued_ms": job.enqueued,
        "key": job.key.as_deref().and_then(|key| std::str::from_utf8(key).ok()),
    });
    if let Some(key) = job.key.as_ref().filter(|_| object["key"].is_null()) {
        object["key"] = BASE64_STANDARD.encode(key).into();
        object["key_encoding"] = "base64".into();
    }
    object
}
