//! Validates the declaration of a schedule, and creates or replaces the schedule.

use super::rule::{Rule, check_duration};
use super::{PutSchedule, ScheduleInfo, ScheduleSpec, Scheduler};
use super::{definition, describe, record, upcoming};
use crate::context::Context;
use crate::core::control::{Error, find_topic};
use crate::forward::Component;
use flotilla_machine::controller::{Refusal, Schedule};
use flotilla_types::schedule::{NAME_HEADER, ScheduleOptions, TIME_HEADER};
use flotilla_types::text::abbreviate;
use flotilla_types::{LogIndex, name};
use std::sync::Arc;

/// The limit on the key, the value and the headers of a schedule's record together.
const RECORD_MAX_BYTES: usize = 16 << 10;

impl Scheduler {
    pub async fn create_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        self.declare(context, spec, None, validate_only).await
    }

    /// Fails unless `old` is still the schedule of this name.
    #[crate::boxed]
    pub async fn declare(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        old: Option<Schedule>,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        let core = &self.core;
        check_spec(spec)?;
        core.freshen().await?;
        let now = core.clock.wall();
        let same_rule = old.as_ref().filter(|old| old.definition.recurrence == spec.recurrence);
        let options = ScheduleOptions {
            expire_after: spec.expire_after,
            follows_key: spec.key.is_some() && spec.partition.is_none(),
            is_debian_cron: same_rule.is_none_or(|old| old.options.unwrap_or_default().is_debian_cron),
        };
        let rule = Rule::parse(&spec.recurrence, options)?;
        let never = || Error::invalid("cron", spec.recurrence.to_string(), "but no date matches it");
        let first = rule.first(now).ok_or_else(never)?;

        let topic = Arc::clone(find_topic(&core.routes(), &spec.topic)?);
        let key = spec.key.as_deref().unwrap_or(spec.name.as_bytes());
        let hashed = topic.partition_of(key);
        // Only the leader can move a schedule to its key's partition without repeating a run.
        let kept =
            old.as_ref().filter(|old| old.definition.topic == topic.id && old.definition.key == spec.key);
        let partition = spec.partition.or(kept.map(|old| old.definition.partition)).or(Some(hashed));
        let (spec, creator) = (ScheduleSpec { partition, ..spec.clone() }, context.principal.to_string());
        let declared = Arc::new(definition(spec.clone(), topic.id, creator.clone()));
        let is_identical = old
            .as_ref()
            .is_some_and(|old| old.definition == declared && old.options.unwrap_or_default() == options);
        let sample = self.encode(context, &topic, record(&spec, first, now)).await?;
        self.gateway.validate_record(&topic, sample).await?;

        if validate_only || is_identical {
            let spec =
                if options.follows_key { ScheduleSpec { partition: Some(hashed), ..spec } } else { spec };
            if let Some(mut schedule) = old {
                schedule.replace(declared, options, Some(first));
                return Ok(describe(spec, schedule));
            }
            if core.read_controller(|state| state.schedules().contains_key(&spec.name))? {
                return Err(Error::Rules(Box::new(Refusal::ScheduleExists { name: spec.name })));
            }
            let upcoming = upcoming(&rule, Some(first));
            return Ok(ScheduleInfo {
                spec,
                creator,
                upcoming,
                last_run: None,
                error: None,
                created: LogIndex(0),
            });
        }
        let (name, topic) = (spec.name.clone(), topic.id);
        let request = (u128::from(core.random.bits()) << 64) | u128::from(core.random.bits());
        let replaces = old.map(|old| old.request);
        self.call_for(context, PutSchedule { spec, topic, creator, options, request, replaces }).await?;
        self.find(&name).await
    }
}

fn check_spec(spec: &ScheduleSpec) -> Result<(), Error> {
    name::check(&spec.name).map_err(|_| {
        Error::invalid(
            "name",
            abbreviate(&spec.name, 80),
            "expected 1 to 249 characters of A-Z a-z 0-9 . _ -",
        )
    })?;
    if let Some((name, _)) = spec.headers.iter().find(|(name, _)| name == NAME_HEADER || name == TIME_HEADER)
    {
        return Err(Error::invalid(
            "headers",
            name,
            "expected another name, because the schedule sets this header",
        ));
    }
    let content = spec.key.iter().chain(&spec.value).map(Vec::len);
    let bytes: usize = content.chain(spec.headers.iter().map(|(name, value)| name.len() + value.len())).sum();
    if bytes > RECORD_MAX_BYTES {
        let expected =
            format!("expected at most {RECORD_MAX_BYTES}; store the content elsewhere and refer to it");
        return Err(Error::invalid("record", format_args!("{bytes} bytes"), expected));
    }
    spec.expire_after.map_or(Ok(()), |after| check_duration("expire_after", after))
}
