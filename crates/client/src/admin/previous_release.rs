//! Replaces `Changes.Change` and `Queue.ResolveQueue` with the calls of release 0.4.0, whose nodes lack them. Those nodes apply
//! their own rules, and report no effects. Delete this module when the client no longer supports that release.

use super::{Admin, Change, Changed, Confirm, NewTopic};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::groups::admin::SeekTo;
use crate::groups::coordinator::groups;
use crate::queue::admin::{
    DeletedQueue, QueueChanges, QueueGroup, QueuePolicy, QueueSettings, QueueStart, ResolvedQueue,
};
use flotilla_proto::v1;
use flotilla_types::Reason;
use flotilla_types::topic::TopicSettings;
use std::time::Duration;

/// How long a name waits for its group. Jobs for the topic of that name must not depend on the group's description.
const GROUP_WAIT: Duration = Duration::from_secs(5);

impl Admin {
    /// Like [`Self::change`], but also works if all nodes run release 0.4.0. Those report no effects, so they have no dry run
    /// and need no confirmation. They only update and delete topics, create, update, purge and delete queues, and delete
    /// schedules. A deleted queue keeps its topics, and a new one starts at the oldest record.
    pub async fn change_with_fallback(&self, change: &Change, confirm: Confirm) -> Result<Changed> {
        let needs_effects = !matches!(confirm, Confirm::Nothing | Confirm::Everything);
        match self.change(change, confirm).await {
            Err(error) if error.is_unknown_call() && !needs_effects => {
                Box::pin(self.fall_back(change, error)).await
            }
            result => result,
        }
    }

    /// Fails with `unsupported` if that release has no equivalent.
    async fn fall_back(&self, change: &Change, unsupported: Error) -> Result<Changed> {
        let mut changed = Changed::default();
        match change {
            Change::UpdateTopic { topic, update, settings, replication_factor } => {
                if !update.mask.is_empty() {
                    changed.topic = Some(self.update_topic_with(topic, update, settings, false).await?);
                }
                if let Some(factor) = replication_factor {
                    self.set_replication_factor(topic, *factor, false).await?;
                    changed.topic = Some(self.describe_topic(topic).await?);
                }
            }
            Change::DeleteTopic { topic } => self.delete_topic(topic).await?,
            Change::CreateQueue { start, .. } | Change::UpdateQueue { start, .. }
                if *start != QueueStart::Oldest =>
            {
                return Err(unsupported.context("a queue cannot start after the oldest record"));
            }
            Change::CreateQueue { name, topics, policy, settings, topic, .. } => {
                if found(self.queue_group(name).await)? {
                    let message = format!("queue group {name} already exists");
                    return Err(Error::fatal(Reason::AlreadyExists, message).with("resource", "queue group"));
                }
                if topics.is_empty() {
                    self.create_missing_topic(name, topic.clone()).await?;
                }
                let topics = if topics.is_empty() { std::slice::from_ref(name) } else { topics };
                changed.queue = Some(self.replace_policy(name, topics, policy, settings).await?);
            }
            Change::UpdateQueue { name, topics, policy, reset, settings, .. } => {
                let policy = merge(policy.clone(), self.queue_group(name).await?.policy, reset);
                changed.queue = Some(self.replace_policy(name, topics, &policy, settings).await?);
            }
            Change::DeleteQueue { name, force } => {
                // `Queue.DeleteQueue` would also delete a topic that is older than the queue.
                let topics = self.queue_group(name).await?.topics;
                self.delete_group(name, *force).await?;
                let keep = |topic| {
                    (topic, "release 0.4.0 does not record for which queue it was created".to_owned())
                };
                let kept_topics = topics.into_iter().map(keep).collect();
                changed.deleted_queue = Some(DeletedQueue { deleted_topics: Vec::new(), kept_topics });
            }
            Change::PurgeQueue { name } => {
                // The next call would also move a consumer group.
                self.queue_group(name).await?;
                changed.seeked = Some(self.seek_group(name, &[], &SeekTo::Latest, false).await?);
            }
            Change::DeleteSchedule { name } => self.delete_schedule(name).await?,
            _ => return Err(unsupported),
        }
        Ok(changed)
    }

    /// The topics of the group, or the topic of its name if the group is missing or cannot be described.
    pub(crate) async fn resolve_from_group(&self, name: &str) -> ResolvedQueue {
        let group = tokio::time::timeout(GROUP_WAIT, self.queue_group(name)).await.ok().and_then(Result::ok);
        let found = group.map(|group| group.topics).filter(|topics| !topics.is_empty());
        let exists = found.is_some();
        let mut topics = found.unwrap_or_else(|| vec![name.to_owned()]);
        topics.sort();
        let default_topic =
            topics.iter().find(|topic| topics.len() == 1 || *topic == name).cloned().ok_or_else(|| {
                let message =
                    format!("queue {name} reads the topics {}; name one of them", topics.join(", "));
                Error::invalid(message).with("field", "topic")
            });
        ResolvedQueue { exists, topics, default_topic }
    }

    /// An existing topic does not require the permission to create it.
    async fn create_missing_topic(&self, name: &str, given: Option<(NewTopic, TopicSettings)>) -> Result<()> {
        if self.topic(name).await.is_ok() {
            return Ok(());
        }
        let (new, settings) = given.unwrap_or_else(|| (NewTopic::new(name, 0, 0), TopicSettings::default()));
        match self.create_topic_with(&NewTopic { topic: name.to_owned(), ..new }, &settings, false).await {
            Err(error) if error.reason() != Some(Reason::AlreadyExists) => Err(error),
            _ => Ok(()),
        }
    }

    async fn replace_policy(
        &self,
        name: &str,
        topics: &[String],
        policy: &QueuePolicy,
        settings: &QueueChanges,
    ) -> Result<(QueueGroup, QueueSettings)> {
        let mut queue_settings = settings.to_wire();
        let paths = queue_settings.keys().map(|name| format!("queue_settings.{name}"));
        let update_mask =
            Some(prost_types::FieldMask { paths: paths.chain(["queue_policy".to_owned()]).collect() });
        queue_settings.retain(|_, text| !text.is_empty());
        let group = Some(v1::Group {
            group_id: name.to_owned(),
            group_type: v1::GroupType::Queue.into(),
            topics: topics.to_vec(),
            queue_policy: Some(policy.to_wire()),
            queue_settings,
            ..v1::Group::default()
        });
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = v1::UpdateGroupRequest { group: group.clone(), update_mask: update_mask.clone() };
            async move { groups(channel).update_group(request).await }
        });
        QueueGroup::with_settings(response.await?)
    }
}

fn found<T>(result: Result<T>) -> Result<bool> {
    match result {
        Err(error) if error.reason() == Some(Reason::NotFound) => Ok(false),
        result => result.map(|_| true),
    }
}

/// The given fields, and the stored ones that `reset` does not name.
fn merge(given: QueuePolicy, stored: QueuePolicy, reset: &[String]) -> QueuePolicy {
    macro_rules! merge {
        ($($field:ident: $name:literal),*) => {
            QueuePolicy { $($field: given.$field.or(stored.$field.filter(|_| !reset.iter().any(|name| name == $name))),)* }
        };
    }
    merge! {
        lease_duration: "lease_duration", max_deliveries: "max_deliveries", max_in_flight: "max_in_flight",
        order_by_key: "order", backoff_initial: "backoff.initial", backoff_max: "backoff.max",
        backoff_multiplier: "backoff.multiplier", backoff_jitter: "backoff.jitter",
        dead_letter_topic: "dead_letter_topic", dead_letter_copy_value: "dead_letter_copy_value"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_keeps_the_fields_that_it_does_not_name() {
        let policy = |max_deliveries, order_by_key, topic: Option<&str>| QueuePolicy {
            max_deliveries,
            order_by_key,
            dead_letter_topic: topic.map(str::to_owned),
            ..QueuePolicy::default()
        };
        let (given, stored) = (policy(Some(9), None, None), policy(Some(3), Some(true), Some("dead")));
        assert_eq!(
            merge(given, stored, &["dead_letter_topic".to_owned()]),
            policy(Some(9), Some(true), None)
        );
    }
}
