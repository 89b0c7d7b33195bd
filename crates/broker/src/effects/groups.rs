//! The effects of changing, moving and deleting a queue group.

use super::in_topic;
use super::survey::{Cut, upper_bound};
use super::topics::records_effect;
use crate::consent::{Basis, Planned, Reach};
use crate::context::Context;
use crate::core::basis::TopicState;
use crate::expiry::Limits;
use crate::forward::RequestError;
use crate::groups::Move;
use crate::queue::{Error, PolicyField, QueueManager, dead_letter_topic};
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::Definition;
use flotilla_types::effect::{Count, EffectKind};
use flotilla_types::{Failure, GroupId, Offset, Reason, TimestampMs, TopicName, shell};
use std::collections::BTreeSet;

/// The largest backlog of a topic whose jobs are read to count those that a filter excludes.
const SCANNED_JOBS_MAX: u64 = 20_000;

impl QueueManager {
    /// Reviews a new definition of an existing group, and returns the bases of its write. `named` are the fields of the policy
    /// that the change names.
    #[crate::boxed]
    pub(crate) async fn review_definition(
        &self,
        context: &Context,
        group: &GroupId,
        (record, new): (&GroupRecord, &Definition),
        named: &[PolicyField],
    ) -> Result<Vec<Basis>, Error> {
        let (old, mut bases) = (&record.definition, Vec::new());
        let topics = self.topics_of(record);
        self.check_letters_stay_reachable(group, &topics, old, new).await?;
        let mut effects = weakened(group, old, new, named);
        let releases = old.settings.holds_retention() && !new.settings.holds_retention();
        let merges = new.settings.is_unique() && !old.settings.is_unique();
        let filter = new.settings.filter.as_ref().filter(|_| new.settings.filter != old.settings.filter);
        for name in topics.iter().filter(|_| releases || merges || filter.is_some()) {
            let Ok(topic) = self.topic_state(name) else { continue };
            bases.extend(releases.then(|| topic.basis()));
            if !context.consent.concerns(Reach::Implied) {
                continue;
            }
            let mut counts = Vec::new();
            if releases {
                let limits = Limits::of(&topic.resolved());
                let cut = Cut::Retention { old: limits, new: limits, released: Some(group.clone()) };
                let losses = self.survey_topic(&topic, cut).await;
                effects.extend(records_effect(
                    &topic,
                    losses.records,
                    Reach::Implied,
                    " that its retention does not keep",
                ));
                counts.push(losses.jobs_of(group));
            }
            let all = self
                .survey_topic(&topic, Cut::Skip { group: group.clone(), before: None })
                .await
                .jobs_of(group);
            if let Some(filter) = filter {
                let mut excluded = Count::Unknown;
                if all.number().is_some_and(|jobs| (1..=SCANNED_JOBS_MAX).contains(&jobs)) {
                    let cut = Cut::Filter { group: group.clone(), filter: filter.clone() };
                    excluded = self.survey_topic(&topic, cut).await.jobs_of(group);
                }
                counts.push(if excluded == Count::Unknown { upper_bound(all) } else { excluded });
            }
            counts.extend((merges && all.number().is_none_or(|jobs| jobs > 1)).then(|| upper_bound(all)));
            counts.retain(|count| count.number() != Some(0));
            // Several causes may remove the same job.
            let count = if counts.len() > 1 { upper_bound(all) } else { counts.into_iter().sum() };
            effects.extend(self.jobs_effect(context, (group, &topic), count, Reach::Implied));
        }
        context.review(effects, false).map_err(Error::remote)?;
        Ok(bases)
    }

    /// The effects of removing a group from these topics. It is deleted with its last one.
    #[crate::boxed]
    pub(crate) async fn detach_effects(
        &self,
        context: &Context,
        group: &GroupId,
        topics: &BTreeSet<TopicName>,
    ) -> Vec<Planned> {
        let mut effects = Vec::new();
        let is_deleted = self.topics_of(&self.queue_record(group)).is_subset(topics);
        for name in topics.iter().filter(|_| context.consent.concerns(Reach::Named)) {
            let Ok(topic) = self.topic_state(name) else { continue };
            if effects.is_empty() || !is_deleted {
                effects.push(self.queue_effect(context, (group, &topic), is_deleted, Reach::Named));
            }
            let count = self.survey_topic(&topic, Cut::Before(None)).await.jobs_of(group);
            effects.extend(self.jobs_effect(context, (group, &topic), count, Reach::Named));
        }
        effects
    }

    /// The jobs that a seek skips.
    #[crate::boxed]
    pub(crate) async fn seek_effects(
        &self,
        context: &Context,
        group: &GroupId,
        moves: &[Move],
        reach: Reach,
    ) -> Vec<Planned> {
        let mut effects = Vec::new();
        for moves in moves.chunk_by(|a, b| a.topic == b.topic).filter(|_| context.consent.concerns(reach)) {
            let Ok(topic) = self.topic_state(&moves[0].topic) else { continue };
            let cut_of = |partition| {
                let step = moves.iter().find(|step| step.partition == partition)?;
                Some(Cut::Skip { group: group.clone(), before: Some(Offset(step.to)) })
            };
            let count = self.survey(&topic, &cut_of).await.jobs_of(group);
            effects.extend(self.jobs_effect(context, (group, &topic), count, reach));
        }
        effects
    }

    /// The records that were appended to these topics after a time, or all. With `is_bound`, it is marked as an upper bound.
    #[crate::boxed]
    pub(crate) async fn count_appended(
        &self,
        topics: &BTreeSet<TopicName>,
        after: Option<TimestampMs>,
        is_bound: bool,
    ) -> Count {
        let mut counts = Vec::new();
        for name in topics {
            let Ok(topic) = self.topic_state(name) else { continue };
            counts.push(self.survey_topic(&topic, Cut::After(after)).await.records);
        }
        let count = counts.into_iter().sum();
        if is_bound { upper_bound(count) } else { count }
    }

    /// A group is deleted, or only stops reading a topic.
    pub(super) fn queue_effect(
        &self,
        context: &Context,
        (group, topic): (&GroupId, &TopicState),
        is_deleted: bool,
        reach: Reach,
    ) -> Planned {
        let (is_visible, queue) = self.describe_reader(context, "queue", group, topic);
        let effect = if is_deleted {
            let message = format!("delete {queue} with its policy");
            Planned::new(EffectKind::Queue, group.as_str(), "", reach, message)
        } else {
            in_topic(
                EffectKind::Queue,
                group.as_str(),
                topic,
                reach,
                format!("detach {queue} from topic {}", topic.name),
            )
        };
        effect.visible_if(is_visible)
    }

    /// Commands find a group's dead letters through its policy. Those in a queue that owns them remain as its jobs.
    async fn check_letters_stay_reachable(
        &self,
        group: &GroupId,
        topics: &BTreeSet<TopicName>,
        old: &Definition,
        new: &Definition,
    ) -> Result<(), Error> {
        for topic in topics {
            let stored_in = dead_letter_topic(&old.policy, topic, group);
            if stored_in != dead_letter_topic(&new.policy, topic, group)
                && !self.owns_dead_letters(&stored_in)
                && self
                    .has_letters(&stored_in, &|letter| letter.group == *group && letter.topic == *topic)
                    .await?
            {
                let command = |verb| shell::command(verb, &[topic.as_str()], &[("-g", Some(group.as_str()))]);
                let message = format!(
                    "queue {group} has dead letters in topic {stored_in}, which another dead_letter_topic would hide; first \
                     run `{}` or `{}`",
                    command("dead-letter replay"),
                    command("dead-letter purge"),
                );
                return Err(Error::remote(
                    Failure::new(Reason::InvalidArgument, message).with("field", "dead_letter_topic"),
                ));
            }
        }
        Ok(())
    }
}

/// The protections of a group that end. Settings are changed one by one, so they are always named.
fn weakened(group: &GroupId, old: &Definition, new: &Definition, named: &[PolicyField]) -> Vec<Planned> {
    let (before, after) = (&old.policy, &new.policy);
    let destination =
        before.dead_letter_topic.as_ref().filter(|_| before.dead_letter_topic != after.dead_letter_topic);
    let is_named = |field| named.contains(&field);
    let ended = [
        (
            "order",
            before.order_by_key && !after.order_by_key,
            is_named(PolicyField::Order),
            format!("end the order by key of queue {group}"),
        ),
        (
            "dead_letter_topic",
            destination.is_some(),
            is_named(PolicyField::DeadLetterTopic) || after.dead_letter_topic.is_some(),
            format!(
                "stop storing the dead letters of queue {group} in topic {}",
                destination.map_or("", TopicName::as_str)
            ),
        ),
        (
            "dead_letters",
            old.stores_dead_letters() && !new.stores_dead_letters(),
            true,
            format!("discard the jobs of queue {group} that fail"),
        ),
        (
            "copy_value",
            before.copy_value && !after.copy_value,
            true,
            format!("store no copies in the dead letters of queue {group}"),
        ),
        (
            "hold_retention",
            old.settings.holds_retention() && !new.settings.holds_retention(),
            true,
            format!("let retention delete unsettled jobs of queue {group}"),
        ),
    ];
    let effect = |(key, _, is_named, message)| {
        Planned::new(EffectKind::Protection, group.as_str(), key, Reach::named_if(is_named), message)
    };
    ended.into_iter().filter(|(_, has_ended, ..)| *has_ended).map(effect).collect()
}
