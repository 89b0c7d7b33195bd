//! All nodes, with the moves, the balancer and the feature level.

use super::membership::Approve;
use super::{balancer, members, moves, upgrade};
use crate::action::Action;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Column, Page};
use crate::{node_page, partial};
use flotilla_broker::membership::NodeDescription;
use flotilla_types::format::size;
use maud::{Markup, Render, html};

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let Request { broker, context, .. } = request;
    let status = broker.cluster_status(context).await?;
    let (nodes, features) = (status.nodes.clone()?, broker.feature_levels(context)?);
    let may_alter = node_page::may_alter(request);
    let body = html! {
        (figures(&nodes))
        (members::panel(&status, broker.node()))
        (moves::panel(status.moves.as_ref(), may_alter))
        (ui::columns(html! {
            @if let Ok(list) = &status.moves { (balancer::panel(&list.balancer, may_alter)) }
            (upgrade::panel(&features, may_alter))
        }))
        (non_members(request, &nodes))
    };
    let actions = html! { @if may_alter { (ui::link_button(Approve::TITLE, Approve::PATH)) } };
    Ok(Page::new("Nodes", ui::live("nodes", body)).actions(actions).into())
}

fn figures(nodes: &[NodeDescription]) -> Markup {
    let total = |value: fn(&NodeDescription) -> u64| nodes.iter().map(value).sum::<u64>();
    let is_partial = nodes.iter().any(|node| node.controller.is_some() && node.disk.is_none());
    let fullest = nodes.iter().filter_map(|node| Some((node.disk?.0, node.node))).min();
    ui::stats(html! {
        (members::online(nodes))
        (ui::stat("Replicas", ui::number(total(|node| node.replicas))))
        (ui::stat("Data in all replicas", partial::amount(total(|node| node.bytes), is_partial, size)))
        @if let Some((free, node)) = fullest { (ui::stat("Least free space", size(free)).unit(&format!("node {node}"))) }
    })
}

fn non_members(request: &Request, nodes: &[NodeDescription]) -> Markup {
    let others: Vec<_> = nodes.iter().filter(|node| node.controller.is_none()).collect();
    if others.is_empty() {
        return Markup::default();
    }
    let rows = html! {
        @for node in others {
            tr data-key=(node.node.get()) {
                th scope="row" { (node_page::link(request, node.node)) }
                td { (members::state(node)) }
                td.muted { (members::optional(&node.client)) }
            }
        }
    };
    let (title, columns) = ("Approved or removed", ["Node", "State", "Last address"].map(Column::text));
    ui::panel(title, ui::table(title, &columns, rows)).render()
}
