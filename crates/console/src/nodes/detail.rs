//! One node: its state, the moves to and from it, and its partitions.

use super::membership::{Approve, CancelDrain, Drain, Remove};
use super::{members, moves, replicas, upgrade};
use crate::action::Action;
use crate::error::Error;
use crate::node_page::{self, CAN_STOP, LIST, NODE};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Page, Tone};
use flotilla_broker::health::Health;
use flotilla_broker::membership::{ControllerRole, Features, MoveList, NodeDescription, NodeStatus};
use flotilla_types::format::size;
use flotilla_types::{NodeId, Reason};
use maud::{Markup, html};

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let Request { broker, context, params, .. } = request;
    let id = params.required_with(NODE, node_page::parse_id)?;
    let (status, states) =
        futures::future::join(broker.cluster_status(context), broker.topic_states(context)).await;
    let (status, states, features) = (status?, states?, broker.feature_levels(context)?);
    let node = status.nodes.clone()?.into_iter().find(|node| node.node == id);
    let node = node.ok_or_else(|| Error::new(Reason::NotFound, format!("node {id} does not exist")))?;
    let (is_member, may_alter) = (node.controller.is_some(), node_page::may_alter(request));
    let summary = html! {
        (guidance(&node))
        @if is_member { (figures(&node, &status.health)) (properties(&node, &status.health, &features)) }
        @if let Ok(list) = &status.moves { (own_moves(list, id, may_alter)) }
    };
    // Also for a node that is not a member, because live updates stop if a region disappears.
    let partitions = replicas::section(request, id, &states)?;
    Ok(Page::new(format!("Node {id}"), html! { (ui::live("node", summary)) (partitions) })
        .crumb("Nodes", LIST)
        .status(html! { (members::state(&node)) (members::tags(&node, broker.node())) })
        .actions(ui::live("node-actions", actions(&node, may_alter)))
        .into())
}

fn actions(node: &NodeDescription, may_alter: bool) -> Markup {
    let (cancel, remove) = (("Cancel drain", CancelDrain::PATH), ("Remove", Remove::PATH));
    let offered = match node.status {
        _ if !may_alter => Vec::new(),
        NodeStatus::Active | NodeStatus::Healing => vec![("Drain", Drain::PATH), remove],
        NodeStatus::Draining | NodeStatus::Drained => vec![cancel, remove],
        NodeStatus::Removing => vec![cancel],
        NodeStatus::Removed => vec![("Approve", Approve::PATH)],
        _ => Vec::new(),
    };
    html! {
        div.inline {
            @if node.controller.is_some() { a.button href=(node_page::url(CAN_STOP, node.node)) { "Stop check" } }
            @for (label, path) in offered { a.button href=(node_page::url(path, node.node)) { (label) } }
        }
    }
}

fn guidance(node: &NodeDescription) -> Markup {
    let (tone, title, text) = match node.status {
        NodeStatus::Approved => (
            Tone::Info,
            "This node may join",
            "Start it with the peer address of a member in its join setting.",
        ),
        NodeStatus::Removed => {
            (Tone::Info, "This node is no longer a member", "Stop its process if it is still running.")
        }
        NodeStatus::Removing => (
            Tone::Info,
            "This node is being removed",
            "It leaves the cluster when all of its replicas have moved.",
        ),
        _ if !node.is_online => (
            Tone::Danger,
            "This node is unreachable",
            "Start it, or remove it if it will not return. If it is running, the overview shows the cause.",
        ),
        NodeStatus::Draining => {
            (Tone::Info, "This node is draining", "Its replicas are moving to other nodes.")
        }
        NodeStatus::Drained => {
            (Tone::Info, "This node is drained", "It receives no replicas until the drain is cancelled.")
        }
        NodeStatus::Healing => {
            (Tone::Info, "This node is healing", "It is rebuilding replicas from its peers.")
        }
        _ => return Markup::default(),
    };
    ui::notice(tone, title, text)
}

fn figures(node: &NodeDescription, health: &Health) -> Markup {
    ui::stats(html! {
        (ui::stat("Leaders", members::leaders(node)).detail("including coordinators"))
        (ui::stat("Replicas", ui::number(node.replicas)).detail("including coordinators"))
        (ui::stat("Data", members::data(node, health)).detail("in partitions"))
        @if let Some((free, total)) = node.disk { (ui::stat("Free space", size(free)).detail(format!("of {}", size(total)))) }
    })
}

fn properties(node: &NodeDescription, health: &Health, features: &Features) -> Markup {
    let role = match node.controller {
        Some(ControllerRole::Leader) => "Leader",
        Some(ControllerRole::Voter) => "Voter",
        _ => "Learner",
    };
    let support = features.nodes.iter().find(|support| support.node == node.node);
    let host = ui::properties(html! {
        (ui::property("Client address", members::optional(&node.client)))
        (ui::property("Peer address", members::optional(&node.peer)))
        (ui::property("Rack or zone", members::optional(&node.rack)))
        (ui::property("Disk", members::disk(node, health)))
    });
    let software = ui::properties(html! {
        (ui::property("Version", members::optional(&node.version)))
        (ui::property("Cluster feature level", features.level.to_string()))
        (ui::property("Supports", support.map_or_else(ui::missing, |support| upgrade::supported(*support, features))))
        (ui::property("Controller role", role))
    });
    ui::columns(html! { (ui::panel("Host", host)) (ui::panel("Server", software)) })
}

/// The moves in which the node gains or loses a replica.
fn own_moves(all: &MoveList, node: NodeId, may_cancel: bool) -> Markup {
    let mut own = all.clone();
    own.moves.retain(|shard| shard.from.contains(&node) != shard.to.contains(&node));
    own.total = own.moves.len() as u64;
    own.remaining_bytes = own.moves.iter().map(|shard| shard.bytes.saturating_sub(shard.copied_bytes)).sum();
    let listed = all.moves.len() as u64;
    html! {
        @if own.total > 0 { (moves::panel(Ok(&own), may_cancel)) }
        @if all.total > listed {
            p.detail { "This page covers the first " (ui::number(listed)) " of the cluster's " (ui::number(all.total)) " moves." }
        }
    }
}
