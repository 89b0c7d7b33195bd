//! The action that changes a queue's policy and settings.

use super::fields::{self, Changes};
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use flotilla_broker::Change;
use maud::Markup;

pub(super) struct Edit(Changes);

impl Action for Edit {
    const PATH: &'static str = group_page::EDIT;
    const TITLE: &'static str = "Edit queue";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let group = group_page::load_queue(request).await?;
        Ok(Some(fields::render(&request.params, &group.policy, &group.settings)))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let changes = Changes::parse(params, group_page::id(params)?)?;
        if changes.queue.fields.is_empty() && changes.queue.settings.is_empty() {
            return Err(Error::invalid("no field was changed"));
        }
        Ok(Self(changes))
    }

    fn name(&self) -> String {
        self.0.queue.group.to_string()
    }

    fn command(&self) -> String {
        self.0.command("queue update", &[], &[("--group", self.name())])
    }

    fn change(&self) -> Option<Change> {
        Some(Change::UpdateQueue(self.0.queue.clone()))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let queue = &self.0.queue;
        let warnings = fields::warnings(effects::apply(request, Change::UpdateQueue(queue.clone())).await?);
        let message = format!("Updated queue {}", queue.group);
        Ok(Outcome { message, warnings, next: group_page::url(DETAIL, &queue.group) })
    }
}
