//! The action that changes a queue's policy and settings.

use super::fields::{self, Changes};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use flotilla_broker::queue::UpdateQueue;
use flotilla_types::GroupId;
use maud::Markup;

pub(super) struct Edit {
    group: GroupId,
    changes: Changes,
}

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
        let (group, changes) = (group_page::id(params)?, Changes::parse(params)?);
        if changes.is_empty() {
            return Err(Error::invalid("no field was changed"));
        }
        Ok(Self { group, changes })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        self.changes.command("queue update", &[], &[("--group", self.group.to_string())])
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let policy = self.changes.applied_to(group_page::load_queue(request).await?.policy)?;
        let changes = self.changes.settings.clone();
        let update = UpdateQueue { group: self.group.clone(), topics: Vec::new(), policy, changes };
        let updated = request.broker.update_queue_group(&request.context, update).await?;
        Ok(Outcome {
            message: format!("Updated queue {}", self.group),
            warnings: updated.warnings.into_iter().map(|warning| warning.message).collect(),
            next: group_page::url(DETAIL, &self.group),
        })
    }
}
