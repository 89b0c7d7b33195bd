//! The actions that pause, resume, run and delete a schedule.

use super::{SCHEDULE, of_topic};
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, SCHEDULES, TOPIC};
use crate::topics::fields;
use crate::url::Url;
use flotilla_broker::schedules::ScheduleChange;
use flotilla_types::{Reason, TopicName, name, shell};
use maud::{Markup, html};
use std::marker::PhantomData;

/// What distinguishes the actions.
pub(crate) struct Kind {
    path: &'static str,
    title: &'static str,
    command: &'static str,
    effect: &'static str,
    done: &'static str,
    /// `None` produces the record.
    change: Option<ScheduleChange>,
}

pub(crate) trait Verb: Send + Sync + 'static {
    const KIND: Kind;
}

pub(crate) struct Pause;
pub(crate) struct Resume;
pub(crate) struct Run;
pub(crate) struct Delete;

impl Verb for Pause {
    const KIND: Kind = Kind {
        path: "/console/topics/schedules/pause",
        title: "Pause schedule",
        command: "schedule pause",
        effect: "The schedule produces no records until it is resumed.",
        done: "Paused",
        change: Some(ScheduleChange::Pause),
    };
}

impl Verb for Resume {
    const KIND: Kind = Kind {
        path: "/console/topics/schedules/resume",
        title: "Resume schedule",
        command: "schedule resume",
        effect: "The times that passed during the pause are skipped.",
        done: "Resumed",
        change: Some(ScheduleChange::Resume),
    };
}

impl Verb for Run {
    const KIND: Kind = Kind {
        path: "/console/topics/schedules/run",
        title: "Run schedule",
        command: "schedule run",
        effect: "This produces the record now, in addition to the regular times.",
        done: "Ran",
        change: None,
    };
}

impl Verb for Delete {
    const KIND: Kind = Kind {
        path: "/console/topics/schedules/delete",
        title: "Delete schedule",
        command: "schedule delete",
        effect: "The records that it has produced remain.",
        done: "Deleted",
        change: Some(ScheduleChange::Delete),
    };
}

pub(crate) struct Change<V> {
    schedule: String,
    verb: PhantomData<V>,
}

impl<V: Verb> Action for Change<V> {
    const PATH: &'static str = V::KIND.path;
    const TITLE: &'static str = V::KIND.title;
    const TARGET: &'static [&'static str] = &[TOPIC, SCHEDULE];
    const IS_DESTRUCTIVE: bool = matches!(V::KIND.change, Some(ScheduleChange::Delete));

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        if Self::IS_DESTRUCTIVE {
            return Ok(None);
        }
        Self::parse(&request.params)?.dry_run(request).await.map(Some)
    }

    fn back(params: &Params) -> Url {
        fields::back(params, SCHEDULES)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let schedule = params.required_with(SCHEDULE, |text| name::check(text).map(|()| text.to_owned()))?;
        Ok(Self { schedule, verb: PhantomData })
    }

    fn name(&self) -> String {
        self.schedule.clone()
    }

    fn command(&self) -> String {
        shell::command(V::KIND.command, &[&self.schedule], &[])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        self.topic(request).await?;
        let effects = if Self::IS_DESTRUCTIVE {
            effects::review(request, self.deletion()).await?.0
        } else {
            html! {}
        };
        Ok(html! { (effects) p { (V::KIND.effect) } })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (topic, name) = (self.topic(request).await?, &self.schedule);
        match V::KIND.change {
            Some(ScheduleChange::Delete) => drop(effects::apply(request, self.deletion()).await?),
            Some(change) => drop(request.broker.change_schedule(&request.context, name, change).await?),
            None => _ = request.broker.run_schedule(&request.context, name).await?,
        }
        let message = format!("{} schedule {name}", V::KIND.done);
        Ok(Outcome { message, warnings: Vec::new(), next: topic_page::url(SCHEDULES, &topic) })
    }
}

impl<V> Change<V> {
    fn deletion(&self) -> flotilla_broker::Change {
        flotilla_broker::Change::DeleteSchedule(self.schedule.clone())
    }

    /// The requested topic, if the schedule belongs to it.
    async fn topic(&self, request: &Request) -> Result<TopicName, Error> {
        let topic = topic_page::load(request)?.name.clone();
        if of_topic(request, &topic).await?.iter().any(|found| found.spec.name == self.schedule) {
            return Ok(topic);
        }
        Err(Error::new(Reason::NotFound, format!("topic {topic} has no schedule {}", self.schedule)))
    }
}
