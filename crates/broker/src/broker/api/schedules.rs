//! Recurring schedules. The ACLs of a schedule's topic apply to it.

use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::audit::Entry;
use crate::broker::needs::topic;
use crate::context::Context;
use crate::produce::Sent;
use crate::schedules::{ScheduleChange, ScheduleInfo, ScheduleSpec, not_found};
use flotilla_machine::controller::Refusal;
use flotilla_types::{Operation, Resource};

/// How often a replacement is repeated after a concurrent change of the same schedule.
const CONFLICTS_MAX: usize = 8;

impl Broker {
    administered_by! { scheduler:
        /// Creates a schedule that produces as the caller. With `validate_only`, it is only described.
        create_schedule(spec: &ScheduleSpec, validate_only: bool) -> Result<ScheduleInfo, Error>,
            needs [topic(Operation::Write, &spec.topic)], about spec.name.escape_debug(), dry_run validate_only;
    }

    /// Like [`Self::create_schedule`], but replaces a schedule of the same name if the caller may change that one.
    #[crate::boxed]
    pub async fn replace_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        let needs = [topic(Operation::Write, &spec.topic)];
        let result = match self.core.permit(context, needs) {
            Ok(()) => self.replace_current_schedule(context, spec, validate_only).await,
            Err(denied) => Err(denied.into()),
        };
        if let Some(entry) = Entry::new(context, "replace_schedule", needs) {
            entry.about(spec.name.escape_debug()).dry_run(validate_only).log(context, result.as_ref().err());
        }
        result
    }

    /// The schedules of the topics that the caller may describe, by name.
    #[crate::boxed]
    pub async fn list_schedules(&self, context: &Context) -> Result<Vec<ScheduleInfo>, Error> {
        self.core.permit_list(context)?;
        Ok(self
            .scheduler
            .list()
            .await?
            .into_iter()
            .filter_map(|found| self.visible_schedule(context, found))
            .collect())
    }

    /// Pauses, resumes or deletes a schedule. Its creator needs `write` on the topic, and other principals need `alter`.
    /// Returns the schedule after the change, or as it was before its deletion.
    #[crate::boxed]
    pub async fn change_schedule(
        &self,
        context: &Context,
        name: &str,
        change: ScheduleChange,
    ) -> Result<ScheduleInfo, Error> {
        let found = self.find_schedule(context, name).await?;
        let needs =
            [topic(self.operation_to_change(context, &found.spec, &found.creator), &found.spec.topic)];
        let result = match self.core.permit(context, needs) {
            Ok(()) => self.scheduler.change(context, &found, change).await,
            Err(denied) => Err(denied.into()),
        };
        let call = match change {
            ScheduleChange::Pause => "pause_schedule",
            ScheduleChange::Resume => "resume_schedule",
            ScheduleChange::Delete => "delete_schedule",
        };
        if let Some(entry) = Entry::new(context, call, needs) {
            entry.about(name).log(context, result.as_ref().err());
        }
        result?;
        let changed =
            if change == ScheduleChange::Delete { found } else { self.scheduler.find(name).await? };
        self.visible_schedule(context, changed).ok_or_else(|| not_found(name))
    }

    /// Produces a schedule's record now, as the caller.
    #[crate::boxed]
    pub async fn run_schedule(&self, context: &Context, name: &str) -> Result<Sent, Error> {
        let spec = &self.find_schedule(context, name).await?.spec;
        let needs = [topic(Operation::Write, &spec.topic)];
        let result = match self.core.permit(context, needs) {
            Ok(()) => self.scheduler.run_now(context, spec).await,
            Err(denied) => Err(denied.into()),
        };
        if let Some(entry) = Entry::new(context, "run_schedule", needs) {
            entry.about(name).log(context, result.as_ref().err());
        }
        result
    }

    async fn replace_current_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        let mut current = self.scheduler.find_replaced(&spec.name).await?;
        for _ in 0..CONFLICTS_MAX {
            if let Some((old, schedule)) = &current {
                // A denial would reveal the topic.
                if !self.core.may(context, Operation::Describe, &Resource::topic(old.topic.as_str())) {
                    return Err(Error::Rules(Box::new(Refusal::ScheduleExists { name: spec.name.clone() })));
                }
                let operation = self.operation_to_change(context, old, &schedule.definition.creator);
                self.core.permit(context, [topic(operation, &old.topic)])?;
            }
            let old = current.map(|(_, schedule)| schedule);
            let authorized = old.as_ref().map(|schedule| schedule.request);
            let error = match self.scheduler.declare(context, spec, old, validate_only).await {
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

    fn operation_to_change(&self, context: &Context, spec: &ScheduleSpec, creator: &str) -> Operation {
        let may_write = self.core.may(context, Operation::Write, &Resource::topic(spec.topic.as_str()));
        if may_write && creator == context.principal.to_string() {
            Operation::Write
        } else {
            Operation::Alter
        }
    }

    /// A schedule of a topic that the caller may not describe does not exist.
    async fn find_schedule(&self, context: &Context, name: &str) -> Result<ScheduleInfo, Error> {
        self.core.permit_list(context)?;
        let found = self.scheduler.find(name).await?;
        if self.core.may(context, Operation::Describe, &Resource::topic(found.spec.topic.as_str())) {
            Ok(found)
        } else {
            Err(not_found(name))
        }
    }

    /// Only its creator and the readers of its topic see a schedule's record, and the error, which may quote it.
    fn visible_schedule(&self, context: &Context, mut found: ScheduleInfo) -> Option<ScheduleInfo> {
        let may = |operation| self.core.may(context, operation, &Resource::topic(found.spec.topic.as_str()));
        let (may_describe, may_read) = (may(Operation::Describe), may(Operation::Read));
        if !may_read && found.creator != context.principal.to_string() {
            (found.spec.key, found.spec.value, found.spec.headers) = (None, None, Vec::new());
            found.error = found.error.map(|_| "the record could not be produced".to_owned());
        }
        may_describe.then_some(found)
    }
}
