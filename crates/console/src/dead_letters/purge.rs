//! The action that deletes dead letters.

use super::plan::{DryRun, Plan};
use super::run::finish;
use super::selection::{PARAMS, PURGE, Selection};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::url::Url;
use maud::Markup;

pub(super) struct Purge {
    selection: Selection,
    plan: Plan,
}

impl Action for Purge {
    const PATH: &'static str = PURGE;
    const TITLE: &'static str = "Purge dead letters";
    const TARGET: &'static [&'static str] = PARAMS;
    const IS_DESTRUCTIVE: bool = true;

    fn back(params: &Params) -> Url {
        Selection::back(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { selection: Selection::parse(params)?, plan: Plan::parse(params)? })
    }

    fn name(&self) -> String {
        self.selection.group.to_string()
    }

    fn command(&self) -> String {
        self.selection.command("purge", &[])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let found = DryRun::load(request, &self.selection).await?;
        Ok(found.describe(&self.selection, "deletes", "It cannot be undone."))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let letters = self.plan.verify(request, &self.selection).await?;
        let run = request.broker.purge_dead_letters(&request.context, letters, false).await?;
        finish(request, &self.selection, &self.plan, run, "Purged").await
    }
}
