//! The actions that delete a group, and a queue with its topic and its dead letters.

use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::{Change, ChangeResult};
use flotilla_types::{GroupId, shell};
use maud::{Markup, html};

const FORCE: &str = "force";

pub(super) type Delete = Deletion<false>;
pub(crate) type DeleteQueue = Deletion<true>;

pub(crate) struct Deletion<const IS_QUEUE: bool> {
    group: GroupId,
    force: bool,
}

impl<const IS_QUEUE: bool> Deletion<IS_QUEUE> {
    const NOUN: &str = if IS_QUEUE { "queue" } else { "group" };

    fn deletion(&self) -> Change {
        let (group, force) = (self.group.clone(), self.force);
        if IS_QUEUE { Change::DeleteQueue { group, force } } else { Change::DeleteGroup { group, force } }
    }
}

impl<const IS_QUEUE: bool> Action for Deletion<IS_QUEUE> {
    const PATH: &'static str = if IS_QUEUE { group_page::DELETE_QUEUE } else { group_page::DELETE };
    const TITLE: &'static str = if IS_QUEUE { "Delete queue" } else { "Delete group" };
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        if !IS_QUEUE {
            group_page::load(request).await?;
        }
        let label = if IS_QUEUE { "If it has workers or schedules" } else { "If it has members or workers" };
        let choices = [("false", "Refuse the deletion"), ("true", "Force the deletion")];
        Ok(Some(ui::select(FORCE, label, &choices, request.params.text(FORCE).unwrap_or("false"))))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { group: group_page::id(params)?, force: params.optional(FORCE)?.unwrap_or(false) })
    }

    fn name(&self) -> String {
        self.group.to_string()
    }

    fn command(&self) -> String {
        let force = self.force.then_some(("--force", None));
        shell::command(&format!("{} delete", Self::NOUN), &[self.group.as_str()], force.as_slice())
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (effects, result) = effects::review(request, self.deletion()).await?;
        Ok(html! { (effects) @for topic in kept_topics(result) { p { (ui::text(&topic)) } } })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let warnings = kept_topics(effects::apply(request, self.deletion()).await?);
        let next = Url::new(if IS_QUEUE { group_page::QUEUES } else { group_page::LIST });
        Ok(Outcome { message: format!("Deleted {} {}", Self::NOUN, self.group), warnings, next })
    }
}

fn kept_topics(result: ChangeResult) -> Vec<String> {
    let ChangeResult::DeletedQueue(deleted) = result else { return Vec::new() };
    deleted.kept.iter().map(|(topic, why)| format!("Topic {topic} is kept, because {why}.")).collect()
}
