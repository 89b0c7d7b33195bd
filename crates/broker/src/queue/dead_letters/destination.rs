//! Creates dead-letter topics, and gives them the rules that they [inherit] from their sources.

use super::inherit::{Facts, Labeling, Rules, Withheld, inherit, withheld};
use crate::admin::{CreateTopic, UpdateTopic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::queue::manager::QueueManager;
use crate::queue::types::error::Error;
use crate::queue::types::names::topic_of;
use crate::routes::{RouteError, TopicRoute};
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::Policy;
use flotilla_types::error::Describe;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{Failure, FeatureLevel, GroupId, Reason, ShardId, TopicName};

/// A topic may need a creation, an update and a final check.
const PREPARE_ATTEMPTS: usize = 3;

impl QueueManager {
    /// Labels the dead-letter topics of existing groups once, if they have stored copies without labels. It waits for feature
    /// level 18, so that a rollback finds the cluster as it was.
    #[crate::boxed]
    pub(in crate::queue) async fn label_dead_letter_topics(&self) -> Result<(), Error> {
        let is_due = self.has_level(FeatureLevel::V0_5) && self.has_queue_records();
        if !is_due || !self.routes().has_unlabeled_letters {
            return Ok(());
        }
        let mut without_copies = Vec::new();
        for (group, record) in self.read_controller(|state| state.queue_groups().all().clone())? {
            let policy = &record.definition.policy;
            for topic in self.topics_of(&record).iter().filter(|_| record.definition.stores_dead_letters()) {
                let (routes, name) = (self.routes(), topic_of(policy, topic, &group));
                let Some(source) = Facts::of(&routes, topic) else { continue };
                if routes.topics.get(&name).is_some()
                    || inherit(&routes, (&source, &group), &name, None, Labeling::Required).is_err()
                {
                    let (_, why) = self.destination(topic, &group, policy).await?;
                    without_copies.extend(why.map(|why| (group.clone(), why)));
                }
            }
        }
        for (group, why) in without_copies {
            tracing::warn!(%group, %why, "dead letters of this group no longer have a copy");
        }
        self.command(self.read_controller(|state| state.mark_letters(true))?).await?;
        Ok(())
    }

    /// Returns the sources whose rules a new dead-letter topic gets at once, because it is a queue that owns its dead letters.
    /// Fails if it could not store copies: its workers would receive empty jobs, and remove the only reference to each record.
    pub(in crate::queue) fn check_letter_queue(
        &self,
        group: &GroupId,
        (old, new): (&GroupRecord, &GroupRecord),
        planned: Option<&CreateTopic>,
    ) -> Result<Vec<TopicName>, Error> {
        let name = new.definition.policy.dead_letter_topic.as_ref();
        let name = name.filter(|name| old.definition.policy.dead_letter_topic.as_ref() != Some(name));
        let Some(name) = name.filter(|name| self.owns_dead_letters(name)) else { return Ok(Vec::new()) };
        let (routes, mut sources) = (self.routes(), self.topics_of(new));
        sources.remove(name);
        let planned = planned.map(|CreateTopic { name, config, labels, .. }| Facts {
            name: name.clone(),
            resolved: config.resolved(),
            labels: labels.clone(),
            partitions: 1,
            replicas: 1,
        });
        for source in sources.iter().filter_map(|source| Facts::of(&routes, source)).chain(planned) {
            if let Some(why) = withheld(&routes, (&source, group), name, Facts::of(&routes, name)) {
                let message = format!("dead letters of group {group} would have no copy, because {why}");
                return Err(Error::remote(Failure::new(Reason::InvalidArgument, message)));
            }
        }
        Ok(sources.into_iter().collect())
    }

    /// The partition that stores the group's dead letters, and why it may not store copies. Creates the topic if it does not
    /// exist, and gives it the rules of the source.
    pub(in crate::queue) async fn destination(
        &self,
        topic: &TopicName,
        group: &GroupId,
        policy: &Policy,
    ) -> Result<(ShardId, Option<Withheld>), Error> {
        if self.routes().has_unlabeled_letters {
            self.prepare_destination(topic, group, policy, Labeling::IfHarmless).await?;
        }
        self.prepare_destination(topic, group, policy, Labeling::Required).await
    }

    async fn prepare_destination(
        &self,
        topic: &TopicName,
        group: &GroupId,
        policy: &Policy,
        labeling: Labeling,
    ) -> Result<(ShardId, Option<Withheld>), Error> {
        let name = topic_of(policy, topic, group);
        for _ in 0..PREPARE_ATTEMPTS {
            let routes = self.routes();
            let source = Facts::of(&routes, topic).ok_or_else(|| RouteError::UnknownTopic(topic.clone()))?;
            let existing = Facts::of(&routes, &name);
            let rules = inherit(&routes, (&source, group), &name, existing.as_ref(), labeling);
            match (routes.topics.get(&name), rules) {
                (None, rules) => self.create_dead_letter_topic(&name, &source, rules.ok()).await?,
                (Some(topic), Ok(rules))
                    if rules.labels != topic.labels || rules.is_archived != topic.resolved.archive =>
                {
                    self.admin
                        .update_topic_if(&Context::internal(), with_rules(topic, rules), &topic.labels)
                        .await?;
                    self.freshen().await?;
                }
                (Some(topic), rules) => return Ok((topic.partitions[0].shard, rules.err())),
            }
        }
        Err(Error::Unavailable(format!("the changes of topic {name} are not yet known to this node")))
    }

    async fn create_dead_letter_topic(
        &self,
        name: &TopicName,
        source: &Facts,
        rules: Option<Rules>,
    ) -> Result<(), Error> {
        // Dead letters are kept until an operator replays or purges them.
        let (retention, archive) = (Some(Retention::Unlimited), (!source.resolved.archive).then_some(false));
        let is_awaiting = self.read_controller(|state| {
            state.topics().get(&source.name).is_some_and(|of| state.awaiting_replicas().contains(&of.id))
        })?;
        let create = CreateTopic {
            name: name.clone(),
            partition_count: 1,
            // With 0, it gets further replicas together with its source.
            replication_factor: if is_awaiting { 0 } else { source.replicas as u32 },
            config: TopicSettings { retention, archive, ..TopicSettings::default() },
            labels: rules.map(|rules| rules.labels).unwrap_or_default(),
            validate_only: false,
        };
        match self.admin.create_topic(&Context::internal(), create, None).await {
            Err(error) if error.describe().reason != Reason::AlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn with_rules(topic: &TopicRoute, Rules { labels, is_archived }: Rules) -> UpdateTopic {
    let archive = (!is_archived).then_some(false);
    UpdateTopic {
        name: topic.name.clone(),
        id: Some(topic.id),
        fields: archive.map(|_| "config.archive").into_iter().chain(["labels"]).map(str::to_owned).collect(),
        config: TopicSettings { archive, ..TopicSettings::default() },
        labels,
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    }
}
