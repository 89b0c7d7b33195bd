//! Checks whether nodes can stop without making data unavailable.

use crate::error::Error;
use crate::node_page::{self, CAN_STOP, LIST, NODE};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Page, Tone};
use maud::{Render, html};

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let nodes = node_page::selected(&request.params)?;
    let check = request.broker.check_stop(&request.context, &nodes).await?;
    let (ids, names) = (node_page::format_ids(&nodes), node_page::names(&nodes));
    let verdict = if check.shards == 0 {
        let text = "Every partition, every coordinator and the controller keep a caught-up majority.";
        ui::notice(Tone::Good, &format!("It is safe to stop {names}"), text)
    } else {
        let omitted = check.shards.saturating_sub(check.reasons.len() as u64);
        let reasons = html! {
            ul {
                @for reason in &check.reasons { li { (ui::text(reason)) } }
                @if omitted > 0 { li { "and " (ui::number(omitted)) " more" } }
            }
        };
        ui::notice(Tone::Danger, &format!("It is not safe to stop {names}"), reasons)
    };
    let body = html! {
        (ui::toolbar(CAN_STOP, ui::field(NODE, "Nodes, such as 2,3").value(&ids).required().render()))
        (ui::panel("Result", verdict).footer(ui::command(&format!("flotilla node can-stop {ids}"))))
    };
    let summary = "The check reserves nothing, so repeat it before each stop.";
    Ok(Page::new("Stop check", body).crumb("Nodes", LIST).summary(summary).into())
}
