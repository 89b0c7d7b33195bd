//! The members of the cluster with their state and load.

use crate::error::Error;
use crate::node_page::{self, DETAIL};
use crate::ui::{self, Column, Tone};
use flotilla_broker::health::{DISK, Health, LEADERS};
use flotilla_broker::membership::{ControllerRole, NodeDescription, NodeStatus};
use flotilla_broker::monitor::ClusterStatus;
use flotilla_types::NodeId;
use flotilla_types::format::size;
use maud::{Markup, Render, html};

/// The used share of a disk from which its meter is highlighted while the disk check fails.
const DISK_WARNING: f64 = 0.85;
const COLUMNS: [Column; 9] = [
    Column::text("Node"),
    Column::text("State"),
    Column::text("Address"),
    Column::text("Version"),
    Column::text("Rack"),
    Column::number("Leaders"),
    Column::number("Replicas"),
    Column::number("Data"),
    Column::text("Disk"),
];

pub(crate) fn panel(status: &ClusterStatus, own: NodeId) -> Markup {
    let body = match &status.nodes {
        Ok(nodes) => {
            let members = nodes.iter().filter(|node| node.controller.is_some());
            ui::table("Nodes", &COLUMNS, html! { @for node in members { (row(node, own, &status.health)) } })
        }
        Err(error) => Error::of_read(error).render(),
    };
    ui::panel("Nodes", body)
        .note("Counts include coordinators")
        .footer(ui::command("flotilla cluster nodes"))
        .render()
}

pub(crate) fn online(nodes: &[NodeDescription]) -> Markup {
    let members = || nodes.iter().filter(|node| node.controller.is_some());
    let (online, total) = (members().filter(|node| node.is_online).count(), members().count());
    let tone = if online == total { Tone::Neutral } else { Tone::Warning };
    ui::stat("Nodes online", online).unit(&format!("of {total}")).tone(tone).render()
}

fn row(node: &NodeDescription, own: NodeId, health: &Health) -> Markup {
    html! {
        tr data-key=(node.node.get()) {
            th scope="row" {
                span.inline { a href=(node_page::url(DETAIL, node.node)) { "Node " (node.node.get()) } (tags(node, own)) }
            }
            td { span.inline { (state(node)) } }
            td.muted { (optional(&node.client)) }
            td { (optional(&node.version)) }
            td { (optional(&node.rack)) }
            td.number { (leaders(node)) }
            td.number { (ui::number(node.replicas)) }
            td.number { (data(node, health)) }
            td { (disk(node, health)) }
        }
    }
}

pub(super) fn optional(text: &str) -> Markup {
    if text.is_empty() { ui::missing() } else { ui::text(text) }
}

pub(super) fn tags(node: &NodeDescription, own: NodeId) -> Markup {
    html! {
        @if node.controller == Some(ControllerRole::Leader) { (ui::tag("controller")) }
        @if node.node == own { (ui::tag("this node")) }
    }
}

pub(super) fn leaders(node: &NodeDescription) -> Markup {
    html! { @if node.disk.is_some() { (ui::number(node.leaders)) } @else { (ui::missing()) } }
}

/// Only a partition's leader reports its size.
pub(super) fn data(node: &NodeDescription, health: &Health) -> Markup {
    html! { @if node.disk.is_some() && !health.fails(LEADERS) { (size(node.bytes)) } @else { (ui::missing()) } }
}

pub(super) fn state(node: &NodeDescription) -> Markup {
    let (tone, connection) = match (node.is_online, node.disk) {
        (true, Some(_)) => (Tone::Good, "Online"),
        (true, None) => (Tone::Warning, "Not responding"),
        (false, _) => (Tone::Danger, "Offline"),
    };
    let phase = match node.status {
        NodeStatus::Approved => return ui::badge(Tone::Info, "Approved"),
        NodeStatus::Removed => return ui::badge(Tone::Neutral, "Removed"),
        NodeStatus::Healing => Some("Healing"),
        NodeStatus::Draining => Some("Draining"),
        NodeStatus::Drained => Some("Drained"),
        NodeStatus::Removing => Some("Removing"),
        _ => None,
    };
    html! { (ui::badge(tone, connection)) @if let Some(phase) = phase { (ui::badge(Tone::Info, phase)) } }
}

pub(super) fn disk(node: &NodeDescription, health: &Health) -> Markup {
    let Some((free, total @ 1..)) = node.disk else { return ui::missing() };
    let used = 1.0 - free as f64 / total as f64;
    let tone = if health.fails(DISK) && used >= DISK_WARNING { Tone::Warning } else { Tone::Neutral };
    ui::meter(&format!("Disk usage of node {}", node.node), used, tone, format!("{} free", size(free)))
}
