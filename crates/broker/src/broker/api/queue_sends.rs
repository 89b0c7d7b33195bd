//! The rules for jobs, which are records that are sent to a queue instead of a topic.
//!
//! The node that receives the jobs applies them, before it stores or forwards any. A request that is denied, misrouted or
//! malformed is left for the writer to refuse.

use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::produce::{self, Jobs, NewRecord, Sent};
use crate::queue::missing_queue;
use crate::routes::TopicRoute;
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, FeatureLevel, GroupId, Permission, TopicName};

#[crate::operations("it calls `send_records`")]
impl Broker {
    /// Like [`Broker::send_records`], for the jobs of a queue that reads this topic. If its filter would skip one, none is stored.
    pub async fn send_jobs(
        &self,
        context: &Context,
        id: &GroupId,
        name: &TopicName,
        records: &[NewRecord],
    ) -> Result<Vec<Sent>, Error> {
        if self.core.permit(context, [topic(Permission::Write, name)]).is_ok() {
            let route = self.gateway.find_topic(name).await?;
            let checked = self.check_jobs(context, Some(id), (&route, None), Jobs::Records(records)).await;
            checked.map_err(|error| Error::remote(error.describe()))?;
        }
        self.send_records(context, name, records).await
    }
}

impl Broker {
    /// Checks a batch of jobs.
    #[crate::boxed]
    pub(super) async fn check_job_batch<'a>(
        &'a self,
        context: &'a Context,
        request: &'a produce::Request,
    ) -> Result<(), produce::Error> {
        let routes = self.core.routes();
        let Ok((route, placed)) = routes.find(&request.topic, request.partition, request.topic_id) else {
            return Ok(());
        };
        if self.core.permit(context, [topic(Permission::Write, &request.topic)]).is_err() {
            return Ok(());
        }
        let shard = self.core.shard(placed.shard);
        self.check_jobs(context, request.queue.as_ref(), (route, shard.as_deref()), Jobs::Batch(request))
            .await
    }

    /// Fails unless a queue group will receive the jobs. Without `queue`, they are for the one of the topic's name.
    async fn check_jobs(
        &self,
        context: &Context,
        queue: Option<&GroupId>,
        (route, shard): (&TopicRoute, Option<&Shard>),
        jobs: Jobs<'_>,
    ) -> Result<(), produce::Error> {
        let id = queue.cloned().or_else(|| GroupId::new(route.name.as_str()).ok());
        // The outer `None` stands for a queue that does not read the topic.
        let find_filter = || {
            let read = self.core.read_controller(|state| {
                let record = state.queue_groups().all().get(id.as_ref()?)?;
                record.topics.contains_key(&route.id).then(|| record.definition.settings.filter.clone())
            });
            read.ok().flatten()
        };
        let mut found = find_filter();
        if found.is_none() {
            // Nothing has been proposed.
            let refuse =
                |failure| produce::Error::Queue(Box::new(Failure { outcome_unknown: false, ..failure }));
            let other = queue.filter(|queue| queue.as_str() != route.name.as_str());
            match other {
                Some(_) => self.core.freshen().await.map_err(|error| refuse(error.describe()))?,
                None => self.ensure_queue(context, route, shard).await.map_err(refuse)?,
            }
            found = find_filter();
            if let Some(other) = other.filter(|_| found.is_none()) {
                let message = format!("queue {other} does not exist, or does not read topic {}", route.name);
                return Err(refuse(Failure { message, ..missing_queue(other.as_str()) }));
            }
        }
        let Some(id) = &id else { return Ok(()) };
        let mut filter = found.flatten();
        while let Some(text) = filter {
            let records = self.writer.find_skipped(jobs, route, self.queues.compile_filter(&text)?).await?;
            if records.is_empty() {
                break;
            }
            // This node may not know a new filter yet.
            self.core.refresh_queue_records().await;
            filter = find_filter().flatten();
            if filter.as_ref() == Some(&text) {
                let (queue, topic) = (id.clone(), route.name.clone());
                return Err(produce::Error::Skipped { queue, topic, filter: text, records });
            }
        }
        Ok(())
    }

    /// Creates the group of a topic's name as its first worker would, unless another group receives every record.
    /// Retention would otherwise delete the jobs.
    async fn ensure_queue(
        &self,
        context: &Context,
        route: &TopicRoute,
        shard: Option<&Shard>,
    ) -> Result<(), Failure> {
        let name = &route.name;
        let has_group = || {
            self.writer.has_queue_group(route, shard, |id, settings| {
                id.as_str() == name.as_str() || settings.filter.is_none()
            })
        };
        // Below level 18, such a group would prevent the creation of its queue.
        if has_group() || !self.has_level(FeatureLevel::V0_5) {
            return Ok(());
        }
        // A node that forwards the jobs may not know a new group yet.
        self.core.freshen().await.map_err(|error| error.describe())?;
        if has_group() {
            return Ok(());
        }
        let id = GroupId::new(name.as_str()).ok().filter(|id| {
            self.core.permit(context, [topic(Permission::Read, name), group(Permission::Read, id)]).is_ok()
        });
        let id = id.ok_or_else(|| missing_queue(name.as_str()))?;
        self.queues.create_implicit(&id, name).await.map_err(|error| error.describe())
    }
}
