//! Recurring schedules. The ACLs of a schedule's topic apply to it.

use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::audit::{Audit, values};
use crate::broker::needs::{Need, manage_topic, topic};
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::forward::RequestError;
use crate::produce::Sent;
use crate::schedules::{ScheduleChange, ScheduleField, ScheduleInfo, SchedulePage, ScheduleSpec, not_found};
use flotilla_machine::controller::Refusal;
use flotilla_types::{Permission, Resource};

/// How often a replacement is repeated after a concurrent change of the same schedule.
const CONFLICTS_MAX: usize = 64;

#[crate::operations]
impl Broker {
    /// Creates a schedule that produces as the caller. With `validate_only`, it is only described.
    #[gate(needs = [topic(Permission::Write, &spec.topic)],
        audit, about = spec.name.escape_debug(), dry_run = validate_only, new = values::schedule(spec),
        after = values::schedule(&response.spec))]
    pub async fn create_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        self.scheduler.create_schedule(context, spec, validate_only).await
    }

    /// Like [`Self::create_schedule`], but replaces a schedule of the same name if the caller may change that one.
    #[exempt("it calls `put_schedule`")]
    pub async fn replace_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        self.put_schedule(context, spec, &[], validate_only).await
    }

    /// Like [`Self::replace_schedule`], but the `kept` fields keep their stored values.
    #[gate(needs = [topic(Permission::Write, &spec.topic)], each = "those to change the replaced schedule",
        audit = "replace_schedule", about = spec.name.escape_debug(), dry_run = validate_only, new = values::schedule(spec),
        after = values::schedule(&response.spec))]
    pub async fn put_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        kept: &[ScheduleField],
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        let mut current = self.scheduler.find_replaced(&spec.name).await?;
        for _ in 0..CONFLICTS_MAX {
            let mut merged = spec.clone();
            if let Some((old, schedule)) = &current {
                // A denial would reveal the topic.
                if !self.core.may(context, Permission::Describe, &Resource::topic(old.topic.as_str())) {
                    return Err(Error::Rules(Box::new(Refusal::ScheduleExists { name: spec.name.clone() })));
                }
                audit.set_old(values::schedule(old));
                self.core
                    .permit(context, self.needs_to_change(context, old, &schedule.definition.creator))?;
                merged.keep(kept, old, schedule.options.unwrap_or_default().follows_key);
                let keeps_record = [ScheduleField::Key, ScheduleField::Value, ScheduleField::Headers]
                    .iter()
                    .any(|field| kept.contains(field));
                let has_record = old.key.is_some() || old.value.is_some() || !old.headers.is_empty();
                // The caller becomes the creator, and then sees the record.
                let reveals = keeps_record
                    && has_record
                    && schedule.definition.creator != context.principal.to_string();
                let read = reveals.then(|| topic(Permission::Read, &old.topic));
                self.core
                    .permit(context, read.into_iter().chain([topic(Permission::Write, &merged.topic)]))?;
            }
            let old = current.map(|(_, schedule)| schedule);
            let authorized = old.as_ref().map(|schedule| schedule.request);
            let error = match self.scheduler.declare(context, &merged, old, validate_only).await {
                Ok(declared) => return Ok(declared),
                Err(error) => error,
            };
            current = match self.scheduler.find_replaced(&spec.name).await {
                Ok(found) if found.as_ref().map(|(_, schedule)| schedule.request) != authorized => found,
                _ => return Err(error),
            };
        }
        Err(Error::Rules(Box::new(Refusal::ScheduleChanged { name: spec.name.clone() })))
    }

    /// The schedules of the topics that the caller may describe, by name.
    #[gate(list)]
    pub async fn list_schedules(
        &self,
        context: &Context,
        page: SchedulePage<'_>,
    ) -> Result<Vec<ScheduleInfo>, Error> {
        let may_describe = |name: &flotilla_types::TopicName| {
            self.core.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        };
        let found = self.scheduler.list(page, may_describe).await?;
        Ok(found.into_iter().filter_map(|found| self.visible_schedule(context, found)).collect())
    }

    /// Pauses, resumes or deletes a schedule. Its creator needs `write` on the topic, and other principals need `alter`.
    /// Returns the schedule after the change, or as it was before its deletion.
    #[gate(list, each = "write or alter on the schedule's topic",
        audit = call_name(change), about = format!("{name:.255}"))]
    pub async fn change_schedule(
        &self,
        context: &Context,
        name: &str,
        change: ScheduleChange,
    ) -> Result<ScheduleInfo, Error> {
        let found = self.find_schedule(context, &audit, name).await?;
        self.core.permit(context, self.needs_to_change(context, &found.spec, &found.creator))?;
        if change == ScheduleChange::Delete {
            audit.set_old(values::schedule(&found.spec));
            let effect =
                Planned::of_schedule(name, found.created, Reach::Named).in_topic(found.spec.topic.as_str());
            context.review(vec![effect], false).map_err(Error::remote)?;
        }
        if !context.consent.is_dry_run() {
            self.scheduler.change(context, &found, change).await?;
        }
        audit.succeed();
        let changed =
            if change == ScheduleChange::Delete { found } else { self.scheduler.find(name).await? };
        self.visible_schedule(context, changed).ok_or_else(|| not_found(name))
    }

    /// Produces a schedule's record now, as the caller.
    #[gate(list, each = "write on the schedule's topic", recheck = each, quota = Produced,
        audit, about = format!("{name:.255}"))]
    pub async fn run_schedule(&self, context: &Context, name: &str) -> Result<Sent, Error> {
        let found = self.find_schedule(context, &audit, name).await?;
        self.core.permit(context, [topic(Permission::Write, &found.spec.topic)])?;
        self.scheduler.run_now(context, &found.spec).await
    }

    fn needs_to_change<'a>(&self, context: &Context, spec: &'a ScheduleSpec, creator: &str) -> Vec<Need<'a>> {
        let write = topic(Permission::Write, &spec.topic);
        let is_own = self.core.may(context, write.0, &write.1) && creator == context.principal.to_string();
        if is_own { vec![write] } else { manage_topic(&spec.topic).into() }
    }

    /// A schedule of a topic that the caller may not describe does not exist.
    async fn find_schedule(
        &self,
        context: &Context,
        audit: &Audit<'_>,
        name: &str,
    ) -> Result<ScheduleInfo, Error> {
        let found = self.scheduler.find(name).await?;
        audit.set_resources(&[topic(Permission::Describe, &found.spec.topic)]);
        if self.core.may(context, Permission::Describe, &Resource::topic(found.spec.topic.as_str())) {
            Ok(found)
        } else {
            Err(not_found(name))
        }
    }

    /// Only its creator and the readers of its topic see a schedule's record, and the error, which may quote it.
    fn visible_schedule(&self, context: &Context, mut found: ScheduleInfo) -> Option<ScheduleInfo> {
        let may =
            |permission| self.core.may(context, permission, &Resource::topic(found.spec.topic.as_str()));
        let (may_describe, may_read) = (may(Permission::Describe), may(Permission::Read));
        if !may_read && found.creator != context.principal.to_string() {
            (found.spec.key, found.spec.value, found.spec.headers) = (None, None, Vec::new());
            found.error = found.error.map(|_| "the record could not be produced".to_owned());
        }
        may_describe.then_some(found)
    }
}

const fn call_name(change: ScheduleChange) -> &'static str {
    match change {
        ScheduleChange::Pause => "pause_schedule",
        ScheduleChange::Resume => "resume_schedule",
        ScheduleChange::Delete => "delete_schedule",
    }
}
