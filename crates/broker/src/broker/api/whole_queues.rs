//! A queue as one object: a queue group together with its topic and its dead letters.

use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::monitor::overview::{Selected, topics_by_id};
use crate::monitor::{NODE_TIMEOUT, QueueOverviews, QueueResults};
use crate::queue::{Error, JobState, Policy, dead_letter_topic};
use crate::schedules::SchedulePage;
use flotilla_machine::controller::Controller;
use flotilla_machine::queue::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, FeatureLevel, GroupId, Offset, PartitionId, Permission, Reason, Resource, TopicId, TopicName,
    dead_letter,
};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The default and the maximum size of a page.
const PAGE_MAX: usize = 1_000;

/// A request for a page of queues.
#[derive(Clone, Debug, Default)]
pub struct ListQueues {
    /// Selects one queue, instead of a page.
    pub only: Option<GroupId>,
    /// The last name of the previous page.
    pub after: Option<GroupId>,
    /// 0 selects the maximum.
    pub page_size: usize,
}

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
    /// Lists the queue groups that the caller may describe.
    #[gate(list)]
    pub async fn list_queues(&self, context: &Context, list: ListQueues) -> Result<QueueOverviews, Error> {
        self.core.require_level(FeatureLevel::V0_3).map_err(Error::remote)?;
        let size = match list.page_size {
            0 => PAGE_MAX,
            size @ ..=PAGE_MAX => size,
            size => return Err(Error::invalid("page_size", size, format!("at most {PAGE_MAX}"))),
        };
        // Without a controller, the list may be outdated.
        tokio::time::timeout(NODE_TIMEOUT, self.queues.refresh_queue_records()).await.ok();
        let mut selected = self.select_queues(context, &list, size + 1)?;
        let next = (selected.len() > size).then(|| selected[size - 1].0.clone());
        selected.truncate(size);
        Ok(QueueOverviews { next, ..self.monitor.queue_overviews(selected).await })
    }

    /// The results of a queue group in the last hour. Its errors require `read` on their topic.
    #[gate(needs = [group(Permission::Describe, id)])]
    pub async fn queue_results(&self, context: &Context, id: &GroupId) -> Result<QueueResults, Error> {
        let list = ListQueues { only: Some(id.clone()), ..ListQueues::default() };
        let selected = self.select_queues(context, &list, 1)?.pop().unwrap_or((id.clone(), Vec::new()));
        Ok(self.monitor.queue_results(selected).await)
    }

    /// The queue groups of a topic that the caller may describe, from this node's state.
    #[gate(needs = [topic(Permission::Describe, name)])]
    pub fn queues_of_topic(&self, context: &Context, name: &TopicName) -> Result<Vec<GroupId>, Error> {
        let Some(id) = self.core.routes().topics.get(name).map(|route| route.id) else {
            return Ok(Vec::new());
        };
        let mut groups: Vec<GroupId> = self.core.read_controller(|state| {
            let own = state.queue_groups().all().iter().filter(|(_, record)| record.topics.contains_key(&id));
            own.map(|(group, _)| group.clone()).collect()
        })?;
        groups.retain(|id| self.core.may(context, Permission::Describe, &Resource::group(id.as_str())));
        Ok(groups)
    }

    /// Runs a dead, retrying or delayed job now, and returns the state that it had.
    #[gate(needs = [group(Permission::Alter, id), topic(Permission::Read, name)], recheck = body,
        audit, about = format!("job {name}/{}@{}", position.0, position.1),
        after = Fields::new().with("retried", response.name()))]
    pub async fn retry_job(
        &self,
        context: &Context,
        id: &GroupId,
        name: &TopicName,
        position: (PartitionId, Offset),
    ) -> Result<JobState, Error> {
        self.queues.retry_job(context, id, name, position).await
    }

    /// Deletes a queue group with the topic of its name and its default dead-letter topics. A topic is kept if another
    /// group uses it, or if the caller may not delete it.
    #[gate(needs = [group(Permission::Delete, id)], audit, dry_run = validate_only,
        new = Fields::new().with("force", force))]
    pub async fn delete_queue(
        &self,
        context: &Context,
        id: &GroupId,
        force: bool,
        validate_only: bool,
    ) -> Result<DeletedQueue, Error> {
        self.core.require_level(FeatureLevel::V0_3).map_err(Error::remote)?;
        let (deleted, kept) = Box::pin(self.plan_deletion(context, id)).await?;
        if !force {
            self.queues.require_unused(context, id).await?;
            Box::pin(self.require_no_schedule(&deleted)).await?;
        }
        if !validate_only {
            // The group is last, so an interrupted deletion can be repeated, and a worker cannot create it again.
            for (name, topic_id) in &deleted {
                let result = Box::pin(self.delete_topic(context, name, Some(*topic_id))).await;
                result.map_err(|error| Error::remote(error.describe()))?;
            }
            match Box::pin(self.queues.delete_queue_group(context, id, force)).await {
                // A group ends with its last topic.
                Err(error) if error.describe().reason == Reason::NotFound && !deleted.is_empty() => {}
                result => result?,
            }
        }
        Ok(DeletedQueue { deleted: deleted.into_iter().map(|(name, _)| name).collect(), kept })
    }
}

impl Broker {
    fn select_queues(
        &self,
        context: &Context,
        list: &ListQueues,
        limit: usize,
    ) -> Result<Vec<Selected>, Error> {
        let routes = self.core.routes();
        let topics = topics_by_id(&routes);
        let range = match &list.only {
            Some(only) => (Included(only), Included(only)),
            None => (list.after.as_ref().map_or(Unbounded, Excluded), Unbounded),
        };
        let all = self.core.read_controller(|state| {
            let records = state.queue_groups().all().range::<GroupId, _>(range);
            let existing = records.filter(|(_, record)| !record.topics.is_empty());
            existing.map(|(id, record)| (id.clone(), record.topics.keys().copied().collect())).collect()
        });
        let all: Vec<(GroupId, Vec<TopicId>)> = all?;
        let may = |(permission, resource): (Permission, Resource<'_>)| {
            self.core.may(context, permission, &resource)
        };
        let visible = all.into_iter().filter(|(id, _)| may(group(Permission::Describe, id)));
        let select = |(id, own): (GroupId, Vec<TopicId>)| {
            let own = own.iter().filter_map(|id| topics.get(id));
            let own = own.filter(|route| may(topic(Permission::Describe, &route.name)));
            (id, own.map(|route| ((*route).clone(), may(topic(Permission::Read, &route.name)))).collect())
        };
        Ok(visible.take(limit).map(select).collect())
    }

    /// A schedule is deleted with its topic.
    async fn require_no_schedule(&self, topics: &[(TopicName, TopicId)]) -> Result<(), Error> {
        for (name, _) in topics {
            let page = SchedulePage { topic: Some(name), limit: Some(1), ..SchedulePage::default() };
            let found = self.scheduler.list(page, |_: &TopicName| true).await;
            if let Some(schedule) = found.map_err(|error| Error::remote(error.describe()))?.first() {
                let message = format!(
                    "schedule {} would be deleted with topic {name}; delete the schedule first, or force the deletion",
                    schedule.spec.name
                );
                return Err(Error::remote(Failure::new(Reason::InvalidArgument, message)));
            }
        }
        Ok(())
    }

    /// Returns the topics to delete, and the reasons to keep the others that the caller may describe.
    async fn plan_deletion(
        &self,
        context: &Context,
        id: &GroupId,
    ) -> Result<(Vec<(TopicName, TopicId)>, BTreeMap<TopicName, String>), Error> {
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
        let consumers = self.monitor.consumer_readers().await;
        if consumers.is_partial {
            return Err(unknown("a coordinator does not respond"));
        }
        let mut users = self.core.read_controller(|state| other_queue_groups(state, id))?;
        users.extend(
            consumers
                .topics
                .into_iter()
                .filter_map(|(name, groups)| Some((name, groups.into_keys().next()?))),
        );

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
        let (routes, mut deleted, mut kept) = (self.core.routes(), Vec::new(), BTreeMap::new());
        let may = |(permission, resource): (Permission, Resource<'_>)| {
            self.core.may(context, permission, &resource)
        };
        for (name, why) in candidates {
            let Some(route) = routes.topics.get(&name) else { continue };
            let is_own = name.as_str() == id.as_str() || route.labels.contains_key(dead_letter::LABEL);
            let why = match (users.get(&name), why) {
                (Some(other), _) if self.core.may_see_reader(context, other, &name) => {
                    format!("group {other} uses it")
                }
                (Some(_), _) => "another group uses it".to_owned(),
                (None, Some(why)) => why.to_owned(),
                _ if !is_own => "the cluster did not create it for this queue".to_owned(),
                _ if !self.needs_to_delete(context, &name).into_iter().all(may) => {
                    "you may not delete it".to_owned()
                }
                _ if name.as_str() != id.as_str() && self.queues.has_foreign_letters(route, id).await? => {
                    "it has dead letters of another group".to_owned()
                }
                _ => {
                    deleted.push((name, route.id));
                    continue;
                }
            };
            if may(topic(Permission::Describe, &name)) {
                kept.insert(name, why);
            }
        }
        Ok((deleted, kept))
    }
}

/// The topics that other queue groups read or store their dead letters in, each with one of these groups. The dead
/// letters that a queue owns are its jobs, so they are deleted with it.
fn other_queue_groups(state: &Controller, own: &GroupId) -> BTreeMap<TopicName, GroupId> {
    let mut users = BTreeMap::new();
    let record = state.queue_groups().all().get(own);
    let owns_letters =
        record.is_some_and(|record| record.definition.settings.owns_dead_letters == Some(true));
    for (id, record) in state.queue_groups().all().iter().filter(|(id, _)| *id != own) {
        for (name, _) in record.topics.keys().filter_map(|topic| state.topic_by_id(*topic)) {
            let letters = dead_letter_topic(&record.definition.policy, name, id);
            if !owns_letters || letters.as_str() != own.as_str() {
                users.insert(letters, id.clone());
            }
            users.insert(name.clone(), id.clone());
        }
    }
    users
}
