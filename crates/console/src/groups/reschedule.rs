//! The action that changes the due time of jobs.

use super::selector;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, GROUP, JOBS};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::queue::{Due, JobSelection, ReschedulePage};
use flotilla_types::duration;
use flotilla_types::plural::counted;
use maud::{Markup, html};
use std::time::Duration;

const DELAY: &str = "delay";

pub(super) struct Reschedule {
    jobs: JobSelection,
    delay: Duration,
}

impl Action for Reschedule {
    const PATH: &'static str = group_page::RESCHEDULE;
    const TITLE: &'static str = "Reschedule jobs";
    const TARGET: &'static [&'static str] = &[GROUP];
    // The former due times cannot be restored.
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let fields = selector::action_fields(request).await?;
        let delay =
            ui::field(DELAY, "Delay").value(request.params.text(DELAY).unwrap_or_default()).required();
        Ok(Some(html! {
            p { "Select jobs in one of four ways. The delay starts now, and replaces their delivery time or backoff." }
            div.fields { (fields) (delay.hint(html! { "Such as " code { "2h" } ", or " code { "0s" } " to run them now" })) }
        }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, JOBS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            jobs: selector::parse_selection(params)?,
            delay: params.required_with(DELAY, duration::parse)?,
        })
    }

    fn name(&self) -> String {
        self.jobs.group.to_string()
    }

    fn command(&self) -> String {
        let delay = duration::format(self.delay);
        selector::command("queue reschedule", &self.jobs, &[("--delay", Some(delay.as_str()))])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let found = self.all_pages(request, true).await?;
        Ok(html! {
            p { "This reschedules " (counted(ui::number(found.rescheduled), "job")) ", and any that match by then." }
            @if let Some(warning) = warning(&found) { p { (warning) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let found = self.all_pages(request, false).await?;
        Ok(Outcome {
            message: format!(
                "Rescheduled {} of group {}",
                counted(found.rescheduled, "job"),
                self.jobs.group
            ),
            warnings: warning(&found).into_iter().collect(),
            next: selector::list_url(&self.jobs),
        })
    }
}

impl Reschedule {
    async fn all_pages(&self, request: &Request, validate_only: bool) -> Result<ReschedulePage, Error> {
        let mut jobs = JobSelection { validate_only, ..self.jobs.clone() };
        let mut total = ReschedulePage::default();
        loop {
            let page =
                request.broker.reschedule_jobs(&request.context, &jobs, Due::After(self.delay)).await?;
            total.rescheduled += page.rescheduled;
            total.leased += page.leased;
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            jobs.page_token = page.next_page_token;
        }
    }
}

fn warning(found: &ReschedulePage) -> Option<String> {
    match (found.rescheduled, found.leased) {
        (0, 0) => Some("No unsettled job matches.".to_owned()),
        (_, 0) => None,
        (_, leased) => Some(format!("Cannot reschedule {} held by a worker.", counted(leased, "job"))),
    }
}
