//! The action that deletes a queue with its topic and its dead letters.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP, QUEUES};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_types::{GroupId, shell};
use maud::{Markup, html};

const FORCE: &str = "force";

pub(super) struct Delete {
    group: GroupId,
    force: bool,
}

impl Action for Delete {
    const PATH: &'static str = group_page::DELETE_QUEUE;
    const TITLE: &'static str = "Delete queue";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        let choices = [("false", "Refuse the deletion"), ("true", "Force the deletion")];
        let current = request.params.text(FORCE).unwrap_or("false");
        std::future::ready(Ok(Some(ui::select(FORCE, "If it has workers or schedules", &choices, current))))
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
        shell::command(
            "queue delete",
            &[self.group.as_str()],
            self.force.then_some(("--force", None)).as_slice(),
        )
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let plan = request.broker.delete_queue(&request.context, &self.group, self.force, true).await?;
        Ok(html! {
            p { "The queue's policy and the state of its jobs are deleted. This cannot be undone." }
            @for topic in &plan.deleted { p { "Topic " code { (topic.as_str()) } " is deleted with its records and schedules." } }
            @for (topic, why) in &plan.kept { p { "Topic " code { (topic.as_str()) } " is kept, because " (ui::text(why)) "." } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let deleted = request.broker.delete_queue(&request.context, &self.group, self.force, false).await?;
        Ok(Outcome {
            message: format!("Deleted queue {}", self.group),
            warnings: deleted
                .kept
                .iter()
                .map(|(topic, why)| format!("Topic {topic} is kept, because {why}."))
                .collect(),
            next: Url::new(QUEUES),
        })
    }
}
