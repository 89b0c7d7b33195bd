//! A queue group's policy, and how to set it.

use super::settings::{QueueChanges, QueueSettings};
use crate::admin::{Admin, Change};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::groups::coordinator::groups;
use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::queue_policy::{Backoff, Order};
use flotilla_types::api::QueueStart;
use flotilla_types::{Reason, limits};
use std::time::Duration;

/// The lease, retry, ordering and dead-letter settings of a queue group. Unset fields have their defaults in
/// a new group, and keep their values in an update.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueuePolicy {
    /// The lease duration, unless the worker requests another: 100 ms to 12 h. Default 30 s.
    pub lease_duration: Option<Duration>,
    /// The number of failed attempts after which a record is dead-lettered: 1 to 1,000. Default 5.
    pub max_deliveries: Option<u32>,
    /// The maximum number of leased records per partition: 1 to 10,000. Default 2,000.
    pub max_in_flight: Option<u32>,
    /// Whether a record is delivered only after the previous record with the same key is settled. Default
    /// false.
    pub order_by_key: Option<bool>,
    /// The backoff after a record's first failed attempt. Default 1 s.
    pub backoff_initial: Option<Duration>,
    /// The maximum backoff, at most 7 days. Default 5 min.
    pub backoff_max: Option<Duration>,
    /// The factor by which the backoff grows after each failed attempt: 1 to 100. Default 2.
    pub backoff_multiplier: Option<f64>,
    /// The randomized fraction of each backoff: 0 to 1. Default 0.2.
    pub backoff_jitter: Option<f64>,
    /// The dead-letter topic. Default `TOPIC.GROUP.dlq`.
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter contains a copy of the record instead of only a reference to it. Default true.
    pub dead_letter_copy_value: Option<bool>,
}

/// A queue group.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueGroup {
    /// The group ID.
    pub group_id: String,
    /// The topics that the group was created in or that its workers have consumed.
    pub topics: Vec<String>,
    /// The policy, which applies to all the group's topics.
    pub policy: QueuePolicy,
}

impl QueuePolicy {
    /// Refuses 0 where it stands for the default on the wire.
    pub(crate) fn check(&self) -> Result<()> {
        let zeros = [
            ("lease_duration", self.lease_duration.is_some_and(|time| time.is_zero())),
            ("max_deliveries", self.max_deliveries == Some(0)),
            ("max_in_flight", self.max_in_flight == Some(0)),
            ("backoff_multiplier", self.backoff_multiplier.is_some_and(|number| number == 0.0)),
        ];
        match zeros.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((field, _)) => {
                Err(Error::invalid(format!("{field} is 0, expected a positive value")).with("field", field))
            }
            None => Ok(()),
        }
    }

    /// The API names of the fields that are set.
    pub(crate) fn given_fields(&self) -> impl Iterator<Item = &'static str> {
        let fields = [
            ("lease_duration", self.lease_duration.is_some()),
            ("max_deliveries", self.max_deliveries.is_some()),
            ("max_in_flight", self.max_in_flight.is_some()),
            ("order", self.order_by_key.is_some()),
            ("backoff.initial", self.backoff_initial.is_some()),
            ("backoff.max", self.backoff_max.is_some()),
            ("backoff.multiplier", self.backoff_multiplier.is_some()),
            ("backoff.jitter", self.backoff_jitter.is_some()),
            ("dead_letter_topic", self.dead_letter_topic.is_some()),
            ("dead_letter_copy_value", self.dead_letter_copy_value.is_some()),
        ];
        fields.into_iter().filter_map(|(name, is_set)| is_set.then_some(name))
    }

    pub(crate) fn to_wire(&self) -> v1::QueuePolicy {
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

/// A warning about conflicting settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWarning {
    /// The topic whose settings are involved.
    pub topic: String,
    /// The consequence and the remedy.
    pub message: String,
}

impl QueueGroup {
    pub(crate) fn with_settings(wire: v1::Group) -> Result<(Self, QueueSettings)> {
        let settings = QueueSettings::of_group(&wire);
        Ok((Self::from_wire(wire)?, settings))
    }

    fn from_wire(wire: v1::Group) -> Result<Self> {
        let group = wire.group_id;
        if wire.group_type != v1::GroupType::Queue as i32 {
            let message = format!("group {group} is a consumer group, not a queue group");
            return Err(Error::fatal(Reason::GroupTypeMismatch, message).with("group_id", group));
        }
        let policy = QueuePolicy::from_wire(wire.queue_policy.unwrap_or_default());
        Ok(Self { group_id: group, topics: wire.topics, policy })
    }
}

impl Admin {
    /// Returns a queue group with its effective policy. Only `dead_letter_topic` can be unset.
    pub async fn queue_group(&self, group: &str) -> Result<QueueGroup> {
        QueueGroup::from_wire(self.get_queue_group(group).await?)
    }

    /// Like [`queue_group`](Self::queue_group), but also returns the group's optional settings.
    pub async fn queue_group_with_settings(&self, group: &str) -> Result<(QueueGroup, QueueSettings)> {
        QueueGroup::with_settings(self.get_queue_group(group).await?)
    }

    /// Returns whether a worker or a sender has created a queue group, and no change has declared it since.
    pub async fn is_implicit_queue(&self, group: &str) -> Result<bool> {
        Ok(self.get_queue_group(group).await?.implicit)
    }

    /// Returns warnings about conflicts between the settings of a queue group and its topics.
    pub async fn queue_warnings(&self, group: &str) -> Result<Vec<QueueWarning>> {
        let warnings = self.get_queue_group(group).await?.warnings.into_iter();
        Ok(warnings.map(|wire| QueueWarning { topic: wire.topic, message: wire.message }).collect())
    }

    /// Returns the warnings about a topic from all queue groups that read it or use it for dead letters.
    pub async fn topic_queue_warnings(&self, topic: &str) -> Result<Vec<QueueWarning>> {
        let groups = self.list_wire_groups("", &[v1::GroupType::Queue as i32]).await?;
        let warnings = groups.into_iter().flat_map(|group| group.warnings).filter(|wire| wire.topic == topic);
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

    /// Creates a queue group for these topics, starting at the earliest retained record. Fails if the group
    /// has been declared. A group that a worker has created gets the given fields. [`Change::CreateQueue`] accepts
    /// another start.
    pub async fn create_queue_group(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
    ) -> Result<QueueGroup> {
        Ok(self.create_queue_group_with(group, topics, policy, &QueueChanges::default()).await?.0)
    }

    /// Like [`create_queue_group`](Self::create_queue_group), with settings that apply from the first record.
    pub async fn create_queue_group_with(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
        changes: &QueueChanges,
    ) -> Result<(QueueGroup, QueueSettings)> {
        if topics.is_empty() {
            return Err(Error::invalid("topics is empty, expected at least one").with("field", "topics"));
        }
        let (name, topics, policy, settings) =
            (group.to_owned(), topics.to_vec(), policy.clone(), changes.clone());
        let start = QueueStart::Oldest;
        self.change_queue(&Change::CreateQueue { name, topics, policy, settings, topic: None, start }).await
    }

    /// Changes the fields of a queue group's policy that are set, and creates the group in any of these topics that do
    /// not have it. Workers keep their leases. [`Change::UpdateQueue`] also resets fields to their defaults.
    pub async fn update_queue_group(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
    ) -> Result<QueueGroup> {
        Ok(self.update_queue_group_with(group, topics, policy, &QueueChanges::default()).await?.0)
    }

    /// Like [`update_queue_group`](Self::update_queue_group), but also changes settings.
    pub async fn update_queue_group_with(
        &self,
        group: &str,
        topics: &[String],
        policy: &QueuePolicy,
        changes: &QueueChanges,
    ) -> Result<(QueueGroup, QueueSettings)> {
        let update = Change::UpdateQueue {
            name: group.to_owned(),
            topics: topics.to_vec(),
            policy: policy.clone(),
            reset: Vec::new(),
            settings: changes.clone(),
            start: QueueStart::Oldest,
        };
        match self.change_queue(&update).await {
            Err(error) if error.reason() == Some(Reason::NotFound) && !topics.is_empty() => {}
            result => return result,
        }
        match self.create_queue_group_with(group, topics, policy, changes).await {
            Err(error) if error.reason() == Some(Reason::AlreadyExists) => self.change_queue(&update).await,
            result => result,
        }
    }

    /// Changes settings of an existing queue group, and returns all its settings. The policy is unchanged.
    pub async fn update_queue_settings(&self, group: &str, changes: &QueueChanges) -> Result<QueueSettings> {
        Ok(self.update_queue_group_with(group, &[], &QueuePolicy::default(), changes).await?.1)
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
        assert_eq!((own.given_fields().count(), QueuePolicy::default().given_fields().count()), (10, 0));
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
