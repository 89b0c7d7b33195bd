//! A queue group's policy, and how to set it.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::groups::admin::GroupType;
use crate::groups::coordinator::groups;
use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::queue_policy::{Backoff, Order};
use flotilla_types::{Reason, limits};
use std::time::Duration;

/// A queue group's leases, retries, order and dead letters. Absent settings have the defaults.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueuePolicy {
    /// How long a worker has a record where it asks for no other time: 100 ms to 12 h. Absent = 30 s.
    pub lease_duration: Option<Duration>,
    /// With this many failed attempts a record becomes a dead letter: 1 to 1,000. Absent = 5.
    pub max_deliveries: Option<u32>,
    /// Records of one partition that workers have at once: 1 to 10,000. Absent = 2,000.
    pub max_in_flight: Option<u32>,
    /// The next record of a key is handed out once the one before it is settled. Absent = no.
    pub order_by_key: Option<bool>,
    /// The pause after a record's first failure. Absent = 1 s.
    pub backoff_initial: Option<Duration>,
    /// The longest pause, at most 7 days. Absent = 5 min.
    pub backoff_max: Option<Duration>,
    /// Each pause is so many times the one before: 1 to 100. Absent = 2.
    pub backoff_multiplier: Option<f64>,
    /// Share of a pause that is left to chance, 0 to 1. Absent = 0.2.
    pub backoff_jitter: Option<f64>,
    /// Where dead letters go. Absent = `TOPIC.GROUP.dlq`.
    pub dead_letter_topic: Option<String>,
    /// Dead letters have a copy of the record, not only its place. Absent = yes.
    pub dead_letter_copy_value: Option<bool>,
}

/// A queue group.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueGroup {
    /// Its name.
    pub group_id: String,
    /// The topics that workers have used it with, or that it was created in.
    pub topics: Vec<String>,
    /// Its policy, the same in all its topics.
    pub policy: QueuePolicy,
}

impl QueuePolicy {
    /// Refuses 0 where it stands for the default on the wire.
    fn check(&self) -> Result<()> {
        let zeros = [
            ("lease_duration", self.lease_duration.is_some_and(|time| time.is_zero())),
            ("max_deliveries", self.max_deliveries == Some(0)),
            ("max_in_flight", self.max_in_flight == Some(0)),
            ("backoff_multiplier", self.backoff_multiplier.is_some_and(|number| number == 0.0)),
        ];
        match zeros.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((field, _)) => {
                Err(Error::invalid(format!("{field} is 0, expected more")).with("field", field))
            }
            None => Ok(()),
        }
    }

    fn to_wire(&self) -> v1::QueuePolicy {
        let count = |count: Option<u32>| count.map_or(0, |count| i32::try_from(count).unwrap_or(i32::MAX));
        let order = match self.order_by_key {
            None => Order::Unspecified,
            Some(false) => Order::None,
            Some(true) => Order::Key,
        };
        v1::QueuePolicy {
            lease_duration: self.lease_duration.map(duration_to_wire),
            max_deliveries: count(self.max_deliveries),
            max_in_flight: count(self.max_in_flight),
            order: order.into(),
            backoff: Some(Backoff {
                initial: self.backoff_initial.map(duration_to_wire),
                max: self.backoff_max.map(duration_to_wire),
                multiplier: self.backoff_multiplier.unwrap_or(0.0),
                // Unlike in the other fields, 0 does not stand for the default here: it means no jitter.
                jitter: self.backoff_jitter.unwrap_or(limits::QUEUE_JITTER_DEFAULT),
            }),
            dead_letter_topic: self.dead_letter_topic.clone().unwrap_or_default(),
            dead_letter_copy_value: self.dead_letter_copy_value,
        }
    }

    pub(crate) fn from_wire(wire: v1::QueuePolicy) -> Self {
        let count = |count: i32| u32::try_from(count).ok().filter(|count| *count > 0);
        let time = |time: Option<prost_types::Duration>| time.and_then(|time| Duration::try_from(time).ok());
        let order = wire.order();
        let backoff = wire.backoff;
        Self {
            lease_duration: time(wire.lease_duration),
            max_deliveries: count(wire.max_deliveries),
            max_in_flight: count(wire.max_in_flight),
            order_by_key: (order != Order::Unspecified).then_some(order == Order::Key),
            backoff_initial: time(backoff.and_then(|backoff| backoff.initial)),
            backoff_max: time(backoff.and_then(|backoff| backoff.max)),
            backoff_multiplier: backoff.map(|backoff| backoff.multiplier).filter(|number| *number > 0.0),
            backoff_jitter: backoff.map(|backoff| backoff.jitter),
            dead_letter_topic: Some(wire.dead_letter_topic).filter(|topic| !topic.is_empty()),
            dead_letter_copy_value: wire.dead_letter_copy_value,
        }
    }
}

/// Settings that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWarning {
    /// The topic whose settings are involved.
    pub topic: String,
    /// The consequence and the remedy.
    pub message: String,
}

impl QueueGroup {
    fn from_wire(wire: v1::Group) -> Result<Self> {
        let group = wire.group_id;
        if GroupType::from_number(wire.group_type) != GroupType::Queue {
            let message = format!("group {group} is a consumer group, not a queue group");
            return Err(Error::fatal(Reason::GroupTypeMismatch, message).with("group_id", group));
        }
        let policy = QueuePolicy::from_wire(wire.queue_policy.unwrap_or_default());
        Ok(Self { group_id: group, topics: wire.topics, policy })
    }
}

impl Admin {
    /// A queue group with its policy, in which nothing is absent but the name of a dead-letter topic.
    pub async fn queue_group(&self, group: &str) -> Result<QueueGroup> {
        QueueGroup::from_wire(self.get_queue_group(group).await?)
    }

    /// The settings of a queue group and of its topics that contradict each other.
    pub async fn queue_warnings(&self, group: &str) -> Result<Vec<QueueWarning>> {
        let warnings = self.get_queue_group(group).await?.warnings.into_iter();
        Ok(warnings.map(|wire| QueueWarning { topic: wire.topic, message: wire.message }).collect())
    }

    async fn get_queue_group(&self, group: &str) -> Result<v1::Group> {
        let request = v1::GetGroupRequest { group_id: group.to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { groups(channel).get_group(request).await }
        });
        answer.await
    }

    /// Makes a queue group in these topics, where it begins with the first record that is kept. Fails if there is a
    /// group of this name.
    pub async fn create_queue_group(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
    ) -> Result<QueueGroup> {
        match self.queue_group(group).await {
            Ok(_) => {
                let message = format!("queue group {group} exists");
                Err(Error::fatal(Reason::AlreadyExists, message).with("resource", "queue group"))
            }
            Err(error) if error.reason() == Some(Reason::NotFound) => {
                self.update_queue_group(group, topics, policy).await
            }
            Err(error) => Err(error),
        }
    }

    /// Replaces a queue group's policy as a whole, and makes the group in these topics where it is not there. Workers
    /// keep their records.
    pub async fn update_queue_group(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
    ) -> Result<QueueGroup> {
        policy.check()?;
        let request = v1::UpdateGroupRequest {
            group: Some(v1::Group {
                group_id: group.to_owned(),
                group_type: v1::GroupType::Queue as i32,
                topics: topics.to_vec(),
                queue_policy: Some(policy.to_wire()),
                ..v1::Group::default()
            }),
            update_mask: Some(prost_types::FieldMask { paths: vec!["queue_policy".to_owned()] }),
        };
        // The same policy again changes nothing.
        let answer = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { groups(channel).update_group(request).await }
        });
        QueueGroup::from_wire(answer.await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_survive_the_wire_and_what_is_absent_stays_so() {
        let own = QueuePolicy {
            lease_duration: Some(Duration::from_millis(1_500)),
            max_deliveries: Some(9),
            max_in_flight: Some(3),
            order_by_key: Some(true),
            backoff_initial: Some(Duration::ZERO),
            backoff_max: Some(Duration::from_secs(7)),
            backoff_multiplier: Some(1.5),
            backoff_jitter: Some(0.0),
            dead_letter_topic: Some("dead".to_owned()),
            dead_letter_copy_value: Some(false),
        };
        let absent = QueuePolicy { backoff_jitter: Some(limits::QUEUE_JITTER_DEFAULT), ..Default::default() };
        assert_eq!(QueuePolicy::from_wire(own.to_wire()), own);
        assert_eq!(QueuePolicy::from_wire(QueuePolicy::default().to_wire()), absent);
    }

    #[test]
    fn nothing_that_is_said_means_the_default() {
        let field = |policy: QueuePolicy| policy.check().unwrap_err().metadata()["field"].clone();
        let plain = QueuePolicy::default;
        assert_eq!(plain().check(), Ok(()));
        assert_eq!(field(QueuePolicy { max_deliveries: Some(0), ..plain() }), "max_deliveries");
        assert_eq!(field(QueuePolicy { lease_duration: Some(Duration::ZERO), ..plain() }), "lease_duration");
        assert_eq!(field(QueuePolicy { backoff_multiplier: Some(0.0), ..plain() }), "backoff_multiplier");
    }
}
