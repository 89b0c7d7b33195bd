//! Explanations of why the overview is empty or incomplete, and what to do about it.

use crate::access;
use crate::ui::{self, Tone};
use flotilla_broker::routes::Routes;
use flotilla_types::{NodeId, shell};
use maud::{Markup, Render, html};

pub(super) fn first_steps(routes: &Routes, node: NodeId) -> Markup {
    let endpoint = routes.nodes.get(&node).map(|node| shell::word(&node.client));
    let body = html! {
        ol.first-steps {
            @if let Some(endpoint) = endpoint {
                li { "Connect the CLI" (ui::command(&format!("export FLOTILLA_ENDPOINTS={endpoint}"))) }
            }
            li { "Create a topic" (ui::command("flotilla topic create orders")) }
            li { "Produce a record" (ui::command("echo hello | flotilla produce orders")) }
            li { "Consume it in a group" (ui::command("flotilla consume orders --group billing")) }
        }
        p.detail { "For a secured cluster, also set " code { "FLOTILLA_CAFILE" } " and " code { "FLOTILLA_TOKEN" } "." }
    };
    ui::panel("First steps", body).note("This cluster has no topics yet").render()
}

pub(super) fn restricted(principal: &str) -> Markup {
    let body = html! {
        p { "They require the permission to describe the cluster. An administrator can grant it:" }
        (ui::command(&shell::command("access grant", &[principal, "describe", "cluster"], &[])))
        p { a href=(access::OWN) { "Show your permissions" } }
    };
    ui::notice(Tone::Info, "Health, traffic, nodes and replica moves are hidden", body)
}
