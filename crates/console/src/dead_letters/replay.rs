//! The action that delivers dead letters again.

use super::plan::{DryRun, Plan};
use super::run::finish;
use super::selection::{PARAMS, REPLAY, Selection};
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::queue::ReplayTo;
use flotilla_types::Rate;
use maud::{Markup, html};

const TO: &str = "to";
const RATE: &str = "rate";

pub(super) struct Replay {
    selection: Selection,
    plan: Plan,
    to: ReplayTo,
    rate: Option<Rate>,
}

impl Action for Replay {
    const PATH: &'static str = REPLAY;
    const TITLE: &'static str = "Replay dead letters";
    const TARGET: &'static [&'static str] = PARAMS;
    const IS_DESTRUCTIVE: bool = true;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(Selection::parse(&request.params).map(|_| Some(form(&request.params))))
    }

    fn back(params: &Params) -> Url {
        Selection::back(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            selection: Selection::parse(params)?,
            plan: Plan::parse(params)?,
            to: params.choice(TO, &[("group", ReplayTo::Group), ("topic", ReplayTo::Topic)])?,
            rate: params.optional_with(RATE, |text| text.trim().parse::<Rate>())?,
        })
    }

    fn name(&self) -> String {
        self.selection.group.to_string()
    }

    fn command(&self) -> String {
        let rate = self.rate.map(|rate| rate.to_string());
        let mut options = Vec::new();
        options.extend((self.to == ReplayTo::Topic).then_some(("--republish", None)));
        options.extend(rate.as_deref().map(|rate| ("--rate", Some(rate))));
        self.selection.command("replay", &options)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let consequence = match self.to {
            ReplayTo::Group => "Only this group receives each record again, starting at the first attempt.",
            ReplayTo::Topic => "Each record is appended to the topic, so every group receives it again.",
        };
        let found = DryRun::load(request, &self.selection).await?;
        let failing = found.unreplayable(request, &self.selection.topic, self.to).await;
        Ok(html! {
            (found.describe(&self.selection, "replays", consequence))
            @if failing > 0 {
                p {
                    b { (ui::number(failing)) " will fail" } " because the original record was deleted."
                    @if self.to == ReplayTo::Group { " A dead letter with a copy can be republished instead." }
                }
            }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let letters = self.plan.verify(request, &self.selection).await?;
        let run =
            request.broker.replay_dead_letters(&request.context, letters, self.to, self.rate, false).await?;
        finish(request, &self.selection, &self.plan, run, "Replayed").await
    }
}

fn form(params: &Params) -> Markup {
    let destinations = [("group", "Redeliver to this group"), ("topic", "Republish to the topic")];
    let rate = ui::field(RATE, "Rate limit").value(params.text(RATE).unwrap_or_default());
    html! {
        div.fields {
            (ui::select(TO, "Destination", &destinations, params.text(TO).unwrap_or("group")))
            (rate.placeholder("Unlimited").hint(html! { "Such as " code { "50/s" } }))
        }
    }
}
