//! The paths of the pages about nodes, and the links to them.

use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page;
use crate::ui::Column;
use crate::url::Url;
use flotilla_broker::partitions::PartitionState;
use flotilla_types::{NodeId, Permission, Resource};
use maud::{Markup, html};
use std::collections::BTreeSet;

/// The parameter with a node's id. Some pages accept a list.
pub(crate) const NODE: &str = "node";

pub(crate) const LIST: &str = "/console/nodes";
pub(crate) const DETAIL: &str = "/console/nodes/node";
pub(crate) const CAN_STOP: &str = "/console/nodes/can-stop";
pub(crate) const TRANSFER: &str = "/console/nodes/transfer-leader";
pub(crate) const MOVE: &str = "/console/nodes/move";

pub(crate) fn url(path: &'static str, node: NodeId) -> Url {
    Url::new(path).with(NODE, node)
}

/// Whether to offer actions. The broker authorizes them itself.
pub(crate) fn may_alter(request: &Request) -> bool {
    !request.is_read_only && request.broker.may_alter_cluster(&request.context)
}

/// Plain text if the user may not view nodes.
pub(crate) fn link(request: &Request, node: NodeId) -> Markup {
    let may_view = request.broker.may(&request.context, Permission::Describe, &Resource::CLUSTER);
    let name = format!("Node {node}");
    html! { @if may_view { a href=(url(DETAIL, node)) { (name) } } @else { (name) } }
}

/// The last column of a table of partitions.
pub(crate) fn action_column(request: &Request) -> Option<Column> {
    may_alter(request).then(|| Column::number("Actions"))
}

pub(crate) fn action_cell(request: &Request, state: &PartitionState) -> Markup {
    let name = format!("{}/{}", state.topic, state.partition);
    let url = |path| topic_page::url(path, &state.topic).with("partition", state.partition);
    html! {
        @if may_alter(request) {
            td.number.row-actions {
                @if state.replicas.len() > 1 {
                    a href=(url(TRANSFER)) aria-label={ "Transfer the leadership of " (name) } { "Transfer" }
                }
                a href=(url(MOVE)) aria-label={ "Move " (name) } { "Move" }
            }
        }
    }
}

pub(crate) fn parse_id(text: &str) -> Result<NodeId, String> {
    match text.trim().parse::<i32>() {
        Ok(id @ 1..) => Ok(NodeId(id.unsigned_abs())),
        _ => Err(format!("expected a node ID from 1 to {}", i32::MAX)),
    }
}

/// Ids that are separated by commas or spaces, in their order.
pub(crate) fn parse_ids(text: &str) -> Result<Vec<NodeId>, String> {
    let ids: Vec<NodeId> =
        text.split([',', ' ']).filter(|word| !word.is_empty()).map(parse_id).collect::<Result<_, _>>()?;
    if ids.is_empty() { Err("expected node IDs, such as 4,5".to_owned()) } else { Ok(ids) }
}

/// The nodes in the parameter [`NODE`].
pub(crate) fn selected(params: &Params) -> Result<BTreeSet<NodeId>, Error> {
    Ok(params.required_with(NODE, parse_ids)?.into_iter().collect())
}

/// `4,5`, as in a command.
pub(crate) fn format_ids<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// `node 4` or `nodes 4, 5`.
pub(crate) fn names<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    let names: Vec<String> = ids.into_iter().map(ToString::to_string).collect();
    match names.as_slice() {
        [] => "other nodes".to_owned(),
        [only] => format!("node {only}"),
        _ => format!("nodes {}", names.join(", ")),
    }
}
