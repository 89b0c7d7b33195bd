//! The actions that approve, drain and remove nodes.

use super::members;
use crate::action::{self, Action, Outcome};
use crate::error::Error;
use crate::node_page::{self, DETAIL, LIST, NODE};
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::membership::{ChangeNodes, NodeAction, NodePlan};
use flotilla_types::NodeId;
use flotilla_types::plural::counted_as;
use http::StatusCode;
use maud::{Markup, html};
use std::collections::BTreeSet;

pub(super) type Approve = Change<0>;
pub(super) type Drain = Change<1>;
pub(super) type CancelDrain = Change<2>;
pub(super) type Remove = Change<3>;

struct Kind {
    action: NodeAction,
    path: &'static str,
    title: &'static str,
    description: &'static str,
    /// Precedes the ids.
    command: &'static str,
    /// Precedes the names of the nodes.
    result: &'static str,
}

const KINDS: [Kind; 4] = [
    Kind {
        action: NodeAction::Approve,
        path: "/console/nodes/approve",
        title: "Approve node",
        description: "A node needs approval if broker.join_listed_only is set, or if it was removed and still has its \
                      data directory. Other nodes join when they start.",
        command: "flotilla node add",
        result: "Approved",
    },
    Kind {
        action: NodeAction::Drain,
        path: "/console/nodes/drain",
        title: "Drain nodes",
        description: "All replicas move to other nodes. The nodes remain members, and receive no replicas until the \
                      drain is cancelled.",
        command: "flotilla node drain",
        result: "Requested the drain of",
    },
    Kind {
        action: NodeAction::Cancel,
        path: "/console/nodes/cancel-drain",
        title: "Cancel drain",
        description: "Ends a drain or an unfinished removal, and reverts its running moves.",
        command: "flotilla node drain --cancel",
        result: "Replicas can now be placed on",
    },
    Kind {
        action: NodeAction::Remove,
        path: "/console/nodes/remove",
        title: "Remove nodes",
        description: "The nodes are drained and then leave the cluster. Stop their processes afterwards.",
        command: "flotilla node remove",
        result: "Requested the removal of",
    },
];

/// `KIND` is an index of [`KINDS`].
pub(super) struct Change<const KIND: usize> {
    nodes: BTreeSet<NodeId>,
}

impl<const KIND: usize> Change<KIND> {
    const ACTION: NodeAction = KINDS[KIND].action;

    async fn send(&self, request: &Request, validate_only: bool) -> Result<NodePlan, Error> {
        let change = ChangeNodes { nodes: self.nodes.clone(), action: Self::ACTION, validate_only };
        match request.broker.change_nodes(&request.context, change).await.map_err(Error::from) {
            // The IDs are valid, so the cause is the state of the cluster.
            Err(error) if error.status == StatusCode::BAD_REQUEST => {
                Err(error.with_status(StatusCode::CONFLICT))
            }
            result => result,
        }
    }
}

impl<const KIND: usize> Action for Change<KIND> {
    const PATH: &'static str = KINDS[KIND].path;
    const TITLE: &'static str = KINDS[KIND].title;
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = matches!(Self::ACTION, NodeAction::Drain | NodeAction::Remove);

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let field = match Self::ACTION {
            NodeAction::Approve => ui::field(NODE, "Node ID"),
            _ => ui::field(NODE, "Node IDs").hint("One or several, such as 4,5."),
        };
        let field = field.value(request.params.text(NODE).unwrap_or_default()).required();
        Ok(Some(html! { p { (KINDS[KIND].description) } (field) }))
    }

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let nodes = match Self::ACTION {
            NodeAction::Approve => BTreeSet::from([params.required_with(NODE, node_page::parse_id)?]),
            _ => node_page::selected(params)?,
        };
        Ok(Self { nodes })
    }

    fn name(&self) -> String {
        node_page::names(&self.nodes)
    }

    fn command(&self) -> String {
        format!("{} {}", KINDS[KIND].command, node_page::format_ids(&self.nodes))
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let plan = self.send(request, true).await?;
        let status = request.broker.cluster_status(&request.context).await?;
        let leaving = status.nodes.iter().flatten().filter(|node| self.nodes.contains(&node.node));
        let removes_own = Self::ACTION == NodeAction::Remove && self.nodes.contains(&request.broker.node());
        Ok(html! {
            p { (counted_as(plan.shards, "partition or coordinator moves", "partitions and coordinators move")) " off " (self.name()) "." }
            (ui::properties(html! {
                @for node in leaving { (ui::property(&format!("Data on node {}", node.node), members::data(node, &status.health))) }
            }))
            (action::warned(&warnings(&plan)))
            @if removes_own { p { "This console stops working when its node is removed. Continue in the console of another node." } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        if Self::IS_DESTRUCTIVE {
            let plan = self.send(request, true).await.map_err(Error::for_read)?;
            action::require_warned(request, &warnings(&plan))?;
        }
        let is_redundant =
            Self::ACTION == NodeAction::Approve && self.nodes.is_subset(&request.broker.members());
        let plan = self.send(request, false).await?;
        let message = if is_redundant {
            format!("Nothing was changed, because {} is already a member", self.name())
        } else {
            format!("{} {}", KINDS[KIND].result, self.name())
        };
        let only = self.nodes.first().filter(|_| self.nodes.len() == 1);
        let next = only.map_or_else(|| Url::new(LIST), |node| node_page::url(DETAIL, *node));
        Ok(Outcome { message, warnings: plan.warnings, next })
    }
}

fn warnings(plan: &NodePlan) -> Markup {
    html! { @for warning in &plan.warnings { p { strong { "Warning: " } (ui::text(warning)) } } }
}
