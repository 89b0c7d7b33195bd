//! The action that cancels jobs of a queue group.

use super::selector;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::queue::{CancelPage, Cancelled, JobSelection};
use flotilla_types::plural::counted;
use maud::{Markup, html};

const NO_MATCH: &str = "No unsettled job matches";

pub(super) struct CancelRecords(JobSelection);

impl Action for CancelRecords {
    const PATH: &'static str = group_page::CANCEL;
    const TITLE: &'static str = "Cancel jobs";
    const TARGET: &'static [&'static str] = &[GROUP];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let fields = selector::action_fields(request).await?;
        Ok(Some(html! {
            p { "Select jobs in one of four ways. The group settles them without a delivery or a dead letter." }
            div.fields { (fields) }
        }))
    }

    fn back(params: &Params) -> Url {
        group_page::back(params, DETAIL)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        selector::parse_selection(params).map(Self)
    }

    fn name(&self) -> String {
        self.0.group.to_string()
    }

    fn command(&self) -> String {
        selector::command("queue cancel", &self.0, &[])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let found = self.all_pages(request, true).await?;
        Ok(html! {
            @if found.counts == Cancelled::default() { p { (NO_MATCH) "." } }
            @else { p { "This cancels " (counted(ui::number(found.counts.cancelled), "job")) ", and any that match by then." } }
            @for warning in warnings(&found) { p { (warning) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let found = self.all_pages(request, false).await?;
        let message =
            format!("Cancelled {} of group {}", counted(found.counts.cancelled, "job"), self.0.group);
        let no_match = (found.counts == Cancelled::default()).then(|| NO_MATCH.to_owned());
        Ok(Outcome {
            message,
            warnings: warnings(&found).chain(no_match).collect(),
            next: group_page::url(DETAIL, &self.0.group),
        })
    }
}

impl CancelRecords {
    async fn all_pages(&self, request: &Request, validate_only: bool) -> Result<CancelPage, Error> {
        let mut jobs = JobSelection { validate_only, ..self.0.clone() };
        let mut total = CancelPage::default();
        loop {
            let page = request.broker.cancel_records(&request.context, &jobs).await?;
            total.counts.add(page.counts);
            if page.next_page_token.is_empty() {
                return Ok(total);
            }
            jobs.page_token = page.next_page_token;
        }
    }
}

fn warnings(found: &CancelPage) -> impl Iterator<Item = String> + use<> {
    let reasons = [
        (found.counts.leased, "held by a worker", true),
        (found.counts.pending_commit, "settled in an open transaction", true),
        (found.counts.archiving, "on the way to the dead letters", false),
    ];
    reasons.into_iter().filter(|(count, ..)| *count > 0).map(|(count, reason, is_covered)| {
        let records = counted(count, "job");
        if is_covered {
            format!("{records} {reason} may still finish, but will not be delivered again.")
        } else {
            format!("Cannot cancel {records} {reason}.")
        }
    })
}
