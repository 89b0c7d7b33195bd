//! Creates, changes and deletes a queue as one object: a queue group together with its topic and its dead letters.

use crate::admin::{self, CreateTopic, UpdateTopic};
use crate::broker::Broker;
use crate::broker::audit::{Audit, Fields, values};
use crate::broker::needs::{group, of_queue_change, topic};
use crate::consent::{Consent, Planned, Reach};
use crate::context::Context;
use crate::core::basis::{TopicState, until_current};
use crate::expiry::is_lower;
use crate::forward::RequestError;
use crate::queue::{CreateQueue, Error, Policy, QueueChange, QueueGroup, Warning, dead_letter_topic};
use flotilla_machine::controller::Controller;
use flotilla_machine::queue::Refusal;
use flotilla_types::api::QueueStart;
use flotilla_types::effect::EffectKind;
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Failure, GroupId, Permission, Reason, Resource, TopicName, dead_letter};
use std::collections::BTreeMap;

/// The topics of a queue that is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedQueue {
    /// Dead-letter topics first.
    pub deleted: Vec<TopicName>,
    /// Each with the reason.
    pub kept: BTreeMap<TopicName, String>,
}

#[crate::operations]
impl Broker {
    /// Creates a queue group. Without topics, it reads the topic of its name, which is created unless it exists. Fails if the
    /// group has been declared, but gives its fields to one that a worker has created.
    #[gate(needs = of_queue_change(&create.queue, create.queue.topics.is_empty()),
        each = "create on the topic, if it does not exist",
        audit, new = values::queue_change(&create.queue))]
    pub async fn create_queue(&self, context: &Context, create: CreateQueue) -> Result<QueueGroup, Error> {
        let CreateQueue { mut queue, partition_count, replication_factor, config, labels } = create;
        let mut warnings = Vec::new();
        if queue.topics.is_empty() {
            let name = TopicName::new(queue.group.as_str()).map_err(|error| {
                Error::invalid(
                    "group_id",
                    queue.group.as_str(),
                    format!("the name of a topic, or the topics to read: {error}"),
                )
            })?;
            self.core.freshen().await?;
            let existed = self.core.routes().topics.contains_key(&name);
            if !existed {
                let validate_only = context.consent.is_dry_run();
                let new = CreateTopic {
                    name: name.clone(),
                    partition_count,
                    replication_factor,
                    config,
                    labels,
                    validate_only,
                };
                let mut planned = self.queues.check_new_queue(context, &queue, &new).await?;
                if let Some(created) = self.create_queue_topic(context, &new).await?
                    && context.consent.concerns(Reach::Named)
                {
                    let messages = self.topic_warnings(context, &created, None).await;
                    warnings
                        .extend(messages.into_iter().map(|message| Warning { topic: name.clone(), message }));
                }
                if validate_only {
                    planned.warnings.append(&mut warnings);
                    return Ok(planned);
                }
                // The topic is new, so it has the retention of its creation, and no record precedes the queue.
                (queue.retention, queue.start) = (None, QueueStart::Oldest);
            }
            // In SQS, the messages of a deleted queue are gone, even if another group has kept its topic.
            let was_deleted = matches!(context.consent, Consent::Protocol)
                && self.core.topic_state(&name).is_ok_and(|state| {
                    state.request == creation_request(&name) && !state.groups.contains_key(&queue.group)
                });
            if was_deleted && existed {
                queue.start = QueueStart::End;
            }
            queue.topics.push(name);
        }
        let mut created = self.change_queue_and_topic(context, &queue, true).await?;
        created.warnings.append(&mut warnings);
        Ok(created)
    }

    /// Changes the given fields of a queue group, and adds topics to it.
    #[gate(needs = of_queue_change(&change, false),
        audit = "update_queue_group", old = audit.requested(self.current_group(&change.group).await),
        new = values::queue_change(&change))]
    pub async fn change_queue(&self, context: &Context, change: QueueChange) -> Result<QueueGroup, Error> {
        self.change_queue_and_topic(context, &change, false).await
    }

    /// Deletes a queue group with the topic that was created for it and its default dead-letter topics. A topic is kept if
    /// another group uses it, or if the caller may not delete it. `force` accepts workers and, from a native caller, schedules.
    #[gate(needs = [group(Permission::Delete, id)], audit, dry_run = validate_only,
        new = Fields::new().with("force", force))]
    pub async fn delete_queue(
        &self,
        context: &Context,
        id: &GroupId,
        force: bool,
        validate_only: bool,
    ) -> Result<DeletedQueue, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        until_current(context, || self.try_delete_queue(context, id, force, validate_only)).await
    }
}

impl Broker {
    /// Creates the topic of a queue. The request's ID marks it as that queue's, and lets concurrent creations all succeed.
    #[crate::boxed]
    async fn create_queue_topic(
        &self,
        context: &Context,
        create: &CreateTopic,
    ) -> Result<Option<admin::Topic>, admin::Error> {
        let audit = Audit::new(context, "create_topic");
        let needs = self.needs_of_topic(context, Permission::Create, &create.name, &create.config);
        audit.set_resources(&needs);
        audit.set_new(values::topic_creation(create));
        let created = async {
            self.core.permit(context, needs)?;
            admin::compaction::check_retention(&create.config, |_| true)?;
            self.check_new_topic(context, create).await?;
            self.admin.create_topic_as(context, create.clone(), None, creation_request(&create.name)).await
        };
        let result = created.await;
        result.as_ref().map_or_else(|error| audit.fail(error), |_| audit.succeed());
        match result {
            // It was created in another way in the meantime, so the queue only reads it.
            Err(error) if error.describe().reason == Reason::AlreadyExists => {
                self.core.freshen().await.map(|()| None)
            }
            result => result.map(Some),
        }
    }

    /// Checks the change of the topic before that of the group is written.
    #[crate::boxed]
    async fn change_queue_and_topic(
        &self,
        context: &Context,
        change: &QueueChange,
        creates: bool,
    ) -> Result<QueueGroup, Error> {
        let Some((retention, name)) = change.retention.zip(TopicName::new(change.group.as_str()).ok()) else {
            return self.queues.change_queue(context, change, creates).await;
        };
        let update = UpdateTopic {
            name,
            id: None,
            fields: vec!["config.retention".to_owned()],
            config: TopicSettings { retention: Some(retention), ..TopicSettings::default() },
            labels: BTreeMap::new(),
            partition_count: 0,
            replication_factor: 0,
            validate_only: context.consent.is_dry_run(),
        };
        let review = || self.queues.review_topic_update(context, &update, Some(&change.group));
        self.update_topic(
            &context.granted(Vec::new()),
            UpdateTopic { validate_only: true, ..update.clone() },
        )
        .await?;
        review().await?;
        // SQS's period names the messages of a queue, and not the other records of a topic that the queue only reads.
        if matches!(context.consent, Consent::Protocol)
            && let Ok(state) = self.core.topic_state(&update.name)
            && !(was_created_for(&state, &change.group) || state.labels.contains_key(dead_letter::LABEL))
            && is_lower(retention.limit(), state.resolved().retention)
        {
            let name = update.name.as_str();
            let message =
                format!("lower the retention of topic {name}, which was not created for this queue");
            let effect = Planned::new(EffectKind::Protection, name, "retention", Reach::Foreign, message);
            context.review(vec![effect], false).map_err(Error::remote)?;
        }
        let changed = self.queues.change_queue(context, change, creates).await?;
        until_current(context, || {
            Box::pin(async { self.update_topic(&review().await?, update.clone()).await })
        })
        .await?;
        Ok(changed)
    }

    #[crate::boxed]
    async fn try_delete_queue(
        &self,
        context: &Context,
        id: &GroupId,
        force: bool,
        validate_only: bool,
    ) -> Result<DeletedQueue, Error> {
        let (deleted, kept) = self.plan_deletion(context, id).await?;
        if !force {
            self.queues.require_unused(context, id).await?;
        }
        let sources = self.queues.topics_of(&self.core.queue_record(id));
        let mut effects = self.queues.detach_effects(context, id, &sources).await;
        let schedules =
            if force && context.consent.concerns(Reach::Implied) { Reach::Named } else { Reach::Foreign };
        for state in &deleted {
            effects.extend(self.queues.deletion_effects(context, state, Some(id), schedules).await);
        }
        context.review(effects, validate_only).map_err(Error::remote)?;
        if !validate_only {
            // The group is last, so an interrupted deletion can be repeated, and a worker cannot create it again.
            for (done, state) in deleted.iter().enumerate() {
                let bases = deleted[done..].iter().map(TopicState::basis).collect();
                self.delete_topic(&context.granted(bases), &state.name, Some(state.id)).await?;
            }
            match Box::pin(self.queues.delete_queue_group(&context.granted(Vec::new()), id, force)).await {
                // A group ends with its last topic.
                Err(error) if error.describe().reason == Reason::NotFound && !deleted.is_empty() => {}
                result => result?,
            }
        }
        Ok(DeletedQueue { deleted: deleted.into_iter().map(|state| state.name).collect(), kept })
    }

    /// Returns the topics to delete, and the reasons to keep the others that the caller may describe.
    #[crate::boxed]
    async fn plan_deletion(
        &self,
        context: &Context,
        id: &GroupId,
    ) -> Result<(Vec<TopicState>, BTreeMap<TopicName, String>), Error> {
        let unknown =
            |what| Error::Unavailable(format!("cannot check which groups use the topics of {id}: {what}"));
        if !self.queues.refresh_queue_records().await {
            return Err(unknown("the controller does not respond"));
        }
        let record = self.core.queue_record(id);
        let sources = self.queues.topics_of(&record);
        if sources.is_empty() {
            let failure = Error::from(Refusal::UnknownGroup(id.clone())).describe();
            return Err(Error::remote(Failure { message: format!("queue {id} does not exist"), ..failure }));
        }
        let mut candidates: Vec<(TopicName, Option<&str>)> = Vec::new();
        for source in &sources {
            let name = dead_letter_topic(&record.definition.policy, source, id);
            let is_default = name == dead_letter_topic(&Policy::default(), source, id);
            candidates.push((name, (!is_default).then_some("it is not the default dead-letter topic")));
        }
        for source in sources {
            let why = (source.as_str() != id.as_str()).then_some("it has another name than the queue");
            candidates.push((source, why));
        }
        // The topics are read before their users, so a group that is added later makes the basis outdated.
        let candidates: Vec<_> = candidates
            .into_iter()
            .filter_map(|(name, why)| Some((self.core.topic_state(&name).ok()?, why)))
            .collect();
        let consumers = self.monitor.consumer_readers().await;
        if consumers.is_partial {
            return Err(unknown("a coordinator does not respond"));
        }
        let mut users = self.core.read_controller(|state| {
            let user = |topic: &TopicState| Some((topic.name.clone(), other_queue_group(state, id, topic)?));
            candidates.iter().filter_map(|(topic, _)| user(topic)).collect::<BTreeMap<_, _>>()
        })?;
        users.extend(
            consumers
                .topics
                .into_iter()
                .filter_map(|(name, groups)| Some((name, groups.into_keys().next()?))),
        );

        // In SQS, dead letters outlive their queue.
        let keeps_letters = matches!(context.consent, Consent::Protocol);
        let (mut deleted, mut kept) = (Vec::new(), BTreeMap::new());
        let may = |(permission, resource): (Permission, Resource<'_>)| {
            self.core.may(context, permission, &resource)
        };
        for (state, why) in candidates {
            let name = &state.name;
            let why = match (users.get(name), why) {
                (Some(other), _) if self.core.may_see_reader(context, other, name) => {
                    format!("group {other} uses it")
                }
                (Some(_), _) => "another group uses it".to_owned(),
                (None, Some(why)) => why.to_owned(),
                _ if !was_created_for(&state, id) => "it was not created for this queue".to_owned(),
                _ if !self.needs_to_delete(context, name).into_iter().all(may) => {
                    "you may not delete it".to_owned()
                }
                _ if name.as_str() != id.as_str()
                    && self
                        .queues
                        .has_letters(name, &|letter| keeps_letters || letter.group != *id)
                        .await? =>
                {
                    "it has dead letters of another group".to_owned()
                }
                _ => {
                    deleted.push(state);
                    continue;
                }
            };
            if may(topic(Permission::Describe, name)) {
                kept.insert(state.name, why);
            }
        }
        Ok((deleted, kept))
    }
}

/// The ID of the request that creates the topic of a queue. Topics store it, so it must never change.
fn creation_request(name: &TopicName) -> u128 {
    xxhash_rust::xxh3::xxh3_128(format!("queue {name}").as_bytes()) | 1
}

/// Whether a topic is the queue's own, or a dead-letter topic that the cluster has created.
fn was_created_for(topic: &TopicState, queue: &GroupId) -> bool {
    // Release 0.4 stored no mark. Only the topics of its SQS queues can be recognized, by these settings.
    let is_from_sqs = topic.config.max_retention_delay == Some(flotilla_types::sqs::RETENTION_DELAY)
        && topic.config.max_batch_bytes == Some(flotilla_types::sqs::BATCH_MAX_BYTES);
    let owns_letters = topic
        .groups
        .get(queue)
        .is_some_and(|record| record.definition.settings.owns_dead_letters == Some(true));
    let has_name = topic.name.as_str() == queue.as_str();
    match topic.labels.contains_key(dead_letter::LABEL) {
        true => !has_name || owns_letters,
        false => has_name && (topic.request == creation_request(&topic.name) || is_from_sqs),
    }
}

/// Another queue group that reads a topic or stores its dead letters in it. The dead letters that a queue owns are its jobs, so
/// they are deleted with it.
fn other_queue_group(state: &Controller, own: &GroupId, topic: &TopicState) -> Option<GroupId> {
    let record = state.queue_groups().all().get(own).filter(|_| topic.name.as_str() == own.as_str());
    let owns_letters =
        record.is_some_and(|record| record.definition.settings.owns_dead_letters == Some(true));
    let mut users = state.queue_groups_using(&topic.name).into_iter();
    let user =
        users.rfind(|(id, record)| *id != own && (!owns_letters || record.topics.contains_key(&topic.id)));
    user.map(|(id, _)| id.clone())
}
