//! The requests with which an operator explains, pauses, filters and moves a group of either type.

use super::{AnyGroup, is_not_found};
use crate::broker::Broker;
use crate::broker::audit::Entry;
use crate::broker::needs::{group, of_seek};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::explain::backlog_finding;
use crate::groups::filter::SetFilter;
use crate::groups::{Error, Finding, Seek, SeekTo, Seeked, UpdateGroup, cause};
use crate::queue;
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Operation, Reason};

impl Broker {
    /// Lists the known reasons why a group does not advance.
    #[crate::boxed]
    pub async fn explain_group(&self, context: &Context, id: GroupId) -> Result<Vec<Finding>, Error> {
        self.core.permit(context, [group(Operation::Describe, &id)])?;
        let not_found = match self.groups.explain_group(context, id.clone()).await {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        let found = self.queues.get_queue_group(context, &id).await.map_err(from_queue)?;
        Ok(self.explain_queue(&found.ok_or(not_found)?))
    }

    /// Like [`Broker::explain_group`], for a queue group that the caller has already described.
    pub fn explain_queue(&self, found: &queue::QueueGroup) -> Vec<Finding> {
        let routes = self.core.routes();
        let mut findings = found.findings(self.core.clock.wall());
        findings.extend(found.partitions.iter().filter_map(|stats| {
            let depth = &stats.summary.as_ref().ok().filter(|summary| summary.is_there)?.depth;
            backlog_finding(&routes, &stats.topic, stats.partition, depth.total() - depth.in_transaction)
        }));
        let mut failing = self.scheduler.failing();
        failing.retain(|schedule| found.partitions.iter().any(|stats| stats.topic == schedule.spec.topic));
        findings.extend(failing.into_iter().map(|schedule| Finding {
            detail: format!(
                "schedule {} cannot produce its record; `flotilla schedule list` shows why",
                schedule.spec.name
            ),
            partition: schedule.spec.partition.map(|partition| (schedule.spec.topic, partition)),
            cause: cause::SCHEDULE_FAILING.to_owned(),
            since: schedule.upcoming.first().copied(),
        }));
        findings
    }

    /// Pauses or resumes a group, and returns the updated group.
    #[crate::boxed]
    pub async fn update_group(&self, context: &Context, update: UpdateGroup) -> Result<AnyGroup, Error> {
        let entry = Entry::new(context, "update_group", [group(Operation::Alter, &update.group)]);
        let result = self.try_update_group(context, update).await;
        if let Some(entry) = entry {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    /// Sets or removes a group's filter, and returns the updated group. With `create`, a missing group is created as a
    /// consumer group.
    #[crate::boxed]
    pub async fn set_group_filter(
        &self,
        context: &Context,
        id: GroupId,
        filter: Option<Filter>,
        create: bool,
    ) -> Result<AnyGroup, Error> {
        let entry = Entry::new(context, "update_group", [group(Operation::Alter, &id)]);
        let result = self.try_set_group_filter(context, &id, filter.clone(), create).await;
        if let Some(entry) = entry {
            let change = filter.map_or_else(|| "no filter".to_owned(), |filter| format!("filter {filter}"));
            entry.about(change).log(context, result.as_ref().err());
        }
        result
    }

    /// Moves a consumer group's committed offsets, or a queue group's first unsettled offsets.
    #[crate::boxed]
    pub async fn seek_group(&self, context: &Context, seek: Seek) -> Result<Seeked, Error> {
        let redeliver = !seek.to.is_skip();
        self.audited_seek(context, seek, redeliver).await
    }

    /// Like [`Broker::seek_group`], but a queue group's settled records stay settled with any target.
    #[crate::boxed]
    pub async fn skip_queue_records(&self, context: &Context, seek: Seek) -> Result<Seeked, Error> {
        self.audited_seek(context, seek, false).await
    }

    async fn audited_seek(&self, context: &Context, seek: Seek, redeliver: bool) -> Result<Seeked, Error> {
        let entry = Entry::new(context, "seek_group", of_seek(&seek));
        let entry = entry.map(|entry| entry.dry_run(seek.validate_only));
        let result = self.try_seek_group(context, seek, redeliver).await;
        if let Some(entry) = entry {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    async fn try_update_group(&self, context: &Context, update: UpdateGroup) -> Result<AnyGroup, Error> {
        let (id, until) = (update.group.clone(), update.paused_until);
        self.core.permit(context, [group(Operation::Alter, &id)])?;
        // The coordinator validates the request before it looks up the group.
        let not_found = match self.groups.update_group(context, update).await {
            Err(error) if is_not_found(&error) => error,
            result => return result.map(AnyGroup::Consumer),
        };
        let found = self.queues.pause_queue_group(context, &id, until).await.map_err(from_queue)?;
        found.map(AnyGroup::Queue).ok_or(not_found)
    }

    async fn try_set_group_filter(
        &self,
        context: &Context,
        id: &GroupId,
        filter: Option<Filter>,
        create: bool,
    ) -> Result<AnyGroup, Error> {
        self.core.permit(context, [group(Operation::Alter, id)])?;
        let text = filter.as_ref().map(|filter| filter.as_str().to_owned());
        let request = SetFilter { group: id.clone(), filter: text, create };
        let not_found = match self.groups.set_filter(context, request).await {
            Err(error) if is_not_found(&error) => error,
            result => return result.map(AnyGroup::Consumer),
        };
        let found = self.queues.set_queue_filter(context, id, filter).await.map_err(from_queue)?;
        found.map(AnyGroup::Queue).ok_or(not_found)
    }

    async fn try_seek_group(
        &self,
        context: &Context,
        mut seek: Seek,
        redeliver: bool,
    ) -> Result<Seeked, Error> {
        self.core.permit(context, of_seek(&seek))?;
        if let SeekTo::LikeGroup(other) = seek.to.clone()
            && other != seek.group
            && self.is_queue_group(&other).await
        {
            seek.to = SeekTo::Offsets(self.queues.queue_offsets(context, &other).await.map_err(from_queue)?);
        }
        let refusal = match self.groups.seek_group(context, seek.clone()).await {
            Err(error) if matches!(error.describe().reason, Reason::NotFound | Reason::GroupTypeMismatch) => {
                error
            }
            result => return result,
        };
        match self.queues.seek_queue_group(context, &seek, redeliver).await.map_err(from_queue)? {
            Some(seeked) => Ok(seeked),
            None if is_not_found(&refusal) => self.groups.seek_new_group(context, seek).await?.ok_or(refusal),
            None => Err(refusal),
        }
    }
}

fn from_queue(error: queue::Error) -> Error {
    Error::remote(error.describe())
}
