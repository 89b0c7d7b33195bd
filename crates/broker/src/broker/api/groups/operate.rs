//! The requests with which an operator explains, pauses, filters and moves a group of either type.

use super::{AnyGroup, is_not_found};
use crate::broker::Broker;
use crate::broker::audit::{Audit, Fields, values};
use crate::broker::needs::{group, manage_group, of_seek};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::explain::backlog_finding;
use crate::groups::filter::SetFilter;
use crate::groups::{Error, Finding, Seek, SeekTo, Seeked, UpdateGroup, cause};
use crate::monitor::NODE_TIMEOUT;
use crate::queue;
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Permission, Reason};

#[crate::operations]
impl Broker {
    /// Lists the known reasons why a group does not advance.
    #[gate(needs = [group(Permission::Describe, &id)])]
    pub async fn explain_group(&self, context: &Context, id: GroupId) -> Result<Vec<Finding>, Error> {
        let not_found = match self.groups.explain_group(context, id.clone()).await {
            Err(error) if is_not_found(&error) => error,
            result => return result,
        };
        let found = self.queues.get_queue_group(context, &id).await.map_err(from_queue)?;
        let mut found = found.ok_or(not_found)?;
        self.hide_errors(context, &mut found);
        Ok(self.explain_queue(&found))
    }

    /// Like [`Broker::explain_group`], for a queue group that the caller has already described.
    #[exempt("it explains the response of another operation")]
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
    #[gate(needs = manage_group(&update.group),
        audit, old = audit.requested(self.current_group(&update.group).await),
        new = values::pause(update.paused_until))]
    pub async fn update_group(&self, context: &Context, update: UpdateGroup) -> Result<AnyGroup, Error> {
        let (id, until) = (update.group.clone(), update.paused_until);
        // The coordinator validates the request before it looks up the group.
        let not_found = match self.groups.update_group(context, update).await {
            Err(error) if is_not_found(&error) => error,
            result => return result.map(AnyGroup::Consumer),
        };
        let found = self.queues.pause_queue_group(context, &id, until).await.map_err(from_queue)?;
        found.map(AnyGroup::Queue).ok_or(not_found)
    }

    /// Sets or removes a group's filter, and returns the updated group. With `create`, a missing group is created as a
    /// consumer group.
    #[gate(needs = manage_group(&id),
        audit = "update_group",
        about = filter.as_ref().map_or_else(|| "no filter".to_owned(), |filter| format!("filter {filter}")),
        old = audit.requested(self.current_group(&id).await),
        new = values::filter(filter.as_ref().map(Filter::as_str)))]
    pub async fn set_group_filter(
        &self,
        context: &Context,
        id: GroupId,
        filter: Option<Filter>,
        create: bool,
    ) -> Result<AnyGroup, Error> {
        let text = filter.as_ref().map(|filter| filter.as_str().to_owned());
        let request = SetFilter { group: id.clone(), filter: text, create };
        let not_found = match self.groups.set_filter(context, request).await {
            Err(error) if is_not_found(&error) => error,
            result => return result.map(AnyGroup::Consumer),
        };
        let found = self.queues.set_queue_filter(context, &id, filter).await.map_err(from_queue)?;
        found.map(AnyGroup::Queue).ok_or(not_found)
    }

    /// Moves a consumer group's committed offsets, or a queue group's first unsettled offsets.
    #[gate(needs = of_seek(&seek), audit, dry_run = seek.validate_only, new = values::seek(&seek.to))]
    pub async fn seek_group(&self, context: &Context, seek: Seek) -> Result<Seeked, Error> {
        let redeliver = !seek.to.is_skip();
        self.audited_seek(context, &audit, seek, redeliver).await
    }

    /// Like [`Broker::seek_group`], but a queue group's settled records stay settled with any target.
    #[gate(needs = of_seek(&seek),
        audit = "seek_group", dry_run = seek.validate_only, new = values::seek(&seek.to))]
    pub async fn skip_queue_records(&self, context: &Context, seek: Seek) -> Result<Seeked, Error> {
        self.audited_seek(context, &audit, seek, false).await
    }

    pub(in crate::broker::api) async fn audited_seek(
        &self,
        context: &Context,
        audit: &Audit<'_>,
        seek: Seek,
        redeliver: bool,
    ) -> Result<Seeked, Error> {
        let seeked = self.try_seek_group(context, seek, redeliver).await?;
        let moves =
            || seeked.moves.iter().map(|moved| (format!("{}/{}", moved.topic, moved.partition), moved));
        audit.set_old(moves().map(|(name, moved)| (name, values::or(moved.from, "none"))).collect());
        audit.set_new(moves().map(|(name, moved)| (name, moved.to)).collect());
        Ok(seeked)
    }

    /// The settings of a group of either type. Empty if its leaders do not respond in time.
    #[crate::boxed]
    pub(in crate::broker::api) async fn current_group(&self, id: &GroupId) -> Fields {
        let record = self.core.queue_record(id);
        let (policy, settings, until) = if record.topics.is_empty() {
            let viewer = Context::administrator();
            match tokio::time::timeout(NODE_TIMEOUT, self.describe_group(&viewer, id.clone())).await {
                Ok(Ok(AnyGroup::Consumer(found))) => {
                    return values::pause(found.paused_until).and(values::filter(found.filter.as_deref()));
                }
                Ok(Ok(AnyGroup::Queue(found))) => {
                    (found.policy.clone(), found.settings.clone(), found.paused_until())
                }
                _ => return Fields::new(),
            }
        } else {
            (record.definition.policy, record.definition.settings, record.definition.paused_until)
        };
        values::queue(&policy, &settings.entries()).and(values::pause(until))
    }

    async fn try_seek_group(
        &self,
        context: &Context,
        mut seek: Seek,
        redeliver: bool,
    ) -> Result<Seeked, Error> {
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
