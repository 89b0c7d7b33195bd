//! The attributes of a queue, as a policy, settings and a retention time.

use super::error::{Error, Kind, invalid};
use super::receipts::{self, VISIBILITY_SECONDS};
use super::request::{Request, has_fifo_name, is_fifo, own_topic, require_own_topic};
use flotilla_broker::NamedQueue;
use flotilla_broker::queue::{Backoff, Policy, PolicyField, QueueChange, Setting, Settings};
use flotilla_broker::routes::TopicRoute;
use flotilla_types::sqs::{InvalidAttribute, SqsAttributes, boolean, number};
use flotilla_types::topic::Retention;
use flotilla_types::{GroupId, Selector, limits};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

const DEFAULT_RETENTION: Duration = Duration::from_secs(4 * 24 * 3600);
const RETENTION_SECONDS: RangeInclusive<u32> = 60..=14 * 24 * 3600;
/// The attributes that would have no effect, each with the value that disables it, and its replacement.
pub(super) const UNSUPPORTED: [(&str, &str, &str); 5] = [
    ("Policy", "", "grant access with `flotilla access grant`"),
    (
        "RedriveAllowPolicy",
        r#"{"redrivePermission":"allowAll"}"#,
        "grant write on the dead-letter queue instead",
    ),
    ("KmsMasterKeyId", "", "encrypt the nodes' disks"),
    ("KmsDataKeyReusePeriodSeconds", "", "encrypt the nodes' disks"),
    ("SqsManagedSseEnabled", "false", "encrypt the nodes' disks"),
];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Definition {
    pub name: String,
    pub is_fifo: bool,
    pub policy: Policy,
    pub settings: Settings,
    /// `None` is unlimited.
    pub retention: Option<Duration>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RedrivePolicy {
    dead_letter_target_arn: String,
    /// A number, or its digits.
    max_receive_count: Value,
}

impl Definition {
    /// A new queue. Its clients fail a message by letting it time out, so that must have no further consequence.
    pub fn new(name: &str) -> Self {
        let is_fifo = has_fifo_name(name);
        let policy = Policy {
            order_by_key: is_fifo,
            max_in_flight: limits::QUEUE_IN_FLIGHT_MAX,
            backoff: Backoff { initial_ms: 0, ..Backoff::default() },
            ..Policy::default()
        };
        let settings = Settings::default().with(&[
            Setting::FairBy((!is_fifo).then_some(Selector::Key)),
            Setting::UnlimitedAttempts(Some(true)),
            Setting::IsolateAfter(Some(0)),
            Setting::OwnsDeadLetters(Some(true)),
        ]);
        Self { name: name.to_owned(), is_fifo, policy, settings, retention: Some(DEFAULT_RETENTION) }
    }

    pub fn of(queue: &NamedQueue) -> Self {
        let shortest = || queue.topics.iter().filter_map(|topic| topic.resolved.retention).min();
        Self {
            name: queue.group.to_string(),
            is_fifo: is_fifo(queue),
            policy: queue.policy.clone(),
            settings: queue.settings.clone(),
            retention: own_topic(queue).map_or_else(shortest, |topic| topic.resolved.retention),
        }
    }

    pub fn of_topic(topic: &TopicRoute) -> Self {
        Self { retention: topic.resolved.retention, ..Self::new(topic.name.as_str()) }
    }

    pub async fn with(
        mut self,
        request: &Request<'_>,
        attributes: &BTreeMap<String, String>,
    ) -> Result<Self, Error> {
        for (name, value) in attributes {
            if name == "RedrivePolicy" {
                self.set_redrive_policy(request, value).await?;
                continue;
            }
            self.set(name, value).map_err(|why| match why {
                InvalidAttribute::Value(expected) => Error::new(
                    Kind::InvalidAttributeValue,
                    format!("attribute {name} is \"{value:.80}\", expected {expected}"),
                ),
                _ => {
                    let kind = if self.is_fifo { "FIFO" } else { "standard" };
                    Error::new(
                        Kind::InvalidAttributeName,
                        format!("{name:.80} is not a writable attribute of a {kind} queue"),
                    )
                }
            })?;
        }
        Ok(self)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), InvalidAttribute> {
        if let Some((_, disabled, remedy)) = UNSUPPORTED.iter().find(|(known, ..)| *known == name) {
            let given: String = value.split_whitespace().collect();
            if given.is_empty() || given.eq_ignore_ascii_case(disabled) {
                return Ok(());
            }
            return Err(InvalidAttribute::Value(format!(
                "no value, because Flotilla does not support it; {remedy}"
            )));
        }
        match name {
            "VisibilityTimeout" => {
                self.policy.lease_ms = receipts::lease(number(value, VISIBILITY_SECONDS)?).as_millis() as u64;
            }
            "MessageRetentionPeriod" => {
                self.retention = Some(Duration::from_secs(number(value, RETENTION_SECONDS)?.into()));
            }
            "FifoQueue" if boolean(value)? == self.is_fifo => {}
            "FifoQueue" => {
                return Err(InvalidAttribute::Value(format!(
                    "{}, because a queue's type cannot change",
                    self.is_fifo
                )));
            }
            _ => {
                let mut attributes = self.settings.sqs.unwrap_or_default();
                if attributes
                    .entries()
                    .iter()
                    .any(|(known, _, needs_fifo)| *known == name && *needs_fifo && !self.is_fifo)
                {
                    return Err(InvalidAttribute::Name);
                }
                attributes.set(name, value)?;
                self.settings.sqs = (attributes != SqsAttributes::default()).then_some(attributes);
            }
        }
        Ok(())
    }

    async fn set_redrive_policy(&mut self, request: &Request<'_>, json: &str) -> Result<(), Error> {
        if json.is_empty() {
            (self.policy.dead_letter_topic, self.settings.unlimited_attempts) = (None, Some(true));
            return Ok(());
        }
        let refuse = |why: &dyn std::fmt::Display| invalid(format!("RedrivePolicy is invalid: {why}"));
        let policy: RedrivePolicy = serde_json::from_str(json).map_err(|error| refuse(&error))?;
        let count = policy.max_receive_count.to_string();
        self.policy.max_deliveries = number(count.trim_matches('"'), 1..=limits::QUEUE_DELIVERIES_MAX)
            .map_err(|why| refuse(&format!("maxReceiveCount is {count:.80}, {why}")))?;
        let target = request.queue_of_arn("deadLetterTargetArn", &policy.dead_letter_target_arn).await;
        let target = target.map_err(|error| match error.kind {
            Kind::ResourceNotFound => refuse(&error.failure.message),
            _ => error,
        })?;
        if is_fifo(&target) != self.is_fifo || target.group.as_str() == self.name {
            return Err(refuse(&"the dead-letter queue must be another queue of the same type"));
        }
        let topic = require_own_topic(&target, "cannot be a dead-letter queue; use one from CreateQueue")?;
        (self.policy.dead_letter_topic, self.settings.unlimited_attempts) = (Some(topic.name.clone()), None);
        Ok(())
    }

    /// The attributes that can be set.
    pub fn attributes(&self, arn_prefix: &str) -> BTreeMap<&'static str, String> {
        let others = self.settings.sqs.unwrap_or_default().entries().into_iter();
        let others = others
            .filter(|(.., needs_fifo)| self.is_fifo || !needs_fifo)
            .map(|(name, value, _)| (name, value));
        let mut all: BTreeMap<_, _> = others.collect();
        // Clients parse a 32-bit number.
        let retention = self.retention.map_or(u64::MAX, |time| time.as_secs()).min(i32::MAX as u64);
        all.extend([
            ("VisibilityTimeout", (self.policy.lease_ms / 1000).to_string()),
            ("MessageRetentionPeriod", retention.to_string()),
            ("SqsManagedSseEnabled", "false".to_owned()),
        ]);
        all.extend(self.is_fifo.then(|| ("FifoQueue", "true".to_owned())));
        if let Some(target) =
            self.policy.dead_letter_topic.as_ref().filter(|_| self.settings.unlimited_attempts != Some(true))
        {
            let (arn, count) = (format!("{arn_prefix}{target}"), self.policy.max_deliveries);
            all.insert(
                "RedrivePolicy",
                json!({"deadLetterTargetArn": arn, "maxReceiveCount": count}).to_string(),
            );
        }
        all
    }

    /// The change that sets these attributes to their values in this definition, and nothing else.
    pub fn change(&self, group: GroupId, attributes: &BTreeMap<String, String>) -> QueueChange {
        let mut change = QueueChange { policy: self.policy.clone(), ..QueueChange::new(group) };
        let own = SqsAttributes::default().entries();
        for (name, value) in attributes {
            match name.as_str() {
                "VisibilityTimeout" => change.fields.push(PolicyField::LeaseDuration),
                "MessageRetentionPeriod" => change.retention = Some(self.topic_retention()),
                "RedrivePolicy" => {
                    change.fields.push(PolicyField::DeadLetterTopic);
                    change.fields.extend((!value.is_empty()).then_some(PolicyField::MaxDeliveries));
                    change.settings.push(Setting::UnlimitedAttempts(self.settings.unlimited_attempts));
                }
                _ if own.iter().any(|(known, ..)| known == name) => {
                    change.sqs_attributes.push((name.clone(), value.clone()));
                }
                _ => {}
            }
        }
        change
    }

    pub fn topic_retention(&self) -> Retention {
        self.retention.map_or(Retention::Unlimited, Retention::For)
    }
}
