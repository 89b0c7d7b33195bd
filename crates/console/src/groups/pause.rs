//! The actions that pause and resume delivery to a group.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::groups::UpdateGroup;
use flotilla_types::{GroupId, TimestampMs, duration, shell};
use maud::{Markup, html};
use std::time::Duration;

const DURATION: &str = "duration";

pub(super) struct Pause {
    group: GroupId,
    duration: Duration,
}

impl Action for Pause {
    const PATH: &'static str = group_page::PAUSE;
    const TITLE: &'static str = "Pause group";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        group_page::load(request).await?;
        let value = request.params.text(DURATION).unwrap_or_default();
        let hint =
            html! { "Such as " code { "10m" } " or " code { "2h" } ". Delivery then resumes automatically." };
        Ok(Some(html! {
            p { "Members and workers stay connected, and can finish the records that they have received." }
            (ui::field(DURATION, "Duration").value(value).hint(hint).required().autofocus())
        }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let duration = params.required_with(DURATION, |text| match duration::parse(text) {
            Ok(duration) if duration.is_zero() => Err("expected a duration above 0".to_owned()),
            parsed => parsed,
        })?;
        Ok(Self { group: group_page::id(params)?, duration })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        shell::command(
            "group update",
            &[self.group.as_str()],
            &[("--pause", Some(duration::format(self.duration).as_str()))],
        )
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let until = request.clock.wall().saturating_add_unsigned(self.duration.as_millis() as u64);
        let message = format!("Paused group {} for {}", self.group, duration::format(self.duration));
        update(request, &self.group, Some(until), message).await
    }
}

pub(super) struct Resume {
    group: GroupId,
}

impl Action for Resume {
    const PATH: &'static str = group_page::RESUME;
    const TITLE: &'static str = "Resume group";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        group_page::load(request).await?;
        Ok(Some(html! { p { "Delivery continues from the group's current position." } }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { group: group_page::id(params)? })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        shell::command("group update", &[self.group.as_str()], &[("--resume", None)])
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let message = format!("Resumed group {}", self.group);
        update(request, &self.group, None, message).await
    }
}

async fn update(
    request: &Request,
    group: &GroupId,
    paused_until: Option<TimestampMs>,
    message: String,
) -> Result<Outcome, Error> {
    let update = UpdateGroup { group: group.clone(), fields: vec!["paused_until".to_owned()], paused_until };
    request.broker.update_group(&request.context, update).await?;
    Ok(Outcome { message, warnings: Vec::new(), next: group_page::url(DETAIL, group) })
}
