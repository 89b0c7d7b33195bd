//! The balancer's settings, and the actions that change them.

use super::moves;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::node_page::LIST;
use crate::params::Params;
use crate::request::Request;
use crate::ui::{self, Tone};
use crate::url::Url;
use flotilla_broker::membership::{BalancerStatus, UpdateBalancer};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::format::elapsed;
use flotilla_types::plural::counted;
use maud::{Markup, Render, html};

const NAME: &str = "balancer";
const RATE: &str = "rate";

pub(super) fn panel(status: &BalancerStatus, may_alter: bool) -> Markup {
    let state = match (status.is_enabled, status.paused_for) {
        (false, _) => ui::badge(Tone::Neutral, "Off"),
        (true, Some(left)) => {
            ui::badge(Tone::Info, &format!("Paused for {}", elapsed(left.as_nanos() as i128)))
        }
        (true, None) => ui::badge(Tone::Good, "On"),
    };
    let body = ui::properties(html! {
        (ui::property("State", state))
        (ui::property("Move rate per node", rate(status.bytes_per_second)))
    });
    let actions = html! {
        @if may_alter {
            (ui::link_button(Rebalance::TITLE, Rebalance::PATH))
            a.button href=(Url::new(SetRate::PATH).with(RATE, ByteSize(status.bytes_per_second))) { "Set rate" }
            @if status.is_enabled { (ui::link_button("Switch off", Stop::PATH)) }
        }
    };
    ui::panel("Balancer", body).actions(actions).footer(ui::command("flotilla cluster balance")).render()
}

/// Switches the balancer on, which also ends a pause.
pub(super) struct Rebalance;

impl Action for Rebalance {
    const PATH: &'static str = "/console/nodes/rebalance";
    const TITLE: &'static str = "Rebalance";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = true;
    const REQUIRES_NAME: bool = false;

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(_: &Params) -> Result<Self, Error> {
        Ok(Self)
    }

    fn name(&self) -> String {
        NAME.to_owned()
    }

    fn command(&self) -> String {
        "flotilla cluster balance on".to_owned()
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let preview = UpdateBalancer { enabled: Some(true), bytes_per_second: None, validate_only: true };
        let plan = request.broker.update_balancer(&request.context, preview).await?;
        Ok(html! {
            p {
                @if plan.status.is_active() { "The balancer is already on. " } @else { "The balancer is switched on and stays on. " }
                "It currently plans " (counted(plan.moves.len(), "move")) "."
            }
            @if !plan.moves.is_empty() { (moves::planned(&plan.moves)) }
            @for warning in &plan.warnings { p { (ui::text(warning)) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        update(request, Some(true), None, "The balancer is now on".to_owned()).await
    }
}

pub(super) struct Stop;

impl Action for Stop {
    const PATH: &'static str = "/console/nodes/balancer-off";
    const TITLE: &'static str = "Switch balancer off";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(_: &Request) -> Result<Option<Markup>, Error> {
        Ok(Some(html! {
            p { "The balancer starts no further moves, even if a node is down or its disk is full. Running moves and drains continue." }
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(_: &Params) -> Result<Self, Error> {
        Ok(Self)
    }

    fn name(&self) -> String {
        NAME.to_owned()
    }

    fn command(&self) -> String {
        "flotilla cluster balance off".to_owned()
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        update(request, Some(false), None, "The balancer is now off".to_owned()).await
    }
}

pub(super) struct SetRate {
    bytes_per_second: u64,
}

impl Action for SetRate {
    const PATH: &'static str = "/console/nodes/move-rate";
    const TITLE: &'static str = "Set move rate";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let hint = "Bytes per second that each node receives for moves and healing, such as 200MiB. 0 means no limit.";
        let value = request.params.text(RATE).unwrap_or_default();
        Ok(Some(ui::field(RATE, "Rate").value(value).hint(hint).required().autofocus().render()))
    }

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { bytes_per_second: params.required_with(RATE, flotilla_input::rate::bytes)? })
    }

    fn name(&self) -> String {
        NAME.to_owned()
    }

    fn command(&self) -> String {
        format!("flotilla cluster balance --rate {}", ByteSize(self.bytes_per_second))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let message = format!("The move rate is now {}", rate(self.bytes_per_second));
        update(request, None, Some(self.bytes_per_second), message).await
    }
}

async fn update(
    request: &Request,
    enabled: Option<bool>,
    bytes_per_second: Option<u64>,
    message: String,
) -> Result<Outcome, Error> {
    let update = UpdateBalancer { enabled, bytes_per_second, validate_only: false };
    let plan = request.broker.update_balancer(&request.context, update).await?;
    Ok(Outcome { message, warnings: plan.warnings, next: Url::new(LIST) })
}

fn rate(bytes_per_second: u64) -> String {
    if bytes_per_second == 0 { "unlimited".to_owned() } else { format!("{}/s", ByteSize(bytes_per_second)) }
}
