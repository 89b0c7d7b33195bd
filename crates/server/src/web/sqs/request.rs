//! What all actions share: the parameters, and the URLs and ARNs that name queues.

use super::error::{Error, Kind, failed, invalid};
use crate::web::long_polls::LongPolls;
use flotilla_broker::routes::TopicRoute;
use flotilla_broker::{Broker, Context, NamedQueue};
use flotilla_types::sqs::{BATCH_MAX_BYTES, RETENTION_DELAY};
use flotilla_types::{GroupId, TopicName, dead_letter};
use http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The account in URLs and ARNs. The account and the region of those that a client sends are ignored.
pub(super) const ACCOUNT: &str = "000000000000";
const DEFAULT_REGION: &str = "us-east-1";
/// A parsed item takes far more memory than its JSON, so a large body may have only this many.
const ITEMS_MAX: usize = 5_000;
/// The name of a queue group may have any printable character.
const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(in crate::web) struct Request<'a> {
    pub broker: &'a Broker,
    pub long_polls: &'a LongPolls,
    pub context: &'a Context,
    pub head: &'a Parts,
    pub is_tls: bool,
}

/// The parameters of an action that has no others.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OfQueue {
    pub queue_url: Option<String>,
}

/// What a name stands for.
pub(super) enum Target {
    Queue(Box<NamedQueue>),
    /// A topic without a queue of its name. It only accepts messages.
    Topic(Arc<TopicRoute>),
}

impl Request<'_> {
    /// The queue as this node knows it, which is enough for its messages.
    pub(super) async fn queue(&self, url: Option<&str>) -> Result<NamedQueue, Error> {
        self.named(&name_in_url(url)?, false).await
    }

    /// The queue with all acknowledged changes.
    pub(super) async fn current_queue(&self, url: Option<&str>) -> Result<NamedQueue, Error> {
        self.named(&name_in_url(url)?, true).await
    }

    pub(super) async fn queue_of_arn(&self, parameter: &str, arn: &str) -> Result<NamedQueue, Error> {
        let ["arn", _, "sqs", _, _, name] = arn.splitn(6, ':').collect::<Vec<_>>()[..] else {
            return Err(invalid(format!("{parameter} is \"{arn:.300}\", expected the QueueArn of a queue")));
        };
        self.named(name, true)
            .await
            .map_err(|error| error.rekind(Kind::QueueDoesNotExist, Kind::ResourceNotFound))
    }

    pub(super) async fn named(&self, name: &str, is_current: bool) -> Result<NamedQueue, Error> {
        if !is_current && let Some(queue) = self.find(name, false).await? {
            return Ok(queue);
        }
        match self.target(name, true).await? {
            Target::Queue(queue) => Ok(*queue),
            Target::Topic(_) => Err(Error::new(
                Kind::QueueDoesNotExist,
                format!(
                    "{name} is a topic, which only accepts messages; use a queue that reads it, or create one with \
                     `flotilla queue create {name} -g NAME`"
                ),
            )),
        }
    }

    /// Unless `is_current` is set, it catches up with the controller only if this node knows no such queue or topic.
    pub(super) async fn target(&self, name: &str, is_current: bool) -> Result<Target, Error> {
        for is_current in [false, true].into_iter().skip(is_current.into()) {
            if let Some(queue) = self.find(name, is_current).await? {
                return Ok(Target::Queue(Box::new(queue)));
            }
            let topic =
                TopicName::new(name).ok().and_then(|name| self.broker.topic_route(self.context, &name).ok());
            if let Some(topic) = topic.filter(|topic| !belongs_to_queue(topic)) {
                return Ok(Target::Topic(topic));
            }
        }
        Err(Error::new(Kind::QueueDoesNotExist, format!("queue {name:.300} does not exist")))
    }

    pub(super) async fn find(&self, name: &str, is_current: bool) -> Result<Option<NamedQueue>, Error> {
        let Ok(id) = GroupId::new(name) else { return Ok(None) };
        self.broker.find_queue(self.context, &id, is_current).await.map_err(failed)
    }

    /// It has the request's own scheme and host, so that it is valid behind a load balancer.
    pub(super) fn url(&self, name: &str) -> String {
        let forwarded = text(self.head, "x-forwarded-proto").and_then(|schemes| schemes.split(',').next());
        let is_tls = forwarded.map_or(self.is_tls, |scheme| scheme.trim().eq_ignore_ascii_case("https"));
        let (scheme, host) =
            (if is_tls { "https" } else { "http" }, text(self.head, "host").unwrap_or("localhost"));
        format!("{scheme}://{host}/{ACCOUNT}/{}", utf8_percent_encode(name, ESCAPED_IN_URL))
    }

    /// The start of an ARN, with the region for which the request is signed.
    pub(super) fn arn_prefix(&self) -> String {
        let scope = text(self.head, "authorization").and_then(|value| value.split_once("/sqs/aws4_request"));
        let is_valid = |region: &&str| {
            (1..=64).contains(&region.len())
                && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let region = scope.and_then(|(scope, _)| scope.rsplit('/').next()).filter(is_valid);
        format!("arn:aws:sqs:{}:{ACCOUNT}:", region.unwrap_or(DEFAULT_REGION))
    }
}

/// As in SQS, the name alone is accepted too.
pub(super) fn name_in_url(url: Option<&str>) -> Result<Cow<'_, str>, Error> {
    let name = required("QueueUrl", url)?.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    Ok(percent_decode_str(name).decode_utf8_lossy())
}

/// Whether SQS or dead-lettering has created a topic. Without its queue, which is being created or was deleted, its name must be
/// missing: clients then create the queue.
fn belongs_to_queue(topic: &TopicRoute) -> bool {
    topic.labels.contains_key(dead_letter::LABEL)
        || (topic.config.max_retention_delay, topic.config.max_batch_bytes)
            == (Some(RETENTION_DELAY), Some(BATCH_MAX_BYTES))
}

/// The topic of the queue's name, if it reads that. Its other topics are shared, and no action changes them.
pub(super) fn own_topic(queue: &NamedQueue) -> Option<&TopicRoute> {
    queue.topics.iter().map(Arc::as_ref).find(|topic| topic.name.as_str() == queue.group.as_str())
}

/// `purpose` names what needs the topic, and the remedy.
pub(super) fn require_own_topic<'a>(queue: &'a NamedQueue, purpose: &str) -> Result<&'a TopicRoute, Error> {
    own_topic(queue).ok_or_else(|| {
        let (name, topic) = (&queue.group, &queue.topics[0].name);
        invalid(format!("queue {name} reads the shared topic {topic}, so it {purpose}"))
    })
}

/// A queue with per-key order but another name has the parameters of a standard queue.
pub(super) fn is_fifo(queue: &NamedQueue) -> bool {
    queue.policy.order_by_key && has_fifo_name(queue.group.as_str())
}

pub(super) fn has_fifo_name(name: &str) -> bool {
    name.strip_suffix(".fifo").is_some()
}

pub(super) fn text<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

/// An empty value is missing too.
pub(super) fn required<T: AsRef<str>>(parameter: &str, value: Option<T>) -> Result<T, Error> {
    value.filter(|value| !value.as_ref().is_empty()).ok_or_else(|| missing(parameter))
}

pub(super) fn missing(parameter: &str) -> Error {
    Error::new(Kind::MissingParameter, format!("the request must contain the parameter {parameter}"))
}

pub(super) fn within(
    parameter: &str,
    value: Option<i64>,
    range: RangeInclusive<u32>,
) -> Result<Option<u32>, Error> {
    let check = |value: i64| {
        let valid = u32::try_from(value).ok().filter(|value| range.contains(value));
        valid.ok_or_else(|| {
            invalid(format!("{parameter} is {value}, expected {} to {}", range.start(), range.end()))
        })
    };
    value.map(check).transpose()
}

/// As in SQS, unknown parameters are ignored.
#[expect(clippy::needless_pass_by_value, reason = "the body is freed before the request is handled")]
pub(super) fn parse<T: DeserializeOwned>(body: Vec<u8>) -> Result<T, Error> {
    let json = match body.trim_ascii() {
        b"" => b"{}",
        json => json,
    };
    // serde would read the fields of a struct from an array.
    if !json.starts_with(b"{") {
        return Err(Error::new(Kind::MalformedInput, "the body is not a JSON object"));
    }
    if json.len() > 2 * ITEMS_MAX && count_items(json) > ITEMS_MAX {
        return Err(invalid(format!(
            "the request has more than {ITEMS_MAX} parameters, entries and attributes"
        )));
    }
    serde_json::from_slice(json)
        .map_err(|error| Error::new(Kind::MalformedInput, format!("invalid body: {error}")))
}

/// The commas outside of strings.
fn count_items(json: &[u8]) -> usize {
    let (mut bytes, mut is_quoted, mut count) = (json.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b',' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}
