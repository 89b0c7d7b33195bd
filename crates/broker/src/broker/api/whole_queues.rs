//! Lists queues with their results, and retries their jobs.

use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::monitor::overview::Selected;
use crate::monitor::{NODE_TIMEOUT, QueueOverviews, QueueResults};
use crate::queue::{Error, JobState};
use flotilla_types::{GroupId, Offset, PartitionId, Permission, Resource, TopicId, TopicName};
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

#[crate::operations]
impl Broker {
    /// Lists the queue groups that the caller may describe.
    #[gate(list)]
    pub async fn list_queues(&self, context: &Context, list: ListQueues) -> Result<QueueOverviews, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        let size = match list.page_size {
            0 => PAGE_MAX,
            size @ ..=PAGE_MAX => size,
            size => return Err(Error::invalid("page_size", size, format!("at most {PAGE_MAX}"))),
        };
        // Without a controller, the list may be outdated.
        tokio::time::timeout(NODE_TIMEOUT, self.queues.refresh_queue_records()).await.ok();
        if !self.core.has_queue_records() && !self.core.routes().topics.is_empty() {
            let why = "the queue groups are being migrated, which needs a leader for every partition";
            return Err(Error::Unavailable(why.to_owned()));
        }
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
            let own = state.queue_groups().of_topic(id).filter(|(_, record)| record.topics.contains_key(&id));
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
}

impl Broker {
    fn select_queues(
        &self,
        context: &Context,
        list: &ListQueues,
        limit: usize,
    ) -> Result<Vec<Selected>, Error> {
        let routes = self.core.routes();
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
            let own = own.iter().filter_map(|id| routes.topics.by_id(*id));
            let own = own.filter(|route| may(topic(Permission::Describe, &route.name)));
            (id, own.map(|route| (route.clone(), may(topic(Permission::Read, &route.name)))).collect())
        };
        Ok(visible.take(limit).map(select).collect())
    }
}
